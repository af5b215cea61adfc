//! Finds the peer's version of a row that both ends of a bidirectional link write.
//!
//! Between the two SCNs of a polling cycle, the opposite direction may have written a row that was then changed
//! locally. The peer then has the row that it wrote, not the row as of the first SCN, so the change is expressed
//! against that baseline. The design is in `node/docs/design/conflicts.md`.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use oms_core::{Failure, Row, SnapshotReader as _, TableSchema};
use oms_mysql::snapshot::MysqlSnapshotReader;

use super::{
    row_payload::DiffChange,
    replicated_writes::{LastWrite, ReplicatedTableWrites, canonical, key_only},
    scn,
    queries::ScnInterval,
};

/// Keys that one statement looks for.
pub(super) const KEYS_PER_QUERY: usize = 500;

/// Bytes of rows that are read at a time.
const BATCH_BYTES: usize = 8 << 20;

/// Looks up the peer's versions of one table's rows in one polling cycle.
#[derive(Debug)]
pub(super) struct PeerBaselines<'r> {
    reader: &'r mut MysqlSnapshotReader,
    echoes: ReplicatedTableWrites<'r>,
    table: Arc<TableSchema>,
    /// Where the columns of the key are.
    places: Vec<usize>,
}

impl<'r> PeerBaselines<'r> {
    pub(super) fn new(
        reader: &'r mut MysqlSnapshotReader,
        echoes: ReplicatedTableWrites<'r>,
        table: &Arc<TableSchema>,
    ) -> Result<Self, Failure> {
        Ok(Self {
            places: echoes.places(table)?,
            reader,
            echoes,
            table: table.clone(),
        })
    }

    fn canonical(&self, row: &Row) -> Vec<u8> {
        canonical(self.places.iter().map(|place| row.get(*place)))
    }

    /// Rows with these keys at an SCN, by key.
    async fn rows_at(&mut self, scn: u64, keys: &[Row]) -> Result<HashMap<Vec<u8>, Row>, Failure> {
        let name = self.table.name.clone();
        let explained = |failed: Failure| scn::explain_refusal(failed.context(&name), scn);
        let mut found = HashMap::new();
        self.reader.read_as_of(Some(scn));
        for some in keys.chunks(KEYS_PER_QUERY) {
            let started = self.reader.read_keys(self.table.clone(), some).await;
            started.map_err(explained)?;
            while let Some(batch) = self.reader.next_batch(BATCH_BYTES).await.map_err(explained)? {
                for row in batch.rows {
                    found.insert(self.canonical(&row), row);
                }
            }
        }
        Ok(found)
    }

    /// The versions of these rows that the opposite direction last wrote, by key.
    async fn peer_versions(
        &mut self,
        rows: impl Iterator<Item = &'r LastWrite>,
    ) -> Result<HashMap<Vec<u8>, Row>, Failure> {
        let mut by_commit: BTreeMap<u64, Vec<Row>> = BTreeMap::new();
        for last in rows.filter(|last| last.there) {
            let key = self.echoes.key(&self.table, last)?;
            by_commit.entry(last.scn).or_default().push(key);
        }
        let mut all = HashMap::new();
        for (scn, keys) in by_commit {
            all.extend(self.rows_at(scn, &keys).await?);
        }
        Ok(all)
    }

    /// Parts changes: of rows that the other direction did not write, and of those that both wrote.
    pub(super) fn split_by_writer(
        &self,
        changes: Vec<(DiffChange, bool)>,
    ) -> (Vec<(DiffChange, bool)>, Vec<DiffChange>) {
        let (mut same, mut of_both) = (Vec::new(), Vec::new());
        for (change, moved) in changes {
            match self.echoes.last_write(&self.canonical(change.row())) {
                None => same.push((change, moved)),
                Some(_) => of_both.push(change),
            }
        }
        (same, of_both)
    }

    /// Expresses changes against the peer's versions of the rows. Changes that the peer has already are left out.
    pub(super) async fn rebase_on_peer(
        &mut self,
        changes: Vec<DiffChange>,
    ) -> Result<Vec<DiffChange>, Failure> {
        let lasts: Vec<Option<(Vec<u8>, &LastWrite)>> = changes
            .iter()
            .map(|change| {
                let key = self.canonical(change.row());
                let last = self.echoes.last_write(&key)?;
                Some((key, last))
            })
            .collect();
        if lasts.iter().all(Option::is_none) {
            return Ok(changes);
        }
        let mut left = self
            .peer_versions(lasts.iter().flatten().map(|(_, last)| *last))
            .await?;
        let mut all = Vec::with_capacity(changes.len());
        for (change, last) in changes.into_iter().zip(lasts) {
            match last {
                None => all.push(change),
                Some((key, _)) => all.extend(change.rebase_on(left.remove(&key))),
            }
        }
        Ok(all)
    }

    /// Keys of rows that the other direction left in the table and that are not there at the end: somebody else has deleted them. They may have
    /// been inserted and deleted between the two SCNs, so that no comparison shows it.
    pub(super) async fn transient_keys(
        &mut self,
        between: ScnInterval,
    ) -> Result<Vec<(Row, &'r LastWrite)>, Failure> {
        let mut missing: BTreeMap<Vec<u8>, (Row, &LastWrite)> = BTreeMap::new();
        for last in self.echoes.possible_inserts() {
            let key = self.echoes.key(&self.table, last)?;
            missing.insert(self.canonical(&key_only(&self.table, &key)?), (key, last));
        }
        let keys: Vec<Row> = missing.values().map(|(key, _)| key.clone()).collect();
        for scn in [between.to, between.from] {
            for some in keys.chunks(KEYS_PER_QUERY) {
                for there in self.rows_at(scn, some).await?.keys() {
                    missing.remove(there);
                }
            }
        }
        Ok(missing.into_values().collect())
    }

    /// Builds the deletes of such rows, with their last images.
    pub(super) async fn build_deletes(
        &mut self,
        keys: &[(Row, &'r LastWrite)],
    ) -> Result<Vec<DiffChange>, Failure> {
        let mut left = self.peer_versions(keys.iter().map(|(_, last)| *last)).await?;
        let each = keys.iter().map(|(key, _)| {
            let key = key_only(&self.table, key)?;
            let row = left.remove(&self.canonical(&key));
            // Where the server itself deleted it at once nothing else is known of it.
            Ok(DiffChange::Delete(row.unwrap_or(key)))
        });
        each.collect()
    }
}
