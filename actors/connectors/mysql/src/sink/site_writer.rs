//! Locks and reads rows, and keeps a site's state, for links that resolve conflicts.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{
    Applier, Column, ColumnType, ErrorCode, Failure, LaneState, LostRow, Row, RowBuilder, RowOp, SITE_STATE,
    SiteWriter, TablePair, codes,
};

use super::{
    applier::{MysqlApplier, padded},
    collision,
    encoding::{literal, plan::ColumnPlan, statement},
    journal::Journal,
    meta::conflict_log::{self, ConflictLog},
    session::impossible,
};
use crate::{
    connection::Side,
    snapshot::{image, image_list},
};

/// The list whose only record is overwritten by each note. Notes are read from the binary log.
const NOTES: &str = "note";

/// The epoch rises because servers do not log a row that stays as it was.
const OVERWRITE: &str = "content=VALUES(content),epoch=epoch+1";

/// The [`SiteWriter`] of a claim.
#[derive(Debug)]
pub(super) struct MysqlSiteWriter {
    pub(super) applier: MysqlApplier,
    pub(super) tables: Arc<Vec<TablePair>>,
    pub(super) conflicts: ConflictLog,
    /// [`oms_core::site_component`], as a literal.
    pub(super) component: String,
    /// Takes the notes at a polled site.
    pub(super) journal: Option<Journal>,
}

impl MysqlSiteWriter {
    fn pair(&self, table: u32) -> Result<TablePair, Failure> {
        let pair = self.tables.get(table as usize).cloned();
        pair.ok_or_else(|| impossible(format!("table number {table} was not announced")))
    }

    async fn put(&mut self, list: &str, content: &[u8], assignment: &str) -> Result<(), Failure> {
        let session = &mut self.applier.session;
        let (table, component) = (session.meta().record(), &self.component);
        let mut sql = format!("INSERT INTO {table} (component, list_name, item, epoch, content) VALUES ({component},'{list}',0,0,").into_bytes();
        literal::bytes(&mut sql, content);
        sql.extend_from_slice(format!(") ON DUPLICATE KEY UPDATE {assignment}").as_bytes());
        session.run(&sql).await?;
        Ok(())
    }

    async fn lock_where(
        &mut self,
        pair: &TablePair,
        condition: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Failure> {
        let (name, columns) = (&pair.destination.name, &pair.destination.columns);
        let list: Vec<String> = columns.iter().map(stored_value).collect();
        let mut sql = format!("SELECT {} FROM {name} t WHERE ", list.join(",")).into_bytes();
        sql.extend_from_slice(condition);
        sql.extend_from_slice(format!(" LIMIT {limit} FOR UPDATE").as_bytes());
        let found = self.applier.session.binary_rows(&sql).await;
        let (found, mut builder) = (found.map_err(|e| e.failure.context(name))?, RowBuilder::new());
        found
            .iter()
            .map(|row| image(&mut builder, columns, row, 0, Side::Destination))
            .collect()
    }
}

/// Selects a column of table `t` as [`image`] reads it. This session would convert text to UTF-8.
fn stored_value(column: &Column) -> String {
    let value = image_list(std::slice::from_ref(column), "t");
    match column.ty {
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. }
            if !column.ty.charset().is_some_and(oms_charset::is_utf8_family) =>
        {
            format!("CAST({value} AS BINARY)")
        }
        _ => value,
    }
}

#[async_trait]
impl SiteWriter for MysqlSiteWriter {
    async fn lock_state(&mut self) -> Result<Bytes, Failure> {
        let sql = format!(
            "SELECT content FROM {} WHERE component={} AND list_name='{SITE_STATE}' AND item=0 FOR UPDATE",
            self.applier.session.meta().record(),
            self.component
        );
        loop {
            if let Some((state,)) = self.applier.session.rows::<(Vec<u8>,)>(sql.clone()).await?.pop() {
                return Ok(state.into());
            }
            self.put(SITE_STATE, b"", "epoch=epoch").await?;
        }
    }

    async fn save_state(&mut self, state: &[u8]) -> Result<(), Failure> {
        self.put(SITE_STATE, state, OVERWRITE).await?;
        match self.journal {
            Some(_) => self.publish(state).await,
            None => Ok(()),
        }
    }

    async fn publish(&mut self, note: &[u8]) -> Result<(), Failure> {
        let Some(journal) = &mut self.journal else {
            return self.put(NOTES, note, OVERWRITE).await;
        };
        for sql in journal.append(note) {
            self.applier.session.run(&sql).await?;
        }
        Ok(())
    }

    async fn lock_rows(
        &mut self,
        table: u32,
        columns: &[usize],
        images: &[Row],
        limit: usize,
    ) -> Result<Vec<Row>, Failure> {
        let (pair, plans) = (self.pair(table)?, self.applier.plans.clone());
        let plan = plans.get(table)?;
        // Creating a lookup index would wait for these locks.
        self.applier.has_written |= plan.key.is_none();
        let columns: Vec<&ColumnPlan> = plan
            .columns
            .iter()
            .filter(|c| columns.contains(&c.source))
            .collect();
        let mut rows = Vec::new();
        for part in images.chunks(self.applier.session.dialect().keys_per_delete()) {
            let (dialect, mut condition) = (self.applier.session.dialect(), Vec::new());
            let part = padded(part, dialect.padded_key_count(part.len()));
            statement::any_of(
                &mut condition,
                plan,
                &columns,
                part,
                dialect.indexes_row_constructors(),
            )?;
            rows.extend(self.lock_where(&pair, &condition, limit - rows.len()).await?);
        }
        Ok(rows)
    }

    async fn lock_duplicate(&mut self, table: u32, row: &Row) -> Result<Option<Row>, Failure> {
        let (pair, plans) = (self.pair(table)?, self.applier.plans.clone());
        let mut result = Ok(None);
        for key in &pair.destination.keys {
            let Ok(Some(condition)) =
                collision::same_value(&pair, plans.get(table)?, key, &self.applier.session.server, row)
            else {
                let message = format!("{}: unique key `{}`", pair.destination.name, key.name);
                result = Err(Failure::new(codes::verify::CORRECTION_BLOCKED, message));
                continue;
            };
            if let Some(found) = self.lock_where(&pair, &condition, 1).await?.pop() {
                return Ok(Some(found));
            }
        }
        result
    }

    async fn record(&mut self, rows: &[LostRow]) -> Result<(), Failure> {
        let mut conflicts = Vec::new();
        for row in rows {
            conflicts.push(conflict_log::describe(self.applier.plans.get(row.table)?, row));
        }
        self.conflicts
            .record_all(&mut self.applier.session, &conflicts)
            .await
    }
}

#[async_trait]
impl Applier for MysqlSiteWriter {
    async fn begin(&mut self) -> Result<(), Failure> {
        self.applier.begin().await
    }

    async fn begin_streamed(&mut self) -> Result<(), Failure> {
        self.applier.begin_streamed().await
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        self.applier.write(ops).await
    }

    async fn try_write(
        &mut self,
        ops: &[RowOp],
        is_refusal: fn(ErrorCode) -> bool,
    ) -> Result<Option<Failure>, Failure> {
        self.applier.try_write(ops, is_refusal).await
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        self.applier.commit(state).await
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.applier.rollback().await
    }
}
