//! `omsnode project`: defines the subcommands and dispatches them.

mod changes;
pub(super) mod conflicts;
mod ddl;
mod emergency;
mod from_debezium;
pub(super) mod handover;
mod inspect;
mod lifecycle;
mod logs;
mod objects;
mod partial_verification;
mod preview;
mod recopy;
mod several;
mod source_watch;
pub(super) mod spec_file;
mod switchover;
mod tune;
mod verify;
mod wait;

use std::time::Duration;

use clap::{
    Args, Subcommand,
    builder::{PossibleValuesParser, TypedValueParser as _},
};
use oms_proto::v1::{ObjectState, ProjectState, VerifyScope};

use crate::{
    client::Context,
    error::CliError,
    exit::Exit,
    timeout::Timeout,
    watch::{self, FollowArgs, WatchCondition},
};

pub(crate) use inspect::precheck_table;
pub(crate) use spec_file::read as read_spec;
#[cfg(feature = "daemon")]
pub(crate) use {
    inspect::{explain_prechecks, offer_actions, show as show_project},
    lifecycle::{ResumeDecisionArgs, resume_confirmed},
    switchover::{
        direction::{Writable, migration_of},
        driver::{DriverOptions, SwitchoverDriver, switchover_of},
        traffic::WriteStopArgs,
    },
};

#[derive(Subcommand, Debug)]
pub(crate) enum ProjectCommand {
    /// Check a spec file and run the prechecks without storing anything
    Validate {
        #[command(flatten)]
        file: spec_file::SpecFile,
        /// Do not connect to the databases
        #[arg(long)]
        offline: bool,
    },
    /// Show what a spec file selects, the statements it would run, and what stays at the source and why. Stores nothing
    Preview(preview::PreviewArgs),
    /// Print the spec of a project, to keep it or to make another project like it
    Export {
        /// Name or id
        name: String,
        /// With every default filled in
        #[arg(long)]
        effective: bool,
    },
    /// Print the spec that continues a Debezium connector's topics, and name the settings that it does not honour
    FromDebezium(Box<from_debezium::FromDebeziumArgs>),
    /// Create a project from a spec file
    Create {
        #[command(flatten)]
        file: spec_file::SpecFile,
        /// Take options that the file lacks from this template
        #[arg(long, value_name = "NAME")]
        template: Option<String>,
        /// Start it at once
        #[arg(long)]
        start: bool,
        #[command(flatten)]
        watching: WatchArgs,
    },
    /// Start a project
    Start {
        /// Name or id
        name: String,
        #[command(flatten)]
        watching: WatchArgs,
    },
    /// Pause a project. Changes at the source are still captured, so that nothing is missed
    Pause {
        /// Name or id
        name: String,
    },
    /// Go on with a paused or failed project at the first step that is not done
    Resume {
        /// Name or id
        name: String,
        #[command(flatten)]
        decision: lifecycle::ResumeDecisionArgs,
        #[command(flatten)]
        watching: WatchArgs,
    },
    /// Show the change that the destination refused, with its key
    FailedChange {
        /// Name or id
        name: String,
    },
    /// List the changes that were skipped because the destination cannot hold a value, with their keys
    SkippedChanges {
        /// Name or id
        name: String,
    },
    /// Compare tables and write the rows that differ, then go on and verify
    Repair(recopy::RepairArgs),
    /// Empty tables at the destination and copy them again, then go on and verify
    Recopy(recopy::RecopyArgs),
    /// Replace tables at the destination with copies that have the source's present definitions, while the others are replicated
    Rebuild(recopy::RebuildArgs),
    /// Capture from the present on, after the source went back in time or lost its log, where `recopy --all` is refused
    RestartCapture(recopy::RestartCaptureArgs),
    /// Raise the destination's counters and sequences to the source's, before applications move without a switchover
    HandOver {
        /// Name or id
        name: String,
    },
    /// End a project for good: its components and captured changes are removed, the data stays. Without a switchover, it first does what `hand-over` does
    Release {
        /// Name or id
        name: String,
        /// Give up what cannot be removed, for example because the destination is gone; `project show` then says what
        /// stays where
        #[arg(long)]
        force: bool,
        /// Wait until it is released
        #[arg(short, long)]
        watch: bool,
        #[command(flatten)]
        timeout: Timeout,
    },
    /// Delete a project that was never started or is released
    #[command(visible_alias = "rm")]
    Delete {
        /// Name or id
        name: String,
    },
    /// List projects
    #[command(visible_alias = "ls")]
    List(inspect::ListArgs),
    /// Show a project with its steps
    Show {
        /// Name or id
        name: String,
    },
    /// Watch a project: bars on a terminal, lines in a pipe, one object per line with --output json
    Watch {
        /// Name or id
        name: String,
        #[command(flatten)]
        follow: FollowArgs,
        #[command(flatten)]
        timeout: Timeout,
    },
    /// Wait until everything that is in the source's log now is at the destination
    Wait {
        /// Name or id
        name: String,
        /// Until the destination has caught up with the present end of the source's log (the default)
        #[arg(long)]
        caught_up: bool,
        /// Give up after this time, with exit code 4
        #[arg(long, value_name = "DURATION", value_parser = watch::duration)]
        timeout: Option<Duration>,
    },
    /// Show the latest log lines of a project's components
    Logs(logs::LogsArgs),
    /// Verify again. In a FAILED project, changes that are not applied count as differences
    Verify {
        /// Name or id
        name: String,
        /// What to compare
        #[arg(long, value_parser = scope_parser(), default_value = "all")]
        scope: VerifyScope,
        /// Compare only this table: DATABASE.TABLE at the source, names with dots in backquotes. May be repeated
        #[arg(long, value_name = "NAME", conflicts_with = "scope")]
        table: Vec<String>,
        /// Wait for the result: exit code 3 if both sides differ
        #[arg(short, long)]
        wait: bool,
        #[command(flatten)]
        timeout: Timeout,
    },
    /// End a running or failed verification without a result
    SkipVerification {
        /// Name or id
        name: String,
    },
    /// List the tables of the last verification
    VerifiedTables {
        /// Name or id
        name: String,
    },
    /// List the rows that differ
    Diff(verify::DiffArgs),
    /// List the rows that were changed at both ends, and what was decided; restore a losing row
    Conflicts(conflicts::ConflictArgs),
    /// List the items of the last precheck
    Prechecks {
        /// Name or id
        name: String,
    },
    /// List the objects of the schema migration; add and remove objects of a project that exists
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
    Objects {
        #[command(subcommand)]
        command: Option<changes::ObjectsCommand>,
        #[command(flatten)]
        list: objects::ListArgs,
    },
    /// Decide about objects whose schema migration failed
    Object {
        #[command(subcommand)]
        command: objects::ObjectCommand,
    },
    /// List and decide about DDL statements of the source
    Ddl {
        #[command(subcommand)]
        command: ddl::DdlCommand,
    },
    /// Make the destination the database that applications use: stop writes, drain, verify, end, with proof of each
    Switchover {
        #[command(subcommand)]
        command: switchover::SwitchoverCommand,
    },
    /// Show rates, lag and the counts per table of the last seven days
    History {
        /// Name or id
        name: String,
        #[command(flatten)]
        since: super::history::SinceArgs,
    },
    /// Watch a project for five seconds, and say whether the source, the network or the destination bounds its speed
    Diagnose {
        /// Name or id
        name: String,
    },
    /// Change limits and concurrency, also while the project runs: it goes on with the new ones at once
    Tune(tune::TuneArgs),
    /// Change the name and options of a project that exists
    Set(several::SetArgs),
    /// Make a new project with the objects and options of another one, in whatever state that is
    Copy {
        /// Name or id
        name: String,
        /// Name of the new project
        new_name: String,
    },
    /// Do one thing to several projects: those that it can be done to
    Batch(several::BatchArgs),
    /// Options to make projects of
    Template {
        #[command(subcommand)]
        command: several::TemplateCommand,
    },
    /// List the labels and how many projects carry each
    Labels,
    /// Add and remove labels
    Label {
        /// Name or id
        name: String,
        /// Label to add; may be repeated
        #[arg(long, required_unless_present = "remove")]
        add: Vec<String>,
        /// Label to remove; may be repeated
        #[arg(long)]
        remove: Vec<String>,
    },
}

/// The options for watching a project after the command has started it.
#[derive(Args, Clone, Debug)]
pub(crate) struct WatchArgs {
    /// Watch the project, as `project watch` does
    #[arg(short, long)]
    watch: bool,
    /// Watch the project until this point
    #[arg(long, value_enum)]
    until: Option<WatchCondition>,
    #[command(flatten)]
    timeout: Timeout,
}

impl WatchArgs {
    /// The watch options, if a watch was requested.
    fn wanted(&self) -> Option<FollowArgs> {
        (self.watch || self.until.is_some()).then(|| FollowArgs {
            until: self.until.unwrap_or(WatchCondition::Finished),
            ..FollowArgs::default()
        })
    }
}

fn state_parser() -> impl clap::builder::TypedValueParser<Value = ProjectState> {
    PossibleValuesParser::new(ProjectState::NAMES)
        .map(|name| ProjectState::from_name(&name).unwrap_or_default())
}

pub(super) fn object_state_parser() -> impl clap::builder::TypedValueParser<Value = ObjectState> {
    PossibleValuesParser::new(ObjectState::NAMES)
        .map(|name| ObjectState::from_name(&name).unwrap_or_default())
}

fn scope_parser() -> impl clap::builder::TypedValueParser<Value = VerifyScope> {
    PossibleValuesParser::new(VerifyScope::NAMES)
        .map(|name| VerifyScope::from_name(&name).unwrap_or_default())
}

impl ProjectCommand {
    /// Whether the command has work to finish or undo after Ctrl-C.
    pub(crate) fn handles_signals(&self) -> bool {
        matches!(self, Self::Switchover { command } if command.moves_traffic())
    }
}

pub(crate) async fn run(command: ProjectCommand, context: &Context) -> Result<Exit, CliError> {
    let ended = Box::pin(dispatch(command, context)).await;
    Box::pin(inspect::offer_actions(context, ended)).await
}

async fn dispatch(command: ProjectCommand, context: &Context) -> Result<Exit, CliError> {
    use ProjectCommand as C;
    match command {
        C::Validate { file, offline } => lifecycle::validate(context, &file, offline).await,
        C::Preview(arguments) => preview::preview(context, &arguments).await,
        C::Export { name, effective } => preview::export(context, name, effective).await,
        C::FromDebezium(arguments) => Box::pin(from_debezium::run(context, *arguments)).await,
        C::Create {
            file,
            template,
            start,
            watching,
        } => lifecycle::create(context, &file, template, start, &watching).await,
        C::Start { name, watching } => lifecycle::start(context, name, &watching).await,
        C::Pause { name } => lifecycle::pause(context, name).await,
        C::Resume {
            name,
            decision,
            watching,
        } => lifecycle::resume(context, name, decision, &watching).await,
        C::FailedChange { name } => recopy::failed_change(context, name).await,
        C::SkippedChanges { name } => recopy::skipped_changes(context, name).await,
        C::Rebuild(arguments) => recopy::rebuild(context, arguments).await,
        C::Repair(arguments) => recopy::repair(context, arguments).await,
        C::RestartCapture(arguments) => recopy::restart_capture(context, arguments).await,
        C::Recopy(arguments) => recopy::recopy(context, arguments).await,
        C::HandOver { name } => handover::hand_over(context, &name).await,
        C::Release {
            name,
            force,
            watch,
            timeout,
        } => lifecycle::release(context, name, force, watch.then_some(timeout)).await,
        C::Delete { name } => lifecycle::delete(context, name).await,
        C::Label { name, add, remove } => lifecycle::label(context, name, add, remove).await,
        C::Tune(arguments) => tune::tune(context, arguments).await,
        C::List(arguments) => inspect::list(context, arguments).await,
        C::Show { name } => inspect::show(context, name).await,
        C::Prechecks { name } => inspect::prechecks(context, name).await,
        C::Watch {
            name,
            follow,
            timeout,
        } => {
            timeout
                .limit(&name, watch::follow(context, &name, 0, &follow))
                .await
        }
        C::Wait {
            name,
            caught_up: _,
            timeout,
        } => wait::caught_up(context, name, timeout).await,
        C::Verify {
            name,
            table,
            wait,
            timeout,
            ..
        } if !table.is_empty() => {
            partial_verification::verify(context, name, &table, wait.then_some(timeout)).await
        }
        C::Verify {
            name,
            scope,
            wait,
            timeout,
            ..
        } => verify::verify(context, name, scope, wait.then_some(timeout)).await,
        C::Logs(arguments) => logs::run(context, &arguments).await,
        C::SkipVerification { name } => verify::skip(context, name).await,
        C::VerifiedTables { name } => verify::tables(context, name).await,
        C::Diff(arguments) => verify::diff(context, arguments).await,
        C::Conflicts(arguments) => conflicts::list(context, arguments).await,
        C::Objects {
            command: Some(command),
            ..
        } => changes::run(context, command).await,
        C::Objects { command: None, list } => objects::list(context, list).await,
        C::Set(arguments) => several::set(context, arguments).await,
        C::Copy { name, new_name } => several::copy(context, name, new_name).await,
        C::Batch(arguments) => several::batch(context, arguments).await,
        C::Template { command } => several::template(context, command).await,
        C::History { name, since } => super::history::history(context, name, 0, since).await,
        C::Diagnose { name } => super::history::diagnose(context, name).await,
        C::Labels => several::labels(context).await,
        C::Ddl { command } => ddl::run(context, command).await,
        C::Switchover { command } => Box::pin(switchover::run(context, command)).await,
        C::Object { command } => objects::decide(context, command).await,
    }
}
