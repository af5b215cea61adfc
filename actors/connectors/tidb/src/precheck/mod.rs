//! The prechecks that only TiDB needs.

mod changefeed;
mod gc;
mod keys;

use oms_core::{
    Failure, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, TableName, TableSchema,
};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Conn, Endpoint, Flavor, Side, failure, is_refusal},
};

use crate::{capture::changefeed::Changefeed, source::open, tso};

const SIDE: PrecheckSide = PrecheckSide::Source;

/// The family's items with TiDB's own, each of which replaces the source's item of its key.
pub(crate) async fn amend(
    mut items: Vec<PrecheckItem>,
    endpoint: &Endpoint,
    changefeed: Option<&Changefeed>,
    plan: &PrecheckPlan,
) -> Vec<PrecheckItem> {
    let is_connected =
        |i: &PrecheckItem| i.key == PrecheckKey::RdbConnect && i.status == PrecheckStatus::Passed;
    if !items.iter().any(|item| item.side == SIDE && is_connected(item)) {
        return items;
    }
    let own = Box::pin(own_items(endpoint, changefeed, plan)).await;
    let own = own.unwrap_or_else(|e| {
        vec![PrecheckItem::failed(
            PrecheckKey::DbServiceStatus,
            SIDE,
            &e,
            e.code().action(),
        )]
    });
    items.retain(|item| !(item.side == SIDE && own.iter().any(|other| other.key == item.key)));
    items.extend(own);
    items
}

async fn own_items(
    endpoint: &Endpoint,
    changefeed: Option<&Changefeed>,
    plan: &PrecheckPlan,
) -> Result<Vec<PrecheckItem>, Failure> {
    let mut conn = open(endpoint).await?;
    let tables = readable(&mut conn, plan).await?;
    let mut items = vec![gc::item(&mut conn, plan, &tables).await?];
    // The keys of messages are compared by their bytes too.
    if !plan.needs_old_rows.for_messages {
        items.extend(keys::collations(&mut conn, &tables).await?);
    }
    if plan.steps.incr {
        items.extend(keys::check_usable_keys(&tables));
        items.push(changefeed::item(changefeed, plan, tso::current(&mut conn).await?).await);
    }
    Ok(items)
}

/// The selected tables; none if one is missing or of an unknown type, for which the family's items fail.
async fn readable(conn: &mut Conn, plan: &PrecheckPlan) -> Result<Vec<TableSchema>, Failure> {
    use oms_core::codes::src::{TABLE_MISSING, TYPE_NOT_SUPPORTED};
    let names: Vec<TableName> = plan.tables.iter().map(|(name, _)| name.clone()).collect();
    match Catalog::new(conn, Flavor::TiDb, Side::Source)
        .load_tables(&names)
        .await
    {
        Err(e) if [TABLE_MISSING, TYPE_NOT_SUPPORTED].contains(&e.code()) => Ok(Vec::new()),
        loaded => loaded,
    }
}

/// The first value of a query; `None` where the server has none, or refuses.
async fn value(conn: &mut Conn, query: &str) -> Result<Option<String>, Failure> {
    match conn.query_first::<mysql_async::Row, _>(query).await {
        Ok(row) => Ok(row.and_then(|row| row.get_opt(0)?.ok())),
        Err(error) if is_refusal(&error) => Ok(None),
        Err(error) => Err(failure(error, Side::Source)),
    }
}

/// A row of `mysql.tidb`, as [`value`].
async fn setting(conn: &mut Conn, name: &'static str) -> Result<Option<String>, Failure> {
    let query = format!("SELECT variable_value FROM mysql.tidb WHERE variable_name = '{name}'");
    value(conn, &query).await
}

fn warning(key: PrecheckKey, message: String, action: &str) -> PrecheckItem {
    PrecheckItem::warning(key, SIDE, message, action)
}

fn skippable_failure(key: PrecheckKey, message: String, action: &str) -> PrecheckItem {
    PrecheckItem {
        status: PrecheckStatus::Failed,
        ..warning(key, message, action).skippable()
    }
}
