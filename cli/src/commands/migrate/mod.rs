//! `omsnode migrate`: runs one migration on an embedded node that lives as long as the command.

mod embedded;
mod plan;
mod project;
mod report;
mod switchover;

use std::path::PathBuf;

use clap::Args;
use oms_node::StopReason;

pub(crate) use self::embedded::with_temporary_node;
use self::{plan::MigrationPlan, switchover::SwitchoverArgs};
use super::start::on_runtime;
use crate::signals::ShutdownSignals;
use crate::{client::Context, error::CliError, exit::Exit, timeout::Timeout};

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
    /// After the verdict "equal", go on applying changes until Ctrl-C; after a switchover, those of reverse replication
    #[arg(long, conflicts_with = "no_incremental")]
    keep_running: bool,
    /// Replicate schema changes, DROP and TRUNCATE included; a table is rebuilt if its change cannot be converted
    #[arg(long, conflicts_with = "no_incremental")]
    follow_ddl: bool,
    /// After an error of one table, leave that table out and go on with the others
    #[arg(long, conflicts_with = "no_incremental")]
    park_tables: bool,
    /// From postgres: set REPLICA IDENTITY FULL for the tables that need it, and undo that at the release
    #[arg(long, conflicts_with = "no_incremental")]
    set_replica_identity: bool,
    #[command(flatten)]
    switchover: SwitchoverArgs,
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
    let migration = tokio::select! {
        migration = MigrationPlan::from_arguments(arguments, context) => migration?,
        () = signals.next() => return Err(CliError::Interrupted),
    };
    let directory = arguments.data_dir.display();
    let (_telemetry, mut daemon, node) = Box::pin(embedded::start(&arguments.data_dir, context)).await?;
    let keeps_log = migration.keeps_log.filter(|_| !arguments.release);
    let work = project::run_migration(&node, migration, arguments);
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
    if matches!(
        ended,
        Ok(Exit::Differences | Exit::Failure | Exit::NeedsUser) | Err(CliError::ProjectFailed { .. })
    ) && !context.out.is_json()
    {
        context.out.note(&format!(
            "the same command tries again; for `omsnode project …` commands, first run `omsnode start --data-dir {directory}`"
        ))?;
    }
    ended
}
