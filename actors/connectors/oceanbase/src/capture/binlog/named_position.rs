//! Finds the position that a backup names as `FILE:OFFSET`. The file is read up to there, because a position needs its
//! GTID, and one inside a transaction would lose a part of it.

use std::cmp::Ordering;

use oms_core::{BinlogPosition, ContinuityProof, Failure, GtidState, Position, RecordFlags, codes};
use oms_mysql_family::connection::{Conn, Endpoint};

use super::{
    marker, service,
    stream::{DumpItem, DumpStream},
};
use crate::connection::open;

/// The offset of a file's first event.
pub(super) const FIRST_EVENT: u64 = 4;

/// See [`oms_core::NamedPositions::position_named`].
pub(super) async fn position_named(endpoint: &Endpoint, text: &str) -> Result<Position, Failure> {
    let (file, offset) = parse_file_offset(text)?;
    let (mut conn, info) = open(endpoint).await?;
    check_listed(&service::logs(&mut conn).await?, file, offset)?;

    let head = BinlogPosition {
        server: info.server,
        file: file.to_owned(),
        offset: FIRST_EVENT,
        gtid: GtidState::None,
        proof: ContinuityProof::default(),
    };
    marker::with_read_timeout(Box::pin(scan(endpoint, &mut conn, head, offset))).await
}

fn invalid(message: String) -> Failure {
    Failure::new(codes::api::INVALID_ARGUMENT, message)
}

fn parse_file_offset(text: &str) -> Result<(&str, u64), Failure> {
    // A GTID has no dot.
    let split = text
        .trim()
        .rsplit_once(':')
        .filter(|(file, _)| file.contains('.'));
    split
        .and_then(|(file, offset)| Some((file, offset.parse().ok()?)))
        .ok_or_else(|| invalid(format!("{text:?} is not FILE:OFFSET")))
}

fn check_listed(listed: &[(String, u64)], file: &str, offset: u64) -> Result<(), Failure> {
    let code = match listed.iter().find(|(name, _)| name == file) {
        // A new file is listed as empty.
        Some((_, size)) if offset <= FIRST_EVENT.max(*size) => return Ok(()),
        Some(_) => codes::api::INVALID_ARGUMENT,
        None => codes::src::LOG_PURGED,
    };
    Err(Failure::new(
        code,
        service::describe_missing_offset(listed, file, offset),
    ))
}

/// Reads from the head of a file until a transaction ends at the offset, or one begins at or after it.
async fn scan(
    endpoint: &Endpoint,
    conn: &mut Conn,
    head: BinlogPosition,
    offset: u64,
) -> Result<Position, Failure> {
    let mut stream = DumpStream::open_at_offset(endpoint, &head).await?;
    let mut before: Option<Position> = None;
    let mut has_written_heartbeat = false;

    loop {
        let DumpItem::Record(record) = stream.next().await? else {
            // Only a transaction shows the GTID, and an idle tenant commits none.
            if !std::mem::replace(&mut has_written_heartbeat, true) {
                marker::heartbeat(conn).await?;
            }
            continue;
        };

        if record.flags.has(RecordFlags::TXN_FIRST)
            && let Some(next) = stream.transaction()
            && (stream.place().file != head.file || next.start(stream.place()) >= offset)
        {
            let gtid = next.preceding();
            return Ok(before.unwrap_or_else(|| Position::from(BinlogPosition { gtid, ..head })));
        }

        let Some(Position::Binlog(end)) = record.position else {
            continue;
        };
        match end.offset.cmp(&offset) {
            Ordering::Less => before = Some(Position::Binlog(end)),
            Ordering::Equal => return Ok(Position::Binlog(end)),
            Ordering::Greater => {
                return Err(invalid(format!(
                    "{}:{offset} lies inside the transaction that ends at {end}",
                    head.file
                )));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_and_an_offset_are_taken() {
        assert_eq!(
            parse_file_offset(" mysql-bin.000002:194 ").unwrap(),
            ("mysql-bin.000002", 194)
        );
        for text in [
            "mysql-bin.000002",
            "mysql-bin.000002:x",
            "3e11fa47-71ca-11e1-9e33-c80aa9429562:7",
        ] {
            assert_eq!(
                parse_file_offset(text).unwrap_err().code(),
                codes::api::INVALID_ARGUMENT
            );
        }
    }

    #[test]
    fn the_offset_must_be_in_a_listed_file() {
        let listed = [("b.2".to_owned(), 500), ("b.3".to_owned(), 0)];
        let refusal = |file, offset| check_listed(&listed, file, offset).err().map(|f| f.code());
        assert_eq!(refusal("b.2", 500), None);
        assert_eq!(refusal("b.3", 4), None);
        assert_eq!(refusal("b.2", 501), Some(codes::api::INVALID_ARGUMENT));
        assert_eq!(refusal("b.1", 4), Some(codes::src::LOG_PURGED));
    }
}
