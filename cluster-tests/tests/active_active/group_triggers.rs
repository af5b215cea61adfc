//! In a replication group, a trigger fires once: at the site where the application wrote.

use oms_proto::v1::{
    ApplyGroupRequest, GroupRequest, GroupSpec, PrecheckStatus, SiteState,
    group_service_client::GroupServiceClient,
};
use oms_testbed::{Client, Scenario, ServerKind, ServerOptions};

use crate::ddl::table_states::until;

/// The rows of a query, with `,` between values and `;` between rows.
async fn answer(client: &mut Client, query: &str) -> String {
    let rows = client.query_strings(query).await.unwrap();
    rows.iter().map(|row| row.join(",")).collect::<Vec<_>>().join(";")
}

const SETTINGS: &str = "SELECT trigger_name, action_order, definer, sql_mode, collation_connection \
                        FROM information_schema.triggers WHERE trigger_schema = 'shop' ORDER BY 1";
const GUARDED: &str = "SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = 'shop' \
                       AND action_statement LIKE 'IF @omsnode_writes IS NULL THEN %' ORDER BY 1";

#[tokio::test(flavor = "multi_thread")]
async fn triggers_of_a_group_fire_once_and_follow_the_ddl_site() {
    let logged = || ServerOptions::source().gtid(true);
    let starting = Scenario::start_with(ServerKind::MariaDb, logged(), ServerKind::MariaDb, logged());
    let scenario = Box::pin(starting).await.unwrap();
    let mut east = scenario.source.client().await.unwrap();
    let mut west = scenario.destination.client().await.unwrap();
    for client in [&mut east, &mut west] {
        let accounts = [
            "GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'",
            "CREATE USER app",
            "GRANT ALL PRIVILEGES ON shop.* TO app",
        ];
        client.run_all(&accounts).await.unwrap();
    }
    east.run_all(&[
        "CREATE DATABASE shop",
        "USE shop",
        "CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, marks VARCHAR(20) NOT NULL)",
        "CREATE TABLE audit (id INT AUTO_INCREMENT PRIMARY KEY, marks VARCHAR(20) NOT NULL)",
        "SET sql_mode = 'PIPES_AS_CONCAT', collation_connection = 'utf8mb4_bin'",
        "CREATE DEFINER = app PROCEDURE note(m VARCHAR(20)) INSERT INTO audit (marks) VALUES (m)",
        "CREATE DEFINER = app TRIGGER b BEFORE INSERT ON orders FOR EACH ROW SET NEW.marks = NEW.marks || '1'",
        "CREATE DEFINER = app TRIGGER a BEFORE INSERT ON orders FOR EACH ROW SET NEW.marks = NEW.marks || '2'",
        "CREATE DEFINER = app TRIGGER c AFTER INSERT ON orders FOR EACH ROW CALL note(NEW.marks)",
        "CREATE DEFINER = app EVENT tidy ON SCHEDULE EVERY 1 DAY DO DO 1",
    ])
    .await
    .unwrap();
    let settings = answer(&mut east, SETTINGS).await;

    let address = format!("http://{}", scenario.node.address());
    let mut groups = GroupServiceClient::connect(address).await.unwrap();
    let request = ApplyGroupRequest {
        spec: Some(GroupSpec {
            name: "shop".to_owned(),
            sites: vec!["src".to_owned(), "dst".to_owned()],
            databases: scenario.spec(&["shop"]).databases,
            ..GroupSpec::default()
        }),
        ..ApplyGroupRequest::default()
    };
    let refused = groups.apply_group(request.clone()).await.unwrap().into_inner();
    let failed = refused
        .prechecks
        .iter()
        .filter(|i| i.status() == PrecheckStatus::Failed);
    let failed: Vec<&str> = failed.map(|item| item.key.as_str()).collect();
    assert_eq!(failed, ["DB_AUTO_INCREMENT"], "{refused:#?}");
    let is_listed = |change: &String| change.contains("src") && change.contains("`shop`.`b`");
    assert!(refused.changes.iter().any(is_listed), "{refused:#?}");
    assert_eq!(answer(&mut east, GUARDED).await, "");

    for (client, offset) in [(&mut east, 1), (&mut west, 2)] {
        for scope in ["GLOBAL", "SESSION"] {
            let set = format!(
                "SET {scope} auto_increment_increment = 10, {scope} auto_increment_offset = {offset}"
            );
            client.query_drop(&set).await.unwrap();
        }
    }
    let applied = groups.apply_group(request).await.unwrap().into_inner();
    assert!(applied.group.is_some(), "{applied:#?}");
    let shop = || GroupRequest {
        group: "shop".to_owned(),
    };
    until("both sites are active", async || {
        let group = groups.get_group(shop()).await.unwrap().into_inner();
        group.sites.iter().all(|site| site.state() == SiteState::Active)
    })
    .await;
    for (client, name) in [(&mut east, "e"), (&mut west, "w")] {
        assert_eq!(answer(client, GUARDED).await, "a;b;c");
        assert_eq!(answer(client, SETTINGS).await, settings);
        let insert = format!("INSERT INTO shop.orders (marks) VALUES ('{name}')");
        client.query_drop(&insert).await.unwrap();
    }
    let event = "SELECT status FROM information_schema.events WHERE event_name = 'tidy'";
    assert_eq!(answer(&mut west, event).await, "DISABLED");
    groups.wait_group(shop()).await.unwrap();
    for client in [&mut east, &mut west] {
        for table in ["orders", "audit"] {
            let query = format!("SELECT marks FROM shop.{table} ORDER BY 1");
            assert_eq!(answer(client, &query).await, "e12;w12", "{table}");
        }
    }

    east.run_all(&[
        "DROP TRIGGER a",
        "CREATE DEFINER = app TRIGGER d BEFORE INSERT ON orders FOR EACH ROW PRECEDES b SET NEW.marks = NEW.marks || '0'",
    ])
    .await
    .unwrap();
    for client in [&mut east, &mut west] {
        until("the change of triggers is at the site", async || {
            answer(client, GUARDED).await == "b;c;d"
        })
        .await;
    }
    assert_eq!(
        answer(&mut west, SETTINGS).await,
        answer(&mut east, SETTINGS).await
    );
    until("the new trigger has raised an alert", async || {
        let alerts = scenario.node.client(&["alert", "list"]).unwrap();
        alerts.contains("oms_trigger_unguarded")
    })
    .await;
}
