//! `omsnode assess` finds what would stop a migration or its application, and changes nothing at the source.

use std::process::Command;

use oms_proto::v1::{
    AssessProjectRequest, Assessment, Finding,
    FindingSeverity::{self, Blocker, NotChecked, Note, Warning},
    PrecheckStatus, Side, StartSwitchoverRequest, StepKind, StepState, UpdateDataSourceRequest,
};
use oms_testbed::{OmsNode, Scenario, Server, ServerKind, ServerOptions, data_source_kind};

/// Runs the command with JSON output, and gives its exit code and report.
fn assess(node: &OmsNode, arguments: &[&str]) -> (Option<i32>, Assessment) {
    let mut command = Command::new(OmsNode::binary().unwrap());
    // With URLs, blockers are saved in the working directory.
    let directory = tempfile::tempdir().unwrap();
    command
        .current_dir(directory.path())
        .env("OMSNODE_SERVER", node.advertised())
        .args(["--output", "json", "assess"])
        .args(arguments);
    let output = tokio::task::block_in_place(|| command.output()).unwrap();
    let report = serde_json::from_slice(&output.stdout);
    let report =
        report.unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&output.stderr)));
    (output.status.code(), report)
}

/// The finding of this severity and key that has a subject with this text in its name.
fn about<'r>(
    report: &'r Assessment,
    severity: FindingSeverity,
    key: &str,
    name: &str,
) -> Option<&'r Finding> {
    let mut findings = report.findings.iter();
    findings.find(|f| {
        f.severity() == severity && f.key == key && f.subjects.iter().any(|s| s.name.contains(name))
    })
}

#[track_caller]
pub(crate) fn expect<'r>(
    report: &'r Assessment,
    severity: FindingSeverity,
    key: &str,
    name: &str,
) -> &'r Finding {
    about(report, severity, key, name).unwrap_or_else(|| panic!("no {severity:?} {key} {name}: {report:#?}"))
}

fn url(server: &Server, database: &str) -> String {
    let kind = data_source_kind(server.kind()).name();
    let (user, password, port) = (server.oms_user(), server.password(), server.port());
    format!("{kind}://{user}:{password}@127.0.0.1:{port}{database}")
}

async fn start(source: ServerKind, destination: ServerKind) -> Scenario {
    let options = ServerOptions::source().set("performance_schema", "ON");
    let starting = Scenario::start_with(source, options, destination, ServerOptions::destination());
    Box::pin(starting).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn urls_are_assessed_before_anything_exists() {
    let scenario = start(ServerKind::Mysql80, ServerKind::SeekDb).await;
    let mut sql = scenario.source.client().await.unwrap();
    sql.run_all(&[
        "SET NAMES utf8mb4",
        "SET GLOBAL binlog_expire_logs_seconds = 1",
        "CREATE DATABASE shop",
        "USE shop",
        "CREATE TABLE tags (id INT PRIMARY KEY, tag VARCHAR(9), UNIQUE KEY by_tag (tag))",
        "INSERT INTO tags VALUES (1, '😀'), (2, '😁'), (3, 'a'), (4, NULL), (5, NULL)",
        "CREATE TABLE `<b>` (id INT PRIMARY KEY, a TEXT DEFAULT ('x'), b TEXT DEFAULT ('y'))",
        "CREATE TABLE items (id INT PRIMARY KEY, tag INT, FOREIGN KEY (tag) REFERENCES tags (id) ON DELETE CASCADE)",
        "CREATE TRIGGER counted AFTER DELETE ON items FOR EACH ROW SET @gone = OLD.id",
        "CREATE TABLE pages (id INT PRIMARY KEY, title TEXT, FULLTEXT KEY by_title (title))",
        "SELECT id FROM pages WHERE MATCH (title) AGAINST ('hunter*' IN BOOLEAN MODE)",
        "SELECT title FROM pages WHERE MATCH (title) AGAINST ('hunter' IN BOOLEAN MODE)",
        "SELECT id FROM tags WHERE tag = 'hunter2'", "SET NAMES utf8mb4 COLLATE utf8mb4_unicode_520_ci", "ALTER TABLE items ADD note VARCHAR(9) COLLATE utf8mb4_unicode_520_ci", "ALTER TABLE items ADD amount INT", "DELETE a, b FROM tags a, tags b WHERE a.id = b.id + 100",
        "SELECT ps_current_thread_id() FROM tags WHERE tag = 'hunter2'",
        "SELECT ps_current_thread_id() FROM tags WHERE tag = 'hunter3'",
    ])
    .await
    .unwrap();
    let logged = sql.query_one("SELECT @@global.gtid_executed").await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let page = folder.path().join("report.html");
    let (from, to) = (url(&scenario.source, "/shop"), url(&scenario.destination, ""));
    let (exit, report) = assess(&scenario.node, &[&from, &to, "--html", page.to_str().unwrap()]);

    assert_eq!((exit, report.tables), (Some(1), 4), "{report:#?}");
    assert!(report.findings.is_sorted_by_key(|f| f.severity), "{report:#?}");
    let first = &report.findings[0];
    assert_eq!(
        (first.code.as_str(), first.executions),
        ("OMS-PRECHECK-0004", 2),
        "{report:#?}"
    );
    expect(&report, Blocker, "STATEMENTS", "ps_current_thread_id");
    // seekdb prepares a search for a prefix, and refuses it when it plans it.
    expect(&report, Blocker, "STATEMENTS", "SELECT id FROM pages");
    expect(&report, Warning, "STATEMENTS", "SELECT title FROM pages");
    for refused in ["DELETE a", "SET NAMES", "ADD note", "CREATE TABLE `<b>`"] {
        expect(&report, Blocker, "STATEMENTS", refused);
    }
    for accepted in ["SELECT id FROM tags", "ADD amount", "CREATE TABLE items"] {
        assert!(!format!("{report:?}").contains(accepted), "{report:#?}");
    }
    let mut there = scenario.destination.client().await.unwrap();
    let left = there
        .query_strings("SHOW TABLES FROM omsnode_meta LIKE 'rehearsal%'")
        .await
        .unwrap();
    assert!(left.is_empty(), "{left:?}");
    let collision = expect(&report, Blocker, "VALUES", "key `by_tag`");
    assert_eq!(collision.subjects[0].detail, "rows: 1", "{report:#?}");
    expect(&report, Warning, "OBJECTS", "`<b>`");
    expect(&report, Warning, "SOURCE_CHANGES", "`counted`");
    let moved = expect(&report, NotChecked, "SWITCHOVER", "trigger/shop.counted");
    assert_eq!(about(&report, Note, "SWITCHOVER", "trigger/shop.counted"), None);
    assert!(moved.subjects[0].detail.contains("`items_ibfk_1`"), "{report:#?}");
    for key in ["VERSION", "LOG_RETENTION"] {
        let mut findings = report.findings.iter();
        assert!(
            findings.any(|f| f.key == key && f.severity() == Warning),
            "{key}: {report:#?}"
        );
    }
    assert!(
        report.findings.iter().filter(|f| f.key.ends_with("ZONE")).count() == 1,
        "{report:#?}"
    );
    // Reverse replication writes at the source, too.
    for (grants, writing) in [
        (&report.source_grants, "INSERT"),
        (&report.destination_grants, "ALL PRIVILEGES"),
    ] {
        assert!(
            grants
                .iter()
                .any(|grant| grant.contains(writing) && grant.contains("`shop`.*")),
            "{grants:?}"
        );
    }
    let page = std::fs::read_to_string(page).unwrap();
    let loads = ["<script", "<link", "<img"].iter().any(|tag| page.contains(tag));
    assert!(page.contains("default-src 'none'") && !loads, "{page}");
    assert!(page.contains("&lt;b&gt;") && !page.contains("<b>"), "{page}");
    assert!(!format!("{report:?}{page}").contains("hunter"), "{report:#?}");

    let sent = "SELECT COUNT(*) FROM performance_schema.events_statements_summary_by_digest \
                WHERE digest_text LIKE 'CREATE TRIGGER%omsnode%'";
    assert_eq!(sql.query_count(sent).await.unwrap(), 0);

    let (_, shown) = assess(
        &scenario.node,
        &["src", "dst", "--database", "shop", "--show-literals"],
    );
    expect(&shown, Blocker, "STATEMENTS", "hunter");
    let collision = expect(&shown, Blocker, "VALUES", "key `by_tag`");
    assert!(collision.subjects[0].detail.contains("`id` = "), "{shown:#?}");
    assert_eq!(
        sql.query_one("SELECT @@global.gtid_executed").await.unwrap(),
        logged
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_replays_only_reads_under_its_new_names() {
    let scenario = start(ServerKind::MariaDb, ServerKind::Mysql80).await;
    let (node, project) = (&scenario.node, &scenario.project);
    let mut sql = scenario.source.client().await.unwrap();
    sql.run_all(&[
        "CREATE DATABASE shop",
        "USE shop",
        "CREATE TABLE t (id INT PRIMARY KEY, n VARCHAR(9), c INT)",
        "INSERT INTO t VALUES (1, 'a', 1), (2, 'b', 1), (3, 'c', 1)",
        "CREATE TABLE grown (id INT PRIMARY KEY)",
        "INSERT INTO grown VALUES (1)",
    ])
    .await
    .unwrap();
    let mut spec = scenario.spec(&["shop"]);
    spec.databases[0].rename_to = "store".to_owned();
    scenario.launch(spec).await.unwrap();
    let verified = project.wait_step(node, StepKind::FullVerifier, &[StepState::Finished]);
    verified.await.unwrap();
    let (exit, report) = assess(node, &["--project", "test"]);
    assert_eq!((exit, report.blockers), (Some(0), 0), "{report:#?}");
    let printed = node.client(&["assess", "--project", "test"]).unwrap();
    assert!(
        printed.contains("VERSION") && printed.contains("`store`.*"),
        "{printed}"
    );

    let folder = tempfile::tempdir().unwrap();
    let (general, slow) = (folder.path().join("general.log"), folder.path().join("slow.log"));
    let (general, slow) = (general.to_str().unwrap(), slow.to_str().unwrap());
    let logging = format!(
        "SET GLOBAL general_log_file = '{general}', GLOBAL slow_query_log_file = '{slow}', GLOBAL general_log = 1, \
         GLOBAL slow_query_log = 1"
    );
    sql.run_all(&[
        "SET SESSION long_query_time = 0, slow_query_log = 1",
        logging.as_str(),
        "USE shop",
        "SELECT n FROM shop.t WHERE id = 1",
        "SELECT id, n FROM t ORDER BY c LIMIT 2",
        "SELECT SUM(id) FROM t",
        "SELECT MIN(a.id * b.id + c.id) FROM grown a, grown b, grown c",
        "SELECT RAND(), id FROM t",
        "SELECT c FROM t FOR UPDATE",
        "UPDATE t SET c = c + 1 WHERE id = 3",
        "DELETE FROM t WHERE id = 98 RETURNING id",
        "DELETE FROM t WHERE id = 99 RETURNING id",
        "SET GLOBAL general_log = 0, GLOBAL slow_query_log = 0",
    ])
    .await
    .unwrap();
    project.wait_caught_up(node).await.unwrap();
    let mut there = scenario.destination.client().await.unwrap();
    there
        .query_drop("INSERT INTO store.t VALUES (9, 'z', 9)")
        .await
        .unwrap();
    // The join has the same result there, from eight million rows.
    let grow = "INSERT INTO store.grown WITH RECURSIVE s (n) AS (SELECT 2 UNION ALL SELECT n + 1 FROM s WHERE n < 200) \
                SELECT n FROM s";
    there.query_drop(grow).await.unwrap();

    for log in [general, slow] {
        let (exit, report) = assess(node, &["--project", "test", "--log", log, "--replay"]);
        assert_eq!((exit, report.blockers), (Some(1), 1), "{report:#?}");
        assert_eq!(
            expect(&report, Blocker, "STATEMENTS", "RETURNING").executions,
            2,
            "{report:#?}"
        );
        let differing = expect(&report, Warning, "REPLAY", "SUM(id)");
        assert_eq!(
            (differing.code.as_str(), differing.count),
            ("OMS-PRECHECK-0005", 1),
            "{report:#?}"
        );
        let slower = expect(&report, Warning, "REPLAY", "grown");
        assert_ne!(slower.code, differing.code, "{report:#?}");
        for unchecked in ["RAND()", "FOR UPDATE", "UPDATE t"] {
            expect(&report, NotChecked, "REPLAY", unchecked);
        }
        for (key, fine) in [
            ("STATEMENTS", "shop.t"),
            ("REPLAY", "shop.t"),
            ("REPLAY", "LIMIT"),
        ] {
            assert!(about(&report, NotChecked, key, fine).is_none(), "{report:#?}");
        }
    }
    assert_eq!(sql.query_count("SELECT SUM(c) FROM shop.t").await.unwrap(), 4);
    assert_eq!(there.query_count("SELECT SUM(c) FROM store.t").await.unwrap(), 13);

    // MariaDB's digests have no literals.
    let (_, report) = assess(node, &["--project", "test"]);
    expect(&report, Blocker, "STATEMENTS", "RETURNING");
    let mut client = node.projects().await.unwrap();

    // Routines are checked by their rehearsal. A view hides a function that writes, and one that shows the time limit.
    sql.run_all(&[
        "GRANT ALL ON *.* TO 'oms'@'%'",
        "CREATE FUNCTION shop.rate(k INT) RETURNS INT DETERMINISTIC RETURN k",
        "CREATE PROCEDURE shop.tidy(k INT) DELETE FROM t WHERE id = k",
        "CREATE PROCEDURE shop.prune() DELETE FROM t WHERE id = 0 RETURNING id",
        "CREATE DATABASE aside",
        "CREATE TABLE aside.written (n INT)",
        "CREATE FUNCTION aside.bump() RETURNS INT DETERMINISTIC BEGIN INSERT INTO aside.written VALUES (1); RETURN 1; END",
        "CREATE FUNCTION aside.allowed() RETURNS INT DETERMINISTIC RETURN @@max_statement_time",
        "CREATE VIEW aside.bumping AS SELECT aside.bump() AS n",
        "CREATE VIEW aside.limited AS SELECT aside.allowed() AS n",
    ])
    .await
    .unwrap();
    let views = [
        "CREATE DATABASE aside",
        "CREATE VIEW aside.bumping AS SELECT 1 AS n",
        "CREATE VIEW aside.limited AS SELECT 5 AS n",
    ];
    there.run_all(&views).await.unwrap();
    let logged = [
        "USE shop",
        "CALL tidy(1)",
        "CALL prune()",
        "CALL aside.unknown()",
        "SELECT rate(id) FROM t",
        "DELETE FROM t WHERE id = rate(1) RETURNING id",
        "SELECT n FROM aside.bumping",
        "SELECT n FROM aside.limited",
    ];
    let request = AssessProjectRequest {
        project: "test".to_owned(),
        query_log: logged
            .map(|text| format!("\t\t 9 Query\t{text}\n"))
            .concat()
            .into_bytes(),
        replay: true,
        ..Default::default()
    };
    let report = client.assess_project(request).await.unwrap().into_inner();
    assert_eq!(report.blockers, 2, "{report:#?}");
    expect(&report, Blocker, "STATEMENTS", "CALL prune");
    expect(&report, Blocker, "STATEMENTS", "RETURNING");
    expect(&report, NotChecked, "STATEMENTS", "aside.unknown");
    for fine in ["CALL tidy", "SELECT rate"] {
        assert!(
            about(&report, NotChecked, "STATEMENTS", fine).is_none(),
            "{report:#?}"
        );
        expect(&report, NotChecked, "REPLAY", fine);
    }
    let refused = expect(&report, NotChecked, "REPLAY", "aside.bumping");
    assert!(refused.subjects[0].detail.contains("1792"), "{report:#?}");
    assert_eq!(
        sql.query_count("SELECT COUNT(*) FROM aside.written")
            .await
            .unwrap(),
        0
    );
    assert!(!format!("{report:?}").contains("aside.limited"), "{report:#?}");

    let refused = client.assess_project(AssessProjectRequest::default()).await;
    assert_eq!(oms_proto::error_of(&refused.unwrap_err()).code, "OMS-API-0001");
}

#[track_caller]
fn finding_of<'r>(report: &'r Assessment, key: &str) -> &'r Finding {
    let found = report.findings.iter().find(|f| f.key == key);
    found.unwrap_or_else(|| panic!("{report:#?}"))
}

#[track_caller]
fn polling_cycle(report: &Assessment) -> &Finding {
    finding_of(report, "DB_POLLING_CYCLE")
}

/// Sets `redo_log` of a data source, and returns the code of a refusal.
async fn set_redo_log(node: &OmsNode, name: &str, redo_log: &str) -> Option<String> {
    let request = UpdateDataSourceRequest {
        name: name.to_owned(),
        redo_log: Some(redo_log.to_owned()),
        ..Default::default()
    };
    let mut client = node.data_sources().await.unwrap();
    let refusal = client.update_data_source(request).await.err();
    refusal.map(|status| oms_proto::error_of(&status).code)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_polling_cycle_is_compared_with_the_undo_retention() {
    let scenario = start(ServerKind::MariaDb, ServerKind::SeekDb).await;
    let node = &scenario.node;
    let mut sql = scenario.source.client().await.unwrap();
    sql.run_all(&[
        "CREATE DATABASE shop",
        "CREATE TABLE shop.t (id INT PRIMARY KEY)",
        "INSERT INTO shop.t VALUES (1)",
    ])
    .await
    .unwrap();
    scenario.launch(scenario.spec(&["shop"])).await.unwrap();
    let verified = scenario
        .project
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished]);
    verified.await.unwrap();

    // As a source, with a table that is small, and then with one that has no statistics.
    let (_, report) = assess(node, &["dst", "src", "--database", "shop"]);
    let finding = polling_cycle(&report);
    assert!(
        finding.severity() == Note && finding.title.contains("1800"),
        "{finding:?}"
    );
    assert!(finding.title.contains("for 1 row "), "{finding:?}");
    let finding = finding_of(&report, "DB_REDO_LOG");
    assert!(
        finding.severity() == Note && finding.title.contains("log_disk_utilization_threshold"),
        "{finding:?}"
    );

    let mut there = scenario.destination.client().await.unwrap();
    there
        .run_all(&["CREATE DATABASE fresh", "CREATE TABLE fresh.unseen (n INT)"])
        .await
        .unwrap();
    let (_, report) = assess(node, &["dst", "src", "--database", "fresh"]);
    let finding = polling_cycle(&report);
    assert!(
        finding.severity() == NotChecked && finding.title.contains("`unseen`"),
        "{finding:?}"
    );

    // As the fallback, with the sizes of a table that only the source has. MyISAM's statistics are exact.
    sql.run_all(&[
        "CREATE DATABASE large",
        "CREATE TABLE large.t (id INT PRIMARY KEY) ENGINE = MyISAM",
        "INSERT INTO large.t SELECT seq FROM large.seq_1_to_12345",
    ])
    .await
    .unwrap();
    let (_, report) = assess(node, &["src", "dst", "--database", "large"]);
    let finding = polling_cycle(&report);
    assert!(
        finding.title.contains("12345") && finding.title.contains("1800"),
        "{finding:?}"
    );

    for (without_way_back, expected) in [
        ("", vec![(Side::Destination, PrecheckStatus::Passed)]),
        ("test", vec![]),
    ] {
        let request = StartSwitchoverRequest {
            project: "test".to_owned(),
            dry_run: true,
            without_way_back: without_way_back.to_owned(),
            ..Default::default()
        };
        let plan = node
            .projects()
            .await
            .unwrap()
            .start_switchover(request)
            .await
            .unwrap()
            .into_inner();
        let found: Vec<_> = plan
            .polling_cycles
            .iter()
            .map(|item| (item.side(), item.status()))
            .collect();
        assert_eq!(found, expected, "{plan:?}");
    }

    // A port that does not serve the log is only a note, also for the fallback.
    for (name, wrong) in [("dst", "on"), ("src", "off")] {
        let refusal = set_redo_log(node, name, wrong).await;
        assert_eq!(refusal.as_deref(), Some("OMS-API-0001"), "{name}");
    }
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    assert_eq!(set_redo_log(node, "dst", &address).await, None);

    let (_, report) = assess(node, &["src", "dst", "--database", "large"]);
    let finding = finding_of(&report, "DB_REDO_LOG");
    assert!(
        finding.severity() == Note && finding.title.contains("`redo_log`"),
        "{finding:?}"
    );
}
