//! Checks the foreign keys of the selected tables.

use std::collections::BTreeSet;

use mysql_async::Error;
use oms_core::{Failure, PrecheckKey, PrecheckPlan, PrecheckSide, TableName, TableSchema, codes};

use super::{
    ledger::{PrecheckCollector, listed},
    objects::folded,
    privileges,
};
use crate::{catalog::Catalog, connection::Conn};

/// Adds the item about keys that refer to tables outside the project.
pub(super) async fn check(
    catalog: &mut Catalog<'_>,
    plan: &PrecheckPlan,
    fold: bool,
    ledger: &mut PrecheckCollector,
) -> Result<(), Failure> {
    let side = PrecheckSide::Source;
    let selected: BTreeSet<TableName> = plan.tables.iter().map(|(s, _)| folded(s, fold)).collect();
    let mut open = Vec::new();
    for database in plan.source_databases() {
        for key in catalog.foreign_keys(database).await? {
            if !selected.contains(&folded(&key.table, fold)) {
                continue;
            }
            if !selected.contains(&folded(&key.referenced, fold)) {
                open.push(format!(
                    "{} of {} refers to {}",
                    key.name, key.table, key.referenced
                ));
            }
        }
    }
    if open.is_empty() {
        ledger.passed(
            PrecheckKey::DbForeignReference,
            side,
            "foreign keys refer to selected tables only",
        );
    } else {
        ledger.failed_skippable(
            PrecheckKey::DbForeignReference,
            side,
            None,
            format!("foreign keys that leave the selection: {}", listed(&open)),
            "Select the tables referred to as well. Skip this if they exist at the destination already.",
        );
    }
    Ok(())
}

/// Fails where MySQL cannot report the position of the snapshot in which tables are read that foreign keys change.
pub(super) async fn snapshots(
    conn: &mut Conn,
    tables: &[TableSchema],
    ledger: &mut PrecheckCollector,
) -> Result<(), Error> {
    let changed = tables.iter().filter(|table| !table.cascades.is_empty());
    let changed: Vec<String> = changed.map(|table| table.name.to_string()).collect();
    if !changed.is_empty() && !privileges::can_place_snapshots(conn).await? {
        ledger.failed_skippable(
            PrecheckKey::DbNoForeignKey,
            PrecheckSide::Source,
            Some(codes::src::PRIVILEGE_MISSING),
            format!(
                "missing privilege PROCESS ON *.*: without it and without GTID mode, tables that CASCADE or SET NULL change \
                 cannot be read at a known position of the log: {}",
                listed(&changed)
            ),
            "GRANT PROCESS ON *.* TO the account, or enable GTID mode. Skip this only if these keys do not act during full import.",
        );
    }
    Ok(())
}
