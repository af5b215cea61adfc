//! Takes the busy clients of real connection pools, which keep their connections, through HAProxy to another database and back.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command},
};

use oms_testbed::{ClientReport, PooledClients, ServerKind};

use super::{
    haproxy::HaProxy,
    migration::{APPLICATION, Migration, Servers, assert_writable},
};
use crate::{
    operations::until,
    wording::{CONNECTIONS_CLOSED, CONNECTIONS_OPEN},
};

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// Installs a library, and returns its folder.
fn library(name: &str) -> String {
    let mut servers = Command::new(in_repository("deploy/servers"));
    let printed = servers.args(["--print", name]).output().unwrap();
    assert!(printed.status.success(), "{printed:?}");

    let printed = String::from_utf8(printed.stdout).unwrap();
    printed.trim().rsplit_once('=').unwrap().1.to_owned()
}

/// An application's process behind HAProxy, and its migration.
struct Application {
    process: Child,
    /// The shell command that evicts its pool.
    eviction: String,
    migration: Migration,
    proxy: HaProxy,
    servers: Servers,
}

impl Application {
    /// `program` gives the command without its arguments for the connection, and the eviction for a process id.
    async fn start(
        destination: ServerKind,
        program: impl FnOnce(&Migration) -> Command,
        eviction: impl FnOnce(&Migration, u32) -> String,
    ) -> Self {
        let servers = Servers::start(destination, &[]).await;
        let mut client = servers.source.client().await.unwrap();
        PooledClients::prepare(&mut client, "shop").await.unwrap();
        let proxy = HaProxy::start(&servers.source, &servers.destination).await;
        let migration = servers.migration();

        let process = program(&migration)
            .args([&proxy.port().to_string(), APPLICATION, APPLICATION, "shop"])
            .arg(migration.path("evict"))
            .stdout(File::create(migration.path("transactions")).unwrap())
            .spawn()
            .unwrap();
        let application = Self {
            eviction: eviction(&migration, process.id()),
            process,
            migration,
            proxy,
            servers,
        };

        application.writes().await;
        application
    }

    fn report(&self) -> ClientReport {
        let printed = fs::read_to_string(self.migration.path("transactions")).unwrap();

        let mut report = ClientReport::default();
        for line in printed
            .split_inclusive('\n')
            .filter_map(|line| line.strip_suffix('\n'))
        {
            match line.strip_prefix("ok ") {
                Some(token) => report.acknowledged.extend([token.parse::<u64>().unwrap()]),
                None => report.failures.push(line.to_owned()),
            }
        }
        report
    }

    async fn writes(&self) {
        let before = self.report().acknowledged.len();

        until("transactions", async || {
            (self.report().acknowledged.len() > before + 20).then_some(())
        })
        .await;
    }

    async fn switch(&self, direction: &str, script_options: &str, code: i32) -> String {
        let traffic = self.proxy.traffic_command_with(script_options);
        let options = [direction, "--detach", "--traffic-command", &traffic];
        let said = self.migration.migrate(&options, code).await;

        self.writes().await;
        said
    }

    /// Asserts that the cut-over is refused without eviction and succeeds with it, and that no client notices either.
    async fn goes_there_and_back(&self) {
        let said = self.switch("--switch-over", "--drain 1", 1).await;
        assert!(
            said.contains("OMS-SWITCH-0018") && said.contains(CONNECTIONS_OPEN),
            "{said}"
        );
        assert_writable(&said, "source");

        let evicting = format!("--drain 20 --evict '{}'", self.eviction);
        assert_writable(&self.switch("--switch-over", &evicting, 0).await, "destination");
        assert_writable(&self.switch("--switch-back", &evicting, 0).await, "source");

        let report = self.report();
        println!("{report}");
        assert_eq!(report.failures, Vec::<String>::new());
        let mut production = self.servers.source.client().await.unwrap();
        assert_eq!(report.lost(&mut production, "shop").await.unwrap(), 0);
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

/// Compiles the clients and the shipped eviction, with all of the compiler's lints.
fn hikari_clients(migration: &Migration) -> Command {
    let class_path = format!(
        "{}/*:{}",
        library("hikaricp"),
        migration.path("classes").display()
    );
    let compiled = Command::new("javac")
        .args(["-Xlint:all,-path", "-Werror", "-cp", &class_path, "-d"])
        .arg(migration.path("classes"))
        .arg(in_repository("cluster-tests/pools/HikariClients.java"))
        .arg(in_repository("deploy/examples/pools/EvictHikari.java"))
        .status();
    assert!(compiled.unwrap().success());

    let mut command = Command::new("java");
    command.args(["-cp", &class_path, "HikariClients"]);
    command
}

fn sqlalchemy_clients(_: &Migration) -> Command {
    let modules = format!(
        "{}:{}",
        library("sqlalchemy"),
        in_repository("deploy/examples/pools").display()
    );

    let mut command = Command::new("python3");
    command
        .arg("-B")
        .arg(in_repository("cluster-tests/pools/sqlalchemy_clients.py"))
        .env("PYTHONPATH", modules);
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn hikari_clients_go_to_oceanbase_and_back_only_with_eviction_and_no_query_fails() {
    let eviction = |migration: &Migration, process: u32| {
        format!(
            "java -cp {} EvictHikari {process}",
            migration.path("classes").display()
        )
    };

    Application::start(ServerKind::SeekDb, hikari_clients, eviction)
        .await
        .goes_there_and_back()
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sqlalchemy_clients_need_eviction_or_an_option_that_counts_their_closed_connections() {
    let eviction = |migration: &Migration, _| format!("touch {}", migration.path("evict").display());
    let application = Application::start(ServerKind::MariaDb, sqlalchemy_clients, eviction).await;

    application.goes_there_and_back().await;

    let said = application.switch("--switch-over", "--drain 0 --close", 0).await;
    assert!(said.contains(CONNECTIONS_CLOSED), "{said}");
    assert!(!application.report().failures.is_empty());
}
