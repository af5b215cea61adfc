//! Anti-entropy for active-active replication: rows that applications wrote are read again at every site, and made equal by a rule.
//!
//! The crate does no I/O; it reaches the databases through [`Sites`]. `node/docs/design/conflicts.md` has the argument.

mod barriers;
mod batch;
mod checkpoint;
mod engine;
mod history;
mod keyless;
mod orphans;
mod rule;
mod sites;
mod tracked;

pub use checkpoint::Checkpoint;
pub use engine::{AntiEntropy, AntiEntropyLimits, RoundReport};
pub use rule::TableRule;
pub use sites::{
    Correction, CorrectionCause, CorrectionOutcome, KeylessWrite, LogRead, RowDigest, RowKey, RowVersion,
    RowWrite, SiteId, Sites,
};
