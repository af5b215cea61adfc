//! Which sessions the pool lends again.

use std::time::Duration;

use oms_mysql_family::connection::{Endpoint, Secret, Side, bound, connect, query_batch};
use oms_testbed::{Server, ServerKind, ServerOptions};

use crate::sink_bed::endpoint;

async fn next_id(endpoint: &Endpoint) -> u32 {
    connect(endpoint, Side::Source).await.unwrap().id()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_unchanged_sessions_of_an_unchanged_server_are_lent_again() {
    let server = Server::start(ServerKind::MariaDb, ServerOptions::destination())
        .await
        .unwrap();
    let mut root = server.client().await.unwrap();
    root.run_all(&[
        "CREATE USER pooled IDENTIFIED BY 'x'",
        "GRANT SELECT ON *.* TO pooled",
    ])
    .await
    .unwrap();
    let at = Endpoint {
        user: "pooled".to_owned(),
        password: Secret::new("x"),
        ..endpoint(&server)
    };
    for (statement, is_reused) in [
        ("SELECT 1", true),
        ("SELECT missing", true),
        ("BEGIN;COMMIT", true),
        ("BEGIN", false),
        ("BEGIN;SELECT missing", false),
        ("SET time_zone = '+08:00'", false),
        ("USE mysql", false),
        ("SELECT GET_LOCK('a', 0)", false),
    ] {
        let mut conn = connect(&at, Side::Source).await.unwrap();
        let (id, _) = (conn.id(), conn.query_drop(statement).await);
        drop(conn);
        assert_eq!(next_id(&at).await == id, is_reused, "{statement}");
    }
    let mut unread = connect(&at, Side::Source).await.unwrap();
    let id = unread.id();
    drop(unread.query_iter("SELECT 1").await.unwrap());
    drop(unread);
    assert_ne!(next_id(&at).await, id);

    let id = next_id(&at).await;
    root.query_drop("KILL USER pooled").await.unwrap();
    assert_ne!(next_id(&at).await, id, "a session that has just ended");

    for change in [
        "DO 0",
        "GRANT TRIGGER ON *.* TO pooled",
        "KILL USER pooled",
        "SET GLOBAL read_only = ON",
    ] {
        let id = next_id(&at).await;
        root.query_drop(change).await.unwrap();
        tokio::time::sleep(Duration::from_millis(600)).await;
        assert_eq!(next_id(&at).await == id, change == "DO 0", "{change}");
    }
    let id = next_id(&at).await;
    at.pool.refresh();
    assert_ne!(next_id(&at).await, id);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_query_of_a_batch_gets_its_own_result() {
    for kind in [ServerKind::MariaDb, ServerKind::SeekDb] {
        let server = Server::start(kind, ServerOptions::destination()).await.unwrap();
        let mut conn = connect(&endpoint(&server), Side::Source).await.unwrap();
        let names = [None, Some("a';b"), None, None, Some("?\\"), Some("é"), None].repeat(40);
        let query =
            |name: &Option<&str>| name.map_or("SELECT missing".to_owned(), |name| bound("SELECT ?", &[name]));
        let results = query_batch(&mut conn, &Vec::from_iter(names.iter().map(query)))
            .await
            .unwrap();
        let found: Vec<Option<String>> = results.into_iter().map(|rows| rows.ok()?[0].get(0)).collect();
        assert_eq!(
            Vec::from_iter(found.iter().map(Option::as_deref)),
            names,
            "{kind}"
        );
    }
}

/// Both outlast the server's timeout for a session that it does not hear from.
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_transaction_and_a_long_statement_keep_their_sessions() {
    let bed = super::binlog_bed::BinlogFixture::start(
        oms_testbed::ServerKind::MariaDb,
        oms_testbed::ServerOptions::source(),
    )
    .await;
    let mut idle = connect(&bed.endpoint, Side::Source).await.unwrap();
    let mut busy = connect(&bed.endpoint, Side::Source).await.unwrap();
    idle.query_drop("BEGIN").await.unwrap();

    assert_eq!(busy.query_first("SELECT SLEEP(36)").await.unwrap(), Some(0));
    let state = idle.query_first("SELECT @@in_transaction, @@wait_timeout").await;
    assert_eq!(state.unwrap(), Some((1, 30)));
}
