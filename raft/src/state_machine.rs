//! The trait for the state machine that Raft replicates.

/// The error for a snapshot that cannot be restored.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the snapshot does not restore: {0}")]
pub struct RestoreError(pub String);

/// The replicated state.
///
/// # Contract
/// - `apply` is total and deterministic: the same commands in the same order give the same state and
///   the same replies on every node and every version of the program. A refusal is a reply. It reads no
///   clock, no randomness and no iteration order of a hash map, and it never panics on any input.
/// - `apply` is called once per committed command, in index order, by one caller at a time. After a
///   restart the commands since the last snapshot are applied again to the restored state.
/// - `restore(snapshot())` gives an equal state; a failed `restore` leaves the state unchanged.
/// - `apply` and `view` are quick: readers wait while they run.
pub trait StateMachine: Send + Sync + 'static {
    /// The readers' copy of the state: cheap to make (shared pointers) and fixed at one applied index.
    type View: Clone + Send + Sync + 'static;

    /// Applies a command and returns its reply. Indexes rise strictly but not by one: consensus itself
    /// uses some.
    fn apply(&mut self, index: u64, command: &[u8]) -> Vec<u8>;

    /// Serializes the whole state.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the state by that of a snapshot.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError>;

    /// Returns a view of the current state for readers.
    fn view(&self) -> Self::View;
}
