//! Judges by its text what a statement leaves in a session.

/// What statements have left in a session, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SessionEffect {
    None,
    /// Perhaps a transaction, which the server's status flags show.
    Transaction,
    /// Anything, so the session is not lent again.
    Pinned,
}

impl SessionEffect {
    /// Judges a packet by its first statement.
    pub(super) fn of(sql: &[u8]) -> Self {
        let begins = |starts: &[&str]| starts.iter().any(|start| sql.starts_with(start.as_bytes()));
        if begins(&["SELECT GET_LOCK"]) {
            Self::Pinned
        } else if begins(&[
            "SELECT ",
            "(SELECT ",
            "SHOW ",
            "EXPLAIN ",
            "XA RECOVER",
            "CALL mysql.rds_show",
        ]) {
            Self::None
        } else if begins(&[
            "BEGIN",
            "START TRANSACTION",
            "COMMIT",
            "ROLLBACK",
            "INSERT ",
            "REPLACE ",
            "UPDATE ",
            "DELETE ",
            "SET STATEMENT ",
        ]) {
            Self::Transaction
        } else {
            Self::Pinned
        }
    }
}
