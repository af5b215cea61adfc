//! A request of omsnode that a database has not answered yet.

use crate::OpenTransaction;

/// A running statement of omsnode's account. Projects that share the account cannot be told apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingRequest {
    /// The number by which the server ends its session.
    pub session: String,
    /// For how long it has run.
    pub seconds: u64,
    /// What it waits for.
    pub cause: WaitCause,
}

/// Why a statement takes long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitCause {
    /// It waits for a lock of one of these. Empty if the server does not show them to the account.
    Lock(Vec<OpenTransaction>),
    /// The server shows no lock wait. These transactions have written, and are older than the statement.
    Unknown(Vec<OpenTransaction>),
}
