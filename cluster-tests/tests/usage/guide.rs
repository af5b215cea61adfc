//! The commands of the guides work as they are written, with exactly the documented grants.

use std::{
    collections::BTreeSet,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Output, Stdio},
};

use oms_testbed::{OmsNode, Scenario, Server, ServerKind};
use rustix::process::{Pid, Signal, kill_process};

use crate::{
    ddl::table_states::value,
    switchover::grants::grant_switchover,
    wording::{CHECK_URL, OTHER_MIGRATION, all_equal},
};

const SHOP: [&str; 7] = [
    "CREATE DATABASE shop",
    "CREATE TABLE shop.customers (id INT PRIMARY KEY, name VARCHAR(20), KEY (name))",
    "CREATE TABLE shop.orders (id INT PRIMARY KEY, customer INT, FOREIGN KEY (customer) REFERENCES shop.customers (id))",
    "CREATE VIEW shop.names AS SELECT name FROM shop.customers",
    "INSERT INTO shop.customers VALUES (1, 'a'), (2, 'b')",
    "INSERT INTO shop.orders VALUES (1, 1), (2, 2)",
    "UPDATE shop.customers SET name = 'c' WHERE id = 2",
];
const TABLES: [&str; 2] = ["customers", "orders"];

/// The text of a guide.
pub(crate) fn page_text(page: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../node/docs/guide")
        .join(page);
    std::fs::read_to_string(path).unwrap()
}

/// The language and the content of each code block.
pub(crate) fn code_blocks(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let fenced = text.split("```").skip(1).step_by(2);
    fenced.filter_map(|block| block.split_once('\n'))
}

/// The blocks of a language in the section of a guide that has this heading.
pub(crate) fn blocks(page: &str, heading: &str, language: &str) -> Vec<String> {
    let text = page_text(page);
    let (_, section) = text.split_once(&format!("# {heading}\n")).unwrap();
    let found: Vec<String> = code_blocks(section.split("\n##").next().unwrap())
        .filter(|block| block.0 == language)
        .map(|block| block.1.to_owned())
        .collect();
    assert!(!found.is_empty(), "{heading}");
    found
}

/// Gives the server the documented account, whose grants are those that `omsnode grants` prints.
async fn prepare(server: &Server, role: &str, product: &str) {
    let grants = blocks("prepare-databases.md", &format!("{role}: {product}"), "sql").concat();
    let mut command = Command::new(OmsNode::binary().unwrap());
    command.args(["grants", &role.to_lowercase(), "--kind", &product.to_lowercase()]);
    let printed = command
        .args(["--user", "migrator@%", "--database", "shop"])
        .output()
        .unwrap();
    assert_eq!(String::from_utf8(printed.stdout).unwrap(), grants);
    let statements = blocks("prepare-databases.md", "Accounts", "sql").concat() + &grants;
    let statements: Vec<&str> = statements.lines().filter(|s| !s.starts_with("--")).collect();
    run(server, &statements).await;
}

pub(crate) async fn run(server: &Server, statements: &[&str]) {
    server.client().await.unwrap().run_all(statements).await.unwrap();
}

fn address(server: &Server) -> String {
    format!("{}:{}", server.host(), server.port())
}

/// A shell in `directory`, with the addresses of the scenario in place of those of the examples.
pub(crate) fn shell(scenario: &Scenario, directory: &Path, script: &str) -> Command {
    let script = script
        .replace("10.0.0.5:3306", &address(&scenario.source))
        .replace("10.0.0.9:2881", &address(&scenario.destination));
    let binary = OmsNode::binary().unwrap();
    let path = format!(
        "{}:{}",
        binary.parent().unwrap().display(),
        std::env::var("PATH").unwrap()
    );
    let mut command = Command::new("bash");
    command
        .args(["-e", "-c", &script])
        .current_dir(directory)
        .stdin(Stdio::null());
    command
        .env("PATH", path)
        .env("OMSNODE_SERVER", scenario.node.advertised());
    command
}

/// Runs a command, asserts its exit code, and returns its output.
pub(crate) fn ended(mut command: Command, code: i32) -> String {
    let Output {
        status,
        stdout,
        stderr,
    } = command.output().unwrap();
    let said = String::from_utf8([stdout, stderr].concat()).unwrap();
    assert_eq!(status.code(), Some(code), "{said}");
    said
}

async fn shop(source: (ServerKind, &str), destination: (ServerKind, &str)) -> Scenario {
    let scenario = Scenario::start(source.0, destination.0).await.unwrap();
    run(&scenario.source, &SHOP).await;
    prepare(&scenario.source, "Source", source.1).await;
    prepare(&scenario.destination, "Destination", destination.1).await;
    scenario
}

#[tokio::test(flavor = "multi_thread")]
async fn the_migration_guide_works_as_written() {
    let scenario = shop(
        (ServerKind::MariaDb, "MariaDB"),
        (ServerKind::SeekDb, "OceanBase"),
    )
    .await;
    let directory = tempfile::tempdir().unwrap();
    let commands = blocks("migrate.md", "With one command", "sh");
    let exported = commands[0].lines().next().unwrap();
    let step = |i: usize| {
        ended(
            shell(
                &scenario,
                directory.path(),
                &format!("{exported}\n{}", commands[i]),
            ),
            0,
        )
    };
    assert!(step(0).contains(&all_equal("4 rows", "2 tables")));
    run(&scenario.source, &["INSERT INTO shop.orders VALUES (3, 1)"]).await;
    assert!(step(1).contains(&all_equal("5 rows", "2 tables")));
    assert!(step(2).contains("RELEASED"));
    assert_eq!(commands.len(), 3);
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), 5);

    run(&scenario.destination, &["DROP DATABASE shop"]).await;
    let script = blocks("migrate.md", "As a project", "sh").concat();
    let said = ended(shell(&scenario, directory.path(), &script), 0);
    assert_eq!(
        said.matches(&all_equal("5 rows", "2 tables")).count(),
        2,
        "{said}"
    );
    let about_privileges = said.lines().filter(|line| line.contains("_PRIVILEGE "));
    let states: BTreeSet<_> = about_privileges
        .map(|line| line.split_whitespace().nth(2))
        .collect();
    assert_eq!(states, [Some("passed")].into(), "{said}");
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), 5);

    Box::pin(migrate_switches_over(&scenario, exported)).await;
}

/// With a trigger, and a default that only a trigger can give at OceanBase.
async fn migrate_switches_over(scenario: &Scenario, exported: &str) {
    let (source, destination) = (&scenario.source, &scenario.destination);
    let directory = tempfile::tempdir().unwrap();
    run(destination, &["DROP DATABASE shop"]).await;
    let notes = [
        "CREATE TABLE shop.notes (id INT PRIMARY KEY, n INT, body LONGTEXT DEFAULT 'none')",
        "CREATE TRIGGER shop.more BEFORE INSERT ON shop.notes FOR EACH ROW SET NEW.n = NEW.n + 1",
    ];
    run(source, &notes).await;
    grant_switchover(&scenario.node, source, "source", "mariadb").await;
    grant_switchover(&scenario.node, destination, "destination", "oceanbase").await;
    let written = blocks("migrate.md", "Switch over with the same command", "sh").concat();
    let (plain, _) = written.split_once(" --switch-over").unwrap();
    let migrate = |rest: &str, code: i32| {
        ended(
            shell(scenario, directory.path(), &format!("{exported}\n{plain}{rest}")),
            code,
        )
    };
    let said = migrate("", 0);
    for name in ["shop.notes.more", "warning: "] {
        assert!(said.contains(name), "{name}: {said}");
    }
    let item = "emulations";
    let said = migrate(" --switch-over --yes", 5);
    assert!(said.contains(item), "{said}");
    let said = migrate(" --switch-over --set-read-only --yes", 2);
    assert!(said.contains("--set-read-only"), "{said}");
    // Nobody has said that writes are stopped.
    migrate(&format!(" --switch-over --accept {item}"), 2);
    run(source, &["INSERT INTO shop.notes (id, n) VALUES (1, 1)"]).await;
    let said = migrate(" --switch-over --yes", 0);
    assert!(said.contains("shop.more"), "{said}");
    run(destination, &["INSERT INTO shop.notes VALUES (2, 10, 'new')"]).await;
    migrate("", 0);
    for server in [source, destination] {
        assert_eq!(
            value(server, "SELECT GROUP_CONCAT(n ORDER BY id) FROM shop.notes").await,
            "2,11"
        );
    }
    assert_eq!(migrate(" --release --yes", 0).matches(": RELEASED").count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn migrate_goes_on_after_an_interruption_and_never_repeats_a_verdict() {
    let scenario = shop((ServerKind::Mysql84, "MySQL"), (ServerKind::Mysql80, "MySQL")).await;
    let directory = tempfile::tempdir().unwrap();
    let migrate = |rest: &str| {
        let ends = "mysql://migrator:secret@10.0.0.5:3306/shop mysql://migrator:secret@10.0.0.9:2881";
        shell(
            &scenario,
            directory.path(),
            &format!("exec omsnode migrate {ends}{rest}"),
        )
    };

    let wrong =
        "omsnode migrate mysql://migrator:wrong@10.0.0.5:3306/shop mysql://migrator:secret@10.0.0.9:2881";
    assert!(ended(shell(&scenario, directory.path(), wrong), 1).contains(&format!("source{CHECK_URL}")));
    let wrong =
        "omsnode migrate mysql://migrator:secret@10.0.0.5:3306/shop mysql://migrator:wrong@10.0.0.9:2881";
    assert!(ended(shell(&scenario, directory.path(), wrong), 1).contains("OMS-DST-0002"));

    // The account has no privileges on another name. Nothing is written, so the arguments may change afterwards.
    let said = ended(migrate("/other"), 1);
    let grant = "\nGRANT SELECT, INSERT, UPDATE, DELETE ON `other`.* TO 'migrator'@'%';\n";
    assert!(said.contains(grant), "{said}");

    let mut running = migrate("").stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(running.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("  schema ")));
    kill_process(Pid::from_child(&running), Signal::INT).unwrap();
    assert_eq!(running.wait().unwrap().code(), Some(130));
    run(&scenario.source, &["DELETE FROM shop.orders WHERE id = 1"]).await;
    assert!(ended(migrate(""), 0).contains(&all_equal("3 rows", "2 tables")));
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), 3);

    assert!(ended(migrate("/other"), 2).contains(OTHER_MIGRATION));
    run(
        &scenario.destination,
        &["UPDATE shop.customers SET name = 'x' WHERE id = 1"],
    )
    .await;
    assert!(ended(migrate(""), 3).contains("OMS-VERIFY-0001"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_grants_suffice_from_oceanbase_to_mariadb() {
    let scenario = shop(
        (ServerKind::SeekDb, "OceanBase"),
        (ServerKind::MariaDb, "MariaDB"),
    )
    .await;
    let directory = tempfile::tempdir().unwrap();
    let script = "omsnode migrate oceanbase://migrator:secret@10.0.0.5:3306/shop mariadb://migrator:secret@10.0.0.9:2881";
    // What the first run has failed at is tried again by the second.
    run(
        &scenario.destination,
        &["CREATE DATABASE shop", "CREATE TABLE shop.orders (other INT)"],
    )
    .await;
    assert!(ended(shell(&scenario, directory.path(), script), 1).contains("OMS-"));
    run(&scenario.destination, &["DROP TABLE shop.orders"]).await;
    ended(shell(&scenario, directory.path(), script), 0);
    run(&scenario.source, &["INSERT INTO shop.orders VALUES (3, 1)"]).await;
    assert!(ended(shell(&scenario, directory.path(), script), 0).contains(&all_equal("5 rows", "2 tables")));
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), 5);
}
