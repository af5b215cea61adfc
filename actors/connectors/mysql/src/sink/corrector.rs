//! Replaces rows by compare-and-set, for anti-entropy.

use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use async_trait::async_trait;
use oms_core::{
    ApplyMode, ChangeKind, Column, ColumnType, Failure, LaneId, PairedRow, ReplacementOutcome, Row,
    RowBuilder, RowConflict, RowCorrector, RowOp, RowReplacement, TablePair, Value, codes,
};
use tokio::{sync::Mutex, time::Instant};

use super::{
    collision,
    conflict_log::{ConflictLog, cells, no_single_row},
    fence::{ClaimHolder, Fence},
    invalid_dates,
    journal::Journal,
    literal,
    packet::{StatementPacket, StatementQueue as _},
    plan::TablePlans,
    session::{Session, SinkContext, SqlError, impossible},
    statement::{self, InsertKind, Statement},
    value,
};
use crate::{
    connection::{ServerInfo, Side},
    snapshot::{image, image_list},
};

const LANE: LaneId = LaneId(0);
/// A connection that rested longer is not trusted to be alive.
const MAX_IDLE_TIME: Duration = Duration::from_secs(20);
/// Short, because applications wait for the rows that are locked already.
const LOCK_WAIT_SECONDS: u32 = 2;
/// `ER_LOCK_WAIT_TIMEOUT`, `ER_LOCK_DEADLOCK`, and OceanBase's lock conflict.
const LOCK_ERRORS: [u16; 3] = [1205, 1213, 6004];

/// The [`RowCorrector`] of a claim. Connects when it is used.
#[derive(Debug)]
pub(crate) struct MysqlCorrector {
    shared: Arc<SinkContext>,
    server: Arc<ServerInfo>,
    holder: Arc<ClaimHolder>,
    pairs: Arc<Vec<TablePair>>,
    plans: Arc<TablePlans>,
    conflicts: ConflictLog,
    journal: Option<Journal>,
    /// Never locked: the mutex only lets `&self` cross an await.
    idle: Mutex<Option<(Session, Fence, Instant)>>,
}

/// Why a transaction does not commit.
enum AbortReason {
    Outcome(ReplacementOutcome),
    Failed(Failure),
}

impl From<Failure> for AbortReason {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl AbortReason {
    fn changed(replacement: usize) -> Self {
        Self::Outcome(ReplacementOutcome::Changed(vec![replacement]))
    }

    /// A row that another transaction holds is about to change.
    fn from_error(error: SqlError, replacement: usize) -> Self {
        match error.number.is_some_and(|number| LOCK_ERRORS.contains(&number)) {
            true => Self::changed(replacement),
            false => Self::Failed(error.failure),
        }
    }
}

impl MysqlCorrector {
    pub(crate) fn new(
        shared: Arc<SinkContext>,
        server: Arc<ServerInfo>,
        holder: Arc<ClaimHolder>,
        pairs: Arc<Vec<TablePair>>,
        plans: Arc<TablePlans>,
    ) -> Self {
        Self {
            conflicts: ConflictLog::new(holder.clone(), LANE),
            journal: shared
                .journals
                .then(|| Journal::new(&shared.meta, &holder.component)),
            shared,
            server,
            holder,
            pairs,
            plans,
            idle: Mutex::new(None),
        }
    }

    async fn connect(&self) -> Result<(Session, Fence), Failure> {
        let mut session = Session::open_known(&self.shared, &self.server).await?;
        let dialect = &self.shared.dialect;
        session
            .run(dialect.lock_wait_statement(LOCK_WAIT_SECONDS).as_bytes())
            .await?;
        // At OceanBase that has also shortened the transaction's time limit.
        if let Some(bound) = dialect.transaction_timeout_statement(false) {
            session.run(bound.as_bytes()).await?;
        }
        let fence = Fence::open(&mut session, &self.holder, i64::from(LANE.0)).await?;
        Ok((session, fence))
    }

    /// Locks the row, and returns whether it is as expected. A missing row cannot be locked; its INSERT fails if it comes meanwhile.
    async fn is_expected(
        &self,
        session: &mut Session,
        number: usize,
        replacement: &RowReplacement,
    ) -> Result<bool, AbortReason> {
        let PairedRow { table, row } = keyed(replacement)?;
        let plan = self.plans.get(*table)?;
        for image in [&replacement.expected, &replacement.new].into_iter().flatten() {
            self.plans.get(image.table)?.check_shape(&image.row)?;
        }
        if !plan.transactional {
            return Err(impossible(format!("{} needs transactions", plan.name)).into());
        }
        if plan.key.is_none() {
            // Copies are only added or removed, which commutes with other writes. A DELETE shows whether there is one.
            return match replacement.expected.is_some() && replacement.new.is_some() {
                true => Err(impossible(format!("{} needs a key for an update", plan.name)).into()),
                false => Ok(true),
            };
        }
        let mut sql = b"SELECT ".to_vec();
        if replacement.expected.is_some() {
            statement::whole_row(&mut sql, plan, row)?;
        } else {
            for (n, column) in plan.key_plans().enumerate() {
                sql.extend_from_slice(if n == 0 { b"(" } else { b" AND " });
                value::identical(&mut sql, column, row.get(column.source))
                    .map_err(|reason| statement::unfit(plan, column, reason))?;
            }
            sql.push(b')');
        }
        sql.extend_from_slice(b" FROM ");
        sql.extend_from_slice(&plan.target);
        sql.extend_from_slice(b" WHERE ");
        statement::condition(&mut sql, plan, row)?;
        sql.extend_from_slice(b" FOR UPDATE");
        let found: Vec<(Option<i64>,)> = session
            .rows(sql)
            .await
            .map_err(|e| AbortReason::from_error(e, number))?;
        Ok(found.contains(&(Some(1),)) == replacement.expected.is_some())
    }

    /// Executes a statement that writes one row. `false`: a unique key refused it, and the transaction continues.
    async fn write(session: &mut Session, number: usize, made: &Statement) -> Result<bool, AbortReason> {
        match session.run_alone(made).await {
            Ok(outcome) if outcome.affected == 1 => Ok(true),
            Ok(outcome) => {
                let message = format!("{} rows were written where one is locked", outcome.affected);
                Err(impossible(message).into())
            }
            Err(error) if error.failure.code() == codes::apply::ROW_EXISTS => Ok(false),
            Err(error) => Err(AbortReason::from_error(error, number)),
        }
    }

    async fn delete(&self, session: &mut Session, number: usize, old: &PairedRow) -> Result<(), AbortReason> {
        let plan = self.plans.get(old.table)?;
        if plan.key.is_none() {
            let made = statement::delete_identical(plan, &old.row)?;
            return match session.run_alone(&made).await {
                Ok(outcome) if outcome.affected == 1 => Ok(()),
                Ok(_) => Err(AbortReason::changed(number)),
                Err(error) => Err(AbortReason::from_error(error, number)),
            };
        }
        let made = statement::delete_keys(plan, std::iter::once(&old.row), false)?;
        match Self::write(session, number, &made).await? {
            true => Ok(()),
            false => Err(impossible(format!("{}: a unique key refused a DELETE", plan.name)).into()),
        }
    }

    /// Deletes, then updates, then inserts. A row whose update meets a duplicate is deleted and inserted instead, so every old value of
    /// a unique key is gone before a duplicate counts.
    async fn write_all(
        &self,
        session: &mut Session,
        replacements: &[RowReplacement],
    ) -> Result<(), AbortReason> {
        let mut changed = Vec::new();
        for (number, replacement) in replacements.iter().enumerate() {
            if !self.is_expected(session, number, replacement).await? {
                changed.push(number);
            }
        }
        if !changed.is_empty() {
            return Err(AbortReason::Outcome(ReplacementOutcome::Changed(changed)));
        }
        for (number, replacement) in replacements.iter().enumerate() {
            if let (Some(old), None) = (&replacement.expected, &replacement.new) {
                self.delete(session, number, old).await?;
            }
        }
        let mut inserts = Vec::new();
        for (number, replacement) in replacements.iter().enumerate() {
            let Some(new) = &replacement.new else { continue };
            let plan = self.plans.get(new.table)?;
            invalid_dates::check(session, plan, None, Some(&new.row)).await?;
            if let Some(old) = &replacement.expected {
                // It assigns every column, so ON UPDATE CURRENT_TIMESTAMP does not fire.
                let made = statement::overwrite(plan, &new.row)?;
                if Self::write(session, number, &made).await? {
                    continue;
                }
                self.delete(session, number, old).await?;
            }
            inserts.push((number, new));
        }
        for (number, new) in inserts {
            let plan = self.plans.get(new.table)?;
            let (made, _) =
                statement::insert_rows(plan, InsertKind::Insert, std::iter::once(&new.row), 1, usize::MAX)?;
            if !Self::write(session, number, &made).await? {
                return Err(match self.blocker(session, new).await? {
                    Some(by) => AbortReason::Outcome(ReplacementOutcome::Blocked {
                        replacement: number,
                        by,
                    }),
                    None => AbortReason::changed(number),
                });
            }
        }
        Ok(())
    }

    /// The key of a row that shares a unique value with this one, or without a key all its stored columns; `None` if it is gone.
    async fn blocker(&self, session: &mut Session, new: &PairedRow) -> Result<Option<Row>, Failure> {
        let plan = self.plans.get(new.table)?;
        let pair = self.pairs.get(new.table as usize);
        let pair = pair.ok_or_else(|| impossible("a table plan without its pair"))?;
        let columns = &pair.destination.columns;
        let is_key = |column: &&Column| match plan.key {
            Some(_) => plan.key_plans().any(|part| part.label == column.name),
            None => column.generated.is_none(),
        };
        let key: Vec<Column> = columns.iter().filter(is_key).cloned().collect();
        let list: Vec<Vec<u8>> = key.iter().map(stored_value).collect();
        let mut unsearched = None;
        for unique in &pair.destination.keys {
            let Some(condition) = collision::same_value(pair, plan, unique, &self.server, &new.row)? else {
                unsearched = Some(&unique.name);
                continue;
            };
            let mut sql = b"SELECT ".to_vec();
            sql.extend(list.join(&b','));
            sql.extend_from_slice(b" FROM ");
            sql.extend_from_slice(&plan.target);
            sql.extend_from_slice(b" t WHERE ");
            sql.extend(condition);
            sql.extend_from_slice(b" LIMIT 1");
            let Some(found) = session.binary_rows(&sql).await?.pop() else {
                continue;
            };
            let values = image(&mut RowBuilder::new(), &key, &found, 0, Side::Destination)?;
            let widened = columns.iter().map(|column| {
                let place = key.iter().position(|part| part.name == column.name);
                place.map_or(Value::Absent, |place| values.get(place))
            });
            let row = RowBuilder::build(widened);
            return row
                .map(Some)
                .map_err(|e| impossible("a key cannot be held").with_source(e));
        }
        match unsearched {
            Some(name) => Err(Failure::new(
                codes::verify::CORRECTION_BLOCKED,
                format!("{}: unique key `{name}`", plan.name),
            )),
            None => Ok(None),
        }
    }

    /// Adds the conflict records and the journal's entries to the transaction.
    async fn record(
        &mut self,
        session: &mut Session,
        replacements: &[RowReplacement],
    ) -> Result<(), Failure> {
        let mut ops = Vec::with_capacity(replacements.len());
        for replacement in replacements {
            if let Some(conflict) = conflict(&self.plans, replacement)? {
                self.conflicts.record(session, &conflict).await?;
            }
            let last = replacement.new.as_ref().map_or_else(|| keyed(replacement), Ok)?;
            let exists = replacement.new.is_some();
            ops.push(RowOp {
                table: last.table,
                mode: ApplyMode::Safe,
                before: (!exists).then(|| last.row.clone()),
                after: exists.then(|| last.row.clone()),
                origin: None,
                cascades: false,
            });
        }
        let Some(journal) = &mut self.journal else {
            return Ok(());
        };
        let mut packet = StatementPacket::new(session, None);
        for (made, expect, origin) in journal.note(&self.plans, &ops)? {
            packet.add(session, made, expect, origin).await?;
        }
        packet.send(session).await
    }
}

/// The image by which the row is found.
fn keyed(replacement: &RowReplacement) -> Result<&PairedRow, Failure> {
    let image = replacement.expected.as_ref().or(replacement.new.as_ref());
    image.ok_or_else(|| impossible("a replacement without rows"))
}

/// Selects a column of table `t` as [`image`] reads it. This session would convert text to UTF-8.
fn stored_value(column: &Column) -> Vec<u8> {
    match column.ty {
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. } => {
            let mut sql = b"CAST(".to_vec();
            literal::identifier(&mut sql, &column.name);
            sql.extend_from_slice(b" AS BINARY)");
            sql
        }
        _ => image_list(std::slice::from_ref(column), "t").into_bytes(),
    }
}

fn conflict(plans: &TablePlans, replacement: &RowReplacement) -> Result<Option<RowConflict>, Failure> {
    let Some(cause) = replacement.cause else {
        return Ok(None);
    };
    let found_by = keyed(replacement)?;
    let plan = plans.get(found_by.table)?;
    let shown = |image: &PairedRow| {
        let plan = plans.get(image.table);
        plan.map(|plan| cells(plan.columns.iter(), &image.row))
    };
    let key = match (&plan.key, &replacement.new) {
        (Some(_), _) => cells(plan.key_plans(), &found_by.row),
        // A removed copy is restored by an insert. An added one replaced nothing.
        (None, None) => Vec::new(),
        (None, Some(_)) => vec![no_single_row("the table has no key")],
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(Some(RowConflict {
        at_us: u64::try_from(now.as_micros()).unwrap_or_default(),
        table: plan.name.clone(),
        change: match (&replacement.expected, &replacement.new) {
            (None, _) => ChangeKind::Insert,
            (_, None) => ChangeKind::Delete,
            _ => ChangeKind::Update,
        },
        source_won: true,
        losing_site: None,
        key,
        lost: replacement.expected.as_ref().map(shown).transpose()?,
        kept: replacement.new.as_ref().map(shown).transpose()?,
        cause,
    }))
}

#[async_trait]
impl RowCorrector for MysqlCorrector {
    async fn replace(&mut self, replacements: &[RowReplacement]) -> Result<ReplacementOutcome, Failure> {
        if replacements.is_empty() {
            return Ok(ReplacementOutcome::Committed);
        }
        // Taken out while it is used: an error or a dropped call leaves none, and the server rolls back.
        let idle = self.idle.get_mut().take();
        let (mut session, mut fence) = match idle {
            Some((session, fence, used)) if used.elapsed() < MAX_IDLE_TIME => (session, fence),
            _ => Box::pin(self.connect()).await?,
        };
        fence.begin(&mut session).await?;
        let written = Box::pin(self.write_all(&mut session, replacements)).await;
        let outcome = match written {
            Ok(()) => {
                Box::pin(self.record(&mut session, replacements)).await?;
                fence.commit(&mut session, None, None).await?;
                ReplacementOutcome::Committed
            }
            Err(AbortReason::Outcome(outcome)) => {
                session.run(b"ROLLBACK").await?;
                outcome
            }
            Err(AbortReason::Failed(failure)) => return Err(failure),
        };
        *self.idle.get_mut() = Some((session, fence, Instant::now()));
        Ok(outcome)
    }
}
