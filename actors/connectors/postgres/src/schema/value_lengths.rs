//! Measures the values of `text` and `bytea` columns with a default, to see whether a type with a length would hold them.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use oms_core::{Failure, TableName};

use crate::{
    catalog::{self, Attribute},
    connection::Session,
    sql,
    types::TypeKind,
};

/// A table that takes longer stays unmeasured, and its lock is released.
const TABLE_TIME_LIMIT: &str = "SET statement_timeout = '3s'";
const TOTAL_TIME_LIMIT: Duration = Duration::from_secs(20);

/// The server takes the length of a `text` or `bytea` value from its header, without fetching the value.
fn length(column: &Attribute) -> Option<String> {
    let name = sql::identifier(&column.name);
    match column.ty.kind {
        _ if column.default.is_none() => None,
        TypeKind::Text(_) => Some(format!("octet_length({name}::text)")),
        TypeKind::Bytes => Some(format!("octet_length({name})")),
        _ => None,
    }
}

/// As [`oms_mysql_family_control::ForeignSource::longest_values`].
pub(super) async fn longest_values(
    session: Session,
    names: &[TableName],
) -> Result<BTreeMap<TableName, u64>, Failure> {
    let relations = catalog::relations_by_name(&session, names).await?;
    let tables = catalog::load_relations(
        &session,
        relations.into_values().filter(|r| r.is_table()).collect(),
    )
    .await?;
    session.execute(TABLE_TIME_LIMIT).await?;
    let (begun, mut found) = (Instant::now(), BTreeMap::new());
    for table in session.values.convert(tables)? {
        let lengths: Vec<String> = table.columns.iter().filter_map(length).collect();
        if lengths.is_empty() || begun.elapsed() > TOTAL_TIME_LIMIT {
            continue;
        }
        let query = format!(
            "SELECT coalesce(max(greatest({})), 0) FROM {}",
            lengths.join(", "),
            table.own_rows()
        );
        match session.texts(&query).await {
            Ok([longest]) => found.extend(longest.parse().map(|bytes| (table.name().clone(), bytes))),
            Err(failure) => tracing::debug!(table = %table.name(), "its values were not measured: {failure}"),
        }
    }
    Ok(found)
}
