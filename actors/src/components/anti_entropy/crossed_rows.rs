//! Limits what anti-entropy corrects in a two-way project without a conflict rule, whose sites may differ on purpose.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use oms_converge::{Correction, CorrectionOutcome, LogRead, RowKey, RowVersion, SiteId, Sites};
use oms_core::Failure;

/// The memory for noted keys. Keys beyond it are not corrected.
const MAX_BYTES: usize = 64 << 20;
/// An estimate of what a noted key takes besides its identity.
const BYTES_EACH: usize = 96;

type KeyId = (u32, Vec<u8>);

fn key_id(key: &RowKey) -> KeyId {
    (key.table, key.identity.clone())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RowWriters {
    One(SiteId),
    Several,
    /// Its correction would take a unique value from a row that must stay.
    Blocked,
}

/// Knows the rows that may be corrected: those that several sites wrote, and those that only a restarted site lacks.
pub(super) struct CrossedRows {
    /// With the barrier after the last write.
    written: BTreeMap<KeyId, (RowWriters, u64)>,
    bytes: usize,
    barriers: u64,
    /// By site.
    distrusted: Vec<bool>,
    /// The keys of the last read that may be corrected.
    correctable: BTreeSet<KeyId>,
}

impl CrossedRows {
    /// `barriers`: those that the engine has read. All sites are trusted.
    pub(super) fn new(barriers: u64, sites: usize) -> Self {
        Self {
            written: BTreeMap::new(),
            bytes: 0,
            barriers,
            distrusted: vec![false; sites],
            correctable: BTreeSet::new(),
        }
    }

    pub(super) fn set_trusted(&mut self, site: SiteId, trusted: bool) {
        if let Some(is_distrusted) = self.distrusted.get_mut(site) {
            *is_distrusted = !trusted;
        }
    }

    /// Forgets the keys that are settled.
    pub(super) fn settle(&mut self, settled: u64) {
        self.written.retain(|_, (_, barrier)| *barrier > settled);
        self.bytes = self.written.keys().map(|id| BYTES_EACH + id.1.len()).sum();
    }

    fn note(&mut self, key: &RowKey, writers: RowWriters) {
        let (id, barrier) = (key_id(key), self.barriers + 1);
        if let Some(known) = self.written.get_mut(&id) {
            let all = match (known.0, writers) {
                (RowWriters::Blocked, new) | (_, new @ RowWriters::Blocked) => new,
                (old, new) if old == new => new,
                _ => RowWriters::Several,
            };
            *known = (all, barrier);
        } else if self.bytes < MAX_BYTES || writers == RowWriters::Blocked {
            self.bytes += BYTES_EACH + id.1.len();
            self.written.insert(id, (writers, barrier));
        }
    }

    fn writers(&self, key: &RowKey) -> Option<RowWriters> {
        self.written.get(&key_id(key)).map(|(writers, _)| *writers)
    }

    /// Whether it is worth reading the key's rows.
    fn is_candidate(&self, key: &RowKey) -> bool {
        self.writers(key) == Some(RowWriters::Several) || self.distrusted.contains(&true)
    }

    fn may_correct(&self, key: &RowKey, rows: &[Option<RowVersion>]) -> bool {
        match self.writers(key) {
            Some(RowWriters::Several) => true,
            Some(RowWriters::Blocked) => false,
            Some(RowWriters::One(_)) | None => {
                let mut sites = rows.iter().zip(&self.distrusted);
                rows.contains(&None) && sites.all(|(row, is_distrusted)| row.is_none() == *is_distrusted)
            }
        }
    }
}

/// Sites at which all other rows look equal, so that the engine forgets them.
pub(super) struct CrossedSites<'a> {
    pub(super) sites: &'a mut dyn Sites,
    pub(super) rows: &'a mut CrossedRows,
}

#[async_trait]
impl Sites for CrossedSites<'_> {
    async fn read_logs(&mut self) -> Result<LogRead, Failure> {
        let mut read = self.sites.read_logs().await?;
        for write in &read.writes {
            self.rows.note(&write.key, RowWriters::One(write.site));
        }
        read.suspects.clear();
        self.rows.barriers += u64::from(read.barrier.is_some());
        Ok(read)
    }

    async fn is_applied(&mut self, barrier: &[u8]) -> Result<bool, Failure> {
        self.sites.is_applied(barrier).await
    }

    async fn read_rows(&mut self, keys: &[RowKey]) -> Result<Vec<Vec<Option<RowVersion>>>, Failure> {
        // A project that is written at one site only, as before a switchover, reads no row.
        let candidates = keys.iter().filter(|key| self.rows.is_candidate(key));
        let candidates: Vec<RowKey> = candidates.cloned().collect();
        let mut read = self.sites.read_rows(&candidates).await?.into_iter();
        self.rows.correctable.clear();
        let mut all = Vec::with_capacity(keys.len());
        for key in keys {
            if !self.rows.is_candidate(key) {
                all.push(vec![None; self.rows.distrusted.len()]);
                continue;
            }
            let Some(mut rows) = read.next() else { break };
            if self.rows.may_correct(key, &rows) {
                self.rows.correctable.insert(key_id(key));
            } else {
                let shown = rows.iter().flatten().next().cloned();
                rows.fill(shown);
            }
            all.push(rows);
        }
        Ok(all)
    }

    /// Orphans stay.
    async fn missing_parents(&mut self, _: SiteId, _: &[RowKey]) -> Result<Vec<(RowKey, RowKey)>, Failure> {
        Ok(Vec::new())
    }

    async fn correct(
        &mut self,
        site: SiteId,
        corrections: &[Correction],
    ) -> Result<CorrectionOutcome, Failure> {
        let mut refused = Vec::new();
        for correction in corrections {
            let key = &correction.key;
            if !self.rows.correctable.contains(&key_id(key))
                || self.rows.writers(key) == Some(RowWriters::Blocked)
            {
                refused.push(key.clone());
            }
        }
        if !refused.is_empty() {
            return Ok(CorrectionOutcome::Changed(refused));
        }
        match self.sites.correct(site, corrections).await? {
            CorrectionOutcome::Blocked { row, by } if self.rows.writers(&by) != Some(RowWriters::Several) => {
                self.rows.note(&row, RowWriters::Blocked);
                Ok(CorrectionOutcome::Changed(vec![row]))
            }
            outcome => Ok(outcome),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: u8) -> RowKey {
        RowKey {
            table: 0,
            identity: vec![id],
            values: vec![id],
        }
    }

    fn rows(values: [u8; 2]) -> [Option<RowVersion>; 2] {
        values.map(|value| {
            (value != 0).then(|| RowVersion {
                content: [value; 32],
                counters: [0; 32],
                precedence: Vec::new(),
            })
        })
    }

    #[test]
    fn without_a_rule_only_rows_that_both_sites_wrote_are_corrected() {
        let mut crossed = CrossedRows::new(0, 2);
        for (id, site) in [(1, 0), (1, 0), (2, 0), (2, 1), (2, 0)] {
            crossed.note(&key(id), RowWriters::One(site));
        }
        for found in [[1, 2], [1, 0], [0, 2]] {
            let corrected = [1, 2, 3].map(|id| crossed.may_correct(&key(id), &rows(found)));
            assert_eq!(corrected, [false, true, false]);
        }
        assert_eq!(
            [1, 2, 3].map(|id| crossed.is_candidate(&key(id))),
            [false, true, false]
        );
        crossed.settle(1);
        assert!(!crossed.may_correct(&key(2), &rows([1, 2])) && crossed.bytes == 0);
    }

    #[test]
    fn a_restarted_site_only_gets_the_rows_that_it_lacks() {
        let mut crossed = CrossedRows::new(0, 2);
        crossed.set_trusted(1, false);
        let corrected = [[1, 0], [1, 2], [0, 2]].map(|found| crossed.may_correct(&key(1), &rows(found)));
        assert_eq!(corrected, [true, false, false]);
        crossed.note(&key(1), RowWriters::Blocked);
        assert!(!crossed.may_correct(&key(1), &rows([1, 0])));
    }
}
