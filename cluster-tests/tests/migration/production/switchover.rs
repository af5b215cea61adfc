//! Tests what a switchover says before it stops other applications, or leaves objects that need omsnode's account.

use super::{migrate, omsnode, read_only_plan, scenario, value};
use crate::usage::stop_advice::sql;

#[tokio::test(flavor = "multi_thread")]
async fn other_databases_a_missing_privilege_and_a_missing_definer_come_before_the_write_stop() {
    let s = scenario().await;
    let owner = "GRANT ALL ON d.* TO owner IDENTIFIED BY 'x'";
    sql(
        &s.source,
        &[
            "CREATE DATABASE billing",
            owner,
            "CREATE DEFINER = owner VIEW d.v AS SELECT * FROM d.t",
            "CREATE DEFINER = owner FUNCTION d.f() RETURNS INT DETERMINISTIC RETURN 7",
            "CREATE DEFINER = owner TRIGGER d.g BEFORE INSERT ON d.t FOR EACH ROW SET NEW.v = d.f()",
        ],
    )
    .await;
    migrate(&s, "").await;
    let plan = read_only_plan(&s).await;
    assert!(plan.missing.concat().contains("READ_ONLY ADMIN"), "{plan:?}");
    let items = plan.switchover.unwrap().items;
    for (name, part) in [
        ("other-databases", "billing"),
        ("definers", "view/d.v"),
        ("definers", "function/d.f"),
        ("definers", "trigger/d.g"),
    ] {
        assert!(
            items
                .iter()
                .any(|item| item.name == name && item.error.contains(part)),
            "{part}: {items:?}"
        );
    }

    sql(&s.source, &["GRANT READ_ONLY ADMIN ON *.* TO oms"]).await;
    omsnode(
        &s,
        "project switchover start test --set-read-only --no-reverse test --watch",
    );
    sql(&s.destination, &[owner]).await;
    omsnode(&s, "project switchover retry test");
    omsnode(&s, "project switchover show test --watch");
    assert_eq!(value(&s.source, "SELECT @@read_only").await, "0");
    omsnode(&s, "project switchover accept test other-databases");
    omsnode(&s, "project switchover show test --until done --timeout 2m");
    assert_eq!(value(&s.source, "SELECT @@read_only").await, "1");

    omsnode(&s, "project release test --watch");
    sql(
        &s.destination,
        &["DROP USER oms", "INSERT INTO d.t VALUES (3, 0)"],
    )
    .await;
    assert_eq!(value(&s.destination, "SELECT v FROM d.v WHERE id = 3").await, "7");
}
