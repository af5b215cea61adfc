//! Tests the options of a project to Kafka: topics, keys, partitions, and filters of rows, columns and operations.

use super::bed;

use std::collections::{BTreeMap, BTreeSet};

use bed::{KafkaFixture, committed, spec};
use oms_proto::v1::{
    DdlSynchronization, DmlSelection, KafkaOptions, MessagePartition, NameRule, Steps, TableSelection,
    TopicRule,
};
use serde_json::{Value, json};

const CHANGES: Steps = Steps {
    schema: true,
    full: false,
    incremental: true,
    verification: false,
};

/// Two tables count up by turns. All in one partition: in the source's order as a whole. By table: each in a partition of its own.
#[tokio::test(flavor = "multi_thread")]
async fn partitions_are_chosen_by_rule() {
    const STEPS: i64 = 60;
    let bed = KafkaFixture::shared(&[
        "CREATE DATABASE shop",
        "CREATE TABLE shop.a (id INT PRIMARY KEY, n INT NOT NULL)",
        "CREATE TABLE shop.b (id INT PRIMARY KEY, n INT NOT NULL)",
    ])
    .await;
    let options = |partition: MessagePartition, number| KafkaOptions {
        topic: "all_of_${database}".to_owned(),
        partition: partition as i32,
        partition_number: number,
        partitions: 8,
        ..Default::default()
    };
    let one = bed
        .launch(spec("one", CHANGES, options(MessagePartition::One, 5)))
        .await;
    let by_table = bed
        .launch(spec("table", CHANGES, options(MessagePartition::Table, 0)))
        .await;
    let by_key = bed
        .launch(spec("hash", CHANGES, options(MessagePartition::Hash, 0)))
        .await;
    for project in [&one, &by_table, &by_key] {
        bed.following(project).await;
    }
    let mut client = bed.source.client().await.unwrap();
    for n in 0..STEPS {
        let table = if n % 3 == 0 { "a" } else { "b" };
        let sql = format!("INSERT INTO shop.{table} VALUES ({n}, {n})");
        client.query_drop(&sql).await.unwrap();
    }
    for project in [&one, &by_table, &by_key] {
        project.wait_caught_up(&bed.node).await.unwrap();
    }
    let number = |message: &Value| message["postStruct"]["n"].as_i64().unwrap();
    let numbers = |topic: &str| -> BTreeMap<i32, Vec<i64>> {
        let messages = committed(&bed.bootstrap(), topic);
        messages
            .iter()
            .map(|(p, list)| (*p, list.iter().map(number).collect()))
            .collect()
    };
    assert_eq!(numbers("all_of_one"), BTreeMap::from([(5, (0..STEPS).collect())]));
    let (a, b): (Vec<i64>, Vec<i64>) = (0..STEPS).partition(|n| n % 3 == 0);
    let found: BTreeSet<Vec<i64>> = numbers("all_of_table").into_values().collect();
    assert_eq!(found, BTreeSet::from([a, b]));
    let spread = numbers("all_of_hash");
    assert_eq!(spread.len(), 8, "all partitions are used");
    assert_eq!(spread.values().map(Vec::len).sum::<usize>() as i64, STEPS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_about_several_tables_is_once_in_the_partition_of_each() {
    const TABLES: [&str; 4] = ["a", "b", "c", "d"];
    let bed = KafkaFixture::shared(&["CREATE DATABASE shop"]).await;
    let mut client = bed.source.client().await.unwrap();
    for table in TABLES {
        let create = format!("CREATE TABLE shop.{table} (id INT PRIMARY KEY)");
        client.query_drop(&create).await.unwrap();
    }
    let options = KafkaOptions {
        topic: "all_of_${database}".to_owned(),
        partition: MessagePartition::Table as i32,
        partitions: 8,
        ..Default::default()
    };
    let mut spec = spec("several", CHANGES, options);
    spec.incremental
        .get_or_insert_default()
        .set_ddl(DdlSynchronization::Follow);
    let project = bed.launch(spec).await;
    bed.following(&project).await;

    for table in TABLES {
        let insert = format!("INSERT INTO shop.{table} VALUES (1)");
        client.query_drop(&insert).await.unwrap();
    }
    for statement in [
        "RENAME TABLE shop.a TO shop.renamed",
        "INSERT INTO shop.renamed VALUES (2)",
        "DROP TABLE shop.b, shop.c, shop.d",
    ] {
        client.query_drop(statement).await.unwrap();
    }
    project.wait_caught_up(&bed.node).await.unwrap();

    // The partitions of the messages with such a member, in ascending order.
    let messages = committed(&bed.bootstrap(), "all_of_several");
    let partitions = |member: &str, values: &[&str]| -> Vec<i32> {
        let mut found = Vec::new();
        for (partition, message) in messages
            .iter()
            .flat_map(|(p, list)| list.iter().map(move |m| (p, m)))
        {
            let is_wanted = (message["recordType"] == "DDL") == (member == "ddlType");
            if is_wanted
                && values
                    .iter()
                    .any(|value| message["allMetaData"][member] == *value)
            {
                found.push(*partition);
            }
        }
        found
    };
    for (kind, tables) in [
        ("RENAME_TABLE", &["a", "renamed"][..]),
        ("DROP_TABLE", &["b", "c", "d"]),
    ] {
        let mut of_rows = partitions("table_name", tables);
        of_rows.dedup();
        assert!(of_rows.len() > 1, "{tables:?} share a partition");
        assert_eq!(partitions("ddlType", &[kind]), of_rows, "{kind}");
    }
}

/// Messages are keyed by a chosen column and hold the chosen rows, columns and kinds of changes only, under their names at the
/// destination.
#[tokio::test(flavor = "multi_thread")]
async fn messages_hold_what_is_chosen() {
    let bed = KafkaFixture::shared(
        &[
            "CREATE DATABASE shop",
            "CREATE TABLE shop.orders (id INT PRIMARY KEY, country CHAR(2) NOT NULL, total INT, secret INT) DEFAULT CHARSET utf8mb4",
            "INSERT INTO shop.orders VALUES (1, 'de', 1, 7), (2, 'xx', 1, 7)",
        ],
    )
    .await;
    let kafka = KafkaOptions {
        topics: vec![TopicRule {
            tables: "shop.ord*".to_owned(),
            topic: "by-country".to_owned(),
            key_columns: vec!["country".to_owned()],
        }],
        ..Default::default()
    };
    let mut spec = spec(
        "chosen",
        Steps {
            full: true,
            ..CHANGES
        },
        kafka,
    );
    spec.databases[0].tables = vec![TableSelection {
        name: "orders".to_owned(),
        filter: "country <> 'xx'".to_owned(),
        omit_columns: vec!["secret".to_owned()],
        rename_columns: vec![NameRule {
            from: "total".to_owned(),
            to: "amount".to_owned(),
        }],
        dml: Some(DmlSelection {
            insert: true,
            update: true,
            delete: false,
        }),
        ..Default::default()
    }];
    let project = bed.launch(spec).await;
    bed.following(&project).await;
    let mut client = bed.source.client().await.unwrap();
    client
        .run_all(&[
            "INSERT INTO shop.orders VALUES (3, 'de', 3, 7), (4, 'xx', 4, 7)",
            "UPDATE shop.orders SET total = 10 WHERE id IN (1, 2)",
            // Into what is chosen, and out of it.
            "UPDATE shop.orders SET country = 'de' WHERE id = 4",
            "UPDATE shop.orders SET country = 'xx' WHERE id = 3",
            "DELETE FROM shop.orders WHERE id = 1",
            "INSERT INTO shop.orders VALUES (5, 'de', NULL, 7)",
        ])
        .await
        .unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();
    let messages = committed(&bed.bootstrap(), "by-country");
    assert_eq!(messages.len(), 1, "one country is in one partition");
    let found: Vec<Value> = messages
        .into_values()
        .flatten()
        .map(|m| json!([m["recordType"], m["postStruct"]]))
        .collect();
    let row = |id: i64, amount: Option<i64>| json!({"id": id, "country": "de", "amount": amount});
    let wanted = [
        json!(["ROW", row(1, Some(1))]),
        json!(["INSERT", row(3, Some(3))]),
        json!(["UPDATE", row(1, Some(10))]),
        json!(["INSERT", row(4, Some(4))]),
        json!(["INSERT", row(5, None)]),
    ];
    assert_eq!(found, wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn text_of_multi_byte_character_sets_arrives_as_unicode() {
    let bed = KafkaFixture::shared(
        &[
            "CREATE DATABASE shop",
            "CREATE TABLE shop.t (k VARCHAR(9) PRIMARY KEY, b TEXT CHARSET big5, s CHAR(9) CHARSET sjis) CHARSET gbk",
            // The second byte of 功 in Big5 and of 表 in Shift JIS is a backslash.
            "INSERT INTO shop.t VALUES ('数据', '功\"', '表')",
        ],
    )
    .await;
    let steps = Steps {
        full: true,
        ..CHANGES
    };
    let options = KafkaOptions {
        topic: "texts".to_owned(),
        partitions: 1,
        ..Default::default()
    };
    let project = bed.launch(spec("gbk", steps, options)).await;
    bed.following(&project).await;
    let mut client = bed.source.client().await.unwrap();
    client
        .query_drop("INSERT INTO shop.t VALUES ('迁移', '許', 'ソ')")
        .await
        .unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();
    let messages = committed(&bed.bootstrap(), "texts").into_values().flatten();
    let rows: Vec<Value> = messages.map(|m| m["postStruct"].clone()).collect();
    assert_eq!(
        rows,
        [
            json!({"k": "数据", "b": "功\"", "s": "表"}),
            json!({"k": "迁移", "b": "許", "s": "ソ"})
        ]
    );
}
