//! Runs a node in this process for the length of one command, in a temporary directory.

use oms_proto::v1::ProjectSpec;

use super::{background::start_daemon, other_schemas, plan::MigrationPlan, project::register_data_source};
use crate::{client::Context, error::CliError, exit::Exit, local_node, signals::ShutdownSignals};

/// Runs `work` with the spec and the [route](MigrationPlan::route) that `migrate` would use, on a node that has its data sources.
pub(crate) async fn with_temporary_node(
    urls: [&str; 2],
    databases: &[String],
    incremental: bool,
    context: &Context,
    work: impl AsyncFnOnce(&Context, ProjectSpec, String) -> Result<Exit, CliError>,
) -> Result<Exit, CliError> {
    let mut signals = ShutdownSignals::listen()?;
    let plan = tokio::select! {
        plan = MigrationPlan::between(urls, databases, incremental, context) => plan?,
        () = signals.next() => return Err(CliError::Interrupted),
    };
    let route = plan.route();

    let directory = tempfile::tempdir().map_err(CliError::io("a temporary directory"))?;
    let (_telemetry, daemon) = Box::pin(start_daemon(directory.path())).await?;
    let working = async {
        let node = local_node::require(directory.path(), context)?;
        for end in plan.ends {
            register_data_source(&node, end, false).await?;
        }
        if let Some(schema) = plan.assumed_schema {
            other_schemas::refuse(&node, schema).await?;
        }
        work(&node, plan.spec, route).await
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
