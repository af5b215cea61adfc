//! What is found before anything is published.

use oms_proto::v1::{PrecheckStatus, UpdateDataSourceRequest};

use super::{Bed, spec};

/// The advice of the items that failed, by their keys.
async fn failed(bed: &Bed) -> Vec<(String, String)> {
    bed.assert_stops("OMS-PRECHECK-0001", &[]).await;
    let items = bed.project.precheck_items(&bed.node).await.unwrap().into_iter();
    items
        .filter(|item| item.status() == PrecheckStatus::Failed)
        .map(|item| (item.key, item.action))
        .collect()
}

fn statements(action: &str) -> &str {
    action.split_once(": ").unwrap().1
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_statements_are_all_that_is_missing() {
    let bed = Bed::usual("
    CREATE TABLE keyless (n int); INSERT INTO keyless VALUES (1), (1);
    CREATE TABLE \"no \"\"identity\" (id int PRIMARY KEY); ALTER TABLE \"no \"\"identity\" REPLICA IDENTITY NOTHING;
    CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE); INSERT INTO deferred VALUES (1), (2);
    CREATE TABLE two_keys (id int PRIMARY KEY, u int UNIQUE);
    CREATE TABLE by_index (id int NOT NULL UNIQUE); ALTER TABLE by_index REPLICA IDENTITY USING INDEX by_index_id_key;
    CREATE TABLE guarded (id int PRIMARY KEY); INSERT INTO guarded VALUES (1);
    ALTER TABLE guarded ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
    CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY)").await;
    bed.run_as_superuser(&format!(
        "CREATE ROLE migrator LOGIN PASSWORD '{}'",
        bed.source.password()
    ))
    .await;
    let request = UpdateDataSourceRequest {
        name: "src".to_owned(),
        user: Some("migrator".to_owned()),
        password: Some(bed.source.password().to_owned()),
        ..Default::default()
    };
    bed.node
        .data_sources()
        .await
        .unwrap()
        .update_data_source(request)
        .await
        .unwrap();
    bed.node.launch(spec("")).await.unwrap();
    let items = failed(&bed).await;
    let keys: Vec<&str> = items.iter().map(|(key, _)| key.as_str()).collect();
    assert_eq!(
        keys,
        [
            "DB_ACCOUNT_FULL_READ_PRIVILEGE",
            "DB_ACCOUNT_INCR_READ_PRIVILEGE",
            "DB_REPLICA_IDENTITY",
            "DB_ENGINE"
        ]
    );
    assert_eq!(
        statements(&items[2].1).matches("REPLICA IDENTITY FULL").count(),
        4,
        "{items:?}"
    );
    assert_eq!(bed.kept().await, "0 0");
    bed.run("UPDATE keyless SET n = 2; ALTER TABLE scratch SET LOGGED")
        .await;

    bed.run(statements(&items[2].1)).await;
    bed.run_as_superuser(
        &bed.node
            .client(&[
                "grants",
                "source",
                "--kind",
                "postgres",
                "--user",
                "migrator",
                "--database",
                "public",
            ])
            .unwrap(),
    )
    .await;
    bed.resume().await;
    let items = failed(&bed).await;
    assert!(
        matches!(&items[..], [(_, action)] if action.contains("BYPASSRLS")),
        "{items:?}"
    );
    bed.run_as_superuser(statements(&items[0].1)).await;
    bed.resume().await;
    bed.verified().await;
    bed.run("UPDATE deferred SET id = 3 - id; UPDATE keyless SET n = 3; INSERT INTO by_index VALUES (1); UPDATE by_index SET id = 2").await;
    bed.verify().await;
    for table in ["deferred", "keyless", "by_index"] {
        bed.assert_same("*", table).await;
    }
    assert_eq!(bed.at_destination("SELECT * FROM shop.guarded").await, [["1"]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn migrate_copies_without_logical_decoding() {
    let mut bed = Bed::usual("CREATE TABLE t (n int); INSERT INTO t VALUES (1), (1)").await;
    for statement in [
        "ALTER SYSTEM SET wal_level = replica",
        "ALTER ROLE oms NOREPLICATION",
    ] {
        bed.run_as_superuser(statement).await;
    }
    bed.source.restart().await.unwrap();
    bed.sql = bed.source.client().await.unwrap();
    let (folder, to) = (tempfile::tempdir().unwrap(), &bed.destination);
    let migrate = |more: &[&str]| {
        let mut command = std::process::Command::new(oms_testbed::OmsNode::binary().unwrap());
        command
            .args([
                "migrate",
                &bed.source.url(),
                &format!("mariadb://oms:{}@127.0.0.1:{}", to.password(), to.port()),
            ])
            .args(more);
        let output = command.current_dir(folder.path()).output().unwrap();
        (
            output.status.success(),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        )
    };
    let (succeeded, said) = migrate(&[]);
    assert!(!succeeded && said.contains("wal_level = logical"), "{said}");
    let (succeeded, said) = migrate(&["--no-incremental"]);
    assert!(succeeded, "{said}");
    bed.assert_same("*", "t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_objects_are_named() {
    let bed = Bed::usual("
    CREATE DOMAIN lo AS oid; CREATE TYPE file AS (name text, content lo);
    CREATE TABLE t (id int PRIMARY KEY, plain oid, of_domain lo, in_array lo[], in_row file, unused oid, number oid, omitted oid);
    INSERT INTO t SELECT 1, o, o, ARRAY[o], ROW('a', o)::file, NULL, 7, o FROM lo_from_bytea(0, 'contract') o").await;
    bed.node
        .launch(spec(
            "databases: [{name: public, rename_to: shop, tables: [{name: t, omit_columns: [omitted]}]}]",
        ))
        .await
        .unwrap();
    bed.assert_stops("OMS-PRECHECK-0001", &[]).await;
    let items = bed.project.precheck_items(&bed.node).await.unwrap();
    let item = items.iter().find(|item| item.key == "DB_TABLE_LOB_SIZE").unwrap();
    assert_eq!(item.status(), PrecheckStatus::Failed);
    let named = [
        "plain",
        "of_domain",
        "in_array",
        "in_row",
        "unused",
        "number",
        "omitted",
    ]
    .map(|c| item.message.contains(&format!("`{c}`")));
    assert_eq!(
        named,
        [true, true, true, true, true, false, false],
        "{}",
        item.message
    );

    bed.run("ALTER TABLE t ALTER plain TYPE bytea USING lo_get(plain)")
        .await;
    bed.node
        .client(&["project", "set", "test", "precheck.skip=DB_TABLE_LOB_SIZE"])
        .unwrap();
    bed.resume().await;
    bed.verified().await;
    assert_eq!(
        bed.at_destination("SELECT CAST(plain AS CHAR) FROM shop.t").await,
        [["contract"]]
    );
    let start = [
        "--yes",
        "project",
        "switchover",
        "start",
        "test",
        "--no-reverse",
        "not needed",
    ];
    bed.node.client(&start).unwrap();
    let listed = bed.project.wait(&bed.node, "the item", |project| {
        let mut items = project.switchovers.iter().flat_map(|s| &s.items);
        items.any(|item| item.name == "large-objects/public.t.of_domain")
    });
    listed.await.unwrap();
}
