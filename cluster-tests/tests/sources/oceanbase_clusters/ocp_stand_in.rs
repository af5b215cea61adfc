//! A stand-in for OCP, written from the reference of its open API for the releases 3.1.1 to 4.2.2.

use std::collections::HashMap;

use axum::{
    Json, Router,
    extract::{Query, Request},
    http::StatusCode,
    middleware::{Next, from_fn},
    response::{IntoResponse, Redirect, Response},
    routing::get,
};
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::JoinSet};

pub(super) const OCP_PASSWORD: &str = "ocp-s3cret";
/// `viewer:ocp-s3cret`.
const LOGIN: &str = "Basic dmlld2VyOm9jcC1zM2NyZXQ=";

/// Serves until it is dropped.
pub(super) struct OcpStandIn {
    pub(super) address: String,
    _task: JoinSet<()>,
}

impl OcpStandIn {
    /// `prod` (1) and its standby (2) are behind a proxy at this port, `lab` (3) has none and its leader there, `dark` (4) no address.
    pub(super) async fn start(port: u16) -> Self {
        let cluster = |id: u64, name: &str, role: &str, servers: Value| {
            json!({"id": id, "name": name, "obClusterId": id + 100, "obVersion": "4.2.1.3", "status": "RUNNING", "type": role,
                   "rootServers": servers, "standbyClusters": [], "zones": [{"name": "zone1"}]})
        };
        let server =
            |role: &str, port: u16| json!({"address": "127.0.0.1:2882", "role": role, "sql_port": port});
        let mut prod = cluster(1, "prod", "PRIMARY", json!([server("LEADER", 2881)]));
        prod["standbyClusters"] = json!([cluster(2, "prod", "STANDBY", json!([]))]);
        let lab = json!([server("FOLLOWER", 2881), server("LEADER", port)]);
        let clusters = vec![
            prod,
            cluster(3, "lab", "PRIMARY", lab),
            cluster(4, "dark", "PRIMARY", Value::Null),
        ];
        let proxies = vec![
            json!({"id": 1, "name": "idle", "address": "127.0.0.1", "port": 2883, "obLinks": []}),
            json!({"id": 2, "name": "front", "address": "127.0.0.1", "port": port,
                   "obLinks": [{"clusterId": 1, "clusterName": "prod"}, {"clusterId": 2, "clusterName": "prod"}]}),
        ];
        let tenant = |name: &str, mode: &str, locked: bool| json!({"id": 1, "name": name, "mode": mode, "status": "NORMAL", "locked": locked, "readonly": false});
        let tenants = vec![
            tenant("sys", "MYSQL", false),
            tenant("ledger", "Oracle", false),
            tenant("closed", "MYSQL", true),
            tenant("trade", "MYSQL", false),
        ];
        let listing = |all: Vec<Value>| get(async move |Query(query)| page(&all, &query));
        let router = Router::new()
            .route("/api/v2/ob/clusters", listing(clusters))
            .route("/api/v2/ob/clusters/{id}/tenants", listing(tenants))
            .route("/api/v2/obproxy/clusters", listing(proxies))
            .layer(from_fn(authenticate))
            .route(
                "/api/v2/info",
                get(Json(json!({"name": "ocp-server", "buildVersion": "4.2.1"}))),
            )
            .route(
                "/busy/api/v2/info",
                get(async || refusal(StatusCode::TOO_MANY_REQUESTS, "Excessive requests")),
            )
            .route(
                "/moved/api/v2/info",
                get(async || Redirect::temporary("/api/v2/info")),
            )
            .route("/other/api/v2/info", get("<html>some page</html>"));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, mut task) = (listener.local_addr().unwrap().to_string(), JoinSet::new());
        task.spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self { address, _task: task }
    }
}

async fn authenticate(request: Request, next: Next) -> Response {
    match request.headers().get("authorization") {
        Some(login) if login == LOGIN => next.run(request).await,
        _ => refusal(StatusCode::UNAUTHORIZED, "Bad credentials"),
    }
}

fn refusal(status: StatusCode, message: &str) -> Response {
    let body = json!({"successful": false, "status": status.as_u16(), "traceId": "3cfec9a5", "error": {"code": 0, "message": message}});
    (status, Json(body)).into_response()
}

/// Pages count from 1, and hold two entries here.
fn page(all: &[Value], query: &HashMap<String, usize>) -> Json<Value> {
    let number = query.get("page").copied().unwrap_or(1);
    let contents = all.chunks(2).nth(number - 1).unwrap_or_default();
    let page =
        json!({"number": number, "size": 2, "totalElements": all.len(), "totalPages": all.len().div_ceil(2)});
    Json(
        json!({"successful": true, "status": 200, "traceId": "47e0c4c4", "data": {"contents": contents, "page": page}}),
    )
}
