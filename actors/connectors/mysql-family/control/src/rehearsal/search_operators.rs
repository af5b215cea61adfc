//! Tries the operators of boolean full-text search on a scratch table.

use std::collections::BTreeSet;

use oms_core::{Failure, TableName};
use oms_mysql_family::connection::Endpoint;

use super::{
    is_not_supported,
    scratch::{ScratchTable, fatal_failure},
    scratch_session,
};
use crate::server::ServerSession;

/// MySQL's operators, each with a search that uses it.
const SEARCHES: [(char, &str); 9] = [
    ('+', "+word"),
    ('-', "word -other"),
    ('(', "(word other)"),
    ('"', "\"word other\""),
    ('*', "word*"),
    ('>', ">word"),
    ('<', "<word"),
    ('~', "~word"),
    ('@', "\"word other\" @3"),
];

/// The operators that a destination refuses. None if it has no FULLTEXT index, which the schema plan reports.
pub(crate) async fn unsupported_operators(destination: &Endpoint) -> Result<BTreeSet<char>, Failure> {
    let mut server = scratch_session(destination).await?;
    let scratch = ScratchTable::reserve(&mut server, oms_plan::server_id("search operators")).await?;
    let tried = try_all(&mut server, &scratch.name).await;
    scratch.remove(&mut server).await?;
    tried
}

async fn try_all(server: &mut ServerSession, table: &TableName) -> Result<BTreeSet<char>, Failure> {
    let mut refused = BTreeSet::new();
    let create = format!("CREATE TABLE {table} (a TEXT, FULLTEXT KEY k (a))");
    match server.execute(&create).await? {
        Ok(()) => {}
        Err(refusal) if is_not_supported(&refusal) => return Ok(refused),
        Err(refusal) => return Err(fatal_failure(refusal)),
    }
    for (operator, search) in SEARCHES {
        let query = format!("SELECT 1 FROM {table} WHERE MATCH (a) AGAINST ('{search}' IN BOOLEAN MODE)");
        match server.execute(&query).await? {
            Ok(()) => {}
            Err(refusal) if is_not_supported(&refusal) => {
                refused.insert(operator);
            }
            Err(refusal) => return Err(fatal_failure(refusal)),
        }
    }
    Ok(refused)
}
