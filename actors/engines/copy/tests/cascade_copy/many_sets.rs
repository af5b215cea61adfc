//! Many sets share one pass over the log, and each keeps its own checkpoints and failures.

use oms_copy::TableState;
use oms_core::codes;

use super::*;

/// One parent, table 0, whose children are a set each. Row `n` of each child refers to row `n` of the parent.
struct StarFixture {
    schemas: Vec<Arc<TableSchema>>,
    sink: MemorySink,
    log: Arc<LogWithoutActions>,
}

const ROWS: i64 = 4;

fn row(id: i64) -> Option<ModelRow> {
    Some([Some(id); 3])
}

impl StarFixture {
    fn new(children: usize) -> Self {
        let mut schemas = schemas_of(2);
        let template = schemas.pop().unwrap();
        for number in 1..=children {
            let name = TableName::new("d", format!("child{number}"));
            schemas.push(Arc::new(TableSchema {
                name,
                ..TableSchema::clone(&template)
            }));
        }

        let source = MemorySource::new(schemas.iter().cloned());
        for id in 0..ROWS {
            source.commit(
                (0..=children)
                    .map(|table| row_change(table, None, row(id)))
                    .collect(),
            );
        }
        Self {
            sink: MemorySink::new(schemas.iter().cloned(), 0, 300),
            log: Arc::new(LogWithoutActions::new(source, &schemas)),
            schemas,
        }
    }

    /// Deletes a parent, and its children without a log.
    fn delete(&self, id: i64) {
        let changes = (0..self.schemas.len()).map(|table| row_change(table, row(id), None));
        self.log.source.commit(changes.collect());
    }

    /// Commits so many transactions that change no child.
    fn insert_parents(&self, count: i64) {
        for id in ROWS..ROWS + count {
            self.log.source.commit(vec![row_change(0, None, row(id))]);
        }
    }

    fn importer(&self, epoch: u64) -> Importer {
        let source = Arc::new(self.log.source.clone());
        let sink = Arc::new(self.sink.clone());
        let log: Arc<dyn ImportLog> = self.log.clone();
        Importer::new(
            source,
            sink,
            token("full-import", epoch),
            pairs(&self.schemas),
            ImportConfig::default(),
        )
        .with_log(Some(log))
    }

    /// Copies all chunks and stops before the refresh, so that only the log can bring later changes.
    async fn copy_chunks(&self) {
        self.log.source.hide_position(true);
        let importer = self.importer(1);
        let waiting = async {
            while importer.progress().retrying().is_none() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            () = waiting => {}
            _ = finish(&importer) => panic!("the import has ended without a snapshot"),
        }
        self.log.source.hide_position(false);
    }

    /// Resumes the import, compares all children, and returns the rows that it has copied by chunks.
    async fn resume(&self) -> u64 {
        let importer = self.importer(9);
        let report = finish(&importer).await;

        assert!(report.is_complete(), "{report:?}");
        assert_eq!(
            sink_contents(&self.schemas, &self.sink)[1..],
            source_contents(&self.schemas, &self.log.source)[1..]
        );
        for table in &report.tables[1..] {
            assert_eq!(table.snapshot, Some(self.log.source.end()), "{}", table.table);
        }
        importer.counters().read().rows
    }

    fn transactions_read(&self) -> u64 {
        self.log.transactions_read.load(Ordering::Relaxed)
    }
}

async fn finish(importer: &Importer) -> ImportReport {
    let cancel = CancellationToken::new();
    let ImportEnd::Finished(report) = Box::pin(importer.run(&cancel)).await.unwrap() else {
        panic!("the import was cancelled");
    };
    report
}

#[tokio::test(start_paused = true)]
async fn the_log_is_read_once_however_many_sets_there_are() {
    for children in [1, 20, 200] {
        let star = StarFixture::new(children);
        star.copy_chunks().await;
        star.delete(0);
        star.insert_parents(98);
        star.delete(1);

        assert_eq!(star.resume().await, 0);
        assert_eq!(star.transactions_read(), 100, "{children} sets");
    }
}

#[tokio::test(start_paused = true)]
async fn checkpoints_do_not_cost_all_tables_in_each_segment() {
    let mut steps = Vec::new();
    for children in [64, 256] {
        let mut by_segments = Vec::new();
        for segments in [1, 17] {
            let mut star = StarFixture::new(children);
            // Each transaction fills a segment's time.
            Arc::get_mut(&mut star.log).unwrap().delay = Duration::from_secs(10);
            star.copy_chunks().await;
            for _ in 0..segments {
                star.log.source.ddl("d", "CREATE INDEX i ON root (b)");
            }
            star.resume().await;
            by_segments.push(star.sink.steps());
        }
        steps.push(by_segments[1] - by_segments[0]);
    }
    assert!(steps[0] > 0 && steps[1] < 2 * steps[0], "{steps:?}");
}

#[tokio::test(start_paused = true)]
async fn ddl_costs_only_its_own_sets() {
    let star = StarFixture::new(20);
    star.copy_chunks().await;
    star.delete(0);
    star.log.source.ddl("d", "ALTER TABLE child3 DROP PARTITION p");
    star.insert_parents(98);
    star.log.source.ddl("d", "ALTER TABLE CHILD7 DROP PARTITION p");
    star.delete(1);

    assert_eq!(star.resume().await, 4, "the two rows of two children");
    assert_eq!(star.transactions_read(), 100);
    let warnings = star.log.warnings.lock().unwrap();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(
        warnings[0].contains("`child3`") && warnings[1].contains("`child7`"),
        "{warnings:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_statement_whose_tables_are_unknown_costs_all_sets() {
    let star = StarFixture::new(5);
    star.copy_chunks().await;
    star.log.source.ddl("d", "UNHEARD OF");

    assert_eq!(star.resume().await, 5 * ROWS as u64);
}

#[tokio::test(start_paused = true)]
async fn rows_of_another_definition_cost_only_their_own_set() {
    let mut star = StarFixture::new(20);
    // The log has this child's rows with a column that the import does not know.
    let log = Arc::get_mut(&mut star.log).unwrap();
    log.widened = "child3";
    log.added_at = Mutex::new(Some(log.start.clone()));
    star.copy_chunks().await;
    star.insert_parents(50);
    star.log.source.commit(vec![row_change(3, row(3), None)]);
    star.delete(0);

    assert_eq!(star.resume().await, 2, "the two rows of one child");
    assert_eq!(star.transactions_read(), 52);
}

#[tokio::test(start_paused = true)]
async fn sets_resume_from_different_checkpoints() {
    let mut star = StarFixture::new(6);
    let all = star.schemas.clone();
    star.schemas.truncate(4);
    star.copy_chunks().await;

    // The other three begin later, after DDL that they must not meet.
    star.schemas = all;
    star.delete(0);
    star.log.source.ddl("d", "ALTER TABLE child5 DROP PARTITION p");
    star.insert_parents(50);
    star.log = Arc::new(LogWithoutActions::new(star.log.source.clone(), &star.schemas));
    star.copy_chunks().await;
    star.delete(1);

    assert_eq!(star.resume().await, 0);
    assert_eq!(
        star.transactions_read(),
        53,
        "the transaction at which sets join is read twice"
    );
}

#[tokio::test(start_paused = true)]
async fn a_dropped_table_fails_only_its_own_set() {
    let mut star = StarFixture::new(6);
    star.copy_chunks().await;
    // A source with the same history that lacks the last child.
    let remaining = StarFixture::new(5);
    remaining.delete(0);
    star.log = remaining.log.clone();

    let importer = star.importer(2);
    let report = finish(&importer).await;

    assert_eq!(
        report.tables[6].failure.as_ref().map(Failure::code),
        Some(codes::src::TABLE_MISSING)
    );
    assert!(
        importer.progress().read()[..6]
            .iter()
            .all(|table| table.state == TableState::Finished)
    );
    assert_eq!(
        sink_contents(&remaining.schemas, &star.sink)[1..],
        source_contents(&remaining.schemas, &star.log.source)[1..]
    );
    assert_eq!(star.transactions_read(), 1);
}

#[tokio::test(start_paused = true)]
async fn sets_take_turns_after_no_snapshot_of_all_had_a_position() {
    let star = StarFixture::new(4);
    star.copy_chunks().await;
    star.delete(0);

    // Each group of sets gets five attempts, with four pauses.
    let backoff = ImportConfig::default().retry.backoff;
    let attempts: Duration = (1..5).map(|attempt| backoff.pause(attempt)).sum();
    star.log.source.hide_position(true);
    let showing = async {
        sleep(attempts * 3 / 2).await;
        star.log.source.hide_position(false);
    };
    let (copied, ()) = tokio::join!(star.resume(), showing);

    assert_eq!(copied, 0);
    assert_eq!(star.transactions_read(), 2);
}

/// The model has five sets here: two have tables without a key, and the parents of two are in other sets.
#[tokio::test(start_paused = true)]
async fn all_sets_stay_exact_under_writes_kills_and_ddl_of_one() {
    let mut restarts = 0;
    for seed in (0..60).step_by(2) {
        let mut world = CopyFixture::with_tables(seed, TABLES.len());
        let application = &mut world.application;
        assert_eq!(
            oms_core::CascadeGraph::of(&pairs(&application.schemas))
                .groups()
                .len(),
            5
        );

        let lives =
            [30, 100, 400, 40_000, 90_000].map(|most| Duration::from_millis(application.random.below(most)));
        let writing = async {
            for turn in 0..130 {
                if turn == seed * 2 {
                    application.source.ddl("d", "ALTER TABLE part DROP PARTITION p");
                }
                application.write(false);
                let most = if turn < 100 { 5 } else { 20_000 };
                sleep(Duration::from_millis(application.random.below(most))).await;
            }
        };
        let ((report, _), ()) = tokio::join!(import(&world.sink, &world.log, &lives), writing);

        assert_exact(&world, &report, seed);
        let warnings = world.log.warnings.lock().unwrap();
        assert!(
            warnings.iter().all(|text| text.contains("`part`")),
            "seed {seed}: {warnings:?}"
        );
        restarts += warnings.len();
    }
    assert!(restarts >= 10, "{restarts}");
}

/// A parent with text keys of this collation, and two children that are a set each.
fn two_text_sets(collation: &str) -> Vec<Arc<TableSchema>> {
    let mut schemas = text_schemas(collation);
    schemas.push(Arc::new(TableSchema {
        name: TableName::new("d", "sibling"),
        ..TableSchema::clone(&schemas[1])
    }));
    schemas
}

#[tokio::test(start_paused = true)]
async fn sets_that_need_one_snapshot_do_not_end_each_others_copies_for_ever() {
    const CHILDREN: i64 = 200;
    let ours = two_text_sets("utf8mb4_0900_ai_ci");
    let theirs = two_text_sets("utf8mb4_general_ci");
    let source = MemorySource::new(ours.iter().cloned());
    let insert = |table: u32, values: [Value<'_>; 3]| RowChange {
        table,
        before: None,
        after: Some(RowBuilder::build(values.into_iter()).unwrap()),
        cascades: false,
    };

    let plain = Value::Text(b"e");
    let accented = Value::Text("ü".as_bytes());
    let mut rows = Vec::from([plain, accented].map(|key| insert(0, [key, Value::Int(0), Value::Int(0)])));
    for id in 0..CHILDREN {
        // Each set is abandoned after the other's snapshot has begun, and before it ends.
        let parent = if id == 4 { accented } else { plain };
        rows.extend([1, 2].map(|table| insert(table, [Value::Int(id), parent, Value::Int(id)])));
    }
    source.commit(rows);

    let log = Arc::new(LogWithoutActions::new(source.clone(), &ours));
    let sink = MemorySink::new(theirs.iter().cloned(), 0, 300);
    let pairs = ours
        .iter()
        .zip(&theirs)
        .map(|(ours, theirs)| TablePair::by_name(ours.clone(), theirs.clone()).unwrap());
    let config = ImportConfig {
        tuning: ImportTuning {
            workers: ImportWorkers::Fixed(3),
            ..ImportTuning::default()
        },
        chunk_rows: 2,
        batch_bytes: 1,
        ..ImportConfig::default()
    };
    let importer = Importer::new(
        Arc::new(source),
        Arc::new(sink.clone()),
        token("full-import", 1),
        Arc::new(pairs.collect()),
        config,
    )
    .with_log(Some(log.clone()));

    let cancel = CancellationToken::new();
    let ended = timeout(Duration::from_secs(120), Box::pin(importer.run(&cancel))).await;

    let ImportEnd::Finished(report) = ended.expect("the import does not end").unwrap() else {
        panic!("the import was cancelled");
    };
    assert!(report.is_complete(), "{report:?}");
    let copied: Vec<usize> = sink_contents(&theirs, &sink)
        .iter()
        .map(|rows| rows.len())
        .collect();
    assert_eq!(copied, [2, 200, 200]);
    let warnings = log.warnings.lock().unwrap();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
}
