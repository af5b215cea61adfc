//! A switchover applies what has changed in the source's schema, and names lost behaviour before writes stop.

use oms_proto::v1::{StepKind, StepState, Switchover, SwitchoverState};
use oms_testbed::{Client, ProjectClient, Scenario, ServerKind, ServerOptions};

use crate::usage::stop_advice::ends;

/// Runs `project switchover` with these words.
fn switch(scenario: &Scenario, words: &[&str]) -> String {
    scenario
        .node
        .client(&[&["project", "switchover"], words].concat())
        .unwrap()
}

async fn last(scenario: &Scenario, name: &str) -> Switchover {
    let project = ProjectClient {
        name: name.to_owned(),
    };
    project
        .get(&scenario.node)
        .await
        .unwrap()
        .switchovers
        .pop()
        .unwrap()
}

async fn answer(client: &mut Client, query: &str) -> String {
    let rows = client
        .query_strings(query)
        .await
        .unwrap_or_else(|e| panic!("{query}: {e}"));
    rows.iter().map(|row| row.join(",")).collect::<Vec<_>>().join(";")
}

#[tokio::test(flavor = "multi_thread")]
async fn views_follow_to_oceanbase_and_back_and_losses_wait_before_the_stop() {
    let logged = || ServerOptions::source().gtid(true);
    let scenario = Scenario::start_with(ServerKind::MariaDb, logged(), ServerKind::SeekDb, logged())
        .await
        .unwrap();
    let mut old = scenario.source.client().await.unwrap();
    let mut new = scenario.destination.client().await.unwrap();
    let all = "GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'";
    new.query_drop(all).await.unwrap();
    let setup = [
        all,
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY, note LONGTEXT DEFAULT 'none')",
        "INSERT INTO d.t (id) VALUES (1), (2), (3)",
        "CREATE VIEW d.changed AS SELECT id FROM d.t",
        "CREATE VIEW d.dropped AS SELECT id FROM d.t",
        "CREATE VIEW d.edited AS SELECT id FROM d.t",
        "CREATE SQL SECURITY INVOKER VIEW d.invoked AS SELECT id FROM d.t",
    ];
    old.run_all(&setup).await.unwrap();
    scenario.launch(scenario.spec(&["d"])).await.unwrap();
    let verified = scenario
        .project
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished]);
    verified.await.unwrap();
    let changes = [
        "CREATE OR REPLACE VIEW d.changed AS SELECT id FROM d.t WHERE id > 1",
        "CREATE VIEW d.added AS SELECT COUNT(*) AS n FROM d.changed",
        "DROP VIEW d.dropped",
    ];
    old.run_all(&changes).await.unwrap();
    new.query_drop("CREATE OR REPLACE VIEW d.edited AS SELECT 7 AS id")
        .await
        .unwrap();

    let plan = switch(&scenario, &["start", "test", "--dry-run"]);
    for name in [
        "`changed`",
        "`added`",
        "`dropped`",
        "emulations",
        "view-security/d.invoked",
    ] {
        assert!(plan.contains(name), "{name}: {plan}");
    }
    assert_eq!(answer(&mut new, "SELECT COUNT(*) FROM d.changed").await, "3");

    let said = switch(
        &scenario,
        &["start", "test", "--set-read-only", "--watch", "--timeout", "3m"],
    );
    assert!(said.contains("OMS-SWITCH-0011 emulations"), "{said}");
    let until_done = "project switchover show test --until done --timeout 3m";
    ends(5, &scenario, until_done);
    assert_eq!(answer(&mut old, "SELECT @@read_only + 0").await, "0");
    assert_eq!(answer(&mut new, "SELECT n FROM d.added").await, "2");
    old.query_drop("CREATE OR REPLACE VIEW d.changed AS SELECT id FROM d.t WHERE id > 2")
        .await
        .unwrap();
    switch(
        &scenario,
        &["accept", "test", "emulations", "view-security/d.invoked"],
    );
    ends(0, &scenario, until_done);
    let switchover = last(&scenario, "test").await;
    assert_eq!(switchover.state(), SwitchoverState::Done, "{switchover:#?}");
    assert_eq!(
        answer(&mut new, "SELECT n, id FROM d.added, d.edited").await,
        "1,7"
    );
    assert!(new.query_drop("SELECT * FROM d.dropped").await.is_err());

    // The old database keeps what the new one could not have.
    new.query_drop("CREATE OR REPLACE VIEW d.invoked AS SELECT id FROM d.t WHERE id = 2")
        .await
        .unwrap();
    let back = "test (reverse)";
    switch(
        &scenario,
        &[
            "start",
            back,
            "--no-reverse",
            "test",
            "--watch",
            "--timeout",
            "3m",
        ],
    );
    switch(&scenario, &["confirm", back, "writes-stopped"]);
    switch(&scenario, &["show", back, "--watch", "--timeout", "3m"]);
    let switchover = last(&scenario, back).await;
    assert_eq!(switchover.state(), SwitchoverState::Done, "{switchover:#?}");
    assert_eq!(
        answer(&mut old, "SELECT id FROM d.invoked").await,
        "2",
        "{switchover:#?}"
    );
    assert_eq!(answer(&mut old, "SELECT COUNT(*) FROM d.edited").await, "3");
    let kept = "SELECT v.security_type, v.definer LIKE 'root@%', c.column_default FROM information_schema.views v, \
                information_schema.columns c WHERE v.table_name = 'invoked' AND c.table_schema = 'd' AND c.column_name = 'note'";
    assert_eq!(answer(&mut old, kept).await, "INVOKER,1,'none'");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_gets_its_definer_only_if_it_works_with_it() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut old = scenario.source.client().await.unwrap();
    let mut new = scenario.destination.client().await.unwrap();
    let accounts = [
        "GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'",
        "CREATE USER app, weak",
        "GRANT SELECT ON d.* TO app",
    ];
    old.run_all(&accounts).await.unwrap();
    new.run_all(&accounts).await.unwrap();
    let setup = [
        "CREATE DATABASE d",
        "GRANT SELECT ON d.* TO weak",
        "CREATE TABLE d.t (id INT PRIMARY KEY)",
        "CREATE DEFINER = app VIEW d.a AS SELECT id FROM d.t",
        "CREATE DEFINER = weak VIEW d.b AS SELECT id FROM d.t",
    ];
    old.run_all(&setup).await.unwrap();
    scenario.launch(scenario.spec(&["d"])).await.unwrap();
    let verified = scenario
        .project
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished]);
    verified.await.unwrap();
    let later = [
        "CREATE VIEW d.later AS SELECT id FROM d.t",
        "CREATE TRIGGER d.counted BEFORE INSERT ON d.t FOR EACH ROW SET @n = (SELECT COUNT(*) FROM d.later)",
        "CREATE EVENT d.tidy ON SCHEDULE EVERY 1 DAY STARTS '2035-01-01' DO DO 1",
        "SET GLOBAL event_scheduler = ON",
        "CREATE PROCEDURE d.obsolete() SELECT 1",
    ];
    old.run_all(&later).await.unwrap();
    new.query_drop("CREATE PROCEDURE d.obsolete() SELECT 2")
        .await
        .unwrap();
    switch(
        &scenario,
        &[
            "start",
            "test",
            "--no-reverse",
            "test",
            "--set-read-only",
            "--watch",
            "--timeout",
            "3m",
        ],
    );
    // The trigger's view has been created, and a retry closes the items whose causes are gone.
    let held = last(&scenario, "test").await;
    let open = held.items.iter().filter(|i| i.needs_user());
    let mut open: Vec<&str> = open.map(|i| i.name.as_str()).collect();
    open.sort_unstable();
    assert_eq!(
        open,
        ["definers", "event-scheduler", "procedure/d.obsolete"],
        "{held:#?}"
    );
    switch(&scenario, &["accept", "test", "definers"]);
    old.query_drop("DROP PROCEDURE d.obsolete").await.unwrap();
    new.query_drop("SET GLOBAL event_scheduler = ON").await.unwrap();
    switch(&scenario, &["retry", "test"]);
    switch(&scenario, &["show", "test", "--watch", "--timeout", "3m"]);
    let switchover = last(&scenario, "test").await;
    assert_eq!(switchover.state(), SwitchoverState::Done, "{switchover:#?}");
    new.query_drop("INSERT INTO d.t VALUES (1)").await.unwrap();
    assert_eq!(answer(&mut new, "SELECT @n").await, "0");
    let definers = "SELECT definer FROM information_schema.views WHERE table_schema = 'd' AND table_name <> 'later' ORDER BY table_name";
    assert_eq!(answer(&mut new, definers).await, "app@%;oms@%", "{switchover:#?}");
    let mut items = switchover.items.iter();
    assert!(
        items.any(|i| i.name == "view/d.b" && i.what.contains("weak@%")),
        "{switchover:#?}"
    );
}
