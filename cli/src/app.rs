//! Parses the command line, runs the command and returns its exit code.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{
    Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, error::ErrorKind, parser::ValueSource,
};

use crate::{
    client::Context,
    commands::{
        admin, alert, api_key, assess, audit, cluster, component, config, datasource, explain, group, node,
        ocp, parameter, project, ticket, token, user,
    },
    credentials::Credentials,
    error::CliError,
    exit::Exit,
    local_node,
    login::ApiToken,
    output::{Format, Output},
};

/// Moves live databases to OceanBase: the daemon and its command line.
#[derive(Parser, Debug)]
#[command(
    name = "omsnode",
    version,
    propagate_version = true,
    after_help = "Exit codes: 0 done, 1 failed, 2 wrong usage or not confirmed, 3 both sides differ, 4 --timeout is over, 5 a switchover waits for you, 130 interrupted.\nStart with: omsnode migrate --help, or omsnode start"
)]
struct Cli {
    #[command(flatten)]
    global: GlobalOptions,
    #[command(subcommand)]
    command: Command,
}

/// The options that every command accepts.
#[derive(Args, Debug)]
struct GlobalOptions {
    /// The daemon that commands talk to; of several, separated by commas, the first that accepts a connection
    #[arg(long, global = true, env = "OMSNODE_SERVER", value_name = "HOST:PORT", default_value = "127.0.0.1:7070", value_parser = addresses, help_heading = "Global options")]
    server: String,
    /// Talk to the node that runs in this data directory, as its owner [default without a daemon: ./omsnode-migrate]
    #[arg(long, global = true, value_name = "DIR", help_heading = "Global options")]
    data_dir: Option<String>,
    /// File with credentials for nodes on other machines (`omsnode admin credentials`)
    #[arg(
        long,
        global = true,
        env = "OMSNODE_CREDENTIALS",
        value_name = "FILE",
        help_heading = "Global options"
    )]
    credentials: Option<PathBuf>,
    /// File with an API token; else OMSNODE_API_TOKEN, else that of `omsnode login`
    #[arg(
        long,
        global = true,
        env = "OMSNODE_API_TOKEN_FILE",
        value_name = "FILE",
        help_heading = "Global options"
    )]
    api_token_file: Option<PathBuf>,
    /// Form of the output
    #[arg(
        short,
        long,
        global = true,
        env = "OMSNODE_OUTPUT",
        value_enum,
        default_value = "table",
        help_heading = "Global options"
    )]
    output: Format,
    /// No colours, even on a terminal (as does NO_COLOR)
    #[arg(long, global = true, help_heading = "Global options")]
    no_color: bool,
    /// Answer every confirmation with yes
    #[arg(short, long, global = true, help_heading = "Global options")]
    yes: bool,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Report what would stop a migration, or the application afterwards
    Assess(Box<assess::AssessArgs>),
    /// Migrate and verify databases with one command, without a daemon
    #[cfg(feature = "daemon")]
    Migrate(Box<crate::commands::migrate::MigrateArgs>),
    /// Print the GRANT statements for an account
    #[cfg(feature = "daemon")]
    Grants(crate::commands::grants::GrantsArgs),
    /// Run a node in the foreground
    #[cfg(feature = "daemon")]
    Start(crate::commands::start::StartArgs),
    /// Run a node in the foreground that joins a cluster
    #[cfg(feature = "daemon")]
    Join(crate::commands::join::JoinArgs),
    /// Drain a node and take it out of the cluster for good
    Leave(node::LeaveArgs),
    /// Check or show a node's configuration
    Config {
        #[command(subcommand)]
        command: config::ConfigCommand,
    },
    /// Databases that projects read from and write to
    #[command(visible_alias = "ds")]
    Datasource {
        #[command(subcommand)]
        command: Box<datasource::DatasourceCommand>,
    },
    /// OceanBase Cloud Platform (OCP), from whose tenants data sources are created
    Ocp {
        #[command(subcommand)]
        command: ocp::OcpCommand,
    },
    /// Migration projects
    Project {
        #[command(subcommand)]
        command: project::ProjectCommand,
    },
    /// Replication groups: sites that all take writes
    Group {
        #[command(subcommand)]
        command: group::GroupCommand,
    },
    /// Components, which do the work of projects
    Component {
        #[command(subcommand)]
        command: component::ComponentCommand,
    },
    /// The cluster as a whole
    Cluster {
        #[command(subcommand)]
        command: cluster::ClusterCommand,
    },
    /// Nodes of the cluster
    Node {
        #[command(subcommand)]
        command: node::NodeCommand,
    },
    /// Secrets that let new nodes in
    Token {
        #[command(subcommand)]
        command: token::TokenCommand,
    },
    /// Log in as a user, for the following commands to this server
    Login(api_key::LoginArgs),
    /// End the login
    Logout,
    /// Users and their roles
    User {
        #[command(subcommand)]
        command: user::UserCommand,
    },
    /// Departments, which users and their projects belong to
    Department {
        #[command(subcommand)]
        command: user::DepartmentCommand,
    },
    /// API tokens and client certificates of users
    ApiKey {
        #[command(subcommand)]
        command: api_key::ApiKeyCommand,
    },
    /// Alerts, and the channels that they are sent to
    Alert {
        #[command(subcommand)]
        command: alert::AlertCommand,
    },
    /// Long actions: moves, drains, failovers, releases
    Ticket {
        #[command(subcommand)]
        command: ticket::TicketCommand,
    },
    /// Parameters of the cluster: failover, alerts, retention, quotas, logins
    Parameter {
        #[command(subcommand)]
        command: parameter::ParameterCommand,
    },
    /// List who has changed what, the newest first
    Audit(audit::AuditArgs),
    /// Backup, restore and recovery of the cluster's own data
    Admin {
        #[command(subcommand)]
        command: admin::AdminCommand,
    },
    /// Say what an error code means and what to do
    Explain(explain::ExplainArgs),
    /// Write a completion script for a shell to standard output
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write the man pages
    Man {
        /// The directory that takes them
        directory: PathBuf,
    },
    /// Show the version
    Version,
}

impl Command {
    /// Whether it may talk to a node that runs.
    fn is_client(&self) -> bool {
        match self {
            #[cfg(feature = "daemon")]
            Self::Migrate(_) | Self::Grants(_) | Self::Start(_) | Self::Join(_) => false,
            Self::Assess(arguments) => !arguments.has_urls(),
            Self::Admin { command } => matches!(command, admin::AdminCommand::Backup { .. }),
            Self::Config { .. }
            | Self::Explain(_)
            | Self::Completion { .. }
            | Self::Man { .. }
            | Self::Version => false,
            _ => true,
        }
    }
}

/// Reads `HOST:PORT`, also with `http://` before it.
pub(crate) fn address(text: &str) -> Result<String, String> {
    let bare = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
    match bare.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(bare.to_owned()),
        _ => Err("not HOST:PORT".to_owned()),
    }
}

/// Reads addresses that are separated by commas.
fn addresses(text: &str) -> Result<String, String> {
    let all: Result<Vec<String>, String> = text.split(',').map(|one| address(one.trim())).collect();
    Ok(all?.join(","))
}

/// The command line's definition, for completions and tests.
pub fn command_line() -> clap::Command {
    crate::help::arrange(Cli::command())
}

/// Runs the command that the arguments name and answers how it ended. The first argument is the
/// program's name. Everything is printed by then.
pub fn run<I, T>(arguments: I) -> ExitCode
where
    I: IntoIterator<Item = T>,
    T: Into<OsString> + Clone,
{
    let arguments: Vec<OsString> = arguments.into_iter().map(Into::into).collect();
    let matches = command_line().try_get_matches_from(&arguments);
    let has_default_server = matches
        .as_ref()
        .is_ok_and(|matches| matches.value_source("server") == Some(ValueSource::DefaultValue));
    let cli = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(error) => {
            // A closed output leaves nothing to be said.
            let _ = error.print();
            return match error.kind() {
                ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => Exit::Ok,
                _ => Exit::Usage,
            }
            .into();
        }
    };
    let out = Output::new(cli.global.output, cli.global.no_color);
    let credentials = cli.global.credentials.as_deref().map(Credentials::read);
    let exit = credentials.transpose().and_then(|credentials| {
        // A node's environment may name the file for the commands beside it, before the node has made it.
        let token = match cli.command.is_client() {
            true => ApiToken::find(cli.global.api_token_file.as_deref(), &cli.global.server)?,
            false => ApiToken::default(),
        };
        let context = Context {
            token,
            server: cli.global.server,
            credentials,
            out: out.clone(),
            yes: cli.global.yes,
        };
        let data_dir = cli.global.data_dir.as_deref().map(Path::new);
        let context = match data_dir {
            _ if !cli.command.is_client() => context,
            Some(data_dir) => local_node::require(data_dir, &context)?,
            None if has_default_server => local_node::or_default(context)?,
            None => context,
        };

        execute(cli.command, &context, data_dir)
    });
    let exit = exit.unwrap_or_else(|error| {
        let exit = error.exit();
        if !matches!(error, CliError::Output(_)) || exit != Exit::Ok {
            match named_project(&arguments) {
                Some(project) => out.project_error(&error, &project),
                None => out.error(&error),
            }
        }
        exit
    });
    exit.into()
}

/// The project that a `project` command names.
fn named_project(arguments: &[OsString]) -> Option<String> {
    let all = command_line().try_get_matches_from(arguments).ok()?;
    let mut matches = all.subcommand_matches("project")?;
    while let Some((command, inner)) = matches.subcommand() {
        if command == "template" {
            return None;
        }
        matches = inner;
    }
    matches.try_get_one::<String>("name").ok()?.cloned()
}

#[cfg_attr(
    not(feature = "daemon"),
    expect(unused_variables, reason = "only `assess` with URLs takes the directory")
)]
fn execute(command: Command, context: &Context, data_dir: Option<&Path>) -> Result<Exit, CliError> {
    #[cfg(feature = "daemon")]
    if matches!(
        command,
        Command::Start(_) | Command::Join(_) | Command::Migrate(_)
    ) {
        crate::allocator::reexec_with_allocator_settings();
    }
    // Not sooner: the new process gets the arguments as they are.
    crate::process_list::hide_secrets();

    match command {
        #[cfg(feature = "daemon")]
        Command::Start(arguments) => crate::commands::start::run(&arguments, &context.out),
        #[cfg(feature = "daemon")]
        Command::Join(arguments) => crate::commands::join::run(&arguments, &context.out),
        #[cfg(feature = "daemon")]
        Command::Migrate(arguments) => crate::commands::migrate::run(&arguments, context),
        #[cfg(feature = "daemon")]
        Command::Grants(arguments) => crate::commands::grants::run(arguments, &context.out),
        #[cfg(feature = "daemon")]
        Command::Assess(arguments) if arguments.has_urls() => {
            assess::run_alone(&arguments, context, data_dir)
        }
        Command::Assess(arguments) => client(Box::pin(assess::run(*arguments, context))),
        Command::Leave(arguments) => client(Box::pin(node::leave(arguments, context))),
        Command::Config { command } => config::run(&command, &context.out),
        Command::Datasource { command } => client(Box::pin(datasource::run(*command, context))),
        Command::Project { command } if command.handles_signals() => {
            block_on(Box::pin(project::run(command, context)))
        }
        Command::Project { command } => client(Box::pin(project::run(command, context))),
        Command::Group { command } => client(Box::pin(group::run(command, context))),
        Command::Component { command } => client(Box::pin(component::run(command, context))),
        Command::Cluster { command } => client(Box::pin(cluster::run(command, context))),
        Command::Node { command } => client(Box::pin(node::run(command, context))),
        Command::Token { command } => client(Box::pin(token::run(command, context))),
        Command::Login(arguments) => client(Box::pin(api_key::login(arguments, context))),
        Command::Logout => client(Box::pin(api_key::logout(context))),
        Command::User { command } => client(Box::pin(user::run(command, context))),
        Command::Department { command } => client(Box::pin(user::department(command, context))),
        Command::ApiKey { command } => client(Box::pin(api_key::run(command, context))),
        Command::Ocp { command } => client(Box::pin(ocp::run(command, context))),
        Command::Alert { command } => client(Box::pin(alert::run(command, context))),
        Command::Ticket { command } => client(Box::pin(ticket::run(command, context))),
        Command::Parameter { command } => client(Box::pin(parameter::run(command, context))),
        Command::Audit(arguments) => client(Box::pin(audit::run(arguments, context))),
        Command::Admin { command } => client(Box::pin(admin::run(command, context))),
        Command::Explain(arguments) => explain::run(&arguments, &context.out),
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut command_line(), "omsnode", &mut script);
            context.out.raw(&script)?;
            Ok(Exit::Ok)
        }
        Command::Man { directory } => {
            std::fs::create_dir_all(&directory)
                .and_then(|()| clap_mangen::generate_to(command_line(), &directory))
                .map_err(CliError::io(directory.display().to_string()))?;
            Ok(Exit::Ok)
        }
        Command::Version => {
            let version = env!("CARGO_PKG_VERSION");
            context.out.done(
                &serde_json::json!({ "version": version }),
                &format!("omsnode {version}"),
            )?;
            Ok(Exit::Ok)
        }
    }
}

/// Runs a client's work until it ends or Ctrl-C comes.
fn client(
    work: std::pin::Pin<Box<dyn Future<Output = Result<Exit, CliError>> + '_>>,
) -> Result<Exit, CliError> {
    block_on(Box::pin(async {
        tokio::select! {
            result = work => result,
            signal = tokio::signal::ctrl_c() => {
                signal.map_err(CliError::io("signals"))?;
                Err(CliError::Interrupted)
            }
        }
    }))
}

fn block_on(
    work: std::pin::Pin<Box<dyn Future<Output = Result<Exit, CliError>> + '_>>,
) -> Result<Exit, CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(CliError::io("the runtime"))?;
    let result = runtime.block_on(work);
    // A question may still be waiting for its answer on another thread.
    runtime.shutdown_background();
    result
}
