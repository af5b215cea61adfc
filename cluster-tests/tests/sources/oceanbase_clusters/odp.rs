//! Tests migrations into a tenant behind an ODP with its default settings.

use oms_proto::v1::{DdlSynchronization, IncrementalOptions, StepKind, StepState};
use oms_testbed::{Scenario, ServerKind, ServerOptions};

use super::{
    proxy::{Proxy, Rewrites},
    shell, verified,
};
use crate::operations::{sql, until};

/// Starts the servers, and registers the destination behind a proxy.
async fn behind_odp(rewrites: Rewrites) -> (Scenario, Proxy) {
    let source = ServerOptions::source().gtid(true);
    let scenario = Scenario::start_with(
        ServerKind::MariaDb,
        source,
        ServerKind::SeekDb,
        ServerOptions::destination().rpc_service(false),
    );
    let scenario = Box::pin(scenario).await.unwrap();
    for server in [&scenario.source, &scenario.destination] {
        sql(server, &["GRANT ALL ON *.* TO 'oms'@'%'"]).await;
    }

    let proxy = Proxy::before(&scenario.destination, rewrites, None).await;
    let update = format!("datasource update dst --port {}", proxy.port);
    shell(&scenario.node, &scenario.destination).ok(&update);
    (scenario, proxy)
}

async fn until_equal(scenario: &Scenario, table: &str) {
    let query = format!("SELECT * FROM shop.{table} ORDER BY id");
    let mut source = scenario.source.client().await.unwrap();
    let mut destination = scenario.destination.client().await.unwrap();

    until("equal rows", async || {
        let rows = source.query_strings(&query).await.unwrap();
        (rows == destination.query_strings(&query).await.unwrap()).then_some(())
    })
    .await;
}

async fn definitions(scenario: &Scenario) -> Vec<Vec<Vec<String>>> {
    let mut all = Vec::new();
    for server in [&scenario.source, &scenario.destination] {
        let mut client = server.client().await.unwrap();
        all.push(
            client
                .query_strings("SHOW CREATE TABLE shop.orders")
                .await
                .unwrap(),
        );
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_partitioned_at_the_destination_moves_there_and_back_long() {
    const SHORT_IDLE_LIMIT: &str = ", wait_timeout = ";
    let (scenario, proxy) = behind_odp(&[(SHORT_IDLE_LIMIT, SHORT_IDLE_LIMIT)]).await;
    let Scenario {
        source,
        destination,
        node,
        project,
        ..
    } = &scenario;

    let create = format!("datasource create odp oceanbase://oms@127.0.0.1:{}", proxy.port);
    let shell = shell(node, destination);
    shell.refused(&format!("{create} --capture binlog"), "--capture polling");
    shell.ok(&create);
    assert!(shell.ok("datasource show odp").contains("polling"));

    let plain = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.orders (id BIGINT PRIMARY KEY, deal INT NOT NULL, v INT)",
        "INSERT INTO shop.orders SELECT seq, seq % 7, 0 FROM shop.seq_1_to_50",
    ];
    let partitioned = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.orders (id BIGINT NOT NULL, deal INT NOT NULL, v INT, PRIMARY KEY (id, deal), \
         UNIQUE KEY own (id) GLOBAL) PARTITION BY HASH (deal) PARTITIONS 4",
    ];
    sql(source, &plain).await;
    sql(destination, &partitioned).await;
    let defined = definitions(&scenario).await;

    let mut spec = scenario.spec(&["shop"]);
    spec.incremental = Some(IncrementalOptions {
        ddl: DdlSynchronization::Follow as i32,
        ..Default::default()
    });
    scenario.launch(spec).await.unwrap();
    let stopped = project.wait_step(node, StepKind::StructTransfer, &[StepState::Failed]);
    stopped.await.unwrap();
    shell.ok(&format!("project object skip {} --all", project.name));
    shell.run(&format!("project resume {}", project.name));
    verified(project, node).await;

    // Rows move to later and to earlier partitions, and two exchange their ids.
    let changes = [
        "UPDATE shop.orders SET deal = 6 - deal, v = v + 1 WHERE id <= 20",
        "UPDATE shop.orders SET v = v + 1 WHERE id > 15",
        "UPDATE shop.orders SET id = -id WHERE id IN (30, 31)",
        "UPDATE shop.orders SET id = 61 + id WHERE id < 0",
        "DELETE FROM shop.orders WHERE id > 40 ORDER BY id LIMIT 2",
    ];
    let reverse = format!("{} (reverse)", project.name);
    for (writer, name) in [(source, &project.name), (destination, &reverse)] {
        sql(writer, &changes).await;
        until_equal(&scenario, "orders").await;

        let start = [
            "project",
            "switchover",
            "start",
            name,
            "--traffic-command",
            "/bin/true",
        ];
        node.client(&[&start[..], &["--timeout", "200s"]].concat())
            .unwrap();
    }
    sql(source, &changes).await;
    until_equal(&scenario, "orders").await;

    assert_eq!(scenario.assert_equal("shop", &["orders"]).await.unwrap(), 44);
    assert_eq!(definitions(&scenario).await, defined, "no index is added");
    assert!(
        !proxy.has_rewritten(SHORT_IDLE_LIMIT),
        "pings do not reach the server"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_does_without_the_functions_and_views_that_only_seekdb_is_asked_for() {
    const LACKING: Rewrites = &[
        ("GET_LOCK(", "no_such_function("),
        ("CURRENT_ROLE(", "no_such_function("),
        ("SHA2(", "no_such_function("),
        ("INT INVISIBLE", "INT NO SUCH ATTRIBUTE"),
        (".V$OB_PROCESSLIST", ".no_such_view"),
        // A cluster lists its sessions in the global view, which seekdb lacks.
        (
            "time FROM oceanbase.GV$OB_PROCESSLIST",
            "time FROM oceanbase.V$OB_PROCESSLIST",
        ),
    ];
    let (scenario, proxy) = behind_odp(LACKING).await;
    let Scenario {
        source,
        destination,
        node,
        project,
        ..
    } = &scenario;
    let shop = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.items (id INT PRIMARY KEY, n INT, note INT INVISIBLE)",
        "CREATE TRIGGER shop.doubled BEFORE INSERT ON shop.items FOR EACH ROW SET NEW.n = NEW.n * 2",
        "INSERT INTO shop.items (id, n, note) VALUES (1, 1, 7)",
    ];
    sql(source, &shop).await;
    scenario.launch(scenario.spec(&["shop"])).await.unwrap();
    verified(project, node).await;

    let mut client = destination.client().await.unwrap();
    assert_eq!(
        client.query_strings("SELECT * FROM shop.items").await.unwrap(),
        [["1", "2", "7"]]
    );

    // Without checksums, verification reads the rows.
    sql(destination, &["UPDATE shop.items SET note = 8"]).await;
    assert!(!project.verify(node).await.unwrap().consistent);
    sql(destination, &["UPDATE shop.items SET note = 7"]).await;

    let reverse = format!("{} (reverse)", project.name);
    for (id, name, writer) in [(2, &project.name, destination), (3, &reverse, source)] {
        let start = [
            "project",
            "switchover",
            "start",
            name,
            "--traffic-command",
            "/bin/true",
            "--accept-session",
            "root",
            "--timeout",
            "200s",
        ];
        node.client(&start).unwrap();
        sql(
            writer,
            &[&format!("INSERT INTO shop.items (id, n) VALUES ({id}, 5)")],
        )
        .await;
    }

    until("both rows with their trigger's value", async || {
        let doubled = client
            .query_count("SELECT COUNT(*) FROM shop.items WHERE n = 10")
            .await;
        (doubled.unwrap() == 2).then_some(())
    })
    .await;
    for (text, _) in LACKING {
        assert!(proxy.has_rewritten(text), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_optional_form_is_refused_once() {
    const REFUSED: Rewrites = &[
        ("(VALUES ROW(", "(NO SUCH LIST("),
        ("omsnode_rows JOIN", "omsnode_rows NO SUCH KEYWORD"),
        ("/*+ ORDERED USE_NL(`t2`) ", "NO SUCH KEYWORD /*+ "),
    ];
    let (scenario, proxy) = behind_odp(REFUSED).await;
    let Scenario {
        source,
        node,
        project,
        ..
    } = &scenario;

    let mut tables = vec![
        "CREATE DATABASE shop".to_owned(),
        "USE shop".to_owned(),
        "CREATE TABLE t0 (id INT PRIMARY KEY, v INT) SELECT seq id, 0 v FROM seq_1_to_20".to_owned(),
    ];
    for n in 1..5 {
        let parent = n - 1;
        tables.push(format!(
            "CREATE TABLE t{n} (id INT PRIMARY KEY, v INT, FOREIGN KEY (id) REFERENCES t{parent} (id) ON DELETE CASCADE)"
        ));
        tables.push(format!("INSERT INTO t{n} SELECT * FROM t0"));
    }
    let mut client = source.client().await.unwrap();
    client.run_all(&tables).await.unwrap();
    scenario.launch(scenario.spec(&["shop"])).await.unwrap();
    verified(project, node).await;

    for turn in 1..=2 {
        let update = "UPDATE t0 JOIN t1 USING (id) JOIN t2 USING (id) JOIN t3 USING (id) JOIN t4 USING (id) \
            SET t0.v = RAND() * 1e9, t1.v = RAND() * 1e9, t2.v = RAND() * 1e9, t3.v = RAND() * 1e9, t4.v = RAND() * 1e9";
        for change in [update, &format!("DELETE FROM t0 WHERE id = {turn}")] {
            client.query_drop(change).await.unwrap();
            project.wait_caught_up(node).await.unwrap();
        }

        // The joins of three tables show that the server has none.
        let counts = Vec::from_iter(REFUSED.iter().map(|(text, _)| proxy.rewrite_count(text)));
        assert_eq!(counts, [1, 3, 1], "turn {turn}");
    }
    let tables = ["t0", "t1", "t2", "t3", "t4"];
    assert_eq!(scenario.assert_equal("shop", &tables).await.unwrap(), 90);
}
