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
/// Bytes that are read of a file to find them.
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
    // All files before `low` may be passed over; the file `high` may not be begun with.
    let (mut low, mut high) = (0, names.len());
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
        search.reaches_back(name, time_us).await?;
    }
    let found = search.first_in(name, time_us).await?;

    Ok(found)
}

impl LogSearch<'_> {
    /// Whether it is certain enough that everything before a file is dated before the wanted time.
    async fn all_before_is_older(&mut self, file: &str, time_us: i64) -> Result<bool, Failure> {
        let (mut reading, _) = self.read(file).await?;
        for _ in 0..SAMPLED_TRANSACTIONS {
            let Some((last, _)) = reading.next().await? else {
                return Ok(false);
            };
            if last.source_time_us >= time_us || reading.bytes > PROBE_BYTES {
                return Ok(false);
            }
            // More than seconds: the time of the commit itself.
            if last.source_time_us % 1_000_000 != 0 {
                return Ok(true);
            }
        }
        Ok(true)
    }

    /// Refuses a time from which on the log does not have everything, given its oldest file.
    async fn reaches_back(&mut self, file: &str, time_us: i64) -> Result<(), Failure> {
        let (mut reading, from) = self.read(file).await?;
        let first = match reading.next().await? {
            Some((last, _)) => Some(last.source_time_us),
            None => None,
        };
        let begun = reading.described_us.unwrap_or_default();
        let is_first = matches!(&from, Position::Binlog(p) if p.file_number() == Some(1));
        // A server dates its very first file with its own beginning, later ones with the statement that filled the one before.
        let earliest = match first {
            Some(first) if !is_first => first.max(begun),
            _ => begun,
        };
        if earliest <= time_us {
            return Ok(());
        }
        Err(time_not_logged(time_us, earliest))
    }

    /// The position before the first transaction of the wanted date, from the beginning of a file on.
    async fn first_in(&mut self, file: &str, time_us: i64) -> Result<Position, Failure> {
        let (mut reading, mut before) = self.read(file).await?;
        loop {
            match reading.next().await? {
                Some((last, _)) if last.source_time_us >= time_us => return Ok(before),
                Some((_, behind)) => before = behind,
                None => return Ok(self.end.clone()),
            }
        }
    }
}

/// The error of a time that precedes the earliest one from which on a log has all changes.
pub fn time_not_logged(time_us: i64, earliest_us: i64) -> Failure {
    let message = format!(
        "the log does not reach back to {}; the earliest time to start at is {}",
        text(time_us),
        text(earliest_us)
    );
    Failure::new(codes::src::LOG_PURGED, message)
}

/// A time as users write it. Part of a second counts as a whole one: starting there must be possible.
fn text(time_us: i64) -> String {
    let seconds = time_us.saturating_add(999_999).div_euclid(1_000_000);
    let Some(at) = CivilDateTime::from_epoch_micros(seconds.saturating_mul(1_000_000)) else {
        return format!("{seconds} s");
    };
    format!("{at}Z").replace(' ', "T")
}
