//! Tests the cut-over of an application behind HAProxy: with a deadline, with a traffic command, and with kills.

use std::fs;

use oms_proto::v1::{SwitchoverState, TrafficState};
use oms_testbed::{Client, ClientReport, PooledClients, ServerKind};
use rustix::process::{Signal, kill_process};

use super::{
    haproxy::HaProxy,
    migration::{APPLICATION, Migration, Servers, assert_writable},
};
use crate::operations::{sql, until};

/// An application that writes through HAProxy, and its migration.
struct Cutover {
    servers: Servers,
    proxy: HaProxy,
    clients: PooledClients,
    migration: Migration,
    traffic: String,
}

impl Cutover {
    async fn start(destination: ServerKind) -> Self {
        let servers = Servers::start(destination, &[]).await;
        let mut client = servers.source.client().await.unwrap();
        PooledClients::prepare(&mut client, "shop").await.unwrap();

        let proxy = HaProxy::start(&servers.source, &servers.destination).await;
        let cutover = Self {
            clients: PooledClients::start(proxy.port(), APPLICATION, APPLICATION, "shop"),
            migration: servers.migration(),
            traffic: proxy.traffic_command(),
            servers,
            proxy,
        };
        cutover.migration.migrate(&["--detach"], 0).await;
        cutover
    }

    fn options<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        [
            &["--traffic-command", &self.traffic, "--max-write-stop", "100s"],
            more,
        ]
        .concat()
    }

    async fn clients_write(&self) {
        let before = self.clients.acknowledged();

        until("transactions", async || {
            (self.clients.acknowledged() > before + 20).then_some(())
        })
        .await;
    }

    /// Stops the application, and asserts that both databases have every acknowledged write, once.
    async fn finish(self) -> ClientReport {
        self.clients_write().await;
        let report = self.clients.stop().await;
        self.migration.migrate(&[], 0).await;

        let counts = self.servers.values("SELECT COUNT(*) FROM shop.entry").await;
        assert_eq!(counts[0], counts[1]);
        assert_eq!(
            self.servers.values("SELECT SUM(entries) FROM shop.account").await,
            counts
        );
        for server in [&self.servers.source, &self.servers.destination] {
            let mut client = server.client().await.unwrap();
            assert_eq!(report.lost(&mut client, "shop").await.unwrap(), 0);
        }
        println!("{report}");
        report
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pooled_clients_go_to_oceanbase_and_back_without_a_failed_transaction_smoke() {
    let cutover = Cutover::start(ServerKind::SeekDb).await;

    let over = cutover.options(&["--switch-over", "--set-read-only"]);
    let said = cutover.migration.migrate(&over, 0).await;
    assert_writable(&said, "destination");
    cutover.clients_write().await;

    // Traffic did not wait for the reverse project.
    let switchover = cutover.migration.switchover().await;
    let released_at_ms = switchover.write_stop_began_at_ms + switchover.traffic_held_ms as i64;
    assert_eq!(switchover.traffic(), TrafficState::Released);
    assert!(released_at_ms < switchover.finished_at_ms, "{switchover:?}");

    let said = cutover
        .migration
        .migrate(&cutover.options(&["--switch-back"]), 0)
        .await;
    assert_writable(&said, "source");
    assert_eq!(cutover.finish().await.failures, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_moves_traffic_and_haproxy_keeps_the_route_through_a_restart() {
    let mut cutover = Cutover::start(ServerKind::MariaDb).await;
    let start = |project: &'static str, traffic: &str, migration: &Migration| {
        migration.start(&[
            "project",
            "switchover",
            "start",
            project,
            "--traffic-command",
            traffic,
        ])
    };

    for (project, end) in [("migration", "destination"), ("migration (reverse)", "source")] {
        let said = start(project, &cutover.traffic, &cutover.migration)
            .ends_with(0)
            .await;
        assert_writable(&said, end);
        cutover.clients_write().await;
    }
    // The first project's command must not send traffic to the database that was left since.
    start("migration", &cutover.traffic, &cutover.migration)
        .ends_with(1)
        .await;
    start("migration (forward)", &cutover.traffic, &cutover.migration)
        .ends_with(0)
        .await;
    assert_eq!(cutover.clients.stop().await.failures, Vec::<String>::new());

    cutover.proxy.restart().await;
    let connecting = Client::connect_to("127.0.0.1", cutover.proxy.port(), APPLICATION, APPLICATION);
    let port = connecting
        .await
        .unwrap()
        .query_count("SELECT @@port")
        .await
        .unwrap();
    assert_eq!(port, u64::from(cutover.servers.destination.port()));
}

/// The line of a switchover's log after which each sub-step runs, and one during `hold`.
const SUB_STEPS: [&str; 9] = [
    "Z begun",
    "Z precheck:",
    "Z holding traffic",
    "Z traffic is held",
    "Z writes-stopped:",
    "Z drained:",
    "Z verified:",
    "Z forward-stopped:",
    "Z traffic is released",
];

/// Switches there and back in turn, each time with a kill, and then with the same command.
async fn survives_kills(kills: impl Iterator<Item = (&'static str, bool)>) {
    let cutover = Cutover::start(ServerKind::MariaDb).await;
    let directions = [("--switch-over", "destination"), ("--switch-back", "source")];

    for ((after, kills_node), (flag, end)) in kills.zip(directions.into_iter().cycle()) {
        let options = cutover.options(&[flag, "--set-read-only"]);
        let mut running = cutover.migration.start_migrate(&options);
        running.prints(after).await;
        match kills_node {
            true => kill_process(cutover.migration.node().unwrap(), Signal::KILL).unwrap(),
            false => running.signal(Signal::KILL),
        }

        let (_, said) = running.ends().await;
        println!(
            "== killed {} after {after}\n{said}",
            if kills_node { "the node" } else { "the client" }
        );
        if kills_node {
            // The command has started a node again, and ended the write stop.
            cutover.clients_write().await;
        }

        assert_writable(&cutover.migration.migrate(&options, 0).await, end);
        cutover.clients_write().await;
        let read_only = cutover.servers.values("SELECT @@read_only").await;
        assert_eq!(read_only, if end == "source" { ["0", "1"] } else { ["1", "0"] });
    }

    assert_eq!(cutover.finish().await.failures, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_before_and_after_the_point_of_no_return_loses_no_write() {
    survives_kills([(SUB_STEPS[4], true), (SUB_STEPS[7], false)].into_iter()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_is_killed_in_each_sub_step_long() {
    survives_kills(SUB_STEPS.into_iter().map(|after| (after, false))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_is_killed_in_each_sub_step_long() {
    survives_kills(SUB_STEPS.into_iter().map(|after| (after, true))).await;
}

const TABLE: [&str; 2] = [
    "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
    "INSERT INTO t VALUES (1, 0)",
];

#[tokio::test(flavor = "multi_thread")]
async fn every_end_of_a_blocked_write_stop_gives_the_source_its_writes_back() {
    let servers = Servers::start(ServerKind::MariaDb, &TABLE).await;
    let migration = servers.migration();
    migration.migrate(&["--detach"], 0).await;
    let switch =
        |more: &[&str]| migration.start_migrate(&[&["--switch-over", "--set-read-only"], more].concat());
    let becomes_read_only = async |wanted: bool| {
        until("read_only", async || {
            (servers.is_source_read_only().await == wanted).then_some(())
        })
        .await;
    };

    switch(&["--max-write-stop", "1ms"]).ends_with(1).await;
    let said = migration
        .run("project switchover start migration --max-write-stop 1ms", 1)
        .await;
    assert!(said.contains("OMS-SWITCH-0017"), "{said}");

    // An open transaction holds the write stop up.
    let mut job = servers.source.client().await.unwrap();
    job.run_all(&["BEGIN", "UPDATE shop.t SET n = 1"]).await.unwrap();

    let running = switch(&[]);
    becomes_read_only(true).await;
    migration.run("migrate --stop", 2).await;
    running.signal(Signal::INT);
    assert_writable(&running.ends_with(130).await, "source");
    assert!(!servers.is_source_read_only().await);

    let running = switch(&[]);
    becomes_read_only(true).await;
    assert_writable(&migration.run("migrate --cancel-switchover", 0).await, "source");
    assert_writable(&running.ends_with(1).await, "source");

    // Only the node is left to keep the deadline.
    let running = switch(&["--max-write-stop", "8s"]);
    becomes_read_only(true).await;
    running.signal(Signal::KILL);
    becomes_read_only(false).await;
    let cancelled = until("the cancellation", async || {
        Some(migration.switchover().await).filter(|s| s.state() == SwitchoverState::Canceled)
    })
    .await;
    assert_eq!(cancelled.cancel_cause.unwrap().code, "OMS-SWITCH-0016");

    job.query_drop("COMMIT").await.unwrap();
    assert_writable(&switch(&[]).ends_with(0).await, "destination");
    assert_eq!(servers.values("SELECT n FROM shop.t").await, ["1", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_traffic_command_that_fails_or_hangs_leaves_one_database_writable() {
    let servers = Servers::start(ServerKind::MariaDb, &TABLE).await;
    let migration = servers.migration();
    let script = migration.script(
        "traffic",
        r#"echo "$*" >>calls; [ ! -e "hang-$1" ] || sleep 600; [ ! -e "fail-$1" ]"#,
    );
    let [source, destination] =
        [&servers.source, &servers.destination].map(|s| format!("127.0.0.1 {}\n", s.port()));
    let switch = async |fault: &str, deadline: &str, code: i32| {
        fs::write(migration.path(fault), "").unwrap();
        fs::write(migration.path("calls"), "").unwrap();
        let options = [
            "--switch-over",
            "--traffic-command",
            &script,
            "--max-write-stop",
            deadline,
        ];
        let said = migration.migrate(&options, code).await;
        fs::remove_file(migration.path(fault)).unwrap();
        (said, fs::read_to_string(migration.path("calls")).unwrap())
    };

    for (fault, deadline, code) in [
        ("fail-hold", "100s", "OMS-SWITCH-0018"),
        ("hang-hold", "8s", "OMS-SWITCH-0016"),
    ] {
        let (said, calls) = switch(fault, deadline, 1).await;
        assert!(said.contains(code), "{said}");
        assert_writable(&said, "source");
        assert_eq!(calls, format!("hold {source}source {source}"));
    }

    sql(&servers.source, &["UPDATE shop.t SET n = 1"]).await;
    let (said, calls) = switch("fail-destination", "100s", 1).await;
    assert!(said.contains("OMS-SWITCH-0018"), "{said}");
    assert_writable(&said, "destination");
    assert_eq!(calls, format!("hold {source}destination {destination}"));

    // The same command releases the traffic, once.
    assert_eq!(
        switch("none", "100s", 0).await.1,
        format!("destination {destination}")
    );
    assert_eq!(switch("none", "100s", 0).await.1, "");
    assert_eq!(servers.values("SELECT n FROM shop.t").await, ["1", "1"]);
}
