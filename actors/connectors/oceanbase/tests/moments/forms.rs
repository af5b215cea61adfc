//! Tests flashback queries on tables of every form, and the ways to specify an SCN.

use oms_testbed::{Client, Server};

use super::{
    FlashbackResult::{Refused, Rows},
    HIDDEN_COLUMN_HINT, Table,
};

/// How a table `t (id, a)` may be stored, and whether only the server with a delta scan has that.
const FORMS: &[(&str, bool)] = &[
    ("(id INT PRIMARY KEY, a INT)", false),
    ("(id INT, a INT)", false),
    ("(id INT, a INT) PARTITION BY HASH (a) PARTITIONS 3", false),
    ("(id INT PRIMARY KEY, a INT) ORGANIZATION HEAP", false),
    (
        "(id INT PRIMARY KEY, a INT, b INT GENERATED ALWAYS AS (a + 1) VIRTUAL, c INT GENERATED ALWAYS AS (a + 2) STORED)",
        false,
    ),
    (
        "(id INT PRIMARY KEY, a INT) WITH COLUMN GROUP (each column)",
        true,
    ),
    ("(id INT PRIMARY KEY, a INT) merge_engine = delete_insert", true),
];

/// An earlier SCN, and what changed since, are shown of each form.
pub(super) async fn forms(t: &mut Table) {
    for (form, only_with_delta) in FORMS {
        t.run(&["DROP DATABASE IF EXISTS f", "CREATE DATABASE f", "USE f"])
            .await;
        let create = format!("CREATE TABLE t {form}");
        if *only_with_delta && !t.has_delta {
            let refused = t.client.query_drop(&create).await.unwrap_err();
            assert_eq!(refused.server_code(), Some(1064), "{form}");
            continue;
        }
        t.run(&[&create, "INSERT INTO t (id, a) VALUES (1, 1), (2, 2), (3, 3)"])
            .await;
        let then = t.now().await;
        t.run(&["UPDATE t SET a = 9 WHERE id = 1", "DELETE FROM t WHERE id = 2"])
            .await;
        let past = format!("SELECT SUM(a) FROM f.t AS OF SNAPSHOT {then}");
        assert_eq!(t.count(&past).await, Rows(6), "{form}");
        let changed = format!("SELECT SUM(id) FROM f.t n WHERE n.ora_rowscn > {then}");
        assert_eq!(t.count(&changed).await, Rows(1), "{form}");
        if t.has_delta {
            // A row without a key that moves to another partition has another identity there.
            let fates = if form.contains("HASH (a)") {
                "1N 1O 2O"
            } else {
                "1N 2O"
            };
            assert_eq!(t.delta(then).await.as_deref(), Ok(fates), "{form}");
        }
    }
}

/// How an SCN may be named, and which clocks it is compared with.
pub(super) async fn names(t: &mut Table) {
    t.make().await;
    let now = t.now().await;
    t.run(&[&format!("SET @s = {now}")]).await;
    let all = [
        ("SELECT COUNT(*) FROM t AS OF SNAPSHOT @s", Rows(3)),
        (
            "SELECT COUNT(*) FROM t PARTITION (p0) AS OF SNAPSHOT @s n",
            Rows(2),
        ),
        (
            "SELECT COUNT(*) FROM t AS OF SNAPSHOT @s PARTITION (p0)",
            Refused(1064),
        ),
        ("SELECT COUNT(*) FROM t AS OF TIMESTAMP now()", Refused(1064)),
        // An earlier answer to the same question.
        (
            "SELECT ts_value <= current_scn() FROM oceanbase.V$OB_TIMESTAMP_SERVICE WHERE ts_type = 'GTS'",
            Rows(1),
        ),
        // Times of a session are taken for UTC, so a session east of it asks for the future.
        (
            "SELECT timestamp_to_scn('2024-01-01 00:00:00')",
            Rows(1_704_067_200_000_000_000),
        ),
        (
            "SELECT COUNT(*) FROM t AS OF SNAPSHOT timestamp_to_scn(now() + INTERVAL 1 DAY)",
            Refused(4344),
        ),
    ];
    for (query, answer) in all {
        assert_eq!(t.count(query).await, answer, "{query}");
    }
    // A transaction of repeatable reads reports its SCN as soon as it has read.
    t.run(&["SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ", "BEGIN"])
        .await;
    let own = "SELECT IFNULL(snapshot_version, 0) FROM oceanbase.V$OB_TRANSACTION_SCHEDULERS WHERE session_id = connection_id()";
    assert_eq!(t.count("SELECT COUNT(*) FROM t").await, Rows(3));
    let Rows(moment) = t.count(own).await else {
        panic!("the moment is not told")
    };
    assert!((now..t.now().await).contains(&moment), "{now} {moment}");
    t.run(&[
        "ROLLBACK",
        "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    ])
    .await;
}

/// The retention is a parameter, and a lower bound.
pub(super) async fn kept(t: &mut Table) {
    t.make().await;
    let parameter = t
        .client
        .query_strings("SHOW PARAMETERS LIKE 'undo_retention'")
        .await
        .unwrap();
    // Name, type, value, after columns that differ from release to release.
    let shown = parameter[0].iter().skip_while(|c| *c != "undo_retention").nth(2);
    assert_eq!(shown.map(String::as_str), Some("1800"));
    t.run(&["ALTER SYSTEM SET undo_retention = 1"]).await;
    let then = t.now().await;
    t.run(&["UPDATE t SET a = 0"]).await;
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    let past = format!("SELECT SUM(a) FROM f.t AS OF SNAPSHOT {then}");
    assert_eq!(t.count(&past).await, Rows(14));
    t.run(&["ALTER SYSTEM SET undo_retention = 1800"]).await;
}

/// Once an SCN has expired it is refused, and never shown with fewer rows: neither by a scan of it nor by a delta scan since.
pub(super) async fn forgotten(t: &mut Table) {
    t.make().await;
    t.run(&["ALTER SYSTEM SET undo_retention = 1"]).await;
    let then = t.now().await;
    let begun = std::time::Instant::now();
    let past = format!("SELECT SUM(a) FROM f.t AS OF SNAPSHOT {then}");
    for turn in 1.. {
        t.run(&[
            &format!("UPDATE t SET a = 100 + {turn}"),
            "ALTER SYSTEM MINOR FREEZE",
        ])
        .await;
        tokio::time::sleep(std::time::Duration::from_secs(10)).await;
        let since = if t.has_delta {
            t.delta(then).await
        } else {
            Err(1210)
        };
        match t.count(&past).await {
            Rows(shown) => assert_eq!(shown, 14),
            Refused(code) => {
                assert_eq!((code, since), (4344, Err(1210)));
                println!("forgotten after {:?}", begun.elapsed());
                return;
            }
        }
        if let Ok(since) = since {
            assert_eq!(since, "11N 1N 2N");
        }
    }
}

/// Checks how a delta scan must be requested, and what it omits silently.
pub(super) async fn delta_scans(t: &mut Table) {
    if !t.has_delta {
        return;
    }
    t.make().await;
    let then = t.now().await;
    t.run(&["UPDATE t SET a = 100 WHERE id = 1", "DELETE FROM t WHERE id = 2"])
        .await;
    let now = t.now().await;
    let scan = |what: &str, condition: &str| {
        format!(
            "SELECT /*+ FULL(d) {HIDDEN_COLUMN_HINT} */ {what} FROM t AS OF SNAPSHOT {now} d WHERE {condition}"
        )
    };
    // Only rows as they are now are looked at by further conditions.
    let filtered = scan(
        "d.id, d.OLD_NEW$$",
        &format!("d.ora_rowscn > {then} AND d.a < 100"),
    );
    assert_eq!(t.client.query_strings(&filtered).await.unwrap(), [["2", "O"]]);
    // Without a row's fate in what is selected it is no delta scan.
    let counted = scan("COUNT(*)", &format!("d.ora_rowscn > {then}"));
    assert_eq!(t.count(&counted).await, Rows(1));
    let turned = scan("d.id, d.OLD_NEW$$", &format!("{then} < d.ora_rowscn"));
    assert_eq!(t.count(&turned).await, Refused(4016));
    let without_moment =
        format!("SELECT /*+ {HIDDEN_COLUMN_HINT} */ id, OLD_NEW$$ FROM t WHERE ora_rowscn <= {now}");
    assert_eq!(t.count(&without_moment).await, Refused(4016));
    // Direct loads that add to a table are seen as any other change.
    let then = t.now().await;
    t.run(&[
        "INSERT /*+ direct(true, 0, 'inc') enable_parallel_dml parallel(2) */ INTO t SELECT id + 1, 7, 'x' FROM t WHERE id = 11",
    ])
    .await;
    assert_eq!(t.delta(then).await.as_deref(), Ok("12N"));
    // Rows go with their partition, and with their table; only one that was recreated is refused.
    for (statement, answer) in [
        ("ALTER TABLE t DROP PARTITION p1", Ok("1N")),
        ("ALTER TABLE t TRUNCATE PARTITION p0", Ok("11N")),
        ("TRUNCATE TABLE t", Ok("")),
        ("ALTER TABLE t DROP PRIMARY KEY", Err(1210)),
    ] {
        t.make().await;
        let then = t.now().await;
        t.run(&["UPDATE t SET a = 100 WHERE id IN (1, 11)", statement])
            .await;
        let given = t.delta(then).await;
        assert_eq!(given.as_deref().map_err(|e| *e), answer, "{statement}");
    }
}

/// Reading a table is enough to read its past; the dictionary takes a right of its own.
pub(super) async fn rights(t: &mut Table, server: &Server) {
    t.make().await;
    t.run(&[
        "CREATE USER reader IDENTIFIED BY 'of f'",
        "GRANT SELECT ON f.* TO reader",
    ])
    .await;
    let client = Client::connect_to(server.host(), server.port(), "reader", "of f").await;
    let mut reader = Table {
        client: client.unwrap(),
        has_delta: t.has_delta,
    };
    let now = reader.now().await;
    let past = format!("SELECT COUNT(*) FROM f.t AS OF SNAPSHOT {now} n WHERE n.ora_rowscn > 1");
    assert_eq!(reader.count(&past).await, Rows(3));
    if t.has_delta {
        assert_eq!(reader.delta(now).await.as_deref(), Ok(""));
    }
    let dictionary = "SELECT COUNT(*) FROM oceanbase.DBA_OBJECTS";
    assert_eq!(reader.count(dictionary).await, Refused(1142));
    t.run(&["GRANT SELECT ON oceanbase.* TO reader"]).await;
    assert!(matches!(reader.count(dictionary).await, Rows(n) if n > 0));
}
