//! Tests that net changes apply under constraints that their source lacks, and that keyless rows are found by one scan.

use std::sync::Arc;

use oms_connector::{Connector as _, SinkSettings};
use oms_core::{
    AppliedSet, ApplyMode, Claim, ClaimToken, ContinuityProof, Epoch, Failure, LaneId, LaneState, Row, RowOp,
    Secret, SinkOptions, TableName, TablePair, TableSet, Watermark, codes,
    testing::{TableShape, numbered_position},
};
use oms_postgres::PostgresConnector;
use oms_testbed::Postgres;

async fn claim(server: &Postgres, table: &str, shape: TableShape) -> Arc<dyn Claim> {
    let database = PostgresConnector
        .open(&server.connection(), &Secret::new(server.password()).into())
        .unwrap();
    let sink = database.as_destination().unwrap().sink(SinkSettings {
        net_changes: true,
        with_kept_rows: TableSet::new([(TableName::new("public", "archive"), true)], false),
        ..SinkSettings::default()
    });
    let name = TableName::new("public", table);
    let mut loaded = sink.load_tables(std::slice::from_ref(&name)).await.unwrap();
    let pair = TablePair::by_name(shape.schema(name), Arc::new(loaded.remove(0).unwrap())).unwrap();
    let token = ClaimToken {
        component: format!("p_{table}.incr-sync").parse().unwrap(),
        epoch: Epoch(1),
    };
    let options = SinkOptions {
        tables: Arc::new(vec![pair]),
        lanes: 1,
    };
    sink.claim(token, options).await.unwrap()
}

/// Applies one transaction, in these calls of `write`.
async fn apply(claim: &dyn Claim, writes: Vec<Vec<RowOp>>) -> Result<(), Failure> {
    let mut applier = claim.applier(LaneId(0)).await?;
    applier.begin().await?;
    for ops in &writes {
        applier.write(ops).await?;
    }
    let state = LaneState {
        watermark: Watermark {
            applied: 1,
            position: numbered_position(1),
        },
        above: AppliedSet::default(),
        newest: ContinuityProof::default(),
    };
    applier.commit(&state).await
}

fn change(before: Option<Row>, after: Option<Row>) -> RowOp {
    RowOp {
        table: 0,
        mode: ApplyMode::Strict,
        before,
        after,
        origin: None,
        cascades: false,
    }
}

fn row(id: i64, u: Option<i64>, t: &str) -> Option<Row> {
    Some(TableShape::row(id, u, Some(t)))
}

#[tokio::test(flavor = "multi_thread")]
async fn no_order_is_needed_and_no_scan_for_each_change() {
    let server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    let superuser = server.superuser().await.unwrap();
    superuser
        .execute("ALTER ROLE oms SET session_replication_role = replica")
        .await
        .unwrap();
    let sql = server.client().await.unwrap();
    for (table, key, constraint) in [
        ("partial", "", "CREATE UNIQUE INDEX ON @ (u) WHERE t <> 'c'"),
        ("expression", "", "CREATE UNIQUE INDEX ON @ (lower(t))"),
        ("generated", "", "CREATE UNIQUE INDEX ON @ (g)"),
        (
            "notdistinct",
            "",
            "CREATE UNIQUE INDEX ON @ (u) NULLS NOT DISTINCT",
        ),
        ("exclusion", " DEFERRABLE", "ALTER TABLE @ ADD EXCLUDE (t WITH =)"),
    ] {
        let create = format!(
            "CREATE TABLE @ (id int8 PRIMARY KEY{key}, u int4, t varchar(40), own text DEFAULT 'new', \
             g text GENERATED ALWAYS AS (upper(t)) STORED); {constraint}; INSERT INTO @ VALUES (1, 1, 'a', 'one'), (2, NULL, 'b', 'two')"
        );
        sql.execute(&create.replace('@', table)).await.unwrap();
        let claim = claim(&server, table, TableShape::Keyed).await;
        // Two rows swap their values, and a later cycle changes a row that waits.
        let swap = vec![
            vec![change(row(1, Some(1), "a"), row(1, None, "b"))],
            vec![
                change(row(2, None, "b"), row(2, Some(1), "a")),
                change(None, row(3, Some(3), "c")),
            ],
            vec![change(row(3, Some(3), "c"), row(3, Some(4), "d"))],
        ];
        let swap = match table {
            // NULL collides with nothing there, so the other row goes first.
            "partial" => vec![swap[1].clone(), swap[0].clone(), swap[2].clone()],
            _ => swap,
        };
        apply(&*claim, swap).await.unwrap();
        let rows = format!("SELECT string_agg(concat(id, ':', u, t, g, own), ' ' ORDER BY id) FROM {table}");
        assert_eq!(
            sql.query_one(&rows).await.unwrap(),
            "1:bBone 2:1aAtwo 3:4dDnew",
            "{table}"
        );

        let duplicate = vec![vec![change(None, row(4, Some(1), "a"))]];
        let refused = apply(&*claim, duplicate).await.unwrap_err();
        assert!(
            [codes::apply::ROW_EXISTS, codes::dst::STATEMENT_FAILED].contains(&refused.code()),
            "{refused}"
        );
        assert_eq!(refused.table(), Some(&TableName::new("public", table)));
    }

    // An old row may violate a check. A trigger that acts on replicated rows must not see a row move.
    sql.execute(
        "CREATE TABLE checked (id int8 PRIMARY KEY, u int4, t varchar(40)); CREATE UNIQUE INDEX ON checked (lower(t)); \
         INSERT INTO checked VALUES (1, 1, 'a'), (2, 0, 'b'); ALTER TABLE checked ADD CHECK (u > 0) NOT VALID",
    )
    .await
    .unwrap();
    let swap = |(one, two): (&str, &str), u| {
        vec![vec![
            change(row(1, Some(1), one), row(1, Some(1), two)),
            change(row(2, Some(u), two), row(2, Some(2), one)),
        ]]
    };
    let checked = claim(&server, "checked", TableShape::Keyed).await;
    apply(&*checked, swap(("a", "b"), 0)).await.unwrap();
    sql.execute(
        "CREATE FUNCTION nothing_done() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'; \
         CREATE TRIGGER swallow BEFORE INSERT ON checked FOR EACH ROW EXECUTE FUNCTION nothing_done(); \
         ALTER TABLE checked ENABLE ALWAYS TRIGGER swallow",
    )
    .await
    .unwrap();
    let checked = claim(&server, "checked", TableShape::Keyed).await;
    let refused = apply(&*checked, swap(("b", "a"), 2)).await.unwrap_err();
    assert_eq!(refused.code(), codes::apply::ROW_EXISTS);
    let rows = "SELECT string_agg(concat(id, u, t), ' ' ORDER BY id) FROM checked";
    assert_eq!(sql.query_one(rows).await.unwrap(), "11b 22a");

    sql.execute(
        "CREATE TABLE keyless (id int8 NOT NULL, u int4, t varchar(40)); \
         INSERT INTO keyless SELECT n / 2, NULL, 'a' FROM generate_series(0, 9999) n; ANALYZE keyless",
    )
    .await
    .unwrap();
    let mut ops = Vec::new();
    for id in 4_900..5_000 {
        ops.push(change(row(id, None, "a"), None));
        ops.push(change(row(id, None, "a"), row(id, Some(1), "b")));
    }
    // This row is younger than the scan.
    ops.push(change(row(4_900, Some(1), "b"), None));
    apply(&*claim(&server, "keyless", TableShape::Keyless).await, vec![ops])
        .await
        .unwrap();
    // The applier's session reports its counters when it ends.
    let counters = "FROM pg_stat_user_tables WHERE relname = 'keyless'";
    crate::until(&sql, &format!("SELECT n_tup_del > 0 {counters}")).await;
    let scans = sql
        .query_one(&format!("SELECT seq_scan {counters}"))
        .await
        .unwrap();
    assert!(scans.parse::<u32>().unwrap() < 10, "{scans} scans");
    let left = "SELECT count(*) || ' ' || count(u) FROM keyless";
    assert_eq!(sql.query_one(left).await.unwrap(), "9899 99");
}

#[tokio::test(flavor = "multi_thread")]
async fn safe_mode_replaces_no_kept_row_by_a_unique_value() {
    let server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    let superuser = server.superuser().await.unwrap();
    let setup = "ALTER ROLE oms SET session_replication_role = replica; \
                 CREATE TABLE archive (id int8 PRIMARY KEY, u int4 UNIQUE, t varchar(40)); GRANT ALL ON archive TO oms; \
                 INSERT INTO archive VALUES (1, 7, 'kept')";
    superuser.execute(setup).await.unwrap();
    let claim = claim(&server, "archive", TableShape::KeyedAndUnique).await;
    let replace = |id| {
        vec![vec![RowOp {
            mode: ApplyMode::Safe,
            ..change(None, row(id, Some(7), "new"))
        }]]
    };

    apply(&*claim, replace(1)).await.unwrap();
    let refusal = apply(&*claim, replace(2)).await.unwrap_err();
    assert_eq!(refusal.code(), codes::apply::ROW_EXISTS);
}
