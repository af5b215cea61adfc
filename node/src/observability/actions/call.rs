//! The API calls of which actions consist, and their shell commands.

use oms_core::TableName;
use oms_proto::v1::{
    DecideSwitchoverRequest, ObjectChangeDecision, ObjectDecision, RecopyMode, SwitchoverDecision,
};

/// The user's decision that accompanies a resume call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResumeChoice {
    Plain,
    SafeMode,
    SkipTransaction(u64),
    DdlApplied,
    AcceptDestination,
}

/// One call of the project service, without its project. Tables have their names at the source.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Call {
    Start,
    Resume(ResumeChoice),
    Release {
        force: bool,
    },
    Recopy(RecopyMode, Vec<TableName>),
    ReplaceTopics(Vec<TableName>),
    AddTables(Vec<TableName>),
    RemoveTables(Vec<TableName>),
    FollowDdl,
    /// Sets the option of this key.
    Set(String, String),
    /// With the whole list.
    SkipPrechecks(Vec<String>),
    /// For all objects that failed.
    DecideObjects(ObjectDecision),
    SkipDdl(u64),
    DecideAddition(ObjectChangeDecision),
    Verify,
    DecideSwitchover(DecideSwitchoverRequest),
}

impl Call {
    /// The command that makes this call, for a POSIX shell.
    pub(super) fn command(&self, project: &str) -> String {
        let tables = |tables: &[TableName]| -> Vec<String> {
            let options = tables.iter().map(|table| ["--table".to_owned(), argument(table)]);
            options.flatten().collect()
        };
        let word = |word: &str| vec![word.to_owned()];
        let (verb, arguments): (String, Vec<String>) = match self {
            Self::Start => ("start".into(), Vec::new()),
            Self::Resume(resumption) => {
                let options = match resumption {
                    ResumeChoice::Plain => Vec::new(),
                    ResumeChoice::SafeMode => word("--safe-mode"),
                    ResumeChoice::SkipTransaction(number) => {
                        vec!["--skip-transaction".to_owned(), number.to_string()]
                    }
                    ResumeChoice::DdlApplied => word("--ddl-applied"),
                    ResumeChoice::AcceptDestination => word("--accept-destination"),
                };
                ("resume".into(), options)
            }
            Self::Release { force: true } => ("release".into(), word("--force")),
            Self::Release { force: false } => ("release".into(), Vec::new()),
            Self::Recopy(mode, named) => match mode {
                RecopyMode::Unspecified | RecopyMode::Tables => ("recopy".into(), tables(named)),
                RecopyMode::All => ("recopy".into(), word("--all")),
                RecopyMode::Repair => ("repair".into(), tables(named)),
                RecopyMode::RepairAll => ("repair".into(), word("--all")),
                RecopyMode::Rebuild => ("rebuild".into(), tables(named)),
                RecopyMode::RestartCapture => ("restart-capture".into(), Vec::new()),
                RecopyMode::Resend => ("restart-capture".into(), word("--resend")),
            },
            Self::ReplaceTopics(named) => {
                ("rebuild".into(), [tables(named), word("--delete-topic")].concat())
            }
            Self::AddTables(named) => ("objects add".into(), tables(named)),
            Self::RemoveTables(named) => ("objects remove".into(), tables(named)),
            Self::FollowDdl => ("set".into(), word("incremental.ddl=follow")),
            Self::Set(key, value) => ("set".into(), vec![format!("{key}={value}")]),
            Self::SkipPrechecks(keys) => ("set".into(), vec![format!("precheck.skip={}", keys.join(","))]),
            Self::DecideObjects(decision) => (format!("object {}", decision.name()), word("--all")),
            Self::SkipDdl(number) => ("ddl skip".into(), vec![number.to_string()]),
            Self::DecideAddition(decision) => (format!("objects {}", decision.name()), Vec::new()),
            Self::Verify => ("verify".into(), Vec::new()),
            Self::DecideSwitchover(request) => {
                let step = request.step().name().replace('_', "-");
                let (verb, arguments) = match request.decision() {
                    SwitchoverDecision::Confirm => ("confirm", vec![step]),
                    SwitchoverDecision::Skip => {
                        ("skip", vec![step, "--reason".to_owned(), request.reason.clone()])
                    }
                    SwitchoverDecision::Complete => ("complete", word(&request.item)),
                    SwitchoverDecision::Defer => ("defer", word(&request.item)),
                    SwitchoverDecision::ClearAlert => ("clear", Vec::new()),
                    SwitchoverDecision::StopWatching => ("clear", word("--stop-watching")),
                    other => (other.name(), Vec::new()),
                };
                (format!("switchover {verb}"), arguments)
            }
        };
        let mut command = format!("omsnode project {verb} {}", shell_quoted(project));
        for argument in &arguments {
            command.push(' ');
            command.push_str(&shell_quoted(argument));
        }
        command
    }
}

/// A table as `--table` takes it.
pub(super) fn argument(name: &TableName) -> String {
    let is_plain = |part: &str| part.chars().all(|c| c.is_alphanumeric() || c == '_');
    match is_plain(&name.database) && is_plain(&name.table) {
        true => format!("{}.{}", name.database, name.table),
        false => name.to_string(),
    }
}

fn shell_quoted(word: &str) -> String {
    let is_safe = |c: char| c.is_alphanumeric() || "_-./,:=".contains(c);
    // zsh expands a word that begins with an equals sign.
    match !word.is_empty() && !word.starts_with('=') && word.chars().all(is_safe) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
