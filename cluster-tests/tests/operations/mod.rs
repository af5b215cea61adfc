//! Tests of metrics, history, traces, alerts, users and OMS's HTTP API.

pub(crate) mod access;
mod alerts;
mod history;
mod metrics;
mod oms_api;
pub(crate) mod programs;
pub(crate) mod receiver;
pub(crate) mod shell;
mod traces;

use std::time::{Duration, Instant};

use oms_proto::v1::{AlertLevel, StepKind, StepState};
use oms_testbed::{Scenario, Server, ServerKind};

/// Asks until there is an answer.
pub(crate) async fn until<T>(what: &str, mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = ask().await {
            return found;
        }
        assert!(begun.elapsed() < Duration::from_secs(120), "waited for {what}");
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

/// A client for plain HTTP.
pub(crate) fn http() -> reqwest::Client {
    oms_connector::install_crypto_provider();
    reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .build()
        .unwrap()
}

/// Status and body; status 0 without an answer.
pub(crate) async fn get(address: &str, path: &str, token: Option<&str>) -> (u16, String) {
    let mut request = http().get(format!("http://{address}{path}"));
    if let Some(token) = token {
        request = request.bearer_auth(token);
    }
    match request.send().await {
        Ok(answer) => (answer.status().as_u16(), answer.text().await.unwrap_or_default()),
        Err(error) => (0, error.to_string()),
    }
}

pub(crate) async fn sql(server: &Server, statements: &[&str]) {
    server.client().await.unwrap().run_all(statements).await.unwrap();
}

/// Two servers, of which the source has `shop.items` with 100 rows.
async fn shop() -> Scenario {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let statements = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.items (id INT PRIMARY KEY, v VARCHAR(20))",
        "INSERT INTO shop.items SELECT seq, 'first' FROM shop.seq_1_to_100",
    ];
    sql(&scenario.source, &statements).await;
    scenario
}

/// Moves the shop until it is verified.
async fn move_shop(scenario: &Scenario) {
    let mut spec = scenario.spec(&["shop"]);
    spec.set_alert_level(AlertLevel::High);
    scenario.launch(spec).await.unwrap();
    scenario
        .project
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
}
