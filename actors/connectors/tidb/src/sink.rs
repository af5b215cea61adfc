//! TiDB as the destination of a reverse project.

use oms_core::{ErrorCode, Failure, codes};
use oms_mysql_family::{
    connection::{Flavor, ServerInfo},
    sink::{Dialect, MysqlDialect, SessionFacts},
};

#[derive(Clone, Copy, Debug)]
pub(crate) struct TidbDialect;

/// Major and minor release in a version such as `8.0.11-TiDB-v7.5.1`.
fn release(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split_once("-TiDB-v")?.1.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

impl Dialect for TidbDialect {
    fn check_flavor(&self, server: &ServerInfo) -> Result<(), Failure> {
        if server.flavor == Flavor::TiDb {
            return Ok(());
        }
        let message = format!(
            "the data source is registered as TiDB, but the server is {} ({})",
            server.flavor.name(),
            server.version
        );
        Err(Failure::new(codes::dst::STATEMENT_FAILED, message))
    }

    fn session_statements(&self, _: &SessionFacts) -> Vec<String> {
        let statements = [
            // The fence is a row lock, which optimistic transactions do not take.
            "SET SESSION tidb_txn_mode = 'pessimistic'",
            "SET SESSION allow_auto_random_explicit_insert = 1",
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
        ];
        statements.map(str::to_owned).into()
    }

    fn lock_wait_statement(&self, seconds: u32) -> String {
        MysqlDialect.lock_wait_statement(seconds)
    }

    fn error_code(&self, _: u16, _: &str) -> Option<ErrorCode> {
        None
    }

    fn rows_per_insert(&self) -> usize {
        256
    }

    fn bytes_per_insert(&self) -> usize {
        MysqlDialect.bytes_per_insert()
    }

    fn keys_per_delete(&self) -> usize {
        256
    }

    fn statements_per_packet(&self) -> usize {
        MysqlDialect.statements_per_packet()
    }

    fn indexes_row_constructors(&self) -> bool {
        true
    }

    fn keeps_negative_zero(&self, _: &ServerInfo) -> bool {
        true
    }

    fn max_literal_bytes(&self) -> Option<usize> {
        None
    }

    fn counts_duplicates(&self) -> bool {
        false
    }

    fn has_savepoints(&self, server: &ServerInfo, session: &SessionFacts) -> bool {
        !session.has_log
            && !session.defers_unique_checks
            && release(&server.version).is_some_and(|release| release >= (6, 2))
    }
}
