//! Tests a migration by a script that was written for OMS's HTTP API.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use oms_testbed::{OmsNode, Server};
use serde_json::{Value, json};

use super::{
    http,
    shell::{PASSWORD, Shell},
    shop, sql, until,
};
use crate::wording::DID_YOU_MEAN;

struct OmsApiClient {
    address: String,
    user: &'static str,
}

fn account(name: &str, server: &Server, password: &str) -> Value {
    json!({ "name": name, "type": "MYSQL_PUBLIC", "region": "default", "ip": "127.0.0.1", "port": server.port(), "userName": server.oms_user(), "password": password })
}

impl OmsApiClient {
    async fn send(&self, request: reqwest::RequestBuilder) -> (u16, Value) {
        let answer = request
            .basic_auth(self.user, Some(PASSWORD))
            .send()
            .await
            .unwrap();
        (answer.status().as_u16(), answer.json().await.unwrap())
    }

    async fn call(&self, action: &str, body: Value) -> (u16, Value) {
        self.send(
            http()
                .post(format!("http://{}/api/v2?Action={action}", self.address))
                .json(&body),
        )
        .await
    }

    async fn data(&self, action: &str, body: Value) -> Value {
        let (status, answer) = self.call(action, body).await;
        assert!(
            status == 200 && answer["success"] == true && answer["requestId"].is_string(),
            "{action}: {answer}"
        );
        answer["data"].clone()
    }

    async fn data_source(&self, name: &str, server: &Server, password: &str) -> Value {
        self.data("CreateMySqlDataSource", account(name, server, password))
            .await
    }

    /// The answer to an action that must fail.
    async fn refused(&self, action: &str, body: Value) -> Value {
        let (status, answer) = self.call(action, body).await;
        assert!(status == 200 && answer["success"] == false, "{action}: {answer}");
        answer
    }

    async fn reaches(&self, id: &Value, status: &str) {
        until(status, async || {
            (self.data("DescribeProject", json!({ "id": id })).await["status"] == status).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_moves_a_database_under_the_same_roles() {
    let scenario = shop().await;
    Shell::at(&scenario.node).ok("user create ann --role root");
    let shell = Shell::logged_in(&scenario.node, "ann");
    shell.ok("user create viewer --role root_viewer");
    let own = Shell::logged_in(&scenario.node, "ann").with("OMSNODE_NEW_PASSWORD", "another one");
    own.ok("user create bob --role user");
    Shell::at(&scenario.node)
        .with("OMSNODE_PASSWORD", "another one")
        .ok("login bob");
    let [ann, viewer, stranger] = ["ann", "viewer", "stranger"].map(|user| OmsApiClient {
        address: scenario.node.address(),
        user,
    });
    assert_eq!(stranger.call("ListProjects", json!({})).await.0, 401);

    let (source, sink) = (
        ann.data_source(
            "from",
            &scenario.source,
            &STANDARD.encode(scenario.source.password()),
        )
        .await,
        ann.data_source("to", &scenario.destination, scenario.destination.password())
            .await,
    );
    Box::pin(creates_and_deletes_data_sources(&ann, &scenario.source)).await;
    let (_, listed) = viewer
        .call(
            "ListDataSource",
            json!({ "searchKey": "from", "pageNumber": 1, "pageSize": 10 }),
        )
        .await;
    assert_eq!(
        (&listed["totalCount"], &listed["data"][0]["id"]),
        (&json!(1), &source)
    );
    let label = ann.data("CreateLabel", json!({ "name": "night" })).await;
    assert_eq!(ann.data("ListAllLabels", json!({})).await[0]["id"], label);
    let request = json!({
        "name": "shop", "type": "MIGRATION", "labelIds": [label], "sourceEndpointId": source, "sinkEndpointId": sink,
        "enableStructTransfer": true, "enableFullTransfer": true, "enableIncrTransfer": true, "enableFullVerify": true,
        "transferMapping": { "mode": "SPECIFIC", "databases": [{ "name": "shop", "mappedName": "shop", "tables": [{ "name": "items", "mappedName": "items" }] }] },
        "commonTransferConfig": { "tableCategory": "ALL" }, "incrTransferConfig": { "recordTypeWhiteList": ["INSERT", "UPDATE", "DELETE"] },
    });
    assert_eq!(viewer.call("CreateProject", request.clone()).await.0, 403);
    let mut mistyped = request.clone();
    mistyped["transferMapping"]["databases"][0]["name"] = "shpo".into();
    let message = ann.refused("CreateProject", mistyped).await["message"].to_string();
    assert!(message.contains(&format!("{DID_YOU_MEAN} `shop`")), "{message}");
    let id = ann.data("CreateProject", request.clone()).await;
    assert_eq!(
        ann.refused("DeleteDataSource", json!({ "id": source })).await["code"],
        "OMS-API-0007"
    );
    let named = || json!({ "id": id });
    ann.data("StartProject", named()).await;
    until("verification", async || {
        let steps = viewer.data("DescribeProjectSteps", named()).await;
        steps
            .as_array()?
            .iter()
            .any(|step| step["name"] == "FULL_VERIFIER" && step["status"] == "FINISHED")
            .then_some(())
    })
    .await;
    scenario.assert_equal("shop", &["items"]).await.unwrap();
    let progress = viewer.data("DescribeProjectProgress", named()).await;
    assert!(
        progress["fullTransferProgress"] == 100
            && progress["incrSyncCheckpoint"].as_i64() > Some(1_700_000_000),
        "{progress}"
    );
    for (route, field) in [
        ("migrations", "fullMigrationProgress"),
        ("sync", "fullSyncProgress"),
    ] {
        let url = format!(
            "http://{}/api/omsp/v2/{route}/{}/progress",
            ann.address,
            id.as_str().unwrap()
        );
        assert_eq!(viewer.send(http().get(url)).await.1["data"][field], 100);
    }
    let metric = json!({ "projectId": id, "stepName": "INCR_TRANSFER", "metricType": "DELAY" });
    until("a point", async || {
        viewer.data("DescribeProjectStepMetric", metric.clone()).await["metrics"][0]["dataPoints"][0]["value"]
            .as_f64()
    })
    .await;

    let metric =
        json!({ "projectId": id, "stepName": "FULL_VERIFIER", "metricType": "FULL_VERIFY_DEST_READ_IOPS" });
    viewer.data("DescribeProjectStepMetric", metric).await;

    let components = viewer.data("DescribeProjectComponents", named()).await;
    for (action, list, config) in [
        (
            "UpdateIncrSync",
            "incrSyncComponents",
            json!({ "sink": { "workerNum": 3 } }),
        ),
        (
            "UpdateStore",
            "storeList",
            json!({ "store.clearer.outdated": 172_800 }),
        ),
        (
            "UpdateFullVerification",
            "fullVerifyComponents",
            json!({ "limitator.reviewer.rounds.max": 1 }),
        ),
    ] {
        for empty in [json!({}), json!({ "source": {}, "sink": null })] {
            let body = json!({ "key": components[list][0]["name"], "config": empty });
            assert!(ann.data(action, body).await.is_null());
        }
        let ticket = ann
            .data(
                action,
                json!({ "dimension": "NAME", "key": components[list][0]["name"], "config": config }),
            )
            .await;
        assert_eq!(shell.json(&format!("ticket show {ticket}"))["kind"], "update");
    }
    let spec = viewer.data("DescribeProject", named()).await["incrTransferConfig"].clone();
    assert_eq!(
        (&spec["incrSyncConcurrency"], &spec["storeLogKeptHour"]),
        (&json!(3), &json!(48))
    );
    let (status, refused) = ann
        .call(
            "UpdateFullImport",
            json!({ "key": components["fullImportComponents"][0]["name"], "config": { "jvm": 1 } }),
        )
        .await;
    assert!(
        status == 200
            && refused["success"] == false
            && refused["message"].as_str().unwrap().contains("throttleRps"),
        "{refused}"
    );

    sql(
        &scenario.destination,
        &["UPDATE shop.items SET v = 'wrong' WHERE id = 5"],
    )
    .await;
    assert!(shell.json("project verify shop --wait").is_null());
    let table = json!({ "projectId": id, "schema": "shop", "table": "items" });
    let result = viewer.data("ListProjectFullVerifyResult", table.clone()).await;
    assert!(
        result["differentNumber"] == 1 && result["fullVerifyTableStatistics"][0]["mismatchedCount"] == 1,
        "{result}"
    );
    assert_eq!(
        viewer
            .data("ListFullVerifyInconsistenciesResult", table.clone())
            .await[0]["type"],
        "MISMATCHED"
    );
    sql(
        &scenario.destination,
        &[viewer.data("ListFullVerifyCorrectionsResult", table).await[0]
            .as_str()
            .unwrap()],
    )
    .await;
    scenario.assert_equal("shop", &["items"]).await.unwrap();

    assert_eq!(
        ann.data("StopProjectsByLabel", json!({ "id": label })).await["succeedProjectIds"],
        json!([id])
    );
    assert_eq!(
        viewer
            .data("ListProjects", json!({ "status": ["SUSPEND"] }))
            .await[0]["id"],
        id
    );
    assert_eq!(
        ann.data("StartProjectsByLabel", json!({ "id": label })).await["total"],
        0
    );
    for (action, status) in [
        ("ResumeProject", "RUNNING"),
        ("StopProject", "SUSPEND"),
        ("ReleaseProject", "RELEASED"),
    ] {
        ann.data(action, named()).await;
        ann.reaches(&id, status).await;
    }
    ann.data("DeleteProject", named()).await;
    assert_eq!(viewer.data("ListProjects", json!({})).await, json!([]));
    assert!(
        shell
            .list("audit --user ann", "entries")
            .iter()
            .any(|entry| entry["call"] == "DeleteProject")
    );

    // The destination is now a backup of the source, and a project catches up from its time.
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    sql(
        &scenario.source,
        &["INSERT INTO shop.items VALUES (101, 'later')"],
    )
    .await;
    let mut request = request;
    request["name"] = "later".into();
    request["enableStructTransfer"] = false.into();
    request["enableFullTransfer"] = false.into();
    request["incrTransferConfig"]["startTimestamp"] = now.to_string().into();
    let later = json!({ "id": ann.data("CreateProject", request).await });
    ann.data("StartProject", later.clone()).await;
    assert_eq!(
        ann.data("DescribeProject", later).await["incrTransferConfig"]["startTimestamp"],
        now
    );
    until("the change since the backup", async || {
        scenario.assert_equal("shop", &["items"]).await.ok()
    })
    .await;

    // A page in a browser cannot act with a password that the browser remembers.
    let from_page = http()
        .post(format!("http://{}/api/v2?Action=ListProjects", ann.address))
        .header("origin", "http://example.com");
    assert_eq!(ann.send(from_page).await.0, 403);
}

async fn creates_and_deletes_data_sources(script: &OmsApiClient, server: &Server) {
    // A plain password that is also the Base64 of "secret".
    let password = "c2VjcmV0";
    sql(
        server,
        &[
            "CREATE USER plain@'127.0.0.1' IDENTIFIED BY 'c2VjcmV0'",
            "GRANT SELECT ON shop.* TO plain@'127.0.0.1'",
        ],
    )
    .await;
    let mut plain = account("plain", server, password);
    plain["userName"] = "plain".into();
    let id = script.data("CreateMySqlDataSource", plain).await;
    script.data("DeleteDataSource", json!({ "id": id })).await;
    assert_eq!(
        script.refused("DeleteDataSource", json!({ "id": id })).await["code"],
        "OMS-API-0002"
    );
    script
        .refused(
            "CreateMySqlDataSource",
            account("wrong", server, &STANDARD.encode("wrong")),
        )
        .await;

    let user = server.oms_user();
    sql(server, &[&format!("GRANT SLAVE MONITOR ON *.* TO '{user}'@'%'")]).await;
    let primary = account("pair", server, &STANDARD.encode(server.password()));
    let other = json!({ "master": primary, "slave": account("pair", server, "other") });
    assert_eq!(
        script.refused("CreateMySQLMasterSlaveDataSource", other).await["code"],
        "OMS-API-0001"
    );
    let ids = script
        .data(
            "CreateMySQLMasterSlaveDataSource",
            json!({ "master": primary, "slave": primary }),
        )
        .await;
    assert!(ids[0].is_string() && ids[0] == ids[1], "{ids}");
    script.data("DeleteDataSource", json!({ "id": ids[0] })).await;

    let mut tidb = account("tidb", server, "");
    tidb["kafkaId"] = "brokers".into();
    for (action, body, field) in [
        ("CreateKafkaDataSource", json!({ "name": "brokers" }), "endpoint"),
        ("CreateTiDBDataSource", tidb, "kafkaTopic"),
    ] {
        let message = script.refused(action, body).await["message"].to_string();
        assert!(message.contains(field), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_large_bodies_take_bounded_memory() {
    let dir = tempfile::tempdir().unwrap();
    let node = OmsNode::start(&dir.path().join("node")).await.unwrap();
    let body = |item: &str| {
        format!(
            r#"{{"tables":[{}{item}]}}"#,
            format!("{item},").repeat(15_000_000 / (item.len() + 1))
        )
    };
    let table = r#"{"name":"orders_000001","mappedName":"orders_000001","id":null,"whereClause":null,"filterColumns":null}"#;
    let (valid, dense) = (body(table), body("0"));
    let url = format!("http://{}/api/v2?Action=ListProjects", node.address());
    node.reset_peak_memory().unwrap();
    let before = node.peak_memory().unwrap();
    let calls = [(&valid, Value::Null), (&dense, json!("OMS-API-0001"))]
        .into_iter()
        .cycle()
        .take(10)
        .map(|(body, code)| {
            let sending = http().post(&url).body(body.clone()).send();
            async move {
                let answer: Value = sending.await.unwrap().json().await.unwrap();
                assert_eq!(answer["code"], code, "{answer}");
            }
        });
    futures::future::join_all(calls).await;
    let grown = node.peak_memory().unwrap().saturating_sub(before);
    assert!(grown < 300 << 20, "{} MiB", grown >> 20);
}
