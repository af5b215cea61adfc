//! Opens, reuses and abandons the snapshot reader's connection.

use mysql_async::Error;
use oms_core::{Failure, Position, codes};

use super::{KeyLayouts, MysqlSnapshotReader, ReaderSession};
use crate::{
    connection::{Conn, Flavor, Purpose, ServerAssertion, Side, connect_for, failure, unless_lost},
    snapshot::await_visible,
};

impl MysqlSnapshotReader {
    /// The connection; a new one if there is none.
    pub(super) async fn conn(&mut self) -> Result<&mut Conn, Failure> {
        if self.conn.is_none() {
            if self.consistent {
                // The snapshot was lost with the connection.
                return Err(self.fail(Error::Driver(mysql_async::DriverError::ConnectionClosed)));
            }
            let mut conn = connect_for(&self.endpoint, self.side, Purpose::Rows).await?;
            if let Some(standby) = &self.standby {
                Box::pin(standby.admit(&mut conn)).await?;
            }
            if let Some(Position::Binlog(start)) = &self.start {
                unless_lost(
                    &self.endpoint,
                    self.side,
                    Box::pin(await_visible(&mut conn, start)),
                )
                .await?;
            }
            self.flavor = prepare(&mut conn).await.map_err(|e| failure(e, self.side))?;
            (self.server, self.session) = (None, None);
            if self.side == Side::Source && matches!(self.flavor, Flavor::Mysql | Flavor::MariaDb) {
                self.session = ReaderSession::read(&mut conn).await.map_err(|e| self.fail(e))?;
                self.server = Some(ServerAssertion::of(&conn));
            }
            self.conn = Some(conn);
            // Another server may answer at the same address.
            self.digests = None;
            self.digested = None;
            self.layouts = KeyLayouts::default();
            self.confirmed = None;
            self.session_as_of = None;
        }
        if self.flavor == Flavor::TiDb
            && self.session_as_of != self.as_of
            // Taken, so that a dropped call leaves no connection whose snapshot is not known.
            && let Some(mut conn) = self.conn.take()
        {
            let tso = self.as_of.map(|tso| tso.to_string()).unwrap_or_default();
            let set = conn.query_drop(format!("SET @@tidb_snapshot = '{tso}'")).await;
            set.map_err(|e| self.fail(e))?;
            (self.conn, self.session_as_of) = (Some(conn), self.as_of);
        }
        match &mut self.conn {
            Some(conn) => Ok(conn),
            None => Err(Failure::new(codes::src::UNREACHABLE, "no connection")),
        }
    }

    pub(super) fn fail(&self, error: Error) -> Failure {
        failure(error, self.side)
    }

    /// Ends what is being read, so that the connection is free.
    pub(super) async fn stop_reading(&mut self) -> Result<(), Failure> {
        self.lock_watch.take_if(|_| !self.consistent);
        let Some(reading) = self.reading.take() else {
            return Ok(());
        };
        let Some(running) = reading.running else {
            return Ok(());
        };
        let Some(mut conn) = self.conn.take() else {
            return Ok(());
        };
        if self.consistent {
            let result = conn.unread_rows().drop_result().await;
            result.map_err(|e| self.fail(e))?;
            conn.close(running).await.map_err(|e| self.fail(e))?;
            self.conn = Some(conn);
        }
        Ok(())
    }
}

/// Results come as the bytes that are stored: no conversion to the connection's character set.
pub(in crate::snapshot) async fn prepare(conn: &mut Conn) -> Result<Flavor, Error> {
    let flavor = conn.flavor();
    // TiDB stores UTF-8, and would convert it to the column's character set.
    if flavor != Flavor::TiDb {
        conn.query_once::<mysql_async::Row>("SET character_set_results = NULL")
            .await?;
    }
    Ok(flavor)
}
