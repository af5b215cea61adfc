//! Replication groups: applications write the same rows at all sites, and the sites end equal.

use oms_proto::v1::{ConflictCause, HealthState, RowConflict};
use oms_testbed::{ProjectClient, Server, ServerKind};
use oms_types::codes;

use super::{
    group_bed::{GroupBed, printed},
    group_workload::{
        COUNTERS, CommittedWrites, DEFAULTS, SiteWriter, advance, assert_equal, create_shop, execute,
        replicates, rows,
    },
};
use crate::{ddl::table_states::until, sources::source_replicas::replica_set};

const NOTE: &str = "SELECT note FROM shop.stock WHERE id = 0";

/// MariaDB servers, of which the first has the database.
async fn mariadb(sites: usize) -> GroupBed {
    let bed = Box::pin(GroupBed::start(ServerKind::MariaDb, sites)).await;
    create_shop(&bed.servers[0]).await;
    bed
}

/// Stops the writers, waits for the group, and checks all its sites. `options` are those of its spec.
async fn finish(bed: &GroupBed, options: &str, history: &mut CommittedWrites, writers: Vec<SiteWriter>) {
    for writer in writers {
        history.stop(writer).await;
    }
    bed.shop.wait();
    let servers: Vec<&Server> = bed.servers.iter().collect();
    assert_equal(&servers).await;
    if !servers[0].kind().is_oceanbase() {
        for server in &servers {
            history.assert_counted(server, options).await;
            history.assert_nothing_undone(server).await;
        }
    }
    history
        .assert_losses_listed(servers[0], &bed.shop.conflicts())
        .await;
}

/// The conflict in which row 0 of `stock` lost this note.
fn loss_of(bed: &GroupBed, note: &str) -> RowConflict {
    let mut conflicts = bed.shop.conflicts();
    conflicts.retain(|c| c.table == "stock" && c.key.iter().all(|cell| cell.value == "0"));
    let has_note = |c: &&RowConflict| {
        c.lost
            .iter()
            .any(|cell| cell.column == "note" && cell.value == note)
    };
    let found = conflicts.iter().find(has_note).cloned();
    found.unwrap_or_else(|| panic!("note {note}: {conflicts:#?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn three_sites_converge_after_a_partition_long() {
    let bed = Box::pin(mariadb(3)).await;
    let (east, west, north) = (&bed.servers[0], &bed.servers[1], &bed.servers[2]);
    bed.shop.write_spec("east, west, north", DEFAULTS);
    assert!(
        bed.shop
            .run("group apply -f shop.yaml --dry-run")
            .contains("audited")
    );
    assert!(bed.shop.group().is_none());
    bed.shop.apply("east, west, north", DEFAULTS);
    assert_eq!(bed.shop.group().unwrap().links.len(), 6);
    assert!(bed.shop.run("group list").contains("north"));

    let (a, b, c) = (
        SiteWriter::start(east, 0).await,
        SiteWriter::start(west, 1).await,
        SiteWriter::start(north, 2).await,
    );
    advance(&[&a, &b, &c], 50).await;
    bed.network.partition();
    execute(north, &["UPDATE shop.stock SET note = 1 WHERE id = 0"]).await;
    execute(east, &["UPDATE shop.stock SET note = 2 WHERE id = 0"]).await;
    advance(&[&a, &b, &c], 150).await;
    replicates(east, west).await;
    replicates(west, east).await;
    bed.network.heal();
    advance(&[&a, &b, &c], 50).await;
    Box::pin(finish(
        &bed,
        DEFAULTS,
        &mut CommittedWrites::default(),
        vec![a, b, c],
    ))
    .await;
    let orphans = "SELECT id FROM shop.order_lines WHERE order_id NOT IN (SELECT id FROM shop.orders)";
    assert_eq!(rows(east, orphans).await, Vec::<String>::new());

    assert_eq!(rows(north, NOTE).await, ["2"]);
    let lost = loss_of(&bed, "1");
    assert!(!lost.kept.is_empty(), "{lost:?}");
    bed.shop
        .run(&format!("group conflicts shop --restore {}", lost.id));
    bed.shop.wait();
    for server in &bed.servers {
        assert_eq!(rows(server, NOTE).await, ["1"]);
    }
    until("healthy", async || {
        let health = bed.shop.group().and_then(|group| group.health);
        health.is_some_and(|health| health.state() == HealthState::Healthy && health.lag_ms.is_some())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_sites_converge_after_kills_smoke() {
    let mut bed = Box::pin(mariadb(3)).await;
    bed.shop.apply("east, west, north", COUNTERS);
    let a = SiteWriter::start(&bed.servers[0], 0).await;
    let b = SiteWriter::start(&bed.servers[1], 1).await;
    let c = SiteWriter::start(&bed.servers[2], 2).await;
    advance(&[&a, &b, &c], 50).await;
    bed.node.kill().unwrap();
    advance(&[&a, &b, &c], 50).await;
    bed.node.restart().await.unwrap();
    replicates(&bed.servers[0], &bed.servers[1]).await;

    // The site's application stops first, so that the outcome of every commit is known.
    let mut history = CommittedWrites::default();
    history.stop(b).await;
    bed.servers[1].kill().unwrap();
    advance(&[&a, &c], 50).await;
    replicates(&bed.servers[0], &bed.servers[2]).await;
    replicates(&bed.servers[2], &bed.servers[0]).await;
    Box::pin(bed.servers[1].restart()).await.unwrap();
    let b = SiteWriter::start(&bed.servers[1], 1).await;
    advance(&[&a, &b, &c], 50).await;
    Box::pin(finish(&bed, COUNTERS, &mut history, vec![a, b, c])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sites_join_and_leave_under_writes_long() {
    let bed = Box::pin(mariadb(3)).await;
    let (east, west, north) = (&bed.servers[0], &bed.servers[1], &bed.servers[2]);
    bed.shop.apply("east, west", COUNTERS);
    let (a, b) = (SiteWriter::start(east, 0).await, SiteWriter::start(west, 1).await);
    advance(&[&a, &b], 20).await;
    bed.shop.apply("east, west, north", COUNTERS);
    let (c, mut history) = (SiteWriter::start(north, 2).await, CommittedWrites::default());
    advance(&[&a, &b, &c], 50).await;
    Box::pin(finish(&bed, COUNTERS, &mut history, vec![a, b, c])).await;

    let (a, b, c) = (
        SiteWriter::start(east, 0).await,
        SiteWriter::start(west, 1).await,
        SiteWriter::start(north, 2).await,
    );
    advance(&[&a, &b, &c], 30).await;
    history.stop(b).await;
    bed.shop.apply("east, north", COUNTERS);
    assert_eq!(bed.shop.group().unwrap().links.len(), 2);
    let probes = rows(west, "SELECT id FROM shop.probes").await;
    replicates(east, north).await;
    history.stop(a).await;
    history.stop(c).await;
    bed.shop.wait();
    assert_equal(&[east, north]).await;
    history.assert_counted(north, COUNTERS).await;
    assert_eq!(rows(west, "SELECT id FROM shop.probes").await, probes);

    bed.shop.run("group delete shop --yes");
    assert!(bed.shop.group().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_and_new_tables_come_from_the_ddl_site() {
    let bed = Box::pin(mariadb(3)).await;
    let (east, west, north) = (&bed.servers[0], &bed.servers[1], &bed.servers[2]);
    bed.shop.apply("east, west, north", DEFAULTS);
    let (a, b, c) = (
        SiteWriter::start(east, 0).await,
        SiteWriter::start(west, 1).await,
        SiteWriter::start(north, 2).await,
    );
    bed.shop.run("group pause shop");
    advance(&[&a, &b, &c], 100).await;
    bed.shop.run("group resume shop");
    let statements = [
        "ALTER TABLE shop.stock ADD COLUMN colour VARCHAR(10) NOT NULL DEFAULT 'red'",
        "CREATE TABLE shop.reviews (id INT PRIMARY KEY)",
    ];
    execute(east, &statements).await;
    for (id, server) in bed.servers.iter().enumerate() {
        replicates(east, server).await;
        execute(
            server,
            &[format!("INSERT INTO shop.reviews VALUES ({id})").as_str()],
        )
        .await;
    }
    execute(north, &["UPDATE shop.stock SET colour = 'blue' WHERE id = 0"]).await;
    advance(&[&a, &b, &c], 20).await;
    Box::pin(finish(
        &bed,
        DEFAULTS,
        &mut CommittedWrites::default(),
        vec![a, b, c],
    ))
    .await;
    for server in &bed.servers {
        assert_eq!(
            rows(server, "SELECT id FROM shop.reviews ORDER BY 1").await,
            ["0", "1", "2"]
        );
        assert_eq!(
            rows(server, "SELECT colour FROM shop.stock WHERE id = 0").await,
            ["blue"]
        );
    }
}

/// Waits until the link has failed, and returns its error's code and message.
async fn failure_of(bed: &GroupBed, link: &str) -> (String, String) {
    let link = ProjectClient {
        name: link.to_owned(),
    };
    link.wait_failed(&bed.node).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn new_tables_take_neither_the_rows_nor_the_keys_of_another_site() {
    const OUT: &str = "shop:east:west";
    let bed = Box::pin(mariadb(2)).await;
    let (east, west) = (&bed.servers[0], &bed.servers[1]);
    let report = "CREATE TABLE shop.report (id INT PRIMARY KEY)";
    execute(
        west,
        &[
            "CREATE DATABASE shop",
            report,
            "INSERT INTO shop.report VALUES (1)",
        ],
    )
    .await;
    bed.shop.apply("east, west", DEFAULTS);

    execute(
        east,
        &[
            report,
            "CREATE TABLE shop.carts (id INT AUTO_INCREMENT PRIMARY KEY)",
        ],
    )
    .await;
    let (_, message) = failure_of(&bed, OUT).await;
    assert!(
        message.contains(codes::apply::TABLE_NAME_TAKEN.as_str()),
        "{message}"
    );
    bed.shop
        .run(&format!("project resume {OUT} --accept-destination --yes"));

    let (code, message) = failure_of(&bed, OUT).await;
    assert_eq!(code, codes::apply::KEYS_MAY_COLLIDE.as_str(), "{message}");
    assert!(rows(west, "SHOW TABLES FROM shop LIKE 'carts'").await.is_empty());
    for (server, offset) in [(east, 1), (west, 2)] {
        let advice =
            format!("SET GLOBAL auto_increment_increment = 10, GLOBAL auto_increment_offset = {offset}");
        assert!(message.contains(&advice), "{message}");
        execute(server, &[&advice]).await;
    }
    bed.shop.run("group resume shop");
    replicates(east, west).await;

    execute(
        west,
        &[
            "INSERT INTO shop.report VALUES (2)",
            "INSERT INTO shop.carts VALUES ()",
        ],
    )
    .await;
    replicates(west, east).await;
    assert_eq!(rows(east, "SELECT * FROM shop.report, shop.carts").await, ["2,2"]);

    // As after a restart without the settings in the server's configuration.
    execute(
        west,
        &["SET GLOBAL auto_increment_increment = 1, GLOBAL auto_increment_offset = 1"],
    )
    .await;
    bed.shop.run("group pause shop");
    bed.shop.run("group resume shop");
    for link in [OUT, "shop:west:east"] {
        assert_eq!(
            failure_of(&bed, link).await.0,
            codes::apply::KEYS_MAY_COLLIDE.as_str()
        );
    }
    bed.shop
        .apply("east, west", "precheck: {skip: [DB_AUTO_INCREMENT]}");
    bed.shop.run("group resume shop");
    replicates(east, west).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unlogged_difference_alerts_and_is_repaired_on_request_long() {
    let bed = Box::pin(mariadb(2)).await;
    let (east, west) = (&bed.servers[0], &bed.servers[1]);
    let keyless = [
        "CREATE TABLE shop.tags (name VARCHAR(20), weight INT)",
        "INSERT INTO shop.tags VALUES ('a', 1), ('b', 1), ('c', 1), ('c', 1)",
    ];
    execute(east, &keyless).await;
    bed.shop.apply("east, west", "verify: {again_after_seconds: 2}");
    bed.shop.wait();
    let unlogged = [
        "SET sql_log_bin = 0",
        "UPDATE shop.stock SET note = 7 WHERE id = 0",
        "DELETE FROM shop.stock WHERE id = 1",
    ];
    execute(west, &unlogged).await;
    let stock = "SELECT * FROM shop.stock ORDER BY 1";
    let original = rows(east, stock).await;
    until("different", async || {
        bed.shop.run("alert list").contains("oms_sites_differ")
    })
    .await;
    assert!(is_different(&bed));
    assert_eq!(rows(west, NOTE).await, ["7"]);
    for wrong in ["--from south", "--from east --table shop.none"] {
        let refused = printed(&bed.shop.attempt(&format!("group repair shop {wrong} --yes")));
        assert!(refused.contains(codes::api::NOT_FOUND.as_str()), "{refused}");
    }
    bed.shop.run("group repair shop --from east --yes");
    assert_eq!(rows(west, stock).await, original);
    until("alert", async || {
        bed.shop.run("alert list").contains("oms_sites_diverged")
    })
    .await;
    assert_equal(&[east, west]).await;
    assert_eq!(loss_of(&bed, "7").cause(), ConflictCause::Divergence);
    Box::pin(rows_without_a_key_converge(&bed)).await;
}

/// Crossing updates, a delete against an update, and a lost copy of a row. East writes last.
async fn rows_without_a_key_converge(bed: &GroupBed) {
    let (east, west) = (&bed.servers[0], &bed.servers[1]);
    let tags = "SELECT name, weight FROM shop.tags ORDER BY 1, 2";
    bed.network.partition();
    let losing = [
        "UPDATE shop.tags SET weight = 3 WHERE name = 'a'",
        "UPDATE shop.tags SET weight = 4 WHERE name = 'b'",
    ];
    execute(west, &losing).await;
    let winning = [
        "UPDATE shop.tags SET weight = 2 WHERE name = 'a'",
        "DELETE FROM shop.tags WHERE name = 'b'",
    ];
    execute(east, &winning).await;
    bed.network.heal();
    replicates(east, west).await;
    replicates(west, east).await;
    bed.shop.wait();
    for server in &bed.servers {
        assert_eq!(rows(server, tags).await, ["a,2", "c,1", "c,1"]);
    }

    let conflicts = bed.shop.conflicts();
    let removal = |weight: &str| {
        let mut removed = conflicts.iter().filter(|c| c.table == "tags" && c.key.is_empty());
        let found = removed.find(|c| c.lost.iter().any(|cell| cell.value == weight));
        found
            .unwrap_or_else(|| panic!("weight {weight}: {conflicts:#?}"))
            .clone()
    };
    assert_eq!(removal("3").site, "west");
    bed.shop
        .run(&format!("group conflicts shop --restore {}", removal("4").id));
    let unlogged = [
        "SET sql_log_bin = 0",
        "DELETE FROM shop.tags WHERE name = 'c' LIMIT 1",
    ];
    execute(east, &unlogged).await;
    until("different", async || is_different(bed)).await;
    bed.shop.run("group repair shop --from west --yes");
    for server in &bed.servers {
        assert_eq!(rows(server, tags).await, ["a,2", "b,4", "c,1", "c,1"]);
    }
}

fn is_different(bed: &GroupBed) -> bool {
    let waited = bed.shop.attempt("group wait shop --timeout 1m");
    !waited.status.success() && printed(&waited).contains("OMS-VERIFY-0017")
}

async fn a_promoted_replica_keeps_its_writes_and_gets_those_it_missed(kind: ServerKind) {
    let bed = Box::pin(GroupBed::start(kind, 3)).await;
    let (east, west, replica) = (&bed.servers[0], &bed.servers[1], &bed.servers[2]);
    replica_set::run(replica, &["RESET MASTER"]).await;
    replica_set::replicate(replica, west).await;
    create_shop(east).await;
    bed.shop.apply("east, west", COUNTERS);
    replicates(east, replica).await;
    replica_set::run(
        replica,
        &["STOP SLAVE", "RESET SLAVE ALL", "SET GLOBAL read_only = OFF"],
    )
    .await;
    let add = ["UPDATE shop.stock SET sold = sold + 1 WHERE id = 0"];
    execute(east, &add).await;
    execute(west, &[add[0], "DELETE FROM shop.stock WHERE id = 1"]).await;
    bed.shop.wait();

    let account = format!(
        "ALTER USER '{}'@'%' IDENTIFIED BY '{}'",
        west.oms_user(),
        west.password()
    );
    execute(
        replica,
        &[&account, add[0], "DELETE FROM shop.stock WHERE id = 2"],
    )
    .await;
    bed.shop
        .run(&format!("datasource update west --port {}", replica.port()));
    replicates(replica, east).await;
    bed.shop.wait();
    assert_equal(&[east, replica]).await;
    assert_eq!(
        rows(east, "SELECT id, sold FROM shop.stock WHERE id < 3").await,
        ["0,3"]
    );
    assert_eq!(bed.shop.conflicts(), []);
    until("an idle group writes nothing", async || {
        let before = rows(east, "SHOW BINARY LOGS").await;
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        rows(east, "SHOW BINARY LOGS").await == before
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mariadb_site_fails_over() {
    Box::pin(a_promoted_replica_keeps_its_writes_and_gets_those_it_missed(
        ServerKind::MariaDb,
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mysql_site_fails_over_long() {
    Box::pin(a_promoted_replica_keeps_its_writes_and_gets_those_it_missed(
        ServerKind::Mysql84,
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_oceanbase_sites_converge_long() {
    let mut bed = Box::pin(GroupBed::start(ServerKind::SeekDb, 2)).await;
    for site in ["east", "west"] {
        bed.node.use_polling(site).await.unwrap();
    }
    create_shop(&bed.servers[0]).await;
    for (options, rule) in [
        (COUNTERS, "`counters`"),
        ("conflicts: {winner: last_writer}", "`last_writer`"),
    ] {
        bed.shop.write_spec("east, west", options);
        let refused = bed.shop.attempt("group apply -f shop.yaml --no-wait");
        let text = printed(&refused);
        assert_eq!(refused.status.code(), Some(1), "{text}");
        assert!(text.contains("DB_CONFLICT_RULE") && text.contains(rule), "{text}");
    }
    bed.shop.apply("east, west", "");
    let (a, b) = (
        SiteWriter::start(&bed.servers[0], 0).await,
        SiteWriter::start(&bed.servers[1], 1).await,
    );
    for _ in 0..2 {
        bed.shop.run("group pause shop");
        advance(&[&a, &b], 100).await;
        bed.shop.run("group resume shop");
        replicates(&bed.servers[1], &bed.servers[0]).await;
    }
    bed.node.kill().unwrap();
    advance(&[&a, &b], 50).await;
    bed.node.restart().await.unwrap();
    replicates(&bed.servers[0], &bed.servers[1]).await;
    Box::pin(finish(
        &bed,
        DEFAULTS,
        &mut CommittedWrites::default(),
        vec![a, b],
    ))
    .await;
    assert!(!bed.shop.conflicts().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_gives_way_to_ddl_on_a_parent_table() {
    let bed = Box::pin(GroupBed::start(ServerKind::MariaDb, 2)).await;
    let (east, west) = (&bed.servers[0], &bed.servers[1]);
    let shop = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.parent (id INT PRIMARY KEY, n INT) SELECT 1 AS id, 0 AS n",
        "CREATE TABLE shop.child (id INT PRIMARY KEY, n INT, FOREIGN KEY (id) REFERENCES parent (id))",
        "INSERT INTO shop.child VALUES (1, 0)",
    ];
    execute(east, &shop).await;
    bed.shop.apply("east, west", "");
    let is_blocked = async |statement: &str| {
        let query = format!(
            "SELECT 1 FROM information_schema.processlist WHERE time_ms > 500 AND info LIKE '{statement}'"
        );
        !rows(east, &query).await.is_empty()
    };
    let mut application = east.client().await.unwrap();
    application
        .run_all(&["BEGIN", "SELECT * FROM shop.child FOR UPDATE"])
        .await
        .unwrap();
    execute(west, &["UPDATE shop.parent p, shop.child c SET p.n = 1, c.n = 1"]).await;
    until("the link waits at the child", async || {
        is_blocked("%child%FOR UPDATE").await
    })
    .await;
    let alter = [
        "SET innodb_lock_wait_timeout = 20",
        "ALTER TABLE shop.parent ADD c INT",
    ];
    tokio::join!(execute(east, &alter), async {
        until("the DDL waits", async || is_blocked("ALTER%").await).await;
        application.query_drop("COMMIT").await.unwrap();
    });
    bed.shop.wait();
    assert_eq!(rows(east, "SELECT n FROM shop.parent").await, ["1"]);
}
