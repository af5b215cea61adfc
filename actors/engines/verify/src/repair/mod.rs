//! Repairs tables with a key by comparing them. `node/docs/design/recopy.md` has the argument.

mod checkpoints;
mod corrections;
mod reconciler;

pub use checkpoints::{RepairCheckpoints, RepairJournal};
pub use corrections::{CorrectionWriter, RowCorrection};
pub use reconciler::Reconciler;
