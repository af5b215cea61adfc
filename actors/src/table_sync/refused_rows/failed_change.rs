//! Finds the change that the destination rejected, and records its key for later lookup.

use std::sync::Arc;

use oms_apply::{DdlHandler, EventSource, RowByRow, SyncConfig, SyncPlan, Synchronizer};
use oms_charset::Charsets;
use oms_core::{
    ApplyCheckpoint, ChangeKind, Claim, ColumnPair, Failure, LayeredClaim, Record, RecordReader, Row, RowOp,
    SqlDialect, TablePair, codes,
};
use serde::{Deserialize, Serialize};

use crate::{Context, ReportedFact, SyncBlocker};

/// The list of records that holds it. It is kept at the destination, because row values belong in no log and no metadata.
const RECORD_LIST: &str = "failed-change";
/// Bytes of a condition, so that it fits into a record.
const CONDITION_BYTES: usize = 8 << 10;

/// A change that the destination refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedChange {
    /// The number of its transaction.
    pub transaction: u64,
    /// The kind of change.
    pub change: ChangeKind,
    /// The SQL condition that finds its row at the destination.
    pub condition: String,
    /// Its transaction's GTID or position, as in the error of a parked table. Since feature level 9.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub position: String,
}

impl FailedChange {
    /// Describes a change, without its transaction.
    pub(crate) fn describe(
        op: &RowOp,
        pair: &TablePair,
        dialect: &dyn SqlDialect,
        charsets: &dyn Charsets,
    ) -> Self {
        let row = op.before.as_ref().or(op.after.as_ref());
        Self {
            transaction: 0,
            position: String::new(),
            change: kind_of(op),
            condition: row.map_or_else(String::new, |row| {
                condition(pair, row, op.cascades, dialect, charsets)
            }),
        }
    }

    /// The last one that incremental synchronization noted.
    ///
    /// # Errors
    /// Those of the destination; `OMS-APPLY-0008` when the record cannot be read.
    pub async fn read(records: &dyn RecordReader) -> Result<Option<Self>, Failure> {
        let found = records.read(RECORD_LIST, 0, 1).await?;
        let parsed = found
            .first()
            .map(|record| serde_json::from_slice(&record.content));
        parsed.transpose().map_err(|_| {
            Failure::new(
                codes::apply::INTERNAL,
                "the record of the failed change is damaged",
            )
        })
    }
}

/// Whether the destination answers a single change with this failure.
pub(crate) fn is_about_a_row(failure: &Failure) -> bool {
    [
        codes::apply::ROW_MISSING,
        codes::apply::ROW_EXISTS,
        codes::apply::CONFLICT,
        codes::dst::VALUE_NOT_REPRESENTABLE,
        codes::dst::STATEMENT_FAILED,
        codes::import::KEYS_COLLIDE,
    ]
    .contains(&failure.code())
}

/// A run that replays the failed transactions one change at a time, to find the rejected change.
pub(crate) struct FailedChangeSearch<'a> {
    pub(crate) plan: SyncPlan,
    pub(crate) config: &'a SyncConfig,
    pub(crate) ddl: Arc<dyn DdlHandler>,
    pub(crate) claim: Arc<dyn Claim>,
    pub(crate) checkpoint: ApplyCheckpoint,
    pub(crate) log: &'a dyn EventSource,
    /// The run that failed had begun no later transaction.
    pub(crate) last_number: u64,
    /// The dialect and character sets that format the key. `None`: only its table is wanted.
    pub(crate) key_format: Option<(&'a dyn SqlDialect, &'a dyn Charsets)>,
    /// The table will be parked, so the user is offered no skip.
    pub(crate) parks: bool,
}

impl FailedChangeSearch<'_> {
    /// Applies all transactions before the one that fails, and records that one. Gives its failure; `None` if none fails now.
    pub(crate) async fn run(self, context: &Context) -> Result<Option<Failure>, Failure> {
        let pairs = self.plan.tables.clone();
        let serial = Synchronizer::new(self.plan, RowByRow::config(self.config)).following(self.ddl);
        let row_by_row = Arc::new(RowByRow::default());
        let claim = LayeredClaim {
            claim: self.claim.clone(),
            layer: row_by_row.clone(),
        };
        let mut progress = serial.progress();
        let passed = async {
            let beyond = |now: &oms_apply::ApplyProgress| {
                now.watermark
                    .as_ref()
                    .is_some_and(|w| w.applied > self.last_number)
            };
            let _ = progress.wait_for(beyond).await;
        };
        let ended = tokio::select! {
            ended = serial.run(&claim, self.log, self.checkpoint, &context.cancel) => ended,
            () = passed => return Ok(None),
        };
        let (failure, op) = match (ended, row_by_row.refused()) {
            (Ok(_), _) => return Ok(None),
            // The apply worker has named its transaction, with less detail.
            (Err(failure), Some(op)) if is_about_a_row(&failure) => (failure.without_batch(), op),
            (Err(failure), _) => return Err(failure),
        };
        // A constraint that is checked at the commit names its table, and no row.
        let has_row = op.before.is_some() || op.after.is_some();
        let pair = match has_row {
            true => pairs.get(op.table as usize),
            false => pairs
                .iter()
                .find(|pair| Some(&pair.source.name) == failure.table()),
        };
        let (Some(origin), Some(pair)) = (&op.origin, pair) else {
            return Ok(Some(failure));
        };
        let (place, position) = match &origin.id {
            Some(id) => ("GTID", id.to_string()),
            None => ("after", origin.behind.to_string()),
        };
        let description = format!("transaction {} ({place} {position})", origin.number);
        let failure = failure
            .context(&description)
            .at_position(position.clone())
            .of_table(&pair.source.name);
        let Some((dialect, charsets)) = self.key_format else {
            return Ok(Some(failure));
        };
        let change = FailedChange {
            transaction: origin.number,
            position,
            ..FailedChange::describe(&op, pair, dialect, charsets)
        };
        if has_row && let Err(why) = keep(&*self.claim, &change).await {
            context
                .log
                .warn(format!("the key of the failed change is not kept: {why}"));
        }
        if self.parks {
            return Ok(Some(failure));
        }
        let blocker = SyncBlocker::Transaction {
            number: origin.number,
            table: pair.source.name.clone(),
            keyless: pair.key.is_none(),
            description,
        };
        context.reporter.facts(ReportedFact::Blocked(blocker)).await?;
        Ok(Some(failure))
    }
}

fn kind_of(op: &RowOp) -> ChangeKind {
    match (&op.before, &op.after) {
        (None, _) => ChangeKind::Insert,
        (Some(_), Some(_)) => ChangeKind::Update,
        (Some(_), None) => ChangeKind::Delete,
    }
}

/// Finds the row by its key; by all columns that it carries without one, or if it stands for the action of a foreign key.
fn condition(
    pair: &TablePair,
    row: &Row,
    cascades: bool,
    dialect: &dyn SqlDialect,
    charsets: &dyn Charsets,
) -> String {
    let key = pair.key.as_ref().filter(|_| !cascades);
    let columns: Vec<&ColumnPair> = match key {
        Some(key) => key.iter().filter_map(|at| pair.columns.get(*at)).collect(),
        None => pair.columns.iter().collect(),
    };
    let mut parts = Vec::new();
    let mut bytes = 0;
    for at in columns {
        let (from, to) = (
            pair.source.columns.get(at.source),
            pair.destination.columns.get(at.destination),
        );
        let value = row.get(at.source);
        let (Some(from), Some(to), false) = (from, to, value.is_absent()) else {
            continue;
        };
        let part = match key {
            Some(_) => dialect.key_condition(&to.name, &from.ty, value, charsets),
            None => dialect.exact_condition(&to.name, &from.ty, value, charsets),
        };
        let part = part.ok().filter(|part| bytes + part.len() <= CONDITION_BYTES);
        let part = part.unwrap_or_else(|| format!("TRUE /* column {} is not shown */", at.destination + 1));
        bytes += part.len();
        parts.push(part);
    }
    parts.join(" AND ")
}

async fn keep(claim: &dyn Claim, change: &FailedChange) -> Result<(), Failure> {
    let content =
        serde_json::to_vec(change).map_err(|e| Failure::new(codes::apply::INTERNAL, e.to_string()))?;
    let record = Record {
        list: RECORD_LIST.to_owned(),
        number: 0,
        content: content.into(),
    };
    claim.record_writer()?.put(&[record]).await
}
