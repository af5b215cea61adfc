//! Repairs tables whose rows cascades change. An action cannot be replayed over rows of unknown times, so the copy set
//! catches up to a consistent snapshot of the source, and pauses there while these tables are compared with it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{
    ChunkRange, ChunkReceipt, Claim, ExistingRows, Failure, Position, SnapshotReader, Source, TableName,
    TablePair,
};
use oms_plan::{CascadeTie, options::incremental::applies_partial_rows, spec_of, tied_tables};

use super::{
    order::parents_first,
    table::{CopySetRepair, move_checkpoint},
};
use crate::table_sync::{
    copy::{catch_up::CatchUp, fill::CopySetFill, pace::Pace, worker::TableWorker},
    state::{
        record::TableStateRecord,
        transitions::{CopyMode, DetachedTable},
    },
};

/// The tables of a copy set that cascades tie together, where some of them keep their rows. Full import copies the others in
/// snapshots of its own.
#[derive(Debug, Default)]
pub(crate) struct TiedTables {
    all: BTreeSet<TableName>,
    /// The tables that foreign key actions change, and that need more than their changes.
    pub(crate) children: BTreeSet<TableName>,
}

impl TiedTables {
    pub(crate) fn from_record(record: &TableStateRecord) -> Self {
        let Some(copy_set) = &record.copy_set else {
            return Self::default();
        };

        let modes: BTreeMap<&TableName, CopyMode> = record
            .copied()
            .filter(|(name, _)| !copy_set.dropped.contains(name))
            .map(|(name, table)| (name, effective_mode(table)))
            .collect();
        let mut ties: Vec<CascadeTie> = copy_set.ties.clone();
        ties.retain(|(child, parent)| modes.contains_key(child) && modes.contains_key(parent));

        let keeping_rows: BTreeSet<TableName> = ties
            .iter()
            .flat_map(|(child, parent)| [child, parent])
            .filter(|name| modes.get(name).is_some_and(|mode| *mode <= CopyMode::Repair))
            .cloned()
            .collect();
        let all = tied_tables(keeping_rows, &ties);

        let children = ties
            .into_iter()
            .map(|(child, _)| child)
            .filter(|name| all.contains(name) && modes.get(name) != Some(&CopyMode::Changes))
            .collect();
        Self { all, children }
    }
}

/// The work that a table has left. A prefilled table has its rows, and needs only their repair.
fn effective_mode(table: &DetachedTable) -> CopyMode {
    if table.is_prefilled {
        CopyMode::Repair
    } else {
        table.mode
    }
}

/// Whether a tied child is repaired. Otherwise its rows are replaced.
fn keeps_rows(table: &DetachedTable) -> bool {
    table.is_compared() || table.mode == CopyMode::Import
}

impl TableWorker {
    /// Makes the tied children equal to the source's at one position, which becomes the checkpoint. Gives the last claim.
    ///
    /// After an interruption it resumes at a later position: the copy set's other tables get each change once either way.
    pub(crate) async fn repair_tied(
        &mut self,
        fill: &CopySetFill,
        mut catch_up: CatchUp,
        tied: &TiedTables,
    ) -> Result<Arc<dyn Claim>, Failure> {
        let fill = fill.only(|name| tied.children.contains(name));
        let repaired = fill.targets(keeps_rows);
        let copied = fill.pairs_of(|table| !keeps_rows(table)).await?;

        // Bring the whole copy set to the position of one snapshot.
        let (reader, at) = self.open_tied_snapshot(&*catch_up.source, tied, &copied).await?;
        for pair in copied.iter() {
            catch_up.snapshots.push((pair.source.name.clone(), at.clone()));
        }
        catch_up.safe_until = at.clone();
        let reached = catch_up.follow_to(&at, &mut self.main).await?;

        let claim = fill.claim(Arc::default()).await?;
        let state = move_checkpoint(&*claim, &reached, 0).await?;
        drop(claim);

        // Repair the children that keep their rows.
        let has_partial_rows = applies_partial_rows(&fill.settings.with_project(spec_of)?);
        let repair = CopySetRepair::new(&fill, &self.repair_checkpoints, state)?;
        let mut snapshot = Some(reader);
        let ordered = parents_first(repaired, &tied.children, &catch_up.pairs, has_partial_rows);
        for (table, resumption) in ordered {
            repair.repair(&table, resumption, &mut snapshot).await?;
        }

        // Copy the other children from the same snapshot.
        let claim = fill.claim(copied.clone()).await?;
        if let Some(mut reader) = snapshot {
            reader.mark_json_types();
            let pace = Pace::new();
            for (number, pair) in (0..).zip(copied.iter()) {
                let copying = Box::pin(self.replace_rows(&*claim, number, pair, reader.as_mut(), &at, &pace));
                pace.run(&fill, copying)
                    .await
                    .map_err(|failure| failure.of_table(&pair.source.name))?;
            }
            // All rows are written, and the connection is closed anyway.
            drop(reader.end_consistent().await);
        }
        Ok(claim)
    }

    /// Opens a consistent snapshot of the tied tables, and gives its position. If the source refuses one and all `copied` tables
    /// have keys, the reader shows the present rows instead.
    async fn open_tied_snapshot(
        &self,
        source: &dyn Source,
        tied: &TiedTables,
        copied: &[TablePair],
    ) -> Result<(Box<dyn SnapshotReader>, Position), Failure> {
        // The snapshot must hold every transaction that was applied so far.
        let visible = source.start_position().await?;
        let mut reader = source.open_snapshot().await?;
        let watched: Vec<TableName> = tied.all.iter().cloned().collect();
        let failure = match reader.begin_consistent(&watched).await {
            Ok(at) => return Ok((reader, at)),
            Err(failure) => failure,
        };
        if failure.is_transient() || copied.iter().any(|pair| pair.key.is_none()) {
            return Err(failure);
        }

        self.context.log.warn(format!(
            "tables that foreign keys change are repaired without a snapshot, so verify them afterwards: {failure}"
        ));
        // A new source, because the standby of the first may be older.
        let recent = self.fill(&visible)?.copy_set.source;
        reader = recent.open_snapshot().await?;
        Ok((reader, visible))
    }

    /// Empties a table of the claim, and copies the rows of the reader's snapshot into it.
    async fn replace_rows(
        &self,
        claim: &dyn Claim,
        table: u32,
        pair: &TablePair,
        reader: &mut dyn SnapshotReader,
        at: &Position,
        pace: &Pace,
    ) -> Result<(), Failure> {
        claim.clear_table(table).await?;
        let mut writer = claim.chunk_writer().await?;
        reader.read_all(pair.source.clone()).await?;

        let mut number = 0;
        while let Some(read) = reader
            .next_batch(self.table_sync.settings.import.batch_bytes)
            .await?
        {
            if read.rows.is_empty() {
                continue;
            }

            let receipt = ChunkReceipt {
                table: pair.source.name.clone(),
                number,
                range: ChunkRange::default(),
                rows: read.rows.len() as u64,
                bytes: read.bytes,
                snapshot: Some(at.clone()),
            };
            pace.write(read.rows.len(), read.bytes).await;
            writer.begin(table, ExistingRows::Replace).await?;
            writer.write(&read.rows).await?;
            writer.commit(&receipt).await?;

            self.context.progress.update(|p| p.rows += receipt.rows);
            number += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{ContinuityProof, LsnPosition};

    use super::*;
    use crate::table_sync::state::{record::CopySet, transitions::TablePhase};

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    #[test]
    fn children_share_a_snapshot_only_where_a_tied_table_keeps_its_rows() {
        let copying = |(table, mode): (&str, CopyMode)| {
            let mut state = DetachedTable::waiting(name(table), mode, String::new(), 0);
            state.phase = TablePhase::Filling;
            (name(table), state)
        };
        let tables = [
            ("users", CopyMode::Repair),
            ("orders", CopyMode::Changes),
            ("items", CopyMode::Repair),
            ("tags", CopyMode::Recopy),
            ("parent", CopyMode::Recopy),
            ("child", CopyMode::Recopy),
            ("orphan", CopyMode::Repair),
        ];
        let ties = [
            ("orders", "users"),
            ("items", "orders"),
            ("tags", "items"),
            ("child", "parent"),
            ("orphan", "unselected"),
        ];
        let from = LsnPosition {
            system: 1,
            lsn: 1,
            part: 0,
            proof: ContinuityProof::default(),
        };
        let record = TableStateRecord {
            tables: tables.map(copying).into(),
            copy_set: Some(CopySet {
                number: 1,
                from: from.into(),
                ties: ties.map(|(child, parent)| (name(child), name(parent))).into(),
                dropped: BTreeSet::new(),
                hidden: BTreeSet::new(),
                swap: None,
                prefills: false,
                definitions: Vec::new(),
                own_indexes: BTreeMap::new(),
            }),
            ..Default::default()
        };
        let tied = TiedTables::from_record(&record);
        assert_eq!(
            tied.all,
            BTreeSet::from(["users", "orders", "items", "tags"].map(name))
        );
        assert_eq!(tied.children, BTreeSet::from(["items", "tags"].map(name)));
    }

    #[test]
    fn a_tied_table_is_compared_once_it_has_missed_a_change() {
        let mut table = DetachedTable::waiting(name("a"), CopyMode::Changes, String::new(), 0);
        table.phase = TablePhase::Queued;
        let mut record = TableStateRecord::default();
        assert!(!record.needs_unrequested_repair(&table));
        record.miss_changes(&name("a"), table);
        assert!(record.needs_unrequested_repair(&record.tables[&name("a")]));
    }
}
