//! Reads a server's start time, to detect restarts.

use mysql_async::Error;
use oms_core::{Failure, codes};

use super::{Conn, Endpoint, Flavor, Side, connect, failure};

const ATTEMPTS: usize = 10;

/// When the server started, in seconds since 1970 by its own clock. Needs no privilege. `None` for OceanBase, whose commits
/// outlast a restart.
///
/// # Errors
/// As [`connect`]; a transient one if the server answers too slowly for an exact result.
pub async fn started_at(endpoint: &Endpoint, flavor: Flavor) -> Result<Option<i64>, Failure> {
    if matches!(flavor, Flavor::OceanBase) {
        return Ok(None);
    }
    let mut conn = connect(endpoint, Side::Source).await?;
    for _ in 0..ATTEMPTS {
        let [before, uptime, after] = read_clock(&mut conn)
            .await
            .map_err(|e| failure(e, Side::Source))?;
        // The uptime was then measured in this very second.
        if before == after {
            return Ok(before.zip(uptime).map(|(now, uptime)| now.saturating_sub(uptime)));
        }
    }
    let message = "the server answers too slowly to tell when it started";
    Err(Failure::new(codes::src::TRANSIENT, message))
}

/// The time, the uptime, and the time again. They are asked for in one packet, so that no round trip lies between them.
async fn read_clock(conn: &mut Conn) -> Result<[Option<i64>; 3], Error> {
    const QUERY: &str =
        "SELECT 'now', UNIX_TIMESTAMP(); SHOW GLOBAL STATUS LIKE 'Uptime'; SELECT 'now', UNIX_TIMESTAMP()";
    let mut result = conn.query_iter(QUERY).await?;
    let mut values = [None; 3];
    for value in &mut values {
        let rows: Vec<(Option<String>, Option<String>)> = result.collect().await?;
        *value = rows
            .first()
            .and_then(|(_, text)| text.as_ref()?.parse::<i64>().ok());
    }
    result.drop_result().await?;
    Ok(values)
}
