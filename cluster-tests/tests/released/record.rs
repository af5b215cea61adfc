//! Writes the fixtures with a released binary. For a new release, set `LATEST` and run, in its checkout:
//!
//! `cargo build -p oms-cli && cargo test -p oms-cluster-tests --all-features -- --ignored write_fixtures`
//!
//! Copies of one seekdb template are the same server to a node. So once `routes.tar.xz` is written, delete the testbed's
//! `templates/seekdb-*` and run it again.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use oms_proto::v1::{
    DdlSynchronization, FullOptions, IncrementalOptions, ProjectSpec, SchemaOptions, StepKind, StepState,
    VerifyOptions,
};
use oms_testbed::{Client, OmsNode, Server};

use super::databases::{ACCOUNT, FixtureDatabases, PROJECTS, dump};
use super::servers::save_log;
use super::stored::{self, WRITTEN, project, run};
use super::{LATEST, cluster, migrate, routes};

fn fixture(name: &str) -> PathBuf {
    LATEST.fixture(name)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes the fixtures"]
async fn write_fixtures() {
    assert!(
        !fixture("json.txt").exists(),
        "the fixtures of a release are never changed"
    );
    fs::create_dir_all(fixture("")).unwrap();
    Box::pin(stop_in_every_step()).await;
    // The release itself must be able to carry on.
    LATEST.save("json.txt", stored::open_folder(LATEST).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes the fixtures"]
async fn write_fixtures_of_routes() {
    assert!(
        !fixture("routes.txt").exists(),
        "the fixtures of a release are never changed"
    );
    fs::create_dir_all(fixture("")).unwrap();
    if !fixture("routes.tar.xz").exists() {
        Box::pin(routes::record(LATEST)).await;
    }
    LATEST.save(
        "routes.txt",
        Box::pin(routes::open_folder(LATEST, &BTreeSet::new())).await,
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes the fixtures"]
async fn write_fixtures_of_a_cluster() {
    assert!(
        !fixture("cluster.txt").exists(),
        "the fixtures of a release are never changed"
    );
    fs::create_dir_all(fixture("")).unwrap();
    if !fixture("cluster.tar.xz").exists() {
        Box::pin(cluster::record(LATEST)).await;
    }
    LATEST.save("cluster.txt", Box::pin(cluster::open_folders(LATEST)).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes the fixtures"]
async fn write_fixtures_of_migrate() {
    assert!(
        !fixture("migrate.txt").exists(),
        "the fixtures of a release are never changed"
    );
    fs::create_dir_all(fixture("")).unwrap();
    if !fixture("migrate.tar.xz").exists() {
        Box::pin(migrate::record(LATEST)).await;
    }
    LATEST.save("migrate.txt", Box::pin(migrate::open_directories(LATEST)).await);
}

fn spec(name: &str) -> ProjectSpec {
    let mut spec = project(name).spec(&[&format!("at_{name}")]);
    spec.labels = vec!["released".to_owned()];
    let slow = |rows| FullOptions {
        chunk_rows: 10,
        max_rows_per_second: rows,
        workers: 1,
        ..Default::default()
    };
    match name {
        "full" => spec.full = Some(slow(2)),
        "index" => {
            spec.full = Some(slow(40));
            spec.schema = Some(SchemaOptions {
                postpone_indexes: true,
                ..Default::default()
            });
        }
        "incr" => {
            let ddl = DdlSynchronization::Follow as i32;
            spec.incremental = Some(IncrementalOptions {
                ddl,
                ..Default::default()
            });
        }
        "verify" => {
            spec.verify = Some(VerifyOptions {
                max_rows_per_second: 10,
                ..Default::default()
            })
        }
        _ => {}
    }
    spec
}

async fn reaches(node: &OmsNode, name: &str, step: StepKind, state: StepState) {
    let reached = project(name).wait_step(node, step, &[state]).await;
    reached.unwrap_or_else(|error| panic!("{name}: {error:#}"));
}

/// Keeps a table's name locked at the destination, by a RENAME that waits, until the session that it gives is killed.
async fn block_creation(destination: &Server, name: &str) -> (Client, String) {
    let mut holder = destination.client().await.unwrap();
    let statements = [
        format!("CREATE DATABASE at_{name}"),
        format!("CREATE TABLE mysql.held_{name} (n INT)"),
        format!("LOCK TABLES mysql.held_{name} READ"),
    ];
    holder.run_all(&statements).await.unwrap();
    let mut waiter = destination.client().await.unwrap();
    let session = waiter.query_one("SELECT CONNECTION_ID()").await.unwrap().unwrap();
    let rename = format!("RENAME TABLE mysql.held_{name} TO at_{name}.last");
    tokio::spawn(async move { waiter.query_drop(&rename).await });
    (holder, session)
}

async fn stop_in_every_step() {
    use StepKind as K;
    use StepState::{Finished, Running};
    let folder = tempfile::tempdir().unwrap();
    let mut databases = FixtureDatabases::start(LATEST).await;
    let mut node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    for ((name, kind), port) in [("src", "mysql"), ("dst", "mariadb")]
        .into_iter()
        .zip(LATEST.first_port..)
    {
        let argv = format!(
            "datasource create {name} --kind {kind} --host 127.0.0.1 --port {port} --user {ACCOUNT} --password {ACCOUNT}"
        );
        node.client(&argv.split(' ').collect::<Vec<_>>()).unwrap();
    }
    let mut there = databases.destination.client().await.unwrap();
    let _schema = block_creation(&databases.destination, "schema").await;
    let (_pull, pull_session) = block_creation(&databases.destination, "pull").await;
    for name in PROJECTS
        .into_iter()
        .filter(|name| !["precheck", "verify"].contains(name))
    {
        node.launch(spec(name)).await.unwrap();
    }
    // An open transaction keeps the index from being built. It must also see tables that are created later.
    reaches(&node, "index", K::FullTransfer, Running).await;
    let mut reader = databases.destination.client().await.unwrap();
    reader
        .run_all(&[
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",
            "BEGIN",
            "SELECT 1 FROM at_index.items",
        ])
        .await
        .unwrap();
    for name in ["incr", "switch", "differs"] {
        reaches(&node, name, K::FullVerifier, Finished).await;
    }
    there
        .query_drop("UPDATE at_differs.items SET name = 'other' WHERE id = 5")
        .await
        .unwrap();
    project("differs").verify(&node).await.unwrap();
    node.client(&["project", "template", "save", "slow", "--project", "full"])
        .unwrap();
    node.client(&[
        "project",
        "switchover",
        "start",
        "switch",
        "--without-way-back",
        "a fixture",
        "--yes",
    ])
    .unwrap();
    stored::wait_for_confirmation(&node).await;
    reaches(&node, "index", K::IndexTransfer, Running).await;
    while there
        .query_count("SELECT COUNT(*) FROM at_full.items")
        .await
        .unwrap()
        < 20
    {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    node.launch(spec("verify")).await.unwrap();
    reaches(&node, "verify", K::FullVerifier, Running).await;

    databases
        .source
        .client()
        .await
        .unwrap()
        .query_drop(stored::FOLLOWED)
        .await
        .unwrap();
    project("incr").wait_caught_up(&node).await.unwrap();

    // Changes that are captured and not applied.
    reader
        .query_drop("SELECT 1 FROM at_incr.items WHERE id = 1 FOR UPDATE")
        .await
        .unwrap();
    databases.write("late", 1000, &WRITTEN).await;
    // The last captured transaction proves the log's continuity, so it must not be the one that the test falsifies.
    let mut source = databases.source.client().await.unwrap();
    source
        .run_all(&[
            "INSERT INTO at_incr.keyless VALUES (8)",
            "DELETE FROM at_incr.keyless WHERE n = 8",
        ])
        .await
        .unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;

    let request = oms_proto::v1::CreateProjectRequest {
        spec: Some(spec("precheck")),
    };
    node.projects()
        .await
        .unwrap()
        .create_project(request)
        .await
        .unwrap();
    databases.source.freeze().unwrap();
    there.query_drop(&format!("KILL {pull_session}")).await.unwrap();
    project("precheck").start(&node).await.unwrap().unwrap();
    let steps = [
        ("pull", K::TransferIncrLogPull),
        ("precheck", K::TransferPrecheck),
        ("schema", K::StructTransfer),
        ("full", K::FullTransfer),
        ("index", K::IndexTransfer),
        ("verify", K::FullVerifier),
    ];
    for (name, step) in steps {
        reaches(&node, name, step, Running).await;
    }
    fs::remove_file(fixture("backup")).ok();
    node.client(&["admin", "backup", fixture("backup").to_str().unwrap()])
        .unwrap();
    node.kill().unwrap();
    // Statements that wait must not run when their locks are given up.
    databases.destination.kill().unwrap();
    databases.destination.restart().await.unwrap();

    dump(&databases.destination, &fixture("destination.sql")).await;
    let mut pack = Command::new("tar");
    pack.args(["--owner=0", "--group=0", "--numeric-owner", "--sparse", "-czf"])
        .arg(fixture("node.tar.gz"));
    run(pack.arg("-C").arg(folder.path()).arg("node"));
    save_log(&mut databases.source, &folder.path().join("source")).await;
    stored::pack(&folder.path().join("source"), &fixture("source.tar.xz"));
    databases.stop().await;
}
