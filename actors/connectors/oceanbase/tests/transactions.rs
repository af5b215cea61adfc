//! Tests that a capture gives the transactions of the redo log, and net changes only where it says so.

use std::{sync::Arc, time::Duration};

use oms_core::{
    Capture, CapturedTables, ChangeDetection, Gtid, LogEvent, NamedPositions as _, Position, Row,
    Source as _, TableMap, TableName, Value, codes,
};
use oms_mysql_family::connection::Endpoint;
use oms_oceanbase::{OceanBaseSource, RedoLogAccess};
use oms_testbed::{Client, MovableAddress, PortLease, Server, ServerKind, ServerOptions, StatementCounter};

use crate::sink_bed::endpoint;

const DEADLINE: Duration = Duration::from_secs(90);

#[derive(Debug, Default)]
pub(crate) struct Commit {
    pub(crate) id: Option<Gtid>,
    time_us: i64,
    position: Option<Position>,
    /// Each as `table old>new`, or a DDL statement.
    pub(crate) changes: Vec<String>,
}

/// The values of a row, with the length in place of a long one.
fn shown(row: Option<&Row>) -> String {
    let values = row
        .into_iter()
        .flat_map(|row| (0..row.len()).map(|column| row.get(column)));
    let texts = values.map(|value| match value {
        Value::Int(number) => number.to_string(),
        Value::Text(text) if text.len() > 100 => format!("{} bytes", text.len()),
        Value::Text(text) => String::from_utf8_lossy(text).into_owned(),
        Value::Json(text) => text.to_owned(),
        other => format!("{other:?}"),
    });
    texts.collect::<Vec<_>>().join(",")
}

/// A capture of the database `d`, whose table `t` has the row `(0, 0)`.
pub(crate) struct Stream {
    server: Server,
    pub(crate) client: Client,
    /// What [`Self::source`] sends to the server.
    pub(crate) requests: StatementCounter,
    log_address: MovableAddress,
    pub(crate) source: OceanBaseSource,
    names: Vec<TableName>,
    /// The definitions before the next DDL statement, and after each.
    definitions: Vec<Arc<TableMap>>,
    pub(crate) capture: Box<dyn Capture>,
}

impl Stream {
    /// Returns when the log is trusted. `tables` are names and definitions.
    pub(crate) async fn start(kind: ServerKind, for_messages: bool, tables: &[(&str, &str)]) -> Self {
        let create = |(name, definition): &(&str, &str)| format!("CREATE TABLE {name} {definition}");
        let setup: Vec<String> = tables.iter().map(create).collect();
        let names: Vec<String> = tables.iter().map(|(name, _)| name.to_string()).collect();
        Self::start_with(kind, for_messages, &setup, &names).await
    }

    /// As [`Self::start`], with the statements that create these tables.
    pub(crate) async fn start_with(
        kind: ServerKind,
        for_messages: bool,
        setup: &[String],
        tables: &[String],
    ) -> Self {
        let server = Server::start(kind, ServerOptions::source()).await.unwrap();
        let mut client = server.client().await.unwrap();
        let first = [
            "CREATE DATABASE d",
            "USE d",
            "CREATE TABLE t (id INT PRIMARY KEY, v INT)",
            "INSERT INTO t VALUES (0, 0)",
        ];
        client.run_all(&first).await.unwrap();
        for statement in setup {
            client.query_drop(statement).await.unwrap();
        }

        let mut names = vec![TableName::new("d", "t")];
        names.extend(tables.iter().map(|name| TableName::new("d", name.as_str())));

        let requests = StatementCounter::to(server.port()).await.unwrap();
        let counted = Endpoint {
            port: requests.port,
            ..endpoint(&server)
        };
        let log_address = MovableAddress::start(server.rpc_port().unwrap()).await.unwrap();
        let tables = CapturedTables::selected(["d".to_owned()], Arc::new(|_| true));
        let source = OceanBaseSource::new(counted, tables)
            .with_audit_pause(Duration::from_secs(3_600))
            .with_redo_log(RedoLogAccess::Addresses(vec![(None, log_address.port())]))
            .with_transactions(std::env::temp_dir())
            .for_messages(for_messages);
        let capture = source
            .open_capture(&source.current_position().await.unwrap())
            .await
            .unwrap();

        let mut stream = Self {
            server,
            client,
            requests,
            log_address,
            source,
            names,
            definitions: Vec::new(),
            capture,
        };
        stream.load_definitions().await;
        stream.await_transactions().await;
        stream
    }

    async fn load_definitions(&mut self) {
        let schemas = self.source.load_tables(&self.names).await.unwrap();
        self.definitions.push(Arc::new(TableMap::new(
            schemas.into_iter().map(Arc::new).collect(),
        )));
    }

    async fn await_transactions(&mut self) {
        let writing = async {
            while self.capture.change_detection() != Some(ChangeDetection::Transactions) {
                assert_eq!(self.run(&["UPDATE t SET v = v + 1 WHERE id = 0"]).await.len(), 1);
            }
        };
        tokio::time::timeout(DEADLINE, writing).await.unwrap();
    }

    /// Reads all that is committed now.
    async fn commits(&mut self) -> Vec<Commit> {
        let end = self.source.current_position().await.unwrap();
        self.commits_until(end).await
    }

    pub(crate) async fn commits_until(&mut self, end: Position) -> Vec<Commit> {
        let mut commits = Vec::new();
        let mut open = Commit::default();
        loop {
            let record = tokio::time::timeout(DEADLINE, self.capture.next())
                .await
                .unwrap()
                .unwrap();
            let tables = self.definitions[0].clone();
            let mut events = Vec::new();
            self.source
                .decoder(tables.clone(), &end)
                .unwrap()
                .decode(&record, &mut events)
                .unwrap();

            for event in events {
                match event {
                    LogEvent::Begin { id } => {
                        open = Commit {
                            id,
                            ..Commit::default()
                        }
                    }
                    LogEvent::Row(change) => {
                        let name = &tables.get(change.table).unwrap().name.table;
                        open.changes.push(format!(
                            "{name} {}>{}",
                            shown(change.before.as_ref()),
                            shown(change.after.as_ref())
                        ));
                    }
                    LogEvent::Commit {
                        position,
                        source_time_us,
                    } => {
                        open.time_us = source_time_us;
                        open.position = Some(position);
                        commits.push(std::mem::take(&mut open));
                    }
                    // seekdb 1.2 creates this database some seconds after its start.
                    LogEvent::Ddl(ddl) if ddl.statement.contains("sys_external_tbs") => {}
                    LogEvent::Ddl(ddl) => {
                        assert!(self.definitions.len() > 1, "unexpected DDL: {}", ddl.statement);
                        self.definitions.remove(0);
                        commits.push(Commit {
                            changes: vec![ddl.statement],
                            ..Commit::default()
                        });
                    }
                    _ => {}
                }
            }
            if record.position.is_some_and(|at| at >= end) {
                return commits;
            }
        }
    }

    /// Runs statements, and returns the changes of each commit.
    async fn run(&mut self, statements: &[&str]) -> Vec<Vec<String>> {
        self.client.run_all(statements).await.unwrap();
        self.commits()
            .await
            .into_iter()
            .map(|commit| commit.changes)
            .collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_version_comes_in_its_transaction_and_order() {
    let child = "(id INT PRIMARY KEY, t INT, FOREIGN KEY (t) REFERENCES t (id) ON DELETE CASCADE)";
    let tables = [
        ("child", child),
        (
            "keyless",
            "(a INT, b VARCHAR(9)) PARTITION BY HASH (a) PARTITIONS 2",
        ),
    ];
    let mut stream = Stream::start(ServerKind::SeekDb, true, &tables).await;

    #[rustfmt::skip]
    let statements = [
        "BEGIN", "INSERT INTO t VALUES (1, 1)", "INSERT INTO child VALUES (5, 1)", "UPDATE t SET v = 2 WHERE id = 1",
        "SAVEPOINT s", "DELETE FROM child", "ROLLBACK TO s", "UPDATE t SET v = 3 WHERE id = 1", "COMMIT",
        "BEGIN", "INSERT INTO t VALUES (2, 2)", "ROLLBACK",
        "BEGIN", "INSERT INTO keyless VALUES (1, 'x')", "UPDATE keyless SET b = NULL", "DELETE FROM keyless", "COMMIT",
        "REPLACE INTO t VALUES (1, 4)",
        "INSERT INTO t VALUES (1, 0) ON DUPLICATE KEY UPDATE v = 5",
        "INSERT INTO child VALUES (5, 1)",
        "UPDATE child SET id = 6",
        "DELETE FROM t WHERE id = 1",
    ];
    stream.client.run_all(&statements).await.unwrap();
    let commits = stream.commits().await;

    let changes: Vec<_> = commits.iter().map(|commit| commit.changes.join("; ")).collect();
    let expected = [
        "t >1,1; child >5,1; t 1,1>1,2; t 1,2>1,3",
        "keyless >1,x; keyless 1,x>1,Null; keyless 1,Null>",
        "t 1,3>1,4; child 5,1>",
        "t 1,4>1,5",
        "child >5,1",
        "child 5,1>; child >6,1",
        "t 1,5>; child 6,1>",
    ];
    assert_eq!(changes, expected);
    assert!(commits.iter().all(|commit| commit.id.is_some()));
    // SCNs are nanoseconds, so two commits may share a microsecond.
    assert!(commits.is_sorted_by(|a, b| a.id != b.id && a.position < b.position && a.time_us <= b.time_us));
    assert_eq!(stream.capture.net_change_interval(), None);

    // Each commit is a position, with a proof that holds.
    for commit in &commits {
        stream
            .source
            .check_continuity(commit.position.as_ref().unwrap())
            .await
            .unwrap();
    }
    stream.capture = stream
        .source
        .open_capture(commits[1].position.as_ref().unwrap())
        .await
        .unwrap();
    let again: Vec<_> = stream
        .run(&[])
        .await
        .iter()
        .map(|changes| changes.join("; "))
        .collect();
    assert_eq!(again, expected[2..]);
}

async fn values_that_the_log_lacks_are_filled_in(kind: ServerKind) {
    let tables = [
        ("large", "(id INT PRIMARY KEY, v INT, body LONGTEXT)"),
        (
            "computed",
            "(id INT PRIMARY KEY, v INT, twice INT AS (2 * v) VIRTUAL)",
        ),
        ("documents", "(id INT PRIMARY KEY, d JSON)"),
        (
            "events",
            "(id INT PRIMARY KEY, d JSON, state ENUM('new', 'paid'), day DATE, \
             price VARCHAR(9) AS (d->>'$.p') VIRTUAL, euros INT AS (d->>'$.p') VIRTUAL, \
             label CHAR(20) AS (CONCAT(state, ' é ', day, ' ')) VIRTUAL)",
        ),
        (
            "places",
            "(id INT PRIMARY KEY, n INT, p POINT, spot POINT AS (POINT(n, n)) VIRTUAL, east INT AS (ST_X(p)) VIRTUAL, \
             level ENUM('low', 'high') AS (IF(n > 5, 'HIGH ', 'low')) VIRTUAL, odd BIT(1) AS (n % 2) VIRTUAL, \
             due YEAR AS (2000 + n) VIRTUAL)",
        ),
    ];
    let mut stream = Stream::start(kind, true, &tables).await;

    let changes = [
        (
            "INSERT INTO large VALUES (1, 1, REPEAT('x', 50000))",
            "large >1,1,50000 bytes",
        ),
        ("UPDATE large SET v = 2", "large 1,1,50000 bytes>1,2,50000 bytes"),
        (
            "UPDATE large SET body = 'short'",
            "large 1,2,50000 bytes>1,2,short",
        ),
        ("INSERT INTO computed (id, v) VALUES (1, 4)", "computed >1,4,8"),
        (
            "INSERT INTO documents VALUES (1, '[1e300]')",
            "documents >1,[1e300]",
        ),
        ("DELETE FROM documents", "documents 1,[1e300]>"),
    ];
    for (statement, expected) in changes {
        assert_eq!(stream.run(&[statement]).await, [[expected]]);
    }
    let minimal = [
        "SET binlog_row_image = MINIMAL",
        "UPDATE large SET v = 3",
        "SET binlog_row_image = FULL",
    ];
    assert_eq!(stream.run(&minimal).await, [["large 1,2,short>1,3,short"]]);

    // No snapshot shows this document, so it is the log's.
    let document = r#"{"a": [-1, 70000, 2.5, null, true], "bé": {"c": "x\"y\n"}}"#;
    let insert = format!(
        "INSERT INTO documents VALUES (2, '{}')",
        document.replace('\\', "\\\\")
    );
    let commits = stream
        .run(&["BEGIN", &insert, "DELETE FROM documents", "COMMIT", &insert])
        .await;
    let inserted = format!("documents >2,{document}");
    assert_eq!(
        commits,
        [
            vec![inserted.clone(), format!("documents 2,{document}>")],
            vec![inserted]
        ]
    );

    // No snapshot shows the versions in between, so the source computes them.
    #[rustfmt::skip]
    let twice = [
        "BEGIN", "UPDATE computed SET v = 5", "UPDATE computed SET v = 6",
        "INSERT INTO events (id, d, state, day) VALUES (1, JSON_OBJECT('p', 19.90), 'paid', '2020-01-02')",
        "UPDATE events SET d = NULL, day = NULL", "DELETE FROM events", "COMMIT",
    ];
    let changes = stream.run(&twice).await.concat();
    assert_eq!(changes[..2], ["computed 1,4,8>1,5,10", "computed 1,5,10>1,6,12"]);
    assert!(changes[2].ends_with(",19.90,20,paid é 2020-01-02"), "{changes:?}");
    assert_eq!(changes[4..], ["events 1,Null,Enum(2),Null,Null,Null,Null>"]);

    #[rustfmt::skip]
    let moves = [
        "BEGIN", "INSERT INTO places (id, n, p) VALUES (1, 7, POINT(3, 4))", "UPDATE places SET n = 2, p = NULL", "COMMIT",
    ];
    let changes = stream.run(&moves).await.concat();
    let spot = [
        &[0, 0, 0, 0, 1, 1, 0, 0, 0][..],
        &7_f64.to_le_bytes(),
        &7_f64.to_le_bytes(),
    ]
    .concat();
    let inserted = format!("{:?},3,Enum(2),Bit(1),Year(2007)", Value::Geometry(&spot));
    assert!(changes[0].ends_with(&inserted), "{changes:?}");
    assert!(
        changes[1].ends_with(",Null,Enum(1),Bit(0),Year(2002)"),
        "{changes:?}"
    );
    assert_eq!(stream.capture.net_change_interval(), None);

    // A minimal image of a version in between is in no snapshot either.
    #[rustfmt::skip]
    let minimal_twice = [
        "SET binlog_row_image = MINIMAL", "BEGIN", "UPDATE large SET v = 4", "UPDATE large SET v = 5", "COMMIT",
    ];
    stream.client.run_all(&minimal_twice).await.unwrap();
    let commits = stream.commits().await;
    assert_eq!(commits[0].changes, ["large 1,3,short>1,5,short"]);
    assert!(commits[0].id.is_some());
    assert_eq!(
        stream.capture.net_change_interval().unwrap().to_us,
        commits[0].time_us
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn values_that_the_log_lacks_are_filled_in_at_seekdb() {
    values_that_the_log_lacks_are_filled_in(ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn values_that_the_log_lacks_are_filled_in_at_seekdb_12_long() {
    values_that_the_log_lacks_are_filled_in(ServerKind::SeekDb12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_comes_in_its_place_and_a_gap_is_reported() {
    let mut stream = Stream::start(ServerKind::SeekDb, true, &[]).await;
    let mut open = stream.server.client().await.unwrap();

    // This transaction has rows of two shapes.
    let early = [
        "BEGIN",
        "INSERT INTO d.t VALUES (2, 2), (9, 9)",
        "DELETE FROM d.t WHERE id = 9",
    ];
    open.run_all(&early).await.unwrap();
    let alter = "ALTER TABLE t ADD w INT DEFAULT 7";
    stream
        .client
        .run_all(&["INSERT INTO t VALUES (1, 1)", "DELETE FROM t WHERE id = 1", alter])
        .await
        .unwrap();
    open.run_all(&["INSERT INTO d.t VALUES (3, 3, 3)", "COMMIT"])
        .await
        .unwrap();
    stream.load_definitions().await;

    let expected = [
        &["t >1,1"][..],
        &["t 1,1>"],
        &[alter],
        &["t >2,2,7", "t >9,9,7", "t 9,9,7>", "t >3,3,3"],
        &["t 2,2,7>"],
    ];
    assert_eq!(stream.run(&["DELETE FROM t WHERE id = 2"]).await, expected);
    assert_eq!(stream.capture.net_change_interval(), None);

    let closed = PortLease::take().unwrap();
    stream.log_address.move_to(closed.port());
    let versions = [
        "BEGIN",
        "UPDATE t SET v = 4 WHERE id = 3",
        "UPDATE t SET v = 5 WHERE id = 3",
        "COMMIT",
    ];
    stream.client.run_all(&versions).await.unwrap();
    let commits = stream.commits().await;
    assert_eq!(commits[0].changes, ["t 3,3,3>3,5,3"]);

    stream.log_address.move_to(stream.server.rpc_port().unwrap());
    stream.await_transactions().await;
    let interval = stream.capture.net_change_interval().unwrap();
    assert!(
        interval.from_us < commits[0].time_us && commits[0].time_us <= interval.to_us,
        "{interval:?}"
    );
    assert_eq!(stream.run(&versions).await, [["t 3,5,3>3,4,3", "t 3,4,3>3,5,3"]]);

    added_times_cost_no_version(&mut stream, &mut open).await;
}

/// Adds columns that default to the present time, while the session `open` has versions that no snapshot will show.
async fn added_times_cost_no_version(stream: &mut Stream, open: &mut Client) {
    let earlier_gap = stream.capture.net_change_interval();
    let early = [
        "BEGIN",
        "INSERT INTO d.t VALUES (8, 8, 8)",
        "DELETE FROM d.t WHERE id = 8",
    ];
    open.run_all(&early).await.unwrap();

    let alter = "ALTER TABLE t ADD seen TIMESTAMP NULL DEFAULT CURRENT_TIMESTAMP, \
                 ADD made DATETIME(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)";
    stream
        .client
        .run_all(&["SET time_zone = '+08:00'", alter])
        .await
        .unwrap();
    open.query_drop("COMMIT").await.unwrap();
    stream.load_definitions().await;

    // The log has the times of a row that is deleted afterwards.
    let changes = stream.run(&["DELETE FROM t WHERE id = 3"]).await.concat();
    let deleted = changes.last().and_then(|change| change.strip_prefix("t 3,5,3,"));
    let times = deleted
        .unwrap_or_else(|| panic!("{changes:?}"))
        .trim_end_matches('>');
    let expected = [
        alter.to_owned(),
        format!("t >8,8,8,{times}"),
        format!("t 8,8,8,{times}>"),
        format!("t 3,5,3,{times}>"),
    ];
    assert_eq!(changes, expected);
    assert_eq!(stream.capture.net_change_interval(), earlier_gap);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_gets_rows_in_an_order_that_its_unique_keys_accept() {
    let tables = [("ranks", "(id INT PRIMARY KEY, place INT, UNIQUE KEY (place))")];
    let mut stream = Stream::start(ServerKind::SeekDb, false, &tables).await;
    stream.run(&["INSERT INTO ranks VALUES (1, 1), (2, 2)"]).await;

    #[rustfmt::skip]
    let by_steps = [
        "BEGIN", "UPDATE ranks SET place = 9 WHERE id = 1", "UPDATE ranks SET place = 1 WHERE id = 2",
        "UPDATE ranks SET place = 2 WHERE id = 1", "COMMIT",
    ];
    assert_eq!(
        stream.run(&by_steps).await,
        [["ranks 1,1>1,9", "ranks 2,2>2,1", "ranks 1,9>1,2"]]
    );

    let exchanged = stream.run(&["UPDATE ranks SET place = 3 - place"]).await;
    let first_row_first = [["ranks 2,1>", "ranks 1,2>1,1", "ranks >2,2"]];
    let second_row_first = [["ranks 1,2>", "ranks 2,1>2,2", "ranks >1,1"]];
    assert!(
        exchanged == first_row_first || exchanged == second_row_first,
        "{exchanged:?}"
    );

    // More rows than are decoded together.
    let digits = "(SELECT 0 AS d UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4)";
    let numbers = (0..6)
        .map(|place| format!("{} * d{place}.d", 5_u32.pow(place)))
        .collect::<Vec<_>>()
        .join(" + ");
    let factors = (0..6)
        .map(|place| format!("{digits} d{place}"))
        .collect::<Vec<_>>()
        .join(", ");
    let fill = format!("INSERT INTO t SELECT 1 + {numbers}, 0 FROM {factors}");
    let large = stream
        .run(&["BEGIN", &fill, "UPDATE t SET v = 1 WHERE id = 15625", "COMMIT"])
        .await
        .concat();
    assert_eq!(
        (large.len(), large[15_625].as_str()),
        (15_626, "t 15625,0>15625,1")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_capture_starts_before_the_oldest_snapshot_long() {
    let tables = [("large", "(id INT PRIMARY KEY, v INT, body LONGTEXT)")];
    let mut stream = Stream::start(ServerKind::SeekDb12, true, &tables).await;
    stream
        .run(&["INSERT INTO large VALUES (1, 1, REPEAT('x', 50000))"])
        .await;
    let client = &mut stream.client;
    let start = client.query_count("SELECT current_scn()").await.unwrap();
    let changes = ["INSERT INTO t VALUES (1, 1)", "CREATE DATABASE other"];
    client.run_all(&changes).await.unwrap();
    let before_update = client.query_count("SELECT current_scn()").await.unwrap();
    client
        .query_drop("UPDATE t SET v = 2 WHERE id = 1")
        .await
        .unwrap();
    client.query_drop("UPDATE large SET v = 2").await.unwrap();
    let after_large = client.query_count("SELECT current_scn()").await.unwrap();
    client.query_drop("DELETE FROM t WHERE id = 1").await.unwrap();

    client
        .query_drop("ALTER SYSTEM SET undo_retention = 1")
        .await
        .unwrap();
    let expiry = async {
        let past = format!("SELECT COUNT(*) FROM large AS OF SNAPSHOT {after_large} n");
        while client.query_count(&past).await.is_ok() {
            client
                .run_all(&["ALTER SYSTEM MAJOR FREEZE", "DO SLEEP(5)"])
                .await
                .unwrap();
        }
    };
    tokio::time::timeout(4 * DEADLINE, expiry).await.unwrap();
    client
        .query_drop("ALTER SYSTEM SET undo_retention = 1800")
        .await
        .unwrap();

    // The unchanged large value is in no snapshot any more, and that is not hidden.
    let source = stream.source.clone();
    let named = async |scn: u64| source.position_named(&scn.to_string()).await;
    let mut capture = source.open_capture(&named(start).await.unwrap()).await.unwrap();
    let mut positions = Vec::new();
    let failure = loop {
        match capture.next().await {
            Ok(record) => positions.extend(record.position),
            Err(failure) => break failure,
        }
    };
    assert_eq!(failure.code(), codes::src::LOG_PURGED, "{failure}");
    let last = positions.last().unwrap();
    assert!(named(before_update).await.unwrap() < *last && *last < named(after_large).await.unwrap());
    assert_eq!(
        source.check_position(last).await.unwrap_err().code(),
        codes::src::LOG_PURGED
    );

    stream.capture = source
        .open_capture(&named(after_large).await.unwrap())
        .await
        .unwrap();
    assert_eq!(stream.run(&[]).await, [["t 1,2>"]]);

    stream.client.query_drop("ALTER TABLE t ADD w INT").await.unwrap();
    assert_eq!(
        named(after_large).await.unwrap_err().code(),
        codes::src::LOG_PURGED
    );
}
