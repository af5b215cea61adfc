//! The uses of `omsnode migrate` that need no URLs: showing the migration, stopping its node and cancelling its switchover.

use std::path::Path;

use oms_config::LOCAL_TOKEN_FILE;
use oms_proto::v1::{NextStep, Project, Switchover, SwitchoverState};

use super::{background, chain::ProjectChain};
use crate::{
    client::Context,
    commands::project::{SwitchoverDriver, show_project},
    error::CliError,
    exit::Exit,
    local_node,
};

/// Refuses a directory that no migration has used, which is usually a wrong working directory.
pub(super) fn require_migration(data_dir: &Path) -> Result<(), CliError> {
    match data_dir.join(LOCAL_TOKEN_FILE).exists() {
        true => Ok(()),
        false => Err(CliError::Usage(format!(
            "{} holds no migration of yours; name its directory with --data-dir",
            data_dir.display()
        ))),
    }
}

/// Shows the project that replicates now, the console's address and the writable database.
pub(super) async fn status(data_dir: &Path, context: &Context) -> Result<Exit, CliError> {
    let node = local_node::require(data_dir, context)?;
    let chain = ProjectChain::load(&node).await?;
    let shown = chain
        .replicating()
        .map(|(project, _)| project)
        .or(chain.projects.last());
    let console = oms_node::has_console().then(|| format!("http://{}/", node.server));
    let token_file = data_dir.join(LOCAL_TOKEN_FILE);

    let writable = chain.writable(&node).await?;

    if node.out.is_json() {
        node.out.json(&serde_json::json!({
            "node": node.server,
            "console": console,
            "token_file": token_file.display().to_string(),
            "writes": writable,
            "project": shown,
        }))?;
        return Ok(Exit::Ok);
    }

    if let Some(project) = shown {
        show_project(&node, project.id.clone()).await?;
    }
    if let Some(url) = console {
        node.out.line(&format!(
            "the web console is at {url}; log in as local, with the text of {} as the password",
            token_file.display()
        ))?;
    }
    if let Some(writable) = writable {
        writable.print(&node.out);
    }
    Ok(Exit::Ok)
}

/// Stops the node, unless it is needed to end a write stop.
pub(super) async fn stop(data_dir: &Path, context: &Context) -> Result<Exit, CliError> {
    if let Some(node) = local_node::connect(data_dir, context)? {
        if !background::is_running(data_dir) {
            let message = "the node was started by `omsnode start`; stop it there, by Ctrl-C or SIGTERM";
            return Err(CliError::Usage(message.to_owned()));
        }

        let chain = ProjectChain::load(&node).await?;
        if let Some(writable) = chain.writable(&node).await? {
            writable.print(&node.out);
        }

        let mut switchovers = chain
            .projects
            .iter()
            .filter_map(|project| project.switchovers.last());
        if switchovers.any(Switchover::is_in_write_stop) {
            let message = "the node must end the write stop first; finish the switchover, or run `omsnode migrate --cancel-switchover`";
            return Err(CliError::Usage(message.to_owned()));
        }
    }

    background::stop(data_dir).await?;
    let message =
        "the node is stopped, and nothing is replicated; `omsnode migrate --detach` starts it again";
    context
        .out
        .done(&serde_json::json!({ "stopped": true }), message)?;
    Ok(Exit::Ok)
}

/// Cancels the switchover that is under way in either direction, and gives the traffic back.
pub(super) async fn cancel_switchover(
    node: &Context,
    driver: &mut SwitchoverDriver,
) -> Result<Exit, CliError> {
    let chain = ProjectChain::load(node).await?;
    let is_under_way = |project: &&Project| {
        let state = project.switchovers.last().map(Switchover::state);
        matches!(
            state,
            Some(SwitchoverState::Running | SwitchoverState::Cancelling)
        )
    };
    let under_way = chain.projects.iter().rfind(is_under_way);
    let Some(project) = under_way.or(chain.needing(&[NextStep::RestoreTraffic])) else {
        return Err(CliError::Usage("no switchover is under way".to_owned()));
    };

    Box::pin(driver.cancel(node, project)).await?;

    let switchover = node
        .project(&project.id)
        .await?
        .switchovers
        .pop()
        .unwrap_or_default();
    Ok(match switchover.state() {
        SwitchoverState::Canceled => Exit::Ok,
        _ => Exit::Failure,
    })
}
