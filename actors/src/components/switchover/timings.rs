//! Measures the operations of which a write stop consists, for a dry run.

use std::{collections::BTreeMap, time::Duration};

use oms_connector::{DataSource, RedoLogProbe};
use oms_core::{Failure, Source, TableName};
use oms_plan::{can_be_prepared, is_deferred, mappings};
use oms_proto::v1::{ObjectKind, SchemaObject};
use tokio::time::{Instant, timeout};

use crate::{pairs::load_pairs_each, prechecks::redo_log, switchover_ends::SwitchoverDatabases};

/// A polling cycle is not waited for any longer.
const MAX_CYCLE_TIME: Duration = Duration::from_secs(15);

/// The measured durations of operations on a project's databases, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseTimings {
    /// One question on a pooled session: the mean of both ends.
    pub round_trip_ms: u64,
    /// To read the definitions of all tables at both ends.
    pub definitions_ms: u64,
    /// One polling cycle at the source; 0 if it has a log.
    pub source_cycle_ms: u64,
    /// The duration of a polling cycle at the destination.
    pub destination_cycle_ms: u64,
    /// A cycle had not ended after the time given for it.
    pub has_longer_cycle: bool,
    /// Where the source's cycle has scanned only because its redo log is not proven yet: the estimate of a cycle by that log.
    pub source_log_cycle_ms: Option<u64>,
    /// The same at the destination.
    pub destination_log_cycle_ms: Option<u64>,
    /// The estimated rows that the deferred constraints check, with each table counted once for each of its constraints.
    pub deferred_rows: u64,
    /// Those of the constraints that can be created before writes stop.
    pub preparable_rows: u64,
}

fn ms_since(began: Instant) -> u64 {
    u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Runs one polling cycle, and gives its time and whether it has ended.
async fn cycle(source: &dyn Source) -> Result<(u64, bool), Failure> {
    let (from, began) = (source.current_position().await?, Instant::now());
    let mut capture = source.open_capture(&from).await?;
    while let Ok(record) = timeout(MAX_CYCLE_TIME.saturating_sub(began.elapsed()), capture.next()).await {
        if record?.position.is_some_and(|at| at > from) {
            return Ok((ms_since(began), true));
        }
    }
    Ok((ms_since(began), false))
}

/// The time to read a redo log that is readable, but does not replace scans yet.
async fn unproven_log_ms(end: &DataSource) -> Option<u64> {
    match redo_log::probe(end).await? {
        RedoLogProbe::Readable {
            is_proven: false,
            took,
            ..
        } => u64::try_from(took.as_millis()).ok(),
        _ => None,
    }
}

impl SwitchoverDatabases {
    /// Measures the databases. It only reads them.
    ///
    /// # Errors
    /// Those of reading them.
    pub async fn timings(&self) -> Result<DatabaseTimings, Failure> {
        let (source, sink, component) = (self.reads()?, self.destination.sink()?, self.incr_sync());
        let mut round_trips = [0u64; 3];
        for ms in &mut round_trips {
            let began = Instant::now();
            self.source.as_source()?.catalog().databases().await?;
            sink.applied(&component).await?;
            *ms = ms_since(began) / 2;
        }
        round_trips.sort_unstable();
        let (tables, began) = (mappings(&self.scope.record), Instant::now());
        let pairs = Box::pin(load_pairs_each(&*source, &*sink, &tables)).await?;
        let definitions_ms = ms_since(began);

        let rows: BTreeMap<&TableName, u64> = pairs
            .iter()
            .filter_map(|(mapping, pair)| Some((&mapping.source, pair.as_ref().ok()?.source.estimated_rows)))
            .collect();
        let rows_of = |object: &SchemaObject| {
            rows.get(&TableName::new(&object.database, &object.table))
                .copied()
        };
        let constraints = || {
            let deferred = self
                .scope
                .record
                .objects
                .iter()
                .filter(|object| is_deferred(object));
            deferred.filter(|object| matches!(object.kind(), ObjectKind::ForeignKey | ObjectKind::Check))
        };

        // Before the cycles, which may prove the logs. A cycle also reads the definitions.
        let (source_log_ms, destination_log_ms) =
            tokio::join!(unproven_log_ms(&self.source), unproven_log_ms(&self.destination));
        let log_cycle_ms = |log_ms: Option<u64>| log_ms.map(|ms| ms.saturating_add(definitions_ms));

        let (mut at_source, mut at_destination) = ((0, true), (0, true));
        if self.source.capabilities().net_changes {
            at_source = cycle(&*source).await?;
        }
        if self.destination.capabilities().net_changes {
            let (log, ..) = self.destination_log(&self.verification()).await?;
            at_destination = cycle(&*log).await?;
        }
        Ok(DatabaseTimings {
            round_trip_ms: round_trips[1],
            definitions_ms,
            source_cycle_ms: at_source.0,
            destination_cycle_ms: at_destination.0,
            has_longer_cycle: !(at_source.1 && at_destination.1),
            source_log_cycle_ms: log_cycle_ms(source_log_ms),
            destination_log_cycle_ms: log_cycle_ms(destination_log_ms),
            deferred_rows: constraints().filter_map(rows_of).sum(),
            preparable_rows: constraints()
                .filter(|object| can_be_prepared(object))
                .filter_map(rows_of)
                .sum(),
        })
    }
}
