//! Tests that a project continues on a frozen single node, at a slow destination, and on a small disk.

use std::time::Duration;

use oms_proto::v1::{ListComponentsRequest, StepKind, StepState};
use oms_testbed::{Scenario, ServerKind, SmallDisk};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
    time::sleep,
};

use crate::wording::LEASE_EXPIRED;

/// Forwards connections to a port, and delays every request.
async fn forward(listener: TcpListener, port: u16, delay: watch::Receiver<Duration>) {
    while let Ok((client, _)) = listener.accept().await {
        let server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let ((mut requests, mut to_client), (mut answers, mut to_server)) =
            (client.into_split(), server.into_split());
        let delay = delay.clone();
        tokio::spawn(async move { tokio::io::copy(&mut answers, &mut to_client).await });
        tokio::spawn(async move {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(length @ 1..) = requests.read(&mut buffer).await {
                let delay = *delay.borrow();
                sleep(delay).await;
                if to_server.write_all(&buffer[..length]).await.is_err() {
                    return;
                }
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_goes_on_long() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    // The node keeps 64 MB in reserve.
    let store = scenario.node.data().join("store");
    std::fs::create_dir_all(&store).unwrap();
    let _disk = SmallDisk::mount(&store, 128).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let (delay, delayed) = watch::channel(Duration::ZERO);
    tokio::spawn(forward(listener, scenario.destination.port(), delayed));
    scenario
        .node
        .client(&["datasource", "update", "dst", "--port", &port])
        .unwrap();
    let mut source = scenario.source.client().await.unwrap();
    let setup = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.t (id INT PRIMARY KEY, n INT)",
        "INSERT INTO shop.t VALUES (1, 0)",
        "CREATE DATABASE other",
        "CREATE TABLE other.t (v LONGBLOB) ENGINE=MyISAM",
    ];
    source.run_all(&setup).await.unwrap();
    scenario.launch(scenario.spec(&["shop"])).await.unwrap();
    let project = scenario.project.clone();
    project
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    let change = "UPDATE shop.t SET n = n + 1";

    // Longer than the lease.
    scenario.node.freeze().unwrap();
    sleep(Duration::from_secs(3)).await;
    scenario.node.thaw().unwrap();
    source.query_drop(change).await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    assert!(!scenario.node.log().contains(LEASE_EXPIRED));

    // One statement waits for longer than a lost server is waited for.
    let mut destination = scenario.destination.client().await.unwrap();
    destination
        .run_all(&["BEGIN", "SELECT * FROM shop.t FOR UPDATE"])
        .await
        .unwrap();
    delay.send_replace(Duration::from_millis(300));
    source.query_drop(change).await.unwrap();
    sleep(Duration::from_secs(11)).await;
    destination.query_drop("COMMIT").await.unwrap();
    delay.send_replace(Duration::ZERO);
    project.wait_caught_up(&scenario.node).await.unwrap();
    let request = ListComponentsRequest {
        project: project.name.clone(),
    };
    let listed = scenario
        .node
        .components()
        .await
        .unwrap()
        .list_components(request)
        .await;
    let sync = listed
        .unwrap()
        .into_inner()
        .components
        .into_iter()
        .find(|c| c.kind == "incr-sync")
        .unwrap();
    assert_eq!(sync.retries, 0, "{}", sync.last_retry);
    assert!(
        !scenario.node.log().contains("OMS-DST-0001"),
        "{}",
        scenario.node.log()
    );

    // At once more than twice the room, in a database that is not replicated.
    for _ in 0..36 {
        source
            .run_all(&["INSERT INTO other.t VALUES (REPEAT('x', 4 << 20))", change])
            .await
            .unwrap();
    }
    let caught_up = project.wait_caught_up(&scenario.node).await;
    assert!(caught_up.is_ok(), "{caught_up:?}\n{}", scenario.node.log());
    scenario.assert_equal("shop", &["t"]).await.unwrap();
}
