//! Finds the binary log position for a timestamp.
//!
//! MySQL 8.0 and later log each transaction's commit time. All other servers log the second in which the committing
//! statement began. Timestamps are therefore not monotonic: a long statement is logged after short ones that began
//! later. So the result is the *first transaction in log order* whose timestamp is not before the requested time: no
//! transaction with such a timestamp precedes it.
//!
//! Reading every file would take hours, so the first file to scan is found by binary search. The scan may start at a
//! file only if no earlier file holds such a timestamp. The file's own timestamp does not prove that, because the
//! statement that filled the previous file may have begun long before. Its first transactions do: if [`SAMPLED_TRANSACTIONS`] of
//! them, most of them short, are dated before the requested time, then all transactions before the file were committed
//! before that time.

use oms_core::{CivilDateTime, Failure, Position, codes};

use super::log_search::LogSearch;
use crate::{capture::CaptureOptions, connection::Endpoint};

/// The number of transactions that are read to date a file.
const SAMPLED_TRANSACTIONS: u32 = 16;
/// How many bytes of a file are read at most to find them.
const PROBE_BYTES: usize = 64 << 20;

/// The position before the first transaction that the log dates at this time, in microseconds since 1970, or later;
/// the end of the log if there is none.
///
/// # Errors
/// `OMS-SRC-0008` when the log does not reach back to the time, with the earliest that it does; those of a capture.
pub(crate) async fn position_at(
    endpoint: &Endpoint,
    options: &CaptureOptions,
    time_us: i64,
) -> Result<Position, Failure> {
    let mut search = LogSearch::open(endpoint, options).await?;
    let names: Vec<String> = search.files.iter().map(|(name, _)| name.clone()).collect();

    // The scan may skip all files before `low`, and must not start as late as `high`.
    let mut low = 0;
    let mut high = names.len();
    while high.saturating_sub(low) > 1 {
        let middle = low.midpoint(high);
        let Some(name) = names.get(middle) else { break };
        if search.all_before_is_older(name, time_us).await? {
            low = middle;
        } else {
            high = middle;
        }
    }

    let Some(name) = names.get(low) else {
        return Ok(search.end);
    };
    if low == 0 {
        search.check_reaches_back(name, time_us).await?;
    }
    search.scan_to_time(name, time_us).await
}

impl LogSearch<'_> {
    /// Whether it is certain enough that everything before a file is dated before the wanted time.
    async fn all_before_is_older(&mut self, file: &str, time_us: i64) -> Result<bool, Failure> {
        let (mut scan, _) = self.scan_from(file).await?;
        for _ in 0..SAMPLED_TRANSACTIONS {
            let Some((last, _)) = scan.next().await? else {
                return Ok(false);
            };
            if last.source_time_us >= time_us || scan.bytes > PROBE_BYTES {
                return Ok(false);
            }
            // A time with microseconds is that of the commit itself, so one transaction is enough.
            if last.source_time_us % 1_000_000 != 0 {
                return Ok(true);
            }
        }
        Ok(true)
    }

    /// Checks that the log has all changes since a time, given its oldest file.
    async fn check_reaches_back(&mut self, file: &str, time_us: i64) -> Result<(), Failure> {
        let (mut scan, from) = self.scan_from(file).await?;
        let first = match scan.next().await? {
            Some((last, _)) => Some(last.source_time_us),
            None => None,
        };

        let created = scan.file_created_us.unwrap_or_default();
        let is_first_file = matches!(&from, Position::Binlog(from) if from.file_number() == Some(1));
        // A server dates its very first file with its own beginning, later ones with the statement that filled the one before.
        let earliest = match first {
            Some(first) if !is_first_file => first.max(created),
            _ => created,
        };
        if earliest <= time_us {
            return Ok(());
        }
        Err(time_not_logged(time_us, earliest))
    }

    /// Scans from the beginning of a file, and returns the position before the first transaction at or after a time.
    async fn scan_to_time(&mut self, file: &str, time_us: i64) -> Result<Position, Failure> {
        let (mut scan, mut before) = self.scan_from(file).await?;
        loop {
            match scan.next().await? {
                Some((last, _)) if last.source_time_us >= time_us => return Ok(before),
                Some((_, after)) => before = after,
                None => return Ok(self.end.clone()),
            }
        }
    }
}

/// The error of a time that precedes the earliest one from which on a log has all changes.
pub fn time_not_logged(time_us: i64, earliest_us: i64) -> Failure {
    let message = format!(
        "the log does not reach back to {}; the earliest time to start at is {}",
        format_time(time_us),
        format_time(earliest_us)
    );
    Failure::new(codes::src::LOG_PURGED, message)
}

/// Formats a time as users write it. It is rounded up to a second, so that a capture can start at the time shown.
fn format_time(time_us: i64) -> String {
    let seconds = time_us.saturating_add(999_999).div_euclid(1_000_000);
    let Some(time) = CivilDateTime::from_epoch_micros(seconds.saturating_mul(1_000_000)) else {
        return format!("{seconds} s");
    };
    format!("{time}Z").replace(' ', "T")
}
