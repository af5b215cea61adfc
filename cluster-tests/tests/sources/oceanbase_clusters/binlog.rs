//! Tests projects that read OceanBase's Binlog Service.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use oms_proto::v1::{
    DdlSynchronization, DmlSelection, IncrementalOptions, ListComponentsRequest, PrecheckOptions,
    PrecheckStatus, ProjectSpec, ProjectState, Side, StepKind, StepState, Steps, SwitchStepState,
    SwitchoverState, TableSelection,
};
use oms_testbed::{
    Client, Deployment, DeploymentOptions, LinkEnd, OmsNode, ProjectClient, Scenario, Server, ServerKind,
    ServerOptions,
};
use tokio::{sync::oneshot, task::JoinHandle};

use super::{
    assert_item, prechecked,
    profile::{SERVICE_2_BEHIND_ODP_421, SERVICE_4_BEHIND_ODP_431, ServiceProfile},
    project,
    proxy::Proxy,
    service::BinlogServiceStandIn,
    shell, verified,
};
use crate::{
    operations::{sql, until},
    wording::{BINLOG_SERVICE_HAS, SETTING_UNSUPPORTED},
};

const MARKERS: &str = "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON omsnode_meta.* TO oms";
pub(super) const TABLES: [&str; 2] = ["items", "keyless"];
const SHOP: [&str; 5] = [
    "CREATE DATABASE shop DEFAULT CHARSET utf8mb4",
    "CREATE TABLE shop.items (id INT PRIMARY KEY, n BIGINT NOT NULL, note VARCHAR(100), price DECIMAL(10,2), at DATETIME(3))",
    "CREATE TABLE shop.keyless (n INT, note VARCHAR(20))",
    "INSERT INTO shop.items VALUES (1, 0, 'ä😀', 1.50, '2020-02-03 04:05:06.789'), (2, 0, NULL, NULL, NULL)",
    "INSERT INTO shop.keyless VALUES (0, 'same'), (0, 'same')",
];

/// ODP with a service in front of a tenant that has the shop.
async fn with_service(tenant: &Server) -> (Proxy, Client) {
    with_release(tenant, SERVICE_2_BEHIND_ODP_421).await
}

pub(super) async fn with_release(tenant: &Server, profile: ServiceProfile) -> (Proxy, Client) {
    let proxy = Proxy::before(tenant, &[], Some(BinlogServiceStandIn::start(profile).await)).await;
    let mut application = proxy.client(tenant).await;
    // The stand-in's log has the clock's times, and the SCN is ahead of the clock after a restart.
    until("the clock to reach the SCN", async || {
        let scn = application.query_count("SELECT current_scn()").await.unwrap();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        (u128::from(scn) <= now.as_nanos()).then_some(())
    })
    .await;
    application.run_all(&SHOP).await.unwrap();
    (proxy, application)
}

/// Moves a data source to the proxy, and lets it read the service.
pub(super) async fn read_service(node: &OmsNode, name: &str, tenant: &Server, port: u16) {
    sql(tenant, &[MARKERS]).await;
    shell(node, tenant).ok(&format!(
        "datasource update {name} --port {port} --capture binlog"
    ));
}

/// An application that writes all the time.
struct BackgroundWriter(oneshot::Sender<()>, JoinHandle<()>);

impl BackgroundWriter {
    fn start(mut client: Client, first: u32) -> Self {
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let mut n = first;
            while stopped.try_recv().is_err() {
                n += 1;
                let statements = [
                    "BEGIN".to_owned(),
                    format!("INSERT INTO shop.items VALUES ({n}, {n}, 'row {n}', {n} / 4, '2021-01-01')"),
                    format!("DELETE FROM shop.items WHERE id = {n} - 5 AND id > 2 AND id % 3 = 0"),
                    format!("UPDATE shop.items SET n = n + 1 WHERE id = {n} - 1"),
                    "COMMIT".to_owned(),
                    format!("INSERT INTO shop.keyless VALUES ({n} DIV 2, 'again')"),
                ];
                client.run_all(&statements).await.unwrap();
                tokio::time::sleep(Duration::from_millis(40)).await;
            }
        });
        Self(stop, task)
    }

    async fn stop(self) {
        let _ = self.0.send(());
        self.1.await.unwrap();
    }
}

pub(super) fn without_verification() -> Option<Steps> {
    Some(Steps {
        schema: true,
        full: true,
        incremental: true,
        verification: false,
    })
}

pub(super) async fn follows(project: &ProjectClient, node: &OmsNode) {
    let following = project.wait_step(node, StepKind::IncrTransfer, &[StepState::Monitoring]);
    following.await.unwrap();
}

async fn lag_ms(node: &OmsNode) -> Option<u64> {
    let mut components = node.components().await.ok()?;
    let listed = components.list_components(ListComponentsRequest::default()).await;
    let mut listed = listed.ok()?.into_inner().components.into_iter();
    listed.find(|c| c.kind == "incr-sync")?.progress?.lag_ms
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_ddl_arrive_through_a_service_that_lags_and_leaves() {
    Box::pin(rows_and_ddl_arrive(SERVICE_2_BEHIND_ODP_421)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_ddl_arrive_through_service_4_long() {
    Box::pin(rows_and_ddl_arrive(SERVICE_4_BEHIND_ODP_431)).await;
}

async fn rows_and_ddl_arrive(profile: ServiceProfile) {
    let scenario = Scenario::start(ServerKind::SeekDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let Scenario {
        source,
        destination,
        node,
        project,
        ..
    } = &scenario;
    let (proxy, mut application) = with_release(source, profile).await;
    read_service(node, "src", source, proxy.port).await;
    let writer = BackgroundWriter::start(proxy.client(source).await, 10);
    let mut spec = scenario.spec(&["shop"]);
    spec.incremental = Some(IncrementalOptions {
        ddl: DdlSynchronization::Follow as i32,
        ..Default::default()
    });
    spec.steps = without_verification();
    scenario.launch(spec).await.unwrap();
    follows(project, node).await;

    let mut log = proxy.service().server.client().await.unwrap();
    log.query_drop("FLUSH LOGS").await.unwrap();
    let in_its_dialect = [
        "CREATE TABLE shop.added (id INT PRIMARY KEY, v VARCHAR(10)) /*OB BLOCK_SIZE = 16384 PCTFREE = 0 OB*/",
        "CREATE INDEX v ON shop.added (v) /*OB GLOBAL OB*/",
        "INSERT INTO shop.added VALUES (1, 'a')",
        "ALTER TABLE shop.added ADD COLUMN w INT NOT NULL DEFAULT 7",
        "INSERT INTO shop.added VALUES (2, 'b', 8)",
    ];
    let statements = in_its_dialect.map(|text| match text.split_once("/*OB") {
        Some((convertible, _)) if profile.drops_unconvertible_ddl => convertible,
        _ => text,
    });
    application.run_all(&statements).await.unwrap();
    project.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &["added"]).await.unwrap(), 2);
    let index =
        "SELECT COUNT(*) FROM information_schema.statistics WHERE table_name = 'added' AND index_name = 'v'";
    assert_eq!(
        destination
            .client()
            .await
            .unwrap()
            .query_count(index)
            .await
            .unwrap(),
        1
    );

    proxy.set_service_away(true);
    until("the error", async || {
        node.log().contains("OMS-SRC-0034").then_some(())
    })
    .await;
    proxy.set_service_away(false);
    writer.stop().await;
    project.wait_caught_up(node).await.unwrap();

    // A service that has nothing to send is not taken for a tenant at rest.
    proxy.service().stall(true);
    application.query_drop("DELETE FROM shop.added").await.unwrap();
    let waited = tokio::time::timeout(Duration::from_secs(3), project.wait_caught_up(node)).await;
    assert!(waited.is_err(), "{waited:?}");
    until("the lag", async || lag_ms(node).await.filter(|lag| *lag > 5_000)).await;
    proxy.service().stall(false);
    project.wait_caught_up(node).await.unwrap();
    assert!(
        scenario
            .assert_equal("shop", &["items", "keyless", "added"])
            .await
            .unwrap()
            > 20
    );

    // The destination now is a backup as of this position.
    let name = &project.name;
    for command in ["pause", "release --watch --yes", "delete --yes"] {
        shell(node, source).ok(&format!("project {command} {name}"));
    }
    let at = log.query_strings("SHOW MASTER STATUS").await.unwrap().remove(0);
    application
        .query_drop("INSERT INTO shop.keyless VALUES (1, 'after')")
        .await
        .unwrap();
    let spec = ProjectSpec {
        steps: Some(Steps {
            incremental: true,
            ..Steps::default()
        }),
        start_position: format!("{}:{}", at[0], at[1]),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    follows(project, node).await;
    project.wait_caught_up(node).await.unwrap();
    scenario.assert_equal("shop", &TABLES).await.unwrap();

    // A change from before the start time is left out, and one from after it arrives.
    for command in ["pause", "release --watch --yes", "delete --yes"] {
        shell(node, source).ok(&format!("project {command} {name}"));
    }
    let early = "INSERT INTO shop.added (id) VALUES (901)";
    application.run_all(&[early, "DO SLEEP(2)"]).await.unwrap();
    let start_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    application
        .query_drop("INSERT INTO shop.added (id) VALUES (902)")
        .await
        .unwrap();
    let spec = ProjectSpec {
        steps: Some(Steps {
            incremental: true,
            ..Steps::default()
        }),
        incremental: Some(IncrementalOptions {
            start_at: i64::try_from(start_ms).unwrap(),
            ..IncrementalOptions::default()
        }),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    follows(project, node).await;
    project.wait_caught_up(node).await.unwrap();
    let mut destination = scenario.destination.client().await.unwrap();
    let arrived = destination.query_strings("SELECT id FROM shop.added").await;
    assert_eq!(arrived.unwrap(), [["902"]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_log_stops_the_project_until_it_is_copied_again_long() {
    let scenario = Scenario::start(ServerKind::SeekDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let Scenario {
        source,
        node,
        project,
        ..
    } = &scenario;
    let (proxy, mut application) = with_service(source).await;
    read_service(node, "src", source, proxy.port).await;
    let spec = ProjectSpec {
        steps: without_verification(),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    follows(project, node).await;
    let mut log = proxy.service().server.client().await.unwrap();

    let uuid = log.query_one("SELECT @@server_uuid").await.unwrap().unwrap();
    let other_number = [
        &format!("SET gtid_next = '{uuid}:900000'"),
        "BEGIN",
        "COMMIT",
        "SET gtid_next = AUTOMATIC",
    ];
    log.run_all(&other_number).await.unwrap();
    let (code, message) = project.wait_failed(node).await.unwrap();
    assert!(
        code == "OMS-SRC-0014" && message.contains(":900000"),
        "{code} {message}"
    );
    application
        .query_drop("UPDATE shop.items SET n = 5")
        .await
        .unwrap();
    log.query_drop("FLUSH LOGS").await.unwrap();
    shell(node, source).ok("project recopy test --all");
    follows(project, node).await;
    project.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), 4);

    proxy.set_service_away(true);
    log.query_drop("RESET MASTER").await.unwrap();
    proxy.set_service_away(false);
    let (code, message) = project.wait_failed(node).await.unwrap();
    assert!(
        code == "OMS-SRC-0008" && message.contains(&format!("{BINLOG_SERVICE_HAS} only")),
        "{code} {message}"
    );

    // The new log comes to have the position's file.
    log.run_all(&["FLUSH LOGS"; 8]).await.unwrap();
    project.resume(node).await.unwrap().unwrap();
    crate::sources::source_rewound::assert_diverged(project, node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_way_to_capture_is_probed_once_and_stays_long() {
    let scenario = Scenario::start(ServerKind::SeekDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let Scenario {
        source,
        destination,
        node,
        ..
    } = &scenario;
    let (proxy, mut application) = with_service(source).await;
    let (shell, port) = (shell(node, source), proxy.port);
    let capture =
        |name: &str| shell.json(&format!("datasource show {name}"))["connection"]["capture"].clone();
    assert_eq!(capture("src"), "redo");
    shell.refused("datasource update src --capture binlog", "OMS-SRC-0033");
    shell.refused(
        "datasource update dst --capture binlog",
        &format!("mariadb {SETTING_UNSUPPORTED}"),
    );
    shell.ok(&format!(
        "datasource create unmarked oceanbase://oms@127.0.0.1:{port}"
    ));
    assert_eq!(capture("unmarked"), "redo");

    // A project keeps its method when a service appears.
    let spec = ProjectSpec {
        steps: without_verification(),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    follows(&scenario.project, node).await;
    sql(source, &[MARKERS]).await;
    shell.ok(&format!("datasource update src --port {port}"));
    assert_eq!(capture("src"), "redo");
    shell.refused(
        "datasource update src --capture binlog",
        "project \"test\" depends on",
    );
    application
        .query_drop("UPDATE shop.items SET n = 9")
        .await
        .unwrap();
    scenario.project.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), 4);

    shell.ok(&format!("datasource create log oceanbase://oms@127.0.0.1:{port}"));
    assert_eq!(capture("log"), "binlog");
    let odd = [
        "CREATE DATABASE odd DEFAULT CHARSET utf8mb4",
        "CREATE TABLE odd.computed (id INT PRIMARY KEY, twice INT AS (id * 2) VIRTUAL)",
        "CREATE TABLE odd.texts (id INT PRIMARY KEY, body TEXT)",
        "CREATE TABLE odd.later (id INT PRIMARY KEY)",
        "INSERT INTO odd.later VALUES (1)",
        "CREATE TABLE odd.numbers (id INT PRIMARY KEY, n BIGINT UNSIGNED, wide BIT(33), narrow BIT(32))",
    ];
    application.run_all(&odd).await.unwrap();
    let of = |table: &str| {
        let mut spec = project(table).spec(&["odd"]);
        (spec.source, spec.steps) = ("log".to_owned(), without_verification());
        spec.databases[0].tables = vec![TableSelection {
            name: table.to_owned(),
            ..Default::default()
        }];
        spec
    };
    let item = prechecked(node, of("computed"), "DB_BINLOG_SERVICE", Side::Source).await;
    assert_item(
        &item,
        PrecheckStatus::Failed,
        &["`twice` (virtual)", "--capture polling"],
    );
    assert!(!item.skippable);
    let item = prechecked(node, of("numbers"), "DB_BINLOG_SERVICE", Side::Source).await;
    assert_item(
        &item,
        PrecheckStatus::Failed,
        &["`n` (BIGINT UNSIGNED)", "`wide`", "4.2"],
    );
    assert!(!item.message.contains("`narrow`"), "{item:?}");
    let items = project("numbers").precheck_items(node).await.unwrap();
    let log = items.iter().find(|item| item.key == "DB_INCR_LOG").unwrap();
    assert_item(
        log,
        PrecheckStatus::Passed,
        &["binlog_ddl_convert_ignore_unsupported_ddl", "4.2"],
    );
    // The damage that it prevents.
    project("numbers").wait_failed(node).await.unwrap();
    shell.ok("project set numbers precheck.skip=DB_BINLOG_SERVICE");
    project("numbers").resume(node).await.unwrap().unwrap();
    follows(&project("numbers"), node).await;
    let largest = format!("INSERT INTO odd.numbers (id, n) VALUES (1, {})", u64::MAX);
    application.query_drop(&largest).await.unwrap();
    project("numbers").wait_caught_up(node).await.unwrap();
    let mut there = destination.client().await.unwrap();
    let clamped = there.query_one("SELECT n FROM odd.numbers").await.unwrap();
    assert_eq!(clamped, Some(i64::MAX.to_string()));

    let mut texts = of("texts");
    texts.precheck = Some(PrecheckOptions {
        skip: vec!["DB_BINLOG_SERVICE".to_owned()],
    });
    texts.databases[0].tables[0].dml = Some(DmlSelection {
        insert: true,
        ..Default::default()
    });
    let item = prechecked(node, texts, "DB_BINLOG_SERVICE", Side::Source).await;
    assert!(
        item.skippable && item.message.contains("`body` (TEXT)"),
        "{item:?}"
    );
    follows(&project("texts"), node).await;

    // Polling would never see this row.
    let passing = [
        "BEGIN",
        "INSERT INTO odd.texts VALUES (1, 'passing')",
        "DELETE FROM odd.texts",
        "COMMIT",
    ];
    application.run_all(&passing).await.unwrap();
    project("texts").wait_caught_up(node).await.unwrap();
    let arrived = there.query_one("SELECT body FROM odd.texts").await.unwrap();
    assert_eq!(arrived.as_deref(), Some("passing"));
    shell.ok("project objects add texts --table odd.later");
    application
        .query_drop("INSERT INTO odd.later VALUES (2)")
        .await
        .unwrap();
    until("the added table", async || {
        there
            .query_count("SELECT COUNT(*) FROM odd.later")
            .await
            .ok()
            .filter(|rows| *rows == 2)
    })
    .await;
}

async fn switch_over(project: &ProjectClient, node: &OmsNode, writer: BackgroundWriter) {
    let command = |words: &[&str]| {
        node.client(&[&["project", "switchover"], words].concat())
            .unwrap()
    };
    let reached = async |wanted: SwitchStepState| {
        let found = project.wait(node, "the switchover", |p| {
            let last = p.switchovers.last().unwrap();
            let waits = last
                .steps
                .iter()
                .any(|s| [wanted, SwitchStepState::Failed].contains(&s.state()));
            waits || last.state() == SwitchoverState::Done
        });
        let last = found.await.unwrap().switchovers.pop().unwrap();
        assert!(
            last.steps.iter().all(|s| s.state() != SwitchStepState::Failed),
            "{last:#?}"
        );
    };
    command(&["start", &project.name, "--max-lag", "120"]);
    reached(SwitchStepState::NeedsUser).await;
    writer.stop().await;
    command(&["confirm", &project.name, "writes-stopped"]);
    reached(SwitchStepState::Failed).await;
    assert_eq!(project.get(node).await.unwrap().state(), ProjectState::Finished);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_switches_over_and_back_long() {
    let options = || ServerOptions::source().gtid(true);
    let scenario = Scenario::start_with(ServerKind::SeekDb, options(), ServerKind::MariaDb, options());
    let scenario = Box::pin(scenario).await.unwrap();
    let Scenario {
        source,
        destination,
        node,
        ..
    } = &scenario;
    for server in [source, destination] {
        sql(server, &["GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'"]).await;
    }
    let (proxy, _) = with_service(source).await;
    read_service(node, "src", source, proxy.port).await;
    scenario.launch(scenario.spec(&["shop"])).await.unwrap();
    verified(&scenario.project, node).await;
    switch_over(
        &scenario.project,
        node,
        BackgroundWriter::start(proxy.client(source).await, 1_000),
    )
    .await;
    let first = scenario.assert_equal("shop", &TABLES).await.unwrap();

    // The service's log is now that of a destination, and then that of a reverse project's source.
    let writer = BackgroundWriter::start(destination.client().await.unwrap(), 100_000);
    switch_over(&project("test (reverse)"), node, writer).await;
    let second = scenario.assert_equal("shop", &TABLES).await.unwrap();
    let mut application = proxy.client(source).await;
    application
        .query_drop("INSERT INTO shop.keyless VALUES (1, 'back')")
        .await
        .unwrap();
    project("test (forward)").wait_caught_up(node).await.unwrap();
    assert!(4 < first && first < second);
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), second + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_node_goes_on_long() {
    let options = DeploymentOptions {
        source: ServerKind::SeekDb,
        wan: true,
        ..Default::default()
    };
    let mut d = Box::pin(Deployment::start(options)).await.unwrap();
    let (proxy, _) = with_service(&d.source).await;
    let door = d.cluster.lan().attach(LinkEnd::Source, proxy.port).await.unwrap();
    let first = d.cluster.other_than(&[]).unwrap();
    read_service(d.cluster.node(first), "src", &d.source, door.port()).await;
    let writer = BackgroundWriter::start(proxy.client(&d.source).await, 10);
    let spec = ProjectSpec {
        steps: without_verification(),
        ..d.spec(&["shop"])
    };
    d.launch(first, spec).await.unwrap();
    follows(&d.project, d.cluster.node(first)).await;

    let (victim, _) = d.cluster.owner(first, "store").await.unwrap();
    d.cluster.node_mut(victim).kill().unwrap();
    let asked = d.cluster.other_than(&[victim]).unwrap();
    until("the Store on another node", async || {
        d.cluster
            .owner(asked, "store")
            .await
            .ok()
            .filter(|(owner, _)| *owner != victim)
    })
    .await;
    writer.stop().await;
    d.project.wait_caught_up(d.cluster.node(asked)).await.unwrap();
    assert!(d.assert_equal("shop", &TABLES).await.unwrap() > 20);
}
