//! Queries single keys and row estimates, from which chunk bounds are chosen.

use async_trait::async_trait;
use mysql_async::{Error, prelude::Queryable};
use oms_core::{ChunkRange, Column, Failure, KeyEstimator, Row, TableSchema};

use super::MysqlSnapshotReader;
use crate::{
    connection::{Conn, failure},
    snapshot::{statement, wire_row::build},
};

impl MysqlSnapshotReader {
    /// Runs a query with a small result to its end, and returns the first row.
    pub(super) async fn first_row(
        &mut self,
        sql: String,
        columns: &[&Column],
    ) -> Result<Option<Row>, Failure> {
        let side = self.side;
        let conn = self.conn().await?;
        let wire = first(conn, sql).await.map_err(|e| failure(e, side))?;
        match wire {
            None => Ok(None),
            Some(wire) => build(&mut self.builder, columns.iter().copied(), &wire, 0, side).map(Some),
        }
    }

    /// The last of so many rows of small results; `None`: there are fewer.
    pub(super) async fn last_of(
        &mut self,
        sql: String,
        rows: u64,
        columns: &[&Column],
    ) -> Result<Option<Row>, Failure> {
        let side = self.side;
        let conn = self.conn().await?;
        let prepared = conn.prep(sql).await.map_err(|e| failure(e, side))?;
        let mut result = conn
            .exec_iter(&prepared, ())
            .await
            .map_err(|e| failure(e, side))?;
        let (mut last, mut seen) = (None, 0u64);
        while let Some(wire) = result.next().await.map_err(|e| failure(e, side))? {
            seen += 1;
            last = Some(wire);
        }
        drop(result);
        conn.close(prepared).await.map_err(|e| failure(e, side))?;
        match last.filter(|_| seen >= rows) {
            None => Ok(None),
            Some(wire) => build(&mut self.builder, columns.iter().copied(), &wire, 0, side).map(Some),
        }
    }
}

/// The first row, by the binary protocol.
pub(super) async fn first(conn: &mut Conn, sql: String) -> Result<Option<mysql_async::Row>, Error> {
    let prepared = conn.prep(sql).await?;
    let wire = conn.exec_first(&prepared, ()).await?;
    conn.close(prepared).await?;
    Ok(wire)
}

#[async_trait]
impl KeyEstimator for MysqlSnapshotReader {
    async fn estimate_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
    ) -> Result<Option<u64>, Failure> {
        self.stop_reading().await?;
        let side = self.side;
        self.conn().await?;
        let Some(sql) = statement::estimate(table, range, self.view())? else {
            return Ok(None);
        };
        let plan: Option<mysql_async::Row> = self
            .conn()
            .await?
            .query_first(sql)
            .await
            .map_err(|e| failure(e, side).context(&table.name))?;
        // NULL where the optimizer already knows that there are no rows.
        Ok(plan
            .and_then(|plan| plan.get_opt::<Option<u64>, _>("rows")?.ok())
            .map(|rows| rows.unwrap_or(0)))
    }

    async fn key_near(
        &mut self,
        table: &TableSchema,
        after: &Row,
        before: &Row,
        guess: &Row,
    ) -> Result<Option<Row>, Failure> {
        self.stop_reading().await?;
        self.conn().await?;
        let near = statement::key_near(table, after, before, guess, self.view())?;
        for sql in near.statements {
            let found = self.first_row(sql, &near.columns).await;
            if let Some(key) = found.map_err(|e| e.context(&table.name))? {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }
}
