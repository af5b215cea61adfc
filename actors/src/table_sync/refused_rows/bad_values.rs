//! Skips changes with a value that the destination cannot hold, and records their keys (`incremental.on_bad_value: skip`).

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use async_trait::async_trait;
use oms_core::{
    Applier, ApplierLayer, ApplyMode, Claim, ErrorCode, Failure, LaneId, LaneState, LayeredClaim, Record,
    RecordReader, RowOp, SqlDialect, TableName, TablePair, codes,
};
use oms_plan::{server_charsets, server_id};
use serde::{Deserialize, Serialize};

use super::failed_change::FailedChange;
use crate::table_sync::{TableStates, TableSyncSettings, state::transitions::ParkCause};

/// A change that was skipped. It is kept at the destination, because keys belong in no log and no metadata.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SkippedChange {
    /// The table's source name.
    pub table: TableName,
    /// The change's kind and key.
    pub change: FailedChange,
    /// The destination's error.
    pub cause: String,
}

impl SkippedChange {
    /// Reads up to `limit` of a table's skipped changes, one for each row.
    ///
    /// # Errors
    /// Those of the destination; `OMS-APPLY-0008` when a record cannot be read.
    pub async fn read(
        records: &dyn RecordReader,
        table: &TableName,
        limit: u32,
    ) -> Result<Vec<Self>, Failure> {
        let stored = records.read(&list(table), 0, limit).await?;
        stored.iter().map(Self::parse).collect()
    }

    fn parse(record: &Record) -> Result<Self, Failure> {
        serde_json::from_slice(&record.content).map_err(|_| {
            Failure::new(
                codes::apply::INTERNAL,
                "the record of a skipped change is damaged",
            )
        })
    }

    fn record(&self) -> Result<Record, Failure> {
        // Numbered by its key, so that a transaction that is applied again adds no record.
        let mut hasher = DefaultHasher::new();
        self.change.condition.hash(&mut hasher);
        let content =
            serde_json::to_vec(self).map_err(|e| Failure::new(codes::apply::INTERNAL, e.to_string()))?;
        Ok(Record {
            list: list(&self.table),
            number: hasher.finish() >> 2,
            content: content.into(),
        })
    }
}

/// The group of record lists that belongs to a table.
fn group(table: &TableName) -> String {
    format!(
        "skipped-{:08x}{:08x}",
        server_id(&table.database),
        server_id(&table.table)
    )
}

/// The list of records that holds a table's skipped changes.
fn list(table: &TableName) -> String {
    format!("{}/rows", group(table))
}

fn is_bad_value(code: ErrorCode) -> bool {
    code == codes::dst::VALUE_NOT_REPRESENTABLE
}

/// Whether the error is a bad value, or a missing or existing row, which an earlier skip may explain.
fn is_refusal(code: ErrorCode) -> bool {
    is_bad_value(code) || [codes::apply::ROW_MISSING, codes::apply::ROW_EXISTS].contains(&code)
}

/// Skips the changes whose values the destination cannot hold, and marks their tables as incomplete.
pub(crate) struct BadValueSkipper {
    settings: Arc<TableSyncSettings>,
    states: Arc<TableStates>,
    /// A value was refused, so that writes need savepoints.
    expects_bad_values: AtomicBool,
    /// Held by the apply worker that records a skipped change.
    skipping: tokio::sync::Mutex<()>,
}

impl BadValueSkipper {
    pub(crate) fn new(states: Arc<TableStates>) -> Self {
        Self {
            settings: states.settings.clone(),
            states,
            expects_bad_values: AtomicBool::new(false),
            skipping: tokio::sync::Mutex::default(),
        }
    }

    /// Whether this failure of a run is the first bad value, so that the next run skips it. Until then writes need no savepoints.
    pub(crate) fn begins_to_skip(&self, failure: &Failure) -> bool {
        self.settings.skips_bad_values.is_some()
            && is_bad_value(failure.code())
            && !self.expects_bad_values.swap(true, Ordering::Relaxed)
    }

    /// The claim for a run of these tables. Once bad values are expected, its appliers skip them.
    pub(crate) fn skipping_bad_values(
        self: &Arc<Self>,
        claim: Arc<dyn Claim>,
        pairs: Arc<Vec<TablePair>>,
    ) -> Arc<dyn Claim> {
        let is_needed =
            self.expects_bad_values.load(Ordering::Relaxed) || !self.states.record().incomplete.is_empty();
        let Some(dialect) = &self.settings.skips_bad_values else {
            return claim;
        };
        if !is_needed {
            return claim;
        }

        let layer = Arc::new(SkipPolicy {
            skipper: self.clone(),
            pairs,
            dialect: dialect.clone(),
        });
        Arc::new(LayeredClaim { claim, layer })
    }

    /// Makes a skip durable and known to the metadata. That must precede the commit of its transaction.
    async fn note_skipped(&self, skipped: &SkippedChange, cause: ParkCause) -> Result<(), Failure> {
        let _alone = self.skipping.lock().await;
        let (context, claim) = self.states.owner()?;
        let name = &skipped.table;

        if !self.states.record().incomplete.contains_key(name) {
            context.log.error(format!(
                "{name} is incomplete: a change is skipped: {}",
                skipped.cause
            ));
            let since = (cause, self.settings.metadata.now_ms());
            self.states
                .update(|record| {
                    record.incomplete.insert(name.clone(), since);
                })
                .await?;
        }

        claim.record_writer()?.put(&[skipped.record()?]).await?;
        self.states.report().await
    }

    /// Removes the keys of these tables' skipped changes.
    pub(crate) async fn forget_skipped(&self, tables: &[TableName]) -> Result<(), Failure> {
        let record = self.states.record();
        for table in tables {
            if record.incomplete.contains_key(table) {
                let (_, claim) = self.states.owner()?;
                claim.record_writer()?.remove_lists(&group(table)).await?;
            }
        }
        Ok(())
    }
}

struct SkipPolicy {
    skipper: Arc<BadValueSkipper>,
    pairs: Arc<Vec<TablePair>>,
    dialect: Arc<dyn SqlDialect>,
}

impl SkipPolicy {
    /// Skips or overwrites a single change that was refused. Returns the refusal as the error if neither is allowed.
    async fn resolve(
        &self,
        applier: &mut dyn Applier,
        op: &RowOp,
        mut refusal: Failure,
    ) -> Result<(), Failure> {
        // A foreign key action has no single key to record.
        if op.cascades {
            return Err(refusal);
        }
        let Some(pair) = self.pairs.get(op.table as usize) else {
            return Err(refusal);
        };
        let name = &pair.source.name;

        // A row is missing or in the way. Only an earlier skip in this table excuses that.
        if !is_bad_value(refusal.code()) {
            if !self.skipper.states.record().incomplete.contains_key(name) {
                return Err(refusal);
            }
            let Some(overwriting) = overwriting_change(op, pair) else {
                return Ok(());
            };
            match applier.try_write(&[overwriting], is_refusal).await? {
                Some(again) => refusal = again,
                None => return Ok(()),
            }
        }

        let skipped = SkippedChange {
            table: name.clone(),
            change: FailedChange::describe(op, pair, &*self.dialect, &*server_charsets()),
            cause: refusal.to_string(),
        };
        self.skipper
            .note_skipped(&skipped, ParkCause::from(&refusal))
            .await
    }
}

/// The change in a form that does not depend on the destination's row. `None` for a delete without a key: its row is not there.
fn overwriting_change(op: &RowOp, pair: &TablePair) -> Option<RowOp> {
    if pair.key.is_some() {
        Some(RowOp {
            mode: ApplyMode::Safe,
            ..op.clone()
        })
    } else if op.after.is_some() {
        Some(RowOp {
            before: None,
            ..op.clone()
        })
    } else {
        None
    }
}

#[async_trait]
impl ApplierLayer for SkipPolicy {
    async fn applier(self: Arc<Self>, claim: &dyn Claim, lane: LaneId) -> Result<Box<dyn Applier>, Failure> {
        Ok(Box::new(SkippingApplier {
            applier: claim.applier(lane).await?,
            policy: self,
        }))
    }
}

struct SkippingApplier {
    applier: Box<dyn Applier>,
    policy: Arc<SkipPolicy>,
}

#[async_trait]
impl Applier for SkippingApplier {
    // Without the usual time limit: finding many refused changes takes long.
    async fn begin(&mut self) -> Result<(), Failure> {
        self.applier.begin_streamed().await
    }

    /// Halves what is refused until a single change is left.
    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        let mut parts = vec![ops];
        while let Some(part) = parts.pop() {
            let Some(refusal) = self.applier.try_write(part, is_refusal).await? else {
                continue;
            };
            match part {
                [] => return Err(refusal),
                [op] => self.policy.resolve(&mut *self.applier, op, refusal).await?,
                _ => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
            }
        }
        Ok(())
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        self.applier.commit(state).await
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.applier.rollback().await
    }
}
