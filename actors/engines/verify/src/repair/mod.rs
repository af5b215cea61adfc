//! Repairs tables with a key by comparing them. `node/docs/design/recopy.md` has the argument.

mod reconciler;

pub use reconciler::{Reconciler, RowCorrection};
