//! Prechecks for a migration between two MySQL-family servers.

mod generated_columns;
pub(crate) mod loop_test;
mod reference_systems;

use oms_core::{PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, are_connected};
use oms_mysql_family::precheck::run;

use crate::{database::MysqlFamilyDatabase, site::guard_advice};

/// As [`oms_connector::Route::precheck`].
pub(crate) async fn items(
    source: &MysqlFamilyDatabase,
    destination: &MysqlFamilyDatabase,
    plan: &PrecheckPlan,
    reverse: bool,
) -> Vec<PrecheckItem> {
    let (from, to) = (&source.endpoint, &destination.endpoint);
    let mut items = Box::pin(run(from, to, plan)).await;
    if !are_connected(&items) {
        return items;
    }
    items.extend(source.precheck_capture(plan).await);
    items.extend(Box::pin(reference_systems::item(from, to, plan)).await);
    if plan.steps.full || plan.steps.incr {
        items.extend(Box::pin(generated_columns::item(to, plan, reverse)).await);
    }
    if reverse {
        // The switchover names such tables in an item, and the loop test refuses them while both directions run.
        for item in &mut items {
            if item.key == PrecheckKey::DbEngine
                && item.side == PrecheckSide::Destination
                && item.status == PrecheckStatus::Failed
            {
                (item.status, item.code) = (PrecheckStatus::Warning, None);
            }
            // With a code, the item is about a missing privilege.
            if item.key == PrecheckKey::DbTrigger
                && item.status == PrecheckStatus::Failed
                && item.code.is_none()
            {
                let tables: Vec<_> = plan.tables.iter().map(|(_, table)| table.clone()).collect();
                // The item fails with its general advice if the triggers cannot be read.
                if let Ok(Some(advice)) = Box::pin(guard_advice(to, &tables)).await {
                    item.action = advice;
                }
            }
        }
    }
    items
}
