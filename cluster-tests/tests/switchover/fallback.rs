//! Tests reverse replication from a polled OceanBase after a switchover, while the application keeps writing.

use oms_proto::v1::HealthState;
use oms_testbed::{LOAD_TABLES, Load, LoadOptions, ProjectClient, Scenario, ServerKind};

use crate::{
    ddl::table_states::{until, value},
    usage::stop_advice::{ends, launch, sql},
};

/// Runs a command on the reverse project, whose name goes after the first word.
fn reverse(s: &Scenario, command: &str) -> Result<String, String> {
    let mut argv: Vec<&str> = command.split(' ').collect();
    argv.insert(if argv[0] == "switchover" { 2 } else { 1 }, "p (reverse)");
    argv.insert(0, "project");
    s.node.client(&argv).map_err(|e| e.to_string())
}

async fn a_deployment_comes_back(s: &Scenario) {
    let deployment = [
        "ALTER TABLE `load`.post ADD author VARCHAR(9) DEFAULT 'none'",
        "CREATE TABLE `load`.invoice (id INT PRIMARY KEY)",
        "INSERT INTO `load`.post VALUES (9, 'nine', 'me')",
        "INSERT INTO `load`.invoice VALUES (1)",
        "CREATE TABLE `load`.tmp1 (id INT PRIMARY KEY)",
    ];
    sql(&s.destination, &deployment).await;
    reverse(s, "wait --timeout 2m").unwrap();
    assert_eq!(s.assert_equal("load", &["post", "invoice"]).await.unwrap(), 3);
    let excluded = "SELECT COUNT(*) FROM information_schema.tables WHERE table_name = 'tmp1'";
    assert_eq!(value(&s.source, excluded).await, "0");
}

/// The new log has other polling cycles than the lost one.
async fn a_lost_change_log_loses_nothing(s: &mut Scenario) {
    for id in [20, 30, 40] {
        let inserts = [
            &*format!("INSERT INTO `load`.invoice VALUES ({id})"),
            &format!("INSERT INTO `load`.tag VALUES ('{id}')"),
        ];
        sql(&s.destination, &inserts).await;
        let arrived = format!("SELECT COUNT(*) FROM `load`.tag WHERE name = '{id}'");
        until("the insert", async || value(&s.source, &arrived).await == "1").await;
        // Once more the checkpoint is ahead of the metadata, but now without a transaction above its watermark.
        if id == 40 {
            tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        }
        s.node.kill().unwrap();
        std::fs::remove_dir_all(s.node.data().join("store")).unwrap();
        sql(
            &s.destination,
            &[&format!("UPDATE `load`.invoice SET id = id + 1 WHERE id = {id}")],
        )
        .await;
        s.node.restart().await.unwrap();
        reverse(s, "wait --timeout 2m").unwrap();
        s.assert_equal("load", &["invoice", "tag"]).await.unwrap();
    }
}

async fn bad_values_are_recorded_and_later_rows_arrive(s: &Scenario) {
    let emoji = [
        "BEGIN",
        "INSERT INTO `load`.post (id, title) VALUES (10, 'before'), (11, '🙂'), (12, 'after'), (13, '🙃')",
        "UPDATE `load`.post SET title = 'old 🙂' WHERE id = 1",
        "INSERT INTO `load`.tag VALUES ('🙂'), ('plain')",
        "COMMIT",
    ];
    sql(&s.destination, &emoji).await;
    let titles = "SELECT GROUP_CONCAT(title ORDER BY id) FROM `load`.post";
    until("the other rows", async || {
        value(&s.source, titles).await == "first,nine,before,after"
    })
    .await;
    let later = [
        "UPDATE `load`.post SET title = 'fixed' WHERE id = 13",
        "DELETE FROM `load`.tag WHERE HEX(name) = 'F09F9982'",
    ];
    sql(&s.destination, &later).await;
    until("the later change", async || {
        value(&s.source, titles).await.ends_with("after,fixed")
    })
    .await;

    let skipped = reverse(s, "skipped-changes").unwrap();
    assert_eq!(skipped.matches("OMS-DST-0008").count(), 4, "{skipped}");
    assert!(skipped.contains("`id` = 11"), "{skipped}");
    until("the alert", async || {
        ends(0, s, "alert list").contains("oms_table_incomplete")
    })
    .await;
    let forward = ProjectClient { name: "p".to_owned() };
    let health = forward.get(&s.node).await.unwrap().health.unwrap();
    assert_eq!(health.state(), HealthState::NeedsYou, "{health:?}");
    assert_ne!(health.caused_by, "");
    assert!(reverse(s, "wait").unwrap_err().contains("OMS-APPLY-0019"));
    assert!(
        reverse(s, "switchover start --yes")
            .unwrap_err()
            .contains("`load`.`post`")
    );
    assert!(!s.node.log().contains('🙂'));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fallback_lives_on_long() {
    let mut s = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    let options = LoadOptions {
        rate: 20,
        ..LoadOptions::default()
    };
    Load::prepare(&s.source, &options, 300).await.unwrap();
    let tables = [
        &format!("GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'", s.source.oms_user()),
        "CREATE TABLE `load`.post (id INT PRIMARY KEY, title VARCHAR(20) CHARSET utf8mb3)",
        "CREATE TABLE `load`.tag (name VARCHAR(20) CHARSET latin1)",
        "INSERT INTO `load`.post VALUES (1, 'first')",
    ];
    sql(&s.source, &tables).await;
    launch(&s, "rules: {include: ['loa?.*'], exclude: ['load.tmp*']}");
    for command in [
        "switchover start p --set-read-only --watch --yes",
        "watch p --until finished --timeout 2m",
    ] {
        ends(0, &s, &format!("project {command}"));
    }
    a_deployment_comes_back(&s).await;
    a_lost_change_log_loses_nothing(&mut s).await;
    bad_values_are_recorded_and_later_rows_arrive(&s).await;

    ends(0, &s, "project release p --watch --yes");
    ends(0, &s, "project delete p --yes");

    // Single tables are repaired and copied under writes, as of one SCN, also without the forward project.
    let widened = ["ALTER TABLE `load`.post MODIFY title VARCHAR(20) CHARSET utf8mb4"];
    sql(&s.source, &widened).await;
    let load = Load::start(&s.destination, &options).await.unwrap();
    reverse(&s, "repair --yes").unwrap();
    let all: Vec<String> = LOAD_TABLES
        .iter()
        .map(|table| format!("--table load.{table}"))
        .collect();
    reverse(&s, &format!("recopy --yes {}", all.join(" "))).unwrap();
    reverse(&s, "wait --timeout 2m").unwrap();
    load.stop().await.unwrap();
    reverse(&s, "wait --timeout 2m").unwrap();
    s.assert_equal("load", &LOAD_TABLES).await.unwrap();
    s.assert_equal("load", &["post", "tag"]).await.unwrap();
    assert!(!reverse(&s, "skipped-changes").unwrap().contains("OMS-DST-0008"));

    sql(&s.source, &["DELETE FROM `load`.invoice WHERE id = 1"]).await;
    reverse(&s, "verify --wait --timeout 2m").unwrap_err();
    reverse(&s, "repair --yes --until verified --timeout 2m").unwrap();
    assert_eq!(s.assert_equal("load", &["invoice"]).await.unwrap(), 4);
}
