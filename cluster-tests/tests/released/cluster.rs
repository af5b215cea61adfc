//! The data folders of two nodes that were killed with a group of three sites, a parked and a copying table, a sharded import, and a
//! switchover that drains. Each project moves the database of its own name from `east` to `west`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use futures::future::join_all;
use oms_proto::v1::{CreateTokenRequest, Project, SwitchStepKind, SwitchStepState};
use oms_testbed::{Client, JoinArguments, OmsNode, Server, ServerKind, ServerOptions};

use super::{
    LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11, Release, command_line,
    databases::{ACCOUNT, FixedPorts},
    routes::{WAIT, change, create, id, rows},
    servers::{create_account, load_mysql, save_mysql},
    stored::{pack, unpack},
};
use crate::{
    ddl::table_states::value,
    operations::{shell::Shell, sql, until},
    wording::SHARD_WORKS,
};

const SITES: [&str; 3] = ["east", "west", "north"];
const GROUP: &str = "name: shop\nsites: [east, west, north]\ndatabases: [shop]\n\
    conflicts: {winner: priority, tables: [{table: shop.stock, counters: [n]}]}";

/// The servers of [`SITES`], on the ports of a release. The nodes' ports follow theirs.
struct Sites {
    servers: [Server; 3],
    ports: FixedPorts,
}

impl Sites {
    async fn start(release: Release) -> Self {
        let mut ports = FixedPorts::lock(release.first_port + 10);
        let start = async |_| {
            let server = Box::pin(Server::start(ServerKind::Mysql57, ServerOptions::source()))
                .await
                .unwrap();
            create_account(&server).await;
            server
        };
        let servers: [Server; 3] = join_all(SITES.map(start)).await.try_into().unwrap();
        ports.forward(&servers.each_ref().map(Server::port)).await;
        Self { servers, ports }
    }

    fn spawn_node(&self, number: u16, folder: &Path, admission: Option<&JoinArguments>) -> OmsNode {
        let data = folder.join(format!("node{number}"));
        OmsNode::spawn_on(self.ports.first + 2 + number, &data, admission).unwrap()
    }

    /// Every site inserts a row of its own into both tables of the group, and adds one to a counter.
    async fn write_everywhere(&self, round: usize) {
        for (server, id) in self.servers.iter().zip(1000 * round..) {
            let insert = format!("INSERT INTO shop.t VALUES ({id}, 0)");
            let keyless = format!("INSERT INTO shop.keyless VALUES ({id}, 0)");
            sql(
                server,
                &[&insert, &keyless, "UPDATE shop.stock SET n = n + 1 WHERE id = 1"],
            )
            .await;
        }
    }
}

fn launch(shell: &Shell, name: &str, options: &str) {
    let spec = format!("name: {name}\nsource: east\ndestination: west\ndatabases: [{name}]\n{options}");
    shell.write("spec.yaml", &spec);
    shell.ok("project create --file spec.yaml --start");
}

fn wait_verified(shell: &Shell, name: &str) {
    shell.ok(&format!("project watch {name} --until verified {WAIT}"));
}

/// Whether `project show` lists a table of the project `tables` in this state.
fn is_listed(shell: &Shell, state: &str, table: &str) -> bool {
    let shown = shell.ok("project show tables");
    shown
        .lines()
        .any(|line| line.starts_with(state) && line.contains(&format!(" tables.{table} ")))
}

/// Creates the group, with one recorded conflict.
async fn start_group(sites: &Sites, shell: &Shell) {
    let [east, west, _] = &sites.servers;
    create(east, "shop", "t").await;
    create(east, "shop", "stock").await;
    sql(east, &["CREATE TABLE shop.keyless (id INT, n INT)"]).await;
    shell.write("shop.yaml", GROUP);
    shell.ok(&format!("group apply -f shop.yaml {WAIT}"));
    sites.write_everywhere(1).await;
    // Both transactions are open at once, so neither has seen the other.
    let mut open = Vec::new();
    for (server, n) in [(east, 7), (west, 8)] {
        open.push(hold(server, &format!("UPDATE shop.t SET n = {n} WHERE id = 1")).await);
    }
    for client in &mut open {
        client.query_drop("COMMIT").await.unwrap();
    }
    shell.ok(&format!("group wait shop {WAIT}"));
}

/// Runs a statement in a transaction that stays open.
async fn hold(server: &Server, statement: &str) -> Client {
    let mut client = server.client().await.unwrap();
    client.run_all(&["BEGIN", statement]).await.unwrap();
    client
}

/// Parks one table, and begins to rebuild another.
async fn park_and_copy(sites: &Sites, shell: &Shell) {
    let [east, west, _] = &sites.servers;
    for table in ["parked", "copying", "streaming"] {
        create(east, "tables", table).await;
    }
    launch(
        shell,
        "tables",
        "full: {chunk_rows: 5, workers: 1}\nincremental: {ddl: follow, on_table_error: park}",
    );
    wait_verified(shell, "tables");
    sql(west, &["ALTER TABLE tables.parked MODIFY n TINYINT NOT NULL"]).await;
    sql(east, &["UPDATE tables.parked SET n = 1000 WHERE id = 100"]).await;
    until("the parked table", async || {
        is_listed(shell, "Parked", "parked").then_some(())
    })
    .await;
    shell.ok("project set tables full.max_rows_per_second=1");
    shell.ok("project rebuild tables --table tables.copying");
    let chunks = r"SELECT COUNT(*) FROM information_schema.tables WHERE table_name LIKE '\_omsnode\_new%' AND table_rows >= 10";
    until("copied chunks", async || {
        (value(west, chunks).await == "1").then_some(())
    })
    .await;
    change(east, "tables.copying", 1).await;
}

/// Begins an import of 40 MB, and waits until the other node has committed a chunk.
async fn import_on_shards(sites: &Sites, shell: &Shell) {
    let fill = [
        "SET sql_log_bin = 0",
        "CREATE DATABASE sharded",
        "CREATE TABLE sharded.t (id INT PRIMARY KEY, n INT NOT NULL, pad VARCHAR(1000))",
        "INSERT INTO sharded.t SELECT 200 * (a.id - 1) + b.id, b.id, REPEAT('x', 1000) FROM shop.stock a, shop.stock b",
        "ANALYZE TABLE sharded.t",
    ];
    sql(&sites.servers[0], &fill).await;
    launch(
        shell,
        "sharded",
        "full: {chunk_rows: 100, workers: 2, max_rows_per_second: 100}",
    );
    until("a shard's chunk", async || {
        let log = shell.run("component logs sharded.full-import").stdout;
        String::from_utf8_lossy(&log).contains(SHARD_WORKS).then_some(())
    })
    .await;
}

fn is_draining(project: &Project) -> bool {
    let mut steps = project.switchovers.iter().flat_map(|s| &s.steps);
    steps.any(|s| s.kind() == SwitchStepKind::Drained && s.state() == SwitchStepState::Running)
}

/// Writes `cluster.tar.xz`.
pub(super) async fn record(release: Release) {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = Sites::start(release).await;
    let mut first = sites.spawn_node(1, folder.path(), None);
    first.wait_ready().await.unwrap();
    let mut tokens = first.tokens().await.unwrap();
    let request = CreateTokenRequest {
        uses: 1,
        ..Default::default()
    };
    let admission = JoinArguments {
        member: first.address(),
        token: tokens.create_token(request).await.unwrap().into_inner().secret,
        witness: false,
    };
    let mut second = sites.spawn_node(2, folder.path(), Some(&admission));
    second.wait_ready().await.unwrap();
    Shell::at(&first).ok("user create ann --role root");
    let shell = Shell::logged_in(&first, "ann");
    for (name, port) in SITES.into_iter().zip(sites.ports.first..) {
        let login = format!("--host 127.0.0.1 --port {port} --user {ACCOUNT} --password {ACCOUNT}");
        shell.ok(&format!("datasource create {name} --kind mysql {login}"));
    }

    let [east, west, north] = &sites.servers;
    create(east, "switching", "t").await;
    launch(&shell, "switching", "");
    start_group(&sites, &shell).await;
    wait_verified(&shell, "switching");
    shell.ok(&format!("project switchover start switching --watch {WAIT}"));
    import_on_shards(&sites, &shell).await;
    park_and_copy(&sites, &shell).await;

    // Row locks keep the last writes from `north`, and from the switchover's destination.
    let _late_site = hold(north, "SELECT 1 FROM shop.t WHERE id = 2 FOR UPDATE").await;
    sql(east, &["UPDATE shop.t SET n = 9 WHERE id = 2"]).await;
    sites.write_everywhere(2).await;
    let _undrained = hold(west, "SELECT 1 FROM switching.t WHERE id = 1 FOR UPDATE").await;
    change(east, "switching.t", 1).await;
    shell.ok("project switchover confirm switching writes-stopped");
    until("the drain", async || {
        let project = serde_json::from_value(shell.json("project show switching")).unwrap();
        is_draining(&project).then_some(())
    })
    .await;
    assert!(is_listed(&shell, "Copying", "copying"));
    first.kill().unwrap();
    second.kill().unwrap();

    for (server, name) in sites.servers.iter_mut().zip(SITES) {
        // Statements that wait must not run when their locks are given up.
        server.kill().unwrap();
        server.restart().await.unwrap();
        save_mysql(server, &folder.path().join(name)).await;
    }
    for log in ["node1.log", "node2.log"] {
        fs::remove_file(folder.path().join(log)).unwrap();
    }
    pack(folder.path(), &release.fixture("cluster.tar.xz"));
    sites.ports.release().await;
}

/// Every write is at every site once, and the conflict's winner stays.
async fn group_continues(sites: &Sites, shell: &Shell) {
    sites.write_everywhere(3).await;
    shell.ok(&format!("group wait shop {WAIT}"));
    let expected = rows(&sites.servers[0], "shop.t").await;
    assert_eq!(expected.len(), 209);
    assert_eq!(expected[..2], [["1", "7"], ["2", "9"]]);
    for server in &sites.servers {
        assert_eq!(rows(server, "shop.t").await, expected);
        assert_eq!(rows(server, "shop.keyless").await, expected[200..]);
        assert_eq!(rows(server, "shop.stock").await[0], ["1", "9"]);
    }
}

/// Opens `cluster.tar.xz`, lets all work end, and lists the JSON output.
pub(super) async fn open_folders(release: Release) -> BTreeSet<String> {
    let folder = tempfile::tempdir().unwrap();
    unpack(&release.fixture("cluster.tar.xz"), folder.path());
    let mut sites = Sites::start(release).await;
    let load = async |(server, name)| load_mysql(server, &folder.path().join(name)).await;
    join_all(sites.servers.iter_mut().zip(SITES).map(load)).await;

    // The recording killed these servers. Without this setting, that expires the verification which the switchover must continue.
    for server in &sites.servers {
        sql(server, &["SET GLOBAL sync_binlog = 1"]).await;
    }

    let [east, west, north] = &sites.servers;
    assert!((100..40_000).contains(&rows(west, "sharded.t").await.len()));
    assert_ne!(rows(east, "switching.t").await, rows(west, "switching.t").await);
    assert_ne!(rows(east, "shop.t").await, rows(north, "shop.t").await);
    let written = ["sharded.t", "tables.parked", "tables.copying", "tables.streaming"];
    for table in written {
        let update = format!("UPDATE {table} SET n = n + 1 WHERE id IN (1, 199)");
        sql(east, &[&update, &format!("DELETE FROM {table} WHERE id = 3")]).await;
    }

    let mut nodes = [1, 2].map(|number| sites.spawn_node(number, folder.path(), None));
    for node in &mut nodes {
        node.wait_ready().await.unwrap();
    }
    let shell = Shell::logged_in(&nodes[0], "ann");
    assert!(is_listed(&shell, "Copying", "copying"));
    for name in ["tables", "sharded"] {
        shell.ok(&format!("project set {name} full.max_rows_per_second=0"));
    }
    until("the copied table", async || {
        (rows(east, "tables.copying").await == rows(west, "tables.copying").await).then_some(())
    })
    .await;
    assert!(is_listed(&shell, "Parked", "parked"));
    shell.refused("project wait tables", "OMS-APPLY-0019");
    let mut lines = command_line::json_shapes(&shell, &["project show tables"]);
    shell.ok(&format!(
        "project rebuild tables --table tables.parked --until verified {WAIT}"
    ));
    wait_verified(&shell, "sharded");

    shell.ok(&format!("project switchover show switching --until done {WAIT}"));
    change(west, "switching.t", 2).await;
    for name in ["tables", "sharded", &id(&shell, "switching (reverse)")] {
        shell.ok(&format!("project wait {name} {WAIT}"));
    }
    assert_eq!(rows(east, "switching.t").await[0], ["1", "2"]);
    for table in written.into_iter().chain(["switching.t"]) {
        assert!(rows(east, table).await == rows(west, table).await, "{table}");
    }
    group_continues(&sites, &shell).await;

    shell.write("shop.yaml", GROUP);
    lines.extend(command_line::json_shapes(&shell, command_line::LEVEL_8_COMMANDS));
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_level_8_carries_on_long() {
    Box::pin(open_folders(LEVEL_8)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_level_9_carries_on_long() {
    Box::pin(open_folders(LEVEL_9)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_level_10_carries_on_long() {
    Box::pin(open_folders(LEVEL_10)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_level_11_carries_on() {
    let lines = Box::pin(open_folders(LEVEL_11)).await;
    LEVEL_11.assert_kept("cluster.txt", &lines);
}
