//! The differences between destinations that speak the MySQL protocol.

use std::time::Duration;

use oms_core::{ErrorCode, Failure, codes};

use crate::connection::{Flavor, ServerInfo};

/// The limits, capabilities and SQL of one kind of destination, as far as writing depends on them. Pure.
pub trait Dialect: Send + Sync + std::fmt::Debug {
    /// Refuses a server that is of another kind than this dialect is for.
    ///
    /// # Errors
    /// `OMS-DST-0006` naming both.
    fn check_flavor(&self, server: &ServerInfo) -> Result<(), Failure>;

    /// Returns the statements to run on every new connection, after the common session settings.
    fn session_statements(&self, server: &SessionFacts) -> Vec<String>;

    /// The statement that shortens lock waits of a session to `seconds`.
    fn lock_wait_statement(&self, seconds: u32) -> String;

    /// Returns the statement that sets the time limit of the session's next transactions: long enough for a streamed
    /// transaction, or the ordinary limit. `None` if the server has no such limit. Sessions start with the ordinary
    /// limit.
    fn transaction_timeout_statement(&self, _streamed: bool) -> Option<String> {
        None
    }

    /// How long a write may go unanswered. `None` leaves it to the component's stall limit, which grows for slow statements.
    fn write_deadline(&self, _streamed: bool) -> Option<Duration> {
        None
    }

    /// Returns the error code for a server error, if it differs from the MySQL family's usual mapping.
    fn error_code(&self, number: u16, message: &str) -> Option<ErrorCode>;

    /// The maximum number of rows in one INSERT or REPLACE.
    fn rows_per_insert(&self) -> usize;

    /// The length in bytes at which no further row is added to a statement.
    fn bytes_per_insert(&self) -> usize;

    /// The maximum number of keys in the condition of one DELETE.
    fn keys_per_delete(&self) -> usize;

    /// Returns how many keys a condition for this many rows must list, which is at least the number of rows. The
    /// list is padded by repeating the last key, which has no effect. This is for servers that plan slowly and cache
    /// plans by the number and types of literals. `None` if no padding is needed.
    fn padded_key_count(&self, _rows: usize) -> Option<usize> {
        None
    }

    /// The maximum number of statements in one packet.
    fn statements_per_packet(&self) -> usize;

    /// Whether `(a, b) IN ((1, 2), …)` finds rows by index. Otherwise keys are listed as
    /// `(a = 1 AND b = 2) OR …`.
    fn indexes_row_constructors(&self) -> bool;

    /// Whether FLOAT and DOUBLE columns keep the sign of zero.
    fn keeps_negative_zero(&self, server: &ServerInfo) -> bool;

    /// The maximum length of a value in one statement; `None` for no limit. In a table with a key, a longer value is
    /// written as a prefix and then appended to within the same transaction.
    fn max_literal_bytes(&self) -> Option<usize>;

    /// Whether the info message of an `INSERT … ON DUPLICATE KEY UPDATE` counts the rows that already existed.
    fn counts_duplicates(&self) -> bool;

    /// Alternative queries for each server's memstore usage, flush threshold and limit. The first one that the server
    /// supports is used.
    fn memstore_queries(&self) -> &[&str] {
        &[]
    }

    /// Alternative statements that list the replicas' `Host` and `Port`. The first one that the server supports is
    /// used.
    fn replica_lists(&self) -> &[&str] {
        &[]
    }

    /// Whether the server reads a LOAD DATA LOCAL INFILE payload faster than statements.
    fn loads_text(&self) -> bool {
        false
    }

    /// The hint, with a trailing space, that makes a DELETE join these tables by index lookups. Their names are quoted.
    fn index_join_hint(&self, _tables: &[String]) -> String {
        String::new()
    }

    /// The keyword, between spaces, that joins tables in the written order together with [`Self::index_join_hint`].
    fn ordered_join(&self) -> &'static str {
        " STRAIGHT_JOIN "
    }

    /// The fixed cost of a transaction, which batches grow to make up for. `None`: they keep their usual size.
    fn batch_overhead(&self, _server: &ServerInfo, network_delay: Option<Duration>) -> Option<Duration> {
        network_delay
    }

    /// Whether the server has SAVEPOINT. Without it every statement is sent alone.
    fn has_savepoints(&self, _server: &ServerInfo, _session: &SessionFacts) -> bool {
        true
    }

    /// Whether the server executes one INSERT for many rows of parameters at once.
    fn executes_in_bulk(&self, _server: &ServerInfo) -> bool {
        false
    }

    /// Whether the server executes a compound statement outside of a stored program, and can be told not to wait for locks.
    fn executes_blocks(&self, _server: &ServerInfo) -> bool {
        false
    }
}

/// The server properties that a dialect's session settings depend on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionFacts {
    /// The server writes its own log as statements, and refuses READ COMMITTED for that reason.
    pub statement_log: bool,
    /// `log_bin` is on. At TiDB this means TiDB Binlog.
    pub has_log: bool,
    /// TiDB checks unique keys only at the commit.
    pub defers_unique_checks: bool,
}

/// MySQL and MariaDB.
#[derive(Clone, Copy, Debug, Default)]
pub struct MysqlDialect;

impl Dialect for MysqlDialect {
    fn check_flavor(&self, server: &ServerInfo) -> Result<(), Failure> {
        match server.flavor {
            Flavor::Mysql | Flavor::MariaDb => Ok(()),
            other => Err(Failure::new(
                codes::dst::STATEMENT_FAILED,
                format!(
                    "the data source is registered as MySQL or MariaDB, but the server is {} ({})",
                    other.name(),
                    server.version
                ),
            )),
        }
    }

    fn session_statements(&self, server: &SessionFacts) -> Vec<String> {
        // READ COMMITTED takes no gap locks, so lanes do not block each other beside their rows. With
        // REPEATABLE READ the fence holds as well: InnoDB's UPDATE reads the latest committed row.
        let level = if server.statement_log {
            "REPEATABLE READ"
        } else {
            "READ COMMITTED"
        };
        vec![format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}")]
    }

    fn lock_wait_statement(&self, seconds: u32) -> String {
        format!("SET SESSION innodb_lock_wait_timeout = {seconds}")
    }

    fn error_code(&self, _number: u16, _message: &str) -> Option<ErrorCode> {
        None
    }

    fn rows_per_insert(&self) -> usize {
        2_000
    }

    fn bytes_per_insert(&self) -> usize {
        512 * 1024
    }

    fn keys_per_delete(&self) -> usize {
        500
    }

    fn statements_per_packet(&self) -> usize {
        256
    }

    fn indexes_row_constructors(&self) -> bool {
        // MySQL 5.6 answers them with a scan of the whole table.
        false
    }

    fn keeps_negative_zero(&self, server: &ServerInfo) -> bool {
        // MariaDB stores 0 for -0, also for its own computed values.
        server.flavor != Flavor::MariaDb
    }

    fn max_literal_bytes(&self) -> Option<usize> {
        None
    }

    fn counts_duplicates(&self) -> bool {
        true
    }

    fn replica_lists(&self) -> &[&str] {
        &["SHOW REPLICAS", "SHOW SLAVE HOSTS"]
    }

    fn loads_text(&self) -> bool {
        true
    }

    fn batch_overhead(&self, _server: &ServerInfo, network_delay: Option<Duration>) -> Option<Duration> {
        // The fence, the commit, hot rows and each table's statements cost about this much, whatever the batch's size.
        const SERVER_OVERHEAD: Duration = Duration::from_millis(4);
        network_delay.max(Some(SERVER_OVERHEAD))
    }

    fn executes_in_bulk(&self, server: &ServerInfo) -> bool {
        server.flavor == Flavor::MariaDb
    }

    fn executes_blocks(&self, server: &ServerInfo) -> bool {
        server.flavor == Flavor::MariaDb
    }
}
