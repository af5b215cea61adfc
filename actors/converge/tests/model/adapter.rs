//! [`Sites`] over the model. It uses the freedom that the contract leaves, and the model advances between any two of its steps.

use std::collections::BTreeMap;

use async_trait::async_trait;
use oms_converge::{Correction, CorrectionOutcome, LogRead, RowKey, RowVersion, RowWrite, SiteId, Sites};
use oms_core::{Failure, codes};

use super::{Action, Key, Row, TopologyModel};

pub(crate) fn row_key((table, id): Key) -> RowKey {
    RowKey {
        table: table as u32,
        identity: id.to_be_bytes().to_vec(),
        values: Vec::new(),
    }
}

fn key(key: &RowKey) -> Key {
    (
        key.table as usize,
        u16::from_be_bytes([key.identity[0], key.identity[1]]),
    )
}

fn version(row: Row) -> RowVersion {
    let nullable = |value: Option<u16>| value.map_or(0, |value| u64::from(value) + 1);
    let packed = u64::from(row.tag) << 40
        | u64::from(row.flag) << 39
        | u64::from(row.stamp) << 30
        | nullable(row.unique) << 15
        | nullable(row.parent);
    let (mut content, mut counters) = ([0; 32], [0; 32]);
    content[..8].copy_from_slice(&packed.to_be_bytes());
    counters[..8].copy_from_slice(&row.counter.to_be_bytes());
    RowVersion {
        content,
        counters,
        precedence: vec![row.stamp],
    }
}

pub(crate) fn encode(positions: &[usize]) -> Vec<u8> {
    positions
        .iter()
        .flat_map(|position| (*position as u16).to_be_bytes())
        .collect()
}

pub(crate) fn decode(barrier: &[u8]) -> Vec<usize> {
    barrier
        .chunks(2)
        .map(|bytes| usize::from(u16::from_be_bytes([bytes[0], bytes[1]])))
        .collect()
}

#[derive(Debug)]
pub(crate) struct ModelSites {
    pub(crate) world: TopologyModel,
    /// One in so many steps fails. 0: none.
    pub(crate) failure_odds: usize,
    positions: Vec<usize>,
    ends: Vec<usize>,
    rows: BTreeMap<Key, Vec<Option<Row>>>,
    suspects: Vec<RowKey>,
}

impl ModelSites {
    pub(crate) fn new(world: TopologyModel) -> Self {
        let positions = vec![0; world.sites.len()];
        Self {
            world,
            failure_odds: 0,
            positions,
            ends: Vec::new(),
            rows: BTreeMap::new(),
            suspects: Vec::new(),
        }
    }

    /// Drops all state, and reads the logs from a barrier or from the links' checkpoints.
    pub(crate) fn reopen(&mut self, barrier: Option<&[u8]>) {
        let sites = &self.world.sites;
        let slowest = |source: usize| {
            let others = sites.iter().enumerate().filter(|(id, _)| *id != source);
            others.map(|(_, site)| site.applied[source]).min().unwrap()
        };
        self.positions = barrier.map_or_else(|| (0..sites.len()).map(slowest).collect(), decode);
        self.positions.resize(sites.len(), 0);
        self.ends.clear();
        self.rows.clear();
        self.suspects.clear();
    }

    fn step(&mut self) -> Result<(), Failure> {
        self.world.advance();
        if self.failure_odds > 0 && self.world.random.one_in(self.failure_odds) {
            return Err(Failure::new(codes::verify::INTERNAL, "the connection was lost"));
        }
        Ok(())
    }

    fn take_ends(&mut self) -> Result<(), Failure> {
        for site in self.ends.len()..self.world.sites.len() {
            self.ends.push(self.world.sites[site].log.len());
            self.step()?;
        }
        Ok(())
    }

    fn suspect_children(&mut self, parent: Key) {
        let mut children: Vec<Key> = self
            .world
            .sites
            .iter()
            .flat_map(|site| site.database.children(parent))
            .collect();
        children.sort_unstable();
        children.dedup();
        for child in children {
            self.suspects.push(row_key(child));
            if self.world.tables[child.0].action == Action::Cascade {
                self.suspect_children(child);
            }
        }
    }
}

#[async_trait]
impl Sites for ModelSites {
    async fn read_logs(&mut self) -> Result<LogRead, Failure> {
        self.step()?;
        self.take_ends()?;
        let mut read = LogRead::default();
        for site in 0..self.world.sites.len() {
            let end = self.ends[site].min(self.positions[site] + self.world.random.below(12));
            for position in std::mem::replace(&mut self.positions[site], end)..end {
                let transaction = self.world.sites[site].log[position].clone();
                for change in transaction.changes {
                    let parent = |row: Option<Row>| row.and_then(|row| row.parent);
                    if transaction.checks_keys && change.after.is_none() {
                        self.suspect_children(change.key);
                        if let Some(id) = change.new_id {
                            self.suspect_children((change.key.0, id));
                        }
                    } else if transaction.checks_keys
                        && parent(change.after).is_some_and(|id| parent(change.before) != Some(id))
                    {
                        self.suspects.push(row_key(change.key));
                    }
                    read.writes.push(RowWrite {
                        site,
                        key: row_key(change.key),
                        commit_time_us: transaction.commit_time_us,
                        before: change.before.map(version),
                        after: change.after.map(version),
                    });
                }
            }
        }
        read.suspects = std::mem::take(&mut self.suspects);
        if self.positions == self.ends {
            read.barrier = Some(encode(&std::mem::take(&mut self.ends)));
            if self.world.random.one_in(2) {
                self.take_ends()?;
            }
        }
        Ok(read)
    }

    async fn is_applied(&mut self, barrier: &[u8]) -> Result<bool, Failure> {
        self.step()?;
        let ends = decode(barrier);
        let mut sites = self.world.sites.iter().enumerate();
        Ok(sites.all(|(id, site)| {
            (0..ends.len()).all(|source| source == id || site.applied[source] >= ends[source])
        }))
    }

    async fn read_rows(&mut self, keys: &[RowKey]) -> Result<Vec<Vec<Option<RowVersion>>>, Failure> {
        let fitting = if self.world.random.one_in(8) {
            1 + self.world.random.below(keys.len())
        } else {
            keys.len()
        };
        let keys: Vec<Key> = keys[..fitting].iter().map(key).collect();
        self.rows.clear();
        for site in 0..self.world.sites.len() {
            self.step()?;
            for key in &keys {
                self.rows
                    .entry(*key)
                    .or_default()
                    .push(self.world.sites[site].database.get(*key));
            }
        }
        Ok(keys
            .iter()
            .map(|key| self.rows[key].iter().map(|row| row.map(version)).collect())
            .collect())
    }

    async fn missing_parents(
        &mut self,
        site: SiteId,
        keys: &[RowKey],
    ) -> Result<Vec<(RowKey, RowKey)>, Failure> {
        self.step()?;
        let database = &self.world.sites[site].database;
        let missing = |child: &RowKey| database.missing_parent(key(child), self.rows[&key(child)][site]);
        Ok(keys
            .iter()
            .filter_map(|child| Some((child.clone(), row_key(missing(child)?))))
            .collect())
    }

    async fn correct(
        &mut self,
        site: SiteId,
        corrections: &[Correction],
    ) -> Result<CorrectionOutcome, Failure> {
        self.step()?;
        let mut database = self.world.sites[site].database.clone();
        let keys = || corrections.iter().map(|correction| key(&correction.key));
        let changed: Vec<RowKey> = keys()
            .filter(|key| database.get(*key) != self.rows[key][site])
            .map(row_key)
            .collect();
        if !changed.is_empty() {
            return Ok(CorrectionOutcome::Changed(changed));
        }
        keys().for_each(|key| database.set(key, None));
        for (key, correction) in keys().zip(corrections) {
            let rows = &self.rows[&key];
            let row = match correction.content_from {
                Some(source) => rows[source].map(|row| Row {
                    counter: rows[correction.counters_from].unwrap().counter,
                    ..row
                }),
                None => Some(Row {
                    parent: None,
                    ..rows[site].unwrap()
                })
                .filter(|_| self.world.tables[key.0].action == Action::SetNull),
            };
            if let Some(other) = database.collision(key, row) {
                return Ok(CorrectionOutcome::Blocked {
                    row: row_key(key),
                    by: row_key(other),
                });
            }
            database.set(key, row);
        }
        self.world.sites[site].database = database;
        for key in keys() {
            self.world
                .ledger
                .listed
                .insert((key, self.rows[&key][site].map(|row| row.tag)));
            let is_deleted = self.world.sites[site].database.get(key).is_none();
            if is_deleted {
                self.world.ledger.deleted.insert(key);
            }
            if is_deleted || self.rows[&key][site].is_none() {
                self.suspect_children(key);
            }
        }
        self.step()?;
        Ok(CorrectionOutcome::Committed)
    }
}
