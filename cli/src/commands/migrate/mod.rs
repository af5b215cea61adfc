//! `omsnode migrate`: runs one migration, as a client of the node in its directory.

mod attachment;
mod background;
mod chain;
mod control;
mod options;
mod other_schemas;
mod plan;
mod project;
mod reconcile;
mod report;
mod switchover;
mod temporary;
mod verification;
mod workflow;

use std::path::Path;

use clap::Args;
use oms_types::codes;

pub(crate) use self::temporary::with_temporary_node;
use self::{
    attachment::{Attachment, Departure},
    chain::{ProjectChain, has_switched_over},
    plan::MigrationPlan,
    switchover::SwitchoverArgs,
    workflow::Workflow,
};
use super::{
    project::{SwitchoverDriver, offer_actions},
    start::on_runtime,
};
use crate::{
    client::Context,
    error::CliError,
    exit::Exit,
    local_node::MIGRATE_DIR,
    signals::{Hangup, ShutdownSignals},
    timeout::Timeout,
};

#[derive(Args, Debug)]
#[command(
    after_help = "Example: omsnode migrate mysql://oms@10.0.0.5/shop oceanbase://oms@tenant@10.0.0.9\n\nPasswords come from the URLs, from OMSNODE_SOURCE_PASSWORD and OMSNODE_DESTINATION_PASSWORD, or from a question.\nThe same command goes on after Ctrl-C or an error, and after a verdict applies what has changed since and verifies again.\nWhile the migration's node runs, `omsnode project` commands in the same directory talk to it."
)]
pub(crate) struct MigrateArgs {
    /// KIND://USER@HOST:PORT/DATABASE of the database that is read
    #[arg(required_unless_present_any = ["control", "detach"], requires = "destination", conflicts_with = "control")]
    source: Option<String>,
    /// The same of the database that is written; a DATABASE here is the new name of the only one that moves
    destination: Option<String>,
    /// A database that moves, beside that of the source's URL; of postgres a schema [default: public, if no other has tables]; may be repeated
    #[arg(long)]
    database: Vec<String>,
    /// Copy and verify only, for a source that is not written to or has no binary log
    #[arg(long)]
    no_incremental: bool,
    /// After the verdict "equal", go on applying changes until Ctrl-C; after a switchover, those of reverse replication
    #[arg(long, conflicts_with = "no_incremental")]
    keep_running: bool,
    /// Leave the node running, and replicating, when this command ends. Without URLs, only start it
    #[arg(long, conflicts_with_all = ["release", "status", "stop"])]
    detach: bool,
    /// Replicate schema changes, DROP and TRUNCATE included; a table is rebuilt if its change cannot be converted
    #[arg(long, conflicts_with = "no_incremental")]
    follow_ddl: bool,
    /// After an error of one table, leave that table out and go on with the others
    #[arg(long, conflicts_with = "no_incremental")]
    park_tables: bool,
    /// From postgres: set REPLICA IDENTITY FULL for the tables that need it, and undo that at the release
    #[arg(long, conflicts_with = "no_incremental")]
    set_replica_identity: bool,
    /// Empty and overwrite destination tables that hold rows, even if another migration has switched over to them
    #[arg(long, requires = "source")]
    overwrite_production: bool,
    #[command(flatten)]
    switchover: SwitchoverArgs,
    /// End the migration for good: remove the captured changes and the checkpoints at the destination
    #[arg(long, conflicts_with = "keep_running")]
    release: bool,
    /// Without URLs: show the migration, the writable database and the address of the web console
    #[arg(long, group = "control")]
    status: bool,
    /// Without URLs: cancel the switchover that is under way, and give the source its writes back
    #[arg(long, group = "control")]
    cancel_switchover: bool,
    /// Without URLs: stop the migration's node. Nothing is replicated until the next command starts it
    #[arg(long, group = "control")]
    stop: bool,
    /// Be the migration's node
    #[arg(long, group = "control", hide = true)]
    serve: bool,
    /// Directory for the migration's state, captured changes and log
    #[arg(long, value_name = "DIR", default_value = MIGRATE_DIR)]
    data_dir: String,
    #[command(flatten)]
    timeout: Timeout,
}

impl MigrateArgs {
    /// Whether the node outlives the command. Only a running node keeps a switchover prepared.
    fn detaches(&self) -> bool {
        self.detach || self.switchover.prepare
    }

    /// Refuses options that would have no effect, which the parser's rules cannot express.
    fn check(&self) -> Result<(), CliError> {
        let write_stop = &self.switchover.write_stop;
        let switches = self.switchover.switches();
        let has_options =
            self.follow_ddl || self.park_tables || self.set_replica_identity || self.no_incremental;
        let needs_urls =
            switches || has_options || self.release || self.keep_running || !self.database.is_empty();

        let message = if self.source.is_none() && needs_urls {
            "these options need the URLs of source and destination"
        } else if write_stop.max_write_stop.is_some() && !switches {
            "--max-write-stop needs --switch-over or --switch-back"
        } else if write_stop.traffic_command.is_some() && !switches && !self.cancel_switchover {
            "--traffic-command needs --switch-over, --switch-back or --cancel-switchover"
        } else {
            return Ok(());
        };
        Err(CliError::Usage(message.to_owned()))
    }
}

pub(crate) fn run(arguments: &MigrateArgs, context: &Context) -> Result<Exit, CliError> {
    let data_dir = Path::new(&arguments.data_dir);
    if arguments.serve {
        return on_runtime(Box::pin(background::serve(data_dir, &context.out)));
    }

    arguments.check()?;
    if arguments.source.is_none() {
        control::require_migration(data_dir)?;
    }

    if arguments.status {
        on_runtime(Box::pin(control::status(data_dir, context)))
    } else if arguments.stop {
        on_runtime(Box::pin(control::stop(data_dir, context)))
    } else {
        on_runtime(Box::pin(migrate(arguments, context)))
    }
}

/// Does the command's work at the node. However that ends, the write stop is settled, and the output says where things stand.
async fn migrate(arguments: &MigrateArgs, context: &Context) -> Result<Exit, CliError> {
    let data_dir = Path::new(&arguments.data_dir);
    let mut signals = ShutdownSignals::listen()?;
    let mut plan = None;
    if arguments.source.is_some() {
        tokio::select! {
            planned = MigrationPlan::from_arguments(arguments, context) => plan = Some(planned?),
            () = signals.next() => return Err(CliError::Interrupted),
        }
    }
    let keeps_log = plan.as_ref().and_then(|plan| plan.keeps_log);

    let mut hangup = Hangup::listen()?;
    let mut node = Attachment::begin(data_dir, context).await?;
    if arguments.detaches() {
        background::detach(data_dir)?;
    }

    let mut driver = arguments.switchover.driver();
    let mut is_terminal_closed = false;
    let mut ended = tokio::select! {
        // The signal comes before the errors that a closed terminal causes.
        biased;
        () = hangup.next() => {
            is_terminal_closed = true;
            Err(CliError::Interrupted)
        }
        () = signals.next() => Err(CliError::Interrupted),
        ended = arguments.timeout.limit(plan::PROJECT, work(&node, plan, arguments, &mut driver)) => ended,
        () = node.node_ended() => Err(background::ended_error(data_dir)),
    };
    is_terminal_closed |= has_lost_terminal(&ended);
    if let Err(error) = ended {
        ended = Err(node.explain(error).await);
    }

    let settling = async {
        if !node.is_alive() && (!node.was_stopped() || driver.has_reached_stop()) {
            node.renew().await?;
        }
        driver.settle(&node.context).await
    };
    let settled = tokio::select! {
        settled = Box::pin(settling) => settled,
        () = signals.next() => Err(CliError::Interrupted),
    };
    let ended = driver.outcome(context, ended, settled);

    let closing = Closing {
        arguments,
        keeps_log,
        is_terminal_closed,
    };
    tokio::select! {
        closed = Box::pin(closing.close(node, &driver, ended)) => closed,
        () = signals.next() => Err(CliError::Interrupted),
    }
}

async fn work(
    node: &Attachment,
    plan: Option<MigrationPlan>,
    arguments: &MigrateArgs,
    driver: &mut SwitchoverDriver,
) -> Result<Exit, CliError> {
    let workflow = Workflow {
        context: &node.context,
        arguments,
        driver,
        has_started_node: node.has_started_node,
    };

    match plan {
        Some(plan) => Box::pin(workflow.run(plan)).await,
        None if arguments.cancel_switchover => {
            Box::pin(control::cancel_switchover(workflow.context, workflow.driver)).await
        }
        None => Ok(Exit::Ok),
    }
}

/// A terminal may refuse output before its signal arrives, or without one.
fn has_lost_terminal(ended: &Result<Exit, CliError>) -> bool {
    let hung_up = Some(rustix::io::Errno::IO.raw_os_error());

    matches!(ended, Err(CliError::Output(error) | CliError::Io { source: error, .. }) if error.raw_os_error() == hung_up)
}

/// The end of a command: its last lines, and what becomes of the node.
struct Closing<'a> {
    arguments: &'a MigrateArgs,
    /// As [`MigrationPlan::keeps_log`].
    keeps_log: Option<&'static str>,
    is_terminal_closed: bool,
}

impl Closing<'_> {
    async fn close(
        &self,
        node: Attachment,
        driver: &SwitchoverDriver,
        ended: Result<Exit, CliError>,
    ) -> Result<Exit, CliError> {
        let out = node.context.out.clone();
        let has_found_rows = ended.as_ref().err().and_then(CliError::code)
            == Some(codes::import::DESTINATION_NOT_EMPTY.as_str());
        let ended = Box::pin(offer_actions(&node.context, ended)).await;

        let chain = ProjectChain::load(&node.context).await.ok();
        let first = chain.as_ref().and_then(|chain| chain.projects.first());
        let name = first.map(|project| project.id.as_str());
        let are_writes_stopped = Box::pin(driver.report_writable(&node.context, name)).await;

        let is_released = self.arguments.release && matches!(ended, Ok(Exit::Ok));
        let departure = if is_released {
            Departure::Stop
        } else if self.arguments.detaches() || self.is_terminal_closed || are_writes_stopped {
            Departure::Detach
        } else {
            Departure::StopIfUnused
        };
        let node_goes_on = node.end(departure).await?;
        if is_released {
            return ended;
        }

        // The exit code stands, also where nobody reads these lines any more.
        let is_fallback = chain.as_ref().is_some_and(|chain| {
            chain.replicating().is_some() && chain.projects.first().is_some_and(has_switched_over)
        });
        if is_fallback && !node_goes_on {
            let _ = out.warning(&format!(
                "reverse replication has stopped with the node, and the database keeps its changes for a limited time (OceanBase: \
                 undo_retention). For as long as you need the fallback, run `{}`",
                self.command("--detach")
            ));
        }
        if !out.is_json() {
            for note in self.notes(&ended, node_goes_on, is_fallback || has_found_rows) {
                let _ = out.note(&note);
            }
        }
        ended
    }

    /// Says how to go on. `has_advice`: an earlier line has said it.
    fn notes(&self, ended: &Result<Exit, CliError>, node_goes_on: bool, has_advice: bool) -> Vec<String> {
        let arguments = self.arguments;
        let mut notes = Vec::new();
        if let Some(what) = self.keeps_log {
            notes.push(format!(
                "once capture has begun, {what} keeps WAL at the source until this command is run with --release"
            ));
        }
        if node_goes_on {
            notes.push(format!(
                "the node goes on in the background; `{}` shows it, and `{}` stops it",
                self.command("--status"),
                self.command("--stop")
            ));
            return notes;
        }

        let is_verdict =
            arguments.source.is_some() && !arguments.no_incremental && !arguments.switchover.switches();
        match ended {
            Err(CliError::Interrupted | CliError::TimedOut(_)) => {
                notes.push("the migration is stopped; the same command goes on with it".to_owned());
            }
            Ok(Exit::Ok) if is_verdict && !has_advice => notes.push(
                "changes are no longer applied; stop writing to the source and run the same command again for a last verdict"
                    .to_owned(),
            ),
            Ok(Exit::Differences | Exit::Failure | Exit::NeedsUser) => notes.push(format!(
                "{}`omsnode project …` commands need the node: `{}` starts it",
                if has_advice { "" } else { "the same command tries again; " },
                self.command("--detach")
            )),
            _ => {}
        }
        notes
    }

    /// A command for this migration's directory.
    fn command(&self, flag: &str) -> String {
        match self.arguments.data_dir.as_str() {
            MIGRATE_DIR => format!("omsnode migrate {flag}"),
            data_dir => format!(
                "omsnode migrate {flag} --data-dir {}",
                shlex::try_quote(data_dir).unwrap_or_default()
            ),
        }
    }
}
