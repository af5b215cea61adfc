//! Records the failure that halts a run.

use oms_core::Failure;
use parking_lot::Mutex;

/// The first failure of any lane.
///
/// The failure is stored before the halt is signalled. Lanes that exit because of the signal may be noticed before the
/// failed lane has reported, and must not hide the cause.
#[derive(Debug, Default)]
pub(super) struct FirstFailure(Mutex<Option<Failure>>);

impl FirstFailure {
    /// Keeps the failure, unless there is one already.
    pub(super) fn keep(&self, failure: Failure) {
        self.0.lock().get_or_insert(failure);
    }

    /// Takes the failure out.
    pub(super) fn take(&self) -> Option<Failure> {
        self.0.lock().take()
    }
}
