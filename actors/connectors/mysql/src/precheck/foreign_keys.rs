//! Foreign keys of the selected tables.

use std::collections::BTreeSet;

use oms_core::{Failure, PrecheckSide, TableName};

use super::{
    ledger::{Ledger, listed},
    objects::folded,
    plan::PrecheckPlan,
};
use crate::catalog::{Catalog, ForeignKeyRule};

pub(super) async fn check(
    catalog: &mut Catalog<'_>,
    plan: &PrecheckPlan,
    fold: bool,
    cascades_are_logged: bool,
    ledger: &mut Ledger,
) -> Result<(), Failure> {
    let side = PrecheckSide::Source;
    let selected: BTreeSet<TableName> = plan.tables.iter().map(|(s, _)| folded(s, fold)).collect();
    let mut open = Vec::new();
    let mut cascading = Vec::new();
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
            if key.on_delete == ForeignKeyRule::Changes || key.on_update == ForeignKeyRule::Changes {
                cascading.push(format!("{} of {}", key.name, key.table));
            }
        }
    }
    if open.is_empty() {
        ledger.passed(
            "DB_FOREIGN_REFERENCE",
            side,
            "foreign keys refer to selected tables only",
        );
    } else {
        ledger.failed_skippable(
            "DB_FOREIGN_REFERENCE",
            side,
            None,
            format!("foreign keys that leave the selection: {}", listed(&open)),
            "Select the tables referred to as well. Skip this if they exist at the destination already.",
        );
    }
    if cascading.is_empty() || !plan.steps.incr {
        ledger.passed("DB_NO_FOREIGN_KEY", side, "no foreign key changes rows by itself");
    } else if cascades_are_logged {
        ledger.passed(
            "DB_NO_FOREIGN_KEY",
            side,
            "changes made by foreign keys are logged by this source",
        );
    } else {
        ledger.failed_skippable(
            "DB_NO_FOREIGN_KEY",
            side,
            None,
            format!(
                "foreign keys with CASCADE or SET NULL, whose effects this source does not log: {}",
                listed(&cascading)
            ),
            "Avoid deletes and key updates of referred rows during the migration, or drop the rules. Skip this only if \
             no such change happens; full verification would show it.",
        );
    }
    Ok(())
}
