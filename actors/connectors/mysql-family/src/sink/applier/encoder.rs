//! Encodes the steps of a batch as statements, each with the outcome that it must have. Pure.

use std::{sync::Arc, time::Instant};

use oms_batch::{BatchRow, BatchStep, Presence, RowUpdate};
use oms_core::{Failure, Row};

use super::{
    fallback::Optimizations,
    packet::{ExpectedOutcome, StatementOrigin},
};
use crate::sink::{
    Dialect,
    collision::{self, CollisionGuards},
    encoding::{
        join::{KeyedDelete, RowListSyntax, TableJoin},
        plan::TablePlan,
        statement::{self, InsertKind, Statement},
    },
    session::{Session, impossible},
};

/// For fewer rows, a join's temporary tables cost more than single statements.
pub(super) const MIN_JOINED_ROWS: usize = 4;
/// Without a key, a join also costs a round trip.
const MIN_MATCHED_ROWS: usize = 8;
/// A statement grows beyond its usual length to take so many large rows, up to [`MAX_STATEMENT_BYTES`].
const MIN_STATEMENT_ROWS: usize = 64;
const MAX_STATEMENT_BYTES: usize = 2 << 20;
/// A [`MatchQuery`] gives up beyond so many matches for each changed row.
const MAX_MATCHES_PER_ROW: u64 = 16;

/// A unit of work for the session.
pub(super) enum Command {
    Execute(Statement, ExpectedOutcome, StatementOrigin),
    Match(MatchQuery),
}

/// Changes of a table without a key, which wait for the number of equal rows. A join changes all equal rows, so it is
/// used only for rows of which the batch changes every copy.
pub(super) struct MatchQuery {
    pub(super) sql: Vec<u8>,
    pub(super) origin: StatementOrigin,
    limit: u64,
    step: BatchStep,
}

/// Encodes the steps of one table. It does not borrow the session, which may execute an earlier step meanwhile.
pub(super) struct StepEncoder<'p> {
    table: u32,
    plan: &'p TablePlan,
    dialect: Arc<dyn Dialect>,
    join: TableJoin<'p>,
    /// 1 where joins are not used.
    max_joined_rows: usize,
    max_packet: usize,
    /// REPLACE could remove a row of another writer, or one that a DML filter keeps.
    avoids_replace: bool,
}

impl<'p> StepEncoder<'p> {
    pub(super) fn new(session: &Session, syntax: RowListSyntax, table: u32, plan: &'p TablePlan) -> Self {
        // A failed join must be rolled back. Without an index, a single statement at least ends at its first match.
        let may_join = plan.transactional
            && !plan.lookup.needs_scans()
            && session.fallback.may_join(table)
            && session.refusals().may_join(&plan.name, Instant::now());
        Self {
            table,
            plan,
            dialect: session.shared_dialect(),
            join: TableJoin::new(plan, syntax, session.server.flavor),
            max_joined_rows: if may_join { syntax.max_rows() } else { 1 },
            max_packet: session.max_packet(),
            // A table with kept rows may get a unique key while the project runs.
            avoids_replace: session.has_kept_rows(&plan.name)
                || plan.rules.has_other_unique_keys && session.protects_other_rows(),
        }
    }

    /// Splits a step into parts that can be encoded one after another.
    pub(super) fn split(&self, step: BatchStep, max_rows: usize) -> Vec<BatchStep> {
        match step {
            // All its deletes must precede its inserts.
            BatchStep::Replace(_) if self.avoids_replace => vec![step],
            _ => step.split(max_rows),
        }
    }

    /// # Errors
    /// `OMS-DST-0008`, `OMS-APPLY-0007`.
    pub(super) fn encode(&self, step: BatchStep) -> Result<Vec<Command>, Failure> {
        let (guards_before, guards_after) = collision::around(self.plan, &step)?;
        let mut commands = Vec::new();
        self.push_guards(&mut commands, guards_before);

        match step {
            BatchStep::Insert(rows) => self.insert(&mut commands, InsertKind::Insert, &rows)?,
            BatchStep::Replace(rows) if self.avoids_replace => {
                self.delete_by_key(&mut commands, &rows, Presence::Unknown)?;
                self.insert(&mut commands, InsertKind::Insert, &rows)?;
            }
            BatchStep::Replace(rows) => self.insert(&mut commands, InsertKind::Replace, &rows)?,
            BatchStep::Delete { rows, presence } if self.plan.key.is_some() => {
                self.delete_by_key(&mut commands, &rows, presence)?
            }
            BatchStep::Delete { rows, .. } => self.delete_without_key(&mut commands, rows)?,
            BatchStep::Update {
                rows,
                presence,
                is_reordered,
            } => self.update(&mut commands, rows, presence, is_reordered)?,
        }

        self.push_guards(&mut commands, guards_after);
        Ok(commands)
    }

    /// Encodes the changes of a query, given its result. The join comes first, while that result holds.
    pub(super) fn encode_matched(
        &self,
        query: MatchQuery,
        matches: &[usize],
    ) -> Result<Vec<Command>, Failure> {
        let mut copies = vec![0; query.step.row_count()];
        if (matches.len() as u64) < query.limit {
            for index in matches {
                *copies
                    .get_mut(*index)
                    .ok_or_else(|| impossible("a row matches one that was not listed"))? += 1;
            }
        }
        let mut copies = copies.into_iter();

        let mut commands = Vec::new();
        match query.step {
            BatchStep::Delete { rows, .. } => {
                let (joined, singles): (Vec<_>, Vec<_>) =
                    rows.into_iter().partition(|row| copies.next() == Some(row.count));
                for rows in statement_rows(&joined).chain(singles.chunks(1)) {
                    self.push_fitting(&mut commands, rows, &|rows| self.delete_identical(rows))?;
                }
            }
            BatchStep::Update {
                rows,
                presence,
                is_reordered,
            } => {
                let (joined, singles): (Vec<_>, Vec<_>) =
                    rows.into_iter().partition(|row| copies.next() == Some(row.count));
                for rows in statement_rows(&joined).chain(singles.chunks(1)) {
                    self.push_fitting(&mut commands, rows, &|rows| {
                        self.update_statement(rows, presence, is_reordered)
                    })?;
                }
            }
            BatchStep::Insert(_) | BatchStep::Replace(_) => {
                return Err(impossible("new rows were looked up"));
            }
        }
        Ok(commands)
    }

    fn push_guards(&self, commands: &mut Vec<Command>, guards: CollisionGuards<'_>) {
        for (guard, key) in guards {
            let table = format!("{}: {}", self.plan.name, key.description);
            let origin = StatementOrigin::new("looking for colliding keys", table);
            commands.push(Command::Execute(guard, ExpectedOutcome::NoCollision, origin));
        }
    }

    fn insert(
        &self,
        commands: &mut Vec<Command>,
        kind: InsertKind,
        rows: &[BatchRow],
    ) -> Result<(), Failure> {
        let max_bytes = self.statement_bytes(rows.iter().map(|new| new.row.size()));
        let mut rest = rows;
        while !rest.is_empty() {
            let images = rest.iter().map(|new| &new.row);
            let (statement, taken) =
                statement::insert_rows(self.plan, kind, images, self.dialect.rows_per_insert(), max_bytes)?;
            let (part, later) = rest.split_at(taken.clamp(1, rest.len()));

            let expect = match kind {
                InsertKind::Insert => ExpectedOutcome::Rows(part.len() as u64),
                _ => ExpectedOutcome::Any,
            };
            commands.push(Command::Execute(
                statement,
                expect,
                self.origin("insert", part.iter().map(|new| new.at)),
            ));
            rest = later;
        }
        Ok(())
    }

    fn delete_by_key(
        &self,
        commands: &mut Vec<Command>,
        rows: &[BatchRow],
        presence: Presence,
    ) -> Result<(), Failure> {
        // After a failure, the forced and joined forms are turned off together with joins.
        let may_force =
            self.max_joined_rows > 1 && rows.len() > 1 && rows.iter().all(|old| self.join.can_find(&old.row));
        let form = if may_force {
            self.join.keyed_delete()
        } else {
            KeyedDelete::Plain
        };
        let max_rows = match form {
            KeyedDelete::Joined => self.max_joined_rows,
            _ => self.dialect.keys_per_delete(),
        };

        for part in rows.chunks(max_rows) {
            self.push_fitting(commands, part, &|rows| {
                self.delete_statement(&form, rows, presence)
            })?;
        }
        Ok(())
    }

    fn delete_statement(
        &self,
        form: &KeyedDelete,
        rows: &[BatchRow],
        presence: Presence,
    ) -> Result<Command, Failure> {
        let keys = padded(rows, self.dialect.padded_key_count(rows.len())).map(|old| &old.row);
        let row_constructors = self.dialect.indexes_row_constructors();
        let statement = match form {
            KeyedDelete::Plain => statement::delete_keys(self.plan, "DELETE", keys, row_constructors)?,
            KeyedDelete::Forced(head) => statement::delete_keys(self.plan, head, keys, row_constructors)?,
            KeyedDelete::Joined => self.join.delete(&Vec::from_iter(keys))?,
        };

        let mut origin = self.origin("delete", rows.iter().map(|old| old.at));
        origin.optimizations.is_joined = *form != KeyedDelete::Plain;
        Ok(Command::Execute(
            statement,
            expected(presence, rows.len() as u64),
            origin,
        ))
    }

    /// Adds the command for these rows, or those for their halves if it outgrows a packet. The rows were chosen by an estimate,
    /// but a literal may be many times as long as its value.
    fn push_fitting<T>(
        &self,
        commands: &mut Vec<Command>,
        rows: &[T],
        encode: &impl Fn(&[T]) -> Result<Command, Failure>,
    ) -> Result<(), Failure> {
        let command = encode(rows)?;
        let length = match &command {
            Command::Execute(statement, ..) => statement.sql.len(),
            Command::Match(query) => query.sql.len(),
        };
        if rows.len() == 1 || length <= self.max_packet / 2 {
            commands.push(command);
            return Ok(());
        }

        drop(command);
        let (first, second) = rows.split_at(rows.len() / 2);
        self.push_fitting(commands, first, encode)?;
        self.push_fitting(commands, second, encode)
    }

    fn delete_without_key(&self, commands: &mut Vec<Command>, rows: Vec<BatchRow>) -> Result<(), Failure> {
        let (joinable, singles): (Vec<_>, Vec<_>) =
            rows.into_iter().partition(|old| self.join.can_find(&old.row));
        let lists = self.row_lists(&joinable, |old| self.join.identity_bytes(&old.row));

        let encode = |list: &[BatchRow]| {
            if list.len() == 1 {
                return self.delete_identical(list);
            }
            let step = BatchStep::Delete {
                rows: list.to_vec(),
                presence: Presence::Present,
            };
            self.match_query(step, list.iter().map(|old| (&old.row, old.count)))
        };

        for list in lists.into_iter().chain(singles.chunks(1)) {
            self.push_fitting(commands, list, &encode)?;
        }
        Ok(())
    }

    fn delete_identical(&self, rows: &[BatchRow]) -> Result<Command, Failure> {
        let statement = match rows {
            [only] => statement::delete_identical(self.plan, &only.row)?.for_rows(only.count),
            _ => self
                .join
                .delete(&Vec::from_iter(rows.iter().map(|old| &old.row)))?,
        };

        let mut origin = self.origin("delete", rows.iter().map(|old| old.at));
        origin.optimizations.is_joined = rows.len() > 1;
        Ok(Command::Execute(
            statement,
            ExpectedOutcome::Rows(rows.iter().map(|old| old.count).sum()),
            origin,
        ))
    }

    fn update(
        &self,
        commands: &mut Vec<Command>,
        rows: Vec<RowUpdate>,
        presence: Presence,
        is_reordered: bool,
    ) -> Result<(), Failure> {
        let encode = |list: &[RowUpdate]| {
            if self.plan.key.is_some() || list.len() == 1 {
                return self.update_statement(list, presence, is_reordered);
            }
            let step = BatchStep::Update {
                rows: list.to_vec(),
                presence,
                is_reordered,
            };
            self.match_query(step, list.iter().map(|update| (&update.before, update.count)))
        };

        for group in self.join.update_groups(rows) {
            for list in self.row_lists(&group, |update| self.join.update_bytes(update)) {
                self.push_fitting(commands, list, &encode)?;
            }
        }
        Ok(())
    }

    fn update_statement(
        &self,
        rows: &[RowUpdate],
        presence: Presence,
        is_reordered: bool,
    ) -> Result<Command, Failure> {
        let statement = match rows {
            [only] => statement::update(self.plan, &only.before, &only.after)?.for_rows(only.count),
            _ => self.join.update(rows)?,
        };

        let mut origin = self.origin("update", rows.iter().map(|update| update.at));
        origin.optimizations.is_joined = rows.len() > 1;
        origin.optimizations.is_reordered = is_reordered;
        Ok(Command::Execute(
            statement,
            expected(presence, rows.iter().map(|update| update.count).sum()),
            origin,
        ))
    }

    /// `rows` are the step's old images, each with its count.
    fn match_query<'r>(
        &self,
        step: BatchStep,
        rows: impl Iterator<Item = (&'r Row, u64)>,
    ) -> Result<Command, Failure> {
        let (images, counts): (Vec<&Row>, Vec<u64>) = rows.unzip();
        let limit = counts.iter().sum::<u64>() * MAX_MATCHES_PER_ROW;

        let mut origin = self.origin("finding rows", std::iter::empty());
        origin.optimizations.is_joined = true;
        Ok(Command::Match(MatchQuery {
            sql: self.join.lock_matches(&images, limit)?,
            origin,
            limit,
            step,
        }))
    }

    /// Divides rows among statements: each gets enough for a join, or one.
    fn row_lists<'r, T>(&self, rows: &'r [T], bytes_of: impl Fn(&T) -> usize) -> Vec<&'r [T]> {
        let sizes = Vec::from_iter(rows.iter().map(bytes_of));
        let max_bytes = self.statement_bytes(sizes.iter().copied());
        let min_rows = if self.plan.key.is_some() {
            MIN_JOINED_ROWS
        } else {
            MIN_MATCHED_ROWS
        };

        let mut lists = Vec::new();
        let mut start = 0;
        while start < rows.len() {
            let mut bytes = 0;
            let fitting = sizes[start..]
                .iter()
                .take(self.max_joined_rows)
                .take_while(|size| {
                    bytes += **size;
                    bytes <= max_bytes
                });
            let length = Some(fitting.count())
                .filter(|length| *length >= min_rows)
                .unwrap_or(1);
            lists.push(&rows[start..start + length]);
            start += length;
        }
        lists
    }

    /// The length of a statement for rows of these sizes. Escapes may double it.
    fn statement_bytes(&self, sizes: impl ExactSizeIterator<Item = usize>) -> usize {
        let count = sizes.len().max(1);
        let wanted = sizes.sum::<usize>() / count * MIN_STATEMENT_ROWS;
        wanted
            .max(self.dialect.bytes_per_insert())
            .min(MAX_STATEMENT_BYTES)
            .min(self.max_packet / 4)
    }

    fn origin(&self, what: &'static str, indexes: impl Iterator<Item = usize> + Clone) -> StatementOrigin {
        StatementOrigin {
            first: indexes.clone().min().unwrap_or(0),
            last: indexes.max().unwrap_or(0),
            optimizations: Optimizations {
                table: self.table,
                ..Optimizations::default()
            },
            ..StatementOrigin::new(what, self.plan.name.to_string())
        }
    }
}

fn expected(presence: Presence, rows: u64) -> ExpectedOutcome {
    presence
        .expected(rows)
        .map_or(ExpectedOutcome::Any, ExpectedOutcome::Rows)
}

/// All rows together if they are enough for a join, and otherwise each alone.
fn statement_rows<T>(rows: &[T]) -> impl Iterator<Item = &[T]> {
    rows.chunks(if rows.len() >= MIN_JOINED_ROWS {
        rows.len()
    } else {
        1
    })
}

/// The items, and the last one again until there are as many as wanted.
pub(crate) fn padded<T>(items: &[T], length: Option<usize>) -> impl Iterator<Item = &T> + Clone {
    let missing = length.unwrap_or_default().saturating_sub(items.len());
    items.iter().chain(items.last().into_iter().cycle().take(missing))
}
