//! Tests that DDL replication reaches the same destination wherever a statement is interrupted.
#![allow(clippy::unwrap_used, reason = "tests")]

mod cost;
mod in_group;
mod taken_names;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use async_trait::async_trait;
use oms_apply::{AfterDdl, EventFeed, EventSource};
use oms_connector::{DdlPorts, SchemaReader, SourceDefinitions, SourceFacts, ZoneFacts};
use oms_core::{
    Applier, ApplyCheckpoint, BinlogPosition, ChunkReceipt, ChunkWriter, Claim, ClaimNumber, ClaimToken,
    ComponentId, ContinuityProof, DdlContext, DdlExecutor, Failure, GtidState, LaneId, LaneState, LogEvent,
    LoggedDdl, Position, Record, RecordWriter, Sink, SinkOptions, SnapshotReader, TableName, TableSchema,
    Watermark, codes, testing::MemoryRecords,
};
use oms_schema::{
    ConvertOptions, DatabaseDefinition, DdlStatement, DestinationTraits, Flavor, NameMapping, SchemaTracker,
    SourceTraits, StatementContext, TableDefinition, TrackerRules,
};
use oms_transform::TableTransforms;
use parking_lot::Mutex;

use super::{DdlDecision, DdlReplicator, DdlReplicatorDeps, EntryState, FollowedSelection, GroupLink};
use crate::{ComponentLog, SystemClock};

const VERSION: u32 = 101_106;

pub(super) fn at(offset: u64) -> Position {
    Position::from(BinlogPosition {
        server: "s".into(),
        file: "b.000001".into(),
        offset,
        gtid: GtidState::None,
        proof: ContinuityProof::default(),
    })
}

fn collations() -> BTreeMap<String, String> {
    BTreeMap::from([("utf8mb4".to_owned(), "utf8mb4_general_ci".to_owned())])
}

pub(super) fn database(name: &str, tables: &[&str]) -> SchemaTracker {
    let mut tracker = SchemaTracker::new(TrackerRules::new(Flavor::MariaDb, VERSION, collations()));
    let shown = format!("CREATE DATABASE `{name}` /*!40100 DEFAULT CHARACTER SET utf8mb4 */");
    tracker.load_database(&DatabaseDefinition::parse(&shown).unwrap());
    let context = StatementContext::new(Flavor::MariaDb, VERSION).in_database(name);
    for table in tables {
        let statement = DdlStatement::parse(table, &context).unwrap();
        tracker.apply(&statement, &context).unwrap();
    }
    tracker
}

/// Both ends and everything durable. The chosen call fails once, before or after its effect.
struct FakeDatabases {
    source: Mutex<SchemaTracker>,
    destination: Mutex<SchemaTracker>,
    /// The destination's tables that have rows.
    filled: Mutex<BTreeSet<TableName>>,
    executed: Mutex<Vec<String>>,
    records: MemoryRecords,
    /// Calls until the interruption, and whether it comes after the effect.
    fault: Mutex<Option<(u64, bool)>>,
    refuse: Mutex<Option<String>>,
    decisions: Mutex<Vec<DdlDecision>>,
    joined: Mutex<BTreeMap<TableName, Position>>,
    /// Tables whose definitions were read at the destination.
    read: Mutex<Vec<String>>,
    /// The number of times that the definitions of all tables were stored.
    snapshots: Mutex<usize>,
    group: Mutex<Option<Arc<GroupLink>>>,
    /// The checkpoint of every other link to the destination.
    applied: Mutex<Option<ApplyCheckpoint>>,
    log: Vec<(u64, &'static str)>,
    read_at: u64,
}

impl std::fmt::Debug for FakeDatabases {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("World")
    }
}

fn component() -> ComponentId {
    "p_1.incr-sync".parse().unwrap()
}

impl FakeDatabases {
    fn new(log: Vec<(u64, &'static str)>) -> Arc<Self> {
        let tables = [
            "CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(20), KEY kv (v))",
            "CREATE TABLE b (id INT PRIMARY KEY)",
        ];
        Arc::new(Self {
            source: Mutex::new(database("d", &tables)),
            destination: Mutex::new(database("d", &tables)),
            filled: Mutex::default(),
            executed: Mutex::default(),
            records: MemoryRecords::default(),
            fault: Mutex::default(),
            refuse: Mutex::default(),
            decisions: Mutex::default(),
            joined: Mutex::default(),
            read: Mutex::default(),
            snapshots: Mutex::default(),
            group: Mutex::default(),
            applied: Mutex::default(),
            log,
            read_at: 10,
        })
    }

    /// Whether this call is the interrupted one: `Some(true)` after its effect.
    fn count(&self) -> Option<bool> {
        let mut fault = self.fault.lock();
        match &mut *fault {
            Some((0, after_effect)) => {
                let after_effect = *after_effect;
                *fault = None;
                Some(after_effect)
            }
            Some((left, _)) => {
                *left -= 1;
                None
            }
            None => None,
        }
    }

    async fn open(self: &Arc<Self>) -> Result<DdlReplicator, Failure> {
        let claim: Arc<dyn Claim> = Arc::new(FakeClaim {
            writer: self.records.claim(&component()),
            world: self.clone(),
        });
        let named = ["a", "b"].map(|t| (TableName::new("d", t), TableName::new("d", t)));
        let deps = DdlReplicatorDeps {
            merged: None,
            ports: Arc::new(FakePorts(self.clone())),
            seen: Arc::new(|table| Box::pin(async { Ok(table) })),
            sink: Arc::new(FakeSink(self.clone())),
            selection: FollowedSelection {
                merges: false,
                is_reverse: false,
                named: BTreeMap::from(named),
                removed: BTreeSet::new(),
                joined: self.joined.lock().clone(),
                new_databases: None,
                new_tables: Arc::new(|t| (!t.table.starts_with("tmp")).then(|| t.clone())),
                databases: BTreeMap::from([("d".to_owned(), "d".to_owned())]),
                choices: TableTransforms::default(),
            },
            decisions: self.decisions.lock().clone(),
            start_rows: super::settings::StartRows::Unknown,
            table_states: None,
            group: self.group.lock().clone(),
            log: Arc::new(ComponentLog::new(component(), Arc::new(SystemClock))),
        };
        let start = Watermark {
            applied: 0,
            position: at(0),
        };
        let history = super::SchemaHistory::open(
            self.records.reader(&component()),
            claim,
            Arc::new(SystemClock),
            &at(0),
        )
        .await?;
        let replicator = Box::pin(DdlReplicator::open(
            deps,
            Arc::new(history),
            &FakeLog(self.clone()),
            &start,
        ))
        .await?;
        replicator
            .stand_at(&at(0), &FakeLog(self.clone()), &at(0))
            .await?;
        self.assert_pairs(&replicator).await?;
        Ok(replicator)
    }

    /// Asserts that the replicator's view of the destination matches the destination.
    async fn assert_pairs(&self, replicator: &DdlReplicator) -> Result<(), Failure> {
        // A link's destination may be ahead; its tests pair by themselves.
        if self.group.lock().is_some() {
            return Ok(());
        }
        let pairs = replicator.pairs().await?;
        let destination = self.destination.lock();
        for pair in pairs.iter() {
            let there = destination.table(&pair.destination.name).unwrap();
            assert_eq!(*pair.destination, schema(there, &pair.destination.name).unwrap());
        }
        Ok(())
    }

    /// Reads the log from its beginning, as after a restart at the first checkpoint, until all is carried over.
    async fn follow(self: &Arc<Self>) -> Result<(), Failure> {
        let replicator = Box::pin(self.open()).await?;
        let mut joins = replicator
            .stand_at(&at(0), &FakeLog(self.clone()), &at(0))
            .await?;
        for (offset, statement) in &self.log {
            while let Some(place) = joins.take_if(|place| at(*offset) > *place) {
                joins = replicator
                    .stand_at(&place, &FakeLog(self.clone()), &place)
                    .await?;
                self.assert_pairs(&replicator).await?;
            }
            let ddl = LoggedDdl {
                database: "d".into(),
                statement: (*statement).into(),
                position: at(*offset),
                source_time_us: 0,
                context: context(statement),
            };
            if !replicator.concerns(&ddl) {
                continue;
            }
            let watermark = Watermark {
                applied: 0,
                position: at(offset - 1),
            };
            if replicator.on_ddl(&ddl, &watermark).await? == AfterDdl::Redefined {
                self.assert_pairs(&replicator).await?;
            }
        }
        Ok(())
    }

    /// Replicates the log, restarting after each interruption.
    async fn follow_through(self: &Arc<Self>) -> Result<u32, Failure> {
        let mut interruptions = 0;
        loop {
            match self.follow().await {
                Err(failure) if failure.is_transient() => interruptions += 1,
                Err(failure) => return Err(failure),
                Ok(()) => return Ok(interruptions),
            }
        }
    }

    /// Runs a user's statement at the destination.
    fn run_at_destination(&self, sql: &str) {
        let context = StatementContext::new(Flavor::MariaDb, VERSION).in_database("d");
        let statement = DdlStatement::parse(sql, &context).unwrap();
        self.destination.lock().apply(&statement, &context).unwrap();
    }

    /// Gives the destination the table `own`, with rows.
    fn add_own_table(&self) {
        self.run_at_destination("CREATE TABLE own (id INT PRIMARY KEY)");
        self.filled.lock().insert(TableName::new("d", "own"));
    }

    fn skip(&self, number: u64) {
        self.decisions.lock().push(DdlDecision {
            number,
            decided_at_ms: 1,
            statements: Vec::new(),
        });
    }

    async fn assert_name_is_taken(self: &Arc<Self>) {
        let failure = self.follow().await.unwrap_err();
        assert_eq!(failure.code(), codes::apply::DDL_UNDECIDED);
        assert!(
            failure.detail().contains(codes::apply::TABLE_NAME_TAKEN.as_str()),
            "{failure}"
        );
        assert!(self.executed.lock().is_empty());
    }

    fn tables(&self) -> Vec<TableName> {
        self.destination.lock().tables().map(|(name, _)| name).collect()
    }

    async fn states(&self) -> Vec<EntryState> {
        let history = super::SchemaHistoryReader::new(self.records.reader(&component()));
        let entries = history.entries(1, 100).await.unwrap();
        entries.iter().map(|e| e.state).collect()
    }
}

pub(super) fn schema(table: &TableDefinition, name: &TableName) -> Result<TableSchema, Failure> {
    table.to_schema(name.clone(), &|_: &str| "utf8mb4_general_ci".to_owned())
}

fn context(statement: &str) -> DdlContext {
    DdlContext {
        // STRICT_TRANS_TABLES.
        sql_mode: 1 << 21,
        exact: true,
        in_transaction: statement.ends_with("START TRANSACTION"),
        ..DdlContext::default()
    }
}

fn interrupted() -> Failure {
    Failure::new(codes::dst::TRANSIENT, "interrupted")
}

struct FakePorts(Arc<FakeDatabases>);

#[async_trait]
impl SchemaReader for FakePorts {
    async fn facts(&self) -> Result<SourceFacts, Failure> {
        Ok(SourceFacts {
            flavor: Flavor::MariaDb,
            version: VERSION,
            traits: SourceTraits {
                logged_generated: vec![oms_core::GeneratedKind::Stored, oms_core::GeneratedKind::Virtual],
                flavor: Flavor::MariaDb,
                default_collations: collations(),
            },
            collations: BTreeMap::new(),
            explicit_timestamps: true,
            system_zone: "UTC".to_owned(),
            system_offset_s: Some(0),
            lower_case_names: false,
            logs_cascades: false,
        })
    }

    async fn read_source(
        &self,
        _: &[String],
        _: Option<&BTreeSet<TableName>>,
    ) -> Result<SourceDefinitions, Failure> {
        Ok(SourceDefinitions {
            tracker: self.0.source.lock().clone(),
            unreadable: Vec::new(),
            read_at: at(self.0.read_at),
        })
    }
}

#[async_trait]
impl DdlPorts for FakePorts {
    async fn databases(&self) -> Result<Vec<String>, Failure> {
        Ok(vec!["d".to_owned()])
    }

    async fn existing(&self, tables: &BTreeSet<TableName>) -> Result<BTreeSet<TableName>, Failure> {
        let source = self.0.source.lock();
        Ok(tables
            .iter()
            .filter(|t| source.table(t).is_some())
            .cloned()
            .collect())
    }

    async fn time_zone(&self, _: &str, _: &[String]) -> Result<ZoneFacts, Failure> {
        unreachable!()
    }

    async fn finds_row(&self, _: &str) -> Result<bool, Failure> {
        unreachable!()
    }

    async fn destination(&self) -> Result<DestinationTraits, Failure> {
        let collations = BTreeSet::from(["utf8mb4_general_ci".to_owned()]);
        Ok(DestinationTraits::new(
            Flavor::MariaDb,
            self::collations(),
            collations,
        ))
    }

    async fn look_up(
        &self,
        tables: &[TableName],
    ) -> Result<BTreeMap<TableName, Option<TableDefinition>>, Failure> {
        let destination = self.0.destination.lock();
        let found = tables.iter().map(|t| (t.clone(), destination.table(t).cloned()));
        Ok(found.collect())
    }

    async fn definition(&self, _: &TableName) -> Result<Option<TableDefinition>, Failure> {
        Ok(None)
    }

    async fn required_columns(&self, table: &TableName) -> Result<Vec<String>, Failure> {
        let destination = self.0.destination.lock();
        let columns = destination.table(table).unwrap().columns.iter();
        let required = columns.filter(|column| !column.nullable && column.default.is_none());
        Ok(required.map(|column| column.name.clone()).collect())
    }

    fn options(&self) -> ConvertOptions {
        let mut renames = NameMapping::default();
        renames.databases.insert("d".into(), "d".into());
        ConvertOptions {
            renames,
            ..ConvertOptions::default()
        }
    }
}

#[derive(Debug)]
struct FakeSink(Arc<FakeDatabases>);

#[async_trait]
impl Sink for FakeSink {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<Option<TableSchema>>, Failure> {
        self.0
            .read
            .lock()
            .extend(names.iter().map(|name| name.table.clone()));
        let destination = self.0.destination.lock();
        let tables = names.iter().map(|name| (destination.table(name), name));
        tables
            .map(|(table, name)| table.map(|t| schema(t, name)).transpose())
            .collect()
    }
    async fn has_rows(&self, table: &TableName) -> Result<bool, Failure> {
        Ok(self.0.filled.lock().contains(table))
    }
    async fn execute_ddl(&self, _: Option<&str>, _: &str) -> Result<(), Failure> {
        unreachable!()
    }
    async fn claim(&self, _: ClaimToken, _: SinkOptions) -> Result<Arc<dyn Claim>, Failure> {
        unreachable!()
    }
    async fn applied(&self, _: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure> {
        Ok(self.0.applied.lock().clone())
    }
    async fn forget(&self, _: &ComponentId) -> Result<(), Failure> {
        unreachable!()
    }
    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        unreachable!()
    }
}

#[derive(Debug)]
struct FakeClaim {
    world: Arc<FakeDatabases>,
    writer: Arc<dyn RecordWriter>,
}

#[async_trait]
impl Claim for FakeClaim {
    fn number(&self) -> ClaimNumber {
        ClaimNumber(1)
    }
    async fn checkpoint(&self) -> Result<Option<ApplyCheckpoint>, Failure> {
        unreachable!()
    }
    async fn initialize(&self, _: &LaneState) -> Result<(), Failure> {
        unreachable!()
    }
    async fn applier(&self, _: LaneId) -> Result<Box<dyn Applier>, Failure> {
        unreachable!()
    }
    async fn chunk_writer(&self) -> Result<Box<dyn ChunkWriter>, Failure> {
        unreachable!()
    }
    fn record_writer(&self) -> Result<Arc<dyn RecordWriter>, Failure> {
        Ok(Arc::new(FakeWriter {
            world: self.world.clone(),
            inner: self.writer.clone(),
        }))
    }
    async fn definer(&self, _: &[&str]) -> Result<Box<dyn DdlExecutor>, Failure> {
        Ok(Box::new(FakeDefiner(self.world.clone())))
    }
    async fn receipts(&self, _: &TableName, _: u64, _: usize) -> Result<Vec<ChunkReceipt>, Failure> {
        unreachable!()
    }
    async fn clear_table(&self, _: u32) -> Result<(), Failure> {
        unreachable!()
    }
}

#[derive(Debug)]
struct FakeWriter {
    world: Arc<FakeDatabases>,
    inner: Arc<dyn RecordWriter>,
}

#[async_trait]
impl RecordWriter for FakeWriter {
    async fn put(&self, records: &[Record]) -> Result<(), Failure> {
        if records
            .iter()
            .any(|record| record.list == super::archive::DEFINITIONS_LIST)
        {
            *self.world.snapshots.lock() += 1;
        }
        match self.world.count() {
            Some(false) => Err(interrupted()),
            Some(true) => {
                self.inner.put(records).await?;
                Err(interrupted())
            }
            None => self.inner.put(records).await,
        }
    }
    async fn remove_range(&self, list: &str, numbers: Range<u64>) -> Result<(), Failure> {
        self.inner.remove_range(list, numbers).await
    }
    async fn remove_lists(&self, group: &str) -> Result<(), Failure> {
        self.inner.remove_lists(group).await
    }
}

struct FakeDefiner(Arc<FakeDatabases>);

#[async_trait]
impl DdlExecutor for FakeDefiner {
    async fn execute(&mut self, statement: &str) -> Result<(), Failure> {
        let fault = self.0.count();
        if fault == Some(false) {
            return Err(interrupted());
        }
        let refused = self.0.refuse.lock().clone();
        let failed = |message: String| Failure::new(codes::dst::STATEMENT_FAILED, message);
        if refused.is_some_and(|part| statement.contains(&part)) {
            return Err(failed("refused".into()));
        }
        let context = StatementContext::new(Flavor::MariaDb, VERSION).in_database("d");
        let parsed = DdlStatement::parse(statement, &context).map_err(|e| failed(e.to_string()))?;
        // What a server refuses: a table or a column that is there already, or is not.
        let mut destination = self.0.destination.lock();
        if let DdlStatement::CreateTable(create) = &parsed
            && destination.table(&create.table).is_some()
        {
            return Err(failed("the table exists".into()));
        }
        destination
            .apply(&parsed, &context)
            .map_err(|e| failed(format!("{statement}: {e}")))?;
        self.0.executed.lock().push(statement.to_owned());
        match fault {
            Some(_) => Err(interrupted()),
            None => Ok(()),
        }
    }
    async fn settle(&mut self, _: &[&str]) -> Result<(), Failure> {
        Ok(())
    }
    async fn close(self: Box<Self>) {}
}

struct FakeLog(Arc<FakeDatabases>);

#[async_trait]
impl EventSource for FakeLog {
    async fn open(&self, _: &Position) -> Result<Box<dyn EventFeed>, Failure> {
        Ok(Box::new(FakeFeed(Some(self.0.clone()))))
    }
}

struct FakeFeed(Option<Arc<FakeDatabases>>);

#[async_trait]
impl EventFeed for FakeFeed {
    async fn next(&mut self, _: usize) -> Result<Option<Vec<LogEvent>>, Failure> {
        let Some(world) = self.0.take() else {
            return Ok(None);
        };
        let mut events = Vec::new();
        for (offset, statement) in &world.log {
            let context = context(statement);
            if context.in_transaction {
                // The end of the one before.
                events.push(LogEvent::Heartbeat {
                    position: at(*offset),
                    source_time_us: 0,
                });
            }
            events.push(LogEvent::Ddl(Box::new(LoggedDdl {
                database: "d".into(),
                statement: (*statement).into(),
                position: at(*offset),
                source_time_us: 0,
                context,
            })));
        }
        events.push(LogEvent::Heartbeat {
            position: at(1_000),
            source_time_us: 0,
        });
        Ok(Some(events))
    }
}

const LOG: [(u64, &str); 9] = [
    (20, "ALTER TABLE a ADD c INT, ADD UNIQUE KEY kc (c), DROP KEY kv"),
    (30, "CREATE TABLE n (id INT PRIMARY KEY, x INT)"),
    (40, "ALTER TABLE other.t ADD x INT"),
    (50, "RENAME TABLE n TO m, b TO n"),
    (60, "ALTER TABLE m CHANGE x y BIGINT, ADD z INT AFTER id"),
    (70, "TRUNCATE TABLE a"),
    (80, "CREATE TABLE tmp1 (id INT)"),
    (90, "DROP TABLE m, tmp1"),
    (100, "ALTER TABLE a RENAME TO a2, ADD last INT"),
];

#[tokio::test]
async fn an_interruption_anywhere_changes_nothing() {
    let whole = FakeDatabases::new(LOG.to_vec());
    assert_eq!(whole.follow_through().await.unwrap(), 0);
    let (tables, executed) = (whole.tables(), whole.executed.lock().len());
    assert_eq!(tables, ["a2", "n"].map(|t| TableName::new("d", t)));
    let (mut tried, mut step) = (0, 0);
    loop {
        let mut hit = false;
        for after_effect in [false, true] {
            let world = FakeDatabases::new(LOG.to_vec());
            *world.fault.lock() = Some((step, after_effect));
            let interruptions = world
                .follow_through()
                .await
                .unwrap_or_else(|e| panic!("{step} {after_effect}: {e}"));
            hit |= interruptions > 0;
            assert_eq!(
                *world.destination.lock(),
                *whole.destination.lock(),
                "{step} {after_effect}"
            );
            assert!(world.states().await.iter().all(|s| s.is_closed()));
            // Only what may be repeated is executed twice.
            let repeated = world.executed.lock().len() - executed;
            assert!(
                repeated <= 1,
                "{step} {after_effect}: {:#?}",
                world.executed.lock()
            );
            tried += interruptions;
        }
        if !hit {
            break;
        }
        step += 1;
    }
    assert!(tried > 50, "{tried}");
}

/// DDL that a sub-project has replicated for a joining table is not repeated; later DDL is replicated.
#[tokio::test]
async fn a_table_joins_behind_its_position_whoever_dies() {
    let log = vec![
        (20, "ALTER TABLE a ADD c INT"),
        (30, "ALTER TABLE b ADD y INT, ADD KEY ky (y)"),
        (40, "ALTER TABLE a ADD d INT"),
        (60, "ALTER TABLE b ADD z INT, DROP KEY ky"),
    ];
    let world = |fault| {
        let world = FakeDatabases::new(log.clone());
        let b = TableName::new("d", "b");
        *world.joined.lock() = BTreeMap::from([(b, at(50))]);
        let context = StatementContext::new(Flavor::MariaDb, VERSION).in_database("d");
        let done = DdlStatement::parse(log[1].1, &context).unwrap();
        world.destination.lock().apply(&done, &context).unwrap();
        *world.fault.lock() = fault;
        world
    };
    let whole = world(None);
    whole.follow_through().await.unwrap();
    let executed = whole.executed.lock().clone();
    assert!(!executed.iter().any(|sql| sql.contains("`y`")), "{executed:#?}");
    let mut step = 0;
    loop {
        let mut hit = false;
        for after_effect in [false, true] {
            let interrupted = world(Some((step, after_effect)));
            hit |= interrupted.follow_through().await.unwrap() > 0;
            let (there, wanted) = (interrupted.destination.lock(), whole.destination.lock());
            assert_eq!(*there, *wanted, "{step} {after_effect}");
        }
        if !hit {
            break;
        }
        step += 1;
    }
    assert!(step > 10, "{step}");
}

#[tokio::test]
async fn only_what_a_statement_changes_is_read_again() {
    let world = FakeDatabases::new(vec![
        (20, "ALTER TABLE a ADD COLUMN w INT"),
        (30, "CREATE TABLE c (id INT PRIMARY KEY)"),
        (40, "RENAME TABLE b TO e"),
    ]);
    world.follow().await.unwrap();
    assert_eq!(*world.read.lock(), ["a", "b", "a", "c", "e"]);
}

#[tokio::test]
async fn a_refused_step_waits_is_mended_and_goes_on() {
    let world = FakeDatabases::new(LOG.to_vec());
    *world.refuse.lock() = Some("kc".into());
    let failure = world.follow_through().await.unwrap_err();
    assert_eq!(failure.code(), codes::apply::DDL_UNDECIDED);
    assert_eq!(world.states().await, [EntryState::Waiting]);
    // Again, the same.
    assert!(world.follow_through().await.is_err());
    *world.refuse.lock() = None;
    world.follow_through().await.unwrap();
    assert!(world.states().await.iter().all(|s| s.is_closed()));
}

#[tokio::test]
async fn a_skipped_statement_leaves_its_column_out() {
    let world = FakeDatabases::new(vec![
        (20, "ALTER TABLE a ADD c INT, ADD UNIQUE KEY kc (c)"),
        (30, "DROP TABLE b"),
    ]);
    *world.refuse.lock() = Some("kc".into());
    assert!(world.follow_through().await.is_err());
    world.decisions.lock().push(DdlDecision {
        number: 1,
        decided_at_ms: 1,
        statements: Vec::new(),
    });
    world.follow_through().await.unwrap();
    assert_eq!(world.states().await, [EntryState::Skipped, EntryState::Done]);
    assert!(
        world
            .destination
            .lock()
            .table(&TableName::new("d", "a"))
            .unwrap()
            .column("c")
            .is_none()
    );
}

/// A statement of the user's cannot be looked up: interrupted while it ran, it is asked about.
#[tokio::test]
async fn an_edited_statement_runs_once_or_is_asked_about() {
    let world = FakeDatabases::new(vec![(20, "CREATE TABLE n SELECT 1 AS x")]);
    assert!(world.follow_through().await.is_err());
    let edit = |time| DdlDecision {
        number: 1,
        decided_at_ms: time,
        statements: vec!["CREATE TABLE d.n (x INT PRIMARY KEY)".into()],
    };
    world.decisions.lock().push(edit(1));
    // The entry with its steps, then the statement itself.
    *world.fault.lock() = Some((1, true));
    let failure = world.follow_through().await.unwrap_err();
    assert_eq!(failure.code(), codes::apply::DDL_UNDECIDED, "{failure}");
    assert!(failure.text().contains("not known"), "{failure}");
    assert!(world.follow_through().await.is_err());
    assert_eq!(world.executed.lock().len(), 1);
    world.decisions.lock().push(DdlDecision {
        statements: Vec::new(),
        ..edit(2)
    });
    world.follow_through().await.unwrap();
    assert_eq!(world.states().await, [EntryState::Skipped]);
}

#[tokio::test]
async fn statements_in_front_of_the_first_reading() {
    let early = |statement| FakeDatabases::new(vec![(5, statement)]);
    for stops in [
        "ALTER TABLE a ADD c INT",
        "TRUNCATE b",
        "DROP DATABASE d",
        "RENAME TABLE x TO a",
    ] {
        let failure = early(stops).follow_through().await.unwrap_err();
        assert_eq!(failure.code(), codes::apply::DDL_TOO_EARLY, "{stops}");
    }
    for passes in [
        "CREATE TABLE IF NOT EXISTS a (id INT)",
        "DROP TABLE tmp9",
        "CREATE TABLE n (id INT PRIMARY KEY)",
    ] {
        early(passes)
            .follow_through()
            .await
            .unwrap_or_else(|e| panic!("{passes}: {e}"));
    }
}

/// A transaction starts at the end position of its predecessor, which may be where the schemas were read.
#[tokio::test]
async fn a_table_made_from_a_query_right_behind_the_first_reading() {
    for at in [9, 10, 11] {
        let world = FakeDatabases::new(vec![(
            at,
            "CREATE TABLE n (id INT PRIMARY KEY) START TRANSACTION",
        )]);
        world.follow_through().await.unwrap();
        assert_eq!(world.executed.lock().len(), 1, "{at}");
    }
}

/// An empty table under a tool's name may take the place of a full one: only who was seen to copy the rows is the tool.
#[tokio::test]
async fn a_table_is_only_replaced_by_a_copy_of_its_rows() {
    let trigger = "CREATE DEFINER=`u`@`%` TRIGGER `pt_osc_d_a_ins` AFTER INSERT ON `d`.`a` FOR EACH ROW REPLACE INTO \
                   `d`.`_a_new` (`id`, `v`) VALUES (NEW.`id`, NEW.`v`)";
    let elsewhere = "CREATE TRIGGER x AFTER INSERT ON a FOR EACH ROW INSERT INTO audit VALUES (NEW.id)";
    let log = |between| {
        FakeDatabases::new(vec![
            (20, "CREATE TABLE _a_new LIKE a"),
            (30, "ALTER TABLE _a_new ADD x INT"),
            (40, between),
            (50, "RENAME TABLE a TO _a_old, _a_new TO a"),
        ])
    };
    let copied = log(trigger);
    copied.follow_through().await.unwrap();
    let a = TableName::new("d", "a");
    assert!(copied.destination.lock().table(&a).unwrap().column("x").is_some());
    let failure = log(elsewhere).follow_through().await.unwrap_err();
    assert_eq!(failure.code(), codes::apply::DDL_UNDECIDED);
    assert!(failure.text().contains("no tool was seen"), "{failure}");
}

#[tokio::test]
async fn the_table_of_an_edited_statement_that_cannot_be_parsed_is_read_again() {
    let world = FakeDatabases::new(vec![(20, "ALTER TABLE b NO SUCH CLAUSE")]);
    assert_eq!(
        world.follow().await.unwrap_err().code(),
        codes::apply::DDL_UNDECIDED
    );
    *world.source.lock() = database("d", &["CREATE TABLE b (x INT, id INT PRIMARY KEY)"]);
    world.decisions.lock().push(DdlDecision {
        number: 1,
        decided_at_ms: 1,
        statements: vec!["ALTER TABLE d.b ADD x INT FIRST".into()],
    });
    world.follow().await.unwrap();
    let pairs = world.open().await.unwrap().pairs().await.unwrap();
    let first_columns: Vec<_> = pairs
        .iter()
        .map(|pair| pair.source.columns[0].name.as_str())
        .collect();
    assert_eq!(first_columns, ["id", "x"]);
}
