//! Finds the binary log position that a backup names: a file and an offset, or a GTID set. The log is read up to there,
//! because a position needs both forms, and one inside a transaction would lose a part of it.

use std::cmp::Ordering;

use oms_core::{Failure, GtidState, Position, codes};

use super::{log_search::LogSearch, place::files_text};
use crate::{capture::CaptureOptions, connection::Endpoint};

/// The prefix of a position that may lie inside a transaction.
const RESUME_PREFIX: &str = "resume=";

/// Where an offset lies among the transactions of its file.
struct OffsetLocation {
    /// After the last transaction that ends at the offset or before it.
    before: Position,
    /// After the transaction that follows, if there is one.
    next: Option<Position>,
    /// Whether that transaction begins before the offset, so that the offset lies inside it.
    is_inside: bool,
}

/// See [`oms_core::NamedPositions::position_named`].
pub(crate) async fn position_named(
    endpoint: &Endpoint,
    options: &CaptureOptions,
    text: &str,
) -> Result<Position, Failure> {
    let mut search = LogSearch::open(endpoint, options).await?;
    match text.trim().strip_prefix(RESUME_PREFIX) {
        Some(rest) => Box::pin(find_resume_position(&mut search, rest)).await,
        None => Box::pin(find_exact_position(&mut search, text)).await,
    }
}

async fn find_exact_position(search: &mut LogSearch<'_>, text: &str) -> Result<Position, Failure> {
    let Some((file, offset)) = file_and_offset(text)? else {
        return after_gtids(search, text).await;
    };
    match locate_offset(search, file, offset).await? {
        OffsetLocation {
            before,
            next: Some(after),
            is_inside: true,
        } => Err(invalid(format!(
            "{file}:{offset} lies inside the transaction from {before} to {after}"
        ))),
        location => Ok(location.before),
    }
}

/// Finds `FILE:OFFSET [gtids=SET]`, which another reader of the log has stored: the start of the transaction that it was in.
///
/// The offset goes first, because Debezium's set may already hold that transaction. The set shows whether the offset is one of
/// this server's log, and takes its place after a failover.
async fn find_resume_position(search: &mut LogSearch<'_>, text: &str) -> Result<Position, Failure> {
    let (location, gtids) = match text.split_once(" gtids=") {
        Some((location, gtids)) => (location, Some(gtids)),
        None => (text, None),
    };
    let (file, offset) =
        file_and_offset(location)?.ok_or_else(|| invalid(format!("{location:?} is not FILE:OFFSET")))?;

    let found = locate_offset(search, file, offset).await;
    let Some(gtids) = gtids else {
        return found.map(|location| location.before);
    };

    let wanted = parse_gtids(search, gtids)?;
    let is_wanted = |position: &Position| compare_gtids(position, &wanted) == Some(Ordering::Equal);
    match found {
        Ok(location) if is_wanted(&location.before) || location.next.as_ref().is_some_and(is_wanted) => {
            Ok(location.before)
        }
        Err(failure) if failure.is_transient() => Err(failure),
        _ => after_gtids(search, gtids).await,
    }
}

/// Parses `FILE:OFFSET`. `None`: the text names no file.
fn file_and_offset(text: &str) -> Result<Option<(&str, u64)>, Failure> {
    // A GTID has no dot.
    let in_file = text
        .trim()
        .rsplit_once(':')
        .filter(|(file, _)| file.contains('.'));
    match in_file.map(|(file, offset)| (file, offset.parse())) {
        Some((file, Ok(offset))) => Ok(Some((file, offset))),
        Some(_) => Err(invalid(format!("{text:?} is not FILE:OFFSET"))),
        None => Ok(None),
    }
}

fn invalid(message: String) -> Failure {
    Failure::new(codes::api::INVALID_ARGUMENT, message)
}

/// Scans a file up to the transaction that ends after `offset`.
async fn locate_offset(
    search: &mut LogSearch<'_>,
    file: &str,
    offset: u64,
) -> Result<OffsetLocation, Failure> {
    let lacking = format!(
        "the log lacks {file}:{offset}; it has {}",
        files_text(&search.files)
    );
    match search.files.iter().find(|(name, _)| name == file) {
        Some((_, size)) if offset <= *size => {}
        Some(_) => return Err(invalid(lacking)),
        None => return Err(Failure::new(codes::src::LOG_PURGED, lacking)),
    }

    let (mut scan, mut before) = search.scan_from(file).await?;
    while let Some((_, after)) = scan.next().await? {
        let end = match &after {
            Position::Binlog(position) if position.file == file => position.offset,
            _ => break,
        };
        if end > offset {
            // Headers hold only the low 32 bits of an offset, so the length is computed modulo 2³².
            let length = scan
                .begin_offset
                .map(|begin| end.wrapping_sub(begin.into()) & u64::from(u32::MAX));
            return Ok(OffsetLocation {
                before,
                next: Some(after),
                is_inside: length.is_none_or(|length| end.saturating_sub(length) < offset),
            });
        }
        before = after;
    }

    Ok(OffsetLocation {
        before,
        next: None,
        is_inside: false,
    })
}

/// Compares a position's GTIDs with the wanted ones, as sets.
fn compare_gtids(position: &Position, wanted: &GtidState) -> Option<Ordering> {
    let Position::Binlog(position) = position else {
        return None;
    };
    match (&position.gtid, wanted) {
        (GtidState::Mysql(a), GtidState::Mysql(b)) => a.partial_cmp(b),
        (GtidState::MariaDb(a), GtidState::MariaDb(b)) => a.partial_cmp(b),
        _ => None,
    }
}

fn parse_gtids(search: &LogSearch<'_>, text: &str) -> Result<GtidState, Failure> {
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
    wanted.map_err(|e| invalid(format!("{text:?} is neither FILE:OFFSET nor a GTID set: {e}")))
}

/// Finds the position at which exactly the transactions of a GTID set have been logged.
async fn after_gtids(search: &mut LogSearch<'_>, text: &str) -> Result<Position, Failure> {
    let compact: String = text.split_whitespace().collect();
    let wanted = parse_gtids(search, text)?;
    let is_covered = |position: &Position| compare_gtids(position, &wanted).is_some_and(Ordering::is_le);
    if !compare_gtids(&search.end, &wanted).is_some_and(Ordering::is_ge) {
        return Err(invalid(format!(
            "the source lacks transactions of {compact}; it is at {}",
            search.end
        )));
    }

    // The position is in the newest file that begins within the wanted set.
    for (file, _) in search.files.clone().iter().rev() {
        if !is_covered(&search.file_start(file).await?) {
            continue;
        }
        let (mut scan, mut before) = search.scan_from(file).await?;
        while compare_gtids(&before, &wanted) != Some(Ordering::Equal) {
            match scan.next().await? {
                Some((_, after)) if is_covered(&after) => before = after,
                _ => {
                    let message = format!(
                        "the log never had exactly the transactions {compact}; the last position within them is {before}"
                    );
                    return Err(invalid(message));
                }
            }
        }
        return Ok(before);
    }

    let message = format!(
        "transactions after {compact} were purged; the log has {}",
        files_text(&search.files)
    );
    Err(Failure::new(codes::src::LOG_PURGED, message))
}
