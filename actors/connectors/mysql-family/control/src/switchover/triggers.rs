//! Replaces the source's triggers. None is dropped before the server has shown that it would create it again.

use std::collections::BTreeMap;

use oms_core::{Failure, TableName};
use oms_mysql_family::{
    connection::{Flavor, Side, failure},
    precheck::Grants,
};
use oms_plan::items;
use oms_proto::v1::{SavedProgram, SwitchoverItem};

use super::{SwitchoverServers, activation::saved_programs, saved::definition};
use crate::{
    routines::{PROBE_TRIGGER, RenderedRoutine, RoutineTarget, guarded, render},
    server::{ServerSession, StatementResult},
};

/// `ER_NO_SUCH_TABLE`.
const NO_TABLE: u16 = 1146;
/// `ER_NOT_SUPPORTED_YET`: MySQL before 5.7 has one trigger per table and timing. It checks syntax and privileges first.
const ONE_TRIGGER_ONLY: u16 = 1235;
/// `ER_TRG_DOES_NOT_EXIST`.
const NO_TRIGGER: u16 = 1360;

/// Drops a trigger if it exists.
pub(crate) async fn drop_trigger(
    server: &mut ServerSession,
    database: &str,
    name: &str,
) -> StatementResult<()> {
    let statement = format!("DROP TRIGGER {}", TableName::new(database, name));
    Ok(match server.execute(&statement).await? {
        Err(refusal) if refusal.code == NO_TRIGGER => Ok(()),
        answer => answer,
    })
}

/// Whether the server lets only privileged accounts create triggers.
async fn restricts_trigger_creation(server: &mut ServerSession) -> Result<bool, Failure> {
    let query = "SELECT @@GLOBAL.log_bin AND NOT @@GLOBAL.log_bin_trust_function_creators";
    Ok(server.info.flavor != Flavor::OceanBase
        && server.value(query, 0).await?.is_ok_and(|value| value == "1"))
}

/// As [`needs_trust`], by queries alone. Some releases exempt other privileges than SUPER as well.
pub(crate) async fn may_need_trust(server: &mut ServerSession) -> Result<bool, Failure> {
    if !restricts_trigger_creation(server).await? {
        return Ok(false);
    }
    let grants = Grants::query(&mut server.conn).await;
    Ok(!grants.map_err(|e| failure(e, server.side))?.has_global("SUPER"))
}

/// Whether the server's binary log keeps this account from creating triggers. Changes nothing and locks no table.
pub(super) async fn needs_trust(server: &mut ServerSession, database: &str) -> Result<bool, Failure> {
    if !restricts_trigger_creation(server).await? {
        return Ok(false);
    }
    // The privileges that exempt an account differ between releases. All check them before they look for the table.
    let statement = format!(
        "CREATE TRIGGER {} BEFORE INSERT ON {} FOR EACH ROW DO 0",
        TableName::new(database, PROBE_TRIGGER),
        TableName::new(database, "omsnode_no_such_table")
    );
    Ok(server
        .execute(&statement)
        .await?
        .is_err_and(|refusal| refusal.code != NO_TABLE))
}

/// Tests whether the server accepts a trigger, by creating and dropping an inert copy. Changes the session's settings.
pub(super) async fn probe(
    server: &mut ServerSession,
    database: &str,
    trigger: &RenderedRoutine,
) -> StatementResult<()> {
    // A killed owner may have left one. If it cannot be dropped, the CREATE is refused.
    drop_trigger(server, database, PROBE_TRIGGER).await?.ok();
    let statements: Vec<String> = trigger.session.iter().chain(&trigger.probe).cloned().collect();
    match server.execute_all(&statements).await? {
        Ok(()) => drop_trigger(server, database, PROBE_TRIGGER).await,
        Err(refusal) if refusal.code == ONE_TRIGGER_ONLY && server.info.flavor != Flavor::OceanBase => {
            Ok(Ok(()))
        }
        refused => Ok(refused),
    }
}

/// Whether triggers stay dropped until switching back: OceanBase writes several times slower to a table that has one.
pub(super) fn drops_triggers(source: &ServerSession) -> bool {
    source.info.flavor == Flavor::OceanBase
}

/// A trigger of the source, and the definition with which it is created again.
struct TriggerReplacement<'e> {
    item: &'e SwitchoverItem,
    trigger: &'e SavedProgram,
    successor: Result<RenderedRoutine, String>,
}

impl TriggerReplacement<'_> {
    /// Why the server would not create it again.
    async fn refusal_reason(&self, source: &mut ServerSession) -> Result<Option<String>, Failure> {
        let reason = match &self.successor {
            Ok(successor) => probe(source, &self.trigger.database, successor)
                .await?
                .err()
                .map(|r| r.to_string()),
            Err(reason) => Some(reason.clone()),
        };
        Ok(reason.map(|reason| {
            format!(
                "it was not dropped, because `{}` could not be created again: {reason}",
                self.trigger.name
            )
        }))
    }

    /// Replaces the trigger; the reason if that fails.
    async fn apply(&self, source: &mut ServerSession) -> Result<Option<String>, Failure> {
        let SavedProgram {
            database,
            name,
            definer,
            ..
        } = self.trigger;
        if let Err(refusal) = drop_trigger(source, database, name).await? {
            return Ok(Some(format!("`{name}` could not be dropped: {refusal}")));
        }
        let Some(successor) = self.successor.as_ref().ok().filter(|_| !drops_triggers(source)) else {
            return Ok(None);
        };
        let refusal = source.create(successor, Some(definer)).await?.err();
        Ok(refusal.map(|refusal| format!("`{name}` was dropped, and is missing now: {refusal}")))
    }

    /// The item that leaves it to the user.
    fn manual_item(&self, source: &ServerSession, error: String) -> SwitchoverItem {
        let name = TableName::new(&self.trigger.database, &self.trigger.name);
        let mut statements = vec![format!("DROP TRIGGER IF EXISTS {name}")];
        let mut verb = "drop";
        if let Some(successor) = self.successor.as_ref().ok().filter(|_| !drops_triggers(source)) {
            statements.extend(successor.session.iter().cloned());
            statements.push(successor.statement(Some(&self.trigger.definer)));
            verb = "replace";
        }
        let what =
            format!("{verb} the trigger at the source: it would fire again for every row that comes back");
        items::left(format!("source-{}", self.item.name), what, &statements, error)
    }
}

/// Replaces the source's triggers by guarded ones, or drops them at OceanBase. Returns how many; the others are added to `left`.
pub(super) async fn guard(
    ends: &SwitchoverServers,
    left: &mut Vec<SwitchoverItem>,
) -> Result<usize, Failure> {
    let mut source = ServerSession::open(&ends.source, Side::Source).await?;
    let unchanged = RoutineTarget::unchanged(&mut source).await?;
    let mut triggers = saved_programs(ends, "trigger");
    triggers.retain(|(_, p)| !p.database.is_empty());
    triggers.sort_by_key(|(_, p)| p.order);
    let mut by_table: BTreeMap<(&str, &str), Vec<TriggerReplacement<'_>>> = BTreeMap::new();
    for (item, trigger) in triggers {
        let original = definition(trigger.clone());
        let successor = if drops_triggers(&source) {
            Some(original)
        } else {
            guarded(&original)
        };
        let successor = successor
            .ok_or_else(|| "its definition is not understood".to_owned())
            .and_then(|successor| render(&successor, &unchanged));
        by_table
            .entry((&trigger.database, &trigger.table))
            .or_default()
            .push(TriggerReplacement {
                item,
                trigger,
                successor,
            });
    }
    let mut replaced = 0;
    // A table's triggers fire in the order of their creation, so one failure leaves the rest to the user as well.
    for replacements in by_table.values() {
        let mut error = None;
        for replacement in replacements {
            if error.is_none() {
                error = replacement.refusal_reason(&mut source).await?;
            }
        }
        for replacement in replacements {
            if error.is_none() {
                error = replacement.apply(&mut source).await?;
            }
            match &error {
                Some(error) => left.push(replacement.manual_item(&source, error.clone())),
                None => replaced += 1,
            }
        }
    }
    Ok(replaced)
}
