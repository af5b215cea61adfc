//! Tests the search of a log position by timestamp: no transaction of that time or later may be missed.

use std::time::{SystemTime, UNIX_EPOCH};

use oms_core::{Position, RecordFlags, Source as _, TimeSearch as _, codes};
use oms_mysql_family::{
    MysqlSource,
    capture::CaptureOptions,
    connection::{Endpoint, Secret, TlsMode},
};
use oms_testbed::{Server, ServerKind, ServerOptions};

fn source(server: &Server) -> MysqlSource {
    let endpoint = Endpoint {
        host: server.host().into(),
        port: server.port(),
        user: server.user().into(),
        password: Secret::new(server.password()),
        tls: TlsMode::Disable,
        tls_ca_pem: String::new(),
        tls_certificate: None,
        tls_pin: Default::default(),
        identity_check: None,
        pool: Default::default(),
    };
    let options = CaptureOptions {
        server_id: 4713,
        ..CaptureOptions::default()
    };
    MysqlSource::new(endpoint, options)
}

fn now_us() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros() as i64
}

/// The dates of the transactions that a capture from a position delivers up to the end of the log.
async fn dates(source: &MysqlSource, from: &Position) -> Vec<i64> {
    source.check_position(from).await.unwrap();
    let end = source.current_position().await.unwrap();
    let mut capture = source.open_capture(from).await.unwrap();
    let mut found = Vec::new();
    loop {
        let record = capture.next().await.unwrap();
        if record.flags.has(RecordFlags::TXN_LAST) {
            found.push(record.source_time_us);
        }
        if record.position.is_some_and(|p| p >= end) {
            return found;
        }
    }
}

/// Servers that date transactions with the beginning of a statement: files of the log are begun by long statements, and a long
/// one stands after short ones.
async fn by_statements(kind: ServerKind, gtid: bool) {
    let server = Server::start(kind, ServerOptions::source().gtid(gtid))
        .await
        .unwrap();
    let mut client = server.client().await.unwrap();
    client
        .run_all(&[
            "CREATE DATABASE d",
            "CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT, w INT)",
        ])
        .await
        .unwrap();
    let base = now_us() / 1_000_000 + 1_000;
    let mut dated = Vec::new();
    for file in 0..4 {
        for n in 0..20 {
            let date = base + file * 20 + n;
            dated.push(date);
            client
                .query_drop(&format!("SET timestamp = {date}"))
                .await
                .unwrap();
            client.query_drop("INSERT INTO d.t (w) VALUES (1)").await.unwrap();
        }
        // Ran for long, and fills the file.
        let date = base - 500;
        client
            .query_drop(&format!("SET timestamp = {date}"))
            .await
            .unwrap();
        client.query_drop("INSERT INTO d.t (w) VALUES (2)").await.unwrap();
        client.query_drop("FLUSH BINARY LOGS").await.unwrap();
    }
    let source = source(&server);
    for wanted in [base, base + 1, base + 19, base + 20, base + 45, base + 79] {
        let at = source.position_at(wanted * 1_000_000).await.unwrap();
        let found = dates(&source, &at).await;
        assert_eq!(
            found.first(),
            Some(&(wanted * 1_000_000)),
            "{kind:?} {wanted}: {at}"
        );
        let later = found.iter().filter(|d| **d >= wanted * 1_000_000).count();
        assert_eq!(
            later,
            dated.iter().filter(|d| **d >= wanted).count(),
            "{kind:?} {wanted}"
        );
    }
    let at = source.position_at((base + 80) * 1_000_000).await.unwrap();
    assert_eq!(dates(&source, &at).await, [0; 0], "{kind:?}: {at}");
    let early = source.position_at(1_000_000_000_000_000).await.unwrap_err();
    assert_eq!(early.code(), codes::src::LOG_PURGED, "{early}");
    // The first of four files is gone.
    let files = client.query_strings("SHOW BINARY LOGS").await.unwrap();
    let second = &files[files.len() - 4][0];
    client
        .query_drop(&format!("PURGE BINARY LOGS TO '{second}'"))
        .await
        .unwrap();
    let gone = source.position_at((base + 5) * 1_000_000).await.unwrap_err();
    assert_eq!(gone.code(), codes::src::LOG_PURGED, "{gone}");
    assert!(
        gone.detail().contains("the earliest time to start at is 20"),
        "{gone}"
    );
    let at = source.position_at((base + 20) * 1_000_000).await.unwrap();
    assert_eq!(dates(&source, &at).await.len(), 63, "{kind:?}: {at}");
}

#[tokio::test]
async fn mariadb_is_searched_by_statements() {
    by_statements(ServerKind::MariaDb, true).await;
}

#[tokio::test]
async fn mysql57_without_gtid_is_searched_by_statements() {
    by_statements(ServerKind::Mysql57, false).await;
}

/// MySQL from 8.0 on logs when a transaction was committed, to the microsecond.
#[tokio::test]
async fn mysql_is_searched_by_commits() {
    let server = Server::start(ServerKind::Mysql97, ServerOptions::source().gtid(true))
        .await
        .unwrap();
    let mut client = server.client().await.unwrap();
    client
        .run_all(&[
            "CREATE DATABASE d",
            "CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT, w INT)",
        ])
        .await
        .unwrap();
    let mut moments = Vec::new();
    for _ in 0..6 {
        moments.push(now_us());
        for _ in 0..3 {
            client.query_drop("INSERT INTO d.t (w) VALUES (1)").await.unwrap();
        }
        client.query_drop("FLUSH BINARY LOGS").await.unwrap();
    }
    let source = source(&server);
    for (passed, moment) in moments.iter().enumerate() {
        let at = source.position_at(*moment).await.unwrap();
        let found = dates(&source, &at).await;
        assert_eq!(found.len(), (6 - passed) * 3, "{at}");
        assert!(found.iter().all(|date| date >= moment));
    }
}
