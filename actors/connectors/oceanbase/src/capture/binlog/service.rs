//! Statements that ODP forwards to the Binlog Service. It forwards these and few others: the tenant answers the rest.

use std::time::Duration;

use mysql_async::{Error, Row};
use oms_core::{BinlogPosition, ContinuityProof, Failure, GtidState, Position, codes};
use oms_mysql_family::connection::{Conn, ServerInfo, Side, failure, is_refusal};

/// ODP cannot reach a service, or the service has no log of this tenant. By default ODP tries even if it has no address of one.
const NOT_CONNECTED: u16 = 10102;
/// The same error in ODP 4.2.1. From 4.2.3 on this number means another.
const NOT_CONNECTED_421: u16 = 10025;
/// How often, and after what pause, the list of files is asked for again. The service sends events before it lists them.
const MAX_POLLS: u32 = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// The same error means that a service is away and that there has never been one.
const NOT_CONNECTED_ADVICE: &str = "ODP reaches no Binlog Service. If the cluster has one, check that it runs and that ODP's \
    binlog_service_ip names it. Otherwise give the data source `--capture polling`";

fn is_not_connected(refused: &Failure) -> bool {
    refused.is_server_error(NOT_CONNECTED)
        || refused.is_server_error(NOT_CONNECTED_421) && refused.detail().contains("binlog service")
}

/// Translates ODP's refusal of a statement or command for the service into a failure that says what to do.
pub(super) fn explain_refusal(refused: Failure) -> Failure {
    if is_not_connected(&refused) {
        let detail = format!("{}; {NOT_CONNECTED_ADVICE}", refused.detail());
        return Failure::new(codes::src::BINLOG_SERVICE_BEHIND, detail);
    }

    // A tenant without a service does not know the statements (1064, 1235) or the commands (1047).
    let is_unknown = [1064, 1235, 1047]
        .into_iter()
        .any(|number| refused.is_server_error(number));
    if is_unknown {
        Failure::new(codes::src::NO_BINLOG_SERVICE, refused.detail().to_owned())
    } else {
        refused
    }
}

async fn files(conn: &mut Conn, statement: &str) -> Result<Vec<(String, u64)>, Error> {
    let rows: Vec<Row> = conn.query(statement).await?;
    let file = |row: &Row| Some((row.get_opt(0)?.ok()?, row.get_opt(1)?.ok()?));
    Ok(rows.iter().filter_map(file).collect())
}

/// Whether a service answers now, and has a log of this tenant. `false` does not show that there is none.
pub(crate) async fn has_tenant_log(conn: &mut Conn) -> Result<bool, Failure> {
    match files(conn, "SHOW MASTER STATUS").await {
        Ok(found) => Ok(!found.is_empty()),
        Err(error) if is_refusal(&error) => Ok(false),
        Err(error) => match failure(error, Side::Source) {
            refused if is_not_connected(&refused) => Ok(false),
            other => Err(other),
        },
    }
}

/// How far the service has converted the tenant's log. That may be within a transaction, and before some that are committed.
pub(crate) async fn converted_position(
    conn: &mut Conn,
    info: &ServerInfo,
) -> Result<BinlogPosition, Failure> {
    let found = files(conn, "SHOW MASTER STATUS").await;
    let mut found =
        found.map_err(|error| explain_refusal(failure(error, Side::Source).context("SHOW MASTER STATUS")))?;
    let no_log = || {
        Failure::new(
            codes::src::NO_BINLOG_SERVICE,
            "the service has no log of this tenant",
        )
    };
    let (file, offset) = found.pop().ok_or_else(no_log)?;

    Ok(BinlogPosition {
        server: info.server.clone(),
        file,
        // A new file is listed as empty.
        offset: offset.max(4),
        gtid: GtidState::None,
        proof: ContinuityProof::default(),
    })
}

/// Refuses a position that the service's files do not hold.
pub(super) async fn check_position(
    conn: &mut Conn,
    info: &ServerInfo,
    position: &Position,
) -> Result<(), Failure> {
    let wanted = match position {
        Position::Binlog(wanted) if wanted.server == info.server => wanted,
        _ => {
            let message = format!(
                "{position} is no position in the binary log of tenant {}",
                info.server
            );
            return Err(Failure::new(codes::src::SERVER_CHANGED, message));
        }
    };

    let mut listed = Vec::new();
    for _ in 0..MAX_POLLS {
        listed = logs(conn).await?;
        let ends_here = listed.last().is_some_and(|(name, _)| *name == wanted.file);
        match listed.iter().find(|(name, _)| *name == wanted.file) {
            Some((_, size)) if *size >= wanted.offset || !ends_here => return Ok(()),
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }

    let message = describe_missing_offset(&listed, &wanted.file, wanted.offset);
    Err(Failure::new(codes::src::LOG_PURGED, message))
}

/// The names and sizes of the service's files, oldest first.
pub(super) async fn logs(conn: &mut Conn) -> Result<Vec<(String, u64)>, Failure> {
    let found = files(conn, "SHOW BINARY LOGS").await;
    found.map_err(|error| explain_refusal(failure(error, Side::Source).context("SHOW BINARY LOGS")))
}

/// The message for an offset that these files do not hold.
pub(super) fn describe_missing_offset(listed: &[(String, u64)], file: &str, offset: u64) -> String {
    let available = match (listed.first(), listed.last()) {
        (Some((first, _)), Some((last, size))) => format!("only {first} to {last}:{size}"),
        _ => "no files".to_owned(),
    };
    format!("{file}:{offset} is wanted, but the Binlog Service has {available}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_release_of_odp_waits_for_an_unreachable_service() {
        let code = |code, text: &str| {
            let error = mysql_async::ServerError {
                code,
                state: "HY000".into(),
                message: text.into(),
            };
            explain_refusal(failure(Error::Server(error), Side::Source)).code()
        };
        for number in [10025, 10102] {
            assert_eq!(
                code(number, "OBProxy connect binlog service failed"),
                codes::src::BINLOG_SERVICE_BEHIND
            );
        }
        assert_eq!(
            code(10025, "proxy id is over its limit"),
            codes::src::STATEMENT_FAILED
        );
    }
}
