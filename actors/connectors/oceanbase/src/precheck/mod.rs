//! Prechecks for change capture from a tenant. Features and privileges are probed, not inferred from the version.

pub(crate) mod binlog;
pub(crate) mod polling;
pub(crate) mod redo_log;

use oms_core::{Failure, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, TableName, TableSchema};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Conn, Flavor, Side},
};

const LOG: PrecheckKey = PrecheckKey::DbIncrLog;
const PRIVILEGE: PrecheckKey = PrecheckKey::DbAccountIncrReadPrivilege;
const SERVICE: PrecheckKey = PrecheckKey::DbBinlogService;
const SOURCE: PrecheckSide = PrecheckSide::Source;

fn warning(key: PrecheckKey, message: String, action: &str) -> PrecheckItem {
    PrecheckItem::warning(key, SOURCE, message, action)
}

/// The items, or one that says why there are none.
pub(crate) fn or_failed(items: Result<Vec<PrecheckItem>, Failure>) -> Vec<PrecheckItem> {
    items.unwrap_or_else(|failure| {
        vec![PrecheckItem::failed(
            LOG,
            SOURCE,
            &failure,
            failure.code().action(),
        )]
    })
}

async fn tables(conn: &mut Conn, plan: &PrecheckPlan) -> Result<Vec<TableSchema>, Failure> {
    let names: Vec<TableName> = plan.tables.iter().map(|(name, _)| name.clone()).collect();
    let mut catalog = Catalog::new(conn, Flavor::OceanBase, Side::Source);
    catalog.load_tables(&names).await
}
