//! Prechecks for a migration between two MySQL-family servers.

mod generated_columns;
mod reference_systems;

use oms_core::{PrecheckItem, PrecheckPlan, PrecheckSide, TableName, are_connected};
use oms_mysql::precheck::run;

use crate::{database::MysqlFamilyDatabase, loop_test};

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
        let tables: Vec<TableName> = plan.tables.iter().map(|(_, name)| name.clone()).collect();
        items.extend(
            Box::pin(loop_test::engines(
                destination,
                PrecheckSide::Destination,
                &tables,
            ))
            .await,
        );
    }
    items
}
