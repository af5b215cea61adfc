//! The sink dialect of OceanBase: isolation level, limits and error numbers.

use std::time::Duration;

use oms_core::{ErrorCode, Failure, codes};
use oms_mysql_family::{
    connection::{Flavor, ServerInfo},
    sink::{Dialect, SessionFacts},
};

/// OceanBase in MySQL mode, seekdb included.
///
/// seekdb may keep the transaction of a client that was killed, without any session that could be ended;
/// nobody gets its locks before it times out. So every transaction of a writer has a timeout.
#[derive(Clone, Copy, Debug)]
pub struct OceanBaseDialect {
    /// The timeout of an ordinary transaction.
    pub ordinary_timeout: Duration,
    /// The timeout of a streamed transaction. It is below the hour for which a component retries.
    pub streamed_timeout: Duration,
}

impl Default for OceanBaseDialect {
    fn default() -> Self {
        Self {
            ordinary_timeout: Duration::from_secs(150),
            streamed_timeout: Duration::from_secs(3_000),
        }
    }
}

impl OceanBaseDialect {
    fn timeout(&self, streamed: bool) -> Duration {
        if streamed {
            self.streamed_timeout
        } else {
            self.ordinary_timeout
        }
    }
}

impl Dialect for OceanBaseDialect {
    fn check_flavor(&self, server: &ServerInfo) -> Result<(), Failure> {
        if server.flavor == Flavor::OceanBase {
            return Ok(());
        }
        Err(Failure::new(
            codes::dst::STATEMENT_FAILED,
            format!(
                "the data source is registered as OceanBase, but the server is {} ({})",
                server.flavor.name(),
                server.version
            ),
        ))
    }

    fn session_statements(&self, _server: &SessionFacts) -> Vec<String> {
        vec![
            // With REPEATABLE READ an UPDATE that meets a row changed since the transaction's snapshot
            // fails with 6235; with READ COMMITTED it waits and reads the row again, as the fence needs.
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED".to_owned(),
            // Microseconds. The default of 10 s for a query ends large statements while the server
            // throttles writes. 20 s between two statements, in any transaction.
            format!(
                "SET SESSION ob_query_timeout = 3600000000, ob_trx_timeout = {}, ob_trx_idle_timeout = 20000000",
                self.ordinary_timeout.as_micros()
            ),
        ]
    }

    fn lock_wait_statement(&self, seconds: u32) -> String {
        // The server may continue a transaction whose client was killed while it waited for a lock. It is
        // the server that has to end it then, or nobody gets these locks for a day.
        let micros = u64::from(seconds) * 1_000_000;
        format!(
            "SET SESSION ob_trx_lock_timeout = {micros}, ob_trx_timeout = {}",
            micros * 10
        )
    }

    fn transaction_timeout_statement(&self, streamed: bool) -> Option<String> {
        let bound = self.timeout(streamed);
        // A value of 64 MB is under way for longer than 20 s where the network is slow, and the server takes that for idleness.
        let idle = if streamed { 120 } else { 20 };
        Some(format!(
            "SET SESSION ob_trx_timeout = {}, ob_trx_idle_timeout = {idle}000000",
            bound.as_micros()
        ))
    }

    fn write_deadline(&self, streamed: bool) -> Option<Duration> {
        // A server that works reports the transaction's timeout first.
        Some(self.timeout(streamed) * 6 / 5)
    }

    fn error_code(&self, number: u16, _: &str) -> Option<ErrorCode> {
        // Spatial reference systems that are not loaded, and geometries of them. All sessions know the transient errors.
        matches!(number, 1416 | 3548).then_some(codes::dst::VALUE_NOT_REPRESENTABLE)
    }

    fn rows_per_insert(&self) -> usize {
        // 500 to 2000 rows cost the least; from 5000 on a row costs twice as much.
        1_000
    }

    fn bytes_per_insert(&self) -> usize {
        384 * 1024
    }

    fn keys_per_delete(&self) -> usize {
        1_024
    }

    fn padded_key_count(&self, rows: usize) -> Option<usize> {
        // A statement takes two to seven times as long when a plan has to be made. So there are few lengths: 1, 2, 3, 4, 6, 8, 12, …
        let power = rows.next_power_of_two();
        let between = power / 4 * 3;
        Some(if rows <= between { between } else { power })
    }

    fn index_join_hint(&self, tables: &[String]) -> String {
        // A hash join reads the whole table, and its plan stays cached while the table grows. Release 4.2.1 ignores the
        // parameters that turn such joins off, so each table is named.
        let lookups: String = tables.iter().map(|table| format!("USE_NL({table}) ")).collect();
        format!("/*+ ORDERED {lookups}*/ ")
    }

    fn ordered_join(&self) -> &'static str {
        // STRAIGHT_JOIN exists only from 4.2.
        " JOIN "
    }

    fn batch_overhead(&self, server: &ServerInfo, network_delay: Option<Duration>) -> Option<Duration> {
        // The fence, the commit, hot rows and cascades cost about this much in every transaction, whatever its size.
        const SERVER_OVERHEAD: Duration = Duration::from_millis(10);
        // seekdb may keep the locks of a large transaction for ever if it is killed.
        let is_seekdb = server.version.to_ascii_lowercase().contains("seekdb");
        (!is_seekdb).then(|| SERVER_OVERHEAD + network_delay.unwrap_or_default())
    }

    fn statements_per_packet(&self) -> usize {
        200
    }

    fn indexes_row_constructors(&self) -> bool {
        true
    }

    fn keeps_negative_zero(&self, _server: &ServerInfo) -> bool {
        true
    }

    fn max_literal_bytes(&self) -> Option<usize> {
        // A statement takes some sixteen times its length of memory: 64 MB in one statement exceed
        // what a tenant of 2 GB gives a query (11049). Appending in pieces takes a tenth of it.
        Some(8 << 20)
    }

    fn memstore_queries(&self) -> &[&str] {
        &oms_mysql_family::precheck::MEMSTORE_QUERIES
    }

    fn counts_duplicates(&self) -> bool {
        // The server's message says 0 duplicates when affected rows count the rows found.
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_have_few_lengths() {
        let dialect = OceanBaseDialect::default();
        let mut lengths = std::collections::BTreeSet::new();
        for rows in 1..=dialect.keys_per_delete() {
            let length = dialect.padded_key_count(rows).unwrap();
            assert!(length >= rows && length < rows * 3 / 2 + 1, "{length} for {rows}");
            lengths.insert(length);
        }
        assert!(lengths.len() <= 20, "{lengths:?}");
        let most = dialect.keys_per_delete();
        assert_eq!(
            dialect.padded_key_count(most),
            Some(most),
            "full statements need no filling"
        );
    }
}
