//! Reads a server's current binary log position, and checks that the log can be read from a given position.
//!
//! A file and an offset mean something only at the server that they were taken from, so another server is accepted only by
//! GTIDs. Before a dump starts, [`start`] checks that the server still has everything after the position, and that it
//! knows the position's transactions. MariaDB's own GTIDs are left to the dump, which asks for strict mode. Where a check
//! fails the capture stops; it never moves on to the oldest position that is left.
//!
//! A server that was restored or reset can pass these checks. [`super::continuity`] detects that.

use std::time::{Duration, Instant};

use mysql_async::Row;
use oms_core::{BinlogPosition, ContinuityProof, Failure, GtidState, MysqlGtidSet, Position, codes};

use tokio::time::sleep;

use super::owned::owned;
use crate::{
    connection::{Conn, Flavor, ServerInfo, Side, bound, failure},
    replicas::check_mariadb_successor,
};

/// The end of the log now. Everything committed before the call is before it.
///
/// Transactions of MySQL that were being committed during the call may be missing in its GTID set
/// while the offset already counts them; a capture from here then delivers them.
///
/// # Errors
/// `OMS-SRC-0006` when the server writes no log, `-0005` when the account may not ask.
pub async fn current_position(conn: &mut Conn, info: &ServerInfo) -> Result<Position, Failure> {
    let (file, offset, executed) = status(conn).await?;
    let gtid = match info.flavor {
        Flavor::MariaDb => {
            // The state at exactly this offset; NULL when the server cannot tell.
            let text: Option<Option<String>> = conn
                .query_first(bound(&format!("SELECT BINLOG_GTID_POS(?, {offset})"), &[&file]))
                .await
                .map_err(|e| failure(e, Side::Source))?;
            match text.flatten() {
                Some(text) => GtidState::MariaDb(parse(&text)?),
                None => GtidState::None,
            }
        }
        _ if gtid_mode(conn).await? => GtidState::Mysql(parse(&executed)?),
        _ => GtidState::None,
    };
    Ok(Position::from(BinlogPosition {
        server: info.server.clone(),
        file,
        offset,
        gtid,
        proof: ContinuityProof::default(),
    }))
}

/// [`current_position`] without GTIDs, for which MariaDB reads the whole file.
///
/// # Errors
/// Those of [`current_position`].
pub async fn log_end(conn: &mut Conn, info: &ServerInfo) -> Result<Position, Failure> {
    let (file, offset, _) = status(conn).await?;
    Ok(Position::from(BinlogPosition {
        server: info.server.clone(),
        file,
        offset,
        gtid: GtidState::None,
        proof: ContinuityProof::default(),
    }))
}

/// How long transactions that are in the log may take to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between polls for those commits.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The position for a new capture: [`current_position`], with an offset and a MySQL GTID set that agree.
///
/// MySQL writes a transaction to the log before it counts it as executed. A capture by GTID delivers every transaction that
/// the set lacks, so none of those may lie before the offset. The steps therefore have this order:
///
/// 1. Read the offset.
/// 2. Wait for the transactions that were being committed then. Each owns its GTID from before it is logged until its commit.
/// 3. Read the set.
///
/// A transaction that commits meanwhile is in the set although it lies after the offset. It was committed before the
/// capture begins, and is not captured.
///
/// # Errors
/// Those of [`current_position`]; `OMS-SRC-0013` when a transaction is not committed for half a minute.
pub async fn start_position(conn: &mut Conn, info: &ServerInfo) -> Result<Position, Failure> {
    if info.flavor == Flavor::MariaDb || !gtid_mode(conn).await? {
        return current_position(conn, info).await;
    }

    let (file, offset, _) = status(conn).await?;
    wait_for_pending_commits(conn).await?;
    let executed = variable(conn, "gtid_executed").await?;

    Ok(Position::from(BinlogPosition {
        server: info.server.clone(),
        file,
        offset,
        gtid: GtidState::Mysql(parse(&executed)?),
        proof: ContinuityProof::default(),
    }))
}

/// Waits until none of the transactions that own a GTID now owns it any more.
async fn wait_for_pending_commits(conn: &mut Conn) -> Result<(), Failure> {
    let begun = Instant::now();
    let pending = owned(&variable(conn, "gtid_owned").await?)?;

    let mut owned_now = pending.clone();
    while pending.difference(&owned_now) != pending {
        if begun.elapsed() > COMMIT_TIMEOUT {
            return Err(Failure::new(
                codes::src::TRANSIENT,
                "a transaction that is in the log is not committed for half a minute",
            ));
        }
        sleep(POLL_INTERVAL).await;
        owned_now = owned(&variable(conn, "gtid_owned").await?)?;
    }
    Ok(())
}

/// Reads a global variable. NULL gives an empty text.
pub(crate) async fn variable(conn: &mut Conn, name: &str) -> Result<String, Failure> {
    let text: Option<Option<String>> = conn
        .query_first(format!("SELECT @@global.{name}"))
        .await
        .map_err(|e| failure(e, Side::Source))?;
    Ok(text.flatten().unwrap_or_default())
}

/// Checks that the log can still be read from the position.
///
/// # Errors
/// `OMS-SRC-0008` names what is missing and what is there; `OMS-SRC-0014` when the position is
/// another server's and names no transactions, or transactions this server does not know.
pub async fn check_position(conn: &mut Conn, info: &ServerInfo, position: &Position) -> Result<(), Failure> {
    start(conn, info, position).await.map(drop)
}

/// Reduces a position of another server to the transactions that this one has too; see
/// [`oms_core::NamedPositions::shared_position`].
pub(crate) async fn shared_position(
    conn: &mut Conn,
    info: &ServerInfo,
    read: &Position,
) -> Result<Option<Position>, Failure> {
    let mut shared = match read {
        Position::Binlog(read) if read.server != info.server => BinlogPosition::clone(read),
        _ => return Ok(None),
    };

    match &mut shared.gtid {
        GtidState::Mysql(set) if info.flavor == Flavor::Mysql => {
            let executed: MysqlGtidSet = parse(&variable(conn, "gtid_executed").await?)?;
            let unknown = set.difference(&executed);
            *set = set.difference(&unknown);
            if set.is_empty() {
                return Ok(None);
            }
        }
        // A restored server keeps its id, and repeats its GTIDs.
        GtidState::MariaDb(last)
            if info.flavor == Flavor::MariaDb
                && !shared.server.starts_with(&format!("{}@", info.server_id)) =>
        {
            let logged = variable(conn, "gtid_binlog_state").await?;
            for (domain, server, sequence) in last.clone().iter() {
                let prefix = format!("{domain}-{server}-");
                match logged
                    .split(',')
                    .find_map(|gtid| gtid.strip_prefix(&prefix)?.parse().ok())
                {
                    Some(reached) => last.set(domain, server, sequence.min(reached)),
                    None => return Ok(None),
                }
            }
        }
        _ => return Ok(None),
    }

    shared.proof = ContinuityProof::default();
    Ok(Some(shared.into()))
}

/// Checks that this server can continue after `position`, and returns the position to request the dump from.
pub(crate) async fn start(
    conn: &mut Conn,
    info: &ServerInfo,
    position: &Position,
) -> Result<BinlogPosition, Failure> {
    let Position::Binlog(from) = position else {
        return Err(Failure::new(
            codes::src::SERVER_CHANGED,
            format!("{position} is not a position in a binary log"),
        ));
    };

    let mut from = BinlogPosition::clone(from);
    let same_server = from.server == info.server;
    match &from.gtid {
        GtidState::Mysql(set) if info.flavor != Flavor::MariaDb => {
            if !gtid_mode(conn).await? {
                if !same_server {
                    return Err(other_server(info, &from, "gtid_mode is not ON there"));
                }
                from.gtid = GtidState::None;
                check_file_and_offset(conn, &from).await?;
                return Ok(from);
            }
            check_mysql_gtids(conn, info, &from, set).await?;
        }
        // Only the dump itself shows for certain whether MariaDB can start from these GTIDs.
        GtidState::MariaDb(position) if info.flavor == Flavor::MariaDb => {
            if same_server {
                check_file_not_purged(conn, &from).await?;
            } else if let Some(why) = check_mariadb_successor(conn, position).await? {
                return Err(other_server(info, &from, &why));
            }
        }
        _ if same_server => {
            from.gtid = GtidState::None;
            check_file_and_offset(conn, &from).await?;
        }
        _ => return Err(other_server(info, &from, "it names no transactions")),
    }

    // The proof describes the files of the former server.
    if !same_server {
        from.proof = ContinuityProof::default();
    }
    from.server.clone_from(&info.server);
    Ok(from)
}

fn other_server(info: &ServerInfo, from: &BinlogPosition, why: &str) -> Failure {
    Failure::new(
        codes::src::SERVER_CHANGED,
        format!(
            "the position {from} is of server {}, but {} answers, and {why}",
            from.server, info.server
        ),
    )
}

/// Checks that the server has purged no transaction outside `set`, and has executed all of those in it.
async fn check_mysql_gtids(
    conn: &mut Conn,
    info: &ServerInfo,
    from: &BinlogPosition,
    set: &MysqlGtidSet,
) -> Result<(), Failure> {
    let row: Option<(String, String)> = conn
        .query_first("SELECT @@global.gtid_purged, @@global.gtid_executed")
        .await
        .map_err(|e| failure(e, Side::Source))?;
    let (purged, executed) = row.unwrap_or_default();
    let purged: MysqlGtidSet = parse(&purged)?;
    let executed: MysqlGtidSet = parse(&executed)?;

    let missing = purged.difference(set);
    if !missing.is_empty() {
        return Err(Failure::new(
            codes::src::LOG_PURGED,
            format!(
                "{from}: the transactions {missing} are needed but purged; there are {} in {}",
                executed.difference(&purged),
                files_text(&files(conn).await?)
            ),
        ));
    }

    let unknown = set.difference(&executed);
    if !unknown.is_empty() {
        return Err(Failure::new(
            codes::src::SERVER_CHANGED,
            format!(
                "{from}: server {} does not know the transactions {unknown} of the position",
                info.server
            ),
        ));
    }
    Ok(())
}

/// Checks that the position's file exists and reaches its offset.
async fn check_file_and_offset(conn: &mut Conn, from: &BinlogPosition) -> Result<(), Failure> {
    let files = files(conn).await?;
    match files.iter().find(|(name, _)| *name == from.file) {
        Some((_, size)) if *size >= from.offset => Ok(()),
        Some((_, size)) => Err(Failure::new(
            codes::src::LOG_PURGED,
            format!(
                "{}:{} is wanted, but the file ends at {size}: the log was reset or lost its end",
                from.file, from.offset
            ),
        )),
        None => Err(Failure::new(
            codes::src::LOG_PURGED,
            format!(
                "{}:{} is wanted, but there are only {}",
                from.file,
                from.offset,
                files_text(&files)
            ),
        )),
    }
}

/// Checks the file of a position that is looked up by GTIDs. Only a file that is older than all listed ones shows a
/// purge, because an intact log may have gone on to other files.
async fn check_file_not_purged(conn: &mut Conn, from: &BinlogPosition) -> Result<(), Failure> {
    let files = files(conn).await?;
    let number = |name: &str| {
        name.rsplit_once('.')
            .and_then(|(_, digits)| digits.parse::<u64>().ok())
    };
    let oldest = files.first().and_then(|(name, _)| number(name));
    match (from.file_number(), oldest) {
        (Some(wanted), Some(oldest)) if wanted < oldest => Err(Failure::new(
            codes::src::LOG_PURGED,
            format!("{from} is wanted, but there are only {}", files_text(&files)),
        )),
        _ => Ok(()),
    }
}

pub(crate) fn files_text(files: &[(String, u64)]) -> String {
    match (files.first(), files.last()) {
        (Some((first, _)), Some((last, size))) => format!("the files {first} to {last}:{size}"),
        _ => "no files".to_owned(),
    }
}

/// Names and sizes of the log's files, oldest first.
pub(crate) async fn files(conn: &mut Conn) -> Result<Vec<(String, u64)>, Failure> {
    let rows: Vec<Row> = conn
        .query("SHOW BINARY LOGS")
        .await
        .map_err(|e| failure(e, Side::Source))?;
    Ok(rows
        .into_iter()
        .filter_map(|row| Some((row.get(0)?, row.get(1)?)))
        .collect())
}

/// Reads the file and offset of the log's end, and MySQL's executed GTIDs.
async fn status(conn: &mut Conn) -> Result<(String, u64, String), Failure> {
    const PARSE_ERROR: u16 = 1064;

    // MySQL 8.4 dropped the old statement; others do not know the new one.
    let mut statements = ["SHOW BINARY LOG STATUS", "SHOW MASTER STATUS"];
    if conn.flavor() != Flavor::Mysql || conn.server_version() < (8, 4, 0) {
        statements.reverse();
    }
    let row: Option<Row> = match conn.query_first(statements[0]).await {
        Ok(row) => row,
        Err(mysql_async::Error::Server(e)) if e.code == PARSE_ERROR => conn
            .query_first(statements[1])
            .await
            .map_err(|e| failure(e, Side::Source))?,
        Err(e) => return Err(failure(e, Side::Source)),
    };

    let Some(row) = row else {
        return Err(Failure::new(
            codes::src::LOG_DISABLED,
            "the server shows no binary log",
        ));
    };

    let executed = row
        .get_opt::<String, _>(4)
        .and_then(Result::ok)
        .unwrap_or_default();
    match (row.get(0), row.get(1)) {
        (Some(file), Some(offset)) => Ok((file, offset, executed)),
        _ => Err(Failure::new(
            codes::src::STATEMENT_FAILED,
            "the binary log status has an unexpected form",
        )),
    }
}

/// Whether every transaction of the log has a GTID.
pub(crate) async fn gtid_mode(conn: &mut Conn) -> Result<bool, Failure> {
    let row: Option<(String, String)> = conn
        .query_first("SHOW GLOBAL VARIABLES LIKE 'gtid_mode'")
        .await
        .map_err(|e| failure(e, Side::Source))?;
    Ok(row.is_some_and(|(_, value)| value.eq_ignore_ascii_case("ON")))
}

pub(crate) fn parse<T: std::str::FromStr<Err = oms_core::GtidParseError>>(text: &str) -> Result<T, Failure> {
    text.parse()
        .map_err(|e| Failure::new(codes::src::STATEMENT_FAILED, "the server's GTID state").with_source(e))
}

#[cfg(test)]
mod tests {
    use oms_core::MariaDbGtidPosition;

    use super::*;

    #[test]
    fn states_of_servers_parse() {
        let set: MysqlGtidSet =
            parse("6f6d736e-6f64-4500-8000-000000000001:1-5,\n6f6d736e-6f64-4500-8000-000000000002:7")
                .unwrap();
        assert_eq!(set.iter().count(), 2);
        let position: MariaDbGtidPosition = parse("0-1-5,2-1-9").unwrap();
        assert_eq!(position.get(2), Some((1, 9)));
        assert!(parse::<MysqlGtidSet>("nonsense").is_err());
    }
}
