//! The change log stored in segment files.
//!
//! `tail` appends, `cursor` reads, `open` recovers and `retain` removes segments; all four share state through
//! `engine`.

mod config;
mod consumers;
#[cfg(test)]
mod crash_model;
mod cursor;
mod disk;
mod engine;
mod frame;
mod header;
mod lookup;
mod mark;
mod open;
mod reader;
mod reclaim;
mod retain;
mod scan;
mod seek_points;
mod segment_log;
mod tail;
mod writer;

pub use config::{LogConfig, LogId, LogOrigin};
pub(crate) use frame::HEAD_BYTES as FRAME_HEAD;
pub use open::RecoveryReport;
pub use segment_log::SegmentLog;
