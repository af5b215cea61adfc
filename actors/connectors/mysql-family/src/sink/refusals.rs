//! Remembers the optional statement forms that a destination has refused, so that not every batch or session tries them again.

use std::{
    collections::{HashMap, HashSet},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use oms_core::TableName;
use parking_lot::Mutex;

/// How long a table is written without joins. The cause may have been a value, or a definition that has changed since.
const JOIN_REFUSAL_LIFETIME: Duration = Duration::from_secs(3_600);

/// A server that has accepted no join, and has refused those of so many tables, is taken to have none.
const REFUSED_TABLES_LIMIT: usize = 3;

/// Shared by the sessions of a sink.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// Statements without values that the server does not know.
    statements: Mutex<HashSet<String>>,
    /// The tables whose join to a row list was refused, and until when that holds.
    unjoined: Mutex<HashMap<TableName, Instant>>,
    has_accepted_join: AtomicBool,
    has_refused_delete_join: AtomicBool,
}

impl Refusals {
    pub(crate) fn has_refused(&self, statement: &str) -> bool {
        self.statements.lock().contains(statement)
    }

    pub(crate) fn note_refused(&self, statement: &str) {
        self.statements.lock().insert(statement.to_owned());
    }

    /// Whether the table may be joined to a row list.
    pub(crate) fn may_join(&self, table: &TableName, now: Instant) -> bool {
        let unjoined = self.unjoined.lock();
        let holds = |until: &&Instant| now < **until;

        let lacks_joins = !self.has_accepted_join.load(Ordering::Relaxed)
            && unjoined.values().filter(holds).count() >= REFUSED_TABLES_LIMIT;
        !lacks_joins && unjoined.get(table).filter(holds).is_none()
    }

    pub(crate) fn note_accepted_join(&self) {
        self.has_accepted_join.store(true, Ordering::Relaxed);
    }

    pub(crate) fn note_refused_join(&self, table: &TableName, now: Instant) {
        let mut unjoined = self.unjoined.lock();
        unjoined.retain(|_, until| now < *until);
        unjoined.insert(table.clone(), now + JOIN_REFUSAL_LIFETIME);
    }

    /// Whether referential actions may delete descendants by joins.
    pub(crate) fn may_join_deletes(&self) -> bool {
        !self.has_refused_delete_join.load(Ordering::Relaxed)
    }

    pub(crate) fn note_refused_delete_join(&self) {
        self.has_refused_delete_join.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_holds_for_other_tables_only_until_a_join_is_accepted() {
        let refusals = Refusals::default();
        let now = Instant::now();
        let [a, b, c, other] = ["a", "b", "c", "other"].map(|table| TableName::new("d", table));

        refusals.note_refused_join(&a, now);
        refusals.note_refused_join(&b, now);
        assert!(!refusals.may_join(&a, now) && refusals.may_join(&other, now));

        refusals.note_refused_join(&c, now);
        assert!(!refusals.may_join(&other, now));
        assert!(refusals.may_join(&a, now + JOIN_REFUSAL_LIFETIME));

        refusals.note_accepted_join();
        assert!(!refusals.may_join(&a, now) && refusals.may_join(&other, now));
    }
}
