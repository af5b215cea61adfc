//! Resolves conflicts: changes to rows that other writers have changed too. Why both ends converge is explained in
//! `node/docs/design/conflicts.md`.

use std::{
    cmp::Ordering,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use oms_core::{
    ApplyMode, CONFLICTS, ChangeKind, ColumnType, ConflictDecision, ConflictRule, Failure, LaneId, Row,
    RowConflict, RowMatch, RowOp, codes,
};

use super::{
    applier::{RowMatching, execute},
    batch,
    fence::ClaimHolder,
    literal,
    plan::{ColumnPlan, TablePlan, TablePlans},
    session::{Session, impossible},
    statement::{self, InsertKind, Statement},
    value,
};

/// Decisions that are kept of a component, and after how many of a lane older ones are removed.
const KEPT: u64 = 100_000;
const TIDY_AFTER: u64 = 1_000;
/// Longest value of a row that is kept with a decision, in bytes.
const LONGEST_KEPT: usize = 1 << 20;

const BEGIN: &[u8] = b"SAVEPOINT omsnode_conflict";
const UNDO: &[u8] = b"ROLLBACK TO SAVEPOINT omsnode_conflict";

/// Refuses tables of whose rows it could not be told whether others changed them.
///
/// # Errors
/// `OMS-APPLY-0014`, naming all of them.
pub(crate) fn check(plans: &TablePlans, rule: &ConflictRule) -> Result<(), Failure> {
    let problems: Vec<String> = plans.iter().filter_map(|plan| problem(plan, rule)).collect();
    if problems.is_empty() {
        return Ok(());
    }
    let words = format!("conflicts cannot be told or decided: {}", problems.join("; "));
    Err(Failure::new(codes::apply::CONFLICT, words))
}

fn problem(plan: &TablePlan, rule: &ConflictRule) -> Option<String> {
    let name = &plan.name;
    if plan.key.is_none() {
        return Some(format!("{name} has no primary key and no other unique one"));
    }
    let is_json = |ty: &ColumnType| matches!(ty, ColumnType::Json);
    if let Some(column) = plan.columns.iter().find(|c| is_json(&c.from) != is_json(&c.to)) {
        let label = &column.label;
        return Some(format!(
            "{name}.{label} is a JSON document at one end and text at the other, so equal values differ"
        ));
    }
    let ConflictRule::Newest { column, .. } = rule else {
        return None;
    };
    match plan.column(column) {
        None => Some(format!("{name} has no column {column:?}")),
        Some(found) if !is_ordered(&found.to) => Some(format!(
            "{name}.{} is neither a number nor a timestamp: which value is newer is not known",
            found.label
        )),
        Some(_) => None,
    }
}

fn is_ordered(ty: &ColumnType) -> bool {
    use ColumnType as T;
    matches!(
        ty,
        T::Integer { .. } | T::Decimal { .. } | T::DateTime { .. } | T::Timestamp { .. }
    )
}

/// Writes the changes of one apply worker where other writers may have changed the same rows.
#[derive(Debug)]
pub(crate) struct ConflictResolver {
    rule: ConflictRule,
    holder: Arc<ClaimHolder>,
    lane: LaneId,
    /// The number of the last record, which only rises.
    last: u64,
    recorded: u64,
}

/// A row as it is at the destination, locked: compared with the change, and its columns with literals.
type Present = (RowMatch, Vec<(String, String)>);

impl ConflictResolver {
    pub(crate) fn new(rule: ConflictRule, holder: Arc<ClaimHolder>, lane: LaneId) -> Self {
        Self {
            rule,
            holder,
            lane,
            last: 0,
            recorded: 0,
        }
    }

    /// Writes changes in order and decides about those that meet a conflict. The transaction must have begun.
    ///
    /// Changes are written in bulk. Where that finds a conflict they are halved until the change is found.
    ///
    /// Gives what was written instead; `None`: the changes as they are.
    ///
    /// # Errors
    /// `OMS-APPLY-0014` where the rule does not decide, `-0002` for another row with the same value of a further unique key.
    pub(crate) async fn write(
        &mut self,
        session: &mut Session,
        plans: &TablePlans,
        ops: &[RowOp],
    ) -> Result<Option<Vec<RowOp>>, Failure> {
        let mut at = 0;
        let mut written: Option<Vec<RowOp>> = None;
        // Places of changes that were decided about together with an earlier one.
        let mut decided: Vec<usize> = Vec::new();
        let mut waiting: Vec<&[RowOp]> = ops.chunk_by(|a, b| a.mode == b.mode).rev().collect();
        while let Some(part) = waiting.pop() {
            if part.is_empty() {
                continue;
            }
            if let Some(place) = decided.iter().find(|d| (at..at + part.len()).contains(*d)) {
                let (first, from) = part.split_at(place - at);
                if first.is_empty() {
                    at += 1;
                    waiting.extend(from.get(1..));
                } else {
                    waiting.extend([from, first]);
                }
                continue;
            }
            let is_safe = part.first().is_some_and(|op| op.mode != ApplyMode::Strict);
            let done = if is_safe {
                execute(session, plans, part, None, RowMatching::Key).await
            } else {
                session.run(BEGIN).await?;
                execute(session, plans, part, None, RowMatching::WholeRow).await
            };
            let Err(failure) = done else {
                if let Some(written) = &mut written {
                    written.extend_from_slice(part);
                }
                at += part.len();
                continue;
            };
            let is_conflict = [codes::apply::ROW_EXISTS, codes::apply::ROW_MISSING].contains(&failure.code());
            if is_safe || !is_conflict {
                return Err(failure);
            }
            session.run(UNDO).await?;
            let [op] = part else {
                let (first, second) = part.split_at(part.len() / 2);
                waiting.extend([second, first]);
                continue;
            };
            let written = written.get_or_insert_with(|| ops.get(..at).unwrap_or_default().to_vec());
            at += 1;
            let later = ops.get(at..).unwrap_or_default();
            if let Some(place) = self.change(session, plans, op, later, written).await? {
                decided.push(at + place);
            }
        }
        Ok(written)
    }

    /// Decides about one change; `later`: those behind it in its transaction, of which one may be decided about with it.
    async fn change(
        &mut self,
        session: &mut Session,
        plans: &TablePlans,
        op: &RowOp,
        later: &[RowOp],
        written: &mut Vec<RowOp>,
    ) -> Result<Option<usize>, Failure> {
        let plan = plans.get(op.table)?;
        let came = |after: &Row| one(op, None, Some(after));
        let went = |before: &Row| one(op, Some(before), None);
        match (&op.before, &op.after) {
            // Nothing that is written changed: there is nothing to decide.
            (Some(before), Some(after)) if is_same(plan, before, after) => {}
            // Two rows, each of which others may have changed.
            (Some(before), Some(after)) if batch::moves(plan, before, after) => {
                if self.row(session, plan, (Some(before), None), None).await? {
                    written.push(went(before));
                }
                if self.row(session, plan, (None, Some(after)), None).await? {
                    written.push(came(after));
                }
            }
            (before, Some(after)) => {
                if self
                    .row(session, plan, (before.as_ref(), Some(after)), None)
                    .await?
                {
                    written.push(came(after));
                }
            }
            (Some(before), None) => {
                let back = comes_back(plan, op, before, later);
                let images = (Some(before), None);
                if self.row(session, plan, images, back.map(|b| b.1)).await? {
                    written.push(went(before));
                } else {
                    return Ok(back.map(|b| b.0));
                }
            }
            (None, None) => return Err(impossible("a change without rows")),
        }
        Ok(None)
    }

    /// Makes of one row what the change wants, or leaves it; whether it was written.
    ///
    /// `back`: a row that goes comes back like this, behind others that take its values of unique keys. That is decided about as the one
    /// change that it is.
    async fn row(
        &mut self,
        session: &mut Session,
        plan: &TablePlan,
        (before, after): (Option<&Row>, Option<&Row>),
        back: Option<&Row>,
    ) -> Result<bool, Failure> {
        let Some(key) = after.or(before) else {
            return Err(impossible("a change without rows"));
        };
        let becomes = after.or(back);
        let found = self.look(session, plan, (before, becomes), key).await?;
        let is_there = found.is_some();
        let judged = found.as_ref().map(|f| f.0);
        let source_won = match self.rule.judge(judged, before.is_some(), becomes.is_some()) {
            ConflictDecision::Agreed => return Ok(false),
            // Nobody touched this row: whatever stands in the way is another one.
            ConflictDecision::Expected => {
                return force(session, plan, is_there, key, after)
                    .await
                    .map(|()| true)
                    .map_err(|f| f.context("a conflict of another unique key, which no rule decides"));
            }
            ConflictDecision::SourceWins => true,
            ConflictDecision::DestinationWins => false,
            ConflictDecision::Undecided(why) => {
                let words = format!("{}: a row was changed at both ends; {why}", plan.name);
                return Err(Failure::new(codes::apply::CONFLICT, words));
            }
        };
        if source_won && (is_there || after.is_some()) {
            force(session, plan, is_there, key, after).await?;
        }
        let conflict = RowConflict {
            at_us: now_us(),
            table: plan.name.clone(),
            change: match (before, becomes) {
                (None, _) => ChangeKind::Insert,
                (_, None) => ChangeKind::Delete,
                _ => ChangeKind::Update,
            },
            source_won,
            key: cells(plan.key_plans(), key),
            lost: match source_won {
                true => found.map(|f| f.1),
                false => becomes.map(|row| cells(plan.columns.iter(), row)),
            },
        };
        let component = &self.holder.component;
        tracing::warn!(%component, table = %plan.name, source_won, "a row was changed at both ends");
        self.record(session, &conflict).await?;
        Ok(source_won)
    }

    /// The row with this key, which stays locked.
    async fn look(
        &self,
        session: &mut Session,
        plan: &TablePlan,
        (before, after): (Option<&Row>, Option<&Row>),
        key: &Row,
    ) -> Result<Option<Present>, Failure> {
        let mut sql = b"SELECT ".to_vec();
        for image in [before, after] {
            match image {
                Some(row) => statement::whole_row(&mut sql, plan, row)?,
                None => sql.extend_from_slice(b"FALSE"),
            }
            sql.push(b',');
        }
        match (&self.rule, after) {
            (ConflictRule::Newest { column, .. }, Some(row)) => {
                let column = plan
                    .column(column)
                    .ok_or_else(|| impossible("the deciding column is gone"))?;
                newer(&mut sql, plan, column, row)?;
            }
            _ => sql.extend_from_slice(b"FALSE,FALSE"),
        }
        for column in &plan.columns {
            sql.push(b',');
            shown(&mut sql, column);
        }
        sql.extend_from_slice(b" FROM ");
        sql.extend_from_slice(&plan.target);
        sql.extend_from_slice(b" WHERE ");
        statement::condition(&mut sql, plan, key)?;
        sql.extend_from_slice(b" FOR UPDATE");
        let rows: Vec<mysql_async::Row> = session.rows(sql).await?;
        let Some(row) = rows.first() else {
            return Ok(None);
        };
        let flag = |at: usize| matches!(row.get_opt::<i64, _>(at), Some(Ok(n)) if n != 0);
        let cell = |(at, column): (usize, &ColumnPlan)| {
            let text = row.get_opt::<Vec<u8>, _>(4 + at).and_then(Result::ok);
            let text = text.map_or_else(|| "NULL".into(), |t| String::from_utf8_lossy(&t).into_owned());
            (column.label.clone(), text)
        };
        let compared = RowMatch {
            as_before: flag(0),
            as_after: flag(1),
            newer: match (flag(2), flag(3)) {
                (true, _) => Ordering::Greater,
                (_, true) => Ordering::Equal,
                _ => Ordering::Less,
            },
        };
        Ok(Some((
            compared,
            plan.columns.iter().enumerate().map(cell).collect(),
        )))
    }

    /// Keeps a decision, as a part of the transaction.
    async fn record(&mut self, session: &mut Session, conflict: &RowConflict) -> Result<(), Failure> {
        let content = serde_json::to_vec(conflict)
            .map_err(|e| impossible("a decision about a conflict cannot be encoded").with_source(e))?;
        self.last = conflict.number(self.lane, self.last);
        let table = session.meta().record().to_owned();
        let component = self.holder.component_literal();
        let mut sql = format!(
            "INSERT INTO {table} (component, list_name, item, epoch, content) \
             VALUES ({component},'{CONFLICTS}',{},{},",
            self.last, self.holder.epoch
        )
        .into_bytes();
        literal::bytes(&mut sql, &content);
        sql.push(b')');
        session.run(&sql).await?;
        self.recorded += 1;
        if !self.recorded.is_multiple_of(TIDY_AFTER) {
            return Ok(());
        }
        let list = format!("component={component} AND list_name='{CONFLICTS}'");
        let newest_removed: Vec<(u64,)> = session
            .rows(format!(
                "SELECT item FROM {table} WHERE {list} ORDER BY item DESC LIMIT 1 OFFSET {KEPT}"
            ))
            .await?;
        if let Some((item,)) = newest_removed.first() {
            let sql = format!(
                "DELETE FROM {table} WHERE {list} AND item<={item} ORDER BY item LIMIT {}",
                2 * TIDY_AFTER
            );
            session.run(sql.as_bytes()).await?;
        }
        Ok(())
    }
}

/// What a change came to, of one row: it is there like this, or gone, whatever was there.
fn one(op: &RowOp, before: Option<&Row>, after: Option<&Row>) -> RowOp {
    RowOp {
        table: op.table,
        mode: ApplyMode::Safe,
        before: before.cloned(),
        after: after.cloned(),
        origin: None,
        cascades: false,
    }
}

/// Whether an update changes no column that is written.
fn is_same(plan: &TablePlan, before: &Row, after: &Row) -> bool {
    let mut columns = plan.columns.iter();
    columns.all(|c| after.get(c.source).is_absent() || after.cell(c.source) == before.cell(c.source))
}

/// Where a row that was deleted comes back within the transaction, and what it is then.
fn comes_back<'o>(
    plan: &TablePlan,
    gone: &RowOp,
    before: &Row,
    later: &'o [RowOp],
) -> Option<(usize, &'o Row)> {
    let key = plan.key_of(before)?;
    let mut inserts = later
        .iter()
        .enumerate()
        .filter(|(_, op)| op.table == gone.table && op.before.is_none())
        .filter_map(|(place, op)| Some((place, op.after.as_ref()?)));
    inserts.find(|(_, row)| plan.key_of(row).as_ref() == Some(&key))
}

fn now_us() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_micros()).unwrap_or_default()
}

/// Makes the row what the source's change makes of it, whatever it is now.
async fn force(
    session: &mut Session,
    plan: &TablePlan,
    is_there: bool,
    key: &Row,
    after: Option<&Row>,
) -> Result<(), Failure> {
    super::invalid_dates::check(session, plan, Some(key), after).await?;
    let made: Statement = match after {
        Some(row) if is_there => statement::overwrite(plan, row)?,
        Some(row) => {
            let rows = std::iter::once(row);
            statement::insert_rows(plan, InsertKind::Insert, rows, 1, usize::MAX)?.0
        }
        None => statement::delete_keys(plan, std::iter::once(key), false)?,
    };
    let outcome = session
        .run_alone(&made)
        .await
        .map_err(|e| e.failure.context(&plan.name))?;
    match outcome.affected {
        1 => Ok(()),
        other => Err(impossible(format!(
            "{}: {other} rows were written where one is locked",
            plan.name
        ))),
    }
}

/// Appends whether the row's value of a column is greater than the destination's, and whether it is equal. NULL is the least.
fn newer(sql: &mut Vec<u8>, plan: &TablePlan, column: &ColumnPlan, row: &Row) -> Result<(), Failure> {
    let mut value = Vec::new();
    value::write(&mut value, column, row.get(column.source))
        .map_err(|reason| statement::unfit(plan, column, reason))?;
    let name = &column.name;
    for part in [
        b"IFNULL(",
        name.as_slice(),
        b"<",
        &value,
        b",",
        name,
        b" IS NULL AND ",
        &value,
        b" IS NOT NULL),",
        name,
        b"<=>",
        &value,
    ] {
        sql.extend_from_slice(part);
    }
    Ok(())
}

/// Appends an expression that gives a column's value as a literal.
fn shown(sql: &mut Vec<u8>, column: &ColumnPlan) {
    use ColumnType as T;
    let (before, after): (&[u8], &[u8]) = match column.to {
        T::Binary { .. } | T::VarBinary { .. } | T::Blob { .. } | T::Geometry { .. } => {
            (b"CONCAT('X''',HEX(", b"),'''')")
        }
        T::Integer { .. } | T::Decimal { .. } | T::Year => (b"CAST(", b" AS CHAR)"),
        T::Bit { .. } => (b"CAST(", b"+0 AS CHAR)"),
        // As it is printed a FLOAT has fewer digits than it holds.
        T::Float | T::Double => (b"CAST(", b"*1e0 AS CHAR)"),
        T::Json => (b"QUOTE(CAST(", b" AS CHAR))"),
        _ => (b"QUOTE(", b")"),
    };
    let name = &column.name;
    let longest = LONGEST_KEPT.to_string();
    for part in [
        b"IF(LENGTH(",
        name.as_slice(),
        b")>",
        longest.as_bytes(),
        b",CONCAT('(',LENGTH(",
        name,
        b"),' bytes)'),",
        before,
        name,
        after,
        b")",
    ] {
        sql.extend_from_slice(part);
    }
}

/// Columns with their values in a row of the source, as literals of the destination.
fn cells<'p>(columns: impl Iterator<Item = &'p ColumnPlan>, row: &Row) -> Vec<(String, String)> {
    columns
        .map(|column| {
            let size = row.cell(column.source).len();
            let mut text = Vec::new();
            let written = match size > LONGEST_KEPT {
                true => Ok(false),
                false => value::write(&mut text, column, row.get(column.source)),
            };
            let text = match written {
                Ok(_) if !text.is_empty() => String::from_utf8(text).unwrap_or_else(|e| {
                    let mut hex = Vec::new();
                    literal::hexadecimal(&mut hex, e.as_bytes());
                    String::from_utf8_lossy(&hex).into_owned()
                }),
                _ => format!("({size} bytes)"),
            };
            (column.label.clone(), text)
        })
        .collect()
}
