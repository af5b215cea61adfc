//! Finds and drops, for a switch back, the triggers with which omsnode emulates defaults and generated columns.
//!
//! The old database has the real definitions, so these triggers do not move. They are saved without a destination, taken out of
//! the way like the source's other triggers, and restored by the next switchover.

use std::collections::BTreeSet;

use oms_core::{Failure, TableName};
use oms_mysql_family::{
    catalog::ProgramDefinition,
    connection::{Endpoint, Side},
};
use oms_plan::{ItemKind, SwitchoverScope, items};
use oms_proto::v1::{SavedProgram, SwitchoverItem};
use oms_sql::quote_identifier;

use super::{saved, triggers::drop_trigger};
use crate::server::ServerSession;

const DEFAULT_INSERT: &str = "_default_insert";
/// Only feature level 8 created it. It makes OceanBase run the actions of foreign keys, so it is never restored.
pub(super) const DEFAULT_UPDATE: &str = "_default_update";
/// The end of each such trigger's name, and a part of its body in lower case.
const TRIGGER_PATTERNS: [(&str, &str); 4] = [
    (DEFAULT_INSERT, "` is null then set new.`"),
    (DEFAULT_UPDATE, "` is null then signal sqlstate '23000'"),
    ("_generated_insert", "set new.`"),
    ("_generated_update", "set new.`"),
];

/// Whether a saved program is such a trigger.
pub(super) fn is_saved(program: &SavedProgram) -> bool {
    program.kind == "trigger" && program.destination_database.is_empty()
}

/// Finds the conversion triggers on the source's tables. Only the source of a reverse project has any.
pub(super) async fn find(
    scope: &SwitchoverScope,
    source: &mut ServerSession,
) -> Result<Vec<ProgramDefinition>, Failure> {
    let mut found = Vec::new();
    if scope
        .record
        .public
        .as_ref()
        .is_none_or(|p| p.reverse_of.is_empty())
    {
        return Ok(found);
    }
    let tables: Vec<TableName> = scope.all_tables().into_iter().map(|(from, _)| from).collect();
    let folded: BTreeSet<TableName> = tables.iter().map(|table| source.folded(table)).collect();
    let databases: BTreeSet<&str> = tables.iter().map(|table| table.database.as_str()).collect();
    for database in databases {
        let triggers = source.catalog().triggers(database).await?;
        for trigger in triggers {
            let Some((_, part)) = TRIGGER_PATTERNS
                .into_iter()
                .find(|(end, _)| trigger.name.ends_with(*end))
            else {
                continue;
            };
            let has_moved = scope.earlier.iter().filter_map(|i| i.program.as_ref()).any(|p| {
                p.kind == "trigger"
                    && p.name == trigger.name
                    && !p.database.is_empty()
                    && p.destination_database.eq_ignore_ascii_case(database)
            });
            if has_moved || !folded.contains(&source.folded(&trigger.table)) {
                continue;
            }
            let read = source
                .catalog()
                .create_program(database, "trigger", &trigger.name)
                .await;
            match read {
                Ok(program) if program.statement.to_lowercase().contains(part) => found.push(program),
                Err(failure) if failure.is_transient() => return Err(failure),
                // The trigger is treated as the user's, and has an item as such.
                _ => {}
            }
        }
    }
    Ok(found)
}

fn item_name(trigger: &ProgramDefinition) -> String {
    ItemKind::Trigger
        .item_in(&trigger.database, &trigger.name)
        .to_string()
}

/// The item that saves one for the next switchover.
pub(super) fn item(trigger: ProgramDefinition) -> SwitchoverItem {
    let what =
        "not moved: omsnode created it for defaults or generated columns, which the destination has itself";
    let done = items::done(item_name(&trigger), what.to_owned());
    SwitchoverItem {
        program: Some(saved::record(trigger, String::new())),
        ..done
    }
}

/// The conversion triggers' databases and names.
pub(crate) async fn names(source: &Endpoint, scope: &SwitchoverScope) -> Result<Vec<TableName>, Failure> {
    let mut source = ServerSession::open(source, Side::Source).await?;
    let found = find(scope, &mut source).await?;
    Ok(found
        .iter()
        .map(|t| TableName::new(&t.database, &t.name))
        .collect())
}

/// Drops them, and gives an item for each.
pub(crate) async fn drop_all(
    source: &Endpoint,
    scope: &SwitchoverScope,
) -> Result<Vec<SwitchoverItem>, Failure> {
    let mut source = ServerSession::open(source, Side::Source).await?;
    let mut all = Vec::new();
    for trigger in find(scope, &mut source).await? {
        let name = format!("source-{}", item_name(&trigger));
        all.push(
            match drop_trigger(&mut source, &trigger.database, &trigger.name).await? {
                Ok(()) => items::done(
                    name,
                    "dropped at the source, where it would change replicated rows".to_owned(),
                ),
                Err(refusal) => items::left(
                    name,
                    "drop the trigger at the source: it would change rows that are replicated there"
                        .to_owned(),
                    &[format!(
                        "DROP TRIGGER {}",
                        TableName::new(&trigger.database, &trigger.name)
                    )],
                    refusal.to_string(),
                ),
            },
        );
    }
    Ok(all)
}

/// Whether the switchover restores a trigger that gives a column of the destination the default that `loss` ends with, in parentheses.
pub(crate) fn restores_default(
    earlier: &[SwitchoverItem],
    table: &TableName,
    column: &str,
    loss: &str,
) -> bool {
    let assignment = format!("SET NEW.{} = ", quote_identifier(column));
    let gives_it = |p: &SavedProgram| {
        let (_, rest) = p.statement.split_once(&assignment)?;
        let (value, _) = rest.split_once("; END IF;")?;
        Some(loss.ends_with(&format!("({value})")))
    };
    earlier.iter().filter_map(|i| i.program.as_ref()).any(|p| {
        is_saved(p)
            && p.name.ends_with(DEFAULT_INSERT)
            && p.database.eq_ignore_ascii_case(&table.database)
            && p.table.eq_ignore_ascii_case(&table.table)
            && gives_it(p) == Some(true)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_trigger_restores_only_the_default_that_it_has() {
        let earlier = [item(ProgramDefinition {
            kind: "trigger".to_owned(),
            database: "d".to_owned(),
            name: "t_default_insert".to_owned(),
            table: "t".to_owned(),
            statement: "BEGIN IF NEW.`a` IS NULL THEN SET NEW.`a` = 'x'; END IF; END".to_owned(),
            ..Default::default()
        })];
        let table = TableName::new("d", "t");
        assert!(restores_default(&earlier, &table, "a", "default ('x')"));
        assert!(!restores_default(&earlier, &table, "a", "default ('y')"));
        assert!(!restores_default(&earlier, &table, "b", "default ('x')"));
    }
}
