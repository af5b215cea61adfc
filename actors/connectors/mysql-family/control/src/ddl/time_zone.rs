//! Resolves the time zone of a source session. Only the source knows its zone tables and its `SYSTEM` zone.

use std::{collections::BTreeMap, ops::RangeInclusive};

use mysql_async::Error;
use oms_connector::ZoneFacts;
use oms_mysql_family::connection::Conn;

/// The years that a TIMESTAMP has in full.
const YEARS: RangeInclusive<i32> = 1971..=2037;

/// Asks about a zone and about times in it. The session stays in that zone.
pub(super) async fn read(conn: &mut Conn, zone: &str, times: &[String]) -> Result<ZoneFacts, Error> {
    conn.pin();
    match conn
        .exec::<mysql_async::Row, _, _>("SET time_zone = ?", (zone,))
        .await
        .map(drop)
    {
        // The zone is unknown: its tables were removed since the statement ran.
        Err(Error::Server(error)) if error.code == 1298 => return Ok(ZoneFacts::default()),
        other => other?,
    }
    let mut instants = BTreeMap::new();
    for time in times {
        // MySQL 5.5 has no fractions of seconds.
        let digits = if time.contains('.') { "(6)" } else { "" };
        let query = format!("SELECT CAST(UNIX_TIMESTAMP(CAST(? AS DATETIME{digits})) * 1000000 AS SIGNED)");
        let at: Option<Option<i64>> = conn.exec_first(query, (time,)).await?;
        // NULL or 0: not a time that a TIMESTAMP holds.
        instants.extend(at.flatten().filter(|at| *at > 0).map(|at| (time.clone(), at)));
    }
    // Winter and summer of each year.
    let days = || YEARS.flat_map(|year| [(year, 1), (year, 7)]);
    let offsets: Vec<String> = days()
        .map(|(year, month)| format!("'{year}-{month:02}-15 12:00:00'"))
        .map(|day| {
            format!("TIMESTAMPDIFF(SECOND, '1970-01-01', {day}) - CAST(UNIX_TIMESTAMP({day}) AS SIGNED)")
        })
        .collect();
    let listed: Option<String> = conn
        .query_first(format!("SELECT CONCAT_WS(',', {})", offsets.join(", ")))
        .await?;
    let listed = listed.unwrap_or_default();
    let offsets: Vec<(i32, Option<i32>)> = days()
        .zip(listed.split(','))
        .map(|((year, _), offset)| (year, offset.parse().ok()))
        .collect();
    let offset_s = offsets.last().and_then(|(_, offset)| *offset);
    let other = offsets.iter().rev().find(|(_, offset)| *offset != offset_s);
    Ok(ZoneFacts {
        instants,
        offset_s,
        // The other offset may have lasted into the next year.
        offset_since: other.map(|(year, _)| year + 2),
    })
}
