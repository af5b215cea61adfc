//! Users, parameters, alerts, tickets, audit and history survive the loss of the leader, and probes report when a majority is gone.

use oms_testbed::{BankOptions, Deployment, DeploymentOptions};
use serde_json::Value;
use tonic::transport::Endpoint;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use crate::operations::{get, receiver::WebhookReceiver, shell::Shell, until};

async fn health(address: &str, service: &str) -> ServingStatus {
    let channel = Endpoint::new(format!("http://{address}"))
        .unwrap()
        .connect()
        .await
        .unwrap();
    let request = HealthCheckRequest {
        service: service.to_owned(),
    };
    HealthClient::new(channel)
        .check(request)
        .await
        .unwrap()
        .into_inner()
        .status()
}

async fn succeeded(shell: &Shell, kind: &str) -> Value {
    let is_it = |ticket: &Value| ticket["kind"] == kind && ticket["state"] == "succeeded";
    until(kind, async || {
        shell.list("ticket list --all", "tickets").into_iter().find(is_it)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn all_of_it_survives_the_leader_long() {
    let mut d = Deployment::start(DeploymentOptions::default()).await.unwrap();
    let bank = d.follow_bank(&BankOptions::default()).await.unwrap();
    let leader = d.cluster.leader(1).await.unwrap();
    let other = d.cluster.other_than(&[leader]).unwrap();
    let third = d.cluster.other_than(&[leader, other]).unwrap();
    let leader_id = d.cluster.id_of(leader, other).await.unwrap();
    let (owner, incr_sync) = d.cluster.owner(other, "incr-sync").await.unwrap();
    let owner_id = d.cluster.id_of(owner, other).await.unwrap();
    let webhook = WebhookReceiver::start(d.cluster.lan().host()).await;

    Shell::at(d.cluster.node(leader)).ok("user create ann --role root");
    let token = Shell::logged_in(d.cluster.node(third), "ann").ok("api-key create");
    let shell = Shell::at(d.cluster.node(other)).with("OMSNODE_API_TOKEN", token.trim());
    shell.ok(&format!(
        "alert channel put hook --kind webhook --url {}",
        webhook.url
    ));
    shell.ok("parameter set alerts.node_down_seconds=1 alerts.failover_seconds=10");
    if owner == leader {
        shell.ok(&format!("component move {} {}", incr_sync.id, owner_id % 3 + 1));
    }
    shell.ok(&format!("component move {} {leader_id}", incr_sync.id));
    assert_eq!(succeeded(&shell, "move").await["user"], "ann");
    let first_point = || {
        let series = shell.list("project history test", "series");
        series
            .iter()
            .find(|s| s["component"] == "incr-sync" && s["name"] == "lag_seconds")
            .map(|s| s["points"][0].clone())
    };
    let point = until("history", async || first_point()).await;

    d.cluster.vanish(leader).unwrap();
    assert_eq!(
        webhook.hears("oms_host_down", "firing").await["subject"],
        format!("node {leader_id}")
    );
    webhook.hears("oms_host_down_migrate_resource", "firing").await;
    assert_eq!(succeeded(&shell, "failover").await["user"], "");
    assert_eq!(first_point().unwrap()["at_ms"], point["at_ms"]);
    assert!(
        shell
            .list("audit", "entries")
            .iter()
            .any(|e| e["call"] == "CreateUser" && e["node"] == leader_id && e["result"] == "ok")
    );
    Shell::at(d.cluster.node(third)).refused("project list", "OMS-API-0012");

    let address = d.cluster.node(other).address();
    assert_eq!(
        health(&address, "oms.v1.ProjectService").await,
        ServingStatus::Serving
    );
    d.cluster.vanish(third).unwrap();
    until("not ready", async || {
        (get(&address, "/readyz", None).await.0 == 503).then_some(())
    })
    .await;
    assert_eq!(get(&address, "/livez", None).await.0, 200);
    assert_eq!(get(&address, "/metrics", Some(token.trim())).await.0, 200);
    assert_eq!(
        health(&address, "oms.v1.ProjectService").await,
        ServingStatus::NotServing
    );
    assert_eq!(
        health(&address, "oms.v1.NodeService").await,
        ServingStatus::Serving
    );

    for number in [third, leader] {
        d.cluster.revive(number).await.unwrap();
    }
    webhook.hears("oms_host_down", "resolved").await;
    webhook.hears("oms_host_down_migrate_resource", "resolved").await;
    let is_online = |node: &Value| node["health"] == "online";
    until("all nodes", async || {
        (shell
            .list("node list", "nodes")
            .iter()
            .filter(|node| is_online(node))
            .count()
            == 3)
            .then_some(())
    })
    .await;
    let holder = shell.json(&format!("component show {}", incr_sync.id))["node"].clone();
    shell.ok(&format!("node drain {holder}"));
    assert!(
        succeeded(&shell, "drain").await["steps"]
            .as_array()
            .unwrap()
            .len()
            > 1
    );
    d.flows(&bank, std::time::Duration::from_secs(120)).await.unwrap();
}
