//! A Django application at two sites, through its migrations and a cut. It is in `cluster-tests/django`.

use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader, Lines},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
};

use oms_testbed::{Server, ServerKind};

use super::{
    group_bed::GroupBed,
    group_workload::{execute, rows},
};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn application(server: &Server, arguments: &[&str]) -> Command {
    let servers = Command::new(Path::new(ROOT).join("deploy/servers"))
        .args(["--print", "django"])
        .output();
    let printed = String::from_utf8(servers.unwrap().stdout).unwrap();
    let packages = printed
        .lines()
        .find_map(|line| line.strip_prefix("OMSNODE_DJANGO="));

    let mut command = Command::new("python3");
    command
        .arg(Path::new(ROOT).join("cluster-tests/django/application.py"))
        .args([&server.port().to_string(), server.user()])
        .args(arguments)
        .env("DATABASE_PASSWORD", server.password())
        .env("PYTHONPATH", packages.unwrap());
    command
}

fn migrate(server: &Server, target: &[&str]) {
    let status = application(server, &[&["migrate"], target].concat()).status();
    assert!(status.unwrap().success(), "migrate {target:?}");
}

/// The application's process at one site.
struct Worker {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
    acknowledged: Vec<String>,
}

impl Worker {
    fn start(server: &Server, site: &str) -> Self {
        let mut command = application(server, &["work", site]);
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        Self {
            output: BufReader::new(process.stdout.take().unwrap()).lines(),
            process,
            acknowledged: Vec::new(),
        }
    }

    fn await_writes(&mut self, count: usize) {
        for _ in 0..count {
            self.acknowledged
                .push(self.output.next().expect("the application has ended").unwrap());
        }
    }

    fn stop(mut self) -> Vec<String> {
        self.process.stdin.take();
        self.acknowledged.extend(self.output.map(Result::unwrap));
        assert!(self.process.wait().unwrap().success());
        self.acknowledged
    }
}

async fn assert_acknowledged(server: &Server, acknowledged: &[String]) {
    let mut passwords = BTreeMap::new();
    for line in acknowledged {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["user", name] => passwords.insert(name, ""),
            ["password", name, password] => passwords.insert(name, password),
            _ => panic!("{line}"),
        };
    }

    let mut expected: Vec<String> = passwords
        .iter()
        .map(|(name, password)| format!("{name},{password}"))
        .collect();
    let mut found = rows(server, "SELECT username, password FROM shop.auth_user").await;
    expected.sort();
    found.sort();
    assert_eq!(found, expected);
}

async fn lives_on_a_group(west: ServerKind, first_migrations: &[[&str; 2]]) {
    let bed = Box::pin(GroupBed::of_kinds(&[ServerKind::Mysql84, west])).await;
    for (server, offset) in bed.servers.iter().zip(1..) {
        let offset = format!("SET GLOBAL auto_increment_offset = {offset}");
        execute(server, &["SET GLOBAL auto_increment_increment = 10", &offset]).await;
    }
    let [east, west] = &bed.servers[..] else {
        unreachable!()
    };
    execute(east, &["CREATE DATABASE shop COLLATE utf8mb4_general_ci"]).await;
    first_migrations.iter().for_each(|target| migrate(east, target));
    bed.shop.apply("east, west", "");

    let mut workers = [Worker::start(east, "east"), Worker::start(west, "west")];
    let mut work = |count: usize| workers.iter_mut().for_each(|worker| worker.await_writes(count));
    work(50);
    migrate(east, &["otp_static", "0002"]);
    work(100);
    bed.shop.wait();

    // West writes with the old schema for as long as it is cut off.
    bed.network.partition();
    work(50);
    migrate(east, &[]);
    work(100);
    bed.network.heal();
    work(150);

    let acknowledged = workers.map(Worker::stop).concat();
    bed.shop.wait();
    assert_acknowledged(east, &acknowledged).await;
    for table in rows(east, "SHOW TABLES FROM shop").await {
        let query = format!("SELECT * FROM shop.{table}");
        let mut sites = [rows(east, &query).await, rows(west, &query).await];
        sites.iter_mut().for_each(|rows| rows.sort());
        assert_eq!(sites[0], sites[1], "{table}");
    }
    let orphans = "SELECT id FROM shop.otp_static_statictoken WHERE device_id NOT IN (SELECT id FROM shop.otp_static_staticdevice)";
    assert_eq!(rows(east, orphans).await, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn django_lives_on_two_mysql_sites_long() {
    let first = [["auth", "0006"], ["sessions", "0001"], ["otp_static", "0001"]];
    Box::pin(lives_on_a_group(ServerKind::Mysql84, &first)).await;
}

/// The later migrations of `auth` may rebuild its tables, which needs a write stop at a polled site.
#[tokio::test(flavor = "multi_thread")]
async fn django_lives_on_mysql_and_seekdb_long() {
    let first = [["auth", "0012"], ["sessions", "0001"], ["otp_static", "0001"]];
    Box::pin(lives_on_a_group(ServerKind::SeekDb, &first)).await;
}
