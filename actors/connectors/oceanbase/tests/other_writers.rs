//! Tests that one delete by another client is found among those of omsnode, whatever the table's key.

use oms_connector::{Connector as _, Credentials};
use oms_core::{CapturedTables, ProjectId, Secret, Source as _, TableName};
use oms_oceanbase::{OceanBaseConnector, OceanBaseSource};
use oms_proto::v1::Connection;
use oms_testbed::{Server, ServerKind, ServerOptions};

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
    let connection = Connection {
        host: server.host().to_owned(),
        port: server.port().into(),
        user: server.user().to_owned(),
        ..Connection::default()
    };
    let credentials = Credentials::from(Secret::new(server.password()));
    let database = OceanBaseConnector.open(&connection, &credentials).unwrap();
    let project: ProjectId = "p_one".parse().unwrap();

    // Transactions, and whether they are omsnode's. In the second round it deletes more keys than are listed at a time.
    let rounds = [
        ([("n = 0", true), ("n = 1", true), ("n = 2", true)], false),
        ([("n < 700", true), ("n = 998", false), ("n = 700", true)], true),
        ([("n = 701", true), ("n = 702", false), ("n = 703", true)], true),
    ];
    for (deletes, is_written) in rounds {
        let since = source.current_position().await.unwrap();
        for (condition, is_own) in deletes {
            let mut statements = vec!["BEGIN".to_owned()];
            if is_own {
                statements.push("UPDATE omsnode_meta.fence_v1 SET turn = turn + 1".to_owned());
            }
            statements.extend(TABLES.map(|(name, ..)| format!("DELETE FROM {name} WHERE {condition}")));
            statements.push("COMMIT".to_owned());
            client.run_all(&statements).await.unwrap();
        }
        let asking = database
            .as_source()
            .unwrap()
            .written_by_others(&project, &tables, &since);
        let found = asking.await.unwrap().unwrap();
        let expected = if is_written { tables.to_vec() } else { Vec::new() };
        assert_eq!(
            (found.written, found.untraced),
            (expected, Vec::new()),
            "{deletes:?}"
        );
    }
}
