//! A real Prometheus scrapes a node, and answers the queries of `deploy/monitoring`.

use std::{collections::BTreeSet, fs, path::Path};

use serde_json::Value;

use super::{
    get, http, move_shop,
    programs::{ExternalServer, command},
    shop, sql, until,
};

async fn query(prometheus: &ExternalServer, expression: &str) -> Vec<Value> {
    let mut url = reqwest::Url::parse(&format!("http://{}/api/v1/query", prometheus.address)).unwrap();
    url.query_pairs_mut().append_pair("query", expression);
    let answer: Value = http().get(url).send().await.unwrap().json().await.unwrap();
    assert_eq!(answer["status"], "success", "{expression}: {answer}");
    answer["data"]["result"].as_array().unwrap().clone()
}

async fn answered(prometheus: &ExternalServer, expression: &str) {
    until(expression, async || query(prometheus, expression).await.pop()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_answers_the_rules_and_the_dashboard() {
    let mut scenario = shop().await;
    let (address, dir) = (
        scenario.node.address(),
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/monitoring"),
    );
    let config = format!(
        "global: {{scrape_interval: 2s, evaluation_interval: 2s}}\nrule_files: [{:?}]\n\
         scrape_configs: [{{job_name: omsnode, static_configs: [{{targets: ['{address}']}}]}}]",
        dir.join("rules.yaml")
    );
    let prometheus = ExternalServer::prometheus(&config).await;
    for path in ["/livez", "/readyz"] {
        assert_eq!(get(&address, path, None).await, (200, "ok\n".to_owned()));
    }
    assert_eq!(get(&address, "/nothing", None).await.0, 404);
    sql(
        &scenario.source,
        &["SET GLOBAL binlog_expire_logs_seconds = 7200"],
    )
    .await;
    move_shop(&scenario).await;
    answered(
        &prometheus,
        "omsnode_project_state{project='test', state='RUNNING'} == 1",
    )
    .await;
    answered(
        &prometheus,
        "omsnode_source_retention_headroom_seconds > 7000 <= 7200",
    )
    .await;
    sql(
        &scenario.source,
        &["UPDATE shop.items SET v = 'second' WHERE id <= 7"],
    )
    .await;
    answered(
        &prometheus,
        "omsnode_component_rows_total{component='incr-sync'} == 7",
    )
    .await;
    let own = "ALERTS{alertname!~'OmsnodeDisk.*'}";
    assert_eq!(query(&prometheus, own).await, Vec::<Value>::new());

    sql(&scenario.destination, &["DELETE FROM shop.items WHERE id = 50"]).await;
    scenario.project.verify(&scenario.node).await.unwrap();
    answered(
        &prometheus,
        "ALERTS{alertname='OmsnodeVerificationDifferences', project='test'}",
    )
    .await;
    scenario.destination.kill().unwrap();
    sql(&scenario.source, &["DELETE FROM shop.items WHERE id = 1"]).await;
    answered(
        &prometheus,
        "ALERTS{alertname='OmsnodeComponentRetrying', component='incr-sync'}",
    )
    .await;
    answered(
        &prometheus,
        "omsnode_component_errors_total{code=~'OMS-DST-.*'} > 0",
    )
    .await;

    let (rules, dashboard) = ["rules.yaml", "dashboard.json"]
        .map(|name| fs::read_to_string(dir.join(name)).unwrap())
        .into();
    let parsed: Value = serde_json::from_str(&dashboard).unwrap();
    for target in parsed["panels"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|panel| panel["targets"].as_array().unwrap())
    {
        let expression = target["expr"]
            .as_str()
            .unwrap()
            .replace("$project", "test")
            .replace("$__rate_interval", "1m");
        answered(&prometheus, &expression).await;
    }
    let health = get(&prometheus.address, "/api/v1/rules", None).await.1;
    assert_eq!(
        health.matches(r#""health":"ok""#).count(),
        rules.matches("- alert:").count(),
        "{health}"
    );

    // A rule about a metric that does not exist would never fire. These are PostgreSQL's.
    let text = get(&address, "/metrics", None).await.1;
    let named: BTreeSet<&str> = rules
        .split(|c: char| !c.is_ascii_lowercase() && c != '_')
        .filter(|word| word.starts_with("omsnode_"))
        .collect();
    let absent: Vec<&str> = named
        .into_iter()
        .filter(|name| !text.contains(&format!("# TYPE {name} ")))
        .collect();
    assert_eq!(
        absent,
        [
            "omsnode_source_retained_bytes",
            "omsnode_source_retained_limit_bytes"
        ]
    );
    fs::write(prometheus.path("metrics"), text).unwrap();
    let lint = command("promtool", &["check", "metrics"])
        .stdin(fs::File::open(prometheus.path("metrics")).unwrap())
        .output()
        .unwrap();
    assert!(lint.status.success(), "{lint:?}");

    scenario.node.kill().unwrap();
    answered(&prometheus, "ALERTS{alertname='OmsnodeDown'}").await;
}
