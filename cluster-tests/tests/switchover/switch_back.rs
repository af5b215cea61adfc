//! Tests a switchover and the switch back to the old source: no row is lost or duplicated, whatever is killed
//! meanwhile.
#![allow(clippy::print_stdout, reason = "tests")]

use std::time::{Duration, Instant};

use oms_proto::v1::{
    Project, ProjectState, StepKind, StepState, SwitchStepKind as K, SwitchStepState as S, Switchover,
    SwitchoverState,
};
use oms_testbed::{Bank, BankOptions, ProjectClient, Scenario, Server, ServerKind, ServerOptions};

use crate::usage::stop_advice::sql;

/// One for each time that applications write: transfers are numbered from 1 in each.
const BANKS: [&str; 3] = ["first", "second", "third"];

/// Both ends can be read and written by the same account.
async fn two_ends(destination: ServerKind) -> Scenario {
    let options = || ServerOptions::source().gtid(true);
    // As MariaDB is without being told. A source that was set read-only must not be taken for a replica then.
    let source = options().set("log_slave_updates", "0");
    let scenario = Scenario::start_with(ServerKind::MariaDb, source, destination, options())
        .await
        .unwrap();
    for server in [&scenario.source, &scenario.destination] {
        let mut client = server.client().await.unwrap();
        let grant = format!("GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'", server.oms_user());
        client.query_drop(&grant).await.unwrap();
    }
    for bank in BANKS {
        Bank::prepare(&scenario.source, &options_of(bank)).await.unwrap();
    }
    scenario
}

fn options_of(database: &str) -> BankOptions {
    BankOptions {
        database: database.to_owned(),
        rate: 30,
        ..BankOptions::default()
    }
}

fn last(project: &Project) -> Option<&Switchover> {
    project.switchovers.last()
}

fn command(scenario: &Scenario, argv: &[&str]) -> String {
    let argv: Vec<&str> = ["project", "switchover"].iter().chain(argv).copied().collect();
    scenario.node.client(&argv).unwrap()
}

/// Switches a project over while its source is written, and kills the node in each sub-step that lasts long enough to be seen. How
/// many transfers were made.
async fn switch(scenario: &mut Scenario, project: &ProjectClient, writer: Bank, read_only: bool) -> u64 {
    let options: &[&str] = if read_only { &["--set-read-only"] } else { &[] };
    let (mut writer, mut total) = (Some(writer), 0);
    if read_only {
        // The bank's account may write in spite of it.
        total = writer.take().unwrap().stop().await.unwrap();
    }
    command(
        scenario,
        &[&["start", &project.name, "--max-lag", "120"], options].concat(),
    );
    let mut killed = Vec::new();
    loop {
        let found = project
            .wait(&scenario.node, "the next sub-step", |p| {
                last(p).is_some_and(|s| {
                    s.state() == SwitchoverState::Done
                        || s.steps.iter().any(|s| s.state() == S::Failed)
                        || s.steps.iter().any(|s| {
                            s.state() == S::NeedsUser
                                || (s.state() == S::Running && !killed.contains(&s.kind()))
                        })
                })
            })
            .await
            .unwrap();
        let switchover = last(&found).unwrap();
        let failed = switchover.steps.iter().find(|s| s.state() == S::Failed);
        assert!(failed.is_none(), "{switchover:#?}");
        if switchover.state() == SwitchoverState::Done {
            assert!(switchover.skips.is_empty());
            assert_eq!(found.state(), ProjectState::Finished);
            println!(
                "{}: writes were stopped for {} ms, killed in {killed:?}",
                project.name, switchover.write_stop_ms
            );
            return total;
        }
        let now = switchover
            .steps
            .iter()
            .find(|s| matches!(s.state(), S::Running | S::NeedsUser));
        let now = now.unwrap();
        if now.state() == S::NeedsUser {
            assert_eq!(now.kind(), K::WritesStopped);
            if let Some(writer) = writer.take() {
                total = writer.stop().await.unwrap();
            }
            command(scenario, &["confirm", &project.name, "writes-stopped"]);
            continue;
        }
        killed.push(now.kind());
        scenario.node.kill().unwrap();
        scenario.node.restart().await.unwrap();
    }
}

async fn write_at(server: &Server, bank: &str) -> Bank {
    let writer = Bank::start(server, &options_of(bank)).await.unwrap();
    writer.wait_for_commits(60).await;
    writer
}

async fn there_and_back(destination: ServerKind) {
    let mut scenario = two_ends(destination).await;
    let notes = "CREATE TABLE first.notes (id INT PRIMARY KEY, note LONGTEXT NOT NULL DEFAULT 'none', tag TEXT NOT NULL DEFAULT 'new')";
    sql(&scenario.source, &[notes]).await;
    scenario.launch(scenario.spec(&BANKS)).await.unwrap();
    let forward = scenario.project.clone();
    forward
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    let back = ProjectClient {
        name: "test (reverse)".to_owned(),
    };
    let again = ProjectClient {
        name: "test (forward)".to_owned(),
    };

    let writer = write_at(&scenario.source, BANKS[0]).await;
    let first = switch(&mut scenario, &forward, writer, false).await;
    let mut there = scenario.destination.client().await.unwrap();
    Bank::check_invariants(&mut there, BANKS[0], Some(first))
        .await
        .unwrap();

    // OceanBase gives one default by a trigger, and the other by its type.
    sql(
        &scenario.destination,
        &["INSERT INTO first.notes (id) VALUES (1)"],
    )
    .await;

    // The destination is what applications use, and then no more.
    let writer = write_at(&scenario.destination, BANKS[1]).await;
    let second = switch(&mut scenario, &back, writer, false).await;
    let mut here = scenario.source.client().await.unwrap();
    Bank::check_invariants(&mut here, BANKS[1], Some(second))
        .await
        .unwrap();

    // That trigger has not come back, and is not left to change replicated rows.
    let triggers = "SELECT COUNT(*) FROM information_schema.triggers WHERE trigger_schema = 'first' AND event_object_table = 'notes'";
    for client in [&mut here, &mut there] {
        assert_eq!(client.query_count(triggers).await.unwrap(), 0);
    }
    let nullable = "SELECT is_nullable FROM information_schema.columns \
                    WHERE table_schema = 'first' AND table_name = 'notes' AND column_name = 'note'";
    assert_eq!(here.query_one(nullable).await.unwrap().as_deref(), Some("NO"));
    sql(&scenario.source, &["INSERT INTO first.notes (id) VALUES (2)"]).await;

    // The first direction runs again.
    let third = write_at(&scenario.source, BANKS[2]).await.stop().await.unwrap();
    again.wait_caught_up(&scenario.node).await.unwrap();
    for client in [&mut here, &mut there] {
        for (bank, total) in BANKS.iter().zip([first, second, third]) {
            Bank::check_invariants(client, bank, Some(total)).await.unwrap();
        }
    }
    for bank in BANKS {
        scenario.assert_equal(bank, &Bank::TABLES).await.unwrap();
    }
    // What moves now is listed beside what has ended.
    let list = scenario.node.client(&["project", "list"]).unwrap();
    assert!(list.contains("test (forward)"), "{list}");
    let running = again.get(&scenario.node).await.unwrap();
    assert_eq!(running.reverse_of, back.get(&scenario.node).await.unwrap().id);

    let mut rows = 2;
    if matches!(destination, ServerKind::SeekDb) {
        // A further switchover restores the trigger.
        let said = command(
            &scenario,
            &[
                "start",
                &again.name,
                "--max-lag",
                "120",
                "--set-read-only",
                "--no-reverse",
                "test",
                "--watch",
            ],
        );
        assert_eq!(
            again.get(&scenario.node).await.unwrap().state(),
            ProjectState::Finished,
            "{said}"
        );
        sql(
            &scenario.destination,
            &["INSERT INTO first.notes (id) VALUES (3)"],
        )
        .await;
        rows += 1;
    }
    let defaults = "SELECT COUNT(*) FROM first.notes WHERE note = 'none' AND tag = 'new'";
    assert_eq!(here.query_count(defaults).await.unwrap(), 2);
    assert_eq!(there.query_count(defaults).await.unwrap(), rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_to_mysql97_and_back_long() {
    there_and_back(ServerKind::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_to_oceanbase_and_back_smoke() {
    there_and_back(ServerKind::SeekDb).await;
}

async fn is_read_only(server: &Server) -> bool {
    let mut client = server.client().await.unwrap();
    client.query_count("SELECT @@global.read_only").await.unwrap() == 1
}

/// Kills the node once the reverse project has begun to write a backlog to a table that cannot roll it back.
async fn kill_while_myisam_is_written(scenario: &mut Scenario, back: &ProjectClient) {
    let mut changes = vec!["BEGIN".to_owned()];
    for id in 1..=1_000 {
        changes.push(format!("INSERT INTO first.words VALUES ({id}, {id})"));
        changes.push(format!("UPDATE first.words SET n = n + 1 WHERE id = {}", id / 2));
        changes.push(format!("DELETE FROM first.words WHERE id = {}", id / 3));
    }
    changes.push("COMMIT".to_owned());
    let mut old = scenario.source.client().await.unwrap();
    let mut new = scenario.destination.client().await.unwrap();
    new.run_all(&changes).await.unwrap();
    let deadline = Instant::now() + Duration::from_secs(120);
    while old
        .query_count("SELECT COUNT(*) FROM first.words WHERE id > 0")
        .await
        .unwrap()
        == 0
    {
        assert!(Instant::now() < deadline, "nothing arrives");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    back.wait_caught_up(&scenario.node).await.unwrap();
    scenario.assert_equal("first", &["words"]).await.unwrap();
}

/// The old source stays read-only for all but the way back, and is opened again when it takes over.
#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_was_set_read_only_is_written_by_the_way_back_alone_long() {
    let mut scenario = two_ends(ServerKind::Mysql97).await;
    let statements = [
        "CREATE TABLE first.words (id INT PRIMARY KEY, n INT) ENGINE=MyISAM",
        "INSERT INTO first.words VALUES (0, 0)",
    ];
    sql(&scenario.source, &statements).await;
    scenario.launch(scenario.spec(&BANKS)).await.unwrap();
    let forward = scenario.project.clone();
    forward
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    let back = ProjectClient {
        name: "test (reverse)".to_owned(),
    };
    let writer = write_at(&scenario.source, BANKS[0]).await;
    switch(&mut scenario, &forward, writer, true).await;
    assert!(is_read_only(&scenario.source).await);
    kill_while_myisam_is_written(&mut scenario, &back).await;
    let writer = write_at(&scenario.destination, BANKS[1]).await;
    let second = switch(&mut scenario, &back, writer, true).await;
    let mut here = scenario.source.client().await.unwrap();
    Bank::check_invariants(&mut here, BANKS[1], Some(second))
        .await
        .unwrap();
    assert!(!is_read_only(&scenario.source).await);
    assert!(is_read_only(&scenario.destination).await);

    let switched = forward.get(&scenario.node).await.unwrap();
    let watch = last(&switched).unwrap().source_watch.as_ref().unwrap();
    assert!(watch.written.is_empty() && watch.gap.is_none(), "{watch:#?}");
    sql(&scenario.source, &["UPDATE first.words SET n = -n"]).await;
    let again = ProjectClient {
        name: "test (forward)".to_owned(),
    };
    again.wait_caught_up(&scenario.node).await.unwrap();
    scenario.assert_equal("first", &["words"]).await.unwrap();
}
