//! Tests that a capture neither acknowledges the application's commits nor blocks its change of a key.

use oms_connector::{AccountRole, Connector as _, GrantRequest};
use oms_core::{Capture, Position, TableName};
use oms_postgres::PostgresConnector;
use oms_testbed::Postgres;

/// Reads up to the next position, and lets the slot advance to it.
async fn confirm_next(capture: &mut dyn Capture) -> Position {
    loop {
        if let Some(position) = capture.next().await.unwrap().position {
            capture.acknowledge(&position).await.unwrap();
            capture.confirm(&position);
            return position;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_wait_for_a_real_standby_and_keys_can_be_replaced() {
    let settings = ["synchronous_standby_names = '*'", "synchronous_commit = local"];
    let server = Postgres::start(Postgres::USUAL, &settings).await.unwrap();
    let (sql, superuser) = (server.client().await.unwrap(), server.superuser().await.unwrap());
    sql.execute("CREATE TABLE t (id int PRIMARY KEY)").await.unwrap();
    let request = GrantRequest {
        role: AccountRole::Source,
        account: "oms".to_owned(),
        databases: vec!["public".to_owned()],
        steps: Default::default(),
        replicates_ddl: false,
        switches_over: true,
        sets_read_only: false,
        moves_accounts: false,
    };
    let grants = PostgresConnector.grants(&request).unwrap().join("\n");
    // The second time as on RDS.
    let twice = format!(
        "{grants}\nCREATE ROLE rds_replication;\n{grants}\nALTER ROLE oms RESET session_replication_role"
    );
    superuser.execute(&twice).await.unwrap();
    let is_member = "SELECT pg_has_role('oms', 'rds_replication', 'MEMBER')";
    assert_eq!(sql.query_one(is_member).await.unwrap(), "t");

    let options = crate::options(
        "p_0123456789abcdef0123456789abcdef",
        [TableName::new("public", "t")],
    );
    let source = crate::source(&server.connection(), server.password(), options);
    source.prepare().await.unwrap();
    let start = source.start_position().await.unwrap();
    let mut capture = source.open_capture(&start).await.unwrap();
    let application = server.client().await.unwrap();
    let commit = tokio::spawn(async move {
        let insert = "SET synchronous_commit = remote_write; INSERT INTO t VALUES (1)";
        application.execute(insert).await.unwrap();
    });
    let waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    crate::until(&superuser, &format!("SELECT count(*) = 1 {waiting}")).await;
    let lsn = sql.query_one("SELECT pg_current_wal_flush_lsn()").await.unwrap();
    let end = source.current_position().await.unwrap();
    while confirm_next(&mut *capture).await < end {}
    // Each heartbeat follows a chance to report.
    for _ in 0..4 {
        confirm_next(&mut *capture).await;
    }
    let cancelled = format!("SELECT pg_cancel_backend(pid) {waiting}");
    assert_eq!(superuser.query_one(&cancelled).await.unwrap(), "t");
    commit.await.unwrap();
    let advanced = format!("SELECT confirmed_flush_lsn >= '{lsn}' FROM pg_replication_slots");
    crate::until(&sql, &advanced).await;

    sql.execute(
        "ALTER TABLE t DROP CONSTRAINT t_pkey; ALTER TABLE t ADD tenant int; UPDATE t SET tenant = 1; \
         ALTER TABLE t ADD PRIMARY KEY (tenant, id)",
    )
    .await
    .unwrap();
}
