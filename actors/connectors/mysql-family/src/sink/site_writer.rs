//! Locks and reads rows, and keeps a site's state, for links that resolve conflicts.
//!
//! A link's transaction is an ordinary fenced one ([`MysqlApplier`]). [`SiteWriter::begin_locking`] locks the site's state
//! before any row, so links into one site take turns. Rows are read with `FOR UPDATE`, so they cannot change between a
//! decision and its write. The new state, the notes and the conflict records are written in the same transaction as the
//! rows and the checkpoint, so after a crash either all of them are there or none. See `node/docs/design/conflicts.md`.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{
    Applier, ErrorCode, Failure, KeyedRows, LaneState, LossDetail, LostRow, MissingParent, Row, RowConflict,
    RowOp, SITE_STATE, SiteWriter, TablePair, codes,
};

use super::{
    applier::{MysqlApplier, TRY_SAVEPOINT, padded},
    collision,
    encoding::{literal, plan::ColumnPlan, statement},
    journal::Journal,
    meta::conflict_log::{self, ConflictLog},
    session::impossible,
    stored_row,
};

/// The list whose only record is overwritten by each note. Notes are read from the binary log.
const NOTES: &str = "note";

/// The epoch rises because servers do not log a row that stays as it was.
const OVERWRITE: &str = "content=VALUES(content),epoch=epoch+1";

/// The bytes of notes that wait for the commit.
const MAX_DEFERRED_BYTES: usize = 128 << 10;

/// The [`SiteWriter`] of a claim.
#[derive(Debug)]
pub(super) struct MysqlSiteWriter {
    pub(super) applier: MysqlApplier,
    pub(super) tables: Arc<Vec<TablePair>>,
    pub(super) conflicts: ConflictLog,
    /// [`oms_core::site_component`], as a literal.
    pub(super) component: String,
    /// Receives the notes at a polled site.
    pub(super) journal: Option<Journal>,
    /// The statements that write notes and the state, and are not sent yet.
    pub(super) deferred: Vec<Vec<u8>>,
    /// The last statement was [`TRY_SAVEPOINT`].
    pub(super) is_at_savepoint: bool,
}

impl MysqlSiteWriter {
    fn pair(&self, table: u32) -> Result<TablePair, Failure> {
        let pair = self.tables.get(table as usize).cloned();
        pair.ok_or_else(|| impossible(format!("table number {table} was not announced")))
    }

    /// The applier, for a statement after which the transaction is no longer at its savepoint.
    fn leave_savepoint(&mut self) -> &mut MysqlApplier {
        self.is_at_savepoint = false;
        &mut self.applier
    }

    fn record_statement(&self, list: &str, content: &[u8], assignment: &str) -> Vec<u8> {
        let table = self.applier.session.meta().record();
        let component = &self.component;
        let mut sql = format!("INSERT INTO {table} (component, list_name, item, epoch, content) VALUES ({component},'{list}',0,0,").into_bytes();
        literal::bytes(&mut sql, content);
        sql.extend_from_slice(format!(") ON DUPLICATE KEY UPDATE {assignment}").as_bytes());
        sql
    }

    /// Queues statements for the packet of the commit, and sends them earlier if they grow too large.
    async fn defer(&mut self, statements: Vec<Vec<u8>>) -> Result<(), Failure> {
        self.deferred.extend(statements);
        if self.deferred.iter().map(Vec::len).sum::<usize>() > MAX_DEFERRED_BYTES {
            let deferred = std::mem::take(&mut self.deferred);
            self.leave_savepoint()
                .session
                .run_all(&deferred.join(&b';'), deferred.len())
                .await?;
        }
        Ok(())
    }

    fn state_query(&self) -> String {
        format!(
            "SELECT content FROM {} WHERE component={} AND list_name='{SITE_STATE}' AND item=0 FOR UPDATE",
            self.applier.session.meta().record(),
            self.component
        )
    }

    /// Creates the state's row, unless another link just has, and locks it.
    async fn create_state(&mut self) -> Result<Vec<u8>, Failure> {
        let insert = self.record_statement(SITE_STATE, b"", "epoch=epoch");
        let query = self.state_query();
        let session = &mut self.leave_savepoint().session;

        session.run(&insert).await?;
        let state = session.rows::<Vec<u8>>(query).await?.pop();
        state.ok_or_else(|| impossible("the site's state is gone"))
    }

    /// The condition for the rows that equal one of `images` in `columns`.
    fn any_of(&self, table: u32, columns: &[usize], images: &[Row]) -> Result<Vec<u8>, Failure> {
        let plan = self.applier.plans.get(table)?;
        let dialect = self.applier.session.dialect();
        let columns: Vec<&ColumnPlan> = plan
            .columns
            .iter()
            .filter(|column| columns.contains(&column.source))
            .collect();
        let images = padded(images, dialect.padded_key_count(images.len()));

        let mut condition = Vec::new();
        statement::any_of(
            &mut condition,
            plan,
            &columns,
            images,
            dialect.indexes_row_constructors(),
        )?;
        Ok(condition)
    }

    /// The record of a lost row, with its detail.
    fn describe(&self, row: &LostRow) -> Result<RowConflict, Failure> {
        let plan = self.applier.plans.get(row.table)?;
        let mut conflict = conflict_log::describe(plan, row);

        match &row.detail {
            Some(LossDetail::MissingParent {
                table,
                columns,
                referenced,
                winner,
            }) => {
                let parent = self.applier.plans.get(*table)?;
                let schema = self.pair(*table)?.destination;
                let unique = schema.keys.iter().filter(|key| !key.primary);
                let unique = unique.filter_map(|key| key.parts.iter().map(|part| part.column).collect());
                let keys: Vec<Vec<usize>> = std::iter::once(referenced.clone()).chain(unique).collect();
                let keys_of = |winner| {
                    keys.iter()
                        .filter_map(move |key| conflict_log::cells_at(parent, key, winner))
                };

                conflict.missing_parent =
                    conflict_log::cells_at(plan, columns, &row.key).map(|reference| MissingParent {
                        child: plan.name.clone(),
                        table: parent.name.clone(),
                        reference,
                        referenced: referenced
                            .iter()
                            .map(|index| schema.columns[*index].name.clone())
                            .collect(),
                        winner: winner.iter().flat_map(keys_of).collect(),
                    });
            }
            Some(LossDetail::DroppedColumns { columns, values }) => {
                let server = &self.applier.session.server;
                let written = columns
                    .iter()
                    .enumerate()
                    .filter(|(index, _)| !values.get(*index).is_absent());
                let plans = written
                    .map(|(index, column)| ColumnPlan::new(&plan.name, index, column, column, server, true));
                let plans: Vec<ColumnPlan> = plans.collect::<Result<_, _>>()?;

                conflict.lost = Some(conflict_log::cells(plans.iter(), values));
                conflict.has_dropped_columns = true;
            }
            None => {}
        }
        Ok(conflict)
    }

    async fn lock_where(
        &mut self,
        pair: &TablePair,
        condition: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Failure> {
        let found = self
            .leave_savepoint()
            .session
            .rows(locking_query(pair, condition, limit))
            .await;
        let found = found.map_err(|e| e.failure.context(&pair.destination.name))?;
        stored_row::decode(&pair.destination.columns, found)
    }
}

fn locking_query(pair: &TablePair, condition: &[u8], limit: usize) -> Vec<u8> {
    let table = &pair.destination;
    let head = format!(
        "SELECT {} FROM {} t WHERE ",
        stored_row::select_list(&table.columns),
        table.name
    );
    [
        head.as_bytes(),
        condition,
        format!(" LIMIT {limit} FOR UPDATE").as_bytes(),
    ]
    .concat()
}

#[async_trait]
impl SiteWriter for MysqlSiteWriter {
    async fn begin_locking(
        &mut self,
        is_streamed: bool,
        rows: &[KeyedRows<'_>],
    ) -> Result<(Bytes, Vec<Vec<Row>>), Failure> {
        let mut reads = vec![self.state_query().into_bytes()];
        for wanted in rows {
            let condition = self.any_of(wanted.table, wanted.columns, wanted.images)?;
            reads.push(locking_query(
                &self.pair(wanted.table)?,
                &condition,
                wanted.images.len(),
            ));
        }
        // The write of these rows then needs no round trip for its savepoint.
        reads.extend((!rows.is_empty()).then(|| TRY_SAVEPOINT.to_vec()));

        let mut results = self.applier.begin_reading(is_streamed, reads).await?.into_iter();
        self.is_at_savepoint = !rows.is_empty();

        let stored = results.next().unwrap_or_default().pop();
        let state = match stored.and_then(|mut row| row.take_opt::<Vec<u8>, _>(0)?.ok()) {
            Some(state) => state,
            None => self.create_state().await?,
        };
        let decoded = |(wanted, found): (&KeyedRows<'_>, _)| {
            stored_row::decode(&self.pair(wanted.table)?.destination.columns, found)
        };
        Ok((
            state.into(),
            rows.iter().zip(results).map(decoded).collect::<Result<_, _>>()?,
        ))
    }

    async fn save_state(&mut self, state: &[u8]) -> Result<(), Failure> {
        self.defer(vec![self.record_statement(SITE_STATE, state, OVERWRITE)])
            .await?;
        match self.journal {
            Some(_) => self.publish(state).await,
            None => Ok(()),
        }
    }

    async fn publish(&mut self, note: &[u8]) -> Result<(), Failure> {
        let statements = match &mut self.journal {
            Some(journal) => journal.append(note),
            None => vec![self.record_statement(NOTES, note, OVERWRITE)],
        };
        self.defer(statements).await
    }

    async fn lock_rows(
        &mut self,
        table: u32,
        columns: &[usize],
        images: &[Row],
        limit: usize,
    ) -> Result<Vec<Row>, Failure> {
        let pair = self.pair(table)?;
        // Creating a lookup index would wait for these locks.
        self.applier.has_written |= self.applier.plans.get(table)?.key.is_none();

        let mut rows = Vec::new();
        for part in images.chunks(self.applier.session.dialect().keys_per_delete()) {
            let condition = self.any_of(table, columns, part)?;
            rows.extend(self.lock_where(&pair, &condition, limit - rows.len()).await?);
        }
        Ok(rows)
    }

    async fn lock_duplicate(&mut self, table: u32, row: &Row) -> Result<Option<Row>, Failure> {
        let pair = self.pair(table)?;
        let plans = self.applier.plans.clone();

        // A key that cannot be searched is an error only if no other key finds a duplicate.
        let mut result = Ok(None);
        for key in &pair.destination.keys {
            let Ok(Some(condition)) =
                collision::same_value(&pair, plans.get(table)?, key, &self.applier.session.server, row)
            else {
                let message = format!("{}: unique key `{}`", pair.destination.name, key.name);
                result = Err(Failure::new(codes::verify::CORRECTION_BLOCKED, message));
                continue;
            };
            if let Some(found) = self.lock_where(&pair, &condition, 1).await?.pop() {
                return Ok(Some(found));
            }
        }
        result
    }

    async fn record(&mut self, rows: &[LostRow]) -> Result<(), Failure> {
        let mut conflicts = Vec::new();
        for row in rows {
            conflicts.push(self.describe(row)?);
        }
        self.is_at_savepoint = false;
        self.conflicts
            .record_all(&mut self.applier.session, &conflicts)
            .await
    }
}

#[async_trait]
impl Applier for MysqlSiteWriter {
    async fn begin(&mut self) -> Result<(), Failure> {
        self.applier.begin().await
    }

    async fn begin_streamed(&mut self) -> Result<(), Failure> {
        self.applier.begin_streamed().await
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        self.leave_savepoint().write(ops).await
    }

    async fn try_write(
        &mut self,
        ops: &[RowOp],
        is_refusal: fn(ErrorCode) -> bool,
    ) -> Result<Option<Failure>, Failure> {
        let is_at_savepoint = self.is_at_savepoint;
        self.leave_savepoint()
            .try_write_from(is_at_savepoint, ops, is_refusal)
            .await
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        let deferred = std::mem::take(&mut self.deferred);
        self.leave_savepoint().commit_after(&deferred, state).await
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.deferred.clear();
        self.leave_savepoint().rollback().await
    }
}
