//! Reads a table without a key in ranges of its hidden row id, as of an SCN of OceanBase or a TSO of TiDB.
//!
//! A bound is a partition's number and a row id in it. Without an id it lies before all rows of the partition.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::BoxFuture;
use oms_core::{ChunkRange, Failure, Row, RowBuilder, TableName, TableSchema, Value, codes};

use super::MysqlSnapshotReader;
use crate::{
    catalog::quoted,
    connection::{Flavor, failure},
    snapshot::statement::{self, QueryContext},
};

/// The content of a handle of [`oms_core::RangeReader`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowIdSnapshot {
    /// The SCN or TSO.
    pub as_of: u64,
    /// The table's creation time. A logical replica at the same address has another, and other row ids.
    created: String,
    /// Queries name them, because OceanBase leaves out a dropped partition without an error. An empty name is the whole table.
    partitions: Vec<String>,
}

fn damaged() -> Failure {
    Failure::new(
        codes::src::STATEMENT_FAILED,
        "the checkpoint of a range of row ids cannot be read",
    )
}

fn text(value: Value<'_>) -> Result<String, Failure> {
    match value {
        Value::Bytes(bytes) => String::from_utf8(bytes.to_vec()).map_err(|_| damaged()),
        _ => Err(damaged()),
    }
}

/// A row of a number and some texts.
fn encode(number: u64, texts: &[&String]) -> Result<Row, Failure> {
    let mut values = vec![Value::UInt(number)];
    values.extend(texts.iter().map(|text| Value::Bytes(text.as_bytes())));
    RowBuilder::build(values.into_iter()).map_err(|e| damaged().with_source(e))
}

fn decode(row: &Row) -> Result<(u64, Vec<String>), Failure> {
    let mut values = row.iter();
    match values.next() {
        Some(Value::UInt(number)) => Ok((number, values.map(text).collect::<Result<_, _>>()?)),
        _ => Err(damaged()),
    }
}

/// The partition's number and the row id. Ids are unsigned at OceanBase and signed at TiDB.
fn bound(row: Option<&Row>) -> Result<Option<(u64, Option<i128>)>, Failure> {
    let Some(row) = row else { return Ok(None) };
    let (partition, texts) = decode(row)?;
    let id = texts.first().map(|id| id.parse::<i128>()).transpose();
    Ok(Some((partition, id.map_err(|_| damaged())?)))
}

fn row_id(view: QueryContext) -> &'static str {
    match view.flavor {
        Flavor::TiDb => "_tidb_rowid",
        _ => "__pk_increment",
    }
}

/// A query of one partition.
fn select(
    table: &TableName,
    partition: &str,
    view: QueryContext,
    list: &str,
    conditions: &[String],
) -> String {
    let mut sql = match view.flavor {
        Flavor::TiDb => format!("SELECT {list} FROM {table}"),
        _ => format!(
            "SELECT /*+ FULL({}) opt_param('hidden_column_visible', 'true') */ {list} FROM {table}",
            quoted(&table.table)
        ),
    };
    if !partition.is_empty() {
        sql.push_str(&format!(" PARTITION ({})", quoted(partition)));
    }
    if let Some(scn) = view.as_of {
        sql.push_str(&format!(" AS OF SNAPSHOT {scn}"));
    }
    if !conditions.is_empty() {
        sql.push_str(&format!(" WHERE ({})", conditions.join(") AND (")));
    }
    sql
}

impl RowIdSnapshot {
    /// Decodes a handle.
    ///
    /// # Errors
    /// `OMS-SRC-0012` if it is none of this kind.
    pub fn from_handle(handle: &Row) -> Result<Self, Failure> {
        let (as_of, texts) = decode(handle)?;
        match texts.as_slice() {
            [created, partitions @ ..] if !partitions.is_empty() => Ok(Self {
                as_of,
                created: created.clone(),
                partitions: partitions.to_vec(),
            }),
            _ => Err(damaged()),
        }
    }

    fn to_handle(&self) -> Result<Row, Failure> {
        let mut texts = vec![&self.created];
        texts.extend(&self.partitions);
        encode(self.as_of, &texts)
    }

    /// The queries for the rows of a range, one for each partition.
    fn statements(
        &self,
        table: &TableName,
        list: &str,
        range: &ChunkRange,
        view: QueryContext,
        only: Option<&String>,
    ) -> Result<Vec<String>, Failure> {
        let (first, after) = bound(range.after.as_ref())?.unwrap_or((0, None));
        let (last, through) = bound(range.through.as_ref())?.unwrap_or((u64::MAX, None));
        let (column, mut statements) = (row_id(view), Vec::new());
        for (number, partition) in (0u64..).zip(&self.partitions) {
            if number < first || number > last || (number == last && through.is_none()) {
                continue;
            }
            let mut conditions = Vec::new();
            conditions.extend(
                after
                    .filter(|_| number == first)
                    .map(|id| format!("{column} > {id}")),
            );
            conditions.extend(
                through
                    .filter(|_| number == last)
                    .map(|id| format!("{column} <= {id}")),
            );
            conditions.extend(only.cloned());
            statements.push(select(table, partition, view, list, &conditions));
        }
        Ok(statements)
    }
}

impl MysqlSnapshotReader {
    /// The distinct values of an expression in a view of `information_schema`, for this table. NULL is the empty text.
    async fn catalog_values(
        &mut self,
        table: &TableName,
        view: &str,
        expression: &str,
    ) -> Result<Vec<String>, Failure> {
        let side = self.side;
        let sql = format!(
            "SELECT table_schema, table_name, {expression} FROM information_schema.{view} \
             WHERE table_schema = _utf8mb4 X'{}' AND table_name = _utf8mb4 X'{}'",
            hex::encode(&table.database),
            hex::encode(&table.table)
        );
        let (conn, _) = self.idle().await?;
        let found: Vec<(String, String, Option<String>)> = conn
            .query(sql)
            .await
            .map_err(|e| failure(e, side).context(table))?;
        // The server may compare names without their case.
        let own = found
            .into_iter()
            .filter(|row| row.0 == table.database && row.1 == table.table);
        let values: BTreeSet<String> = own.map(|row| row.2.unwrap_or_default()).collect();
        Ok(Vec::from_iter(values))
    }

    async fn creation_time(&mut self, table: &TableName) -> Result<String, Failure> {
        let times = self
            .catalog_values(table, "tables", "CAST(create_time AS CHAR)")
            .await?;
        Ok(times.concat())
    }

    /// Frees the connection, and checks that the table is the one whose snapshot this is.
    async fn confirm(&mut self, table: &TableName, snapshot: &RowIdSnapshot) -> Result<(), Failure> {
        self.idle().await?;
        let expected = Some((table.clone(), snapshot.created.clone()));
        if self.confirmed != expected && self.creation_time(table).await? != snapshot.created {
            let message = format!("{table} is not the table whose copy was begun");
            return Err(Failure::new(codes::src::REDEFINED, message));
        }
        self.confirmed = expected;
        Ok(())
    }

    async fn first_text(&mut self, table: &TableName, sql: String) -> Result<Option<String>, Failure> {
        let side = self.side;
        let found = self.conn().await?.query_first(sql).await;
        found.map_err(|e| failure(e, side).context(table))
    }

    /// [`oms_core::RangeReader::share_snapshot`] for the snapshot of [`Self::read_as_of`].
    pub fn share_row_ids<'f>(
        &'f mut self,
        table: &'f TableSchema,
        rows: u64,
    ) -> BoxFuture<'f, Result<Option<Row>, Failure>> {
        Box::pin(async move {
            let Some(as_of) = self.as_of.filter(|_| table.row_key().is_none()) else {
                return Ok(None);
            };
            self.idle().await?;
            let (name, view) = (&table.name, self.view());
            let (select, place) = (statement::select(table, view), statement::place(table, view));
            let probe = format!("{select} '' FROM {place} LIMIT 1 OFFSET {rows}");
            if self.first_text(name, probe).await?.is_none() {
                return Ok(None);
            }
            let smallest = "COALESCE(NULLIF(subpartition_name, ''), partition_name)";
            let snapshot = RowIdSnapshot {
                as_of,
                created: self.creation_time(name).await?,
                partitions: self.catalog_values(name, "partitions", smallest).await?,
            };
            // Even a table without partitions is listed, unless the account cannot see it.
            if snapshot.partitions.is_empty() {
                return Ok(None);
            }
            snapshot.to_handle().map(Some)
        })
    }

    /// [`oms_core::RangeReader::range_end`], after [`Self::read_as_of`] with the snapshot's SCN or TSO. A range ends with its
    /// partition at the latest.
    pub fn row_id_end<'f>(
        &'f mut self,
        table: &'f TableName,
        snapshot: &'f RowIdSnapshot,
        after: Option<&'f Row>,
        rows: u64,
    ) -> BoxFuture<'f, Result<Option<Row>, Failure>> {
        Box::pin(async move {
            self.confirm(table, snapshot).await?;
            let (number, after) = bound(after)?.unwrap_or((0, None));
            let index = usize::try_from(number).map_err(|_| damaged())?;
            let partition = snapshot.partitions.get(index).ok_or_else(damaged)?;
            let (view, column) = (self.view(), row_id(self.view()));
            let conditions = Vec::from_iter(after.map(|id| format!("{column} > {id}")));
            let sql = format!(
                "{} ORDER BY {column} LIMIT 1 OFFSET {}",
                select(table, partition, view, column, &conditions),
                rows.saturating_sub(1)
            );
            match self.first_text(table, sql).await? {
                Some(id) => encode(number, &[&id]).map(Some),
                None if index + 1 < snapshot.partitions.len() => encode(number + 1, &[]).map(Some),
                None => Ok(None),
            }
        })
    }

    /// [`oms_core::RangeReader::read_range`], after [`Self::read_as_of`] with the snapshot's SCN or TSO.
    pub fn read_row_ids<'f>(
        &'f mut self,
        table: Arc<TableSchema>,
        snapshot: &'f RowIdSnapshot,
        range: &'f ChunkRange,
    ) -> BoxFuture<'f, Result<(), Failure>> {
        Box::pin(async move {
            self.confirm(&table.name, snapshot).await?;
            let (list, only) = (statement::all_columns(&table), self.only.get(&table.name));
            let statements = snapshot.statements(&table.name, list.as_str(), range, self.view(), only)?;
            self.start(table, statements).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(partitions: &[&str]) -> RowIdSnapshot {
        RowIdSnapshot {
            as_of: 7,
            created: "2026-01-01 00:00:00".to_owned(),
            partitions: partitions.iter().map(|name| (*name).to_owned()).collect(),
        }
    }

    fn at(partition: u64, id: &str) -> Option<Row> {
        let id = id.to_owned();
        let texts = if id.is_empty() { vec![] } else { vec![&id] };
        encode(partition, &texts).ok()
    }

    fn queries(
        partitions: &[&str],
        view: QueryContext,
        after: Option<Row>,
        through: Option<Row>,
    ) -> Vec<String> {
        let (table, range) = (TableName::new("d", "t"), ChunkRange { after, through });
        snapshot(partitions)
            .statements(&table, "a", &range, view, None)
            .unwrap()
    }

    #[test]
    fn ranges_of_row_ids_name_their_partitions() {
        let tidb = |after, through| queries(&["p", "q", "r"], Flavor::TiDb.into(), after, through);
        assert_eq!(
            tidb(at(0, "-5"), at(2, "9")),
            [
                "SELECT a FROM `d`.`t` PARTITION (`p`) WHERE (_tidb_rowid > -5)",
                "SELECT a FROM `d`.`t` PARTITION (`q`)",
                "SELECT a FROM `d`.`t` PARTITION (`r`) WHERE (_tidb_rowid <= 9)",
            ]
        );
        assert_eq!(tidb(None, at(1, "")), ["SELECT a FROM `d`.`t` PARTITION (`p`)"]);
        assert_eq!(tidb(at(2, ""), None), ["SELECT a FROM `d`.`t` PARTITION (`r`)"]);
        let oceanbase = QueryContext {
            flavor: Flavor::OceanBase,
            as_of: Some(7),
            server: None,
        };
        assert_eq!(
            queries(&[""], oceanbase, at(0, "1"), at(0, "18446744073709551615")),
            [
                "SELECT /*+ FULL(`t`) opt_param('hidden_column_visible', 'true') */ a FROM `d`.`t` AS OF SNAPSHOT 7 \
              WHERE (__pk_increment > 1) AND (__pk_increment <= 18446744073709551615)"
            ]
        );
    }

    #[test]
    fn a_handle_of_row_ids_is_read_back_and_a_damaged_one_refused() {
        let whole = snapshot(&[""]);
        assert_eq!(
            RowIdSnapshot::from_handle(&whole.to_handle().unwrap()).unwrap(),
            whole
        );
        assert!(RowIdSnapshot::from_handle(&at(1, "x").unwrap()).is_err());
        assert!(bound(at(0, "1 OR 1").as_ref()).is_err());
    }
}
