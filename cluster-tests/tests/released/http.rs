//! Checks that the HTTP routes, OMS API actions and metrics of the latest release are still served.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::command_line::shape;
use crate::operations::{get, http};

const QUERIES: [&str; 8] = [
    "ListProjects",
    "ListDataSource",
    "ListAllLabels",
    "DescribeProject",
    "DescribeProjectSteps",
    "DescribeProjectProgress",
    "DescribeProjectComponents",
    "ListProjectFullVerifyResult",
];

/// Called without arguments, which each of them refuses.
const OTHER_ACTIONS: [&str; 24] = [
    "CreateProject",
    "StartProject",
    "StopProject",
    "ResumeProject",
    "ReleaseProject",
    "DeleteProject",
    "DescribeProjectStepMetric",
    "ListFullVerifyInconsistenciesResult",
    "ListFullVerifyCorrectionsResult",
    "StartProjectsByLabel",
    "StopProjectsByLabel",
    "CreateMySqlDataSource",
    "CreateMysqlDataSource",
    "CreateOceanBaseDataSource",
    "CreateMySQLDataSource",
    "CreateMySQLMasterSlaveDataSource",
    "CreateKafkaDataSource",
    "CreateTiDBDataSource",
    "DeleteDataSource",
    "CreateLabel",
    "UpdateStore",
    "UpdateFullImport",
    "UpdateIncrSync",
    "UpdateFullVerification",
];

/// Adds the [`listing`] to `lines`. Since metrics appear with the next sample, it lists again for up to a minute while some of
/// `expected` are missing.
pub(super) async fn extend(
    lines: &mut BTreeSet<String>,
    expected: &BTreeSet<String>,
    address: &str,
    token: &str,
    project: &str,
) {
    let end = Instant::now() + Duration::from_secs(60);
    loop {
        lines.extend(listing(address, token, project).await);
        if expected.is_subset(lines) || Instant::now() > end {
            return;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// A line for the status of every route and action, for every key of their answers, and for every metric with its type and labels.
async fn listing(address: &str, token: &str, project: &str) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    let progress = [
        "/api/omsp/v2/migrations/ID/progress",
        "/api/omsp/v2/sync/ID/progress",
    ];
    for route in ["/", "/livez", "/readyz", "/metrics"].into_iter().chain(progress) {
        let (status, body) = get(address, &route.replace("ID", project), Some(token)).await;
        lines.insert(format!("GET {route}: status {status}"));
        shape(
            &format!("GET {route}: "),
            &serde_json::from_str(&body).unwrap_or_default(),
            &mut lines,
        );
        if route == "/metrics" {
            lines.extend(body.lines().flat_map(metric));
        }
    }
    let call = async |action: &str, body: Value| {
        let request = http().post(format!("http://{address}/api/v2?Action={action}"));
        let answer = request.bearer_auth(token).json(&body).send().await.unwrap();
        (answer.status().as_u16(), answer.json::<Value>().await.unwrap())
    };
    let (_, unknown) = call("NoSuchAction", json!({})).await;
    let unknown = unknown["message"].as_str().unwrap();
    let queries = QUERIES.map(|action| (action, json!({ "id": project, "projectId": project })));
    for (action, body) in queries
        .into_iter()
        .chain(OTHER_ACTIONS.map(|action| (action, json!({}))))
    {
        let (status, answer) = call(action, body).await;
        assert_ne!(answer["message"], unknown.replace("NoSuchAction", action));
        lines.insert(format!(
            "{action}: status {status}, success {}",
            answer["success"]
        ));
        shape(&format!("{action}: "), &answer, &mut lines);
    }
    lines
}

/// The type or the label names in a line of Prometheus's text format.
fn metric(line: &str) -> Vec<String> {
    match (line.strip_prefix("# TYPE "), line.split_once('{')) {
        (Some(declared), _) => vec![format!("metric {declared}")],
        (None, Some((name, labels))) if !line.starts_with('#') => {
            let labels = labels.split("\",").filter_map(|pair| pair.split_once('='));
            labels
                .map(|(label, _)| format!("metric {name} label {label}"))
                .collect()
        }
        _ => Vec::new(),
    }
}
