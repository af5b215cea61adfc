//! Writes the chunks of an import, each with its chunk checkpoint.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{
    ChunkRange, ChunkReceipt, ChunkWriter, ExistingRows, Failure, Position, Row, TableName, WriteOutcome,
};

use super::{
    claim::ClaimContext,
    fence::ClaimHolder,
    impossible,
    meta::RECEIPT,
    plan::literal,
    statements::{StatementBatch, counts},
};
use crate::{connection::Session, sql};

pub(super) struct PostgresChunkWriter {
    session: Session,
    claimed: Arc<ClaimContext>,
    /// The chunk that is open. Taken during each call, so that one that fails or is dropped voids it.
    open: Option<(u32, ExistingRows)>,
}

impl PostgresChunkWriter {
    pub(super) fn new(session: Session, claimed: Arc<ClaimContext>) -> Self {
        Self {
            session,
            claimed,
            open: None,
        }
    }

    fn chunk(&mut self) -> Result<(u32, ExistingRows), Failure> {
        self.open
            .take()
            .ok_or_else(|| impossible("no chunk is open, or it has failed"))
    }
}

#[async_trait]
impl ChunkWriter for PostgresChunkWriter {
    async fn begin(&mut self, table: u32, existing: ExistingRows) -> Result<(), Failure> {
        self.claimed.holder.begin(&self.session).await?;
        self.open = Some((table, existing));
        Ok(())
    }

    async fn write(&mut self, rows: &[Row]) -> Result<WriteOutcome, Failure> {
        let (table, existing) = self.chunk()?;
        let (plan, all) = (self.claimed.plan(table)?, rows.len() as u64);
        let mut written = all;
        if !rows.is_empty() {
            let values = rows
                .iter()
                .map(|row| plan.values(row))
                .collect::<Result<Vec<_>, _>>()?;
            let ending = if plan.key.is_some() {
                " ON CONFLICT DO NOTHING"
            } else {
                ""
            };
            let inserted = counts(
                &self.session,
                &format!("{}{}{ending}", plan.insert, values.join(",")),
            )
            .await;
            written = inserted
                .map_err(|failure| failure.context(&plan.name))?
                .iter()
                .sum();
        }
        if written < all && existing == ExistingRows::Replace {
            let mut statements = StatementBatch::default();
            rows.iter().try_for_each(|row| statements.replace(plan, row))?;
            statements.send(&self.session).await?;
            written = all;
        }
        self.open = Some((table, existing));
        Ok(WriteOutcome {
            written,
            kept: all - written,
        })
    }

    async fn commit(&mut self, receipt: &ChunkReceipt) -> Result<(), Failure> {
        self.chunk()?;
        let ChunkReceipt {
            table,
            number,
            range,
            rows,
            bytes,
            snapshot,
        } = receipt;
        let key = |end: &Option<Row>| {
            literal(
                end.as_ref()
                    .map(|row| format!("\\x{}", hex::encode(row.as_bytes())))
                    .as_deref(),
            )
        };
        let holder = &self.claimed.holder;
        let statements = format!(
            "DELETE {} AND number = {number}; INSERT INTO {RECEIPT} VALUES ({}, {}, {}, {number}, {}, {}, {rows}, {bytes}, {});",
            of_table(holder, table),
            holder.component(),
            sql::string(&table.database),
            sql::string(&table.table),
            key(&range.after),
            key(&range.through),
            literal(snapshot.as_ref().map(Position::encode).as_deref())
        );
        holder.commit(&self.session, &statements).await
    }
}

/// FROM and WHERE for the chunk checkpoints of a source table.
pub(super) fn of_table(holder: &ClaimHolder, table: &TableName) -> String {
    let (schema, name) = (sql::string(&table.database), sql::string(&table.table));
    format!(
        "FROM {RECEIPT} WHERE component = {} AND table_schema = {schema} AND table_name = {name}",
        holder.component()
    )
}

pub(super) async fn receipts(
    session: &Session,
    holder: &ClaimHolder,
    table: &TableName,
    first: u64,
    limit: usize,
) -> Result<Vec<ChunkReceipt>, Failure> {
    let query = format!(
        "SELECT number, after, through, row_count, byte_count, snapshot {} \
         AND number >= {first} ORDER BY 1 LIMIT {limit}",
        of_table(holder, table)
    );
    let damaged = |why: String| impossible(format!("a receipt of {table} cannot be read: {why}"));
    let mut all = Vec::new();
    for row in &session.rows(&query, &[]).await? {
        let number = |at| session.get::<i64>(row, at).map(i64::unsigned_abs);
        let key = |at| {
            let bytes = session.get::<Option<Vec<u8>>>(row, at)?.map(Bytes::from);
            bytes
                .map(Row::from_bytes)
                .transpose()
                .map_err(|e| damaged(e.to_string()))
        };
        all.push(ChunkReceipt {
            table: table.clone(),
            number: number(0)?,
            range: ChunkRange {
                after: key(1)?,
                through: key(2)?,
            },
            rows: number(3)?,
            bytes: number(4)?,
            snapshot: session
                .get::<Option<&str>>(row, 5)?
                .map(Position::decode)
                .transpose()
                .map_err(damaged)?,
        });
    }
    Ok(all)
}
