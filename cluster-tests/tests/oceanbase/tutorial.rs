//! The tutorial as it is written, there and back.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Command, Stdio},
};

use oms_testbed::{OmsNode, Server, ServerKind, ServerOptions};
use tempfile::TempDir;

use super::{bed::assert_equal, tenant::Tenant};
use crate::{
    switchover::haproxy::HaProxy,
    usage::guide::{code_blocks, ended, page_text},
};

const SHOP: [&str; 8] = [
    "CREATE TABLE customers (id INT PRIMARY KEY AUTO_INCREMENT, name VARCHAR(20), KEY (name))",
    "CREATE TABLE orders (id INT PRIMARY KEY, customer INT, FOREIGN KEY (customer) REFERENCES customers (id))",
    "CREATE TABLE wishes (customer INT, kind ENUM('sms', 'push', 'email'), n INT, PRIMARY KEY (customer, kind))",
    "CREATE VIEW names AS SELECT name FROM customers",
    "INSERT INTO customers VALUES (1, 'a'), (2, 'b')",
    "INSERT INTO orders VALUES (1, 1), (2, 2); INSERT INTO wishes VALUES (1, 1, 0), (1, 2, 0), (1, 3, 0), (2, 1, 0), (2, 3, 0)",
    // OceanBase prints only the beginning of so long a mode.
    "SET sql_mode = 'TRADITIONAL'",
    "CREATE TRIGGER named BEFORE INSERT ON customers FOR EACH ROW SET NEW.name = UPPER(NEW.name)",
];

/// A terminal in which the tutorial's commands run with the test's names and addresses.
struct Terminal {
    directory: TempDir,
    variables: String,
    replacements: Vec<(&'static str, String)>,
}

impl Terminal {
    fn adapt(&self, text: &str) -> String {
        let replace = |text: String, (example, own): &(&str, String)| text.replace(example, own);
        self.replacements.iter().fold(text.to_owned(), replace)
    }

    fn command(&self, script: &str) -> Command {
        let binary = OmsNode::binary().unwrap();
        let path = format!(
            "{}:{}",
            binary.parent().unwrap().display(),
            std::env::var("PATH").unwrap()
        );
        let script = self.adapt(&format!("{}{} --yes", self.variables, script.trim_end()));

        let mut command = Command::new("bash");
        command
            .args(["-e", "-c", &script])
            .current_dir(self.directory.path());
        command.stdin(Stdio::null()).env("PATH", path);
        command
    }

    fn run(&self, script: &str) -> String {
        ended(self.command(script), 0)
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.directory.path().join(file)).unwrap()
    }
}

impl Drop for Terminal {
    /// The detached node would outlive a failed test.
    fn drop(&mut self) {
        self.command("omsnode migrate --stop").output().ok();
    }
}

fn write_traffic_script(directory: &Path, proxy: &HaProxy) {
    let path = directory.join("traffic");
    fs::write(
        &path,
        format!("#!/bin/sh\nexec {} \"$@\"\n", proxy.traffic_command()),
    )
    .unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// The options that accept the tenant's accounts that are not the test's. The source lacks them, and some read all databases.
async fn accept_other_accounts(tenant: &Tenant) -> String {
    let query = "SELECT CONCAT(user, '@', host) FROM mysql.user";
    let accounts = tenant.client().await.query_strings(query).await.unwrap().concat();

    let others = accounts
        .iter()
        .filter(|account| !account.starts_with(&tenant.name("")));
    others
        .map(|account| format!(" --accept 'login/{account}'"))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tutorial_works_as_written() {
    let text = page_text("tutorial.md");
    assert!(text.split_whitespace().count() <= 1_200 && text.matches("\nomsnode ").count() <= 8);
    let commands: Vec<&str> = code_blocks(&text)
        .filter(|block| block.0 != "text")
        .map(|block| block.1)
        .collect();
    let [account, grants, variables, assess, migrate, over, back, release] = commands[..] else {
        panic!("{commands:?}");
    };

    let (tenant, mariadb) = tokio::join!(
        Box::pin(Tenant::lease()),
        Box::pin(Server::start(ServerKind::MariaDb, ServerOptions::source())),
    );
    let mariadb = mariadb.unwrap();
    let source_address = format!("{}:{}", mariadb.host(), mariadb.port());
    let (shop, migrator, clerk) = (tenant.name("shop"), tenant.name("migrator"), tenant.name("clerk"));
    let terminal = Terminal {
        directory: tempfile::tempdir().unwrap(),
        variables: variables.to_owned(),
        replacements: vec![
            (
                "migrator@10.0.0.9:2881",
                format!("{}@{}", tenant.login("migrator"), tenant.address()),
            ),
            ("10.0.0.5:3306", source_address.clone()),
            ("migrator", migrator),
            ("shop", shop.clone()),
            ("secret", tenant.password.clone()),
        ],
    };

    let mut old = mariadb.client().await.unwrap();
    let application = [
        format!("CREATE DATABASE {shop}"),
        format!("USE {shop}"),
        format!(
            "GRANT ALL ON {shop}.* TO {clerk} IDENTIFIED BY '{}'",
            tenant.password
        ),
        // `--move-accounts` would create the testbed's account at the tenant.
        format!("DROP USER {}", mariadb.oms_user()),
    ];
    old.run_all(&application).await.unwrap();
    old.run_all(&SHOP).await.unwrap();

    terminal.run(grants);
    let at_source = terminal.adapt(account) + &terminal.read("source.sql");
    let at_source: Vec<&str> = at_source.lines().filter(|line| !line.starts_with("--")).collect();
    old.run_all(&at_source).await.unwrap();
    tenant
        .grant(&(terminal.adapt(account) + &terminal.read("destination.sql")))
        .await;

    // `switchover::cutover` tests what the script does to an application.
    let proxy = HaProxy::between(&source_address, &tenant.address()).await;
    write_traffic_script(terminal.directory.path(), &proxy);

    terminal.run(assess);
    terminal.run(migrate);
    old.run_all(&[
        "ALTER TABLE orders ADD note INT",
        "INSERT INTO orders VALUES (3, 1, 3)",
    ])
    .await
    .unwrap();

    // Traffic does not move while a writer is connected.
    old.close().await.unwrap();
    terminal.run(over);
    let mut new = tenant.client_of(&clerk).await;
    let writes = [
        &format!("USE {shop}"),
        "INSERT INTO orders VALUES (4, 1, 4)",
        "INSERT INTO customers (name) VALUES ('c')",
        "UPDATE wishes SET n = 1 WHERE customer = 1",
        "DELETE FROM wishes WHERE customer = 2 AND kind + 0 = 1",
        "ALTER TABLE orders ADD state INT",
    ];
    new.run_all(&writes).await.unwrap();

    new.close().await.unwrap();
    terminal.run(&format!(
        "{}{}",
        back.trim_end(),
        accept_other_accounts(&tenant).await
    ));
    let mut old = mariadb.client().await.unwrap();
    let mut new = tenant.client_of(&clerk).await;
    for client in [&mut old, &mut new] {
        client.query_drop(&format!("USE {shop}")).await.unwrap();
    }
    assert_equal(&mut old, &mut new, &shop, "switching back").await;
    old.query_drop("INSERT INTO orders VALUES (5, 1, 5, 5)")
        .await
        .unwrap();

    old.close().await.unwrap();
    terminal.run(over);
    let mut old = mariadb.client().await.unwrap();
    assert_eq!(terminal.run(release).matches(": RELEASED").count(), 4);
    assert_equal(&mut old, &mut new, &shop, "the release").await;
    assert_eq!(new.query_count("SELECT COUNT(*) FROM orders").await.unwrap(), 5);
    assert_eq!(
        new.query_one("SELECT MAX(name) FROM customers")
            .await
            .unwrap()
            .unwrap(),
        "C"
    );
    tenant.finish();
}
