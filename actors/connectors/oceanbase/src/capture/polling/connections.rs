//! The SQL connections that a poller holds.

use oms_core::Failure;
use oms_mysql_family::{
    connection::{Conn, Endpoint, Side},
    snapshot::{MysqlSnapshotReader, connect_for_images},
};

/// The connections of a polling cycle: while one streams rows, the others serve further queries.
#[derive(Debug)]
pub(super) struct PollConnections {
    /// Streams the inserted and updated rows.
    pub(super) changed_rows: Conn,
    /// Streams their before images, where one query cannot return both images.
    pub(super) before_images: Conn,
    /// Runs all other queries.
    pub(super) general: Conn,
    /// Reads rows by key, where the opposite direction also writes.
    pub(super) key_reader: Option<MysqlSnapshotReader>,
}

impl PollConnections {
    /// Connects. `reads_keys`: the opposite direction also writes.
    pub(super) async fn open(endpoint: &Endpoint, reads_keys: bool) -> Result<Self, Failure> {
        Ok(Self {
            changed_rows: connect_for_images(endpoint, Side::Source).await?,
            before_images: connect_for_images(endpoint, Side::Source).await?,
            general: connect_for_images(endpoint, Side::Source).await?,
            key_reader: if reads_keys {
                Some(MysqlSnapshotReader::open(endpoint.clone(), Side::Source, None).await?)
            } else {
                None
            },
        })
    }
}
