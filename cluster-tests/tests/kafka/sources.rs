//! Changes of every kind of source flow to Kafka.

use super::bed;

use std::collections::BTreeMap;

use bed::{KafkaFixture, committed, spec};
use oms_proto::v1::{DdlSynchronization, KafkaOptions, Steps};
use oms_testbed::{Server, ServerKind, ServerOptions};

const ALL: Steps = Steps {
    schema: true,
    full: true,
    incremental: true,
    verification: false,
};

/// The last message of each key gives the table, whichever server it comes from; messages name the kind of the server.
#[tokio::test(flavor = "multi_thread")]
async fn every_source_is_sent_long() {
    const KINDS: [(ServerKind, &str); 3] = [
        (ServerKind::Mysql57, "MYSQL"),
        (ServerKind::Mysql97, "MYSQL"),
        (ServerKind::SeekDb, "OB_MYSQL"),
    ];
    let bed = KafkaFixture::shared(&[]).await;
    let mut running = Vec::new();
    for (kind, named) in KINDS {
        let server = Server::start(kind, ServerOptions::source()).await.unwrap();
        let mut client = server.client().await.unwrap();
        let rows: Vec<String> = (1..=200).map(|id| format!("({id}, 'näme {id}', {id})")).collect();
        client
            .run_all(&[
                "CREATE DATABASE shop",
                "CREATE TABLE shop.items (id BIGINT PRIMARY KEY, name VARCHAR(40), price INT) DEFAULT CHARSET utf8mb4",
                &format!("INSERT INTO shop.items VALUES {}", rows.join(",")),
            ])
            .await
            .unwrap();
        bed.register_server(kind.name(), &server).await;
        let mut spec = spec(kind.name(), ALL, KafkaOptions::default());
        spec.source = kind.name().to_owned();
        spec.incremental.get_or_insert_default().ddl = DdlSynchronization::Follow.into();
        let project = bed.launch(spec).await;
        running.push((kind, named, server, project));
    }
    for (kind, named, server, project) in &running {
        bed.following(project).await;
        let mut client = server.client().await.unwrap();
        client
            .run_all(&[
                "UPDATE shop.items SET price = price + 1000 WHERE id % 3 = 0",
                "DELETE FROM shop.items WHERE id % 5 = 0",
                "INSERT INTO shop.items VALUES (1000, NULL, NULL)",
                "ALTER TABLE shop.items ADD stock INT DEFAULT 3",
                "INSERT INTO shop.items VALUES (1001, 'behind it', 1, 7)",
            ])
            .await
            .unwrap();
        project.wait_caught_up(&bed.node).await.unwrap();
        let (mut rows, mut defined) = (BTreeMap::new(), false);
        let topic = format!("Topic_{}_items", kind.name());
        for message in committed(&bed.bootstrap(), &topic).into_values().flatten() {
            assert_eq!(message["allMetaData"]["dbType"], *named, "{message}");
            if message["recordType"] == "DDL" {
                let ddl = &message["postStruct"]["ddl"];
                assert_eq!(ddl, "ALTER TABLE shop.items ADD stock INT DEFAULT 3", "{kind}");
                defined = true;
                continue;
            }
            let deleted = message["recordType"] == "DELETE";
            let row = &message[if deleted { "prevStruct" } else { "postStruct" }];
            let id = row["id"].as_i64().unwrap();
            if id == 1001 {
                assert!(defined && row["stock"] == 7, "{kind}: {message}");
            }
            if deleted {
                rows.remove(&id);
            } else {
                let name = row["name"].as_str().unwrap_or_default().to_owned();
                rows.insert(id, (name, row["price"].to_string()));
            }
        }
        let sql = "SELECT id, COALESCE(name, ''), COALESCE(CAST(price AS CHAR), 'null') FROM shop.items";
        let source: BTreeMap<i64, _> = client
            .query_strings(sql)
            .await
            .unwrap()
            .into_iter()
            .map(|row| (row[0].parse().unwrap(), (row[1].clone(), row[2].clone())))
            .collect();
        assert_eq!(rows.len(), 162, "{kind}");
        assert!(rows == source, "{kind}: {rows:?}");
        bed.node
            .client(&["project", "verify", kind.name(), "--wait"])
            .unwrap();
    }
}
