//! Queries single keys and row estimates, from which chunk bounds are chosen.

use async_trait::async_trait;
use mysql_async::Error;
use oms_core::{ChunkRange, Failure, KeyEstimator, Row, TableSchema};

use super::MysqlSnapshotReader;
use crate::{
    connection::{Conn, failure},
    snapshot::{key_column::Direction, statement, table_key::TableKey, wire_row::build},
};

/// The result of a scan of keys.
pub(super) struct ScannedKeys {
    pub(super) count: u64,
    pub(super) last: Option<Row>,
}

impl MysqlSnapshotReader {
    /// Scans up to `limit` keys that meet the conditions.
    pub(super) async fn scan_keys(
        &mut self,
        key: &TableKey<'_>,
        conditions: Vec<String>,
        order: &str,
        limit: u64,
    ) -> Result<ScannedKeys, Failure> {
        let scan = statement::key_scan(key, conditions, order, None, self.view());
        let found = count_and_last(self.conn().await?, format!("{scan} LIMIT {limit}")).await;
        let (count, last) = found.map_err(|e| self.fail(e).context(&key.table.name))?;

        let last = last.map(|wire| build(&mut self.builder, key.columns().into_iter(), &wire, 0, self.side));
        let last = last.transpose().map_err(|e| e.context(&key.table.name))?;
        Ok(ScannedKeys { count, last })
    }

    /// The last of so many keys that meet the conditions; `None` if there are fewer.
    pub(super) async fn nth_key(
        &mut self,
        key: &TableKey<'_>,
        conditions: Vec<String>,
        order: &str,
        count: u64,
    ) -> Result<Option<Row>, Failure> {
        let scanned = self.scan_keys(key, conditions, order, count).await?;
        Ok(scanned.last.filter(|_| scanned.count == count))
    }

    /// The first key in a direction that meets the conditions. It takes one dive into the index for each run of columns.
    pub(super) async fn first_key(
        &mut self,
        key: &TableKey<'_>,
        conditions: &[String],
        direction: Direction,
    ) -> Result<Option<Row>, Failure> {
        let order = key.scan_order(0, direction);
        match self.nth_key(key, conditions.to_vec(), &order, 1).await? {
            Some(found) => self
                .first_with_prefix(key, found, 1, conditions, direction)
                .await
                .map(Some),
            None => Ok(None),
        }
    }

    /// Completes a search that has settled the runs which begin in the first `columns` columns of `found`.
    pub(super) async fn first_with_prefix(
        &mut self,
        key: &TableKey<'_>,
        mut found: Row,
        columns: usize,
        conditions: &[String],
        direction: Direction,
    ) -> Result<Row, Failure> {
        for run in key.runs(key.parts.len()) {
            if run.start < columns {
                continue;
            }
            let mut narrowed = key.with_prefix(&found, run.start)?;
            narrowed.extend_from_slice(conditions);

            // The rows may have been deleted meanwhile.
            if let Some(first) = self
                .nth_key(key, narrowed, &key.scan_order(run.start, direction), 1)
                .await?
            {
                found = first;
            }
        }
        Ok(found)
    }
}

/// The number of a query's rows, and the last of them, by the binary protocol.
async fn count_and_last(conn: &mut Conn, sql: String) -> Result<(u64, Option<mysql_async::Row>), Error> {
    let prepared = conn.prep(sql).await?;
    let mut result = conn.exec_iter(&prepared, ()).await?;

    let mut count = 0;
    let mut last = None;
    while let Some(wire) = result.next().await? {
        count += 1;
        last = Some(wire);
    }

    conn.close(prepared).await?;
    Ok((count, last))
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
        let side = self.side;
        let key = self.key_for_bounds(table).await?;
        if !key.is_fully_ranged() {
            return Ok(None);
        }

        let Some(sql) = statement::estimate(&key, range, self.view())? else {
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
        let key = self.key_for_bounds(table).await?;
        for direction in [Direction::Ascending, Direction::Descending] {
            let conditions = key.near(after, before, guess, direction)?;
            if let Some(found) = self.first_key(&key, &conditions, direction).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}
