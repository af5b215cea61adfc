//! Tests the command line's output when a project stops or cannot be created.

use std::process::Command;

use oms_testbed::{OmsNode, Scenario, ServerKind};

use crate::wording::{ARE_EQUAL, DID_YOU_MEAN, NO_NODE_ANSWERS, TABLE_NOT_FOUND, all_equal};

/// The exit code of a command, and all that it wrote.
pub(crate) fn omsnode(scenario: &Scenario, words: &str) -> (i32, String) {
    let mut command = Command::new(OmsNode::binary().unwrap());
    command
        .args(["--server", scenario.node.advertised()])
        .args(words.split(' '));
    let output = command.output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), said)
}

pub(crate) async fn scenario() -> Scenario {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let statements = [
        "CREATE DATABASE d",
        "CREATE TABLE d.orders (id INT PRIMARY KEY, state VARCHAR(9))",
        "INSERT INTO d.orders VALUES (1, 'open'), (2, 'opened'), (3, 'closed')",
    ];
    scenario
        .source
        .client()
        .await
        .unwrap()
        .run_all(&statements)
        .await
        .unwrap();
    scenario
}

/// Runs `project create` for a spec that has the scenario's ends and these lines.
pub(crate) fn create(scenario: &Scenario, lines: &str, options: &str) -> (i32, String) {
    let ends = scenario.spec(&[]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = format!(
        "name: p\nsource: {}\ndestination: {}\n{lines}",
        ends.source, ends.destination
    );
    std::fs::write(&file, text).unwrap();
    omsnode(
        scenario,
        &format!("project create -f {}{options}", file.path().display()),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn resuming_reports_the_failure_and_no_earlier_success() {
    let scenario = scenario().await;
    let (code, said) = create(&scenario, "databases: [d]", " --start --until verified");
    assert_eq!(code, 0, "{said}");
    assert_eq!(omsnode(&scenario, "project watch p --timeout 300ms").0, 4);

    let mut destination = scenario.destination.client().await.unwrap();
    destination
        .query_drop("DELETE FROM d.orders WHERE id = 1")
        .await
        .unwrap();
    let mut source = scenario.source.client().await.unwrap();
    let changes = [
        "UPDATE d.orders SET state = 'paid' WHERE id = 1",
        "INSERT INTO d.orders VALUES (4, 'new')",
    ];
    source.run_all(&changes).await.unwrap();
    for command in [
        "watch p",
        "wait p",
        "resume p --until verified",
        "resume p --until monitoring",
        "logs p",
    ] {
        let (code, said) = omsnode(&scenario, &format!("project {command}"));
        assert_eq!(code, i32::from(command != "logs p"), "{command}: {said}");
        assert!(
            said.contains("OMS-APPLY-") && !said.contains(ARE_EQUAL),
            "{command}: {said}"
        );
    }
    let (code, said) = omsnode(&scenario, "component show p.incr-sync");
    assert!(code == 0 && said.contains("OMS-APPLY-"), "{said}");

    destination
        .query_drop("INSERT INTO d.orders VALUES (1, 'open')")
        .await
        .unwrap();
    let (code, said) = omsnode(&scenario, "project resume p --until verified");
    assert!(
        code == 0 && said.contains(&all_equal("4 rows", "1 table")),
        "{said}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_written_false_counts_and_like_filters() {
    let scenario = scenario().await;
    let lines = "steps: {verification: false}\nincremental: {dml: {delete: false}}\n\
                 databases: [{name: d, tables: [{name: orders, filter: state LIKE 'open%'}]}]";
    let (code, said) = create(&scenario, lines, " --start --until monitoring");
    assert_eq!(code, 0, "{said}");
    let changes = [
        "DELETE FROM d.orders WHERE id = 1",
        "INSERT INTO d.orders VALUES (4, 'opening'), (5, 'reopen')",
    ];
    scenario
        .source
        .client()
        .await
        .unwrap()
        .run_all(&changes)
        .await
        .unwrap();
    assert_eq!(omsnode(&scenario, "project wait p").0, 0);
    let mut destination = scenario.destination.client().await.unwrap();
    let ids = destination
        .query_one("SELECT GROUP_CONCAT(id ORDER BY id) FROM d.orders")
        .await;
    assert_eq!(ids.unwrap().as_deref(), Some("1,2,4"));
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_arrive_whatever_their_number_and_say_what_was_meant() {
    let scenario = scenario().await;
    let (_, said) = create(&scenario, "databases: [{name: d, tables: [order]}]", "");
    assert!(
        said.contains(&format!(
            "`d`.`order` ({DID_YOU_MEAN} `orders`?) {TABLE_NOT_FOUND}"
        )),
        "{said}"
    );
    let source = scenario.spec(&[]).source;
    let (_, said) = omsnode(&scenario, &format!("datasource show {source}x"));
    assert!(said.contains(&format!("{DID_YOU_MEAN} `{source}`?")), "{said}");

    for (table, code) in [
        ("{name: missing_N}", "OMS-SRC-0011"),
        ("{name: t_N, filter: 'a ='}", "OMS-API-"),
    ] {
        let tables: Vec<String> = (0..700).map(|i| table.replace('N', &i.to_string())).collect();
        let (_, said) = create(
            &scenario,
            &format!("databases: [{{name: d, tables: [{}]}}]", tables.join(", ")),
            "",
        );
        assert!(
            said.contains(code) && !said.contains(NO_NODE_ANSWERS) && said.len() < 4_000,
            "{said}"
        );
    }
}
