//! A consistent snapshot at a known log position, without locks where the engine has snapshots.
//!
//! The argument why the position is right is in `node/docs/design/snapshot-and-log.md`.

mod locked;
mod xa_commits;

use std::sync::Arc;

use oms_core::{
    BinlogPosition, ContinuityProof, Failure, GtidState, MariaDbGtidPosition, Position, Source,
    StorageEngineClass, TableMap, TableSchema, codes,
};

use super::{by_engine, by_gtid, gap::LogGapReader};
use crate::connection::{Conn, Flavor, ServerInfo, Side, failure};

/// Begins the snapshot on the connection and returns its position. `may_lock`: tables without transactions may be locked.
pub(super) async fn begin(
    conn: &mut Conn,
    flavor: Flavor,
    source: &dyn Source,
    schemas: Vec<TableSchema>,
    may_lock: bool,
) -> Result<Position, Failure> {
    let foreign: Vec<String> = schemas
        .iter()
        .filter(|t| StorageEngineClass::of(&t.engine) != StorageEngineClass::Transactional)
        .map(|t| format!("{} ({})", t.name, t.engine))
        .collect();
    if !foreign.is_empty() && may_lock {
        return locked::begin(conn, source, &schemas).await;
    }
    if !foreign.is_empty() {
        return Err(unknown(format!(
            "tables whose engine has no snapshots: {}; set `full.lock_keyless_tables: true` to copy each under a read lock",
            foreign.join(", ")
        )));
    }
    run(conn, "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ").await?;
    match flavor {
        Flavor::MariaDb => xa_commits::begin(conn, source, &gap(source, schemas)).await,
        Flavor::Mysql => mysql(conn, source, schemas).await,
        Flavor::OceanBase | Flavor::TiDb => Err(unknown(format!("{} tells no log position", flavor.name()))),
    }
}

pub(super) fn unknown(detail: impl Into<String>) -> Failure {
    Failure::new(codes::import::SNAPSHOT_POSITION_UNKNOWN, detail)
}

pub(super) fn at_source(e: mysql_async::Error) -> Failure {
    failure(e, Side::Source).context("consistent snapshot")
}

pub(super) async fn run(conn: &mut Conn, statement: &str) -> Result<(), Failure> {
    conn.query_drop(statement).await.map_err(at_source)
}

fn gap(source: &dyn Source, schemas: Vec<TableSchema>) -> LogGapReader<'_> {
    let tables = TableMap::new(schemas.into_iter().map(Arc::new).collect());
    LogGapReader::new(source, Arc::new(tables))
}

fn binlog(position: Position) -> Result<BinlogPosition, Failure> {
    match position {
        Position::Binlog(p) => Ok(Arc::unwrap_or_clone(p)),
        _ => Err(unknown("the position is not one of a binary log")),
    }
}

/// MariaDB takes the snapshot between two group commits and reports its position
/// (<https://mariadb.com/kb/en/enhancements-for-start-transaction-with-consistent-snapshot/>).
pub(super) async fn snapshot_coordinates(conn: &mut Conn, server: String) -> Result<BinlogPosition, Failure> {
    let status: Vec<(String, String)> = conn
        .query("SHOW STATUS LIKE 'binlog_snapshot_%'")
        .await
        .map_err(at_source)?;
    let find = |name: &str| {
        let entry = status.iter().find(|(n, _)| n.eq_ignore_ascii_case(name));
        entry.map(|(_, value)| value.as_str()).unwrap_or_default()
    };
    let file = find("binlog_snapshot_file").to_owned();
    let offset = find("binlog_snapshot_position").parse::<u64>();
    let (false, Ok(offset)) = (file.is_empty(), offset) else {
        return Err(unknown(
            "the server does not tell binlog_snapshot_file and binlog_snapshot_position",
        ));
    };
    Ok(BinlogPosition {
        server,
        file,
        offset,
        gtid: GtidState::None,
        proof: ContinuityProof::default(),
    })
}

/// [`snapshot_coordinates`] with their GTIDs.
async fn mariadb_position(conn: &mut Conn, server: String) -> Result<Position, Failure> {
    let coordinates = snapshot_coordinates(conn, server).await?;
    let BinlogPosition { file, offset, .. } = &coordinates;
    let gtid: Option<Option<String>> = conn
        .exec_first("SELECT BINLOG_GTID_POS(?, ?)", (file, offset))
        .await
        .map_err(at_source)?;
    let gtid: MariaDbGtidPosition = gtid
        .flatten()
        .ok_or_else(|| unknown(format!("the server knows no GTID position at {file}:{offset}")))?
        .parse()
        .map_err(|e| unknown("the server's GTID position cannot be read").with_source(e))?;
    Ok(Position::from(BinlogPosition {
        gtid: GtidState::MariaDb(gtid),
        ..coordinates
    }))
}

/// MySQL does not report the position of a snapshot; it is derived from what the server shows around it.
async fn mysql(conn: &mut Conn, source: &dyn Source, schemas: Vec<TableSchema>) -> Result<Position, Failure> {
    let info = ServerInfo::probe(conn, Side::Source).await?;
    let gap = gap(source, schemas);
    if crate::capture::gtid_mode(conn).await? {
        by_gtid::begin(conn, &info, &gap).await
    } else {
        by_engine::begin(conn, &info, &gap).await
    }
}
