//! The input from which a connector generates GRANT statements.

use oms_proto::v1::Steps;

/// Whether an account is used at the source or the destination of a project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountRole {
    /// The account reads.
    Source,
    /// The account writes.
    Destination,
    /// The account reads and writes at a site of a replication group, and looks after its triggers.
    Site,
}

/// An account and its intended use, which determine the privileges that it needs.
#[derive(Clone, Debug)]
pub struct GrantRequest {
    /// The account's end.
    pub role: AccountRole,
    /// The account's name, as the database's statements know it.
    pub account: String,
    /// The databases that move, by their names at this end.
    pub databases: Vec<String>,
    /// The project's steps; those that are false are left out.
    pub steps: Steps,
    /// Whether DDL is replicated.
    pub replicates_ddl: bool,
    /// Whether the project switches over. The account then gets all that its end needs for a switchover without options, for
    /// reverse replication and for switching back, whatever `steps` says.
    pub switches_over: bool,
    /// Whether the switchover sets the source read-only.
    pub sets_read_only: bool,
    /// Whether the switchover moves the applications' accounts.
    pub moves_accounts: bool,
}
