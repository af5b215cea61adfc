//! Reads the cumulative work counters of a node and of its servers.

use std::collections::BTreeMap;

use oms_testbed::{Client, OmsNode};

use super::workload::Workload;
use crate::operations::get;

const ROWS_READ: &str = "LIKE 'Handler_read%'";
/// `Questions` would count a compound statement as one, and timing decides which transactions become one.
/// Pings and the steps of a prepared statement are left out.
const STATEMENTS: &str =
    "WHERE Variable_name REGEXP '^Com_' AND Variable_name NOT REGEXP '^Com_(admin_commands|stmt_)'";
const NETWORK_BYTES: &str = "LIKE 'Bytes%'";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    Source,
    Destination,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Counter {
    /// Includes the rows of catalogs and of temporary tables.
    RowsRead(End),
    Statements(End),
    /// Both directions, including the binary log.
    NetworkBytes(End),
    /// All of the node's reads of files, which the change log dominates.
    LogBytesRead,
    RaftBytes,
}

impl Counter {
    /// The count by which timing alone can change a phase. A smaller count is raised to it.
    pub(super) fn noise(self, workload: &Workload) -> u64 {
        match self {
            Self::RowsRead(_) => 1_000,
            Self::Statements(_) => 100,
            Self::NetworkBytes(_) => 100_000,
            // A new reader scans its segment for its position and its record, unless it begins at the log's end.
            Self::LogBytesRead => 3 * workload.logged_bytes(),
            Self::RaftBytes => 2_000,
        }
    }
}

pub(super) type Counts = BTreeMap<Counter, u64>;

/// The work of all sessions but that of `client`, which must be the test's only one.
pub(super) async fn of_server(client: &mut Client, end: End) -> Counts {
    let variables = [
        (Counter::RowsRead(end), ROWS_READ),
        (Counter::Statements(end), STATEMENTS),
        (Counter::NetworkBytes(end), NETWORK_BYTES),
    ];

    let mut counts = Counts::new();
    for (counter, filter) in variables {
        let own = status(client, "SESSION", filter).await;
        let all = status(client, "GLOBAL", filter).await;
        counts.insert(counter, all - own);
    }
    counts
}

/// The rows that `client` reads while it runs these statements.
pub(super) async fn rows_read_by(client: &mut Client, statements: &[String]) -> u64 {
    let before = status(client, "SESSION", ROWS_READ).await;
    client.run_all(statements).await.unwrap();
    status(client, "SESSION", ROWS_READ).await - before
}

async fn status(client: &mut Client, scope: &str, filter: &str) -> u64 {
    let statement = format!("SHOW {scope} STATUS {filter}");
    let rows = client.query_strings(&statement).await.unwrap();
    rows.iter().map(|row| row[1].parse::<u64>().unwrap()).sum()
}

pub(super) async fn of_node(node: &OmsNode) -> Counts {
    let io = std::fs::read_to_string(format!("/proc/{}/io", node.pid().unwrap())).unwrap();
    let mut counts = Counts::from([(Counter::LogBytesRead, number_after(&io, "rchar: ").unwrap())]);

    let (_, metrics) = get(&node.address(), "/metrics", None).await;
    if let Some(bytes) = number_after(&metrics, "omsnode_raft_applied_bytes_total ") {
        counts.insert(Counter::RaftBytes, bytes);
    } else {
        assert!(
            std::env::var_os("OMSNODE_BIN").is_some(),
            "only older releases lack the metric"
        );
    }
    counts
}

fn number_after(text: &str, prefix: &str) -> Option<u64> {
    text.lines()
        .find_map(|line| line.strip_prefix(prefix)?.parse().ok())
}
