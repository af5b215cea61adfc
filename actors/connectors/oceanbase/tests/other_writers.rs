//! Tests that one delete by another client is found among those of omsnode, whatever the table's key, by the log and by scans.

use oms_connector::{Connector as _, Credentials};
use oms_core::{CapturedTables, Position, ProjectId, Secret, Source as _, TableName};
use oms_oceanbase::{OceanBaseConnector, OceanBaseSource};
use oms_proto::v1::Connection;
use oms_testbed::{Client, Server, ServerKind, ServerOptions, StatementCounter};

use crate::sink_bed::endpoint;

/// Each table has the rows `n` from 0 to 999: its name, its definition, and the values before `n`.
const TABLES: [(&str, &str, &str); 4] = [
    ("plain", "(n INT PRIMARY KEY)", ""),
    (
        "odd_key",
        "(e ENUM('x', 'y'), s SET('p', 'q'), b BIT(64), f FLOAT, n INT, PRIMARY KEY (e, s, b, f))",
        "'y', 'p,q', 18446744073709551614, n / 10, ",
    ),
    ("keyless", "(n INT)", ""),
    ("partitioned", "(n INT) PARTITION BY HASH (n) PARTITIONS 2", ""),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_of_others_is_found_among_own_ones() {
    let server = Server::start(ServerKind::SeekDb, ServerOptions::destination())
        .await
        .unwrap();
    let mut client = server.client().await.unwrap();
    let setup = [
        "CREATE DATABASE omsnode_meta",
        "CREATE TABLE omsnode_meta.fence_v1 (component VARBINARY(96) PRIMARY KEY, turn INT)",
        "INSERT INTO omsnode_meta.fence_v1 VALUES ('p_one.incr-sync', 0)",
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE digits (d INT)",
        "INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9)",
    ];
    client.run_all(&setup).await.unwrap();
    for (name, definition, values) in TABLES {
        let numbers = "SELECT a.d * 100 + b.d * 10 + c.d AS n FROM digits a, digits b, digits c";
        let fill = [
            format!("CREATE TABLE {name} {definition}"),
            format!("INSERT INTO {name} SELECT {values}n FROM ({numbers}) numbers ORDER BY n"),
        ];
        client.run_all(&fill).await.unwrap();
    }
    // Such keys are slow to look up.
    let fewer = "DELETE FROM odd_key WHERE n BETWEEN 3 AND 690";
    client.query_drop(fewer).await.unwrap();
    let tables = TABLES.map(|(name, ..)| TableName::new("d", name));
    let source = OceanBaseSource::new(endpoint(&server), CapturedTables::these(tables.clone()));
    Box::pin(crate::row_id_ranges::check(&source, &mut client)).await;
    let requests = StatementCounter::to(server.port()).await.unwrap();
    let credentials = Credentials::from(Secret::new(server.password()));
    let project: ProjectId = "p_one".parse().unwrap();
    let written_since = async |redo_log: &str, since: &Position| {
        let connection = Connection {
            host: server.host().to_owned(),
            port: requests.port.into(),
            user: server.user().to_owned(),
            redo_log: redo_log.to_owned(),
            ..Connection::default()
        };
        let database = OceanBaseConnector.open(&connection, &credentials).unwrap();

        let asking = database
            .as_source()
            .unwrap()
            .written_by_others(&project, &tables, since);
        let found = asking.await.unwrap().unwrap();
        assert!(found.untraced.is_empty(), "{found:?}");
        found.written
    };

    // Transactions, and whether they are omsnode's. In the second round it deletes more keys than are listed at a time.
    let rounds = [
        ([("n = 0", true), ("n = 1", true), ("n = 2", true)], false),
        ([("n < 700", true), ("n = 998", false), ("n = 700", true)], true),
        ([("n = 701", true), ("n = 702", false), ("n = 703", true)], true),
    ];
    for (deletes, is_written) in rounds {
        let since = source.current_position().await.unwrap();
        for (condition, is_own) in deletes {
            let statements = TABLES.map(|(name, ..)| format!("DELETE FROM {name} WHERE {condition}"));
            commit(&mut client, &statements, is_own).await;
        }

        let expected = if is_written { tables.to_vec() } else { Vec::new() };
        for redo_log in ["off", "auto"] {
            assert_eq!(
                written_since(redo_log, &since).await,
                expected,
                "{redo_log}: {deletes:?}"
            );
        }
    }

    // The log is trusted by now. It shows a row that no snapshot has, and no table is scanned.
    let since = source.current_position().await.unwrap();
    commit(&mut client, &["INSERT INTO plain VALUES (0)".to_owned()], false).await;
    let own = ["plain WHERE n = 0", "keyless WHERE n = 704"].map(|rows| format!("DELETE FROM {rows}"));
    commit(&mut client, &own, true).await;

    requests.take_text();
    assert_eq!(
        written_since("auto", &since).await,
        [TableName::new("d", "plain")]
    );
    assert_eq!(requests.take_text().matches("n.ora_rowscn").count(), 0);
}

/// Runs a transaction. One of omsnode changes the fence.
async fn commit(client: &mut Client, statements: &[String], is_own: bool) {
    let mut all = vec!["BEGIN".to_owned()];
    if is_own {
        all.push("UPDATE omsnode_meta.fence_v1 SET turn = turn + 1".to_owned());
    }
    all.extend_from_slice(statements);
    all.push("COMMIT".to_owned());
    client.run_all(&all).await.unwrap();
}
