//! Tests restored destinations, and metadata backups that are older than a project's end.

mod backup;
pub(crate) mod destination;
mod queues;

use std::path::Path;

use oms_testbed::{OmsNode, ProjectClient};

pub(crate) use self::destination::until;

const REWOUND: &str = "OMS-APPLY-0016";
const ENDED: &str = "OMS-APPLY-0017";

/// Runs a command that must succeed.
#[track_caller]
fn run(node: &OmsNode, words: &str) {
    let arguments: Vec<&str> = words.split(' ').chain(["--yes"]).collect();
    if let Err(error) = node.client(&arguments) {
        panic!("{words}: {error:#}\n{}", node.log());
    }
}

fn project() -> ProjectClient {
    ProjectClient { name: "p".to_owned() }
}

/// Starts the project `p` from `src` to `dst`, with these further lines in its spec.
fn create(node: &OmsNode, lines: &str, options: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("name: p\nsource: src\ndestination: dst\n{lines}")).unwrap();
    run(
        node,
        &format!("project create -f {} --start{options}", file.path().display()),
    );
}

/// The project does not say that it has caught up, and fails with this code.
async fn assert_stops(node: &OmsNode, code: &str) {
    assert!(project().wait_caught_up(node).await.is_err(), "{}", node.log());
    let (found, message) = project().wait_failed(node).await.unwrap();
    assert_eq!(found, code, "{message}\n{}", node.log());
}

/// Asserts that the project stops with this code, also after a plain resume.
async fn assert_stays_stopped(node: &OmsNode, code: &str) {
    assert_stops(node, code).await;
    project().resume(node).await.unwrap().unwrap();
    assert_stops(node, code).await;
}

fn back_up(node: &OmsNode, file: &Path) {
    run(node, &format!("admin backup {}", file.display()));
}

/// Replaces the node by one that is restored from a backup.
async fn restore(node: &mut OmsNode, file: &Path) {
    let key = file.with_extension("key");
    std::fs::copy(node.data().join("secret.key"), &key).unwrap();
    node.kill().unwrap();
    std::fs::remove_dir_all(node.data()).unwrap();
    node.offline(&[
        "admin",
        "restore",
        file.to_str().unwrap(),
        "--key",
        key.to_str().unwrap(),
    ])
    .unwrap();
    node.restart().await.unwrap();
}
