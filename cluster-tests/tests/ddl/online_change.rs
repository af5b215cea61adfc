//! Tests online schema change tools at the source: their shadow tables do not reach the destination, and no change of
//! the application is lost.

use std::time::Duration;

use oms_proto::v1::{DdlSynchronization, IncrementalOptions, StepKind, StepState};
use oms_testbed::{Bank, BankOptions, Client, Scenario, ServerKind, ServerOptions};

/// A project that follows a bank whose money moves.
async fn banking(source: ServerKind) -> (Scenario, Bank) {
    // `performance_schema` shows who waits for which lock.
    let from = ServerOptions::source().gtid(true).set("performance_schema", "ON");
    let to = ServerOptions::destination();
    let scenario = Scenario::start_with(source, from, ServerKind::SeekDb, to)
        .await
        .unwrap();
    let options = BankOptions {
        accounts: 1_000,
        rate: 200,
        ..BankOptions::default()
    };
    Bank::prepare(&scenario.source, &options).await.unwrap();
    let bank = Bank::start(&scenario.source, &options).await.unwrap();
    let mut spec = scenario.spec(&["bank"]);
    spec.incremental = Some(IncrementalOptions {
        ddl: DdlSynchronization::Follow as i32,
        rebuild: oms_proto::v1::RebuildPolicy::Ask as i32,
        ..Default::default()
    });
    scenario.launch(spec).await.unwrap();
    let follows = [StepState::Monitoring];
    let (project, step) = (&scenario.project, StepKind::IncrTransfer);
    project.wait_step(&scenario.node, step, &follows).await.unwrap();
    (scenario, bank)
}

/// `accounts` has the column `added` and the key `added_index` at the destination, and every transfer arrived.
async fn assert_changed(scenario: &Scenario, bank: Bank) {
    let total = bank.stop().await.unwrap();
    let arrived = scenario.project.wait_caught_up(&scenario.node);
    if !matches!(
        tokio::time::timeout(Duration::from_secs(120), arrived).await,
        Ok(Ok(()))
    ) {
        let project = scenario.project.get(&scenario.node).await.unwrap();
        panic!("not caught up: {:?}\n{}", project.error, scenario.node.log());
    }
    for end in [&scenario.source, &scenario.destination] {
        let mut client = end.client().await.unwrap();
        let judged = Bank::check_invariants(&mut client, "bank", Some(total)).await;
        judged.unwrap_or_else(|e| panic!("{}: {e}", end.kind()));
    }
    scenario.assert_equal("bank", &Bank::TABLES).await.unwrap();
    let mut to = scenario.destination.client().await.unwrap();
    let there = "SELECT table_name FROM information_schema.tables WHERE table_schema = 'bank' ORDER BY 1";
    let there: Vec<String> = to
        .query_strings(there)
        .await
        .unwrap()
        .into_iter()
        .flatten()
        .collect();
    assert_eq!(there, ["accounts", "entries"]);
    let added = "SELECT COUNT(DISTINCT index_name) FROM information_schema.statistics WHERE table_schema = 'bank' AND \
                 index_name = 'added_index'";
    assert_eq!(to.query_count(added).await.unwrap(), 1);
    let columns = "SELECT COUNT(*) FROM bank.accounts WHERE added = 5";
    assert_eq!(to.query_count(columns).await.unwrap(), 1_000);
    let result = scenario.project.verify(&scenario.node).await.unwrap();
    assert!(result.consistent, "{result:?}");
}

/// pt-online-schema-change on a table that is written to.
#[tokio::test(flavor = "multi_thread")]
async fn pt_online_schema_change_long() {
    let (scenario, bank) = banking(ServerKind::MariaDb).await;
    let server = &scenario.source;
    let dsn = format!(
        "h={},P={},u={},p={},D=bank,t=accounts",
        server.host(),
        server.port(),
        server.user(),
        server.password()
    );
    for alter in [
        "ADD INDEX added_index (balance)",
        "ADD COLUMN added INT DEFAULT 5",
    ] {
        let output = tokio::process::Command::new("pt-online-schema-change")
            .args([
                "--execute",
                "--no-version-check",
                "--recursion-method=none",
                "--chunk-size=50",
            ])
            .args(["--alter", alter])
            .arg(&dsn)
            .output()
            .await
            .unwrap();
        let printed =
            String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{printed}");
        bank.wait_for_commits(50).await;
    }
    assert_changed(&scenario, bank).await;
}

async fn run(client: &mut Client, statement: &str) {
    let done = client.query_drop(statement).await;
    done.unwrap_or_else(|e| panic!("{statement}\n{e}"));
}

async fn renaming_waits_for(client: &mut Client, table: &str) {
    let query = format!(
        "SELECT COUNT(*) FROM performance_schema.metadata_locks WHERE object_name = '{table}' AND lock_type = 'EXCLUSIVE' \
         AND lock_status = 'PENDING'"
    );
    while client.query_count(&query).await.unwrap() == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Everything that gh-ost sends to a server, in its order and its words, on a table that is written to. gh-ost itself
/// reads changes from the log and writes them to its table; here the rows are written once more under its last lock.
#[tokio::test(flavor = "multi_thread")]
async fn the_statements_of_gh_ost_long() {
    let (scenario, bank) = banking(ServerKind::Mysql97).await;
    let mut tool = scenario.source.client().await.unwrap();
    for statement in [
        "drop /* gh-ost */ table if exists `bank`.`_accounts_gho`",
        "drop /* gh-ost */ table if exists `bank`.`_accounts_del`",
        "drop /* gh-ost */ table if exists `bank`.`_accounts_ghc`",
        "create /* gh-ost */ table `bank`.`_accounts_ghc` (id bigint auto_increment, last_update timestamp not null \
         DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP, hint varchar(64) charset ascii not null, value \
         varchar(4096) charset ascii not null, primary key(id), unique key hint_uidx(hint)) auto_increment=256",
        "create /* gh-ost */ table `bank`.`_accounts_gho` like `bank`.`accounts`",
        "alter /* gh-ost */ table `bank`.`_accounts_gho` ADD COLUMN added INT DEFAULT 5, ADD INDEX added_index (balance)",
        "insert /* gh-ost */ into `bank`.`_accounts_ghc` (id, hint, value) values (NULLIF(2, 0), 'state', \
         'GhostTableMigrated') on duplicate key update last_update=NOW(), value=VALUES(value)",
    ] {
        run(&mut tool, statement).await;
    }
    for chunk in 0..10 {
        let (first, last) = (chunk * 100, chunk * 100 + 99);
        let copy = format!(
            "insert /* gh-ost `bank`.`accounts` */ ignore into `bank`.`_accounts_gho` (`id`, `balance`) (select `id`, \
             `balance` from `bank`.`accounts` force index (`PRIMARY`) where (((`id` > {first}) or ((`id` = {first}))) and \
             ((`id` < {last}) or ((`id` = {last})))) lock in share mode)"
        );
        run(&mut tool, &copy).await;
        bank.wait_for_commits(10).await;
    }
    let sentry = "create /* gh-ost */ table `bank`.`_accounts_del` (id int auto_increment primary key) engine=InnoDB \
                  comment='ghost-cut-over-sentry'";
    run(&mut tool, sentry).await;
    let mut locker = scenario.source.client().await.unwrap();
    let lock = "lock /* gh-ost */ tables `bank`.`accounts` write, `bank`.`_accounts_del` write";
    run(&mut locker, lock).await;
    // What changed since the chunks were copied.
    let rows = locker
        .query_strings("SELECT id, balance FROM `bank`.`accounts`")
        .await
        .unwrap();
    let rows: Vec<String> = rows.iter().map(|row| format!("({})", row.join(", "))).collect();
    let changes = format!(
        "replace /* gh-ost `bank`.`_accounts_gho` */ into `bank`.`_accounts_gho` (`id`, `balance`) values {}",
        rows.join(", ")
    );
    run(&mut tool, &changes).await;
    let mut renamer = scenario.source.client().await.unwrap();
    let renaming = tokio::spawn(async move {
        let swap = "rename /* gh-ost */ table `bank`.`accounts` to `bank`.`_accounts_del`, `bank`.`_accounts_gho` to \
                    `bank`.`accounts`";
        run(&mut renamer, swap).await;
    });
    renaming_waits_for(&mut tool, "_accounts_del").await;
    run(
        &mut locker,
        "drop /* gh-ost */ table if exists `bank`.`_accounts_del`",
    )
    .await;
    // Else a transfer could be in front of it, and be lost at the source.
    renaming_waits_for(&mut tool, "accounts").await;
    run(&mut locker, "unlock tables").await;
    renaming.await.unwrap();
    bank.wait_for_commits(50).await;
    run(
        &mut tool,
        "drop /* gh-ost */ table if exists `bank`.`_accounts_ghc`",
    )
    .await;
    run(
        &mut tool,
        "drop /* gh-ost */ table if exists `bank`.`_accounts_del`",
    )
    .await;
    assert_changed(&scenario, bank).await;
}
