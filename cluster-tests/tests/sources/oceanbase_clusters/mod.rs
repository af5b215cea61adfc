//! OceanBase clusters: Binlog Service, releases and OCP. The tenant is a real seekdb; ODP, the service and OCP are stand-ins.

mod binlog;
mod dropped_ddl;
mod ocp;
mod ocp_stand_in;
mod odp;
mod profile;
mod proxy;
mod refused_polling;
mod rehearsal;
mod releases;
mod service;
mod wire;

use oms_proto::v1::{PrecheckItem, PrecheckStatus, ProjectSpec, Side, StepKind, StepState};
use oms_testbed::{OmsNode, ProjectClient, Server};

use crate::operations::shell::Shell;

/// A shell that gives the server's password.
fn shell(node: &OmsNode, server: &Server) -> Shell {
    Shell::at(node).with("OMSNODE_PASSWORD", server.password())
}

fn project(name: &str) -> ProjectClient {
    ProjectClient {
        name: name.to_owned(),
    }
}

/// Starts a project, and gives one item of its precheck.
async fn prechecked(node: &OmsNode, spec: ProjectSpec, key: &str, side: Side) -> PrecheckItem {
    let project = project(&spec.name);
    node.launch(spec).await.unwrap();
    let ended = project.wait_step(
        node,
        StepKind::TransferPrecheck,
        &[StepState::Finished, StepState::Failed],
    );
    ended.await.unwrap();
    let items = project.precheck_items(node).await.unwrap();
    let found = items.iter().find(|item| item.key == key && item.side() == side);
    found.unwrap_or_else(|| panic!("no {key} in {items:#?}")).clone()
}

#[track_caller]
fn assert_item(item: &PrecheckItem, status: PrecheckStatus, words: &[&str]) {
    let said = format!("{} {}", item.message, item.action);
    assert!(
        item.status() == status && words.iter().all(|word| said.contains(word)),
        "{item:#?}"
    );
}

async fn verified(project: &ProjectClient, node: &OmsNode) {
    let ended = project.wait_step(node, StepKind::FullVerifier, &[StepState::Finished]);
    assert!(ended.await.unwrap().verification.unwrap().consistent);
}
