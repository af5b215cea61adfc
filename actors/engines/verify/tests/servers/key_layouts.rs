//! Tests that a destination whose index differs from the source's is read in few passes, and that differences are found.

use oms_testbed::{Client, Server, ServerKind, ServerOptions};

use super::digests::{pairs, verify};

const ROWS: u64 = 6_000;

/// A table's name, and the end of its CREATE TABLE at the source and at the destination.
const LAYOUTS: [(&str, &str, &str); 5] = [
    (
        "reordered",
        "PRIMARY KEY (tenant, id))",
        "PRIMARY KEY (id, tenant))",
    ),
    (
        "reversed",
        "PRIMARY KEY (tenant, id DESC))",
        "UNIQUE KEY (tenant DESC, id))",
    ),
    ("descending", "PRIMARY KEY (id DESC))", "PRIMARY KEY (id DESC))"),
    (
        "labelled",
        "PRIMARY KEY (label, id))",
        "PRIMARY KEY (label, id DESC))",
    ),
    ("hashed", "PRIMARY KEY (id))", "PRIMARY KEY (id)) ENGINE = MEMORY"),
];

async fn rows_read(client: &mut Client) -> u64 {
    let shown = client
        .query_strings("SHOW GLOBAL STATUS LIKE 'Handler_read%'")
        .await
        .unwrap();
    shown.iter().map(|row| row[1].parse::<u64>().unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn another_index_at_the_destination_costs_few_passes() {
    let server = Server::start(ServerKind::MariaDb, ServerOptions::destination())
        .await
        .unwrap();
    let mut client = server.client().await.unwrap();
    client
        .run_all(&["CREATE DATABASE s", "CREATE DATABASE d"])
        .await
        .unwrap();

    for (name, source, destination) in LAYOUTS {
        let columns = "id INT NOT NULL, tenant INT NOT NULL, label ENUM('z', 'a') NOT NULL, v INT";
        let statements = [
            format!("CREATE TABLE s.{name} ({columns}, {source}"),
            format!("CREATE TABLE d.{name} ({columns}, {destination}"),
            format!("INSERT INTO s.{name} SELECT seq, seq % 3, 1 + seq % 2, 0 FROM s.seq_1_to_{ROWS}"),
            format!("INSERT INTO d.{name} SELECT * FROM s.{name} WHERE id <> 1234"),
            format!("UPDATE d.{name} SET v = 1 WHERE id = 4321"),
            format!("DELETE FROM s.{name} WHERE id = 2500"),
            format!("ANALYZE TABLE s.{name}, d.{name}"),
        ];
        client.run_all(&statements).await.unwrap();
        let pairs = pairs(&server, "s", &server, "d", &[name]).await;

        let before = rows_read(&mut client).await;
        let outcome = verify(&server, &server, &pairs, true, 200).await;
        let read = rows_read(&mut client).await - before;

        let (result, _) = &outcome.tables[0];
        assert_eq!(
            [result.source_only, result.mismatched, result.destination_only],
            [1, 1, 1],
            "{name}"
        );
        // At each side: the bounds, the chunks and the lookups.
        assert!(read <= 7 * ROWS, "{name}: {read} rows read");
    }
}
