//! Streams the row differences that a verification found, and their correction statements.

use std::{collections::HashMap, sync::Arc};

use futures::StreamExt as _;
use oms_actors::{load_pairs_each, partial_results_group};
use oms_core::{ComponentId, ComponentKind, Failure, TableName, TableNameMapping, TablePair, codes};
use oms_plan::{mappings, server_charsets, transformed};
use oms_proto::{
    meta::ProjectRecord,
    v1::{ColumnDifference, ColumnValue, Difference, DifferenceKind, ListDifferencesRequest},
};
use oms_types::ProjectId;
use oms_verify::{
    Difference as Recorded, DifferenceKind as Kind, InspectedDifference, Inspector, KeyValue, RunResults,
    SourceAndSink, VerifyResults,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{ProjectApi, Streaming, find, public};
use crate::api::status;

/// Differences that are read, inspected and sent together.
const DIFFERENCES_PER_READ: usize = 100;

/// The runs that hold the differences of the project's verdict.
pub(super) struct RecordedRuns {
    last: Option<RunResults>,
    /// The tables in which a partial verification has found differences since.
    partial: HashMap<TableName, RunResults>,
}

impl RecordedRuns {
    async fn load(results: &VerifyResults, record: &ProjectRecord) -> Result<Self, Failure> {
        let last = match results.runs().await?.last() {
            Some(number) => Some(results.run(*number).await?),
            None => None,
        };

        let mut partial = HashMap::new();
        for table in record
            .verified_tables
            .iter()
            .filter(|table| table.partial_run != 0)
        {
            let of_run = results.within(&partial_results_group(table.partial_run));
            partial.insert(
                TableName::new(&table.database, &table.table),
                of_run.run(table.partial_run).await?,
            );
        }
        Ok(Self { last, partial })
    }

    /// `None` if the table was not compared, for example in a repetition of a few tables.
    pub(super) fn of_table(&self, table: &TableName) -> Option<&RunResults> {
        self.partial
            .get(table)
            .or(self.last.as_ref())
            .filter(|run| run.holds(table))
    }
}

/// Sends the differences of the chosen tables, a few at a time.
struct DifferenceSender {
    runs: RecordedRuns,
    inspector: Inspector,
    /// Comes before the first correction statement.
    preamble: &'static str,
    tables: Vec<(TableNameMapping, Result<TablePair, Failure>)>,
    request: ListDifferencesRequest,
    out: mpsc::Sender<Result<Difference, Status>>,
}

impl ProjectApi {
    pub(super) async fn differences(
        &self,
        request: ListDifferencesRequest,
    ) -> Result<Streaming<Difference>, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, &request.project)?;
        let project = public(record)?;
        let spec = oms_plan::spec_of(record);
        let source = self.0.data_source(&state, &record.source_id)?.for_project(&spec);
        let (source, _) = transformed(source.reader()?, record);
        let destination = self
            .0
            .data_source(&state, &record.destination_id)?
            .for_project(&spec);
        let id: ProjectId = project
            .id
            .parse()
            .map_err(|e| Failure::new(codes::api::INTERNAL, format!("{}: {e}", project.id)))?;
        // The destination keeps the results, so it does not matter which node is asked.
        let component = ComponentId::new(id, ComponentKind::FullVerification);
        let results = match spec.publishes() {
            true => {
                let queue = destination.as_queue()?.sink(&spec);
                VerifyResults::new(Arc::new(oms_publish::NoteRecords::new(queue, component)))
            }
            false => VerifyResults::at(&*destination.sink()?, &component)?,
        };
        let runs = RecordedRuns::load(&results, record).await?;
        if runs.last.is_none() && runs.partial.is_empty() {
            return Err(Failure::new(
                codes::api::NOT_FOUND,
                format!("no verification of project {:?} has begun yet", request.project),
            ));
        }
        // A switchover's run expires by rows that change later, and no new run is queued.
        let is_switching = project.switchovers.last().is_some_and(|s| s.finished_at_ms == 0);
        // An empty list of an expired run would pass for "equal".
        if let Some(expiry) = &project.verification_expiry
            && (runs
                .last
                .as_ref()
                .is_none_or(|run| run.number() < record.verify_run)
                || is_switching)
            && record.verified_tables.is_empty()
        {
            return Err(Failure::new(codes::verify::EXPIRED, expiry.reason.clone()));
        }
        let wanted: Vec<TableNameMapping> = mappings(record)
            .into_iter()
            .filter(|m| request.database.is_empty() || m.source.database == request.database)
            .filter(|m| request.table.is_empty() || m.source.table == request.table)
            .collect();
        if wanted.is_empty() {
            let message = format!(
                "`{}`.`{}` is not a table of this project",
                request.database, request.table
            );
            return Err(Failure::new(codes::api::NOT_FOUND, message));
        }
        if spec.publishes() {
            return Ok(super::topic_differences::list(runs, wanted, request));
        }
        let (sink, dialect) = (destination.sink()?, destination.as_destination()?.dialect());
        let tables = load_pairs_each(&*source, &*sink, &wanted).await?;
        let inspector = Inspector::new(
            Arc::new(SourceAndSink { source, sink }),
            server_charsets(),
            dialect.clone(),
        );
        let (out, receiver) = mpsc::channel(DIFFERENCES_PER_READ);
        let listing = DifferenceSender {
            runs,
            inspector,
            preamble: dialect.preamble(),
            tables,
            request,
            out,
        };
        tokio::spawn(async move {
            let out = listing.out.clone();
            if let Err(failure) = listing.send().await {
                // The reader may be gone; then nobody wants to know.
                let _ = out.send(Err(status(failure))).await;
            }
        });
        Ok(ReceiverStream::new(receiver).boxed())
    }
}

impl DifferenceSender {
    async fn send(self) -> Result<(), Failure> {
        let mut left = if self.request.limit == 0 {
            u64::MAX
        } else {
            self.request.limit
        };
        let mut preamble = self.request.with_correction;
        for (mapping, pair) in &self.tables {
            let Ok(pair) = pair else { continue };
            let Some(run) = self.runs.of_table(&mapping.source) else {
                continue;
            };
            let mut reader = run.differences(&mapping.source).await?;
            loop {
                let room = usize::try_from(left)
                    .unwrap_or(usize::MAX)
                    .min(DIFFERENCES_PER_READ);
                if room == 0 {
                    return Ok(());
                }
                let recorded = reader.take(room).await?;
                if recorded.is_empty() {
                    break;
                }
                left -= recorded.len() as u64;
                for mut difference in self.show(mapping, pair, &recorded).await? {
                    if preamble && !difference.correction.is_empty() {
                        difference.correction = format!("{}\n{}", self.preamble, difference.correction);
                        preamble = false;
                    }
                    if self.out.send(Ok(difference)).await.is_err() {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    async fn show(
        &self,
        mapping: &TableNameMapping,
        pair: &TablePair,
        recorded: &[Recorded],
    ) -> Result<Vec<Difference>, Failure> {
        let base = |kind: Kind, key: &[KeyValue]| Difference {
            database: mapping.source.database.clone(),
            table: mapping.source.table.clone(),
            kind: kind_of(kind) as i32,
            key: key
                .iter()
                .map(|k| ColumnValue {
                    column: k.column.clone(),
                    value: k.value.clone(),
                })
                .collect(),
            ..Default::default()
        };
        if !(self.request.with_values || self.request.with_correction) {
            let keys = self.inspector.keys(pair, recorded)?;
            let plain = |(d, key): (&Recorded, Vec<KeyValue>)| Difference {
                source_count: d.source_count,
                destination_count: d.destination_count,
                ..base(d.kind, &key)
            };
            return Ok(recorded.iter().zip(keys).map(plain).collect());
        }
        let inspected = self
            .inspector
            .inspect(pair, recorded, self.request.with_correction)
            .await?;
        Ok(inspected
            .into_iter()
            .map(|i| self.full(base(i.recorded.kind, &i.key), i))
            .collect())
    }

    fn full(&self, base: Difference, i: InspectedDifference) -> Difference {
        let absent = || "(no such row)".to_owned();
        let columns = if self.request.with_values {
            i.columns
                .into_iter()
                .map(|c| ColumnDifference {
                    column: c.column,
                    source: c.source.unwrap_or_else(absent),
                    destination: c.destination.unwrap_or_else(absent),
                })
                .collect()
        } else {
            Vec::new()
        };
        let gone = i.now.is_none().then(|| "-- both sides are equal now".to_owned());
        let why_not = i.no_correction.map(|why| format!("-- no statement: {why}"));
        let correction = if self.request.with_correction {
            i.correction.or(gone).or(why_not).unwrap_or_default()
        } else {
            String::new()
        };
        Difference {
            columns,
            correction,
            source_count: i.source_count,
            destination_count: i.destination_count,
            ..base
        }
    }
}

pub(super) fn kind_of(kind: Kind) -> DifferenceKind {
    match kind {
        Kind::SourceOnly => DifferenceKind::SourceOnly,
        Kind::DestinationOnly => DifferenceKind::DestinationOnly,
        Kind::Mismatched => DifferenceKind::Mismatched,
    }
}
