//! Prechecks against real servers: a sound pair passes, and each fault is named.

use oms_core::{PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckStatus, PrecheckSteps, TableName};
use oms_mysql_family::{
    connection::{Endpoint, Secret, TlsMode},
    precheck::run,
};
use oms_testbed::{Server, ServerKind, ServerOptions};

fn endpoint(server: &Server, user: &str) -> Endpoint {
    Endpoint {
        host: server.host().into(),
        port: server.port(),
        user: user.into(),
        password: Secret::new(server.password()),
        tls: TlsMode::Disable,
        tls_ca_pem: String::new(),
        tls_certificate: None,
        tls_pin: Default::default(),
        identity_check: None,
        pool: Default::default(),
    }
}

fn plan(tables: &[(&str, &str)], views: &[(&str, &str)]) -> PrecheckPlan {
    let pair = |(s, d): &(&str, &str)| (TableName::new("shop", *s), TableName::new("shop2", *d));
    let now = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap();
    PrecheckPlan {
        tables: tables.iter().map(pair).collect(),
        views: views.iter().map(pair).collect(),
        steps: PrecheckSteps {
            schema: true,
            full: true,
            incr: true,
            follows_ddl: true,
        },
        meta_database: "omsnode_meta".into(),
        now_us: now.as_micros() as i64,
        merges: false,
        needs_old_rows: oms_core::OldRowNeeds::default(),
        sets_replica_identity: false,
        locks_keyless_tables: false,
        seen: std::sync::Arc::new(Ok),
    }
}

fn failed(items: &[PrecheckItem]) -> Vec<PrecheckKey> {
    let mut keys: Vec<_> = items
        .iter()
        .filter(|i| i.status == PrecheckStatus::Failed)
        .map(|i| i.key)
        .collect();
    keys.sort_unstable_by_key(|key| key.as_str());
    keys.dedup();
    keys
}

fn message(items: &[PrecheckItem], key: PrecheckKey) -> String {
    let of_key = items.iter().filter(|i| i.key == key);
    of_key.map(|i| i.message.as_str()).collect::<Vec<_>>().join(" | ")
}

async fn pair_is_judged(from: ServerKind, to: ServerKind) {
    let source = Server::start(from, ServerOptions::source()).await.unwrap();
    let destination = Server::start(to, ServerOptions::destination()).await.unwrap();
    let mut client = source.client().await.unwrap();
    let setup = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.a (id INT PRIMARY KEY, t LONGTEXT, e ENUM('?') CHARACTER SET utf8mb4) ENGINE=InnoDB",
        "CREATE TABLE shop.b (id INT PRIMARY KEY, a INT, FOREIGN KEY ra (a) REFERENCES shop.a (id)) ENGINE=InnoDB",
        "CREATE TABLE shop.c (id INT PRIMARY KEY, a INT, CONSTRAINT rc FOREIGN KEY (a) REFERENCES shop.a (id) \
         ON DELETE CASCADE) ENGINE=InnoDB",
        "CREATE TABLE shop.f (x FLOAT NOT NULL PRIMARY KEY) ENGINE=InnoDB",
        "CREATE TABLE shop.m (id INT) ENGINE=MyISAM",
        "CREATE TABLE shop.n (v INT) ENGINE=InnoDB",
        "CREATE VIEW shop.v AS SELECT id FROM shop.a",
        "CREATE USER poor IDENTIFIED BY 'poor'",
    ];
    client.run_all(&setup).await.unwrap();
    let mut client = destination.client().await.unwrap();
    client.query_drop("CREATE DATABASE shop2").await.unwrap();
    let (s, d) = (endpoint(&source, "root"), endpoint(&destination, "root"));

    let good = run(
        &s,
        &d,
        &plan(&[("a", "a"), ("b", "b"), ("n", "n")], &[("v", "v")]),
    )
    .await;
    assert_eq!(failed(&good), [], "{from} to {to}: {good:#?}");
    assert!(message(&good, PrecheckKey::DbUkIndex).contains("`n`"));
    // The member is found to be a question mark, and nothing else.
    assert!(!message(&good, PrecheckKey::DbDataType).contains("`e`"));

    let tables = [
        ("b", "x"),
        ("c", "X"),
        ("f", "x"),
        ("m", "m"),
        ("v", "w"),
        ("zz", "zz"),
    ];
    let bad = run(&s, &d, &plan(&tables, &[("v", "v")])).await;
    let keys = failed(&bad);
    for key in [
        PrecheckKey::DbEngine,
        PrecheckKey::DbForeignReference,
        PrecheckKey::DbTableNameUnique,
        PrecheckKey::DbTableType,
        PrecheckKey::RdbObjectDependencyIntegrity,
        PrecheckKey::RdbTableExist,
    ] {
        assert!(keys.contains(&key), "{key} is not in {keys:?}");
    }
    assert!(!keys.contains(&PrecheckKey::DbDataTypeIndex), "{keys:?}");
    assert!(message(&bad, PrecheckKey::RdbTableExist).contains("`zz`"));

    let mut poor = endpoint(&source, "poor");
    poor.password = Secret::new("poor");
    let items = run(&poor, &d, &plan(&[("a", "a")], &[])).await;
    assert!(
        message(&items, PrecheckKey::DbAccountIncrReadPrivilege).contains("REPLICATION SLAVE"),
        "{items:#?}"
    );
    assert!(
        message(&items, PrecheckKey::DbAccountFullReadPrivilege).contains("SELECT ON `shop`.`a`"),
        "{items:#?}"
    );

    let mut wrong = s.clone();
    wrong.password = Secret::new("wrong");
    let items = run(&wrong, &d, &plan(&[("a", "a")], &[])).await;
    let connect = items
        .iter()
        .find(|i| i.key == PrecheckKey::RdbConnect && i.status == PrecheckStatus::Failed);
    assert_eq!(
        connect.and_then(|i| i.code).map(|c| c.as_str()),
        Some("OMS-SRC-0002")
    );

    let mut there = destination.client().await.unwrap();
    if !to.is_oceanbase() {
        let existing = [
            "CREATE TABLE shop2.keyless (v INT) ENGINE=MyISAM",
            "CREATE TABLE shop2.keyed (v INT PRIMARY KEY) ENGINE=MyISAM",
        ];
        there.run_all(&existing).await.unwrap();
        for table in ["keyless", "keyed"] {
            let items = run(&s, &d, &plan(&[("n", table)], &[])).await;
            let named = |i: &&PrecheckItem| i.key == PrecheckKey::DbEngine && i.message.contains(table);
            assert_eq!(
                items.iter().find(named).map(|i| i.status),
                Some(PrecheckStatus::Failed)
            );
        }
    }
    there
        .run_all(&[
            "CREATE USER poor IDENTIFIED BY 'poor'",
            "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, INDEX ON shop2.* TO poor",
        ])
        .await
        .unwrap();
    let mut poor = endpoint(&destination, "poor");
    poor.password = Secret::new("poor");
    let items = run(&s, &poor, &plan(&[("a", "a")], &[])).await;
    let item = items
        .iter()
        .find(|i| i.key == PrecheckKey::DbAccountDdlPrivilege)
        .unwrap();
    assert_eq!(item.status, PrecheckStatus::Failed, "{item:?}");
    // Statements that are followed need it all, and the statement that grants it is there to be run.
    for part in ["ALTER ON `shop2`.*", "DROP ON `shop2`.*"] {
        assert!(item.message.contains(part), "{part}: {item:?}");
    }
    assert!(
        !item.message.contains("CREATE ON") && !item.message.contains("INDEX ON"),
        "{item:?}"
    );
    let wanted = item.action.split("run at the destination:\n").nth(1).unwrap();
    let grant = wanted.trim_end_matches(';');
    assert!(grant.starts_with("GRANT ALTER, DROP"), "{grant}");
    there.query_drop(grant).await.unwrap();
    let items = run(&s, &poor, &plan(&[("a", "a")], &[])).await;
    let item = items
        .iter()
        .find(|i| i.key == PrecheckKey::DbAccountDdlPrivilege)
        .unwrap();
    assert_eq!(item.status, PrecheckStatus::Passed, "{item:?}");

    // Only a table that exists can have a trigger that the account does not see.
    assert!(!failed(&items).contains(&PrecheckKey::DbTrigger), "{items:#?}");
    if !to.is_oceanbase() {
        let existing = plan(&[("n", "keyed")], &[]);
        let items = run(&s, &poor, &existing).await;
        let item = items.iter().find(|i| i.key == PrecheckKey::DbTrigger).unwrap();
        assert!(
            item.status == PrecheckStatus::Failed && item.skippable,
            "{item:?}"
        );

        let grant = item.action.split_once("server: ").unwrap().1;
        there.query_drop(grant.trim_end_matches(';')).await.unwrap();
        let items = run(&s, &poor, &existing).await;
        assert!(!failed(&items).contains(&PrecheckKey::DbTrigger), "{items:#?}");
    }

    let oms = run(
        &endpoint(&source, "oms"),
        &endpoint(&destination, "oms"),
        &plan(&[("a", "a")], &[]),
    )
    .await;
    assert_eq!(failed(&oms), [], "{from} to {to}: {oms:#?}");
}

#[tokio::test]
async fn mysql_57_to_oceanbase() {
    pair_is_judged(ServerKind::Mysql57, ServerKind::SeekDb).await;
}

#[tokio::test]
async fn mysql_97_to_mariadb() {
    pair_is_judged(ServerKind::Mysql97, ServerKind::MariaDb).await;
}

#[tokio::test]
async fn mariadb_to_mysql_97() {
    pair_is_judged(ServerKind::MariaDb, ServerKind::Mysql97).await;
}

/// A procedure of the same name and columns stands in for that of Amazon RDS.
#[tokio::test]
async fn the_retention_of_a_managed_service_counts() {
    let server = Server::start(ServerKind::MariaDb, ServerOptions::source())
        .await
        .unwrap();
    let mut client = server.client().await.unwrap();
    let setup = ["CREATE DATABASE shop", "CREATE TABLE shop.a (id INT PRIMARY KEY)"];
    client.run_all(&setup).await.unwrap();
    let root = endpoint(&server, "root");
    let source = oms_mysql_family::MysqlSource::new(root.clone(), Default::default());
    for (hours, status, phrase, kept) in [
        ("NULL", PrecheckStatus::Warning, "is not set", 0),
        ("'2'", PrecheckStatus::Warning, "is only 2", 2),
        ("'72'", PrecheckStatus::Passed, "kept for 3.0 days", 72),
    ] {
        let procedure = format!(
            "CREATE OR REPLACE PROCEDURE mysql.rds_show_configuration() \
             SELECT 'binlog retention hours' AS name, {hours} AS value, '' AS description"
        );
        client.query_drop(&procedure).await.unwrap();
        let items = run(&root, &root, &plan(&[("a", "a")], &[])).await;
        let item = items
            .iter()
            .find(|item| item.key == PrecheckKey::DbIncrLog)
            .unwrap();
        assert!(item.status == status && item.message.contains(phrase), "{item:?}");
        let retention = oms_core::RetentionReport::log_retention(&source).await.unwrap();
        assert_eq!(retention.age.map(|age| age.as_secs()), Some(kept * 3_600));
    }
}
