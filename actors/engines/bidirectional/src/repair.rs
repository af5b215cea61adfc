//! Changes a site's state beside its links, and repairs rows from the site that an operator has named.

use std::{collections::BTreeMap, sync::Arc};

use oms_core::{
    ChangeKind, Claim, ConflictCause, Failure, LaneState, LostRow, Row, RowOp, SiteWriter, Source, TablePair,
    TableSchema,
};

use crate::{
    convert::RowConverter,
    note::RelayBatch,
    resolver::{read_corrections, strict_op},
    state::{SiteState, SuspectTable},
    table::project,
    tables::SiteTables,
    transaction::{Transaction, WriteKind},
    vector::{SiteId, VersionVector},
};

/// A connection to one site. Each call is a transaction; after an error the session must be dropped.
pub struct SiteSession {
    writer: Box<dyn SiteWriter>,
    tables: SiteTables,
    checkpoint: LaneState,
}

impl SiteSession {
    /// `table` is the one to repair, if any. `checkpoint` is written with each commit.
    pub async fn open(
        claim: &dyn Claim,
        table: Option<&Arc<TableSchema>>,
        checkpoint: LaneState,
    ) -> Result<Self, Failure> {
        let pair = table
            .map(|table| TablePair::by_name(table.clone(), table.clone()))
            .transpose()?;
        let tables = SiteTables::new(Vec::from_iter(pair), None);
        Ok(Self {
            writer: claim.site_writer(tables.for_writer()?).await?,
            tables,
            checkpoint,
        })
    }

    async fn lock(&mut self) -> Result<SiteState, Failure> {
        let (state, _) = self.writer.begin_locking(false, &[]).await?;
        SiteState::from_note(&state)
    }

    async fn commit(&mut self, mut state: SiteState) -> Result<(), Failure> {
        state.serial += 1;
        state.save(&mut *self.writer).await?;
        self.writer.commit(&self.checkpoint).await
    }

    /// Removes suspicions that were verified. Even without any, all links from the site then write their checkpoints.
    pub async fn clear_suspects(&mut self, verified: &[SuspectTable]) -> Result<(), Failure> {
        let mut state = self.lock().await?;
        state.suspects.retain(|table| !verified.contains(table));
        self.commit(state).await
    }

    /// Converts a row of the table at some site to this site's columns.
    pub fn convert(&self, from: &TableSchema, row: &Row) -> Result<Row, Failure> {
        let to = &self.tables[0].schema;
        let converter = RowConverter::new(
            from.columns
                .iter()
                .map(|column| (&column.ty, to.column_index(&column.name))),
            to,
        );
        Ok(converter.convert(Some(row))?.unwrap_or_else(|| row.clone()))
    }

    /// Makes the links send all sites this site's rows with the keys of these, or its lack of them. Writes that are in
    /// transit still win.
    pub async fn publish_rows(
        &mut self,
        site: SiteId,
        log: &dyn Source,
        rows: Vec<Row>,
    ) -> Result<(), Failure> {
        let mut state = self.lock().await?;
        let (table, mut keys) = (&self.tables[0], BTreeMap::new());
        for row in rows {
            keys.insert(
                table.id(&row),
                (
                    0,
                    project(&row, table.identifying())?,
                    Some(ConflictCause::Divergence),
                ),
            );
        }
        let epoch = state.epoch;
        let local = || async { Ok(VersionVector::before(site, epoch, &log.current_position().await?)) };
        let (changes, known) = read_corrections(&mut *self.writer, &self.tables, keys, |_| local()).await?;
        state.vector.add_all(&known);
        let repair = Transaction::new(state.stamp(site, WriteKind::Repair), changes);
        RelayBatch::new(&self.tables, &[repair], 0, known)?
            .publish(&mut *self.writer)
            .await?;
        self.commit(state).await
    }

    /// Inserts copies of a row without a key, or deletes and records them if `count` is negative. No link replicates that.
    pub async fn add_copies(&mut self, row: Row, count: i64) -> Result<(), Failure> {
        let op = if count < 0 {
            RowOp::strict_delete(0, row.clone())
        } else {
            strict_op(0, None, Some(row.clone()))
        };
        let state = self.lock().await?;
        for _ in 0..count.unsigned_abs() {
            self.writer.write(std::slice::from_ref(&op)).await?;
        }
        if count < 0 {
            let (change, cause) = (ChangeKind::Delete, ConflictCause::Divergence);
            self.writer
                .record(&[LostRow {
                    table: 0,
                    key: row,
                    change,
                    source_won: true,
                    lost: op.before,
                    kept: None,
                    cause,
                    losing_site: None,
                    detail: None,
                }])
                .await?;
        }
        self.commit(state).await
    }
}
