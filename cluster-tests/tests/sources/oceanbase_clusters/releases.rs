//! Tests OceanBase releases that lack features according to their documentation, and accounts with limited read access.

use oms_proto::v1::{
    PrecheckStatus, ProjectSpec, ProjectState, Side, StartSwitchoverRequest, Steps, SwitchStepKind,
    SwitchStepState, SwitchoverItem,
};
use oms_testbed::{Client, Scenario, ServerKind, ServerOptions};

use super::{
    assert_item, prechecked, project,
    proxy::{Proxy, Rewrites},
    shell, verified,
};
use crate::{
    operations::sql,
    switchover::grants::grant_switchover,
    wording::{NEEDS_OCEANBASE_42, NO_CURRENT_SCN, NO_DBA_OBJECTS, POLLING_NEEDS_KEY, SCN_UNIT},
};

const RELEASE_31: Rewrites = &[
    ("current_scn(", "no_such_function("),
    ("V$OB_TIMESTAMP_SERVICE", "no_such_view"),
    ("DBA_OBJECTS", "no_such_view"),
    ("ora_rowscn", "no_such_column"),
    ("hidden_column_visible", "no_such_parameter"),
    ("__all_ddl_task_status", "no_such_table"),
    ("information_schema.triggers", "information_schema.no_such_view"),
    ("information_schema.events", "information_schema.no_such_view"),
    (
        "information_schema.check_constraints",
        "information_schema.no_such_view",
    ),
    ("GV$OB_MEMSTORE", "no_such_view"),
    ("__all_virtual_memstore_info", "no_such_table"),
    (
        "oceanbase.gv$memstore",
        "(SELECT 1 AS total, 50 AS freeze_trigger, 100 AS mem_limit) m",
    ),
];
const RELEASE_40: Rewrites = &[("current_scn()", "time_to_usec(now(6))")];
const RELEASE_41: Rewrites = &[
    ("current_scn(", "no_such_function("),
    ("V$OB_TIMESTAMP_SERVICE", "no_such_view"),
];
/// Also 4.3.
const RELEASE_42: Rewrites = &[("current_scn(", "no_such_function(")];
const ACCOUNTS_OF_421: Rewrites = &[
    ("DROP USER IF EXISTS", "DROP NO SUCH"),
    ("SHOW CREATE USER", "SHOW NO SUCH"),
    ("CREATE ROLE", "CREATE NO SUCH"),
    ("DEFAULT ROLE", "NO SUCH"),
    ("GRANT EXECUTE", "GRANT NO SUCH"),
];
const WITHOUT_HIDDEN_KEYS: Rewrites = &[("hidden_column_visible', 'true", "hidden_column_visible', 'false")];

const SHOP: [&str; 5] = [
    "CREATE DATABASE shop",
    "CREATE TABLE shop.items (id INT PRIMARY KEY, note VARCHAR(20))",
    "CREATE TABLE shop.keyless (n INT)",
    "INSERT INTO shop.items VALUES (1, 'a'), (2, 'b')",
    "INSERT INTO shop.keyless VALUES (1), (1)",
];
const TABLES: [&str; 2] = ["items", "keyless"];

/// A project named like its new source, which is the tenant behind a proxy.
fn from(scenario: &Scenario, name: &str, proxy: &Proxy) -> ProjectSpec {
    let create = format!(
        "datasource create {name} oceanbase://oms@127.0.0.1:{}",
        proxy.port
    );
    shell(&scenario.node, &scenario.source).ok(&create);
    let mut spec = project(name).spec(&["shop"]);
    (spec.source, spec.databases[0].rename_to) = (name.to_owned(), name.to_owned());
    spec
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_polls_or_says_what_it_lacks_long() {
    let scenario = Scenario::start(ServerKind::SeekDb12, ServerKind::MariaDb)
        .await
        .unwrap();
    let Scenario { source, node, .. } = &scenario;
    sql(source, &SHOP).await;
    for (name, lacks, words) in [
        ("r31", RELEASE_31, [NO_DBA_OBJECTS, NEEDS_OCEANBASE_42]),
        ("r40", RELEASE_40, [SCN_UNIT, NEEDS_OCEANBASE_42]),
        ("r41", RELEASE_41, [NO_CURRENT_SCN, NEEDS_OCEANBASE_42]),
        (
            "hidden",
            WITHOUT_HIDDEN_KEYS,
            [format!("`keyless` {POLLING_NEEDS_KEY}").as_str(), "primary key"],
        ),
    ] {
        let proxy = Proxy::before(source, lacks, None).await;
        let item = prechecked(node, from(&scenario, name, &proxy), "DB_INCR_LOG", Side::Source).await;
        assert_item(&item, PrecheckStatus::Failed, &words);
    }

    // The view's SCN is never before a commit that has returned.
    let mut client = source.client().await.unwrap();
    for n in 0..100 {
        client
            .query_drop(&format!("UPDATE shop.items SET note = '{n}'"))
            .await
            .unwrap();
        let told = "SELECT MAX(ts_value) FROM oceanbase.V$OB_TIMESTAMP_SERVICE WHERE ts_type = 'GTS'";
        let told = client.query_count(told).await.unwrap();
        let committed = client.query_count("SELECT MAX(ora_rowscn) FROM shop.items");
        assert!(committed.await.unwrap() <= told);
    }
    let proxy = Proxy::before(source, RELEASE_42, None).await;
    node.launch(from(&scenario, "shop", &proxy)).await.unwrap();
    verified(&project("shop"), node).await;
    let changes = [
        "DELETE FROM shop.items WHERE id = 1",
        "INSERT INTO shop.keyless VALUES (2), (3)",
    ];
    client.run_all(&changes).await.unwrap();
    project("shop").wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), 5);
    assert!(proxy.has_rewritten("current_scn("));
}

#[tokio::test(flavor = "multi_thread")]
async fn release_3_and_an_ordinary_account_migrate_without_system_views() {
    let (from_mariadb, all) = (ServerOptions::source().gtid(true), ServerOptions::destination());
    let scenario = Scenario::start_with(ServerKind::MariaDb, from_mariadb, ServerKind::SeekDb, all);
    let scenario = Box::pin(scenario).await.unwrap();
    let Scenario {
        source,
        destination: tenant,
        node,
        ..
    } = &scenario;
    sql(source, &SHOP).await;
    sql(source, &["GRANT ALL ON *.* TO 'oms'@'%'"]).await;
    let proxy = Proxy::before(tenant, RELEASE_31, None).await;
    shell(node, tenant).ok(&format!("datasource update dst --port {}", proxy.port));
    let item = prechecked(
        node,
        scenario.spec(&["shop"]),
        "DB_SYSTEM_VIEWS",
        Side::Destination,
    )
    .await;
    assert_item(&item, PrecheckStatus::Warning, &["DDL tasks cannot be seen"]);
    assert!(!item.message.contains("memstores") && proxy.has_rewritten("oceanbase.gv$memstore"));
    verified(&scenario.project, node).await;
    sql(source, &["INSERT INTO shop.items VALUES (3, 'c')"]).await;
    scenario.project.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), 5);

    let copy = |name: &str, from: &str, to: &str| {
        let mut spec = project(name).spec(&["shop"]);
        (spec.source, spec.destination) = (from.to_owned(), to.to_owned());
        spec.databases[0].rename_to = name.to_owned();
        spec.steps = Some(Steps {
            schema: true,
            full: true,
            incremental: false,
            verification: true,
        });
        spec
    };
    node.launch(copy("back", "dst", "src")).await.unwrap();
    verified(&project("back"), node).await;
    assert!(proxy.has_rewritten("information_schema.triggers"));

    let password = tenant.password();
    let account = [
        &format!("CREATE USER plain IDENTIFIED BY '{password}'"),
        "GRANT ALL ON shop.* TO plain",
        "GRANT ALL ON second.* TO plain",
        "GRANT ALL ON omsnode_meta.* TO plain",
    ];
    sql(tenant, &account).await;
    shell(node, tenant).ok(&format!(
        "datasource create plain oceanbase://plain@127.0.0.1:{}",
        tenant.port()
    ));
    let item = prechecked(
        node,
        copy("second", "src", "plain"),
        "DB_SYSTEM_VIEWS",
        Side::Destination,
    )
    .await;
    assert_item(
        &item,
        PrecheckStatus::Warning,
        &["memstores", "DDL tasks", "GRANT SELECT ON oceanbase.*"],
    );
    verified(&project("second"), node).await;
    node.launch(copy("out", "plain", "src")).await.unwrap();
    verified(&project("out"), node).await;
    let polling = ProjectSpec {
        steps: None,
        ..copy("polling", "plain", "src")
    };
    let item = prechecked(node, polling, "DB_ACCOUNT_INCR_READ_PRIVILEGE", Side::Source).await;
    assert_item(&item, PrecheckStatus::Failed, &["GRANT SELECT ON oceanbase.*"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn accounts_move_to_release_421_and_its_unprotected_routines_are_named() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    let Scenario {
        source,
        destination: tenant,
        node,
        project,
        ..
    } = &scenario;
    let accounts = [
        "GRANT ALL ON *.* TO oms",
        "CREATE PROCEDURE shop.clean_up() DELETE FROM shop.items",
        "CREATE PROCEDURE shop.count_up() SQL SECURITY INVOKER SELECT COUNT(*) FROM shop.items",
        "CREATE ROLE reader",
        "GRANT SELECT, EXECUTE ON shop.* TO reader",
        "CREATE USER app IDENTIFIED BY 'pw' WITH MAX_USER_CONNECTIONS 9",
        "CREATE USER barred IDENTIFIED BY 'pw' ACCOUNT LOCK",
        "CREATE USER secure IDENTIFIED BY 'pw' REQUIRE SSL",
        "GRANT reader TO app",
        "SET DEFAULT ROLE reader FOR app",
        "GRANT SELECT ON shop.* TO barred, secure",
    ];
    sql(source, &[&SHOP[..], &accounts].concat()).await;
    let migrator = format!("CREATE USER migrator IDENTIFIED BY '{}'", tenant.password());
    sql(tenant, &[&migrator]).await;
    grant_switchover(node, tenant, "destination --move-accounts", "oceanbase").await;
    let proxy = Proxy::before(tenant, ACCOUNTS_OF_421, None).await;
    shell(node, tenant).ok(&format!(
        "datasource update dst --user migrator --port {}",
        proxy.port
    ));
    scenario.launch(scenario.spec(&["shop"])).await.unwrap();
    verified(project, node).await;
    let assert_only_routines_are_left = |items: &[SwitchoverItem]| {
        let left: Vec<&SwitchoverItem> = items.iter().filter(|item| item.needs_user()).collect();
        assert!(left.len() == 1 && left[0].name == "routine-security", "{left:#?}");
        assert!(
            left[0].error.contains("clean_up") && !left[0].error.contains("count_up"),
            "{left:#?}"
        );
    };

    let request = StartSwitchoverRequest {
        project: project.name.clone(),
        dry_run: true,
        move_accounts: true,
        ..Default::default()
    };
    let mut projects = node.projects().await.unwrap();
    let plan = projects.start_switchover(request).await.unwrap().into_inner();
    assert!(plan.missing.is_empty(), "{:?}", plan.missing);
    assert_only_routines_are_left(&plan.switchover.unwrap().items);

    shell(node, tenant).ok("project switchover start test --move-accounts --no-reverse unneeded");
    let asking = project.wait(node, "the question", |p| {
        let mut steps = p.switchovers.iter().flat_map(|s| &s.steps);
        steps.any(|s| s.kind() == SwitchStepKind::WritesStopped && s.state() == SwitchStepState::NeedsUser)
    });
    assert_only_routines_are_left(&asking.await.unwrap().switchovers[0].items);

    sql(source, &["ALTER USER app IDENTIFIED BY 'new'"]).await;
    shell(node, tenant).ok("project switchover complete test routine-security");
    shell(node, tenant).ok("project switchover confirm test writes-stopped");
    let done = project.wait(node, "the switchover", |p| p.state() == ProjectState::Finished);
    done.await.unwrap();

    let mut app = Client::connect_to(tenant.host(), tenant.port(), "app", "new")
        .await
        .unwrap();
    assert_eq!(
        app.query_count("SELECT COUNT(*) FROM shop.items").await.unwrap(),
        2
    );
    let moved = "SELECT CONCAT_WS(' ', user, account_locked, ssl_type, max_user_connections) FROM mysql.user \
                 WHERE user IN ('app', 'barred', 'secure', 'reader') OR user LIKE '%omsnode%' ORDER BY user";
    let moved = tenant.client().await.unwrap().query_strings(moved).await.unwrap();
    assert_eq!(moved.concat(), ["app N  9", "barred Y  0", "secure N ANY 0"]);
}
