//! MySQL 5.5 and 5.6 and MariaDB 10.4 are not refused for what they lack. Against a stand-in only.

mod stand_in;

use oms_proto::v1::{DdlSynchronization, IncrementalOptions, StepKind, StepState, SwitchoverState};
use oms_testbed::{Bank, BankOptions, Scenario, ServerKind, ServerOptions};
use stand_in::{OldRelease, OldServerStandIn};

/// From the release to itself with every step, and back after a switchover.
async fn is_source_and_destination(release: OldRelease) {
    let kind = ServerKind::Mysql57;
    let scenario = Scenario::start_with(kind, release.options(), kind, release.options());
    let scenario = Box::pin(scenario).await.unwrap();
    let Scenario {
        project,
        node,
        source,
        destination,
        ..
    } = &scenario;
    let mut stand_ins = Vec::new();
    for (name, server) in [("src", source), ("dst", destination)] {
        let all = format!("GRANT ALL ON *.* TO '{}'@'%'", server.oms_user());
        server.client().await.unwrap().query_drop(&all).await.unwrap();
        let stand_in = OldServerStandIn::before(server, release).await;
        let port = stand_in.port.to_string();
        node.client(&["datasource", "update", name, "--port", &port])
            .unwrap();
        assert!(
            node.client(&["datasource", "show", name])
                .unwrap()
                .contains(release.version())
        );
        stand_ins.push(stand_in);
    }
    let mut client = source.client().await.unwrap();
    let shop = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.t (id INT AUTO_INCREMENT PRIMARY KEY, at DATETIME, changed TIMESTAMP, place POINT NULL)",
        "CREATE TABLE shop.keyless (n INT, note VARCHAR(20))",
        "INSERT INTO shop.t (at, place) VALUES ('2020-02-03 04:05:06', POINT(1, 2))",
        "INSERT INTO shop.keyless VALUES (1, 'a'), (1, 'a')",
        "CREATE VIEW shop.v AS SELECT id FROM shop.t",
    ];
    client.run_all(&shop).await.unwrap();
    let options = BankOptions {
        connections: 1,
        // Too frequent for a snapshot that waits for InnoDB's list of transactions between its two positions.
        rate: 10,
        ..BankOptions::default()
    };
    Bank::prepare(source, &options).await.unwrap();
    let mut spec = scenario.spec(&["shop", "bank"]);
    spec.incremental = Some(IncrementalOptions {
        ddl: DdlSynchronization::Follow as i32,
        ..Default::default()
    });
    let bank = Bank::start(source, &options).await.unwrap();
    scenario.launch(spec).await.unwrap();
    let verified = project.wait_step(node, StepKind::FullVerifier, &[StepState::Finished]);
    assert!(verified.await.unwrap().verification.unwrap().consistent);
    let changes = [
        "SET time_zone = '+08:00'",
        "ALTER TABLE shop.t ADD COLUMN due TIMESTAMP NULL DEFAULT '2030-01-01 00:00:00'",
        "INSERT INTO shop.t (at) VALUES (NOW())",
        "UPDATE shop.t SET at = '2021-01-01' WHERE id = 1",
        "UPDATE shop.keyless SET n = 2 LIMIT 1",
    ];
    client.run_all(&changes).await.unwrap();
    bank.stop().await.unwrap();
    project.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &["t", "keyless"]).await.unwrap(), 4);
    scenario.assert_equal("bank", &Bank::TABLES).await.unwrap();

    let start = "project switchover start test --set-read-only --watch --timeout 2m";
    node.client(&start.split(' ').collect::<Vec<_>>()).unwrap();
    let switchovers = project.get(node).await.unwrap().switchovers;
    assert_eq!(switchovers.last().unwrap().state(), SwitchoverState::Done);
    let mut there = destination.client().await.unwrap();
    there
        .query_drop("INSERT INTO shop.keyless VALUES (3, 'back')")
        .await
        .unwrap();
    let arrived = async {
        while client
            .query_count("SELECT COUNT(*) FROM shop.keyless")
            .await
            .unwrap()
            != 3
        {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(120), arrived)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stand_in_of_55_is_source_and_destination_long() {
    Box::pin(is_source_and_destination(OldRelease::Mysql55)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stand_in_of_56_is_source_and_destination_long() {
    Box::pin(is_source_and_destination(OldRelease::Mysql56)).await;
}

/// No session can set `explicit_defaults_for_timestamp` there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stand_in_of_mariadb_104_gives_no_timestamp_the_clock() {
    let (kind, release) = (ServerKind::MariaDb, OldRelease::MariaDb104);
    let scenario = Scenario::start_with(kind, ServerOptions::source(), kind, release.options());
    let scenario = Box::pin(scenario).await.unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    let mut there = scenario.destination.client().await.unwrap();
    there.query_drop("GRANT ALL ON *.* TO 'oms'@'%'").await.unwrap();
    let stand_in = OldServerStandIn::before(&scenario.destination, release).await;
    node.client(&[
        "datasource",
        "update",
        "dst",
        "--port",
        &stand_in.port.to_string(),
    ])
    .unwrap();
    let mut client = scenario.source.client().await.unwrap();
    let shop = [
        "SET SESSION explicit_defaults_for_timestamp = ON",
        "CREATE DATABASE shop",
        "CREATE TABLE shop.t (id INT PRIMARY KEY, paid TIMESTAMP NOT NULL)",
        "INSERT INTO shop.t VALUES (1, '2020-02-03 04:05:06')",
    ];
    client.run_all(&shop).await.unwrap();
    let mut spec = scenario.spec(&["shop"]);
    spec.incremental = Some(IncrementalOptions {
        ddl: DdlSynchronization::Follow as i32,
        ..Default::default()
    });
    scenario.launch(spec).await.unwrap();
    let verified = project.wait_step(node, StepKind::FullVerifier, &[StepState::Finished]);
    assert!(verified.await.unwrap().verification.unwrap().consistent);
    let changes = ["ALTER TABLE shop.t ADD n INT", "UPDATE shop.t SET n = 1"];
    client.run_all(&changes).await.unwrap();
    project.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &["t"]).await.unwrap(), 1);
    let shown = there.query_strings("SHOW CREATE TABLE shop.t").await.unwrap();
    assert!(!shown[0][1].contains("current_timestamp"), "{shown:?}");
}
