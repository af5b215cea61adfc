//! Two databases with logs that omit the actions of foreign keys, and an applier between them.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use oms_core::{
    Capture, CapturedRecord, Cascade, CascadeAction, DdlContext, Failure, LogDecoder, LogEvent, LoggedDdl,
    Position, RecordFlags, Row, RowChange, SnapshotReader, Source, SourceExtensions, TableMap, TableName,
    TablePair, TableSchema, Value, codes,
    testing::{TableShape, numbered_position},
};
use oms_verify::{
    ChangeLogs, IndirectTracking, Side,
    testing::{MemoryDatabases, MemoryTable},
};

pub(super) const TOP: usize = 0;
pub(super) const MIDDLE: usize = 1;
pub(super) const LEAF: usize = 2;
pub(super) const NOTE: usize = 3;
const TREE: usize = 4;
pub(super) const JOURNAL: usize = 5;

/// Each table's name, its parent, and what a deleted parent does.
pub(super) const TABLES: [(&str, Option<(usize, CascadeAction)>); 6] = [
    ("top", None),
    ("middle", Some((TOP, CascadeAction::Cascade))),
    ("leaf", Some((MIDDLE, CascadeAction::Cascade))),
    ("note", Some((MIDDLE, CascadeAction::SetNull))),
    ("tree", Some((TREE, CascadeAction::Cascade))),
    ("journal", None),
];

pub(super) fn name(table: usize) -> TableName {
    TableName::new("model", TABLES[table].0)
}

fn schema(table: usize) -> Arc<TableSchema> {
    let shape = match table {
        JOURNAL => TableShape::Keyless,
        _ => TableShape::Keyed,
    };
    let mut schema = TableSchema::clone(&shape.schema(name(table)));
    schema.columns[1].ty = schema.columns[0].ty.clone();
    schema
        .cascades
        .extend(TABLES[table].1.map(|(parent, action)| Cascade {
            name: "parent".to_owned(),
            columns: vec!["u".to_owned()],
            parent: name(parent),
            parent_columns: Vec::new(),
            on_delete: Some(action),
            on_update: None,
        }));
    Arc::new(schema)
}

pub(super) fn id(row: &Row) -> i64 {
    match row.get(0) {
        Value::Int(id) => id,
        other => panic!("{other:?} is no id"),
    }
}

/// A transaction has one change, whose `table` is an index into [`TABLES`]. One without rows stands for DDL.
type LogEntries = Arc<Mutex<Vec<RowChange>>>;

#[derive(Clone)]
struct FakeLog {
    side: Side,
    world: MemoryDatabases,
    entries: LogEntries,
}

impl fmt::Debug for FakeLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.side)
    }
}

impl FakeLog {
    fn end(&self) -> Position {
        numbered_position(self.entries.lock().unwrap().len() as u64)
    }
}

fn offset(position: &Position) -> u64 {
    match position {
        Position::Binlog(at) => at.offset,
        other => panic!("{other} is not of the model"),
    }
}

#[async_trait]
impl Source for FakeLog {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        let table = |wanted: &TableName| (0..TABLES.len()).find(|t| name(*t) == *wanted).unwrap();
        Ok(names
            .iter()
            .map(|n| TableSchema::clone(&schema(table(n))))
            .collect())
    }

    async fn logs_cascades(&self) -> Result<bool, Failure> {
        Ok(false)
    }

    async fn current_position(&self) -> Result<Position, Failure> {
        Ok(self.end())
    }

    async fn check_position(&self, _: &Position) -> Result<(), Failure> {
        Ok(())
    }

    async fn open_capture(&self, from: &Position) -> Result<Box<dyn Capture>, Failure> {
        Ok(Box::new(FakeCapture(offset(from))))
    }

    fn decoder(&self, tables: Arc<TableMap>, _: &Position) -> Result<Box<dyn LogDecoder>, Failure> {
        Ok(Box::new(FakeDecoder(self.entries.clone(), tables)))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        Ok(self.world.snapshot(self.side, self.end()))
    }

    fn extensions(&self) -> SourceExtensions<'_> {
        SourceExtensions::default()
    }
}

/// A record is only its position.
struct FakeCapture(u64);

#[async_trait]
impl Capture for FakeCapture {
    async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        self.0 += 1;
        Ok(CapturedRecord {
            flags: RecordFlags::TXN_FIRST | RecordFlags::TXN_LAST,
            source_time_us: 0,
            position: Some(numbered_position(self.0)),
            payload: bytes::Bytes::new(),
        })
    }

    async fn acknowledge(&mut self, _: &Position) -> Result<(), Failure> {
        Ok(())
    }
}

struct FakeDecoder(LogEntries, Arc<TableMap>);

impl LogDecoder for FakeDecoder {
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let position = record.position.clone().unwrap();
        let change = self.0.lock().unwrap()[offset(&position) as usize - 1].clone();
        let changed = name(change.table as usize);
        let Some(table) = self.1.find(&changed) else {
            return Ok(());
        };
        if change.before.is_none() && change.after.is_none() && !change.cascades {
            out.push(LogEvent::Ddl(Box::new(LoggedDdl {
                database: changed.database,
                statement: format!("ALTER TABLE {} FORCE", changed.table),
                position,
                source_time_us: 0,
                context: DdlContext {
                    exact: true,
                    ..DdlContext::default()
                },
            })));
            return Ok(());
        }
        out.extend([
            LogEvent::Begin { id: None },
            LogEvent::Row(RowChange { table, ..change }),
            LogEvent::Commit {
                position,
                source_time_us: 0,
            },
        ]);
        Ok(())
    }
}

pub(super) struct ReplicationModel {
    pub(super) world: MemoryDatabases,
    source: FakeLog,
    destination: FakeLog,
    /// The source's transactions that are not applied, each with the changes that its actions made.
    backlog: VecDeque<Vec<RowChange>>,
    applied: u64,
}

impl ReplicationModel {
    pub(super) fn new() -> Self {
        let tables = (0..TABLES.len()).map(|t| (MemoryTable::new(schema(t)), MemoryTable::new(schema(t))));
        let world = MemoryDatabases::new(tables.collect());
        let log = |side| FakeLog {
            side,
            world: world.clone(),
            entries: LogEntries::default(),
        };
        let (source, destination) = (log(Side::Source), log(Side::Destination));
        Self {
            world,
            source,
            destination,
            backlog: VecDeque::new(),
            applied: 0,
        }
    }

    pub(super) fn pairs() -> Vec<TablePair> {
        let pair = |table| TablePair::by_name(schema(table), schema(table)).unwrap();
        (0..TABLES.len()).map(pair).collect()
    }

    pub(super) fn logs(&self) -> ChangeLogs {
        ChangeLogs {
            source: Arc::new(self.source.clone()),
            destination: Arc::new(self.destination.clone()),
            polled: [false, false],
            ddl_targets: Arc::new(|_, _, tables| vec![false; tables.len()]),
            open_polled: Arc::new(|_, _, _| Err(Failure::new(codes::api::INTERNAL, "no side is polled"))),
            indirect: IndirectTracking {
                same_collations: true,
                sums_keyless: true,
            },
            folds_names: false,
            traits: BTreeMap::new(),
        }
    }

    pub(super) fn applied(&self) -> Position {
        numbered_position(self.applied)
    }

    pub(super) fn rows(&self, side: Side, table: usize) -> Vec<Row> {
        let mut rows = Vec::new();
        self.world
            .change(side, &name(table), |stored| rows.extend(stored.rows().cloned()));
        rows
    }

    /// Replaces the row with the key of `old` or `new`; without a key, a row like `old`. Logs nothing.
    fn change(&self, side: Side, table: usize, old: Option<Row>, new: Option<Row>) -> RowChange {
        let is_meant = |row: &Row| match table {
            JOURNAL => old.as_ref() == Some(row),
            _ => old.as_ref().or(new.as_ref()).map(id) == Some(id(row)),
        };
        let before = self.rows(side, table).into_iter().find(is_meant);
        self.world.change(side, &name(table), |stored| {
            if let Some(row) = &before {
                stored.remove(row);
            }
            if let Some(row) = &new {
                stored.put(row.clone());
            }
        });
        RowChange {
            table: table as u32,
            before,
            after: new,
            cascades: false,
        }
    }

    /// A transaction at the source, with the actions of its foreign keys.
    pub(super) fn write(&mut self, table: usize, old: Option<Row>, new: Option<Row>) {
        let mut changes = vec![self.change(Side::Source, table, old, new)];
        self.source.entries.lock().unwrap().push(RowChange {
            cascades: true,
            ..changes[0].clone()
        });
        let mut at = 0;
        while let Some(change) = changes.get(at).cloned() {
            at += 1;
            let (Some(deleted), None) = (&change.before, &change.after) else {
                continue;
            };
            for (child, (_, key)) in TABLES.iter().enumerate() {
                let Some((_, action)) = key.filter(|(parent, _)| *parent == change.table as usize) else {
                    continue;
                };
                for row in self.rows(Side::Source, child) {
                    if row.cell(1) == deleted.cell(0) {
                        let kept = action == CascadeAction::SetNull;
                        let new = kept.then(|| TableShape::row(id(&row), None, None));
                        changes.push(self.change(Side::Source, child, Some(row), new));
                    }
                }
            }
        }
        self.backlog.push_back(changes);
    }

    /// A logged write at the destination. With `cascades` its foreign keys were in effect.
    pub(super) fn write_there(&self, table: usize, old: Option<Row>, new: Option<Row>, cascades: bool) {
        let change = self.change(Side::Destination, table, old, new);
        if change.before.is_some() || change.after.is_some() {
            let mut entries = self.destination.entries.lock().unwrap();
            entries.push(RowChange { cascades, ..change });
        }
    }

    /// DDL at the destination, which also writes this row without logging it.
    pub(super) fn alter_there(&self, table: usize, unlogged: Option<Row>) {
        self.change(Side::Destination, table, None, unlogged);
        let statement = RowChange {
            table: table as u32,
            before: None,
            after: None,
            cascades: false,
        };
        self.destination.entries.lock().unwrap().push(statement);
    }

    /// Applies some transactions, but for the changes of tables for which `loses` says so.
    pub(super) fn apply(&mut self, transactions: usize, mut loses: impl FnMut(usize) -> bool) {
        for _ in 0..transactions {
            let Some(changes) = self.backlog.pop_front() else {
                return;
            };
            self.applied += 1;
            for change in changes {
                if !loses(change.table as usize) {
                    self.write_there(change.table as usize, change.before, change.after, false);
                }
            }
        }
    }
}
