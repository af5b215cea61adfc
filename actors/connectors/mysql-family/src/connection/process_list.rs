//! Lists a server's sessions.
//!
//! MySQL 9.7 fails every query of `information_schema.processlist` and `innodb_trx` while any session runs a statement
//! with bytes that utf8mb3 lacks, such as an emoji or a binary literal. `SHOW PROCESSLIST` still answers.

use mysql_async::{FromRowError, Row, prelude::FromRow};
use oms_core::{Failure, codes};

use super::Flavor;

const ER_CANNOT_CONVERT_STRING: u16 = 3854;

/// A session that the account can see.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) id: u64,
    /// The default database; empty if there is none.
    pub(crate) database: String,
    pub(crate) is_idle: bool,
}

impl Process {
    /// The query for all sessions. OceanBase's proxy would answer `SHOW PROCESSLIST` with its own sessions.
    pub(crate) fn query(flavor: Flavor) -> &'static str {
        match flavor {
            Flavor::Mysql => "SHOW PROCESSLIST",
            _ => "SELECT id, user, host, db, command FROM information_schema.processlist",
        }
    }
}

impl FromRow for Process {
    fn from_row_opt(row: Row) -> Result<Self, FromRowError> {
        let text = |column: usize| row.get_opt::<Option<Vec<u8>>, _>(column);
        match (row.get_opt(0), text(3), text(4)) {
            (Some(Ok(id)), Some(Ok(database)), Some(Ok(command))) => Ok(Self {
                id,
                database: String::from_utf8_lossy(&database.unwrap_or_default()).into_owned(),
                is_idle: command.as_deref() == Some(b"Sleep"),
            }),
            _ => Err(FromRowError(row)),
        }
    }
}

/// A transient failure, if this error of a query of the source's `innodb_trx` is due to another session's statement.
pub fn transaction_list_failure(error_number: u16) -> Option<Failure> {
    (error_number == ER_CANNOT_CONVERT_STRING).then(|| {
        let message = "MySQL cannot list its transactions while a statement with an emoji or binary data runs (error 3854); \
            SHOW FULL PROCESSLIST shows the statement";
        Failure::new(codes::src::TRANSIENT, message)
    })
}
