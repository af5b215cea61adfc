//! Journals the rows that a sink writes, for readers that have no log to show the origin of a change.
//!
//! Each transaction adds rows to the hidden journal table. They get the same commit number as the rows that the
//! transaction wrote, which identifies those rows. The keys are listed too, because a deleted row has no commit number,
//! and a row that another writer has changed since has a different one. The reasoning is in
//! `node/docs/design/reverse-and-loops.md` and `node/docs/design/conflicts.md`.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use oms_core::{ApplyMode, ComponentId, Failure, Row, RowBuilder, RowOp, TableName, codes};

use super::{
    applier::packet::{ExpectedOutcome, StatementOrigin},
    encoding::{
        literal,
        plan::{TablePlan, TablePlans},
        statement::Statement,
    },
    meta::{MetaTables, fence::component_literal},
};

/// The minimum retention of entries. A reader that lags more must not rely on them.
pub const RETENTION: Duration = Duration::from_secs(2 * 3_600);

/// The longest time between a transaction's entries and its commit.
pub const MAX_COMMIT_DELAY: Duration = Duration::from_secs(3_600);

const VERSION: u8 = 1;
/// The tags in an entry: a table, which holds for the keys after it, and a key with its [`RowFate`].
const TABLE: u8 = 1;
const CAME: u8 = 2;
const WENT: u8 = 3;
const STAYED: u8 = 4;
/// Bytes of keys in one row of the journal.
const ROW_BYTES: usize = 64 << 10;
/// Old entries are removed after every so many new ones, and at most this many rows at a time.
const PRUNE_INTERVAL: u64 = 256;
const PRUNE_ROWS: u64 = 1_000;

/// The effect of a write on a row's existence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowFate {
    /// The row exists, and may be new.
    Came,
    /// The row existed and still does.
    Stayed,
    /// The row is gone.
    Went,
}

/// A row that was written, by its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrittenKey {
    /// The table at the destination.
    pub table: TableName,
    /// Names of the key's columns there.
    pub columns: Vec<String>,
    /// The key columns' values, in that order.
    pub key: Row,
    /// The row's fate.
    pub fate: RowFate,
}

/// Journals the writes of one apply worker.
#[derive(Debug)]
pub struct Journal {
    table: String,
    component: String,
    item: u64,
}

impl Journal {
    /// Writes entries under this component's name.
    pub fn new(meta: &MetaTables, component: &ComponentId) -> Self {
        Self {
            table: meta.journal().to_owned(),
            component: component_literal(component),
            item: 0,
        }
    }

    /// Builds the SQL that journals these changes in their transaction: at least one row, even if it lists no key.
    ///
    /// # Errors
    /// `OMS-APPLY-0007` for a key that an image lacks.
    pub(crate) fn statements_for(
        &mut self,
        plans: &TablePlans,
        ops: &[RowOp],
    ) -> Result<Vec<(Statement, ExpectedOutcome, StatementOrigin)>, Failure> {
        let mut statements = Vec::new();
        let mut keys = KeyEncoder::default();
        for op in ops {
            keys.add_change(plans.get(op.table)?, op)?;
            if keys.bytes.len() >= ROW_BYTES {
                statements.extend(self.insert(&std::mem::take(&mut keys)));
            }
        }
        if !keys.bytes.is_empty() || statements.is_empty() {
            statements.extend(self.insert(&keys));
        }

        let queued = |sql| {
            (
                Statement::plain(sql),
                ExpectedOutcome::Any,
                origin("noting what is written"),
            )
        };
        Ok(statements.into_iter().map(queued).collect())
    }

    fn insert(&mut self, keys: &KeyEncoder) -> Vec<Vec<u8>> {
        self.append(&[&[VERSION], &keys.bytes[..]].concat())
    }

    /// The statement that adds an entry, and now and then one that removes old entries.
    pub fn append(&mut self, entry: &[u8]) -> Vec<Vec<u8>> {
        self.item += 1;
        let Self {
            table,
            component,
            item,
        } = &*self;
        let mut sql = format!(
            "INSERT INTO {table} (component, made, session, item, written) VALUES ({component}, UNIX_TIMESTAMP(), CONNECTION_ID(), {item}, "
        ).into_bytes();
        literal::hexadecimal(&mut sql, entry);
        sql.push(b')');

        let mut statements = vec![sql];
        if item.is_multiple_of(PRUNE_INTERVAL) {
            let age = (RETENTION + MAX_COMMIT_DELAY).as_secs();
            statements.push(format!("DELETE FROM {table} WHERE component={component} AND made < UNIX_TIMESTAMP() - {age} LIMIT {PRUNE_ROWS}").into_bytes());
        }
        statements
    }
}

fn origin(what: &'static str) -> StatementOrigin {
    StatementOrigin::new(what, "the journal".to_owned())
}

#[derive(Default)]
struct KeyEncoder {
    bytes: BytesMut,
    table: Option<u32>,
}

impl KeyEncoder {
    /// Adds the keys that a change removes, keeps or creates.
    fn add_change(&mut self, plan: &TablePlan, op: &RowOp) -> Result<(), Failure> {
        let changes_key = match (&op.before, &op.after) {
            (Some(before), Some(after)) => plan.rules.changes_key(before, after),
            _ => true,
        };
        match &op.before {
            Some(before) if changes_key => self.add(op.table, plan, before, WENT)?,
            Some(before) if op.mode != ApplyMode::Safe => self.add(op.table, plan, before, STAYED)?,
            _ => {}
        }

        // In safe mode the row may not have existed, even if its key stays.
        if let Some(after) = op
            .after
            .as_ref()
            .filter(|_| changes_key || op.mode == ApplyMode::Safe)
        {
            let whole = match &op.before {
                Some(before) => plan.rules.overlay(before, after)?,
                None => after.clone(),
            };
            self.add(op.table, plan, &whole, CAME)?;
        }
        Ok(())
    }

    fn add(&mut self, number: u32, plan: &TablePlan, row: &Row, fate: u8) -> Result<(), Failure> {
        if self.table != Some(number) {
            self.table = Some(number);
            self.bytes.put_u8(TABLE);
            put_field(&mut self.bytes, plan.name.database.as_bytes());
            put_field(&mut self.bytes, plan.name.table.as_bytes());
            self.bytes.put_u32_le(plan.key_plans().count() as u32);
            for column in plan.key_plans() {
                put_field(&mut self.bytes, column.label.as_bytes());
            }
        }

        let mut builder = RowBuilder::new();
        builder.begin(u16::try_from(plan.key_plans().count()).unwrap_or(u16::MAX));
        for column in plan.key_plans() {
            if row.get(column.source).is_absent() {
                let message = format!("{}: column {}: absent", plan.name, column.label);
                return Err(Failure::new(codes::apply::PARTIAL_IMAGE, message));
            }
            builder.push_cell(row.cell(column.source));
        }
        let key = builder.finish().map_err(|e| {
            Failure::new(codes::apply::INTERNAL, format!("{}: a key", plan.name)).with_source(e)
        })?;

        self.bytes.put_u8(fate);
        put_field(&mut self.bytes, key.as_bytes());
        Ok(())
    }
}

fn put_field(bytes: &mut BytesMut, part: &[u8]) {
    // Neither names nor keys have 4 GiB.
    bytes.put_u32_le(u32::try_from(part.len()).unwrap_or(u32::MAX));
    bytes.put_slice(part);
}

/// Reads what one row of the journal lists, in the order in which it was written. Pure.
///
/// # Errors
/// `OMS-SRC-0010` if the bytes are not a journal entry.
pub fn written_keys(mut bytes: Bytes) -> Result<Vec<WrittenKey>, Failure> {
    read(&mut bytes)
        .ok_or_else(|| Failure::new(codes::src::CORRUPT_EVENT, "a row of the journal of written rows"))
}

fn read(bytes: &mut Bytes) -> Option<Vec<WrittenKey>> {
    if bytes.try_get_u8().ok()? != VERSION {
        return None;
    }

    let mut keys = Vec::new();
    let mut table: Option<(TableName, Vec<String>)> = None;
    while !bytes.is_empty() {
        match bytes.get_u8() {
            TABLE => {
                let name = TableName::new(read_string(bytes)?, read_string(bytes)?);
                let count = bytes.try_get_u32_le().ok()?;
                let columns: Option<Vec<String>> = (0..count).map(|_| read_string(bytes)).collect();
                table = Some((name, columns?));
            }
            fate @ (CAME | WENT | STAYED) => {
                let (table, columns) = table.clone()?;
                keys.push(WrittenKey {
                    table,
                    columns,
                    key: Row::from_bytes(read_field(bytes)?).ok()?,
                    fate: match fate {
                        CAME => RowFate::Came,
                        WENT => RowFate::Went,
                        _ => RowFate::Stayed,
                    },
                });
            }
            _ => return None,
        }
    }
    Some(keys)
}

fn read_field(bytes: &mut Bytes) -> Option<Bytes> {
    let length = bytes.try_get_u32_le().ok()? as usize;
    (length <= bytes.len()).then(|| bytes.split_to(length))
}

fn read_string(bytes: &mut Bytes) -> Option<String> {
    String::from_utf8(read_field(bytes)?.to_vec()).ok()
}

/// Refuses tables whose rows could not be identified by their keys.
///
/// # Errors
/// `OMS-APPLY-0014`, naming all of them.
pub(crate) fn check(plans: &TablePlans) -> Result<(), Failure> {
    let problem = |plan: &TablePlan| {
        if plan.key.is_none() {
            return Some(format!(
                "{} has no primary key and no other unique one",
                plan.name
            ));
        }
        let unfit = plan
            .key_plans()
            .find(|column| !(column.from.has_portable_bytes() && column.to.has_portable_bytes()))?;
        Some(format!(
            "{}: its key has column {}, whose values are not the same bytes everywhere",
            plan.name, unfit.label
        ))
    };

    let problems: Vec<String> = plans.iter().filter_map(problem).collect();
    if problems.is_empty() {
        return Ok(());
    }
    let message = format!(
        "what is written in both directions cannot be told apart: {}",
        problems.join("; ")
    );
    Err(Failure::new(codes::apply::CONFLICT, message))
}
