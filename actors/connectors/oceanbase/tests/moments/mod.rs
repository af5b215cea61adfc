//! Tests the server behaviour that polling relies on: which rows a flashback query returns at an earlier SCN, and what becomes of
//! that when a table is redefined. A server that behaves otherwise needs another argument.
#![allow(clippy::print_stdout, reason = "tests")]

mod feeds;
mod forms;

use oms_testbed::{Client, Server, ServerKind, ServerOptions};

const HIDDEN_COLUMN_HINT: &str = "opt_param('hidden_column_visible', 'true')";

/// The result of a query at an earlier SCN.
#[derive(Debug, PartialEq, Eq)]
enum FlashbackResult {
    Rows(u64),
    Refused(u16),
}
use FlashbackResult::{Refused, Rows};

struct Table {
    client: Client,
    has_delta: bool,
}

impl Table {
    async fn run(&mut self, statements: &[&str]) {
        for statement in statements {
            let done = self.client.query_drop(statement).await;
            done.unwrap_or_else(|e| panic!("{statement}: {e}"));
        }
    }

    async fn now(&mut self) -> u64 {
        self.client.query_count("SELECT current_scn()").await.unwrap()
    }

    async fn count(&mut self, query: &str) -> FlashbackResult {
        match self.client.query_count(query).await {
            Ok(rows) => Rows(rows),
            Err(e) => Refused(e.server_code().unwrap_or_else(|| panic!("{query}: {e}"))),
        }
    }

    /// Keys that a delta scan since an SCN gives, each with its fate, in order.
    async fn delta(&mut self, since: u64) -> Result<String, u16> {
        let now = self.now().await;
        let query = format!(
            "SELECT /*+ FULL(d) {HIDDEN_COLUMN_HINT} */ d.id, d.OLD_NEW$$ FROM f.t AS OF SNAPSHOT {now} d WHERE d.ora_rowscn > {since}"
        );
        match self.client.query_strings(&query).await {
            Ok(rows) => {
                let mut all: Vec<String> = rows.iter().map(|r| r.concat()).collect();
                all.sort();
                Ok(all.join(" "))
            }
            Err(e) => Err(e.server_code().unwrap()),
        }
    }

    /// The numbers that stand for a table's storage.
    async fn storage(&mut self) -> Vec<Vec<String>> {
        let query = "SELECT OBJECT_NAME, IFNULL(SUBOBJECT_NAME, ''), OBJECT_ID, IFNULL(DATA_OBJECT_ID, 0) FROM \
                     oceanbase.DBA_OBJECTS WHERE OWNER = 'f' AND OBJECT_TYPE LIKE 'TABLE%' ORDER BY 1, 2";
        self.client.query_strings(query).await.unwrap()
    }

    /// Three rows in two of three partitions.
    async fn make(&mut self) {
        self.run(&[
            "DROP DATABASE IF EXISTS f",
            "CREATE DATABASE f",
            "USE f",
            "CREATE TABLE t (id INT PRIMARY KEY, a INT, v VARCHAR(10)) PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN \
             (10), PARTITION p1 VALUES LESS THAN (20), PARTITION p2 VALUES LESS THAN (30))",
            "INSERT INTO t VALUES (1, 1, 'x'), (2, 2, 'x'), (11, 11, 'x')",
        ])
        .await;
    }
}

/// Statement; rows of before it that are shown after it; whether the storage has other numbers.
const DEFINITIONS: &[(&str, FlashbackResult, bool)] = &[
    ("ALTER TABLE t ADD c INT DEFAULT 5 FIRST", Rows(3), false),
    ("ALTER TABLE t DROP COLUMN v", Rows(3), false),
    ("ALTER TABLE t MODIFY v VARCHAR(20)", Rows(3), false),
    ("ALTER TABLE t MODIFY a BIGINT", Rows(3), false),
    ("ALTER TABLE t RENAME COLUMN a TO b", Rows(3), false),
    ("ALTER TABLE t ADD CHECK (a > 0)", Rows(3), false),
    ("ALTER TABLE t COMMENT 'other'", Rows(3), false),
    ("ALTER TABLE t ADD INDEX ka (a)", Rows(3), false),
    ("ALTER TABLE t ADD UNIQUE ku (a, id)", Rows(3), false),
    ("ALTER TABLE t ADD c INT AFTER a", Rows(3), false),
    ("ALTER TABLE t AUTO_INCREMENT = 100", Rows(3), false),
    (
        "ALTER TABLE t ADD PARTITION (PARTITION p3 VALUES LESS THAN (40))",
        Refused(1412),
        true,
    ),
    // No error: its rows are missing at both SCNs.
    ("ALTER TABLE t DROP PARTITION p1", Rows(2), true),
    ("ALTER TABLE t TRUNCATE PARTITION p0", Refused(1412), true),
    ("TRUNCATE TABLE t", Refused(1412), true),
    (
        "ALTER TABLE t PARTITION BY HASH (id) PARTITIONS 3",
        Refused(1412),
        true,
    ),
    ("ALTER TABLE t DROP PRIMARY KEY", Refused(1412), true),
];

async fn redefined(t: &mut Table) {
    for (statement, shown, is_other) in DEFINITIONS {
        t.make().await;
        let (then, storage) = (t.now().await, t.storage().await);
        let steps = format!(
            "SELECT COUNT(*) FROM oceanbase.__all_ddl_operation WHERE schema_version > {then} DIV 1000 - 3600000000"
        );
        let before = t.client.query_count(&steps).await.unwrap();
        t.run(&[statement]).await;
        assert!(
            t.client.query_count(&steps).await.unwrap() > before,
            "{statement}"
        );
        let query = format!("SELECT /*+ FULL(n) */ COUNT(*) FROM f.t AS OF SNAPSHOT {then} n");
        assert_eq!(t.count(&query).await, *shown, "{statement}");
        assert_eq!(t.storage().await != storage, *is_other, "{statement}");
        if *is_other {
            continue;
        }
        // Nor does any row count as changed.
        let changed = format!("SELECT /*+ FULL(n) */ COUNT(*) FROM f.t n WHERE n.ora_rowscn > {then}");
        assert_eq!(t.count(&changed).await, Rows(0), "{statement}");
        if t.has_delta {
            assert_eq!(t.delta(then).await.as_deref(), Ok(""), "{statement}");
        }
    }
    t.make().await;
    let then = t.now().await;
    // Partitions that are kept can be asked for by themselves.
    t.run(&["ALTER TABLE t ADD PARTITION (PARTITION p3 VALUES LESS THAN (40))"])
        .await;
    let kept = format!("SELECT COUNT(*) FROM f.t PARTITION (p0, p1) AS OF SNAPSHOT {then}");
    assert_eq!(t.count(&kept).await, Rows(3));
    t.run(&["RENAME TABLE t TO u"]).await;
    let query = format!("SELECT /*+ FULL(n) */ COUNT(*) FROM f.u AS OF SNAPSHOT {then} n");
    assert_eq!(t.count(&query).await, Refused(4344));
}

/// All rows of a transaction have one number, which lies between those asked for around it, and which freezes leave.
async fn numbers(t: &mut Table) {
    t.make().await;
    let before = t.now().await;
    t.run(&[
        "BEGIN",
        "UPDATE t SET a = a + 1",
        "INSERT INTO t VALUES (21, 0, 'y')",
    ])
    .await;
    let within = t.now().await;
    t.run(&["COMMIT"]).await;
    let after = t.now().await;
    let numbers = "SELECT DISTINCT ora_rowscn FROM f.t";
    let found = t.client.query_strings(numbers).await.unwrap();
    let scn: u64 = found.concat().concat().parse().unwrap();
    assert!(
        before < within && within < scn && scn <= after,
        "{before} {within} {scn} {after}"
    );
    let at = |scn: u64| format!("SELECT COUNT(*) FROM f.t AS OF SNAPSHOT {scn} n");
    assert_eq!(t.count(&at(scn)).await, Rows(4));
    assert_eq!(t.count(&at(scn - 1)).await, Rows(3));
    for freeze in ["ALTER SYSTEM MINOR FREEZE", "ALTER SYSTEM MAJOR FREEZE"] {
        t.run(&[freeze]).await;
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        assert_eq!(t.client.query_strings(numbers).await.unwrap(), found, "{freeze}");
    }
}

/// Checks the result of a delta scan for each history that a row can have between two SCNs.
async fn fates(t: &mut Table) {
    t.make().await;
    let then = t.now().await;
    t.run(&[
        "UPDATE t SET a = 9 WHERE id = 1",
        "DELETE FROM t WHERE id = 2",
        "INSERT INTO t VALUES (3, 3, 'x'), (4, 4, 'x')",
        "DELETE FROM t WHERE id = 4",
        "UPDATE t SET id = 12 WHERE id = 11",
    ])
    .await;
    if !t.has_delta {
        assert_eq!(t.delta(then).await, Err(1054));
        return;
    }
    assert_eq!(t.delta(then).await.unwrap(), "11O 12N 1N 2O 3N");
    let then = t.now().await;
    t.run(&[
        "DELETE FROM t WHERE id = 1",
        "INSERT INTO t VALUES (1, 9, 'x')",
        "UPDATE t SET a = 8 WHERE id = 3",
        "UPDATE t SET a = 3 WHERE id = 3",
        "UPDATE t SET a = a WHERE id = 12",
    ])
    .await;
    assert_eq!(t.delta(then).await.unwrap(), "1N 3N");
}

/// Checks which queries work at an earlier SCN.
async fn questions(t: &mut Table) {
    t.make().await;
    t.run(&[
        "CREATE TABLE nokey (a INT) PARTITION BY HASH (a) PARTITIONS 2",
        "CREATE TABLE long_values (id INT PRIMARY KEY, x TEXT)",
        "INSERT INTO nokey VALUES (1), (2), (1)",
        "INSERT INTO long_values VALUES (1, 'a'), (2, 'b')",
    ])
    .await;
    let then = t.now().await;
    t.run(&[
        "DELETE FROM t WHERE id = 1",
        "DELETE FROM long_values WHERE id = 1",
    ])
    .await;
    let now = t.now().await;
    let (delta, delta_of_long) = match t.has_delta {
        // Without the column that gives a row's fate it is no delta scan, and deleted rows are missing silently.
        true => (Refused(4016), Refused(4016)),
        false => (Refused(1054), Refused(1054)),
    };
    let fate = format!("SELECT /*+ FULL(d) {HIDDEN_COLUMN_HINT} */ d.OLD_NEW$$");
    let all = [
        (
            format!("SELECT COUNT(*) FROM t AS OF SNAPSHOT {now} + 100000000000"),
            Refused(4344),
        ),
        (format!("SELECT COUNT(*) FROM t AS OF SCN {now}"), Refused(1064)),
        (
            format!("SELECT ora_rowscn FROM t AS OF SNAPSHOT {now}"),
            Refused(1235),
        ),
        (
            format!("SELECT COUNT(*) FROM t AS OF SNAPSHOT {now} n WHERE n.ora_rowscn > {then}"),
            Rows(0),
        ),
        ("SELECT __pk_increment FROM nokey".to_owned(), Refused(1054)),
        (
            format!("INSERT /*+ {HIDDEN_COLUMN_HINT} */ INTO nokey (__pk_increment, a) VALUES (9, 9)"),
            Refused(1054),
        ),
        // Unique within a partition only.
        (
            format!("SELECT /*+ {HIDDEN_COLUMN_HINT} */ COUNT(DISTINCT __pk_increment) FROM nokey"),
            Rows(2),
        ),
        (
            format!("{fate} FROM t AS OF SNAPSHOT {now} d WHERE d.ora_rowscn >= {then}"),
            delta,
        ),
        (
            format!("{fate}, d.x FROM long_values AS OF SNAPSHOT {now} d WHERE d.ora_rowscn > {then}"),
            delta_of_long,
        ),
        // The server says that it writes a binary log, and has none.
        ("SHOW MASTER STATUS".to_owned(), Refused(1064)),
        ("SELECT @@log_bin".to_owned(), Rows(1)),
    ];
    for (query, answer) in all {
        assert_eq!(t.count(&query).await, answer, "{query}");
    }
    // An INSERT that runs as a direct load recreates the table.
    t.run(&[
        "INSERT /*+ append enable_parallel_dml parallel(2) */ INTO long_values SELECT id + 100, 'c' FROM t",
    ])
    .await;
    let shown = if t.has_delta { Refused(1412) } else { Rows(1) };
    let past = format!("SELECT COUNT(*) FROM long_values AS OF SNAPSHOT {now}");
    assert_eq!(t.count(&past).await, shown);
    t.run(&["BEGIN", "UPDATE t SET a = 9"]).await;
    // Rows that are not committed have the greatest number.
    let own = format!("SELECT COUNT(*) FROM t WHERE ora_rowscn = {}", i64::MAX);
    assert_eq!(t.count(&own).await, Rows(2));
    t.run(&["ROLLBACK"]).await;
}

/// DDL statements are noted once each, with the number of their commit, and taken back where rows do not fulfil them; the
/// dictionary can be read as it was.
async fn statements(t: &mut Table) {
    t.make().await;
    let then = t.now().await;
    let columns = "SELECT COUNT(*) FROM oceanbase.__all_column{} c JOIN oceanbase.__all_table{} t ON t.table_id = c.table_id \
                   JOIN oceanbase.__all_database{} d ON d.database_id = t.database_id WHERE d.database_name = 'f' AND t.table_name = 't'";
    t.run(&["ALTER TABLE t ADD c INT, ADD d INT"]).await;
    let between = t.now().await;
    let twice = t
        .client
        .query_drop("ALTER TABLE t ADD UNIQUE u (v, id), ADD CHECK (a < 2)")
        .await;
    assert!(twice.is_err(), "both at once");
    let check = t
        .client
        .query_drop("ALTER TABLE t ADD CHECK (a < 2)")
        .await
        .unwrap_err();
    assert_eq!(check.server_code(), Some(3819), "{check}");
    let noted = format!(
        "SELECT o.ora_rowscn > {between}, o.ddl_stmt_str FROM oceanbase.__all_ddl_operation o WHERE o.ora_rowscn > {then} AND \
         o.ddl_stmt_str <> '' ORDER BY o.schema_version"
    );
    let noted: Vec<String> = t
        .client
        .query_strings(&noted)
        .await
        .unwrap()
        .iter()
        .map(|r| r.join(" "))
        .collect();
    assert_eq!(
        noted[..2],
        [
            "0 ALTER TABLE t ADD c INT, ADD d INT",
            "1 ALTER TABLE t ADD CHECK (a < 2)"
        ]
    );
    assert!(
        noted[2].starts_with("1 ALTER TABLE `f`.`t` DROP CHECK (`"),
        "{noted:?}"
    );
    assert_eq!(noted.len(), 3, "{noted:?}");
    for (moment, count) in [(format!(" AS OF SNAPSHOT {then}"), 3), (String::new(), 5)] {
        assert_eq!(t.count(&columns.replace("{}", &moment)).await, Rows(count));
    }
    // The storage, too, as the view of objects shows it.
    let storage = t.storage().await;
    let now = t.now().await;
    t.run(&["TRUNCATE TABLE t"]).await;
    assert_ne!(t.storage().await, storage);
    let as_of = format!(
        "SELECT OBJECT_NAME, IFNULL(SUBOBJECT_NAME, ''), OBJECT_ID, IFNULL(DATA_OBJECT_ID, 0) FROM oceanbase.DBA_OBJECTS \
         AS OF SNAPSHOT {now} WHERE OWNER = 'f' AND OBJECT_TYPE LIKE 'TABLE%' ORDER BY 1, 2"
    );
    assert_eq!(t.client.query_strings(&as_of).await.unwrap(), storage);
}

async fn all(kind: ServerKind, has_delta: bool) {
    let server = Server::start(kind, ServerOptions::source()).await.unwrap();
    let client = server.client().await.unwrap();
    let mut table = Table { client, has_delta };
    redefined(&mut table).await;
    numbers(&mut table).await;
    fates(&mut table).await;
    questions(&mut table).await;
    statements(&mut table).await;
    forms::forms(&mut table).await;
    forms::names(&mut table).await;
    forms::kept(&mut table).await;
    forms::delta_scans(&mut table).await;
    forms::rights(&mut table, &server).await;
    feeds::logs_of_materialized_views(&mut table).await;
    feeds::triggers(&mut table).await;
    feeds::forks(&mut table).await;
    feeds::none(&mut table).await;
}

#[tokio::test]
async fn seekdb() {
    all(ServerKind::SeekDb, false).await;
}

#[tokio::test]
async fn seekdb12_long() {
    all(ServerKind::SeekDb12, true).await;
}

async fn forgotten(kind: ServerKind, has_delta: bool) {
    let server = Server::start(kind, ServerOptions::source()).await.unwrap();
    let client = server.client().await.unwrap();
    forms::forgotten(&mut Table { client, has_delta }).await;
}

#[tokio::test]
async fn what_seekdb_has_forgotten_is_refused_long() {
    forgotten(ServerKind::SeekDb, false).await;
}

#[tokio::test]
async fn what_seekdb12_has_forgotten_is_refused_long() {
    forgotten(ServerKind::SeekDb12, true).await;
}
