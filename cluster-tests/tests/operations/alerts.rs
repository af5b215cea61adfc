//! Alerts fire, reach all kinds of channels, and resolve. DingTalk is a stand-in.

use std::{fs, net::Ipv4Addr, process::Stdio};

use serde_json::Value;

use super::{
    get, move_shop,
    programs::{ExternalServer, command},
    receiver::WebhookReceiver,
    shell::Shell,
    shop, sql, until,
};
use crate::wording::{ALERT_NOT_SENT, OUT_OF_RANGE};

const DIFFERENCES: &str = "oms_verification_differences";

/// The texts of all mails, decoded by another program.
fn mails(smtp: &ExternalServer) -> String {
    let script = "import mailbox\nfor m in mailbox.Maildir('mail'): print(m['To'], m.get_payload(decode=True).decode())";
    let output = command("/usr/bin/python3", &["-c", script])
        .current_dir(smtp.path(""))
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// DingTalk's signature, by another program.
fn signature(timestamp: &str, key: &str) -> String {
    let script = r#"printf '%s\n%s' "$0" "$1" | openssl dgst -sha256 -hmac "$1" -binary | base64"#;
    let output = command("sh", &["-c", script, timestamp, key])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_channel_hears_of_an_alert_and_of_its_end() {
    let (scenario, alertmanager, smtp) = tokio::join!(
        Box::pin(shop()),
        Box::pin(ExternalServer::alertmanager()),
        Box::pin(ExternalServer::smtp())
    );
    let (webhook, dingtalk) = (
        WebhookReceiver::start(Ipv4Addr::LOCALHOST).await,
        WebhookReceiver::start(Ipv4Addr::LOCALHOST).await,
    );
    // This listener takes connections, and never answers.
    let dead = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let shell = Shell::at(&scenario.node).with("KEY", "SECkey");
    for (name, options) in [
        ("hook", format!("webhook --url {}", webhook.url)),
        (
            "prometheus",
            format!("alertmanager --url http://{}", alertmanager.address),
        ),
        (
            "mail",
            format!(
                "mail --url smtp://{} --from omsnode@example.com --to dba@example.com",
                smtp.address
            ),
        ),
        (
            "robot",
            format!(
                "dingtalk --url {}?access_token=hush --secret-env KEY",
                dingtalk.url
            ),
        ),
    ] {
        shell.ok(&format!("alert channel put {name} --kind {options}"));
        shell.ok(&format!("alert channel test {name}"));
    }
    shell.ok(&format!(
        "alert channel put dead --kind webhook --url http://{}/hush",
        dead.local_addr().unwrap()
    ));
    shell.refused(
        "alert channel put wrong --kind mail --url http://127.0.0.1",
        "smtp://HOST:PORT",
    );
    let (query, body) = dingtalk.posts().remove(0);
    assert_eq!(
        (query["access_token"].as_str(), &query["sign"]),
        ("hush", &signature(&query["timestamp"], "SECkey"))
    );
    assert_eq!(body["msgtype"], "text");

    move_shop(&scenario).await;
    sql(
        &scenario.destination,
        &["UPDATE shop.items SET v = 'wrong' WHERE id = 5"],
    )
    .await;
    assert!(!scenario.project.verify(&scenario.node).await.unwrap().consistent);
    let alert = webhook.hears(DIFFERENCES, "firing").await;
    assert_eq!(
        (&alert["subject"], &alert["level"]),
        (&Value::from("test"), &Value::from("high"))
    );
    let all_say = async |state: &str, is_active: bool| {
        let line = format!("[{state}] {DIFFERENCES} of test");
        until("the mail", async || mails(&smtp).contains(&line).then_some(())).await;
        until("DingTalk", async || {
            format!("{:?}", dingtalk.posts()).contains(&line).then_some(())
        })
        .await;
        until("Alertmanager", async || {
            let (status, active) = get(&alertmanager.address, "/api/v2/alerts", None).await;
            (status == 200 && active.contains(DIFFERENCES) == is_active).then_some(())
        })
        .await;
    };
    all_say("FIRING", true).await;
    sql(
        &scenario.source,
        &["UPDATE shop.items SET v = 'right' WHERE id = 5"],
    )
    .await;
    scenario.project.wait_caught_up(&scenario.node).await.unwrap();
    assert!(scenario.project.verify(&scenario.node).await.unwrap().consistent);
    assert_eq!(webhook.hears(DIFFERENCES, "resolved").await["id"], alert["id"]);
    all_say("RESOLVED", false).await;
    assert_eq!(webhook.heard(DIFFERENCES, "firing").len(), 1);

    let mut shown = shell.refused("alert channel test dead", "OMS-API-0014");
    shown += &until("the failed delivery", async || {
        Some(shell.ok("alert list --all")).filter(|list| list.contains(&format!("{ALERT_NOT_SENT} dead")))
    })
    .await;
    shown += &(shell.json("alert channel list").to_string() + &shell.ok("audit") + &scenario.node.log());
    shell.ok(&format!("admin backup {}", smtp.path("backup").display()));
    shown += &String::from_utf8_lossy(&fs::read(smtp.path("backup")).unwrap());
    assert!(!shown.contains("hush") && !shown.contains("SECkey"));
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_retries_failures_and_load_raise_alerts_that_resolve_long() {
    let mut scenario = shop().await;
    let (webhook, shell) = (
        WebhookReceiver::start(Ipv4Addr::LOCALHOST).await,
        Shell::at(&scenario.node),
    );
    shell.ok(&format!(
        "alert channel put hook --kind webhook --url {}",
        webhook.url
    ));
    move_shop(&scenario).await;
    shell.refused(
        "parameter set alerts.high.delay_second=8",
        "alerts.high.delay_seconds",
    );
    shell.refused(
        "parameter set node.memory_percent=1 node.cpu_percent=101",
        &format!("{OUT_OF_RANGE} 1 and 100"),
    );
    assert!(
        shell
            .list("parameter list", "parameters")
            .iter()
            .all(|p| p["value"] == p["default_value"])
    );
    shell.ok("parameter set alerts.high.delay_seconds=8 alerts.high.failed_seconds=1 alerts.node_load_seconds=1 node.memory_percent=1");

    scenario.destination.kill().unwrap();
    sql(&scenario.source, &["DELETE FROM shop.items WHERE id = 1"]).await;
    let events = [
        "oms_host_threshold",
        "oms_component_retrying",
        "oms_migration_delay",
    ];
    for event in events {
        webhook.hears(event, "firing").await;
    }
    let retrying = until("the health of a lost destination", async || {
        Some(shell.json("project show test")["health"].clone()).filter(|health| health["state"] == "retrying")
    })
    .await;
    assert!(retrying["lag_ms"].as_u64().unwrap() > 8_000, "{retrying}");
    assert!(retrying["since_ms"].as_i64().unwrap() > 0, "{retrying}");
    assert!(
        retrying["failure"]["code"]
            .as_str()
            .unwrap()
            .starts_with("OMS-DST-")
    );
    assert_eq!(shell.list("project list --health retrying", "projects").len(), 1);
    assert_eq!(shell.json("project list --health healthy")["total"], 0);

    let delay = || {
        let mut alerts = shell.list("alert list", "alerts").into_iter();
        alerts
            .find(|alert| alert["event"] == "oms_migration_delay")
            .unwrap()
    };
    let first = delay();
    let silenced = shell.json(&format!("alert silence {} --for 1h", first["id"]));
    assert!(silenced["silenced_until_ms"].as_i64().unwrap() > first["fired_at_ms"].as_i64().unwrap());
    shell.refused("alert silence 999", "OMS-API-0002");
    until("the alert's present lag", async || {
        (delay()["message"] != first["message"]).then_some(())
    })
    .await;
    assert_eq!(shell.json("project diagnose test")["bottleneck"], "destination");
    scenario.destination.restart().await.unwrap();
    shell.ok("parameter set alerts.node_load_seconds= node.memory_percent=100 node.cpu_percent=100 node.disk_percent=100");
    for event in events {
        webhook.hears(event, "resolved").await;
    }

    sql(&scenario.source, &["ALTER TABLE shop.items ADD n INT"]).await;
    let failed = webhook.hears("oms_migration_failed", "firing").await;
    let (code, _) = scenario.project.wait_failed(&scenario.node).await.unwrap();
    assert!(failed["message"].as_str().unwrap().contains(&code), "{failed}");
    let health = shell.json("project show test")["health"].clone();
    assert!(
        health["state"] == "failed" && health["lag_ms"].is_u64(),
        "{health}"
    );
    assert_eq!(health["failure"]["code"], code.as_str());
    let metrics = get(&scenario.node.address(), "/metrics", None).await.1;
    assert!(
        metrics.contains(r#"omsnode_project_health{project="test",state="failed"} 1"#),
        "{metrics}"
    );
    let refusal = shell.refused("project wait test", "OMS-API-0004");
    assert!(refusal.contains(&code), "{refusal}");
    assert!(
        !refusal.contains(oms_core::codes::api::WRONG_STATE.action()),
        "{refusal}"
    );
    shell.ok("project set test alert_level=ignore");
    webhook.hears("oms_migration_failed", "resolved").await;

    // A release that cannot reach the destination is a ticket with a failed step.
    scenario.destination.kill().unwrap();
    scenario.project.release(&scenario.node).await.unwrap().unwrap();
    let ticket = until("a failed ticket", async || {
        shell
            .list("ticket list", "tickets")
            .into_iter()
            .find(|t| t["state"] == "failed")
    })
    .await;
    assert_eq!(ticket["kind"], "release");
    assert!(
        shell
            .ok(&format!("ticket retry {}", ticket["id"]))
            .contains("OMS-")
    );
    shell.ok(&format!("ticket skip {}", ticket["id"]));
    assert!(
        !scenario
            .project
            .wait_released(&scenario.node)
            .await
            .unwrap()
            .left_behind
            .is_empty()
    );
    assert_eq!(
        shell.json(&format!("ticket show {}", ticket["id"]))["state"],
        "skipped"
    );
}
