//! Full verification: all columns of all rows of both sides are compared while both are written to.
//!
//! `node/docs/design/verification.md` is the argument why a reported difference is real and why none is
//! overlooked. In short: a difference that is seen once is a *candidate*; candidates are read again
//! by key on both sides until they agree or are proven.
//!
//! * [`Verifier`] runs a verification: workers, chunks, re-checks, progress, resumption;
//! * [`VerifyShard`] compares chunks for a verifier on another node;
//! * [`VerifyResults`] reads back what was found: keys without row values, in records at the destination that every
//!   node can read;
//! * [`Inspector`] reads recorded differences again, with values and correction statements.
//! * [`ChangeTracker`] verifies the rows that change after a verification, so that few are left when writes stop;
//! * [`Reconciler`] gives the changes that repair a table;
//! * [`DatabaseCopyReader`] gives an interrupted import the checksums of the rows that it has copied;
//!
//! The crate knows databases only through the traits of [`oms_core`].

mod compare;
mod copied_rows;
mod error;
mod inspect;

mod options;
mod progress;
mod repair;
mod results;
mod scan;
mod shards;
mod sides;
#[cfg(feature = "testing")]
pub mod testing;
mod track;
mod verifier;

pub use compare::is_same_document;
pub use compare::{Charsets, Utf8Charsets};
pub use copied_rows::DatabaseCopyReader;
pub use error::VerifyError;
pub use inspect::{ColumnValues, Correction, CorrectionScript, InspectedDifference, Inspector, KeyValue};

pub use options::{ReadRateLimit, RunScope, VerifyOptions, VerifyPreset};
pub use progress::{TableProgress, TableStage, VerifyProgress};
pub use repair::{CorrectionWriter, Reconciler, RepairCheckpoints, RepairJournal, RowCorrection};
pub use results::{
    Difference, DifferenceKey, DifferenceKind, DifferenceReader, RunResults, RunSummary, TableResult,
    TableVerdict, VerifyResults,
};
pub use scan::ReadThrottle;
pub use shards::{PairLoader, ReadFingerprint, VerifyShard, VerifyShards};
pub use sides::{ReaderFactory, ReplicationBarrier, RoundPause, Side, SourceAndSink, TokioPause};
pub use track::{
    Baseline, BaselineTask, ChangeLogs, ChangeTracker, DdlTargets, IndirectTracking, PolledSource,
    TrackedTableTraits, UntrackedReason, untracked_beforehand,
};
pub use verifier::{RemainingRows, TableComparer, TableComparison, Verifier, VerifyOutcome, VerifyPlan};
