//! Tries to read a tenant's redo log, and finds out how far it reaches back.

use std::time::Duration;

use oms_connector::RedoLogProbe;
use oms_core::{Failure, approximate_duration};
use oms_mysql_family::connection::{Conn, Endpoint, Side, failure};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    RedoLogAccess,
    capture::redo::{ScanReason, TenantLog},
    connection, parameter, scn,
};

/// A firewall may never answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// A log that has failed before is tried in the background. A refusal that took so long may precede that attempt's success.
const SLOW_REFUSAL: Duration = Duration::from_millis(400);

const OPEN_SERVICE: &str = "`ALTER SYSTEM SET enable_rpc_service = true` opens it.";
const OPEN_PORTS: &str = "Let the nodes reach the servers' RPC ports directly, not through ODP, or name other addresses in `redo_log`.";
const TURN_ON: &str = "Set `redo_log` to `auto`. The log is then read without TLS.";

/// Reads the log up to the present. Changes no data and no setting.
pub(crate) async fn probe(endpoint: &Endpoint, access: &RedoLogAccess) -> RedoLogProbe {
    if *access == RedoLogAccess::Off {
        return unreadable(&ScanReason::TurnedOff);
    }

    let reason = match timeout(PROBE_TIMEOUT, Box::pin(try_log(endpoint, access))).await {
        Ok(Ok(probe)) => return probe,
        Ok(Err(failure)) => failure.text(),
        Err(_) => format!("no answer within {} s", PROBE_TIMEOUT.as_secs()),
    };
    unreadable(&ScanReason::Unreadable(reason))
}

async fn try_log(endpoint: &Endpoint, access: &RedoLogAccess) -> Result<RedoLogProbe, Failure> {
    let (mut conn, info) = connection::open(endpoint).await?;
    let log = TenantLog::of(endpoint, &info, access);
    let now = scn::current(&mut conn).await?;

    let began = Instant::now();
    let read = || log.changes(Vec::new(), now.saturating_sub(1), now);
    let mut outcome = read().await;
    if outcome.is_err() && began.elapsed() >= SLOW_REFUSAL {
        sleep(SLOW_REFUSAL).await;
        outcome = read().await;
    }
    let took = began.elapsed();

    if let Err(reason) = outcome {
        return Ok(unreadable(&reason));
    }
    let reach = reach(&mut conn, now).await;
    Ok(RedoLogProbe::Readable {
        is_proven: log.is_trusted(),
        took,
        reach: reach.unwrap_or_else(|failure| format!("an unknown time ({failure})")),
    })
}

fn unreadable(reason: &ScanReason) -> RedoLogProbe {
    let (reason, remedy) = match reason {
        ScanReason::TurnedOff => (reason.to_string(), TURN_ON),
        ScanReason::ServiceOff => ("the redo log's port is closed".to_owned(), OPEN_SERVICE),
        ScanReason::Unreadable(_) => (reason.to_string(), OPEN_PORTS),
        // The port is open, and the reason says what to do, if anything.
        _ => (reason.to_string(), ""),
    };
    RedoLogProbe::Unreadable { reason, remedy }
}

/// How far the log reaches back, with the parameter that shortens that.
async fn reach(conn: &mut Conn, now: u64) -> Result<String, Failure> {
    // Only seekdb has this parameter.
    let is_seekdb = parameter::read(conn, "enable_rpc_service").await?.is_some();
    let (query, limit) = if is_seekdb {
        (
            "SELECT begin_lsn, begin_scn FROM oceanbase.V$OB_LOG_STAT",
            "log_disk_utilization_threshold",
        )
    } else {
        (
            "SELECT begin_lsn, begin_scn FROM oceanbase.GV$OB_LOG_STAT \
             WHERE tenant_id = effective_tenant_id() AND role = 'LEADER'",
            "ls_gc_delay_time",
        )
    };

    let streams = conn.query(query).await;
    let streams: Vec<(u64, u64)> = streams.map_err(|error| failure(error, Side::Source))?;
    let value = parameter::read(conn, limit).await?;

    let checkpoint = if is_seekdb {
        "; seekdb 1.4 serves it only from its checkpoint"
    } else {
        ""
    };
    let value = value.as_deref().unwrap_or("not shown");
    Ok(format!(
        "{} ({limit} is {value}{checkpoint})",
        span(&streams, now)
    ))
}

/// The time that all streams cover, from the first LSN and SCN of each. One that begins at LSN 0 has lost nothing.
fn span(streams: &[(u64, u64)], now: u64) -> String {
    let recycled = streams.iter().filter(|(lsn, _)| *lsn > 0);
    match recycled.map(|(_, scn)| *scn).max() {
        Some(scn) => approximate_duration(Duration::from_nanos(now.saturating_sub(scn))),
        None if streams.is_empty() => "an unknown time".to_owned(),
        None => "to its start".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_reaches_back_as_far_as_its_shortest_recycled_stream() {
        let minute = |number: u64| number * 60_000_000_000;
        let streams = [(0, minute(59)), (64, minute(10)), (64, minute(40))];

        assert_eq!(span(&streams, minute(60)), "20 min");
        assert_eq!(span(&streams[..1], minute(60)), "to its start");
        assert_eq!(span(&[], minute(60)), "an unknown time");
    }
}
