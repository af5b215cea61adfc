//! Streams the row differences that a verification found, and their correction statements.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use futures::StreamExt as _;
use oms_actors::{load_pairs_each, partial_results_group};
use oms_core::{
    ComponentId, ComponentKind, Failure, SqlDialect, TableName, TableNameMapping, TablePair, codes,
};
use oms_plan::{mappings, server_charsets, tables_with_own_rows, transformed};
use oms_proto::{
    meta::ProjectRecord,
    v1::{
        ColumnDifference, ColumnValue, Difference, DifferenceKind, ListDifferencesRequest, ObjectName,
        RecopyMode, RecopyTablesRequest,
    },
};
use oms_types::ProjectId;
use oms_verify::{
    Correction, CorrectionScript, Difference as Recorded, DifferenceKind as Kind, InspectedDifference,
    Inspector, KeyValue, RunResults, SourceAndSink, VerifyResults,
};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{ProjectApi, Streaming, copy_check::copy_host, find, public};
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

/// A difference with its correction, or with the reason why it has none.
type ListedDifference = (Difference, Result<Correction, String>);

/// Reads the differences of the chosen tables, a few at a time.
struct DifferenceListing {
    runs: RecordedRuns,
    inspector: Inspector,
    tables: Vec<(TableNameMapping, Result<TablePair, Failure>)>,
    /// The tables from which a repair deletes nothing.
    with_own_rows: BTreeSet<TableName>,
    request: ListDifferencesRequest,
}

/// Says why a request for correction statements gets the refusal of a repair.
fn as_repair(refusal: Failure) -> Failure {
    refusal.context("correction SQL has the effect of a repair")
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
        if request.with_correction && !spec.publishes() {
            copy_host(&state, record, RecopyMode::Repair).map_err(as_repair)?;
        }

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
        let listing = DifferenceListing {
            runs,
            inspector,
            tables,
            with_own_rows: tables_with_own_rows(record),
            request,
        };

        match listing.request.with_correction {
            true => Box::pin(self.correction_script(listing, &*dialect)).await,
            false => Ok(listing.into_stream()),
        }
    }

    /// The differences in the order of their statements. Nothing is sent unless the whole script can be.
    async fn correction_script(
        &self,
        listing: DifferenceListing,
        dialect: &dyn SqlDialect,
    ) -> Result<Streaming<Difference>, Failure> {
        let project = listing.request.project.clone();
        let mut script = CorrectionScript::default();
        let mut corrected = BTreeSet::new();
        let mut listed = listing.spawn();
        while let Some(next) = listed.recv().await {
            let (difference, correction) = next?;
            if correction.is_ok() {
                corrected.insert((difference.database.clone(), difference.table.clone()));
            }

            let size = size_of::<Difference>() + difference.encoded_len();
            script.add(difference, size, correction)?;
        }

        if !corrected.is_empty() {
            let tables = corrected
                .into_iter()
                .map(|(database, table)| ObjectName { database, table });
            let repair = RecopyTablesRequest {
                project,
                mode: RecopyMode::Repair as i32,
                tables: tables.collect(),
                dry_run: true,
                ..Default::default()
            };
            self.recopy(repair).await.map_err(as_repair)?;
        }

        let differences = script.finish(dialect).into_iter();
        let differences = differences.map(|(difference, correction)| Difference {
            correction,
            ..difference
        });
        Ok(futures::stream::iter(differences).map(Ok).boxed())
    }
}

impl DifferenceListing {
    fn into_stream(self) -> Streaming<Difference> {
        let listed = ReceiverStream::new(self.spawn());
        listed
            .map(|next| next.map(|(difference, _)| difference).map_err(status))
            .boxed()
    }

    /// Reads in a task, until the receiver is dropped. An error is the last item.
    fn spawn(self) -> mpsc::Receiver<Result<ListedDifference, Failure>> {
        let (out, receiver) = mpsc::channel(DIFFERENCES_PER_READ);
        tokio::spawn(async move {
            if let Err(failure) = self.send(&out).await {
                // The reader may be gone; then nobody wants to know.
                let _ = out.send(Err(failure)).await;
            }
        });
        receiver
    }

    async fn send(self, out: &mpsc::Sender<Result<ListedDifference, Failure>>) -> Result<(), Failure> {
        let mut left = if self.request.limit == 0 {
            u64::MAX
        } else {
            self.request.limit
        };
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
                for difference in self.show(mapping, pair, &recorded).await? {
                    if out.send(Ok(difference)).await.is_err() {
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
    ) -> Result<Vec<ListedDifference>, Failure> {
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
            let differences = recorded.iter().zip(keys).map(plain);
            return Ok(differences.map(|d| (d, Err(String::new()))).collect());
        }
        let inspected = self
            .inspector
            .inspect(pair, recorded, self.request.with_correction)
            .await?;
        Ok(inspected
            .into_iter()
            .map(|i| self.full(&mapping.source, base(i.recorded.kind, &i.key), i))
            .collect())
    }

    fn full(&self, table: &TableName, base: Difference, i: InspectedDifference) -> ListedDifference {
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

        let correction = match (i.correction, i.no_correction) {
            (Some(Correction::Delete(_)), _) if self.with_own_rows.contains(table) => {
                Err("no statement: the destination keeps rows of its own in this table".to_owned())
            }
            (Some(correction), _) => Ok(correction),
            (None, Some(why)) => Err(format!("no statement: {why}")),
            (None, None) => Err("both sides are equal now".to_owned()),
        };
        let difference = Difference {
            columns,
            source_count: i.source_count,
            destination_count: i.destination_count,
            ..base
        };
        (difference, correction)
    }
}

pub(super) fn kind_of(kind: Kind) -> DifferenceKind {
    match kind {
        Kind::SourceOnly => DifferenceKind::SourceOnly,
        Kind::DestinationOnly => DifferenceKind::DestinationOnly,
        Kind::Mismatched => DifferenceKind::Mismatched,
    }
}
