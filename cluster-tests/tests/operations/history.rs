//! Tests a project's metric history and logs, and the diagnosis of its bottleneck.

use std::time::Duration;

use oms_proto::v1::{FullOptions, StepKind, StepState};
use oms_testbed::{Deployment, DeploymentOptions, LinkEnd, NodeLocation};
use serde_json::{Value, json};

use super::{get, http, move_shop, programs::ExternalServer, shell::Shell, shop, sql, until};

fn points(history: &Value, component: &str, name: &str) -> Vec<f64> {
    let series = history["series"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|s| s["component"] == component && s["name"] == name);
    series
        .flat_map(|s| s["points"].as_array().unwrap())
        .map(|point| point["value"].as_f64().unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn history_and_logs_outlive_a_restart_and_influxdb_has_the_samples() {
    let (mut scenario, influxdb) = tokio::join!(Box::pin(shop()), Box::pin(ExternalServer::influxdb()));
    let created = http()
        .post(format!(
            "http://{}/query?q=CREATE+DATABASE+omsnode",
            influxdb.address
        ))
        .send()
        .await;
    assert!(created.unwrap().status().is_success());
    scenario.node.stop().unwrap();
    let url = format!("http://{}/write?db=omsnode", influxdb.address);
    scenario
        .node
        .set_environment(&[("OMSNODE_TELEMETRY__INFLUXDB_URL".to_owned(), url)]);
    scenario.node.restart().await.unwrap();
    move_shop(&scenario).await;
    let shell = Shell::at(&scenario.node);
    let history = || shell.json("project history test");
    until("a sample", async || {
        points(&history(), "incr-sync", "lag_seconds").pop()
    })
    .await;
    let changes = [
        "INSERT INTO shop.items SELECT seq, 'more' FROM shop.seq_101_to_130",
        "UPDATE shop.items SET v = 'second' WHERE id <= 20",
        "DELETE FROM shop.items WHERE id > 120",
    ];
    sql(&scenario.source, &changes).await;
    let counts = json!([{ "database": "shop", "table": "items", "imported": 100, "inserts": 30, "updates": 20, "deletes": 10, "estimated_rows": 0 }]);
    until("the counts", async || {
        (history()["tables"] == counts).then_some(())
    })
    .await;
    let rates = points(&history(), "incr-sync", "rows_per_second");
    assert!(rates.iter().any(|rate| *rate > 0.0), "{rates:?}");
    let logged = shell.ok("project logs test");
    assert!(logged.contains("full-import"), "{logged}");

    let asked = "/query?db=omsnode&q=SELECT+max(rows_per_second)+FROM+omsnode_component+WHERE+project='test'+AND+rows_per_second>0;SELECT+last(resident_bytes)+FROM+omsnode_node";
    let asked = asked.replace(';', "%3B");
    until("InfluxDB", async || {
        (get(&influxdb.address, &asked, None)
            .await
            .1
            .matches("\"values\"")
            .count()
            == 2)
            .then_some(())
    })
    .await;

    scenario.node.kill().unwrap();
    drop(influxdb);
    scenario.node.restart().await.unwrap();
    assert_eq!(history()["tables"], counts);
    assert!(points(&history(), "incr-sync", "rows_per_second").starts_with(&rates));
    assert!(points(&shell.json("node history 1 --since 7d"), "", "resident_bytes")[0] > 1e6);
    assert!(shell.ok("project history test").contains("shop.items"));
    let kept = shell.ok("project logs test");
    assert!(
        logged.lines().all(|line| kept.contains(line)),
        "{logged}\n--\n{kept}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn diagnose_names_the_bottleneck_long() {
    let options = DeploymentOptions {
        places: vec![NodeLocation::new("default", "a")],
        wan: true,
        ..Default::default()
    };
    let d = Deployment::start(options).await.unwrap();
    let statements = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.items (id INT PRIMARY KEY, v VARCHAR(1000))",
        "INSERT INTO shop.items SELECT seq, REPEAT(MD5(seq), 30) FROM shop.seq_1_to_100000",
    ];
    sql(&d.source, &statements).await;
    let mut spec = d.spec(&["shop"]);
    spec.full = Some(FullOptions {
        max_rows_per_second: 100,
        chunk_rows: 100,
        ..Default::default()
    });
    d.launch(1, spec).await.unwrap();
    let (node, links) = (d.cluster.node(1), d.cluster.lan().links());
    d.project
        .wait_step(node, StepKind::FullTransfer, &[StepState::Running])
        .await
        .unwrap();
    let shell = Shell::at(node);
    // What is under way when the cause changes has to pass first.
    let names = async |bottleneck: &str| {
        let mut said = Vec::new();
        while said.len() < 5 {
            said.push(shell.json("project diagnose test"));
            if said.last().unwrap()["bottleneck"] == bottleneck {
                return;
            }
        }
        panic!("not {bottleneck}: {said:#?}");
    };
    names("omsnode").await;
    for (server, bottleneck) in [(&d.destination, "destination"), (&d.source, "source")] {
        let mut client = server.client().await.unwrap();
        client.query_drop("LOCK TABLES shop.items WRITE").await.unwrap();
        names(bottleneck).await;
        client.query_drop("UNLOCK TABLES").await.unwrap();
    }
    links.shape(
        LinkEnd::Node(1),
        LinkEnd::Destination,
        Duration::from_millis(5),
        500_000,
    );
    shell.ok("project set test full.max_rows_per_second=0");
    names("network").await;
    links.shape(LinkEnd::Node(1), LinkEnd::Destination, Duration::ZERO, 0);
    d.following().await.unwrap();
    d.project.wait_caught_up(node).await.unwrap();
    names("none").await;
}
