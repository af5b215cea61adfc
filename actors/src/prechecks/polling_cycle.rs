//! Estimates a scanning cycle of OceanBase from the tables' sizes, and compares it with `undo_retention`. Where the redo log is
//! readable, only the first cycles and the fallback scan.
//!
//! `node/docs/reference/oceanbase.md` has the method.

use std::time::Duration;

use futures::future::join_all;
use oms_connector::{DataSource, RedoLogProbe};
use oms_core::{
    Failure, KeyAccess, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, SnapshotReader, TableName,
    TableSchema, counted, listed,
};
use oms_meta::has_step;
use oms_plan::{Operation, route_obstacle};
use oms_proto::v1::{ProjectSpec, StepKind};

use super::redo_log;

pub(crate) const KEY: PrecheckKey = PrecheckKey::DbPollingCycle;

/// The measured cycle of a million rows of `ROW_BYTES`, of which 0.1 % have changed.
const SECONDS_PER_MILLION_ROWS: f64 = 7.4;
const ROW_BYTES: u64 = 200;
/// A cycle in which 10 % of the rows have changed takes about so many times as long.
const BUSY_FACTOR: f64 = 2.0;
/// The pause after a cycle is twice its duration, within these seconds.
const MIN_PAUSE: f64 = 0.5;
const MAX_PAUSE: f64 = 60.0;
/// A cycle up to this long costs nothing to speak of, and gets no advice.
const CHEAP_CYCLE_SECONDS: f64 = 1.0;
/// A longer cycle gets a warning for its lag alone.
const LONG_CYCLE_SECONDS: f64 = 60.0;

/// A table without statistics is counted if it has fewer rows. Only so many tables are asked.
const FEW_ROWS: u64 = 10_000;
const MAX_PROBED_TABLES: usize = 100;

const USE_SERVICE: &str = "set up the Binlog Service, and run `omsnode datasource update NAME --capture binlog` while no project reads the data source.";
const OPEN_LOG: &str = "let polling read the redo log (`omsnode assess` says how)";
const SHOW_RETENTION: &str = "Have an administrator run SHOW PARAMETERS LIKE 'undo_retention'.";
const GATHER_STATISTICS: &str =
    "Gather the statistics of these tables at the source (ANALYZE), and check again.";

/// How the cycles will find the changed rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CycleMethod {
    RedoLog,
    Scanning,
}

/// The sizes of the selected tables, by the source's statistics.
#[derive(Debug, Default)]
struct TableSizes {
    rows: u64,
    bytes: u64,
    /// The rows, where a table of wide rows counts one for each [`ROW_BYTES`].
    weighted_rows: u64,
    /// The tables that have no statistics and may be large.
    unknown: Vec<String>,
}

impl TableSizes {
    async fn read(source: &DataSource, tables: &[TableName]) -> Result<Self, Failure> {
        let source = source.reader()?;
        let mut reader = source.open_snapshot().await?;
        let mut sizes = Self::default();
        let mut probes = 0;

        for table in source.load_tables(tables).await? {
            // Statistics have no rows for an empty table, and also for one that was never analyzed.
            let rows = if table.estimated_rows > 0 {
                Some(table.estimated_rows)
            } else if table.row_key().is_some() && probes < MAX_PROBED_TABLES {
                probes += 1;
                count_if_small(reader.as_mut(), &table).await
            } else {
                (table.estimated_bytes > 0).then_some(0)
            };

            sizes.add(rows.unwrap_or(0), table.estimated_bytes);
            if rows.is_none() {
                sizes.unknown.push(table.name.to_string());
            }
        }
        Ok(sizes)
    }

    fn add(&mut self, rows: u64, bytes: u64) {
        self.rows = self.rows.saturating_add(rows);
        self.bytes = self.bytes.saturating_add(bytes);
        self.weighted_rows = self.weighted_rows.saturating_add(rows.max(bytes / ROW_BYTES));
    }

    fn cycle_seconds(&self) -> f64 {
        self.weighted_rows as f64 / 1e6 * SECONDS_PER_MILLION_ROWS
    }

    fn describe_cycle(&self) -> String {
        let estimate = format!(
            "about {} s for {} and {} MB (by the source's statistics, at {SECONDS_PER_MILLION_ROWS} s for a million rows or {ROW_BYTES} MB)",
            self.cycle_seconds().ceil().max(1.0),
            counted(self.rows, "row"),
            self.bytes / 1_000_000
        );
        if self.unknown.is_empty() {
            return format!("takes {estimate}");
        }

        let unknown = format!(
            "takes an unknown time, because the size of {} is unknown",
            listed(&self.unknown)
        );
        if self.weighted_rows == 0 {
            unknown
        } else {
            format!("{unknown}; the rest takes {estimate}")
        }
    }
}

/// The row count of a table with fewer than [`FEW_ROWS`] rows. `None` if it may have more.
async fn count_if_small(reader: &mut dyn SnapshotReader, table: &TableSchema) -> Option<u64> {
    // Without index ranges, a table of any size is one chunk.
    if !matches!(reader.key_access(table).await, Ok(KeyAccess::Ranges)) {
        return None;
    }

    match reader.chunk_end(table, None, FEW_ROWS).await {
        Ok(None) => reader.count(table).await.ok(),
        Ok(Some(_)) | Err(_) => None,
    }
}

/// The items of the cycle and of the redo log for each end that is polled: the source, and the destination if a switchover
/// `may_reverse` the replication. They never fail, since they rest on an estimate.
pub(crate) async fn items(
    spec: &ProjectSpec,
    source: &DataSource,
    destination: &DataSource,
    tables: &[TableName],
    may_reverse: bool,
) -> Vec<PrecheckItem> {
    let ends = (source.capabilities(), destination.capabilities());
    let mut polled = vec![(PrecheckSide::Source, source)];
    if may_reverse && route_obstacle(Operation::Switchover, spec, ends).is_none() {
        polled.push((PrecheckSide::Destination, destination));
    }
    polled.retain(|(_, end)| end.capabilities().net_changes);
    if polled.is_empty() || !has_step(spec, StepKind::IncrTransfer) {
        return Vec::new();
    }

    let sizes = TableSizes::read(source, tables)
        .await
        .unwrap_or_else(|failure| TableSizes {
            unknown: vec![format!("the tables ({failure})")],
            ..TableSizes::default()
        });
    // At once, because a closed port may cost each its timeout.
    let logs = join_all(polled.iter().map(|(_, end)| redo_log::probe(end))).await;

    let mut items = Vec::new();
    for ((side, end), log) in polled.into_iter().zip(logs) {
        let method = match log {
            Some(RedoLogProbe::Readable { .. }) => CycleMethod::RedoLog,
            Some(RedoLogProbe::Unreadable { .. }) | None => CycleMethod::Scanning,
        };
        let cycle = item(side, &sizes, undo_retention(end).await, method);
        let scans_are_costly = cycle.status == PrecheckStatus::Warning;

        items.push(cycle);
        items.extend(log.map(|log| redo_log::item(side, &log, scans_are_costly)));
    }
    items
}

/// `None` if it is unknown.
async fn undo_retention(end: &DataSource) -> Option<Duration> {
    let reader = end.reader().ok()?;
    reader.log_retention().await.ok()?.age
}

/// The age that a snapshot reaches: it is read in its own cycle, and after the pause in the next one.
fn needed_retention(cycle: f64) -> f64 {
    (2.0 * cycle + (2.0 * cycle).clamp(MIN_PAUSE, MAX_PAUSE)).ceil()
}

/// The rows whose cycle needs all of this retention.
fn row_limit(retention: f64) -> u64 {
    let cycle = (retention / 4.0).max((retention - MAX_PAUSE) / 2.0);
    (cycle / SECONDS_PER_MILLION_ROWS * 1e6) as u64
}

fn item(
    side: PrecheckSide,
    sizes: &TableSizes,
    retention: Option<Duration>,
    method: CycleMethod,
) -> PrecheckItem {
    let subject = match side {
        PrecheckSide::Destination => "a polling cycle of reverse replication",
        PrecheckSide::Source | PrecheckSide::Both => "a polling cycle",
    };
    let shown = retention.map_or("unknown".to_owned(), |time| format!("{} s", time.as_secs()));
    let (status, verdict, action) = match method {
        CycleMethod::RedoLog => fallback_verdict(sizes, retention),
        CycleMethod::Scanning => verdict(sizes, retention),
    };

    let message = if status == PrecheckStatus::Passed && sizes.cycle_seconds() <= CHEAP_CYCLE_SECONDS {
        let rows = counted(sizes.rows, "row");
        format!("{subject} is cheap for {rows} (undo_retention is {shown})")
    } else if method == CycleMethod::RedoLog {
        format!(
            "{subject} reads only the changed keys. It scans until a changed row has proven the redo log to the node, and whenever \
             the log fails. A scan {}; undo_retention is {shown}: {verdict}",
            sizes.describe_cycle()
        )
    } else {
        format!(
            "{subject} {}; undo_retention is {shown}: {verdict}",
            sizes.describe_cycle()
        )
    };
    PrecheckItem {
        status,
        ..PrecheckItem::warning(KEY, side, message, &action)
    }
}

/// As [`verdict`], where scans are rare: their lag does not count, but each must fit the retention.
fn fallback_verdict(sizes: &TableSizes, retention: Option<Duration>) -> (PrecheckStatus, String, String) {
    let safe = needed_retention(sizes.cycle_seconds() * BUSY_FACTOR);
    let needs = format!("scans need up to {safe} s of it");

    match retention {
        None => (PrecheckStatus::NotChecked, needs, SHOW_RETENTION.to_owned()),
        Some(retention) if safe > retention.as_secs_f64() => {
            let remedy = format!("Set undo_retention to {safe} s plus the longest interruption.");
            (PrecheckStatus::Warning, needs, remedy)
        }
        Some(_) if !sizes.unknown.is_empty() => {
            let reason = "it must cover two scans".to_owned();
            (PrecheckStatus::NotChecked, reason, GATHER_STATISTICS.to_owned())
        }
        Some(_) => (PrecheckStatus::Passed, "that is enough".to_owned(), String::new()),
    }
}

/// The status, its reason and the remedy, where every cycle scans.
fn verdict(sizes: &TableSizes, retention: Option<Duration>) -> (PrecheckStatus, String, String) {
    let cycle = sizes.cycle_seconds();
    let needed = needed_retention(cycle);
    let safe = needed_retention(cycle * BUSY_FACTOR);
    let remedy = format!(
        "Set undo_retention to {safe} s plus the longest interruption, and {OPEN_LOG}. Or {USE_SERVICE}"
    );

    let Some(retention) = retention.map(|time| time.as_secs_f64()) else {
        return (
            PrecheckStatus::NotChecked,
            format!("polling needs at least {needed} s of it, or else the Binlog Service"),
            SHOW_RETENTION.to_owned(),
        );
    };
    let limit = format!(
        "the Binlog Service becomes necessary at about {:.1} million rows",
        row_limit(retention) as f64 / 1e6
    );

    if needed > retention {
        let reason = format!("polling needs {needed} s of it, so the Binlog Service is needed");
        (PrecheckStatus::Warning, reason, remedy)
    } else if safe > retention {
        let reason =
            format!("under many writes polling needs {safe} s of it, so the Binlog Service may be needed");
        (PrecheckStatus::Warning, reason, remedy)
    } else if !sizes.unknown.is_empty() {
        (PrecheckStatus::NotChecked, limit, GATHER_STATISTICS.to_owned())
    } else if cycle > LONG_CYCLE_SECONDS {
        let reason = format!(
            "that is enough, but changes lag by up to {needed} s; a shorter lag needs the redo log or the Binlog Service"
        );
        (
            PrecheckStatus::Warning,
            reason,
            format!("Either {OPEN_LOG}, or {USE_SERVICE}"),
        )
    } else {
        (
            PrecheckStatus::Passed,
            format!("that is enough; {limit}"),
            String::new(),
        )
    }
}

#[cfg(test)]
mod tests {
    use oms_core::PrecheckStatus::{NotChecked, Passed, Warning};

    use super::*;

    const MILLION: u64 = 1_000_000;

    fn sizes(rows: u64, bytes: u64) -> TableSizes {
        let mut sizes = TableSizes::default();
        sizes.add(rows, bytes);
        sizes
    }

    #[track_caller]
    fn assert_item(sizes: &TableSizes, retention: Option<u64>, status: PrecheckStatus, text: &str) {
        let item = item(
            PrecheckSide::Source,
            sizes,
            retention.map(Duration::from_secs),
            CycleMethod::Scanning,
        );
        assert!(item.status == status && item.message.contains(text), "{item:?}");
    }

    #[test]
    fn the_verdict_follows_from_the_sizes_and_the_retention() {
        for (rows, bytes, retention, status, text) in [
            (0, 0, 1_800, Passed, "undo_retention is 1800 s"),
            (MILLION, 0, 1_800, Passed, "about 8 s"),
            (MILLION, 0, 1_800, Passed, "117.6 million rows"),
            (MILLION, 0, 20, Warning, "Service is needed"),
            (1_000, 400 * MILLION, 1_800, Passed, "about 15 s"),
            (11 * MILLION, 0, 1_800, Warning, "lag by up to 223 s"),
            (117 * MILLION, 0, 1_800, Warning, "may be needed"),
            (118 * MILLION, 0, 1_800, Warning, "Service is needed"),
            (118 * MILLION, 0, 86_400, Warning, "that is enough"),
            (u64::MAX, u64::MAX, 86_400, Warning, "Service is needed"),
            (0, 0, 0, Warning, "Service is needed"),
        ] {
            assert_item(&sizes(rows, bytes), Some(retention), status, text);
        }
    }

    #[test]
    fn with_the_redo_log_only_the_retention_limits_the_size() {
        for (rows, retention, status, text) in [
            (50 * MILLION, Some(1_800), Passed, "reads only the changed keys"),
            (1_000 * MILLION, Some(86_400), Passed, "A scan takes about 7400 s"),
            (118 * MILLION, Some(1_800), Warning, "scans need up to 3553 s"),
            (MILLION, None, NotChecked, "undo_retention is unknown"),
        ] {
            let retention = retention.map(Duration::from_secs);
            let item = item(
                PrecheckSide::Source,
                &sizes(rows, 0),
                retention,
                CycleMethod::RedoLog,
            );

            assert!(item.status == status && item.message.contains(text), "{item:?}");
            assert!(!format!("{item:?}").contains("Binlog Service"), "{item:?}");
        }
    }

    #[test]
    fn a_small_database_gets_one_short_line_unless_its_retention_is_too_short() {
        let small = sizes(228, 0);
        let item = item(
            PrecheckSide::Source,
            &small,
            Some(Duration::from_secs(1_800)),
            CycleMethod::Scanning,
        );
        assert_eq!(
            item.message,
            "a polling cycle is cheap for 228 rows (undo_retention is 1800 s)"
        );

        assert_item(&small, Some(0), Warning, "Service is needed");
    }

    #[test]
    fn unknown_sizes_and_retention_never_pass() {
        let mut sizes = sizes(MILLION, 0);
        assert_item(&sizes, None, NotChecked, "undo_retention is unknown");

        sizes.unknown.push("t".to_owned());
        assert_item(&sizes, Some(1_800), NotChecked, "the size of t is unknown");
        assert_item(&sizes, Some(20), Warning, "Service is needed");
    }
}
