//! A project in memory with a running Store, whose main stream the tests advance step by step.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::future::BoxFuture;
use oms_apply::{
    SyncConfig, SyncEnd, SyncPlan, Synchronizer, resume_or_initialize,
    testing::{MemorySink, MemorySource},
};
use oms_connector::DataSource;
use oms_copy::{ImportTuning, SnapshotResume};
use oms_core::{
    ApplyCheckpoint, Claim, ClaimToken, ComponentId, ComponentKind, Epoch, Failure, Position, ProjectId, Row,
    RowBuilder, RowChange, Sink as _, SinkOptions, Source, TableMap, TableName, TableNameMapping, TablePair,
    Value, testing::TableShape,
};
use oms_meta::{MetaCommand, MetaState};
use oms_plan::{
    DdlPolicy, DestinationKind, ProjectPlan, ProjectPositions, ProjectRole, RouteRefusal, server_charsets,
};
use oms_proto::{
    meta::{
        Command, CreateDataSource, CreateProject, DataSourceRecord, ProjectRecord, QualifiedName,
        SelectedObject, TableRequest,
    },
    v1::{self, TableState, TableStatus},
};
use oms_verify::{DatabaseCopyReader, ReadRateLimit};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    Behavior as _, ComponentLog, Context, LiveOption, LogRegistry, MetadataStore, ReportedFact, Reporter,
    RunState, SafeModeTables, Store, StoreSettings, SystemClock, copy_component,
    pairs::load_pairs,
    table_sync::{
        TableCoordinator, TableSync, TableSyncSettings, outcome::Formation, state::record::TableStateRecord,
    },
};

/// A table with a key.
pub(super) const ORDERS: &str = "orders";
/// A table without a key, in which a change that is applied twice shows.
pub(super) const JOURNAL: &str = "journal";
/// The tables, in the order of their numbers at the source.
const TABLES: [&str; 2] = [ORDERS, JOURNAL];

pub(super) fn name(table: &str) -> TableName {
    TableName::new("d", table)
}

pub(super) fn row(id: i64) -> Row {
    RowBuilder::build([Value::Int(id), Value::Null, Value::Null].into_iter()).unwrap()
}

fn qualified(table: &str) -> QualifiedName {
    QualifiedName {
        database: "d".to_owned(),
        table: table.to_owned(),
    }
}

fn project() -> ProjectId {
    "p_1".parse().unwrap()
}

fn context(kind: ComponentKind, epoch: u64) -> Context {
    let id = ComponentId::new(project(), kind);
    Context {
        log: Arc::new(ComponentLog::new(id.clone(), Arc::new(SystemClock))),
        id,
        epoch: Epoch(epoch),
        cancel: CancellationToken::new(),
        reporter: Arc::new(AcceptingReporter),
        progress: Arc::default(),
        connection_limit: Arc::default(),
        clock: Arc::new(SystemClock),
    }
}

/// Waits for something; a test that waits for a minute has failed.
async fn in_time<T>(what: &str, waiting: impl Future<Output = T>) -> T {
    let waited = tokio::time::timeout(Duration::from_secs(60), Box::pin(waiting)).await;
    waited.unwrap_or_else(|_| panic!("{what}: not within a minute"))
}

struct AcceptingReporter;

#[async_trait]
impl Reporter for AcceptingReporter {
    async fn state(&self, _: &RunState, _: &str) -> Result<(), Failure> {
        Ok(())
    }

    async fn facts(&self, _: ReportedFact) -> Result<(), Failure> {
        Ok(())
    }

    async fn removed(&self) -> Result<(), Failure> {
        Ok(())
    }
}

/// The metadata of one project, which selects [`TABLES`] and every table that a request names.
#[derive(Default)]
struct FakeMetadata {
    requests: Mutex<Vec<TableRequest>>,
    reported: Mutex<Vec<TableStatus>>,
}

impl FakeMetadata {
    fn project_record(&self) -> ProjectRecord {
        let table_requests = self.requests.lock().clone();
        let requested = table_requests.iter().flat_map(|request| &request.emptied);
        let tables: BTreeSet<&str> = requested.map(|name| name.table.as_str()).chain(TABLES).collect();
        let selection = tables
            .into_iter()
            .map(|table| SelectedObject {
                source: Some(qualified(table)),
                destination: Some(qualified(table)),
                ..Default::default()
            })
            .collect();

        let spec = v1::ProjectSpec {
            name: "shop".to_owned(),
            ..Default::default()
        };
        ProjectRecord {
            public: Some(v1::Project {
                id: project().to_string(),
                spec: Some(spec),
                ..Default::default()
            }),
            source_id: "source".to_owned(),
            destination_id: "destination".to_owned(),
            selection,
            table_requests,
            ..Default::default()
        }
    }
}

fn create_data_source(id: &str) -> MetaCommand {
    let public = v1::DataSource {
        id: id.to_owned(),
        name: id.to_owned(),
        ..Default::default()
    };
    let record = DataSourceRecord {
        public: Some(public),
        ..Default::default()
    };
    MetaCommand::CreateDataSource(CreateDataSource { record: Some(record) })
}

#[async_trait]
impl MetadataStore for FakeMetadata {
    fn state(&self) -> Result<Arc<MetaState>, Failure> {
        let record = Some(self.project_record());
        let commands = [
            create_data_source("source"),
            create_data_source("destination"),
            MetaCommand::CreateProject(CreateProject { record }),
        ];

        let mut state = MetaState::default();
        for body in commands {
            let reply = state.apply(&Command {
                body: Some(body),
                ..Default::default()
            });
            assert_eq!(reply.refusal, None);
        }
        Ok(Arc::new(state))
    }

    async fn latest(&self) -> Result<Arc<MetaState>, Failure> {
        self.state()
    }

    async fn propose(&self, command: MetaCommand) -> Result<(), Failure> {
        let MetaCommand::ReportTableStates(report) = command else {
            panic!("unexpected command: {command:?}");
        };
        *self.reported.lock() = report.tables;
        Ok(())
    }

    fn next_change(&self) -> BoxFuture<'static, bool> {
        Box::pin(std::future::pending())
    }

    fn data_source(&self, _: &MetaState, id: &str) -> Result<DataSource, Failure> {
        panic!("{id} is in memory, and cannot be opened");
    }

    fn location(&self) -> String {
        String::new()
    }

    fn now_ms(&self) -> i64 {
        1
    }
}

/// What outlasts the owners of incremental synchronization.
pub(super) struct Bed {
    pub(super) source: MemorySource,
    pub(super) sink: MemorySink,
    /// Where capture began.
    start: Position,
    metadata: Arc<FakeMetadata>,
    log_registry: Arc<LogRegistry>,
    _store: AbortOnDropHandle<()>,
    disk: TempDir,
}

impl Bed {
    /// Empty tables on both sides, and a Store that captures the source's changes.
    pub(super) async fn new() -> Self {
        let tables = [
            TableShape::Keyed.schema(name(ORDERS)),
            TableShape::Keyless.schema(name(JOURNAL)),
        ];
        let source = MemorySource::new(tables.clone());
        let disk = tempfile::tempdir().unwrap();
        let log_registry = Arc::new(LogRegistry::default());

        let settings = StoreSettings {
            dir: disk.path().join("store"),
            log_family: *b"project1",
            reserve_bytes: 1 << 20,
            retention: Duration::from_secs(3_600),
            start: None,
            start_at_us: None,
            start_position: None,
            readers: None,
            applied: None,
        };
        let store = Store::new(Arc::new(source.clone()), log_registry.clone(), settings);
        let capturing = tokio::spawn(async move {
            store.run(&context(ComponentKind::Store, 1)).await.unwrap();
        });
        in_time("the change log", log_registry.wait_for(&project())).await;

        Self {
            start: source.end(),
            source,
            sink: MemorySink::new(tables, 1, 0),
            metadata: Arc::default(),
            log_registry,
            _store: AbortOnDropHandle::new(capturing),
            disk,
        }
    }

    /// Commits a row at the source.
    pub(super) fn insert(&self, table: &str, id: i64) {
        let number = TABLES.iter().position(|known| *known == table).unwrap();
        let committed = self.source.commit(vec![RowChange {
            table: u32::try_from(number).unwrap(),
            before: None,
            after: Some(row(id)),
            cascades: false,
        }]);
        assert_eq!(committed.len(), 1);
    }

    pub(super) fn request_recopy(&self, table: &str) {
        let mut requests = self.metadata.requests.lock();
        let number = requests.len() as u64 + 1;
        requests.push(TableRequest {
            number,
            emptied: vec![qualified(table)],
            ..Default::default()
        });
    }

    pub(super) fn destination_rows(&self, table: &str) -> Vec<Row> {
        self.sink.table(&name(table)).unwrap().sorted_rows()
    }

    /// The table states as the destination has them.
    pub(super) async fn stored_record(&self) -> TableStateRecord {
        let component = ComponentId::new(project(), ComponentKind::IncrSync);
        let records = self.sink.records(&component).unwrap();
        TableStateRecord::load(&*records).await.unwrap().unwrap()
    }

    /// The states in the last report to the metadata.
    pub(super) fn reported_states(&self) -> Vec<TableState> {
        self.metadata
            .reported
            .lock()
            .iter()
            .map(TableStatus::state)
            .collect()
    }

    /// Claims the destination as a new owner, which knows nothing that an earlier one had in memory.
    pub(super) async fn open(&self, epoch: u64) -> Owner<'_> {
        let context = context(ComponentKind::IncrSync, epoch);
        let table_sync = Arc::new(TableSync::new(self.settings()));
        let claim = self.claim(&context, Arc::default()).await;
        table_sync.states.renew(&context, claim);

        let coordinator = Box::pin(TableCoordinator::open(table_sync, &context))
            .await
            .unwrap();
        Owner {
            bed: self,
            context,
            coordinator,
            engine: None,
        }
    }

    async fn claim(&self, context: &Context, tables: Arc<Vec<TablePair>>) -> Arc<dyn Claim> {
        let token = ClaimToken {
            component: context.id.clone(),
            epoch: context.epoch,
        };
        self.sink
            .claim(token, SinkOptions { tables, lanes: 1 })
            .await
            .unwrap()
    }

    fn plan(&self) -> ProjectPlan {
        ProjectPlan {
            role: ProjectRole::Standalone,
            destination: DestinationKind::Database,
            ddl: DdlPolicy::Stop,
            creates_tables: false,
            imports: true,
            synchronizes: true,
            automatic_rebuild: Err(RouteRefusal::NoShadowTables),
            positions: ProjectPositions {
                start: Some(self.start.clone()),
                imported: None,
                applied: None,
                safe_until: None,
                snapshots: Vec::new(),
            },
        }
    }

    /// The settings of a project that parks tables after their errors.
    fn settings(&self) -> TableSyncSettings {
        let source: Arc<dyn Source> = Arc::new(self.source.clone());
        let sink = Arc::new(self.sink.clone());
        let reader = DatabaseCopyReader {
            sink: sink.clone(),
            charsets: server_charsets(),
        };

        TableSyncSettings {
            metadata: self.metadata.clone(),
            project: project(),
            plan: self.plan(),
            claimant: copy_component(&project()).unwrap(),
            log_registry: self.log_registry.clone(),
            log_project: project(),
            source: Box::new(move |_| Ok(source.clone())),
            catalog: None,
            sink: sink.clone(),
            copy_sink: sink,
            topics: None,
            route: None,
            rebuilder: None,
            import: Default::default(),
            resume: SnapshotResume {
                reader: Arc::new(reader),
                spill_dir: self.disk.path().to_owned(),
            },
            tuning: LiveOption::new(ImportTuning::default),
            read_limit: LiveOption::new(ReadRateLimit::default),
            shards: None,
            servers: String::new(),
            may_lag: false,
            apply: SyncConfig {
                lanes: 1,
                adaptive: None,
                ..SyncConfig::default()
            },
            failure_memory: Default::default(),
            cascades: Default::default(),
            is_same_product: true,
            always_safe: SafeModeTables::Listed(Vec::new()),
            conflicts: None,
            replays_onto_backup: false,
            merges: false,
            parks: true,
            skips_bad_values: None,
            automatic_rebuild: Err(RouteRefusal::NoShadowTables),
            filtered: BTreeSet::new(),
            resendable: BTreeSet::new(),
            removals: Default::default(),
            new_tables: None,
        }
    }
}

/// One owner of incremental synchronization. It calls the coordinator in the order of the apply loop.
pub(super) struct Owner<'a> {
    bed: &'a Bed,
    context: Context,
    pub(super) coordinator: TableCoordinator,
    /// The engine of the main stream's last run.
    engine: Option<Synchronizer>,
}

impl Owner<'_> {
    /// Runs the main stream up to the end of the source's log, under a new claim, and returns its checkpoint.
    pub(super) async fn apply_backlog(&mut self) -> ApplyCheckpoint {
        let bed = self.bed;
        let table_sync = self.coordinator.table_sync.clone();
        let settings = &table_sync.settings;
        Box::pin(table_sync.copy_sets.take_requests()).await.unwrap();

        let detached = table_sync.states.detached();
        let streaming: Vec<_> = TABLES
            .into_iter()
            .filter(|table| !detached.contains(&name(table)))
            .map(|table| TableNameMapping {
                source: name(table),
                destination: name(table),
            })
            .collect();
        let pairs = load_pairs(&bed.source, &bed.sink, &streaming).await.unwrap();
        let claim = bed.claim(&self.context, pairs.clone()).await;
        table_sync.states.renew(&self.context, claim.clone());
        let checkpoint = resume_or_initialize(&*claim, &bed.start).await.unwrap();

        let tables = TableMap::new(pairs.iter().map(|pair| pair.source.clone()).collect());
        let log = settings.change_log(&self.context, Arc::new(bed.source.clone()), Arc::new(tables));
        let plan = SyncPlan {
            tables: pairs,
            foreign_keys: Vec::new(),
            skip_until: Default::default(),
            safe_until: None,
            always_safe: BTreeSet::new(),
            stop_at: Some(bed.source.end()),
        };
        let engine = self
            .engine
            .insert(Synchronizer::new(plan, settings.apply.clone()));
        let running = Box::pin(engine.run(&*claim, &log, checkpoint, &self.context.cancel));
        let end = in_time("the main stream", running).await.unwrap();
        assert!(matches!(end, SyncEnd::Reached(_)));

        claim.checkpoint().await.unwrap().unwrap()
    }

    pub(super) async fn start(&mut self, checkpoint: &ApplyCheckpoint) -> Formation {
        Box::pin(self.coordinator.start(&self.context, checkpoint))
            .await
            .unwrap()
    }

    /// Forms a copy set of the waiting tables, at the end of the source's log.
    pub(super) async fn form_copy_set(&mut self) {
        let checkpoint = self.apply_backlog().await;
        assert_eq!(self.start(&checkpoint).await, Formation::Attempted);
    }

    /// Starts the worker of the copy set, and returns when the coordinator asks the main stream to pause for the join.
    pub(super) async fn run_worker(&mut self) {
        let checkpoint = self.apply_backlog().await;
        assert_eq!(self.start(&checkpoint).await, Formation::NotDue);

        let progress = self.engine.as_ref().unwrap().progress();
        let drain = CancellationToken::new();
        let watching = drain.run_until_cancelled(self.coordinator.watch_main_stream(progress, &drain));
        let ended = in_time("the worker", watching).await;
        assert!(ended.is_none(), "{ended:?}");
    }

    /// Joins the copies of the ended worker at the end of the source's log, and returns their tables.
    pub(super) async fn join(&mut self) -> Vec<TableName> {
        let checkpoint = self.apply_backlog().await;
        let finishing = Box::pin(self.coordinator.finish(&checkpoint));
        let copied = in_time("the last catch-up", finishing).await.unwrap().unwrap();
        assert!(!copied.is_empty(), "{:?}", self.context.log.tail(20).0);

        self.coordinator.join().await.unwrap();
        copied
    }

    pub(super) async fn copy_and_join(&mut self) -> Vec<TableName> {
        self.run_worker().await;
        self.join().await
    }
}
