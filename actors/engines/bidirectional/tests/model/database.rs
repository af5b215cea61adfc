//! A database with unique keys, a cascading foreign key and a log. Every table has three integer columns.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{
    Applier, ErrorCode, Failure, LaneState, LogEvent, LostRow, Row, RowBuilder, RowChange, RowOp, SiteWriter,
    TableName, TableSchema, Value, codes,
};
use oms_schema::TableDefinition;
use parking_lot::{Mutex, MutexGuard};

pub(crate) const ITEMS: u32 = 0;
pub(crate) const MARKS: u32 = 1;
pub(crate) const COUNTS: u32 = 2;
pub(crate) const USERS: u32 = 3;
pub(crate) const POSTS: u32 = 4;

pub(crate) static SCHEMAS: LazyLock<Vec<Arc<TableSchema>>> = LazyLock::new(|| {
    let parent = ", CONSTRAINT `f` FOREIGN KEY (`n`) REFERENCES users (`id`) ON DELETE CASCADE";
    let tables = [
        ("items", ""),
        ("marks", ""),
        ("counts", ""),
        ("users", ", UNIQUE KEY `u` (`n`)"),
        ("posts", parent),
    ];
    let schema = |(name, more)| {
        let sql = format!(
            "CREATE TABLE {name} (`id` bigint NOT NULL, `n` bigint, `v` bigint, PRIMARY KEY (`id`){more})"
        );
        Arc::new(
            TableDefinition::parse(&sql)
                .unwrap()
                .to_schema(TableName::new("d", name), &str::to_owned)
                .unwrap(),
        )
    };
    tables.map(schema).into()
});

/// `id`, `n` and `v`.
pub(crate) type Values = [i64; 3];

fn row(values: &Values) -> Row {
    RowBuilder::build(values.iter().map(|n| Value::Int(*n))).unwrap()
}

pub(crate) fn values(row: &Row) -> Values {
    [0, 1, 2].map(|at| match row.get(at) {
        Value::Int(n) => n,
        other => panic!("{other:?}"),
    })
}

/// By table and id.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Rows(pub(crate) BTreeMap<(u32, i64), Values>);

impl Rows {
    pub(crate) fn of(&self, table: u32) -> impl Iterator<Item = &Values> {
        self.0.range((table, 0)..(table + 1, 0)).map(|(_, row)| row)
    }

    fn duplicate(&self, table: u32, new: &Values) -> Option<&Values> {
        self.0
            .get(&(table, new[0]))
            .or_else(|| self.of(table).find(|row| table == USERS && row[1] == new[1]))
    }

    fn change(&mut self, table: u32, before: Option<Values>, after: Option<Values>) -> Result<(), Failure> {
        if before.is_some_and(|old| self.0.remove(&(table, old[0])).is_none()) {
            return Err(Failure::new(codes::apply::ROW_MISSING, "missing"));
        }
        if after.is_some_and(|new| self.duplicate(table, &new).is_some()) {
            return Err(Failure::new(codes::apply::ROW_EXISTS, "duplicate"));
        }
        self.0.extend(after.map(|new| ((table, new[0]), new)));
        Ok(())
    }
}

#[derive(Clone, Default)]
pub(crate) struct Database {
    pub(crate) rows: Rows,
    pub(crate) conflicts: Vec<LostRow>,
    pub(crate) state: Bytes,
    /// Each transaction's time and events.
    pub(crate) log: Vec<(i64, Vec<LogEvent>)>,
    /// The lengths of the log at which new files began.
    rotations: Vec<usize>,
}

impl Database {
    pub(crate) fn rotate(&mut self) {
        self.rotations.push(self.log.len());
    }

    /// The number of the file in which so many transactions end.
    pub(super) fn file_at(&self, transactions: usize) -> usize {
        1 + self.rotations.iter().filter(|at| **at < transactions).count()
    }
}

#[derive(Clone)]
pub(crate) struct Site {
    pub(crate) id: usize,
    database: Arc<Mutex<Database>>,
}

impl Site {
    pub(crate) fn new(id: usize) -> Self {
        Self {
            id,
            database: Arc::default(),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Database> {
        self.database.lock()
    }

    pub(crate) fn get(&self, table: u32, id: i64) -> Option<Values> {
        self.lock().rows.0.get(&(table, id)).copied()
    }

    /// An application's transaction, which sets or deletes rows. Returns whether the constraints accept it.
    pub(crate) fn write(&self, time: i64, writes: &[(u32, i64, Option<[i64; 2]>)]) -> bool {
        let mut database = self.lock();
        let (mut rows, mut events) = (database.rows.clone(), Vec::new());
        for &(table, id, new) in writes {
            let (before, after) = (rows.0.get(&(table, id)).copied(), new.map(|[n, v]| [id, n, v]));
            let lacks_parent =
                table == POSTS && after.is_some_and(|post| !rows.0.contains_key(&(USERS, post[1])));
            if before == after || lacks_parent || rows.change(table, before, after).is_err() {
                return false;
            }
            if table == USERS && after.is_none() {
                rows.0.retain(|(table, _), row| *table != POSTS || row[1] != id);
            }
            events.push(LogEvent::Row(RowChange {
                table,
                before: before.as_ref().map(row),
                after: after.as_ref().map(row),
                cascades: true,
            }));
        }
        database.rows = rows;
        database.log.push((time, events));
        true
    }
}

/// Works on a copy, because nothing else runs during a link's transaction.
pub(super) struct Writer {
    site: Site,
    open: Database,
    notes: Vec<LogEvent>,
}

impl Writer {
    pub(super) fn new(site: Site) -> Self {
        Self {
            site,
            open: Database::default(),
            notes: Vec::new(),
        }
    }
}

#[async_trait]
impl Applier for Writer {
    async fn begin(&mut self) -> Result<(), Failure> {
        let database = self.site.lock();
        self.open = Database {
            rows: database.rows.clone(),
            state: database.state.clone(),
            ..Database::default()
        };
        Ok(())
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        ops.iter().try_for_each(|op| {
            self.open.rows.change(
                op.table,
                op.before.as_ref().map(values),
                op.after.as_ref().map(values),
            )
        })
    }

    async fn try_write(
        &mut self,
        ops: &[RowOp],
        _: fn(ErrorCode) -> bool,
    ) -> Result<Option<Failure>, Failure> {
        let before = self.open.rows.clone();
        Ok(self.write(ops).await.err().inspect(|_| self.open.rows = before))
    }

    async fn commit(&mut self, _: &LaneState) -> Result<(), Failure> {
        let (mut database, open) = (self.site.lock(), std::mem::take(&mut self.open));
        (database.rows, database.state) = (open.rows, open.state);
        database.conflicts.extend(open.conflicts);
        if !self.notes.is_empty() {
            database.log.push((0, std::mem::take(&mut self.notes)));
        }
        Ok(())
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.notes.clear();
        Ok(())
    }
}

#[async_trait]
impl SiteWriter for Writer {
    async fn lock_state(&mut self) -> Result<Bytes, Failure> {
        Ok(self.open.state.clone())
    }

    async fn save_state(&mut self, state: &[u8]) -> Result<(), Failure> {
        self.open.state = Bytes::copy_from_slice(state);
        self.publish(state).await
    }

    async fn publish(&mut self, note: &[u8]) -> Result<(), Failure> {
        self.notes.push(LogEvent::Note(Bytes::copy_from_slice(note)));
        Ok(())
    }

    async fn lock_rows(
        &mut self,
        table: u32,
        columns: &[usize],
        images: &[Row],
        limit: usize,
    ) -> Result<Vec<Row>, Failure> {
        let matches = |row: &&Values| {
            images
                .iter()
                .any(|image| columns.iter().all(|at| image.get(*at) == Value::Int(row[*at])))
        };
        Ok(self
            .open
            .rows
            .of(table)
            .filter(matches)
            .take(limit)
            .map(row)
            .collect())
    }

    async fn lock_duplicate(&mut self, table: u32, new: &Row) -> Result<Option<Row>, Failure> {
        Ok(self.open.rows.duplicate(table, &values(new)).map(row))
    }

    async fn record(&mut self, rows: &[LostRow]) -> Result<(), Failure> {
        self.open.conflicts.extend_from_slice(rows);
        Ok(())
    }
}
