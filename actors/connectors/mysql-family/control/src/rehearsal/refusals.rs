//! Records at the destination which schema constructs it has refused in a rehearsal.
//!
//! Schema migration, DDL replication and verification convert definitions at different times and on different nodes. They
//! agree because all read this record, and none of them has to execute DDL for it.

use mysql_async::Error;
use oms_core::{Failure, META_DATABASE, TableName};
use oms_mysql_family::connection::{Conn, NOT_FOUND_ERRORS, Side, failure};
use oms_schema::Construct;

use crate::server::{ServerSession, StatementResult};

/// `ER_DBACCESS_DENIED_ERROR` and `ER_TABLEACCESS_DENIED_ERROR`: such an account cannot rehearse either, which the precheck says.
const ACCESS_DENIED_ERRORS: [u16; 2] = [1044, 1142];

fn table() -> TableName {
    TableName::new(META_DATABASE, "refused_construct_v1")
}

/// The constructs that were refused when they were last tried.
pub(crate) async fn recorded(conn: &mut Conn) -> Result<Vec<Construct>, Failure> {
    let query = format!("SELECT construct FROM {}", table());
    let names: Vec<String> = match conn.query(query).await {
        Ok(names) => names,
        // Without the table, nothing was ever refused.
        Err(Error::Server(e))
            if NOT_FOUND_ERRORS.contains(&e.code) || ACCESS_DENIED_ERRORS.contains(&e.code) =>
        {
            Vec::new()
        }
        Err(e) => return Err(failure(e, Side::Destination).context(table())),
    };
    let is_named = |construct: &Construct| names.iter().any(|name| name == construct.name());
    Ok(Construct::ALL.into_iter().filter(is_named).collect())
}

pub(super) async fn add(server: &mut ServerSession, construct: Construct) -> StatementResult<()> {
    let table = table();
    let statements = [
        format!(
            "CREATE TABLE IF NOT EXISTS {table} (construct VARCHAR(64) NOT NULL PRIMARY KEY) ENGINE=InnoDB"
        ),
        format!("REPLACE INTO {table} VALUES ('{}')", construct.name()),
    ];
    server.execute_all(&statements).await
}

pub(super) async fn remove(server: &mut ServerSession, construct: Construct) -> StatementResult<()> {
    let statement = format!("DELETE FROM {} WHERE construct = '{}'", table(), construct.name());
    server.execute(&statement).await
}
