//! Streams the rows of a read in batches.

use std::{collections::VecDeque, sync::Arc};

use mysql_async::Statement;
use oms_core::{Failure, Row, RowBatch, TableSchema, codes};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::MysqlSnapshotReader;
use crate::{
    connection::failure,
    snapshot::{
        statement,
        table_key::TableKey,
        wire_row::{build, key_of},
    },
};

/// The state of a read that has been started.
#[derive(Debug)]
pub(super) struct ActiveRead {
    pub(super) table: Arc<TableSchema>,
    /// Statements still to run.
    waiting: VecDeque<String>,
    /// The statement whose rows are being read.
    pub(super) running: Option<Statement>,
    /// Whether the rows of the first statement have their size after their columns.
    sized: bool,
    /// Keys and bytes of large rows, still to be read.
    large: VecDeque<(Row, u64)>,
    /// Room for the largest of them, kept until the last is read: readers that took turns row by row would all
    /// come to have large buffers.
    room: Option<Arc<OwnedSemaphorePermit>>,
}

impl MysqlSnapshotReader {
    pub(super) async fn start(
        &mut self,
        table: Arc<TableSchema>,
        statements: Vec<String>,
    ) -> Result<(), Failure> {
        self.start_sized(table, statements, false).await
    }

    pub(super) async fn start_sized(
        &mut self,
        table: Arc<TableSchema>,
        statements: Vec<String>,
        sized: bool,
    ) -> Result<(), Failure> {
        self.stop_reading().await?;
        self.check_members(&table).await?;
        let name = table.name.clone();
        self.reading = Some(ActiveRead {
            table,
            waiting: statements.into(),
            running: None,
            sized,
            large: VecDeque::new(),
            room: None,
        });
        // The first statement is run at once: the rows are those of now, not of the first batch.
        self.run_next().await.map_err(|e| e.context(name))?;
        Ok(())
    }

    /// A full import, whose readers share a room, must not write ENUM and SET values under the members of before an ALTER. The
    /// connection must be free.
    pub(super) async fn check_members(&mut self, table: &TableSchema) -> Result<(), Failure> {
        if self.room.is_none() {
            return Ok(());
        }
        self.conn().await?;
        let (flavor, side) = (self.flavor, self.side);
        let mut catalog = crate::catalog::Catalog::new(self.conn().await?, flavor, side);
        Box::pin(catalog.check_members(table)).await
    }

    /// Runs the next waiting statement. `false`: there is none.
    async fn run_next(&mut self) -> Result<bool, Failure> {
        let side = self.side;
        let sql = match &mut self.reading {
            Some(reading) if reading.running.is_some() => return Ok(true),
            Some(reading) => reading.waiting.pop_front(),
            None => None,
        };
        let Some(sql) = sql else { return Ok(false) };
        let conn = self.conn().await?;
        let prepared = conn.prep(sql).await.map_err(|e| failure(e, side))?;
        // The result stays with the connection; `next_batch` takes it up again.
        conn.exec_iter(&prepared, ())
            .await
            .map_err(|e| failure(e, side))?;
        if let Some(reading) = &mut self.reading {
            reading.running = Some(prepared);
        }
        if let Some(reading) = self.reading.as_ref().filter(|_| !self.consistent) {
            self.lock_watch = self.watch_locks(std::slice::from_ref(&reading.table));
        }
        Ok(true)
    }

    /// The next rows as the server gives them.
    pub(super) async fn read_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        let mut batch = RowBatch::default();
        let (side, view) = (self.side, self.view());
        loop {
            if let Some(reading) = &mut self.reading
                && reading.running.is_none()
                && reading.waiting.is_empty()
                && !reading.large.is_empty()
            {
                if !batch.rows.is_empty() {
                    return Ok(Some(batch));
                }
                if reading.room.is_none() {
                    let largest = reading.large.iter().map(|(_, size)| *size).max();
                    reading.room = take_room(self.room.as_ref(), largest.unwrap_or(0)).await;
                }
                batch.room.clone_from(&reading.room);
                if let Some((key, _)) = reading.large.pop_front() {
                    let table_key = TableKey::new(&reading.table, view.flavor)?;
                    reading.waiting = statement::keys(&table_key, &[key], view)?.into();
                }
            }
            if !self.run_next().await? {
                break;
            }
            let (Some(conn), Some(reading)) = (&mut self.conn, &mut self.reading) else {
                break;
            };
            let table = &reading.table;
            let mut result = conn.unread_rows();
            loop {
                let wire = match result.next().await {
                    Ok(wire) => wire,
                    Err(e) => {
                        let failed = failure(e, side).context(&table.name);
                        // The rest of the result cannot be trusted.
                        self.reading = None;
                        self.conn = None;
                        return Err(failed);
                    }
                };
                let Some(mut wire) = wire else { break };
                if reading.sized {
                    let size = match wire.take::<mysql_async::Value, _>(table.columns.len()) {
                        Some(mysql_async::Value::Int(n)) => u64::try_from(n).unwrap_or(u64::MAX),
                        Some(mysql_async::Value::UInt(n)) => n,
                        _ => {
                            let text = "the size of a row is no number";
                            return Err(
                                Failure::new(codes::schema::DEFINITION_DIFFERS, text).context(&table.name)
                            );
                        }
                    };
                    if size > statement::LARGE_ROW_BYTES {
                        let key = key_of(&mut self.builder, table, &wire, side)
                            .map_err(|e| e.context(&table.name))?;
                        reading.large.push_back((key, size));
                        continue;
                    }
                }
                let trailing = usize::from(reading.sized);
                let row = build(&mut self.builder, table.columns.iter(), &wire, trailing, side)
                    .map_err(|e| e.context(&table.name))?;
                batch.bytes += row.size() as u64;
                batch.rows.push(row);
                if batch.bytes >= max_bytes as u64 {
                    return Ok(Some(batch));
                }
            }
            reading.sized = false;
            if let Some(done) = reading.running.take() {
                conn.close(done).await.map_err(|e| failure(e, side))?;
            }
        }
        Ok((!batch.rows.is_empty()).then_some(batch))
    }
}

/// Waits until there is room for a row of so many bytes.
async fn take_room(room: Option<&(Arc<Semaphore>, u32)>, bytes: u64) -> Option<Arc<OwnedSemaphorePermit>> {
    let (room, all) = room?;
    let wanted = u32::try_from(bytes >> 10)
        .unwrap_or(u32::MAX)
        .clamp(1, (*all).max(1));
    // Nobody closes it.
    room.clone().acquire_many_owned(wanted).await.ok().map(Arc::new)
}
