//! Tests capture from a slot: parts of transactions, second readers, and loop prevention.

use std::sync::Arc;

use oms_connector::SourceOptions;
use oms_core::{LogEvent, LoopFilter, OldRowNeeds, Position, Source, TableMap, TableName, Value, codes};
use oms_testbed::{Postgres, SlowLink};

const PROJECT: &str = "p_0123456789abcdef0123456789abcdef";

fn table() -> TableName {
    TableName::new("public", "t")
}

/// The events up to the present end as text, each with the position after it if it has one.
async fn events(source: &dyn Source, from: &Position) -> Vec<(String, Option<Position>)> {
    let end = source.current_position().await.unwrap();
    let tables = source
        .load_tables(&[table()])
        .await
        .unwrap()
        .into_iter()
        .map(Arc::new)
        .collect();
    let mut decoder = source.decoder(Arc::new(TableMap::new(tables)), from).unwrap();
    let (mut capture, mut events) = (source.open_capture(from).await.unwrap(), Vec::new());
    loop {
        let record = capture.next().await.unwrap();
        decoder.decode(&record, &mut events).unwrap();
        if record.position.is_some_and(|position| position >= end) {
            break;
        }
    }
    let word = |event| match event {
        LogEvent::Row(change) => match change.after.unwrap().get(0) {
            Value::Int(id) => Some((id.to_string(), None)),
            other => panic!("{other:?}"),
        },
        LogEvent::Commit { position, .. } => Some(("commit".to_owned(), Some(position))),
        LogEvent::Ddl(ddl) => Some(("truncate".to_owned(), Some(ddl.position))),
        _ => None,
    };
    events.into_iter().filter_map(word).collect()
}

fn summarize(events: &[(String, Option<Position>)]) -> String {
    events
        .iter()
        .map(|(word, _)| word.as_str())
        .collect::<Vec<_>>()
        .join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_capture_resumes_between_the_parts_of_a_transaction() {
    let server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    let sql = server.client().await.unwrap();
    sql.execute("CREATE TABLE t (id int PRIMARY KEY)").await.unwrap();
    let open = || {
        crate::source(
            &server.connection(),
            server.password(),
            crate::options(PROJECT, [table()]),
        )
    };
    let store = open();
    store.prepare().await.unwrap();
    let start = store.start_position().await.unwrap();
    sql.execute("INSERT INTO t VALUES (1); TRUNCATE t; TRUNCATE t; INSERT INTO t VALUES (2)")
        .await
        .unwrap();
    sql.execute("INSERT INTO t VALUES (3); TRUNCATE t").await.unwrap();
    let all = events(&*store, &start).await;
    assert_eq!(
        summarize(&all),
        "1 commit truncate truncate 2 commit 3 commit truncate"
    );
    for (at, (_, position)) in all.iter().enumerate() {
        if let Some(position) = position {
            assert_eq!(events(&*store, position).await, all[at + 1..], "from {position}");
        }
    }

    // Another reader, such as a switchover, leaves the Store its slot.
    let _capture = store.open_capture(&start).await.unwrap();
    let holder = "SELECT active_pid FROM pg_replication_slots WHERE NOT temporary";
    let before = sql.query_one(holder).await.unwrap();
    assert_eq!(events(&*open(), &start).await, all);
    assert!(before != "NULL" && sql.query_one(holder).await.unwrap() == before);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_writes_of_the_other_direction_are_left_out() {
    let server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    let (sql, admin) = (server.client().await.unwrap(), server.superuser().await.unwrap());
    sql.execute("CREATE TABLE t (id int PRIMARY KEY); CREATE SCHEMA omsnode_meta; CREATE TABLE omsnode_meta.fence (component text PRIMARY KEY)").await.unwrap();
    let filter = LoopFilter::of(&PROJECT.parse().unwrap());
    let options = SourceOptions {
        loop_filter: Some(filter.clone()),
        ..crate::options(PROJECT, [table()])
    };
    let store = crate::source(&server.connection(), server.password(), options);
    store.prepare().await.unwrap();
    sql.execute(&format!(
        "ALTER PUBLICATION omsnode_{PROJECT} ADD TABLE omsnode_meta.fence"
    ))
    .await
    .unwrap();
    let start = store.start_position().await.unwrap();
    for (id, component) in [
        (1, format!("{PROJECT}r1.incr-sync")),
        (2, "p_other.incr-sync".to_owned()),
    ] {
        sql.execute(&format!(
            "INSERT INTO omsnode_meta.fence VALUES ('{component}'); INSERT INTO t VALUES ({id})"
        ))
        .await
        .unwrap();
        admin.execute(&format!("SELECT pg_replication_origin_create('omsnode:{component}'), pg_replication_origin_session_setup('omsnode:{component}')")).await.unwrap();
        admin
            .execute(&format!("INSERT INTO t VALUES ({id}0)"))
            .await
            .unwrap();
        admin
            .execute("SELECT pg_replication_origin_session_reset()")
            .await
            .unwrap();
    }
    assert_eq!(
        summarize(&events(&*store, &start).await),
        "commit commit 2 commit 20 commit"
    );
    assert_eq!(filter.transactions(), 2);
}

/// The row needs 8 s, and the server gives up a reader that says nothing for 6 s.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_row_arrives_over_a_slow_link_long() {
    let server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    let (sql, admin) = (server.client().await.unwrap(), server.superuser().await.unwrap());
    for statement in [
        "ALTER SYSTEM SET wal_sender_timeout = '6s'",
        "SELECT pg_reload_conf()",
    ] {
        admin.execute(statement).await.unwrap();
    }
    sql.execute("CREATE TABLE t (id int PRIMARY KEY, b text)")
        .await
        .unwrap();
    let options = || crate::options(PROJECT, [table()]);
    let near = crate::source(&server.connection(), server.password(), options());
    near.prepare().await.unwrap();
    let start = near.start_position().await.unwrap();
    sql.execute("INSERT INTO t VALUES (1, repeat('x', 5000000)), (2, '')")
        .await
        .unwrap();
    let link = SlowLink::to(server.port()).await.unwrap();
    let mut connection = server.connection();
    connection.port = link.port().into();
    let far = crate::source(&connection, server.password(), options());
    assert_eq!(summarize(&events(&*far, &start).await), "1 2 commit");
}

/// The precheck may be long ago.
#[tokio::test(flavor = "multi_thread")]
async fn a_table_without_a_replica_identity_is_published_only_after_an_alter() {
    let server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    let sql = server.client().await.unwrap();
    sql.execute("CREATE TABLE t (id int); INSERT INTO t VALUES (1)")
        .await
        .unwrap();
    let store = crate::source(
        &server.connection(),
        server.password(),
        crate::options(PROJECT, [table()]),
    );
    let refusal = store.prepare().await.unwrap_err();
    assert_eq!(
        (refusal.code(), refusal.detail()),
        (
            codes::src::REPLICA_IDENTITY,
            "ALTER TABLE \"public\".\"t\" REPLICA IDENTITY FULL;"
        )
    );
    sql.execute("UPDATE t SET id = 2").await.unwrap();

    sql.execute(
        "CREATE TABLE keyed (id int PRIMARY KEY, u int UNIQUE); \
         CREATE TABLE read (id int NOT NULL UNIQUE, n int); ALTER TABLE read REPLICA IDENTITY USING INDEX read_id_key",
    )
    .await
    .unwrap();
    let name = |table: &str| TableName::new("public", table);
    let needs = OldRowNeeds {
        columns: vec![
            (name("keyed"), vec!["id".to_owned()]),
            (name("read"), vec!["n".to_owned()]),
        ],
        ..OldRowNeeds::default()
    };
    let options = SourceOptions {
        alters_tables_for: Some(needs),
        ..crate::options(PROJECT, ["t", "keyed", "read"].map(name))
    };
    let altering = crate::source(&server.connection(), server.password(), options);
    let identities = "SELECT string_agg(relreplident::text, '' ORDER BY relname) || (SELECT count(*) FROM pg_publication) \
        FROM pg_class WHERE relname IN ('keyed', 'read', 't')";
    let application = server.client().await.unwrap();
    application
        .execute("BEGIN; LOCK TABLE t IN ACCESS SHARE MODE")
        .await
        .unwrap();
    assert_eq!(
        altering.prepare().await.unwrap_err().code(),
        codes::src::TABLE_BUSY
    );
    application.execute("COMMIT").await.unwrap();
    altering.prepare().await.unwrap();
    assert_eq!(sql.query_one(identities).await.unwrap(), "dff2");

    // The table stays writable for as long as another project publishes it.
    let other = crate::options("p_fedcba9876543210fedcba9876543210", [table()]);
    let other = crate::source(&server.connection(), server.password(), other);
    other.prepare().await.unwrap();
    altering.release().await.unwrap();
    assert_eq!(sql.query_one(identities).await.unwrap(), "dif2");
    other.release().await.unwrap();
    assert_eq!(sql.query_one(identities).await.unwrap(), "did0");
}
