//! Tests why the alternatives to polling are not used: each costs the source's writers, refuses definitions, or is not there.

use super::{
    FlashbackResult::{Refused, Rows},
    Table,
};

/// The statements that a table with a materialized view log refuses.
const REFUSED_WITH_LOG: &[&str] = &[
    "ALTER TABLE t DROP COLUMN a",
    "ALTER TABLE t MODIFY v VARCHAR(20)",
    "ALTER TABLE t ADD PARTITION (PARTITION p3 VALUES LESS THAN (40))",
    "TRUNCATE TABLE t",
    "RENAME TABLE t TO u",
    "DROP TABLE t",
    "DELETE FROM mlog$_t",
    "TRUNCATE TABLE mlog$_t",
];

/// A materialized view log has every version of a row, with its transaction's number. Its owner cannot redefine the
/// table any more, and what was read cannot be removed without the rest.
pub(super) async fn logs_of_materialized_views(t: &mut Table) {
    t.make().await;
    let create =
        "CREATE MATERIALIZED VIEW LOG ON t WITH PRIMARY KEY, ROWID, SEQUENCE (a) INCLUDING NEW VALUES";
    if !t.has_delta {
        let refused = t.client.query_drop(create).await.unwrap_err();
        assert_eq!(refused.server_code(), Some(1064));
        return;
    }
    t.run(&[
        create,
        "BEGIN",
        "INSERT INTO t VALUES (3, 3, 'y')",
        "UPDATE t SET a = 4 WHERE id = 3",
        "COMMIT",
        "DELETE FROM t WHERE id = 3",
    ])
    .await;
    let log =
        "SELECT id, a, DMLTYPE$$, OLD_NEW$$ FROM mlog$_t ORDER BY ora_rowscn, SEQUENCE$$, OLD_NEW$$ DESC";
    let log: Vec<String> = t
        .client
        .query_strings(log)
        .await
        .unwrap()
        .iter()
        .map(|r| r.concat())
        .collect();
    assert_eq!(log, ["33IN", "33UO", "34UN", "34DO"]);
    let transactions = "SELECT COUNT(DISTINCT n.ora_rowscn) FROM mlog$_t n";
    assert_eq!(t.count(transactions).await, Rows(2));
    for statement in REFUSED_WITH_LOG {
        let refused = t.client.query_drop(statement).await.unwrap_err();
        assert_eq!(refused.server_code(), Some(1235), "{statement}");
    }
    t.run(&["ALTER TABLE t ADD z INT", "CALL dbms_mview.purge_log('t')"])
        .await;
    assert_eq!(t.count("SELECT COUNT(*) FROM mlog$_t").await, Rows(0));
    t.run(&["DROP MATERIALIZED VIEW LOG ON t", "DROP TABLE t"]).await;
}

/// Triggers work, at the cost of a second write for each.
pub(super) async fn triggers(t: &mut Table) {
    t.make().await;
    t.run(&[
        "CREATE TABLE seen (n INT AUTO_INCREMENT PRIMARY KEY, id INT, what CHAR(1))",
        "CREATE TRIGGER i AFTER INSERT ON t FOR EACH ROW INSERT INTO seen (id, what) VALUES (NEW.id, 'I')",
        "CREATE TRIGGER d AFTER DELETE ON t FOR EACH ROW INSERT INTO seen (id, what) VALUES (OLD.id, 'D')",
        "INSERT INTO t VALUES (5, 5, 'x'), (6, 6, 'x')",
        "DELETE FROM t WHERE id = 5",
    ])
    .await;
    let seen = t
        .client
        .query_strings("SELECT id, what FROM seen ORDER BY n")
        .await;
    assert_eq!(seen.unwrap().concat().concat(), "5I6I5D");
}

/// A table can be copied at once and compared with its copy: rows of both sides, not what was done.
pub(super) async fn forks(t: &mut Table) {
    t.make().await;
    t.run(&[
        "CREATE TABLE a (id INT PRIMARY KEY, v INT)",
        "INSERT INTO a VALUES (1, 1), (2, 2)",
        "FORK TABLE a TO b",
        "UPDATE a SET v = 3 WHERE id = 1",
        "INSERT INTO b VALUES (7, 7)",
    ])
    .await;
    let rows = t.client.query_strings("DIFF TABLE a AGAINST b").await.unwrap();
    let mut rows: Vec<String> = rows.iter().map(|row| row[1..].join(" ")).collect();
    rows.sort();
    assert_eq!(rows, ["INSERT 1 1", "INSERT 1 3", "INSERT 7 7"]);
}

/// Neither a log that replicas read nor transactions over several servers.
pub(super) async fn none(t: &mut Table) {
    for statement in ["SHOW MASTER STATUS", "SHOW BINARY LOGS"] {
        assert_eq!(t.count(statement).await, Refused(1064), "{statement}");
    }
    let refused = t.client.query_drop("XA START 'x'").await.unwrap_err();
    let code = if t.has_delta { 1235 } else { 1064 };
    assert_eq!(refused.server_code(), Some(code));
}
