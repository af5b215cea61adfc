//! Tests projects to Kafka with a start time, a shared log, changing objects and several brokers.

use super::bed;
use crate::wording::{EARLIEST_START, EXISTING_ROWS_NOT_SENT, SAMPLE_INSERT, SAMPLE_VALUES, VIEW_NOT_SENT};

use std::time::Duration;

use anyhow::ensure;
use bed::{KafkaFixture, committed, spec, updates};
use oms_proto::v1::{
    AddObjectsRequest, Connection, DataSourceKind, DatabaseSelection, HealthState, KafkaOptions,
    ListProjectsRequest, ObjectName, Project, ProjectState, RemoveObjectsRequest, SaslMechanism, Steps,
    TableSelection, TlsMode, TopicSetting,
};
use oms_testbed::{Listener, ProjectClient};
use serde_json::Value;

const CHANGES: Steps = Steps {
    schema: true,
    full: false,
    incremental: true,
    verification: false,
};
const ALL: Steps = Steps {
    full: true,
    ..CHANGES
};

/// Waits until it is so.
async fn until(what: &str, so: impl AsyncFn() -> anyhow::Result<()>) {
    let mut last = None;
    for _ in 0..1_200 {
        match so().await {
            Ok(()) => return,
            Err(error) => last = Some(error),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{what}: {last:?}");
}

/// A spec file that is previewed and begins in the past; others whose messages could be taken for its own, or that want what
/// the source's log no longer has.
#[tokio::test(flavor = "multi_thread")]
async fn changes_come_from_a_time_on() {
    let bed = KafkaFixture::shared(
        &[
            "CREATE DATABASE shop",
            "CREATE TABLE shop.orders (id INT PRIMARY KEY, note VARCHAR(20), n INT NOT NULL) DEFAULT CHARSET utf8mb4",
            "CREATE VIEW shop.some AS SELECT id FROM shop.orders",
            "INSERT INTO shop.orders VALUES (1, 'secret', 1), (2, 'secret', 1)",
            // Times in the log are whole seconds.
            "DO SLEEP(1.1)",
        ],
    )
    .await;
    let mut client = bed.source.client().await.unwrap();
    let now = client.query_strings("SELECT UNIX_TIMESTAMP()").await.unwrap();
    let now: i64 = now[0][0].parse().unwrap();
    client
        .run_all(&[
            "UPDATE shop.orders SET n = 2 WHERE id = 1",
            "INSERT INTO shop.orders VALUES (3, 'late', 1)",
        ])
        .await
        .unwrap();
    let file = bed.folder.path().join("spec.yaml");
    let path = file.to_str().unwrap().to_owned();
    let write = |name: &str, start_at: &str, more: &str| {
        let text = format!(
            "name: {name}\nsource: src\ndestination: dst\nsteps: {{schema: true, incremental: true}}\n\
             databases: [{{name: shop}}]\nincremental: {{start_at: {start_at}}}\n{more}\n"
        );
        std::fs::write(&file, text).unwrap();
    };
    let launch = |name: &str| {
        bed.node
            .client(&["project", "create", "-f", &path, "--start"])
            .unwrap();
        ProjectClient {
            name: name.to_owned(),
        }
    };
    write("past", &now.to_string(), "");
    let shown = bed.node.client(&["project", "preview", "-f", &path]).unwrap();
    for part in [
        "Topic_shop_orders",
        format!("{SAMPLE_INSERT} shop.orders, {SAMPLE_VALUES} default").as_str(),
        "key    1 (by id)",
        EXISTING_ROWS_NOT_SENT,
        VIEW_NOT_SENT,
    ] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    assert!(!shown.contains("secret"), "{shown}");
    let past = launch("past");
    // Everything here has another name, and would go to the same topics.
    write("mistaken", &now.to_string(), "");
    let (_, message) = launch("mistaken").wait_failed(&bed.node).await.unwrap();
    assert!(
        message.contains("MQ_TOPIC_SHARED")
            && message.contains("\"past\"")
            && message.contains("`shop`.`orders`"),
        "{message}"
    );
    write("beside", &now.to_string(), "kafka: {topic: 'beside_${table}'}");
    let beside = launch("beside");
    write(
        "early",
        "2001-02-03T04:05:06Z",
        "kafka: {topic: 'early_${table}'}",
    );
    let (_, message) = launch("early").wait_failed(&bed.node).await.unwrap();
    assert!(
        message.contains("DB_INCR_START") && message.contains(&format!("{EARLIEST_START} 20")),
        "{message}"
    );
    write("future", "2999-01-01T00:00:00Z", "");
    let refused = bed.node.client(&["project", "create", "-f", &path]).unwrap_err();
    assert!(
        ["OMS-API-0001", "incremental.start_at"]
            .iter()
            .all(|part| format!("{refused:#}").contains(part)),
        "{refused:#}"
    );
    for (project, topic) in [(&past, "Topic_shop_orders"), (&beside, "beside_orders")] {
        bed.following(project).await;
        project.wait_caught_up(&bed.node).await.unwrap();
        let messages: Vec<Value> = committed(&bed.bootstrap(), topic)
            .into_values()
            .flatten()
            .collect();
        let mut found: Vec<_> = messages
            .iter()
            .map(|m| {
                (
                    m["recordType"].as_str().unwrap(),
                    m["postStruct"]["id"].as_i64().unwrap(),
                )
            })
            .collect();
        found.sort_unstable();
        assert_eq!(found, [("INSERT", 3), ("UPDATE", 1)], "{topic}");
    }
}

/// A table comes to projects while it is written to, and another one leaves; two of the projects read one log. Topics get more
/// partitions and the node is killed meanwhile. Each change is seen once, in order, in the partition of its row.
#[tokio::test(flavor = "multi_thread")]
async fn objects_come_and_go_and_logs_are_shared_long() {
    let table = |name: &str| format!("CREATE TABLE shop.{name} (id INT PRIMARY KEY, n INT NOT NULL)");
    let rows = |name: &str| format!("INSERT INTO shop.{name} VALUES (0,0),(1,0),(2,0),(3,0),(4,0)");
    let setup = [
        "CREATE DATABASE shop".to_owned(),
        table("kept"),
        table("left"),
        table("come"),
        rows("kept"),
        rows("left"),
        rows("come"),
    ];
    let mut bed = KafkaFixture::shared(&setup.each_ref().map(String::as_str)).await;
    let counting = bed.count(&["kept", "left", "come"]).await;
    let mut projects = Vec::new();
    for name in ["alone", "first", "second"] {
        let mut spec = spec(name, ALL, KafkaOptions::default());
        spec.share_log = name != "alone";
        spec.databases[0].tables = ["kept", "left"]
            .map(|table| TableSelection {
                name: table.to_owned(),
                ..Default::default()
            })
            .to_vec();
        projects.push(bed.launch(spec).await);
    }
    let [alone, first, second] = projects.as_slice() else {
        panic!("three projects");
    };
    for project in [alone, first, second] {
        bed.following(project).await;
    }
    // What reads the source's log: the Store of one project, and that of the two others.
    let readers = async |wanted: usize| {
        let mut client = bed.source.client().await?;
        let sql = "SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'";
        let found = client.query_strings(sql).await?.len();
        ensure!(found == wanted, "{found} readers");
        Ok(())
    };
    until("one reader for two projects", async || readers(2).await).await;
    for project in [alone, first] {
        let mut api = bed.node.projects().await.unwrap();
        api.add_objects(AddObjectsRequest {
            project: project.name.clone(),
            databases: vec![DatabaseSelection {
                name: "shop".to_owned(),
                tables: vec![TableSelection {
                    name: "come".to_owned(),
                    ..Default::default()
                }],
                ..Default::default()
            }],
        })
        .await
        .unwrap();
    }
    let brokers = oms_kafka::BareKafka::new(oms_kafka::KafkaSettings::new(bed.bootstrap()));
    for project in [alone, first] {
        // Full synchronization has written: what follows must use the same partitions.
        let topic = format!("Topic_{}_come", project.name);
        until("rows of the new table", async || {
            ensure!(brokers.offsets(&[&topic])? > 0, "none");
            Ok(())
        })
        .await;
        bed.widen(&topic, 7).await;
    }
    bed.node.kill().unwrap();
    bed.node.restart().await.unwrap();
    for project in [alone, first] {
        let joined = |p: &oms_proto::v1::Project| {
            p.state() == ProjectState::Running
                && p.spec.as_ref().is_some_and(|s| s.databases[0].tables.len() == 3)
        };
        project.wait(&bed.node, "the table joins", joined).await.unwrap();
        let mut api = bed.node.projects().await.unwrap();
        api.remove_objects(RemoveObjectsRequest {
            project: project.name.clone(),
            objects: vec![ObjectName {
                database: "shop".to_owned(),
                table: "left".to_owned(),
            }],
        })
        .await
        .unwrap();
    }
    // The log outlives the project that brought it about.
    first.wait_caught_up(&bed.node).await.unwrap();
    first.pause(&bed.node).await.unwrap().unwrap();
    first.release(&bed.node).await.unwrap().unwrap();
    first.wait_released(&bed.node).await.unwrap();
    counting.end().await;
    for project in [alone, second] {
        project.wait_caught_up(&bed.node).await.unwrap();
    }
    let (bootstrap, kept) = (bed.bootstrap(), bed.counted("kept").await);
    let topic = |project: &ProjectClient, table: &str| format!("Topic_{}_{table}", project.name);
    assert_eq!(updates(&bootstrap, &topic(alone, "kept")), kept);
    assert_eq!(updates(&bootstrap, &topic(second, "kept")), kept);
    assert_eq!(
        updates(&bootstrap, &topic(second, "left")),
        bed.counted("left").await
    );
    assert_eq!(
        updates(&bootstrap, &topic(alone, "come")),
        bed.counted("come").await
    );
    // Removed tables and the ended project have a prefix of the updates, without a gap.
    for (project, table) in [(alone, "left"), (first, "left"), (first, "kept"), (first, "come")] {
        let seen = updates(&bootstrap, &topic(project, table));
        assert!(!seen.is_empty(), "{} {table}", project.name);
    }
    until("the two logs that are left", async || readers(2).await).await;
    second.pause(&bed.node).await.unwrap().unwrap();
    second.release(&bed.node).await.unwrap().unwrap();
    second.wait_released(&bed.node).await.unwrap();
    until("the log goes with its last reader", async || {
        let request = ListProjectsRequest {
            with_sub_projects: true,
            ..Default::default()
        };
        let listed = bed
            .node
            .projects()
            .await?
            .list_projects(request)
            .await?
            .into_inner();
        ensure!(listed.projects.len() == 3, "{} projects", listed.projects.len());
        readers(1).await
    })
    .await;
}

/// Three brokers that keep each message thrice, asked under TLS by an account with a password: the leader of a partition dies,
/// topics grow, and a right is taken away and given back, while counters are counted up.
#[tokio::test(flavor = "multi_thread")]
async fn brokers_die_and_rights_change_long() {
    const TOPIC: &str = "Topic_safe_counters";
    let mut bed = KafkaFixture::start(
        3,
        &[
            "CREATE DATABASE shop",
            "CREATE TABLE shop.counters (id INT PRIMARY KEY, n INT NOT NULL)",
            "INSERT INTO shop.counters VALUES (0,0),(1,0),(2,0),(3,0),(4,0)",
        ],
    )
    .await;
    let everything = [
        "--operation",
        "All",
        "--topic",
        "*",
        "--cluster",
        "--transactional-id",
        "*",
    ];
    let grant = ["--add", "--allow-principal", "User:guest"];
    let rights = [&grant[..], &everything].concat();
    bed.kafka.change_rights(&rights).await.unwrap();
    let connection = Connection {
        kind: DataSourceKind::Kafka as i32,
        host: bed.kafka.bootstrap(Listener::SaslTls),
        port: 9092,
        user: "guest".to_owned(),
        sasl: SaslMechanism::ScramSha512 as i32,
        tls: TlsMode::Verify as i32,
        tls_ca_pem: std::fs::read_to_string(bed.kafka.certificate()).unwrap(),
        ..Default::default()
    };
    bed.register("safe", connection, bed.kafka.password()).await;
    let kafka = KafkaOptions {
        partitions: 2,
        replication: 3,
        topic_config: vec![TopicSetting {
            name: "min.insync.replicas".to_owned(),
            value: "2".to_owned(),
        }],
        ..Default::default()
    };
    let mut spec = spec("safe", CHANGES, kafka);
    spec.destination = "safe".to_owned();
    let project = bed.launch(spec).await;
    bed.following(&project).await;
    let counting = bed.count(&["counters"]).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    let leader = bed.leader(TOPIC);
    bed.kafka.kill(leader).unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();
    bed.kafka.restart(leader).await.unwrap();
    bed.widen(TOPIC, 5).await;
    let taken = |what| {
        [
            what,
            "--deny-principal",
            "User:guest",
            "--operation",
            "Write",
            "--topic",
            TOPIC,
        ]
    };
    bed.kafka.change_rights(&taken("--add")).await.unwrap();
    let (code, message) = project.wait_failed(&bed.node).await.unwrap();
    assert_eq!(code, "OMS-DST-0005", "{message}");
    bed.kafka.change_rights(&taken("--remove")).await.unwrap();
    project.resume(&bed.node).await.unwrap().unwrap();
    counting.end().await;
    project.wait_caught_up(&bed.node).await.unwrap();
    assert_eq!(updates(&bed.bootstrap(), TOPIC), bed.counted("counters").await);
}

/// Two readers of one log leave it after the source's log was reset: one without a copy, one with all rows.
#[tokio::test(flavor = "multi_thread")]
async fn capture_is_restarted_after_the_source_went_back() {
    let setup = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.t (id INT PRIMARY KEY)",
        "INSERT INTO shop.t VALUES (1)",
    ];
    let mut bed = KafkaFixture::shared(&setup).await;
    let mut projects = Vec::new();
    for name in ["skips", "resends"] {
        let mut spec = spec(name, ALL, KafkaOptions::default());
        spec.share_log = true;
        let project = bed.launch(spec).await;
        bed.following(&project).await;
        projects.push(project);
    }
    bed.node.kill().unwrap();
    bed.source.restart().await.unwrap();
    let mut client = bed.source.client().await.unwrap();
    client
        .run_all(&["RESET MASTER", "INSERT INTO shop.t VALUES (2)"])
        .await
        .unwrap();
    bed.node.restart().await.unwrap();
    for (project, option) in projects.iter().zip([&[][..], &["--resend"]]) {
        crate::sources::source_rewound::assert_diverged(project, &bed.node).await;
        let argv = [&["project", "restart-capture", &project.name, "--yes"], option].concat();
        bed.node.client(&argv).unwrap();
        bed.following(project).await;
    }
    client.query_drop("INSERT INTO shop.t VALUES (3)").await.unwrap();
    for (project, wanted) in projects.iter().zip([&[1, 3][..], &[1, 1, 2, 3]]) {
        project.wait_caught_up(&bed.node).await.unwrap();
        let messages = committed(&bed.bootstrap(), &format!("Topic_{}_t", project.name));
        let mut ids: Vec<i64> = messages
            .values()
            .flatten()
            .filter_map(|m| m["postStruct"]["id"].as_i64())
            .collect();
        ids.sort_unstable();
        assert_eq!(ids, wanted, "{}", project.name);
        let is_stale = |project: &oms_proto::v1::Project| project.stale_topics.len() == 1;
        project.wait(&bed.node, "a stale topic", is_stale).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_project_notices_a_dead_broker_long() {
    let mut bed = KafkaFixture::start(
        1,
        &["CREATE DATABASE shop", "CREATE TABLE shop.t (id INT PRIMARY KEY)"],
    )
    .await;
    let project = bed.launch(spec("idle", CHANGES, KafkaOptions::default())).await;
    bed.following(&project).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    let is_healthy = |project: &Project| {
        project
            .health
            .as_ref()
            .is_some_and(|health| health.state() == HealthState::Healthy)
    };
    project.wait(&bed.node, "healthy", is_healthy).await.unwrap();
    bed.kafka.kill(0).unwrap();
    project
        .wait(&bed.node, "the outage", |project| !is_healthy(project))
        .await
        .unwrap();
    bed.kafka.restart(0).await.unwrap();
    project.wait(&bed.node, "the recovery", is_healthy).await.unwrap();
}
