//! Finds the crashes of a server that may have cost its binary log transactions.
//!
//! Unless `sync_binlog` is 1, InnoDB may keep commits that never reached the log. The log then shows no gap. The only trace
//! is a file that ends with neither ROTATE nor STOP.

use oms_core::{BinlogPosition, CapturedRecord, Failure, Position, RecordFlags};

use super::{
    event::{event_header::EventHeader, event_kind},
    log_stream::LogStream,
    position::place,
};
use crate::connection::{Side, connect, unless_lost};

/// What a dump has sent of its latest file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FileState {
    /// No file has begun yet.
    #[default]
    Unseen,
    /// Its beginning, but not its closing event.
    Open,
    /// Its ROTATE or STOP.
    Closed,
}

impl FileState {
    /// Takes a context record. If a file begins with it, returns the state in which the previous file was left.
    fn accept(&mut self, record: &CapturedRecord) -> Option<Self> {
        let (header, _) = EventHeader::parse(&record.payload).ok()?;

        // A server makes up a ROTATE before every file that it sends, also after a crash.
        let is_logged = !header.is_artificial() && header.end != 0;
        match header.kind {
            event_kind::FORMAT_DESCRIPTION => return Some(std::mem::replace(self, Self::Open)),
            event_kind::ROTATE | event_kind::STOP if is_logged => *self = Self::Closed,
            _ => {}
        }
        None
    }
}

/// Watches the context records of one dump for crashes.
pub(super) struct CrashDetector {
    file: FileState,
    /// The position after which the dump was requested.
    start: Position,
}

impl CrashDetector {
    pub(super) fn new(start: Position) -> Self {
        Self {
            file: FileState::Unseen,
            start,
        }
    }

    /// Whether this context record, the latest of `log`, begins a file after a crash that may have cost transactions.
    pub(super) async fn follows_crash(
        &mut self,
        record: &CapturedRecord,
        log: &LogStream,
    ) -> Result<bool, Failure> {
        match (self.file.accept(record), &self.start) {
            (Some(FileState::Open), _) => Ok(!syncs_log(log).await?),
            (Some(FileState::Unseen), Position::Binlog(start))
                if has_skipped_files(start, log.position()) =>
            {
                if syncs_log(log).await? {
                    return Ok(false);
                }
                match skipped_a_crash(start, log).await {
                    // A file that is cut off or purged may have ended in a crash. Capture does not need it.
                    Err(failure) if !failure.is_transient() => Ok(true),
                    found => found,
                }
            }
            _ => Ok(false),
        }
    }
}

/// A dump by GTID leaves out the files that have no new transaction, such as the one in which the server has just crashed.
fn has_skipped_files(start: &BinlogPosition, first: &BinlogPosition) -> bool {
    start.server == first.server && start.file_number().is_some() && start.file_number() < first.file_number()
}

/// Reads the few events between `start` and the first file of `log`, and says whether a file among them was left open.
async fn skipped_a_crash(start: &BinlogPosition, log: &LogStream) -> Result<bool, Failure> {
    let mut skipped = log.open_second(&start.file, start.offset).await?;
    let mut file = FileState::Unseen;

    loop {
        let record = skipped.next().await?;
        if !record.flags.has(RecordFlags::CONTEXT) {
            // The start's GTIDs are ahead of its offset, as in a position that the user has named: capture begins here.
            return Ok(false);
        }

        match file.accept(&record) {
            Some(FileState::Open) => return Ok(true),
            Some(_) if skipped.position().file_number() >= log.position().file_number() => return Ok(false),
            _ => {}
        }
    }
}

async fn syncs_log(log: &LogStream) -> Result<bool, Failure> {
    let mut conn = connect(log.endpoint(), Side::Source).await?;
    let query = place::variable(&mut conn, "sync_binlog");

    Ok(unless_lost(log.endpoint(), Side::Source, query).await? == "1")
}
