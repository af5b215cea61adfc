//! Decides whether a server has direct load, and whether a table can be replaced by a copy of its definition.

use oms_core::{Failure, TableName};

use super::unavailable;
use crate::{
    connection::Flavor,
    sink::{encoding::literal, session::Session},
};

/// Indexes that direct load does not build.
const OTHER_INDEXES: [&str; 3] = ["FULLTEXT KEY", "SPATIAL KEY", "VECTOR KEY"];

/// Why the server has no direct load, if that can be determined without trying.
pub(in crate::sink) async fn server_obstacle(session: &mut Session) -> Result<Option<String>, Failure> {
    if session.server.flavor != Flavor::OceanBase {
        return Ok(Some("only OceanBase has direct load".to_owned()));
    }

    // Releases of seekdb that lack it accept the hint. OceanBase itself had it before this parameter.
    let version: Vec<(String, u8)> = session.rows("SELECT VERSION(), @@local_infile").await?;
    let Some((version, local_infile)) = version.first() else {
        return Ok(None);
    };
    if *local_infile == 0 {
        return Ok(Some("the server has local_infile=OFF".to_owned()));
    }

    if !version.contains("seekdb") {
        return Ok(None);
    }
    let parameters: Vec<mysql_async::Row> = session
        .rows("SHOW PARAMETERS LIKE 'direct_load_allow_fallback'")
        .await?;
    Ok(parameters
        .is_empty()
        .then(|| format!("this server ({version}) has no direct load")))
}

/// The object ID of a table. A direct load gives the table a new one, and an ordinary load does not.
pub(super) async fn table_id(session: &mut Session, table: &TableName) -> Result<u64, Failure> {
    let mut sql =
        b"SELECT object_id FROM oceanbase.DBA_OBJECTS WHERE object_type='TABLE' AND owner=".to_vec();
    literal::text(&mut sql, table.database.as_bytes());
    sql.extend_from_slice(b" AND object_name=");
    literal::text(&mut sql, table.table.as_bytes());
    let ids: Vec<(u64,)> = session.rows(sql).await?;
    match ids.as_slice() {
        [(id,)] => Ok(*id),
        _ => Err(unavailable(format!(
            "oceanbase.DBA_OBJECTS does not identify {table}"
        ))),
    }
}

pub(super) async fn has_rows(session: &mut Session, table: &TableName) -> Result<bool, Failure> {
    let rows: Vec<(u8,)> = session.rows(format!("SELECT 1 FROM {table} LIMIT 1")).await?;
    Ok(!rows.is_empty())
}

/// The lines of a table's definition without its name, sorted, because a copy may list its indexes in another order.
pub(super) async fn definition(session: &mut Session, table: &TableName) -> Result<Vec<String>, Failure> {
    let shown: Vec<(Vec<u8>, Vec<u8>)> = session.rows(format!("SHOW CREATE TABLE {table}")).await?;
    let Some((_, text)) = shown.first() else {
        return Err(unavailable(format!("{table} has no definition")));
    };
    let text = String::from_utf8_lossy(text);
    let lines = text.lines().skip(1);
    let mut lines: Vec<String> = lines
        .map(|line| line.trim().trim_end_matches(',').to_owned())
        .collect();
    lines.sort();
    Ok(lines)
}

/// Checks that a table loses nothing when a `CREATE TABLE … LIKE` copy replaces it, and returns its definition.
///
/// # Errors
/// `OMS-IMPORT-0008` for any other table.
pub(super) async fn replaceable(session: &mut Session, table: &TableName) -> Result<Vec<String>, Failure> {
    if has_rows(session, table).await? {
        return Err(unavailable("the destination table holds rows"));
    }

    // Foreign keys and triggers stay with the renamed table. `information_schema` would hide those that the account has no
    // privilege for.
    let id = table_id(session, table).await?;
    for (dependents, reason) in [
        (
            format!("__all_foreign_key WHERE child_table_id={id} OR parent_table_id={id}"),
            "the destination table has a foreign key, or one refers to it",
        ),
        (
            format!("__all_tenant_trigger WHERE base_object_id={id}"),
            "the destination table has a trigger",
        ),
    ] {
        let sql = format!("SELECT 1 FROM oceanbase.{dependents} LIMIT 1");
        let found: Vec<(u8,)> = session.rows(sql).await?;
        if !found.is_empty() {
            return Err(unavailable(reason));
        }
    }

    let lines = definition(session, table).await?;
    let has = |prefix: &str| lines.iter().any(|line| line.starts_with(prefix));
    if has("CONSTRAINT ") {
        return Err(unavailable(
            "the destination table has a CHECK constraint, which would lose its name",
        ));
    }
    match OTHER_INDEXES.into_iter().find(|kind| has(kind)) {
        Some(kind) => Err(unavailable(format!("the destination table has a {kind}"))),
        None => Ok(lines),
    }
}
