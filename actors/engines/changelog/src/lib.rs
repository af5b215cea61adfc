//! The Store's change log: keeps captured records on local disk, durable and in the source's order, until no reader
//! needs them.
//!
//! - [`ChangeLog`] is the contract: one [`LogWriter`], any number of [`LogReader`]s, retention.
//! - [`SegmentLog`] keeps the log in checksummed segment files; `MemoryLog` keeps it in bounded memory
//!   for simulation. Both pass the same suite in `testing` (both behind the feature of that name).
//! - Records are opaque source-format bytes between transaction marks; see [`RecordFlags`].
//!
//! The format and the reasons are on the page `node/docs/design/change-log.md`.

mod chain;
mod error;
mod log;
#[cfg(feature = "testing")]
mod memory;
mod pins;
mod position;
mod record;
mod segment;
mod seq;
#[cfg(feature = "testing")]
pub mod testing;

pub use error::{ChangeLogError, Result};
pub use log::{ChangeLog, LogReader, LogStats, LogWriter, ReadFrom, RetentionOutcome, RetentionPolicy};
#[cfg(feature = "testing")]
pub use memory::MemoryLog;
pub use oms_core::RecordFlags;
pub use position::EncodedPosition;
pub use record::{LogRecord, MAX_PAYLOAD, NewRecord};
pub use segment::{LogConfig, LogId, LogOrigin, RecoveryReport, SegmentLog};
pub use seq::LogSeq;
