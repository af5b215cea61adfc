//! The examples of the guides on selecting, verifying, changing and upgrading work as they are written.

use std::sync::Mutex;

use oms_testbed::{Scenario, ServerKind};
use tempfile::TempDir;

use super::guide::{blocks, code_blocks, ended, page_text, run, shell};

const SELECT: &str = "select.md";
const VERIFY: &str = "verify.md";
const CHANGE: &str = "change-a-project.md";
const UPGRADE: &str = "upgrade.md";

/// Sections of the upgrade guide whose block needs systemd and a second binary.
const NOT_RUNNABLE: [&str; 2] = ["Upgrade a single node", "Upgrade a cluster"];

/// The rows that every table but `shop.orders` begins with.
const ROWS: &str = "1,1 2,2";
const ORDERS: &str = "1,open,10,a 2,paid,20,b 1000000,open,30,c";
const DAMAGE: &str = "UPDATE shop.orders SET total = 0 WHERE id = 1";
const VERIFY_AGAIN: &str = "omsnode project verify shop --wait";

/// The code blocks that no example has used yet, each with its page.
struct UnusedBlocks(Mutex<Vec<(&'static str, String)>>);

impl UnusedBlocks {
    fn of(pages: &[&'static str]) -> Self {
        let mut unused = Vec::new();
        for &page in pages {
            let text = page_text(page);
            unused.extend(code_blocks(&text).map(|block| (page, block.1.to_owned())));
        }
        Self(Mutex::new(unused))
    }

    /// Returns one block of a section, and counts it as used.
    fn take(&self, page: &str, heading: &str, language: &str, index: usize) -> String {
        let block = blocks(page, heading, language).remove(index);
        let mut unused = self.0.lock().unwrap();
        let position = unused
            .iter()
            .position(|found| found.0 == page && found.1 == block);
        unused.remove(position.expect("a block is used once")).1
    }
}

/// One user of the guides. Users run side by side, so each appends a number to the examples' database and
/// project names.
struct GuideUser<'a> {
    scenario: &'a Scenario,
    unused: &'a UnusedBlocks,
    number: u32,
    directory: TempDir,
}

impl GuideUser<'_> {
    fn numbered(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for name in ["shop", "crm", "archive"] {
            text = text.replace(name, &format!("{name}{}", self.number));
        }
        text
    }

    fn commands(&self, page: &str, heading: &str, index: usize) -> String {
        self.unused.take(page, heading, "sh", index)
    }

    fn write_file(&self, name: &str, text: &str) {
        let path = self.directory.path().join(self.numbered(name));
        std::fs::write(path, self.numbered(text)).unwrap();
    }

    fn write_spec(&self, name: &str, rest: &str) {
        let spec = format!("name: {name}\nsource: src\ndestination: dst\n{rest}");
        self.write_file(&format!("{name}.yaml"), &spec);
    }

    async fn exits(&self, script: &str, code: i32) -> String {
        let command = shell(self.scenario, self.directory.path(), &self.numbered(script));
        tokio::task::spawn_blocking(move || ended(command, code))
            .await
            .unwrap()
    }

    async fn run(&self, script: &str) -> String {
        self.exits(script, 0).await
    }

    /// Runs commands that ask for confirmation, and answers yes.
    async fn confirm(&self, script: &str) -> String {
        self.run(&format!(
            "omsnode() {{ command omsnode --yes \"$@\"; }}\n{script}"
        ))
        .await
    }

    async fn follow(&self, page: &str, heading: &str, index: usize) -> String {
        self.run(&self.commands(page, heading, index)).await
    }

    async fn at_source(&self, statement: &str) {
        run(&self.scenario.source, &[self.numbered(statement).as_str()]).await;
    }

    async fn at_destination(&self, statement: &str) {
        run(&self.scenario.destination, &[self.numbered(statement).as_str()]).await;
    }

    async fn create_tables(&self, tables: &str) {
        for table in tables.split(' ') {
            let (database, name) = table.split_once('.').unwrap();
            let (columns, rows) = if name == "orders" {
                (
                    "state VARCHAR(9), total INT, note TEXT",
                    "(1, 'open', 10, 'a'), (2, 'paid', 20, 'b'), (1000000, 'open', 30, 'c')",
                )
            } else {
                ("n INT", "(1, 1), (2, 2)")
            };
            self.at_source(&format!("CREATE DATABASE IF NOT EXISTS {database}"))
                .await;
            self.at_source(&format!("CREATE TABLE {table} (id INT PRIMARY KEY, {columns})"))
                .await;
            self.at_source(&format!("INSERT INTO {table} VALUES {rows}"))
                .await;
        }
    }

    /// Starts the project `shop`, and waits until it has caught up.
    async fn start(&self, spec: &str) {
        self.write_spec("shop", spec);
        self.run("omsnode project create -f shop.yaml --start --until monitoring")
            .await;
    }

    async fn start_example(&self, heading: &str) {
        self.start(&self.unused.take(SELECT, heading, "yaml", 0)).await;
    }

    /// A query's result at the destination, with commas between values and spaces between rows.
    async fn query(&self, query: &str) -> String {
        let mut client = self.scenario.destination.client().await.unwrap();
        let rows = client.query_strings(&self.numbered(query)).await.unwrap();
        let rows: Vec<String> = rows.iter().map(|row| row.join(",")).collect();
        rows.join(" ")
    }

    async fn rows(&self, table: &str) -> String {
        self.query(&format!("SELECT * FROM {table} ORDER BY id")).await
    }

    async fn tables(&self, database: &str) -> String {
        let from = "SELECT table_name FROM information_schema.tables";
        self.query(&format!("{from} WHERE table_schema = '{database}' ORDER BY 1"))
            .await
    }
}

/// Puts a command in place of the comment that tells the user to edit a file.
fn with_edit(script: &str, command: &str) -> String {
    let comment = script.lines().find(|line| line.starts_with("# Edit")).unwrap();
    script.replace(comment, command)
}

async fn select_by_name(user: GuideUser<'_>) {
    user.create_tables("shop.customers shop.scratch crm.accounts crm.people crm.leads")
        .await;
    user.start_example("By name").await;
    assert_eq!(user.tables("shop").await, "customers");
    assert_eq!(user.tables("crm_new").await, "accounts persons");
    assert_eq!(user.rows("crm_new.persons").await, ROWS);
}

async fn select_by_pattern(user: GuideUser<'_>) {
    user.create_tables("shop.customers shop.tmp_1 archive.log_2024 archive.log_old crm.people")
        .await;
    user.start_example("By pattern").await;
    assert_eq!(user.tables("shop").await, "customers");
    assert_eq!(user.tables("archive").await, "log_2024");
    assert_eq!(user.rows("crm_new.persons").await, ROWS);
}

async fn select_from_a_list(user: GuideUser<'_>) {
    user.create_tables("shop.customers shop.orders shop.scratch")
        .await;
    user.write_spec("shop", "databases: [shop]");
    assert!(user.follow(SELECT, "Preview", 0).await.contains("CREATE TABLE"));
    assert_eq!(user.tables("shop").await, "");
    user.write_file("edited.csv", &user.unused.take(SELECT, "From a list", "csv", 0));
    let edit = "grep scratch objects.csv\ncp edited.csv objects.csv";
    user.run(&with_edit(&user.commands(SELECT, "From a list", 0), edit))
        .await;
    user.run("omsnode project start shop --until monitoring").await;
    assert_eq!(user.tables("shop").await, "customers open_orders");
    let orders = user
        .query("SELECT amount FROM shop.open_orders ORDER BY id")
        .await;
    assert_eq!(orders, "10 30");
    assert_eq!(user.rows("shop.open_orders").await, "1,open,10 1000000,open,30");
}

async fn filter_rows(user: GuideUser<'_>) {
    user.create_tables("shop.customers shop.orders").await;
    user.start_example("Filter rows").await;
    assert_eq!(user.rows("shop.customers").await, ROWS);
    assert_eq!(user.rows("shop.orders").await, "1,open,10,a");
    user.at_source("UPDATE shop.orders SET state = IF(id = 1, 'paid', 'open')")
        .await;
    user.run("omsnode project wait shop").await;
    assert_eq!(user.rows("shop.orders").await, "2,open,20,b");
}

async fn map_columns(user: GuideUser<'_>) {
    user.create_tables("shop.orders").await;
    user.start_example("Select, rename and add columns").await;
    let first = user
        .query("SELECT *, amount, region FROM shop.orders WHERE id = 1")
        .await;
    assert_eq!(first, "1,open,10,eu,10,eu");
}

async fn filter_changes(user: GuideUser<'_>) {
    user.create_tables("shop.customers shop.events").await;
    user.start_example("Leave out inserts, updates or deletes").await;
    for table in ["shop.customers", "shop.events"] {
        user.at_source(&format!("DELETE FROM {table} WHERE id = 1")).await;
        user.at_source(&format!("UPDATE {table} SET n = 5")).await;
        user.at_source(&format!("INSERT INTO {table} VALUES (3, 3)"))
            .await;
    }
    user.run("omsnode project wait shop").await;
    assert_eq!(user.rows("shop.customers").await, "1,1 2,5 3,3");
    assert_eq!(user.rows("shop.events").await, "1,1 2,2 3,3");
}

async fn merge_tables(user: GuideUser<'_>) {
    user.create_tables("shop_a.order_01 shop_b.order_02").await;
    user.at_source("UPDATE shop_b.order_02 SET id = id + 2").await;
    user.start_example("Merge tables").await;
    assert_eq!(user.rows("`all`.orders").await, "1,1 2,2 3,1 4,2");
}

async fn verify_and_repair(user: GuideUser<'_>) {
    user.create_tables("shop.customers shop.orders").await;
    let load = user.unused.take(VERIFY, "Limit the load", "yaml", 0);
    user.start(&format!("databases: [shop]\n{load}")).await;
    user.follow(VERIFY, "Verify", 0).await;
    user.follow(VERIFY, "Verify single tables", 0).await;
    // Nothing writes, and further rounds would take seconds.
    user.run("omsnode project set shop verify.recheck_rounds=1").await;

    user.at_destination(DAMAGE).await;
    user.at_destination("UPDATE shop.customers SET id = 9 WHERE id = 2")
        .await;
    user.exits(&user.commands(VERIFY, "Verify", 1), 3).await;
    let result = user.follow(VERIFY, "Read the result", 0).await;
    for part in ["id = 2", "id = 9", "total: 10 -> 0"] {
        assert!(result.contains(part), "{part}: {result}");
    }
    let repairs = user.commands(VERIFY, "Repair", 0);
    let (all_tables, one_table) = repairs.split_once('\n').unwrap();
    user.confirm(all_tables).await;
    assert_eq!(user.rows("shop.customers").await, ROWS);
    assert_eq!(user.rows("shop.orders").await, ORDERS);
    user.at_destination(DAMAGE).await;
    user.confirm(one_table).await;
    assert_eq!(user.rows("shop.orders").await, ORDERS);
}

async fn repair_by_hand_and_skip(user: GuideUser<'_>) {
    user.create_tables("shop.orders").await;
    user.start("databases: [shop]\nverify: {recheck_rounds: 1}").await;
    user.run("omsnode project watch shop --until verified").await;
    user.at_destination(DAMAGE).await;
    user.exits(VERIFY_AGAIN, 3).await;
    let by_hand = user.commands(VERIFY, "Repair", 1);
    let (before_review, after_review) = by_hand.split_once('\n').unwrap();
    user.run(before_review).await;
    let fix = std::fs::read_to_string(user.directory.path().join("fix.sql")).unwrap();
    run(&user.scenario.destination, &fix.lines().collect::<Vec<_>>()).await;
    user.run(after_review).await;
    assert_eq!(user.rows("shop.orders").await, ORDERS);

    assert!(
        user.follow(VERIFY, "Verify on a schedule", 0)
            .await
            .contains("604800")
    );
    // A row that differs keeps the run going while it is re-checked.
    user.at_destination(DAMAGE).await;
    user.run("omsnode project set shop verify.recheck_rounds=20 verify.max_rows_per_second=1")
        .await;
    user.run("omsnode project verify shop").await;
    let skip = user.commands(VERIFY, "Skip a verification", 0);
    user.confirm(&skip).await;
    // The verification runs again on request: only a running one can be skipped.
    user.run("omsnode project verify shop").await;
    user.confirm(&skip).await;
}

async fn change_tables_and_settings(user: GuideUser<'_>) {
    user.create_tables("shop.audit_log shop.refunds shop.notes shop.invoices")
        .await;
    user.start("databases: [{name: shop, tables: [{name: audit_log}]}]")
        .await;
    user.follow(CHANGE, "Add tables", 0).await;
    assert_eq!(user.rows("shop.order_notes").await, ROWS);
    user.at_source("INSERT INTO shop.invoices VALUES (1000000, 3)")
        .await;
    user.follow(CHANGE, "Add tables", 1).await;
    assert_eq!(user.rows("shop.invoices").await, "1000000,3");
    user.confirm(&user.commands(CHANGE, "Remove tables", 0)).await;
    user.follow(CHANGE, "Change settings", 0).await;
    let spec = user.run("omsnode project export shop").await;
    assert!(
        spec.contains("max_rows_per_second: 20000") && !spec.contains("lanes"),
        "{spec}"
    );
    user.at_source("DELETE FROM shop.audit_log").await;
    user.at_source("DELETE FROM shop.refunds WHERE id = 1").await;
    user.run("omsnode project wait shop").await;
    assert_eq!(user.rows("shop.audit_log").await, ROWS);
    assert_eq!(user.rows("shop.refunds").await, "2,2");
}

async fn upgrade_and_reuse_projects(user: GuideUser<'_>) {
    user.create_tables("shop.customers crm.accounts archive.bills")
        .await;
    user.write_spec("shop", "databases: [shop]");
    user.run("omsnode project create -f shop.yaml").await;
    user.follow(CHANGE, "Change settings", 1).await;
    user.run("omsnode project start shop --until monitoring").await;
    user.follow(CHANGE, "Work on several projects", 0).await;

    user.at_source("DELETE FROM shop.customers WHERE id = 1").await;
    user.follow(UPGRADE, "Before you start", 0).await;
    assert_eq!(user.rows("shop.customers").await, "2,2");
    user.follow(UPGRADE, "Before you start", 1).await;
    assert!(user.follow(UPGRADE, "Afterwards", 0).await.contains("Features"));
    user.run("test -s before-upgrade.backup\ntest -s after-upgrade.backup")
        .await;

    user.confirm(&user.commands(CHANGE, "Copy a project", 0)).await;
    user.at_destination("DROP TABLE shop.customers").await;
    let edit = "sed -i 's/shop/crm/' crm.yaml";
    user.run(&with_edit(&user.commands(CHANGE, "Copy a project", 1), edit))
        .await;
    user.write_spec("billing", "databases: [archive]");
    user.confirm(&user.commands(CHANGE, "Reuse settings in a template", 0))
        .await;
    let spec = user.run("omsnode project export billing").await;
    assert!(spec.contains("max_rows_per_second: 20000"), "{spec}");
    user.run("omsnode project batch start shop-again crm billing")
        .await;
    for (project, table, rows) in [
        ("shop-again", "shop.customers", "2,2"),
        ("crm", "crm.accounts", ROWS),
        ("billing", "archive.bills", ROWS),
    ] {
        user.run(&format!("omsnode project watch {project} --until monitoring"))
            .await;
        assert_eq!(user.rows(table).await, rows);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_task_guides_work_as_written() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let unused = UnusedBlocks::of(&[SELECT, VERIFY, CHANGE, UPGRADE]);
    for heading in NOT_RUNNABLE {
        assert!(unused.take(UPGRADE, heading, "sh", 0).contains("systemctl"));
    }
    let user = |number: u32| GuideUser {
        scenario: &scenario,
        unused: &unused,
        number,
        directory: tempfile::tempdir().unwrap(),
    };
    tokio::join!(
        Box::pin(select_by_name(user(0))),
        Box::pin(select_by_pattern(user(1))),
        Box::pin(select_from_a_list(user(2))),
        Box::pin(filter_rows(user(3))),
        Box::pin(map_columns(user(4))),
        Box::pin(filter_changes(user(5))),
        Box::pin(merge_tables(user(6))),
        Box::pin(verify_and_repair(user(7))),
        Box::pin(change_tables_and_settings(user(8))),
        Box::pin(upgrade_and_reuse_projects(user(9))),
        Box::pin(repair_by_hand_and_skip(user(10))),
    );
    let unused = unused.0.lock().unwrap();
    assert!(
        unused.is_empty(),
        "neither run nor listed as not runnable: {unused:#?}"
    );
}
