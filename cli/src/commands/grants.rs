//! `omsnode grants`: prints the GRANT statements that a database account needs.

use clap::{Args, ValueEnum};
use oms_connector::{AccountRole, GrantRequest};
use oms_node::CONNECTORS;
use oms_proto::v1::{DataSourceKind, Steps};

use crate::{connection::kind_parser, error::CliError, exit::Exit, output::Output};

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Role {
    /// The account that reads
    Source,
    /// The account that writes
    Destination,
    /// The account at a site of a replication group; --steps does not apply
    Site,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum GrantedStep {
    /// Schema migration
    Schema,
    /// Full import
    Full,
    /// Incremental synchronization
    Incremental,
    /// Verification
    Verification,
    /// Replication of DDL (`incremental.ddl: follow` or `columns`)
    Ddl,
    /// Switchover, reverse replication and switching back; includes all other steps
    Switchover,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Example: omsnode grants source --kind mysql --user oms --database shop | mysql -u root -p"
)]
pub(crate) struct GrantsArgs {
    /// The end at which the account works
    #[arg(value_enum)]
    role: Role,
    /// What the database is
    #[arg(long, value_parser = kind_parser())]
    kind: DataSourceKind,
    /// The account, which must exist: NAME or NAME@HOST; for OceanBase without its tenant
    #[arg(long, default_value = "oms")]
    user: String,
    /// A database that moves, by its name at this end (of postgres: a schema); may be repeated
    #[arg(long, required = true)]
    database: Vec<String>,
    /// The project's steps, between commas
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "schema,full,incremental,verification"
    )]
    steps: Vec<GrantedStep>,
    /// Include a switchover with --set-read-only
    #[arg(long)]
    set_read_only: bool,
    /// Include a switchover with --move-accounts. The account may then grant every privilege on the databases
    #[arg(long)]
    move_accounts: bool,
}

pub(crate) fn run(arguments: GrantsArgs, out: &Output) -> Result<Exit, CliError> {
    let has = |step| arguments.steps.contains(&step);
    let request = GrantRequest {
        role: match arguments.role {
            Role::Source => AccountRole::Source,
            Role::Destination => AccountRole::Destination,
            Role::Site => AccountRole::Site,
        },
        steps: Steps {
            schema: has(GrantedStep::Schema),
            full: has(GrantedStep::Full),
            incremental: has(GrantedStep::Incremental) || has(GrantedStep::Ddl),
            verification: has(GrantedStep::Verification),
        },
        replicates_ddl: has(GrantedStep::Ddl),
        sets_read_only: arguments.set_read_only,
        moves_accounts: arguments.move_accounts,
        switches_over: (has(GrantedStep::Switchover) || arguments.set_read_only || arguments.move_accounts)
            && !matches!(arguments.role, Role::Site),
        account: arguments.user,
        databases: arguments.database,
    };
    let statements = CONNECTORS
        .grants(arguments.kind, &request)
        .map_err(|failure| CliError::Usage(failure.detail().to_owned()))?;
    out.done(
        &serde_json::json!({ "statements": statements }),
        &statements.join("\n"),
    )?;
    Ok(Exit::Ok)
}
