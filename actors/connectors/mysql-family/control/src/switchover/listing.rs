//! Lists the objects that a switchover migrates besides rows, and reports those that the project's accounts may lack
//! the privileges to see.

use oms_connector::{ObjectsPreview, ObjectsReport};
use oms_core::{Failure, PrecheckKey, StorageEngineClass, TableName, TableSchema, codes, listed};
use oms_mysql_family::{
    connection::{Flavor, Side},
    precheck::HiddenPrograms,
};
use oms_plan::{ItemKind, items, skips_precheck};
use oms_proto::v1::SwitchoverItem;

use super::{
    SwitchoverServers, activation, conversion_triggers,
    creation::{CreationStage, move_objects},
    inventory, logins, triggers,
};
use crate::server::ServerSession;

/// Lists stored programs and accounts with what will become of them, so that nothing is found out after writes have stopped.
pub(super) async fn list(ends: &SwitchoverServers, stage: CreationStage) -> Result<ObjectsReport, Failure> {
    let mut source = ServerSession::open(&ends.source, Side::Source).await?;
    let mut destination = ServerSession::open(&ends.destination, Side::Destination).await?;
    let (mut all, accounts) = Box::pin(move_objects(ends, stage, &mut source, &mut destination)).await?;
    let will_run = |i: &SwitchoverItem| {
        let is_enabled = i.program.as_ref().is_some_and(|p| p.kind == "event" && p.enabled);
        is_enabled && i.error.is_empty() && i.statement.is_empty()
    };
    if all.iter().any(will_run) {
        all.extend(activation::scheduler_item(&mut source, &mut destination).await?);
    }
    all.extend(Box::pin(fallback_items(ends, &mut source)).await?);
    all.extend(Box::pin(logins::items(ends, &accounts, &mut source, &mut destination)).await?);
    let left: Vec<String> = all
        .iter()
        .filter(|i| !i.error.is_empty())
        .map(|i| i.name.clone())
        .collect();
    let left = match left.is_empty() {
        true => "no stored program or account is left to you".to_owned(),
        false => format!("left to you: {}", listed(&left)),
    };
    Ok(ObjectsReport {
        summary: format!("{}; {left}", accounts.summary()),
        items: items::bounded(all)?,
        accounts: accounts.to_api_accounts(),
    })
}

/// The source's tables with neither transactions nor a key: a change that is written twice is not recognized there.
async fn fallback_items(
    ends: &SwitchoverServers,
    source: &mut ServerSession,
) -> Result<Vec<SwitchoverItem>, Failure> {
    if !ends.has_reverse() || !matches!(source.info.flavor, Flavor::Mysql | Flavor::MariaDb) {
        return Ok(Vec::new());
    }
    let tables = source.catalog().find_tables(&ends.tables()).await?;
    let inexact = tables.into_iter().flatten().filter(|t| {
        StorageEngineClass::of(&t.engine) == StorageEngineClass::TableLocks && t.row_key().is_none()
    });
    let item = |table: TableSchema| {
        items::left(
            ItemKind::Fallback.item_in(&table.name.database, &table.name.table).to_string(),
            "accept that `omsnode project verify` and `repair` of the reverse project may be needed for this table, or cancel and \
             convert it to InnoDB at the source"
                .to_owned(),
            &[],
            format!(
                "it is {} without a key: if reverse replication is interrupted, its last changes may be applied twice",
                table.engine
            ),
        )
    };
    Ok(inexact.map(item).collect())
}

/// How a preview finds out whether the source would create triggers.
#[derive(Clone, Copy)]
pub(super) enum SourceTest {
    /// By a CREATE TRIGGER that always fails.
    Statement,
    /// By reading the account's grants.
    Grants,
}

/// Predicts the changes to the source's triggers and events, and whether both ends would create triggers.
pub(super) async fn preview(
    ends: &SwitchoverServers,
    reverse: bool,
    test: SourceTest,
) -> Result<ObjectsPreview, Failure> {
    let mut source = ServerSession::open(&ends.source, Side::Source).await?;
    let mut destination = ServerSession::open(&ends.destination, Side::Destination).await?;
    let (mut source_changes, mut replaced, mut created) = (Vec::new(), Vec::new(), Vec::new());
    for planned in Box::pin(inventory::programs(ends, &mut source, &mut destination)).await? {
        if planned.program.kind == "trigger" && planned.rendered.is_ok() {
            created.push(TableName::new(&planned.database, &planned.program.name));
        }
        let Some(saved) = planned.saved.filter(|saved| !saved.database.is_empty()) else {
            continue;
        };
        let name = TableName::new(&saved.database, &saved.name);
        if saved.kind == "event" && saved.enabled {
            source_changes.push(format!("event {name} is disabled"));
        } else if saved.kind == "trigger" && reverse {
            source_changes.push(match triggers::drops_triggers(&source) {
                true => format!("trigger {name} is dropped; switching back creates it again"),
                false => format!(
                    "trigger {name} is replaced by one that ignores replicated rows; its definer becomes omsnode's account unless \
                     that may name {}",
                    saved.definer
                ),
            });
            replaced.push(name);
        }
    }
    if reverse {
        for trigger in Box::pin(conversion_triggers::find(&ends.scope, &mut source)).await? {
            let name = TableName::new(&trigger.database, &trigger.name);
            source_changes.push(format!(
                "omsnode's trigger {name} is out of use until the next switchover"
            ));
            replaced.push(name);
        }
    }
    let source_refusal = match test {
        SourceTest::Statement => trigger_refusal(&mut source, "source", &replaced).await?,
        SourceTest::Grants => (!replaced.is_empty() && triggers::may_need_trust(&mut source).await?).then(|| {
            "the source writes a binary log, and may not let this account, which lacks SUPER, create its triggers again. Run \
             there before a switchover: SET GLOBAL log_bin_trust_function_creators = ON;"
                .to_owned()
        }),
    };
    Ok(ObjectsPreview {
        source_changes,
        source_refusal,
        destination_refusal: trigger_refusal(&mut destination, "destination", &created).await?,
    })
}

/// Why the server would refuse to create these triggers, with the remedy.
async fn trigger_refusal(
    server: &mut ServerSession,
    end: &str,
    names: &[TableName],
) -> Result<Option<String>, Failure> {
    let Some(first) = names.first() else {
        return Ok(None);
    };
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    Ok(triggers::needs_trust(server, &first.database).await?.then(|| {
        format!(
            "the {end} writes a binary log, and would not let this account create the triggers {}. Run there: \
             SET GLOBAL log_bin_trust_function_creators = ON;",
            listed(&names)
        )
    }))
}

/// For each end where routines may be hidden from the account: what is missing, and the GRANT. Nothing where the project's
/// spec skips that item.
pub(super) async fn hidden_programs(ends: &SwitchoverServers) -> Result<Vec<String>, Failure> {
    let spec = ends.record.public.as_ref().and_then(|p| p.spec.as_ref());
    if spec.is_some_and(|spec| skips_precheck(spec, PrecheckKey::DbAccountProgramPrivilege)) {
        return Ok(Vec::new());
    }
    let (from, to): (Vec<_>, Vec<_>) = ends.all_tables().into_iter().unzip();
    let mut all = Vec::new();
    for (place, connector, side, tables) in [
        ("source", &ends.source, Side::Source, from),
        ("destination", &ends.destination, Side::Destination, to),
    ] {
        let mut server = ServerSession::open(connector, side).await?;
        let hidden =
            oms_mysql_family::precheck::hidden_programs(&mut server.conn, &server.info, &tables, side)
                .await?;
        if !hidden.is_empty() {
            let (message, grants) = HiddenPrograms::message_and_grants(&hidden);
            all.push(format!("at the {place}: {message}. Run there: {grants}"));
        }
    }
    Ok(all)
}

/// Where the precheck was skipped for another reason, the user has not been told yet that routines may be hidden.
pub(super) async fn hidden_item(ends: &SwitchoverServers) -> Result<Option<SwitchoverItem>, Failure> {
    let mut skips = ends.switchover().into_iter().flat_map(|s| &s.skips);
    if skips.any(|skip| {
        skip.error
            .starts_with(codes::switchover::PROGRAMS_HIDDEN.as_str())
    }) {
        return Ok(None);
    }
    let hidden = hidden_programs(ends).await?;
    let what = "grant what is missing and `retry`, or see to it yourself that no trigger, routine or event is overlooked";
    Ok((!hidden.is_empty()).then(|| {
        items::left(
            "hidden-programs".to_owned(),
            what.to_owned(),
            &[],
            hidden.join(" "),
        )
    }))
}
