//! Tables are copied by chunks while foreign keys change them without a log. Each group must end equal to the source at its position.

mod keyless_members;
mod long_copy;
mod many_sets;

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use oms_apply::{
    EventFeed, EventSource,
    testing::{MemorySink, MemorySource},
};
use oms_copy::{
    CascadePlanner, ColumnPlace, ImportConfig, ImportEnd, ImportLog, ImportReport, ImportTuning,
    ImportWorkers, Importer, NewColumn,
};
use oms_core::{
    Cascade, CascadeAction, Column, ColumnType, Failure, Key, KeyPart, LogEvent, LoggedDdl, Position, Row,
    RowBuilder, RowChange, TableMap, TableName, TablePair, TableSchema, Value,
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::model::{int, pairs, schema, sink_contents, source_contents, token};

const CASCADE: Option<CascadeAction> = Some(CascadeAction::Cascade);
const SET_NULL: Option<CascadeAction> = Some(CascadeAction::SetNull);
const ADD_COLUMN: &str = "ALTER TABLE middle ADD n INT FIRST";
const COLUMNS: [&str; 3] = ["a", "b", "c"];

/// Names and unique keys. The first key is the primary one.
const TABLES: [(&str, &[&[usize]]); 12] = [
    ("root", &[&[0]]),
    ("middle", &[&[0], &[1, 2]]),
    ("leaf", &[&[0]]),
    ("tree", &[&[0]]),
    ("pair", &[&[0, 1]]),
    ("part", &[&[0, 1, 2]]),
    ("note", &[]),
    ("link", &[]),
    ("owned", &[&[0]]),
    ("remark", &[&[0]]),
    ("visit", &[]),
    ("badge", &[&[0]]),
];
/// The number of the first tables, which have a key and form two sets. Most tests have only these.
const KEYED: usize = 6;
/// The same with the first set's tables without a key.
const WITH_KEYLESS: usize = 8;

/// Child, its columns, parent, and the actions on delete and on update. Each refers to the parent's primary key.
type ForeignKey = (
    usize,
    &'static [usize],
    usize,
    Option<CascadeAction>,
    Option<CascadeAction>,
);

const FOREIGN_KEYS: [ForeignKey; 15] = [
    (1, &[1], 0, CASCADE, CASCADE),
    (2, &[1], 1, CASCADE, CASCADE),
    (2, &[2], 0, SET_NULL, SET_NULL),
    (3, &[1], 3, CASCADE, None),
    (3, &[2], 1, CASCADE, CASCADE),
    (4, &[0], 0, CASCADE, CASCADE),
    (5, &[0, 1], 4, CASCADE, CASCADE),
    (6, &[1], 1, CASCADE, CASCADE),
    (6, &[2], 0, SET_NULL, SET_NULL),
    (7, &[0], 2, CASCADE, CASCADE),
    (7, &[1], 3, SET_NULL, CASCADE),
    (8, &[1], 0, SET_NULL, CASCADE),
    (9, &[1], 8, CASCADE, CASCADE),
    (10, &[1], 9, CASCADE, CASCADE),
    (11, &[1], 8, CASCADE, CASCADE),
];

type ModelRow = [Option<i64>; 3];
type ModelTables = Vec<Vec<ModelRow>>;

fn primary_key(table: usize) -> &'static [usize] {
    TABLES[table].1.first().copied().unwrap_or_default()
}

fn schemas() -> Vec<Arc<TableSchema>> {
    schemas_of(KEYED)
}

fn schemas_of(count: usize) -> Vec<Arc<TableSchema>> {
    let names =
        |columns: &[usize]| -> Vec<String> { columns.iter().map(|c| COLUMNS[*c].to_owned()).collect() };
    let mut all = Vec::new();
    for (number, (name, keys)) in TABLES.into_iter().enumerate().take(count) {
        let column = |at: usize| Column {
            name: COLUMNS[at].into(),
            ty: int(),
            nullable: !primary_key(number).contains(&at),
            generated: None,
            invisible: false,
            declared: Default::default(),
        };
        let part = |column: &usize| KeyPart {
            column: Some(*column),
            prefix: None,
        };
        let key = |at: usize| Key {
            name: format!("key{at}"),
            primary: at == 0,
            parts: keys[at].iter().map(part).collect(),
        };
        let mut table = schema(
            name,
            (0..3).map(column).collect(),
            (0..keys.len()).map(key).collect(),
        );
        for (child, columns, parent, on_delete, on_update) in FOREIGN_KEYS {
            if child == number {
                Arc::make_mut(&mut table).cascades.push(Cascade {
                    name: format!("to{parent}"),
                    columns: names(columns),
                    parent: TableName::new("d", TABLES[parent].0),
                    parent_columns: names(TABLES[parent].1[0]),
                    on_delete,
                    on_update,
                });
            }
        }
        all.push(table);
    }
    all
}

fn values(row: &ModelRow, columns: &[usize]) -> Option<Vec<i64>> {
    columns.iter().map(|column| row[*column]).collect()
}

/// Changes a row without any action.
fn put(rows: &mut Vec<ModelRow>, before: Option<ModelRow>, after: Option<ModelRow>) {
    if let Some(at) = rows.iter().position(|row| Some(*row) == before) {
        rows.remove(at);
    }
    rows.extend(after);
}

/// The rows that remain when one is removed for each of `others`.
fn surplus(rows: &[ModelRow], others: &[ModelRow]) -> Vec<ModelRow> {
    let mut rows = rows.to_vec();
    for other in others {
        put(&mut rows, Some(*other), None);
    }
    rows
}

/// Changes a row as the storage engine does.
fn change(tables: &mut ModelTables, table: usize, before: Option<ModelRow>, after: Option<ModelRow>) {
    put(&mut tables[table], before, after);
    let key = primary_key(table);
    let (old, new) = (
        before.and_then(|r| values(&r, key)),
        after.and_then(|r| values(&r, key)),
    );
    for (child, columns, parent, on_delete, on_update) in FOREIGN_KEYS {
        let action = if after.is_none() { on_delete } else { on_update };
        if parent != table || child >= tables.len() || old.is_none() || old == new || action.is_none() {
            continue;
        }
        while let Some(row) = tables[child]
            .iter()
            .copied()
            .find(|row| values(row, columns) == old)
        {
            let mut changed = row;
            for (at, column) in columns.iter().enumerate() {
                changed[*column] = new.as_ref().filter(|_| action == CASCADE).map(|new| new[at]);
            }
            let stays = after.is_some() || action == SET_NULL;
            change(tables, child, Some(row), stays.then_some(changed));
        }
    }
}

fn obeys_keys(tables: &ModelTables) -> bool {
    let is_unique = TABLES.iter().zip(tables).all(|((_, keys), rows)| {
        keys.iter().all(|key| {
            let mut seen = BTreeSet::new();
            rows.iter()
                .filter_map(|row| values(row, key))
                .all(|key| seen.insert(key))
        })
    });
    is_unique
        && FOREIGN_KEYS.iter().all(|(child, columns, parent, ..)| {
            let parents = tables.get(*parent).into_iter().flatten();
            let parents: BTreeSet<Vec<i64>> =
                parents.filter_map(|r| values(r, TABLES[*parent].1[0])).collect();
            let rows = tables.get(*child).into_iter().flatten();
            let mut children = rows.filter_map(|row| values(row, columns));
            children.all(|key| parents.contains(&key))
        })
}

fn row_change(table: usize, before: Option<ModelRow>, after: Option<ModelRow>) -> RowChange {
    let row = |row: ModelRow| {
        RowBuilder::build(row.into_iter().map(|v| v.map_or(Value::Null, Value::Int))).unwrap()
    };
    RowChange {
        table: table as u32,
        before: before.map(row),
        after: after.map(row),
        cascades: true,
    }
}

struct SeededRandom(u64);

impl SeededRandom {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

/// Writes on few keys, so that they are deleted, come again and move all the time.
struct ModelApplication {
    random: SeededRandom,
    source: MemorySource,
    schemas: Vec<Arc<TableSchema>>,
    tables: ModelTables,
    history: Vec<(Position, Vec<Vec<Row>>)>,
}

impl ModelApplication {
    /// Commits one change and its actions. `only_inserts` fills the tables.
    fn write(&mut self, only_inserts: bool) {
        for _ in 0..20 {
            let table = self.random.below(self.tables.len() as u64) as usize;
            let kind = if only_inserts { 0 } else { self.random.below(8) };
            let rows = &self.tables[table];
            let before = rows.get(self.random.below(rows.len().max(1) as u64) as usize);
            let before = before.copied().filter(|_| kind > 3);
            let (mut after, column) = (before.unwrap_or_default(), self.random.below(3) as usize);
            for (at, value) in after.iter_mut().enumerate() {
                if before.is_none() || at == column {
                    let is_null = !primary_key(table).contains(&at) && self.random.below(5) == 0;
                    *value = (!is_null).then_some(self.random.below(6) as i64);
                }
            }
            let after = (before.is_none() || kind < 7).then_some(after);
            let (mut logged, mut next) = (self.tables.clone(), self.tables.clone());
            put(&mut logged[table], before, after);
            change(&mut next, table, before, after);
            if !obeys_keys(&next) {
                continue;
            }
            let mut changes = vec![row_change(table, before, after)];
            for (table, (old, new)) in logged.iter().zip(&next).enumerate() {
                let (gone, added) = (surplus(old, new).into_iter(), surplus(new, old).into_iter());
                changes.extend(gone.map(|row| row_change(table, Some(row), None)));
                changes.extend(added.map(|row| row_change(table, None, Some(row))));
            }
            assert_eq!(self.source.commit(changes.clone()).len(), changes.len());
            self.tables = next;
            self.history
                .push((self.source.end(), source_contents(&self.schemas, &self.source)));
            return;
        }
    }
}

/// The source's log with only the first change of each transaction: the others are its actions.
#[derive(Debug)]
struct LogWithoutActions {
    source: MemorySource,
    start: Position,
    /// The time that each read takes. A slow log is read in many segments and snapshots.
    delay: Duration,
    may_lag: bool,
    /// The position of [`ADD_COLUMN`].
    added_at: Mutex<Option<Position>>,
    /// The table whose rows have one more column from then on.
    widened: &'static str,
    warnings: Mutex<Vec<String>>,
    schemas: Vec<Arc<TableSchema>>,
    transactions_read: Arc<AtomicU64>,
}

impl LogWithoutActions {
    /// The log from now on.
    fn new(source: MemorySource, schemas: &[Arc<TableSchema>]) -> Self {
        Self {
            start: source.end(),
            source,
            delay: Duration::ZERO,
            may_lag: false,
            added_at: Mutex::default(),
            widened: "middle",
            warnings: Mutex::default(),
            schemas: schemas.to_vec(),
            transactions_read: Arc::default(),
        }
    }
}

fn altered_table(ddl: &LoggedDdl) -> Option<&str> {
    ddl.statement.strip_prefix("ALTER TABLE ")?.split(' ').next()
}

struct FeedWithoutActions {
    feed: Box<dyn EventFeed>,
    tables: Arc<TableMap>,
    delay: Duration,
    is_first: bool,
    is_after_add: bool,
    widened: &'static str,
    schemas: Vec<Arc<TableSchema>>,
    transactions_read: Arc<AtomicU64>,
}

#[async_trait]
impl ImportLog for LogWithoutActions {
    fn start(&self) -> Position {
        self.start.clone()
    }

    fn is_same_product(&self) -> bool {
        true
    }

    async fn open(&self, tables: Arc<TableMap>, from: &Position) -> Result<Box<dyn EventFeed>, Failure> {
        let added_at = self.added_at.lock().unwrap().clone();
        Ok(Box::new(FeedWithoutActions {
            feed: EventSource::open(&self.source, from).await?,
            tables,
            delay: self.delay,
            is_first: false,
            widened: self.widened,
            schemas: self.schemas.clone(),
            transactions_read: self.transactions_read.clone(),
            is_after_add: added_at.is_some_and(|at| at <= *from),
        }))
    }

    fn added_columns(&self, ddl: &LoggedDdl) -> Option<Vec<NewColumn>> {
        if ddl.statement != ADD_COLUMN {
            return ddl.statement.starts_with("CREATE INDEX").then(Vec::new);
        }
        Some(vec![NewColumn {
            table: TableName::new("d", "middle"),
            name: "n".into(),
            place: ColumnPlace::First,
        }])
    }

    fn changed_tables(&self, ddl: &LoggedDdl, _: &TableMap) -> Vec<TableName> {
        Vec::from_iter(altered_table(ddl).map(|table| TableName::new("d", table)))
    }

    fn may_lag(&self) -> bool {
        self.may_lag
    }

    fn warn(&self, text: String) {
        self.warnings.lock().unwrap().push(text);
    }
}

#[async_trait]
impl EventFeed for FeedWithoutActions {
    async fn next(&mut self, _: usize) -> Result<Option<Vec<LogEvent>>, Failure> {
        sleep(self.delay).await;
        let mut shown = Vec::new();
        while shown.is_empty() {
            for event in self.feed.next(1).await?.unwrap() {
                let is_first = std::mem::replace(&mut self.is_first, matches!(event, LogEvent::Begin { .. }));
                match event {
                    LogEvent::Row(mut change) => {
                        let name = self.schemas[change.table as usize].name.clone();
                        let Some(table) = self.tables.find(&name).filter(|_| is_first) else {
                            continue;
                        };
                        for row in change.before.iter_mut().chain(&mut change.after) {
                            if self.is_after_add && name.table == self.widened {
                                let values = [Value::Int(-1), row.get(0), row.get(1), row.get(2)];
                                *row = RowBuilder::build(values.into_iter()).unwrap();
                            }
                            if row.iter().count() != self.tables.get(table).unwrap().columns.len() {
                                let code = oms_core::codes::schema::DEFINITION_DIFFERS;
                                return Err(Failure::new(code, "other columns").about_table(&name));
                            }
                        }
                        shown.push(LogEvent::Row(RowChange { table, ..change }));
                    }
                    LogEvent::Ddl(mut ddl) => {
                        let altered =
                            altered_table(&ddl).map(|table| TableName::new("d", table.to_lowercase()));
                        ddl.context.unrelated = altered.is_some_and(|name| self.tables.find(&name).is_none());
                        self.is_after_add |= ddl.statement == ADD_COLUMN;
                        shown.push(LogEvent::Ddl(ddl));
                    }
                    commit @ LogEvent::Commit { .. } => {
                        self.transactions_read.fetch_add(1, Ordering::Relaxed);
                        shown.push(commit);
                    }
                    other => shown.push(other),
                }
            }
        }
        Ok(Some(shown))
    }
}

struct CopyFixture {
    application: ModelApplication,
    sink: MemorySink,
    log: Arc<LogWithoutActions>,
}

impl CopyFixture {
    fn new(seed: u64) -> Self {
        Self::with_tables(seed, KEYED)
    }

    fn with_tables(seed: u64, count: usize) -> Self {
        let schemas = schemas_of(count);
        let source = MemorySource::new(schemas.iter().cloned());
        let mut application = ModelApplication {
            random: SeededRandom(seed),
            source: source.clone(),
            schemas: schemas.clone(),
            tables: vec![Vec::new(); count],
            history: Vec::new(),
        };
        for _ in 0..60 {
            application.write(true);
        }
        let log = LogWithoutActions {
            delay: Duration::from_secs(seed % 3 * 2),
            ..LogWithoutActions::new(source, &schemas)
        };
        Self {
            application,
            sink: MemorySink::new(schemas, seed, 300),
            log: Arc::new(log),
        }
    }
}

/// Imports under a new owner each time that one is killed. Gives the report, and the rows that all owners have copied.
async fn import(sink: &MemorySink, log: &Arc<LogWithoutActions>, lives: &[Duration]) -> (ImportReport, u64) {
    Box::pin(import_at_rate(sink, log, lives, None)).await
}

async fn import_at_rate(
    sink: &MemorySink,
    log: &Arc<LogWithoutActions>,
    lives: &[Duration],
    rows_per_second: Option<u64>,
) -> (ImportReport, u64) {
    let config = ImportConfig {
        tuning: ImportTuning {
            workers: ImportWorkers::Fixed(3),
            rows_per_second,
            ..ImportTuning::default()
        },
        chunk_rows: 2,
        batch_bytes: 60,
        ..ImportConfig::default()
    };
    let (mut copied, cancel) = (0, CancellationToken::new());
    for (epoch, life) in (1..).zip(lives.iter().copied().chain([Duration::from_secs(86_400)])) {
        let (source, sink) = (Arc::new(log.source.clone()), Arc::new(sink.clone()));
        let tables = pairs(&log.schemas);
        let log: Arc<dyn ImportLog> = log.clone();
        let importer = Importer::new(source, sink, token("full-import", epoch), tables, config.clone());
        let importer = importer.with_log(Some(log));
        let end = timeout(life, Box::pin(importer.run(&cancel))).await;
        copied += importer.counters().read().rows;
        if let Ok(end) = end
            && let ImportEnd::Finished(report) = end.unwrap()
        {
            return (report, copied);
        }
    }
    panic!("the import does not end");
}

fn assert_exact(world: &CopyFixture, report: &ImportReport, seed: u64) {
    assert!(report.is_complete(), "seed {seed}: {report:?}");
    let copy = sink_contents(&world.application.schemas, &world.sink);
    // The first table is only a parent, which the replay makes right.
    for (number, table) in report.tables.iter().enumerate().skip(1) {
        let mut history = world.application.history.iter();
        let then = history.rfind(|(position, _)| Some(position) <= table.snapshot.as_ref());
        assert_eq!(
            copy[number],
            then.unwrap().1[number],
            "seed {seed}: {}",
            table.table
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_copied_by_chunks_equals_the_source_at_its_position() {
    for seed in 0..150 {
        let mut world = CopyFixture::new(seed);
        let (application, log) = (&mut world.application, &world.log);
        // Kills among the chunks, and during the refresh.
        let lives =
            [30, 30, 60, 40_000, 90_000].map(|most| Duration::from_millis(application.random.below(most)));
        let writing = async {
            for turn in 0..90 {
                if seed % 4 == 3 && turn == seed % 70 {
                    let mut middle = TableSchema::clone(&application.schemas[1]);
                    let column = Column {
                        name: "n".into(),
                        ..middle.columns[2].clone()
                    };
                    middle.columns.insert(0, column);
                    application.source.declare(middle);
                    application.source.ddl("d", ADD_COLUMN);
                    *log.added_at.lock().unwrap() = Some(application.source.end());
                }
                application.write(false);
                let most = if turn < 60 { 3 } else { 20_000 };
                sleep(Duration::from_millis(application.random.below(most))).await;
            }
        };
        let ((report, copied), ()) = tokio::join!(import(&world.sink, &world.log, &lives), writing);
        assert_exact(&world, &report, seed);
        assert!(
            copied <= report.tables.iter().map(|t| t.rows).sum::<u64>(),
            "seed {seed}: a chunk was copied again"
        );
        assert_eq!(*world.log.warnings.lock().unwrap(), Vec::<String>::new());
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_index_keeps_the_chunks() {
    let mut world = CopyFixture::new(0);
    world.application.source.ddl("d", "CREATE INDEX i ON root (b)");
    world.application.write(false);
    let (report, _) = import(&world.sink, &world.log, &[]).await;
    assert_exact(&world, &report, 0);
    assert_eq!(*world.log.warnings.lock().unwrap(), Vec::<String>::new());
}

#[test]
fn a_group_needs_one_snapshot_if_a_changed_row_could_not_be_found() {
    let reason = |edit: fn(&mut TableSchema)| {
        let mut schemas = schemas();
        edit(Arc::make_mut(&mut schemas[2]));
        CascadePlanner::new(&pairs(&schemas)).snapshot_reason(&[1, 2, 3], true)
    };
    assert_eq!(reason(|_| {}), None);
    assert_eq!(reason(|leaf| leaf.keys.clear()), None);
    let mut keyless = schemas_of(WITH_KEYLESS);
    Arc::make_mut(&mut keyless[1]).keys.clear();
    let of_group = |group: &[usize]| {
        CascadePlanner::new(&pairs(&keyless))
            .snapshot_reason(group, true)
            .unwrap()
    };
    assert!(of_group(&[1, 2, 3]).contains("has no key and is a parent"));
    assert!(of_group(&[6]).ends_with("has no key"));
    let unique = reason(|leaf| {
        let mut key = leaf.keys[0].clone();
        (key.primary, key.parts[0].column) = (false, Some(2));
        leaf.keys.push(key);
    });
    assert!(unique.unwrap().contains("SET NULL"));
    let unselected = reason(|leaf| leaf.cascades[1].parent = TableName::new("d", "other"));
    assert!(unselected.unwrap().contains("is not copied with it"));
    let shared = reason(|leaf| leaf.cascades[0].parent_columns = vec!["c".into()]);
    assert!(shared.unwrap().contains("not unique"));
}

/// A parent and a child whose keys are texts of this collation.
fn text_schemas(collation: &str) -> Vec<Arc<TableSchema>> {
    let mut tables = schemas();
    tables.truncate(2);
    for (table, at) in [(0, 0), (1, 1)] {
        Arc::make_mut(&mut tables[table]).columns[at].ty = ColumnType::VarChar {
            length: 36,
            charset: "utf8mb4".into(),
            collation: collation.into(),
        };
    }
    tables
}

#[tokio::test(start_paused = true)]
async fn text_keys_of_another_collation_are_copied_by_chunks_while_they_are_ascii() {
    for (last, warnings) in [("uuid-z", 0), ("uuid-é", 1)] {
        let (ours, theirs) = (
            text_schemas("utf8mb4_0900_ai_ci"),
            text_schemas("utf8mb4_general_ci"),
        );
        let source = MemorySource::new(ours.iter().cloned());
        for (id, parent) in (0..).zip(["uuid-a", "uuid-b", "uuid-c", "uuid-d", last]) {
            let (id, parent) = (Value::Int(id), Value::Text(parent.as_bytes()));
            for (table, values) in [(0, [parent, id, id]), (1, [id, parent, id])] {
                source.commit(vec![RowChange {
                    table,
                    before: None,
                    after: Some(RowBuilder::build(values.into_iter()).unwrap()),
                    cascades: false,
                }]);
            }
        }
        let log = Arc::new(LogWithoutActions::new(source.clone(), &ours));
        let sink = MemorySink::new(theirs.iter().cloned(), 0, 300);
        let pair = |at: usize| TablePair::by_name(ours[at].clone(), theirs[at].clone()).unwrap();
        let config = ImportConfig {
            chunk_rows: 2,
            ..ImportConfig::default()
        };
        let shared: Arc<dyn ImportLog> = log.clone();
        let importer = Importer::new(
            Arc::new(source.clone()),
            Arc::new(sink.clone()),
            token("full-import", 1),
            Arc::new(vec![pair(0), pair(1)]),
            config,
        );
        let (importer, cancel) = (importer.with_log(Some(shared)), CancellationToken::new());
        let ImportEnd::Finished(report) = Box::pin(importer.run(&cancel)).await.unwrap() else {
            panic!("the import was cancelled");
        };
        assert!(report.is_complete(), "{report:?}");
        assert_eq!(report.tables[1].snapshot, Some(source.end()));
        assert_eq!(sink_contents(&theirs, &sink)[1].len(), 5);
        let logged = log.warnings.lock().unwrap();
        assert_eq!(logged.len(), warnings, "{logged:?}");
        assert!(logged.iter().all(|warning| warning.contains("OMS-IMPORT-0006")));
    }
}
