//! Looks for keys that several of the tables have which are to become one, before anything is copied.

use mysql_async::prelude::Queryable as _;
use oms_core::{Failure, PrecheckItem, PrecheckSide, PrecheckStatus, TableName, TableSchema, codes};
use oms_mysql::connection::{Side, connect, failure};
use oms_transform::MergedTables;

use super::precheck::listed;
use crate::connectors::Connector;

/// The first and the last keys of each table are looked at, so many of each. Tables that were numbered on their own have
/// common ones among them.
const LOOKED_AT: u32 = 1_000;

/// `firsts`: the definitions of the tables that stand for the others. `chosen`: of these tables only some rows move, so
/// that a common key may be none of what is merged.
pub(super) async fn item(
    source: &Connector,
    merged: &MergedTables,
    firsts: &[TableSchema],
    chosen: &(dyn Fn(&TableName) -> bool + Sync),
) -> PrecheckItem {
    let item = |status, code, message: String, action: &str| PrecheckItem {
        key: "DB_MERGED_KEYS",
        side: PrecheckSide::Source,
        status,
        skippable: true,
        code,
        message,
        action: action.to_owned(),
    };
    let mut common = Vec::new();
    for (first, all) in merged.iter() {
        let definition = firsts.iter().find(|table| table.name == *first);
        let Some(query) = definition.and_then(|table| query(table, all)) else {
            continue;
        };
        if all.iter().any(chosen) {
            continue;
        }
        match has_rows(source, &query).await {
            Ok(false) => {}
            Ok(true) => {
                let names: Vec<String> = all.iter().map(ToString::to_string).collect();
                common.push(names.join(", "));
            }
            Err(failure) => return item(PrecheckStatus::NotChecked, None, failure.text(), ""),
        }
    }
    if common.is_empty() {
        let message = format!(
            "no key is in several of the tables that become one, among the first and the last {LOOKED_AT} keys of each; \
             full import looks at all of them"
        );
        return item(PrecheckStatus::Passed, None, message, "");
    }
    item(
        PrecheckStatus::Failed,
        Some(codes::src::KEYS_COLLIDE),
        format!("there are keys that are in more than one of {}", listed(&common)),
        "Change or delete the rows before the project starts, keep them apart with `filter`, or give the tables names of \
         their own at the destination.",
    )
}

/// Gives a row if a key is in several tables.
fn query(table: &TableSchema, all: &[TableName]) -> Option<String> {
    let quoted = |name: &str| format!("`{}`", name.replace('`', "``"));
    let key: Option<Vec<String>> = table
        .row_key_columns()?
        .into_iter()
        .map(|i| table.columns.get(i).map(|c| quoted(&c.name)))
        .collect();
    let key = key?;
    let (columns, backwards) = (key.join(", "), key.join(" DESC, "));
    let parts = all.iter().enumerate().flat_map(|(number, name)| {
        [&columns, &backwards].map(|order| {
            let last = if std::ptr::eq(order, &backwards) { " DESC" } else { "" };
            format!("(SELECT {number} AS `table number`, {columns} FROM {name} ORDER BY {order}{last} LIMIT {LOOKED_AT})")
        })
    });
    let parts: Vec<String> = parts.collect();
    Some(format!(
        "SELECT 1 FROM ({}) AS looked_at GROUP BY {columns} HAVING COUNT(*) > 1 LIMIT 1",
        parts.join(" UNION ")
    ))
}

async fn has_rows(source: &Connector, query: &str) -> Result<bool, Failure> {
    let mut conn = connect(&source.endpoint, Side::Source).await?;
    let row: Option<u8> = conn
        .query_first(query)
        .await
        .map_err(|e| failure(e, Side::Source).context("keys of tables that become one"))?;
    Ok(row.is_some())
}
