//! TiDB timestamps (TSOs).

use mysql_async::Row;
use oms_core::{Failure, Position, TsoPosition, codes};
use oms_mysql_family::connection::{Conn, Side, failure};

/// Bits of the counter below the milliseconds.
const LOGICAL_BITS: u32 = 18;

/// A TSO's time in microseconds since the epoch.
pub(crate) fn micros(tso: u64) -> i64 {
    // 46 bits of milliseconds always fit.
    (tso >> LOGICAL_BITS).cast_signed() * 1_000
}

/// A new timestamp: above every commit that has returned.
pub(crate) async fn current(conn: &mut Conn) -> Result<u64, Failure> {
    const QUERY: &str = "SHOW MASTER STATUS";
    let row: Option<Row> = conn
        .query_first(QUERY)
        .await
        .map_err(|e| failure(e, Side::Source).context(QUERY))?;
    row.and_then(|row| row.get_opt::<u64, _>(1)?.ok())
        .filter(|tso| *tso > 0)
        .ok_or_else(|| Failure::new(codes::src::STATEMENT_FAILED, format!("{QUERY} gives no TSO")))
}

/// The position as one of TiDB.
///
/// # Errors
/// `OMS-SRC-0014` when it is of another kind of source.
pub(crate) fn from_position(position: &Position) -> Result<&TsoPosition, Failure> {
    match position {
        Position::Tso(at) => Ok(at),
        other => Err(Failure::new(
            codes::src::SERVER_CHANGED,
            format!("{other} is no position of TiDB"),
        )),
    }
}

/// Names the failure of a read at this TSO that garbage collection has passed.
pub(crate) fn explain_failure(failed: Failure, tso: u64) -> Failure {
    // 9006 comes from TiKV during a read, 8055 from `SET tidb_snapshot`.
    let is_expired = ["error 9006 (", "error 8055 ("]
        .iter()
        .any(|phrase| failed.detail().contains(phrase));
    match is_expired {
        true => Failure::new(
            codes::tidb::SNAPSHOT_EXPIRED,
            format!("TSO {tso}: {}", failed.detail()),
        ),
        false => failed,
    }
}
