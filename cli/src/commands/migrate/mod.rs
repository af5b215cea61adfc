//! `omsnode migrate`: runs one migration on an embedded node that lives as long as the command.

mod plan;
mod project;

use std::path::PathBuf;

use clap::Args;
use oms_config::NodeConfig;
use oms_node::{Daemon, StopReason};

use self::plan::MigrationPlan;
use super::start::{ShutdownSignals, message_of, on_runtime, start_logging};
use crate::{client::Context, error::CliError, exit::Exit, login::ApiToken, timeout::Timeout};

#[derive(Args, Debug)]
#[command(
    after_help = "Example: omsnode migrate mysql://oms@10.0.0.5/shop oceanbase://oms@tenant@10.0.0.9\n\nPasswords come from the URLs, from OMSNODE_SOURCE_PASSWORD and OMSNODE_DESTINATION_PASSWORD, or from a question.\nThe same command goes on after Ctrl-C or an error, and after a verdict applies what has changed since and verifies again."
)]
pub(crate) struct MigrateArgs {
    /// KIND://USER@HOST:PORT/DATABASE of the database that is read
    source: String,
    /// The same of the database that is written; a DATABASE here is the new name of the only one that moves
    destination: String,
    /// A database that moves, beside that of the source's URL; of postgres a schema [default: public]; may be repeated
    #[arg(long)]
    database: Vec<String>,
    /// Copy and verify only, for a source that is not written to or has no binary log
    #[arg(long)]
    no_incremental: bool,
    /// After the verdict "equal", go on applying changes until Ctrl-C
    #[arg(long, conflicts_with = "no_incremental")]
    keep_running: bool,
    /// Replicate schema changes, DROP and TRUNCATE included; a table is rebuilt if its change cannot be converted
    #[arg(long, conflicts_with = "no_incremental")]
    follow_ddl: bool,
    /// After an error of one table, leave that table out and go on with the others
    #[arg(long, conflicts_with = "no_incremental")]
    park_tables: bool,
    /// End the migration for good: remove the captured changes and the checkpoints at the destination
    #[arg(long, conflicts_with = "keep_running")]
    release: bool,
    /// Directory for the migration's state, captured changes and log
    #[arg(long, value_name = "DIR", default_value = "omsnode-migrate")]
    data_dir: PathBuf,
    #[command(flatten)]
    timeout: Timeout,
}

pub(crate) fn run(arguments: &MigrateArgs, context: &Context) -> Result<Exit, CliError> {
    let ended = on_runtime(Box::pin(migrate(arguments, context)));
    if matches!(ended, Err(CliError::Interrupted | CliError::TimedOut(_))) && !context.out.is_json() {
        context
            .out
            .note("the migration is stopped; the same command goes on with it")?;
    }
    ended
}

async fn migrate(arguments: &MigrateArgs, context: &Context) -> Result<Exit, CliError> {
    let mut signals = ShutdownSignals::listen()?;
    let config = NodeConfig {
        data_dir: arguments.data_dir.clone(),
        listen: "127.0.0.1:0".to_owned(),
        // Nobody else has business with this node.
        require_login: true,
        ..NodeConfig::default()
    };
    let migration = tokio::select! {
        migration = MigrationPlan::of(arguments, context) => migration?,
        () = signals.next() => return Err(CliError::Interrupted),
    };
    let directory = config.data_dir.display().to_string();
    std::fs::create_dir_all(&config.data_dir).map_err(CliError::io(&directory))?;
    let _telemetry = start_logging(&config, Some(config.data_dir.join("omsnode.log")))?;
    let mut daemon = Box::pin(Daemon::start(&config))
        .await
        .map_err(|e| CliError::Daemon {
            code: e.code(),
            message: message_of(&e),
        })?;
    let node = Context {
        credentials: None,
        token: ApiToken::find(Some(&config.data_dir.join(oms_node::LOCAL_TOKEN_FILE)), "")?,
        ..context.at(&daemon.address().to_string())
    };
    let keeps_log = migration.keeps_log.filter(|_| !arguments.release);
    let work = project::carry_out(&node, migration, arguments);
    let ended = tokio::select! {
        ended = arguments.timeout.limit(plan::PROJECT, work) => ended,
        () = signals.next() => Err(CliError::Interrupted),
        reason = daemon.ended() => Err(match reason {
            StopReason::Asked => CliError::Interrupted,
            StopReason::Failed { code, message } => CliError::Daemon { code, message },
        }),
    };
    tokio::select! {
        () = Box::pin(daemon.stop()) => {}
        () = signals.next() => {}
    }
    if let Some(what) = keeps_log.filter(|_| !context.out.is_json()) {
        context.out.note(&format!(
            "once capture has begun, {what} keeps WAL at the source until this command is run with --release"
        ))?;
    }
    if matches!(ended, Ok(Exit::Differences) | Err(CliError::ProjectFailed { .. })) && !context.out.is_json()
    {
        context.out.note(&format!(
            "the same command tries again; for `omsnode project …` commands, first run `omsnode start --data-dir {directory}`"
        ))?;
    }
    ended
}
