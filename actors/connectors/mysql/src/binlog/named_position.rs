//! Finds the binary log position that a backup names: a file and an offset, or a GTID set. The log is read up to there, because a
//! position needs both forms, and one inside a transaction would lose a part of it.

use std::cmp::Ordering;

use oms_core::{Failure, GtidState, Position, codes};

use super::{CaptureOptions, log_search::LogSearch, place::files_text};
use crate::connection::Endpoint;

/// See [`oms_core::Source::position_named`].
pub(crate) async fn position_named(
    endpoint: &Endpoint,
    options: &CaptureOptions,
    text: &str,
) -> Result<Position, Failure> {
    let mut search = LogSearch::open(endpoint, options).await?;
    // A GTID has no dot.
    let in_file = text
        .trim()
        .rsplit_once(':')
        .filter(|(file, _)| file.contains('.'));
    let found = match in_file.map(|(file, offset)| (file, offset.parse())) {
        Some((file, Ok(offset))) => at_offset(&mut search, file, offset).await,
        Some(_) => Err(invalid(format!("{text:?} is not FILE:OFFSET"))),
        None => after_gtids(&mut search, text).await,
    };
    search.close().await;
    found
}

fn invalid(words: String) -> Failure {
    Failure::new(codes::api::INVALID_ARGUMENT, words)
}

async fn at_offset(search: &mut LogSearch<'_>, file: &str, offset: u64) -> Result<Position, Failure> {
    let lacking = format!(
        "the log lacks {file}:{offset}; it has {}",
        files_text(&search.files)
    );
    match search.files.iter().find(|(name, _)| name == file) {
        Some((_, size)) if offset <= *size => {}
        Some(_) => return Err(invalid(lacking)),
        None => return Err(Failure::new(codes::src::LOG_PURGED, lacking)),
    }
    let (mut scan, mut before) = search.read(file).await?;
    while let Some((_, after)) = scan.next().await? {
        let end = match &after {
            Position::Binlog(at) if at.file == file => at.offset,
            _ => break,
        };
        if end > offset {
            let length = scan
                .began
                .map(|began| end.wrapping_sub(began.into()) & u64::from(u32::MAX));
            if length.is_none_or(|length| end.saturating_sub(length) < offset) {
                return Err(invalid(format!(
                    "{file}:{offset} lies inside the transaction from {before} to {after}"
                )));
            }
            break;
        }
        before = after;
    }
    Ok(before)
}

/// The order of a position's transactions and the wanted ones, as sets.
fn compare(position: &Position, wanted: &GtidState) -> Option<Ordering> {
    let Position::Binlog(at) = position else {
        return None;
    };
    match (&at.gtid, wanted) {
        (GtidState::Mysql(a), GtidState::Mysql(b)) => a.partial_cmp(b),
        (GtidState::MariaDb(a), GtidState::MariaDb(b)) => a.partial_cmp(b),
        _ => None,
    }
}

async fn after_gtids(search: &mut LogSearch<'_>, text: &str) -> Result<Position, Failure> {
    let compact: String = text.split_whitespace().collect();
    let wanted = match &search.end {
        Position::Binlog(end) if matches!(end.gtid, GtidState::Mysql(_)) => {
            compact.parse().map(GtidState::Mysql)
        }
        Position::Binlog(end) if matches!(end.gtid, GtidState::MariaDb(_)) => {
            compact.parse().map(GtidState::MariaDb)
        }
        _ => {
            return Err(invalid(format!(
                "{text:?} is not FILE:OFFSET, and the source has no GTIDs"
            )));
        }
    };
    let wanted =
        wanted.map_err(|e| invalid(format!("{text:?} is neither FILE:OFFSET nor a GTID set: {e}")))?;
    let is_covered = |position: &Position| compare(position, &wanted).is_some_and(Ordering::is_le);
    if !compare(&search.end, &wanted).is_some_and(Ordering::is_ge) {
        return Err(invalid(format!(
            "the source lacks transactions of {compact}; it is at {}",
            search.end
        )));
    }
    for (file, _) in search.files.clone().iter().rev() {
        if !is_covered(&search.beginning(file).await?) {
            continue;
        }
        let (mut scan, mut before) = search.read(file).await?;
        while compare(&before, &wanted) != Some(Ordering::Equal) {
            match scan.next().await? {
                Some((_, after)) if is_covered(&after) => before = after,
                _ => {
                    let words = format!(
                        "the log never had exactly the transactions {compact}; the last position within them is {before}"
                    );
                    return Err(invalid(words));
                }
            }
        }
        return Ok(before);
    }
    let words = format!(
        "transactions after {compact} were purged; the log has {}",
        files_text(&search.files)
    );
    Err(Failure::new(codes::src::LOG_PURGED, words))
}
