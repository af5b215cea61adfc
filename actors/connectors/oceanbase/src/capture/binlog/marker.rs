//! Writes marker rows to find the Binlog Service position that matches a point in the tenant's history.
//!
//! The service converts with a delay, so its own end of log may lack commits or lie inside a transaction. But the log is in
//! commit order, so everything that was committed before a marker precedes it. The dump starts at an offset that was read
//! before the marker was written, so it cannot miss the marker. A snapshot also needs the marker to be the last transaction
//! of its SCN, and another marker is written if that is not certain.

use std::time::Duration;

use mysql_async::Error;
use oms_core::{Failure, META_DATABASE, Position, RecordFlags, codes};
use oms_mysql_family::{
    connection::{Conn, Endpoint, Side, failure},
    precheck::Grants,
};
use uuid::Uuid;

use super::{
    service,
    stream::{DumpItem, DumpStream},
};
use crate::connection::open;

/// The layout's version is part of the name.
const TABLE: &str = "`omsnode_meta`.`binlog_marker_v1`";
const PRIVILEGES: [&str; 5] = ["SELECT", "INSERT", "UPDATE", "DELETE", "CREATE"];
/// How long the service may take to convert a marker.
const CONVERSION_TIMEOUT: Duration = Duration::from_secs(300);
/// How many markers are written for a snapshot before it is given up for now.
const MAX_SNAPSHOT_ATTEMPTS: u32 = 10;

/// The privileges on `omsnode_meta` that the account needs for markers and lacks.
pub(crate) async fn missing_privileges(conn: &mut Conn) -> Result<Vec<&'static str>, Failure> {
    let grants = Grants::query(conn).await;
    let grants = grants.map_err(|error| failure(error, Side::Source).context("SHOW GRANTS"))?;
    let lacks = |privilege: &&str| !grants.has_on_database(privilege, META_DATABASE);
    Ok(PRIVILEGES.into_iter().filter(lacks).collect())
}

fn write_failure(error: Error) -> Failure {
    failure(error, Side::Source).context(format!("writing a marker to {TABLE}"))
}

/// Commits a change of the row with this name, which must need no quoting. The first call creates the table.
async fn write(conn: &mut Conn, name: &str) -> Result<(), Failure> {
    let change =
        format!("INSERT INTO {TABLE} VALUES ('{name}', 1) ON DUPLICATE KEY UPDATE writes = writes + 1");
    match conn.query_drop(&change).await {
        Err(Error::Server(error)) if matches!(error.code, 1049 | 1146) => {}
        other => return other.map_err(write_failure),
    }

    let statements = [
        format!("CREATE DATABASE IF NOT EXISTS `{META_DATABASE}`"),
        format!(
            "CREATE TABLE IF NOT EXISTS {TABLE} (name VARBINARY(32) NOT NULL PRIMARY KEY, writes BIGINT NOT NULL)"
        ),
        change,
    ];
    for statement in statements {
        conn.query_drop(statement).await.map_err(write_failure)?;
    }
    Ok(())
}

/// Commits a transaction, so that the service's lag shows even at an idle tenant.
pub(super) async fn heartbeat(conn: &mut Conn) -> Result<(), Failure> {
    write(conn, "heartbeat").await
}

/// A marker row that was inserted and then deleted, with a dump that starts before it.
struct Marker {
    name: String,
    /// The commit SCN of its insert.
    scn: u64,
    stream: DumpStream,
}

impl Marker {
    async fn write(endpoint: &Endpoint) -> Result<Self, Failure> {
        let (mut conn, info) = open(endpoint).await?;
        let before = service::converted_position(&mut conn, &info).await?;
        let name = Uuid::new_v4().simple().to_string();
        write(&mut conn, &name).await?;

        let row = format!("FROM {TABLE} WHERE name = '{name}'");
        let scn = conn.query_first(format!("SELECT ora_rowscn {row}")).await;
        let gone = || {
            Failure::new(
                codes::src::TRANSIENT,
                format!("a marker was deleted from {TABLE}"),
            )
        };
        let scn = scn.map_err(write_failure)?.ok_or_else(gone)?;

        conn.query_drop(format!("DELETE {row}"))
            .await
            .map_err(write_failure)?;
        let stream = DumpStream::open_at_offset(endpoint, &before).await?;
        Ok(Self { name, scn, stream })
    }

    /// Reads to the end of the insert's transaction.
    async fn position(&mut self) -> Result<Position, Failure> {
        let name = memchr::memmem::Finder::new(self.name.as_bytes());
        let mut is_found = false;
        loop {
            let DumpItem::Record(record) = self.stream.next().await? else {
                continue;
            };
            is_found |= name.find(&record.payload).is_some();
            if let Some(position) = record.position.filter(|_| is_found) {
                return Ok(position);
            }
        }
    }

    /// After [`Marker::position`]: whether the next transaction was committed in a later microsecond. There is one: the delete.
    async fn is_last_of_its_time(&mut self) -> Result<bool, Failure> {
        let time = |stream: &DumpStream| stream.transaction().map(|transaction| transaction.commit_time);
        let marker_time = time(&self.stream);
        loop {
            if let DumpItem::Record(record) = self.stream.next().await?
                && record.flags.has(RecordFlags::TXN_FIRST)
            {
                return Ok(time(&self.stream) != marker_time);
            }
        }
    }
}

/// Limits a read of the log that ends at a marker at the latest.
pub(super) async fn with_read_timeout<T>(
    reading: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::time::timeout(CONVERSION_TIMEOUT, reading)
        .await
        .unwrap_or_else(|_| {
            let message = format!(
                "a marker has not come out of the log for {} s",
                CONVERSION_TIMEOUT.as_secs()
            );
            Err(Failure::new(codes::src::BINLOG_SERVICE_BEHIND, message))
        })
}

/// Returns a position after everything that was committed before the call.
pub(super) async fn current_position(endpoint: &Endpoint) -> Result<Position, Failure> {
    let mut marker = Marker::write(endpoint).await?;
    with_read_timeout(marker.position()).await
}

/// Returns a position and an SCN such that exactly the transactions committed up to that SCN are before the position.
pub(super) async fn snapshot(endpoint: &Endpoint) -> Result<(Position, u64), Failure> {
    for _ in 0..MAX_SNAPSHOT_ATTEMPTS {
        let mut marker = Marker::write(endpoint).await?;
        let position = with_read_timeout(marker.position()).await?;
        // A transaction of another log stream may have the marker's SCN, and follow it.
        if with_read_timeout(marker.is_last_of_its_time()).await? {
            return Ok((position, marker.scn));
        }
    }
    let message =
        format!("{MAX_SNAPSHOT_ATTEMPTS} markers were each committed at once with another transaction");
    Err(Failure::new(codes::src::TRANSIENT, message))
}
