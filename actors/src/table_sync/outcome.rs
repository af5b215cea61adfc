//! The outcomes by which the jobs tell their callers whether to go on.

/// Whether a call has changed the stored table states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StateChange {
    Changed,
    Unchanged,
}

/// Whether the main stream can run with the tables that it has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PreparedTables {
    /// The run can begin.
    Current,
    /// A state or a definition may have changed, so the tables must be read again.
    Outdated,
}

impl From<StateChange> for PreparedTables {
    fn from(change: StateChange) -> Self {
        match change {
            StateChange::Changed => Self::Outdated,
            StateChange::Unchanged => Self::Current,
        }
    }
}

/// Whether the catalog of a source that logs no DDL had changes that were not acted on before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CatalogChanges {
    Found,
    NotFound,
}

/// Whether the coordinator has tried to form a copy set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Formation {
    /// It has formed one, or has failed to. Either may have changed the states.
    Attempted,
    /// No table waits, a copy set is under way, or the main stream is not yet where one may begin.
    NotDue,
}

/// Whether a queue had lost topics of the project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TopicLoss {
    /// Their tables are listed as stale, and each topic was created again or its table is parked or rebuilt.
    Handled,
    NotFound,
}
