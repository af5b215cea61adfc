//! What an account is needed for.

use oms_proto::v1::Steps;

/// The end of a project at which an account works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountRole {
    /// It reads.
    Source,
    /// It writes.
    Destination,
}

/// What an account is needed for.
#[derive(Clone, Debug)]
pub struct GrantRequest {
    /// Its end.
    pub role: AccountRole,
    /// Its name, as the database's statements know it.
    pub account: String,
    /// The databases that move, by their names at this end.
    pub databases: Vec<String>,
    /// The project's steps; those that are false are left out.
    pub steps: Steps,
    /// Whether DDL is replicated.
    pub replicates_ddl: bool,
}
