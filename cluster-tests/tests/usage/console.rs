//! The web console, in Chromium and by plain HTTP. What is done in the browser is in `node/console/tests`.

use std::{
    process::{Command, Stdio},
    time::Duration,
};

use oms_testbed::{OmsNode, Scenario, Server, ServerKind, ServerOptions};
use reqwest::{RequestBuilder, Response};

use crate::{
    active_active::group_bed::GroupBed,
    operations::{
        get, http,
        receiver::WebhookReceiver,
        shell::{PASSWORD, Shell},
    },
    wording::CONSOLE_ADDRESS,
};

/// Runs one file of Playwright tests.
pub(crate) fn browse(file: &str, url: &str, environment: &[(String, String)]) {
    let results = tempfile::tempdir().unwrap();
    let mut playwright = Command::new("node");
    playwright
        .args([
            "node_modules/@playwright/test/cli.js",
            "test",
            &format!("{file}.spec.ts"),
        ])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../node/console"))
        .envs([("CONSOLE_URL", url), ("CONSOLE_PASSWORD", PASSWORD)])
        .env("CONSOLE_RESULTS", results.path().join("results"))
        .envs(environment.iter().cloned())
        .stdin(Stdio::null());
    let status =
        tokio::task::block_in_place(|| playwright.status()).expect("Node.js, which deploy/test installs");
    assert!(status.success(), "{file} has failed; see Playwright's output");
}

/// The variables with which a browser test reaches two servers.
fn addresses(source: &Server, destination: &Server) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    for (side, server) in [("SOURCE", source), ("DESTINATION", destination)] {
        let port = server.port().to_string();
        let parts = [
            ("HOST", server.host()),
            ("PORT", &port),
            ("ROOT", server.user()),
            ("USER", server.oms_user()),
            ("PASSWORD", server.password()),
        ];
        variables.extend(parts.map(|(part, value)| (format!("{side}_{part}"), value.to_owned())));
    }
    variables
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_migration_is_done_in_the_browser_long() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("node");
    let (source, destination, node) = tokio::join!(
        Box::pin(Server::start(
            ServerKind::MariaDb,
            ServerOptions::source().gtid(true)
        )),
        Box::pin(Server::start(ServerKind::SeekDb, ServerOptions::destination())),
        Box::pin(OmsNode::start(&data)),
    );
    let (source, destination, node) = (source.unwrap(), destination.unwrap(), node.unwrap());
    let webhook = WebhookReceiver::start(std::net::Ipv4Addr::LOCALHOST).await;
    let mut environment = vec![
        ("CONSOLE_WEBHOOK".to_owned(), webhook.url.clone()),
        (
            "CONSOLE_BINARY".to_owned(),
            OmsNode::binary().unwrap().display().to_string(),
        ),
        (
            "CONSOLE_TOKEN_FILE".to_owned(),
            data.join("local.token").display().to_string(),
        ),
    ];
    environment.extend(addresses(&source, &destination));
    let url = format!("http://{}/", node.address());
    assert!(
        node.log().contains(&format!("{CONSOLE_ADDRESS} {url}")),
        "{}",
        node.log()
    );
    browse("migration", &url, &environment);
    browse("functions", &url, &environment);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hundred_projects_are_filtered_sorted_and_batched_long() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut source = scenario.source.client().await.unwrap();
    let statements = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.items (id INT PRIMARY KEY)",
    ];
    source.run_all(&statements).await.unwrap();
    let mut projects = scenario.node.projects().await.unwrap();
    for number in 1..=200 {
        let mut spec = scenario.spec(&["shop"]);
        spec.name = format!("tenant-{number}");
        spec.databases[0].rename_to = format!("tenant_{number}");
        spec.labels = vec![format!("wave-{}", number % 4)];
        let request = oms_proto::v1::CreateProjectRequest { spec: Some(spec) };
        projects.create_project(request).await.unwrap();
    }
    let address = format!("http://{}/", scenario.node.address());
    browse("overview", &address, &[]);
    browse("mocked", &address, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn stops_are_left_by_buttons_alone_smoke() {
    let scenario = oms_testbed::Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let binary = OmsNode::binary().unwrap().display().to_string();
    let mut environment = vec![("CONSOLE_BINARY".to_owned(), binary)];
    environment.extend(addresses(&scenario.source, &scenario.destination));
    browse(
        "stops",
        &format!("http://{}/", scenario.node.address()),
        &environment,
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_created_and_a_losing_row_restored_long() {
    let bed = Box::pin(GroupBed::start(ServerKind::MariaDb, 2)).await;
    let url = format!("http://{}/", bed.node.address());
    browse("groups", &url, &addresses(&bed.servers[0], &bed.servers[1]));
}

/// A call as a page of `origin` makes it. `fields` are the texts of the request's fields from the first on.
fn call(address: &str, origin: &str, method: &str, fields: &[&str]) -> RequestBuilder {
    let mut message = Vec::new();
    for (field, number) in fields.iter().zip(1..) {
        prost::encoding::string::encode(number, &(*field).to_owned(), &mut message);
    }
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    http()
        .post(format!("http://{address}/oms.v1.{method}"))
        .header("origin", origin)
        .body([&[0][..], &length, &message].concat())
}

async fn web(request: RequestBuilder) -> Response {
    request
        .header("content-type", "application/grpc-web+proto")
        .send()
        .await
        .unwrap()
}

fn header<'r>(response: &'r Response, name: &str) -> &'r str {
    response
        .headers()
        .get(name)
        .map_or("", |value| value.to_str().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_of_other_sites_cannot_drive_a_node() {
    const LABEL: &str = "OperationsService/CreateLabel";
    let folder = tempfile::tempdir().unwrap();
    let node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    let address = node.address();
    for origin in ["https://other.example", "null", "http://127.0.0.1:1"] {
        let refused = web(call(&address, origin, LABEL, &["foreign"])).await;
        assert_eq!(header(&refused, "oms-code"), "OMS-API-0013");
        // A browser sends this without asking the node first.
        let simple = call(&address, origin, LABEL, &["foreign"]).header("content-type", "text/plain");
        assert_eq!(simple.send().await.unwrap().status(), 403);
    }
    // A site whose name was resolved to this machine.
    let rebound = call(&address, "http://other.example", LABEL, &["foreign"]).header("host", "other.example");
    assert_eq!(header(&web(rebound).await, "oms-code"), "OMS-API-0013");
    let token = std::fs::read_to_string(node.data().join("local.token")).unwrap();
    let by_name = |path: &str| {
        let request = http().get(format!("http://{address}{path}"));
        request.header("host", "other.example")
    };
    for path in ["/metrics", "/livez", "/readyz"] {
        let answer = by_name(path).bearer_auth("wrong").send().await.unwrap();
        assert_eq!(answer.status(), 403, "{path}");
    }
    let scraped = by_name("/metrics").bearer_auth(token.trim()).send().await;
    assert_eq!(scraped.unwrap().status(), 200);
    let page = || {
        http()
            .get(format!("http://{address}/cluster"))
            .header("accept", "text/html")
    };
    assert_eq!(
        page()
            .header("host", "other.example")
            .send()
            .await
            .unwrap()
            .status(),
        403
    );

    let own = web(call(&address, &format!("http://{address}"), LABEL, &["own"])).await;
    assert_eq!(header(&own, "oms-code"), "");
    let labels = node
        .projects()
        .await
        .unwrap()
        .list_labels(oms_proto::v1::ListLabelsRequest {})
        .await
        .unwrap();
    assert_eq!(
        labels
            .into_inner()
            .labels
            .iter()
            .map(|label| label.name.as_str())
            .collect::<Vec<_>>(),
        ["own"]
    );

    let page = page().send().await.unwrap();
    let policy = header(&page, "content-security-policy");
    assert!(
        policy.contains("default-src 'none'")
            && policy.contains("frame-ancestors 'none'")
            && !policy.contains("unsafe"),
        "{policy}"
    );
    assert_eq!(get(&address, "/assets/missing.js", None).await.0, 404);
    assert!(
        get(&address, "/assets/licenses.txt", None)
            .await
            .1
            .contains("react")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_is_a_cookie_that_ends_with_the_logout() {
    let folder = tempfile::tempdir().unwrap();
    let node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    Shell::at(&node).ok("user create ann --role root");
    let (address, own) = (node.address(), format!("http://{}", node.address()));
    let login = web(call(&address, &own, "AccessService/Login", &["ann", PASSWORD])).await;
    let line = header(&login, "set-cookie").to_owned();
    assert!(line.contains("; HttpOnly; SameSite=Strict"), "{line}");
    assert!(!String::from_utf8_lossy(&login.bytes().await.unwrap()).contains("omsnode-api."));

    let cookie = format!("other=1; {}", line.split(';').next().unwrap());
    let ask = async |origin: &str, method: &str| {
        let answer = web(call(&address, origin, method, &[]).header("cookie", &cookie)).await;
        header(&answer, "oms-code").to_owned()
    };
    assert_eq!(ask(&own, "AccessService/GetIdentity").await, "");
    assert_eq!(
        ask("http://127.0.0.1:1", "AccessService/GetIdentity").await,
        "OMS-API-0013"
    );
    let watching =
        web(call(&address, &own, "ProjectService/WatchProjects", &[]).header("cookie", &cookie)).await;
    assert_eq!(header(&watching, "oms-code"), "");
    assert_eq!(ask(&own, "AccessService/Logout").await, "");
    assert_eq!(ask(&own, "AccessService/GetIdentity").await, "OMS-API-0012");
    let streamed = tokio::time::timeout(Duration::from_secs(120), watching.bytes()).await;
    assert!(String::from_utf8_lossy(&streamed.unwrap().unwrap()).contains("OMS-API-0012"));
}
