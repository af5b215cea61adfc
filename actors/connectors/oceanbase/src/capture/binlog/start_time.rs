//! Finds the position for a time. The service logs transactions in the order of their commit times.

use oms_core::{BinlogPosition, ContinuityProof, Failure, GtidState, Position, codes};
use oms_mysql_family::{capture::time_not_logged, connection::Endpoint};

use super::{
    marker,
    named_position::FIRST_EVENT,
    service,
    stream::{DumpItem, DumpStream, commit_scn},
};
use crate::connection::open;

/// See [`oms_core::TimeSearch::position_at`].
pub(super) async fn position_at(endpoint: &Endpoint, time_us: i64) -> Result<Position, Failure> {
    // The marker bounds every read: an idle tenant would log nothing after the time.
    let end = Box::pin(marker::current_position(endpoint)).await?;
    let (mut conn, info) = open(endpoint).await?;
    let head_of = |(file, _): (String, u64)| BinlogPosition {
        server: info.server.clone(),
        file,
        offset: FIRST_EVENT,
        gtid: GtidState::None,
        proof: ContinuityProof::default(),
    };
    let mut heads: Vec<BinlogPosition> = service::logs(&mut conn).await?.into_iter().map(head_of).collect();
    // A later file may have no transaction yet.
    heads.retain(|head| matches!(&end, Position::Binlog(end) if head.file_number() <= end.file_number()));

    let head = last_file_before(endpoint, &heads, time_us).await?;
    marker::with_read_timeout(Box::pin(scan(endpoint, head, time_us, end))).await
}

/// The head of the last file whose first transaction precedes the time, by binary search.
async fn last_file_before<'h>(
    endpoint: &Endpoint,
    heads: &'h [BinlogPosition],
    time_us: i64,
) -> Result<&'h BinlogPosition, Failure> {
    let mut candidates = heads;
    let mut found = None;
    let mut earliest_us = None;

    while let (older, [head, newer @ ..]) = candidates.split_at(candidates.len() / 2) {
        let first_us = marker::with_read_timeout(Box::pin(first_commit_time(endpoint, head))).await?;
        if first_us < time_us {
            found = Some(head);
            candidates = newer;
        } else {
            earliest_us = Some(first_us);
            candidates = older;
        }
    }

    found.ok_or_else(|| match earliest_us {
        Some(earliest_us) => time_not_logged(time_us, earliest_us.saturating_add(1)),
        None => Failure::new(codes::src::TRANSIENT, "the Binlog Service lists no file"),
    })
}

/// The commit time of the first transaction from a file's head on.
async fn first_commit_time(endpoint: &Endpoint, head: &BinlogPosition) -> Result<i64, Failure> {
    let mut stream = DumpStream::open_at_offset(endpoint, head).await?;

    loop {
        if let DumpItem::Record(record) = stream.next().await?
            && let Some(scn) = commit_scn(&record)
        {
            return Ok(micros(scn));
        }
    }
}

/// Reads from a transaction that precedes the time to the first that does not, or to `end`.
async fn scan(
    endpoint: &Endpoint,
    head: &BinlogPosition,
    time_us: i64,
    end: Position,
) -> Result<Position, Failure> {
    let mut stream = DumpStream::open_at_offset(endpoint, head).await?;
    let mut before = None;

    loop {
        let DumpItem::Record(record) = stream.next().await? else {
            continue;
        };
        if commit_scn(&record).is_some_and(|scn| micros(scn) >= time_us)
            && let Some(before) = before
        {
            return Ok(before);
        }
        match record.position {
            Some(position) if position >= end => return Ok(position),
            Some(position) => before = Some(position),
            None => {}
        }
    }
}

fn micros(scn: u64) -> i64 {
    i64::try_from(scn / 1_000).unwrap_or(i64::MAX)
}
