//! Tries to read a tenant's redo log, and finds out how far it reaches back.

use std::time::Duration;

use oms_connector::{CaptureChoice, RedoLogProbe};
use oms_core::{Failure, ScanCause, approximate_duration};
use oms_mysql_family::connection::{Conn, Endpoint, Side, failure};
use oms_proto::v1::CaptureMethod;
use tokio::time::{Instant, timeout};

use crate::{
    RedoLogAccess,
    capture::redo::{ScanReason, TenantLog},
    connection, parameter, scn,
};

/// A firewall may never answer. It is below a reader's own limit, so that silence is not taken for a refusal.
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);

const OPEN_SERVICE: &str = "`ALTER SYSTEM SET enable_rpc_service = true` opens it.";
const OPEN_PORTS: &str = "Let the nodes reach the servers' RPC ports directly, not through ODP, or name other addresses in `redo_log`.";
const TURN_ON: &str = "Set `redo_log` to `auto`. The log is then read without TLS.";

/// The variables that leave values out of the log: each with the value that does not, and its assignment.
const IMAGE_VARIABLES: [(&str, &str, &str); 2] = [
    ("binlog_row_image", "FULL", "binlog_row_image = 'FULL'"),
    ("log_row_value_options", "", "log_row_value_options = ''"),
];

/// Finds the log's present end. It fetches single groups only, so the log's size does not matter. Changes no data and no setting.
pub(crate) async fn probe(endpoint: &Endpoint, access: &RedoLogAccess) -> RedoLogProbe {
    if *access == RedoLogAccess::Off {
        return unreadable(&ScanReason::TurnedOff);
    }

    match timeout(PROBE_TIMEOUT, Box::pin(try_log(endpoint, access))).await {
        Ok(Ok(probe)) => probe,
        Ok(Err(failure)) => unreadable(&ScanReason::Unreadable(failure.text())),
        Err(_) => RedoLogProbe::Unreadable {
            reason: format!(
                "the redo log's port has not answered within {} s",
                PROBE_TIMEOUT.as_secs()
            ),
            remedy: OPEN_PORTS,
            is_timeout: true,
        },
    }
}

/// The capture method of a tenant with this log, and without a Binlog Service.
pub(crate) fn capture_choice(log: RedoLogProbe) -> CaptureChoice {
    let RedoLogProbe::Unreadable {
        reason,
        remedy,
        is_timeout,
    } = log
    else {
        return CaptureChoice {
            method: CaptureMethod::Redo,
            reason: "the redo log can be read".to_owned(),
        };
    };

    CaptureChoice {
        method: match is_timeout {
            true => CaptureMethod::Unspecified,
            false => CaptureMethod::Polling,
        },
        reason: format!("{reason}. {remedy}")
            .trim_end_matches(['.', ' '])
            .to_owned(),
    }
}

async fn try_log(endpoint: &Endpoint, access: &RedoLogAccess) -> Result<RedoLogProbe, Failure> {
    let (mut conn, info) = connection::open(endpoint).await?;
    if *access.at(endpoint) == RedoLogAccess::Off {
        return Ok(unreadable(&ScanReason::TurnedOff));
    }

    let log = TenantLog::of(endpoint, &info, access);
    if let Some(reason) = log
        .outage()
        .filter(|reason| reason.cause() == ScanCause::LogMissedRows)
    {
        return Ok(unreadable(&reason));
    }

    let now = scn::current(&mut conn).await?;
    let began = Instant::now();
    if let Err(reason) = log.open_with_images(std::env::temp_dir(), now).await {
        return Ok(unreadable(&reason));
    }
    let took = began.elapsed();

    let reach = reach(&mut conn, now).await;
    Ok(RedoLogProbe::Readable {
        is_proven: log.is_trusted(),
        took,
        reach: reach.unwrap_or_else(|failure| format!("an unknown time ({failure})")),
        partial_images: partial_images(&image_variables(&mut conn).await?),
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
    RedoLogProbe::Unreadable {
        reason,
        remedy,
        is_timeout: false,
    }
}

/// The global values of those [`IMAGE_VARIABLES`] that this release has, by name.
async fn image_variables(conn: &mut Conn) -> Result<Vec<(String, String)>, Failure> {
    let names = IMAGE_VARIABLES.map(|(name, ..)| name).join("','");
    let query = format!("SHOW GLOBAL VARIABLES WHERE Variable_name IN ('{names}')");
    let rows = conn.query(query).await;
    let rows: Vec<(String, Option<String>)> = rows.map_err(|error| failure(error, Side::Source))?;
    let variables = rows
        .into_iter()
        .map(|(name, value)| (name, value.unwrap_or_default()));
    Ok(variables.collect())
}

fn partial_images(variables: &[(String, String)]) -> Vec<(String, &'static str)> {
    let settings = IMAGE_VARIABLES
        .into_iter()
        .filter_map(|(name, full, assignment)| {
            let (_, value) = variables.iter().find(|(found, _)| found == name)?;
            (!value.eq_ignore_ascii_case(full)).then(|| (format!("{name} is {value}"), assignment))
        });
    settings.collect()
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
    fn a_refusal_chooses_polling_and_a_timeout_nothing() {
        let closed = capture_choice(unreadable(&ScanReason::ServiceOff));
        assert_eq!(closed.method, CaptureMethod::Polling);
        assert!(closed.reason.contains("enable_rpc_service"));

        let silent = capture_choice(RedoLogProbe::Unreadable {
            reason: "no answer".to_owned(),
            remedy: "",
            is_timeout: true,
        });
        assert_eq!(silent.method, CaptureMethod::Unspecified);
        assert_eq!(silent.reason, "no answer");
    }

    #[test]
    fn only_variables_that_leave_values_out_are_named() {
        let variables = |image: &str, options: &str| {
            [("binlog_row_image", image), ("log_row_value_options", options)]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        assert!(partial_images(&variables("FULL", "")).is_empty());
        assert!(partial_images(&[]).is_empty());

        let expected = [
            (
                "binlog_row_image is MINIMAL".to_owned(),
                "binlog_row_image = 'FULL'",
            ),
            (
                "log_row_value_options is partial_json".to_owned(),
                "log_row_value_options = ''",
            ),
        ];
        assert_eq!(partial_images(&variables("MINIMAL", "partial_json")), expected);
    }

    #[test]
    fn the_log_reaches_back_as_far_as_its_shortest_recycled_stream() {
        let minute = |number: u64| number * 60_000_000_000;
        let streams = [(0, minute(59)), (64, minute(10)), (64, minute(40))];

        assert_eq!(span(&streams, minute(60)), "20 min");
        assert_eq!(span(&streams[..1], minute(60)), "to its start");
        assert_eq!(span(&[], minute(60)), "an unknown time");
    }
}
