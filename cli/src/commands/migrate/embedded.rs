//! Starts a node that lives as long as one command.

use std::path::Path;

use oms_config::NodeConfig;
use oms_node::Daemon;
use oms_proto::v1::ProjectSpec;
use oms_telemetry::TelemetryGuard;

use super::{plan::MigrationPlan, project::register_data_source};
use crate::{
    client::Context,
    commands::start::{message_of, start_logging},
    error::CliError,
    exit::Exit,
    login::ApiToken,
    signals::ShutdownSignals,
};

/// Starts it, and gives the context that talks to it. It logs to a file in its directory.
pub(super) async fn start(
    data_dir: &Path,
    context: &Context,
) -> Result<(TelemetryGuard, Daemon, Context), CliError> {
    let config = NodeConfig {
        data_dir: data_dir.to_owned(),
        listen: "127.0.0.1:0".to_owned(),
        // Nobody else has business with this node.
        require_login: true,
        ..NodeConfig::default()
    };
    std::fs::create_dir_all(data_dir).map_err(CliError::io(data_dir.display().to_string()))?;
    let telemetry = start_logging(&config, Some(data_dir.join("omsnode.log")))?;
    let daemon = Box::pin(Daemon::start(&config))
        .await
        .map_err(|e| CliError::Daemon {
            code: e.code(),
            message: message_of(&e),
        })?;
    let node = Context {
        credentials: None,
        token: ApiToken::find(Some(&data_dir.join(oms_config::LOCAL_TOKEN_FILE)), "")?,
        ..context.at(&daemon.address().to_string())
    };
    Ok((telemetry, daemon, node))
}

/// Runs `work` with the spec that `migrate` would use, on a temporary node that has its data sources.
pub(crate) async fn with_temporary_node(
    urls: [&str; 2],
    databases: &[String],
    incremental: bool,
    context: &Context,
    work: impl AsyncFnOnce(&Context, ProjectSpec) -> Result<Exit, CliError>,
) -> Result<Exit, CliError> {
    let mut signals = ShutdownSignals::listen()?;
    let MigrationPlan { ends, spec, .. } = tokio::select! {
        plan = MigrationPlan::between(urls, databases, incremental, context) => plan?,
        () = signals.next() => return Err(CliError::Interrupted),
    };
    let directory = tempfile::tempdir().map_err(CliError::io("a temporary directory"))?;
    let (_telemetry, daemon, node) = Box::pin(start(directory.path(), context)).await?;
    let working = async {
        for end in ends {
            register_data_source(&node, end, false).await?;
        }
        work(&node, spec).await
    };
    let ended = tokio::select! {
        ended = Box::pin(working) => ended,
        () = signals.next() => Err(CliError::Interrupted),
    };
    tokio::select! {
        () = Box::pin(daemon.stop()) => {}
        () = signals.next() => {}
    }
    ended
}
