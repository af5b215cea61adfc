//! Reads a table without a key in ranges of pages, on connections that import one exported snapshot.
//!
//! A bound is the number of the first page after a range. A range has those pages of every partition.
//!
//! The exporting transaction locks no table. If it did, DDL could wait for it while a range waited for the DDL, and the server
//! would not see the deadlock. Each range checks under its own lock that no row has moved.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{
    ChunkRange, Failure, KeyOrder, RangeReader, Row, RowBuilder, SnapshotReader, TableName, TableSchema,
    Value, codes,
};

use super::PostgresSnapshotReader;
use crate::sql;

/// The table and its partitions as the snapshot shows them, as `tree (oid, relkind, relfilenode)`.
fn tree(table: &TableName) -> String {
    format!(
        "WITH RECURSIVE tree AS (\
         SELECT c.oid, c.relkind, c.relfilenode FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE n.nspname = {} AND c.relname = {} \
         UNION ALL SELECT c.oid, c.relkind, c.relfilenode FROM tree t \
         JOIN pg_inherits i ON i.inhparent = t.oid JOIN pg_class c ON c.oid = i.inhrelid WHERE t.relkind = 'p')",
        sql::string(&table.database),
        sql::string(&table.table)
    )
}

/// Asks whether a query of the table now reads exactly the files that held its rows in the snapshot. A partition that the snapshot
/// lacks has no rows in it.
fn is_unmoved(table: &TableName) -> String {
    let root = format!("{}::regclass", sql::string(&sql::table(table)));
    format!(
        "{} SELECT (SELECT array_agg(oid || '/' || relfilenode ORDER BY oid) FROM tree) = \
         (SELECT array_agg(oid || '/' || coalesce(pg_relation_filenode(oid), 0) ORDER BY oid) FROM pg_class \
         WHERE oid IN (SELECT {root}::oid UNION SELECT relid::oid FROM pg_partition_tree({root})))",
        tree(table)
    )
}

/// Asks for the end of the next range. The answer is empty if the range is the last, or if some rows are not in a heap.
fn next_bound(table: &TableName, after: u64, rows: u64) -> String {
    format!(
        "{}, leaf AS (SELECT c.relam, c.relpages, c.reltuples, \
         pg_relation_size(c.oid) / current_setting('block_size')::int AS pages FROM tree JOIN pg_class c USING (oid) WHERE c.relkind <> 'p'), \
         plan AS (SELECT max(pages) AS pages, bool_and(relam = (SELECT oid FROM pg_am WHERE amname = 'heap')) AS is_heap, \
         {after} + ceil({rows} / greatest(1, count(*) FILTER (WHERE pages > {after}) * \
         coalesce(max(reltuples / relpages) FILTER (WHERE relpages > 0 AND reltuples > 0), 50)))::bigint AS bound FROM leaf) \
         SELECT bound FROM plan WHERE is_heap AND bound < pages",
        tree(table)
    )
}

fn damaged() -> Failure {
    Failure::new(
        codes::src::STATEMENT_FAILED,
        "the checkpoint of a range of pages cannot be read",
    )
}

fn page(bound: Option<&Row>) -> Result<Option<u64>, Failure> {
    match bound.map(|row| row.iter().next()) {
        None => Ok(None),
        Some(Some(Value::UInt(page))) => Ok(Some(page)),
        Some(_) => Err(damaged()),
    }
}

fn row(value: Value<'_>) -> Result<Row, Failure> {
    RowBuilder::build([value].into_iter()).map_err(|e| damaged().with_source(e))
}

/// The name of the exported snapshot, and the checksum of its content.
fn exported(handle: &Row) -> Result<(&str, &str), Failure> {
    let text = match handle.iter().next() {
        Some(Value::Bytes(bytes)) => std::str::from_utf8(bytes).ok(),
        _ => None,
    };
    text.and_then(|text| text.split_once(' ')).ok_or_else(damaged)
}

/// After a restart the server can give the name of a snapshot to another one.
const CHECKSUM: &str = "encode(sha256(convert_to(pg_current_snapshot()::text, 'UTF8')), 'hex')";

impl PostgresSnapshotReader {
    async fn bound_after(
        &mut self,
        table: &TableName,
        after: u64,
        rows: u64,
    ) -> Result<Option<u64>, Failure> {
        self.stop_reading().await?;
        let query = next_bound(table, after, rows.max(1));
        let [bound] = self.session.texts(&query).await?;
        Ok(bound.parse().ok())
    }
}

#[async_trait]
impl RangeReader for PostgresSnapshotReader {
    fn has_durable_handles(&mut self) -> bool {
        false
    }

    async fn share_snapshot(&mut self, table: &TableSchema, rows: u64) -> Result<Option<Row>, Failure> {
        if !self.in_snapshot || self.bound_after(&table.name, 0, rows).await?.is_none() {
            return Ok(None);
        }
        let query = format!("SELECT pg_export_snapshot() || ' ' || {CHECKSUM}");
        let [handle] = self.session.texts(&query).await?;
        row(Value::Bytes(handle.as_bytes())).map(Some)
    }

    async fn range_end(
        &mut self,
        table: &TableSchema,
        _: &Row,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let after = page(after)?.unwrap_or(0);
        let bound = self.bound_after(&table.name, after, rows).await?;
        bound.map(|page| row(Value::UInt(page))).transpose()
    }

    async fn read_range(
        &mut self,
        table: Arc<TableSchema>,
        handle: &Row,
        range: &ChunkRange,
    ) -> Result<(), Failure> {
        let (name, checksum) = exported(handle)?;
        self.end_consistent().await?;
        let query = self.query(&table).await?;
        self.force_indexes(false).await?;
        let begin = format!(
            "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT {}; SELECT FROM ONLY {} LIMIT 0",
            sql::string(name),
            sql::table(&table.name)
        );
        self.in_snapshot = true;
        self.session.execute(&begin).await?;
        let check = format!(
            "{} AND {CHECKSUM} = {}",
            is_unmoved(&table.name),
            sql::string(checksum)
        );
        let [is_intact] = self.session.texts(&check).await?;
        if is_intact != "t" {
            let message = format!(
                "{} was truncated, rewritten or repartitioned during its copy",
                table.name
            );
            return Err(Failure::new(codes::src::REDEFINED, message));
        }
        let mut conditions = Vec::new();
        conditions.extend(page(range.after.as_ref())?.map(|page| format!("ctid >= '({page},0)'::tid")));
        conditions.extend(page(range.through.as_ref())?.map(|page| format!("ctid < '({page},0)'::tid")));
        self.start(&table.name, &query, conditions, KeyOrder::Any).await
    }
}
