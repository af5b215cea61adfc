//! The recent writes of one key, by site. They choose the winner of a conflict; convergence does not depend on them.

use serde::{Deserialize, Serialize};

use crate::{RowVersion, RowWrite, SiteId};

/// The number of a site's latest bases that are kept.
const MAX_BASES: usize = 3;

/// The first bytes of a row's content digest. `None`: no row.
pub(crate) type ContentDigest = Option<u64>;

pub(crate) fn content(row: Option<&RowVersion>) -> ContentDigest {
    row.map(|row| {
        row.content[..8]
            .iter()
            .fold(0, |sum, byte| sum << 8 | u64::from(*byte))
    })
}

/// A site's last write of columns other than counters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastWrite {
    pub(crate) commit_time_us: i64,
    pub(crate) after: ContentDigest,
    /// The site may have lost later writes, which then are in no log.
    pub(crate) is_doubtful: bool,
    barrier: u64,
    /// The before image of the site's first write.
    origin: ContentDigest,
    /// Before images that the site had not written itself, each with the barrier after the write that replaced it.
    bases: Vec<(ContentDigest, u64)>,
}

/// The write history of a key at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SiteHistory {
    pub(crate) last: Option<LastWrite>,
    /// An application wrote the row here, if only its counters.
    pub(crate) has_written: bool,
    /// The first of those writes was an insert.
    pub(crate) has_inserted: bool,
    /// The row was missing here, so increments may have been left out.
    pub(crate) has_lacked: bool,
    /// The site was joining or had restarted at some time since the key is tracked.
    pub(crate) is_distrusted: bool,
}

/// The write history of a key at all sites.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyHistory {
    pub(crate) sites: Vec<SiteHistory>,
}

impl KeyHistory {
    /// The most heap memory that a history takes for each site.
    pub(crate) const BYTES_PER_SITE: usize =
        size_of::<SiteHistory>() + MAX_BASES * size_of::<(ContentDigest, u64)>();

    pub(crate) fn new(distrusted: impl Iterator<Item = bool>) -> Self {
        let site = |is_distrusted| SiteHistory {
            is_distrusted,
            ..SiteHistory::default()
        };
        Self {
            sites: distrusted.map(site).collect(),
        }
    }

    /// Adds a write that lies before `barrier`.
    pub(crate) fn record(&mut self, write: &RowWrite, barrier: u64, is_doubtful: bool) {
        let Some(site) = self.sites.get_mut(write.site) else {
            return;
        };
        let (before, after) = (content(write.before.as_ref()), content(write.after.as_ref()));
        site.has_inserted |= !site.has_written && before.is_none();
        site.has_written = true;
        if before == after {
            return;
        }
        if before.is_none() || after.is_none() {
            site.has_lacked = after.is_none();
        }
        let is_own_base = site.last.as_ref().is_some_and(|last| last.after == before);
        let (origin, mut bases) = site
            .last
            .take()
            .map_or((before, Vec::new()), |last| (last.origin, last.bases));
        if !is_own_base {
            bases.retain(|(base, _)| *base != before);
            if bases.len() == MAX_BASES {
                bases.remove(0);
            }
            bases.reserve_exact(1);
            bases.push((before, barrier));
        }
        let commit_time_us = write.commit_time_us;
        site.last = Some(LastWrite {
            commit_time_us,
            after,
            is_doubtful,
            barrier,
            origin,
            bases,
        });
    }

    pub(crate) fn distrust(&mut self, site: SiteId) {
        if let Some(site) = self.sites.get_mut(site) {
            site.is_distrusted = true;
            if let Some(last) = &mut site.last {
                last.is_doubtful = true;
            }
        }
    }

    pub(crate) fn last_writes(&self) -> impl Iterator<Item = (SiteId, &LastWrite)> {
        self.sites
            .iter()
            .enumerate()
            .filter_map(|(id, site)| Some((id, site.last.as_ref()?)))
    }

    /// The sites at which an application wrote the row.
    pub(crate) fn writers(&self) -> impl Iterator<Item = SiteId> {
        self.sites
            .iter()
            .enumerate()
            .filter(|(_, site)| site.has_written)
            .map(|(id, _)| id)
    }

    /// Whether another site wrote the row after it had received `write`, the last write of `site`. `held` is each site's row now.
    pub(crate) fn is_superseded(&self, site: SiteId, write: &LastWrite, held: &[ContentDigest]) -> bool {
        self.last_writes()
            .filter(|(other, _)| *other != site)
            .any(|(other, later)| {
                let both_hold = |write: &LastWrite| held[site] == write.after && held[other] == write.after;
                // The ends of a barrier are not taken at one instant, so an effect can be read one barrier before its cause.
                let is_base = |&(base, barrier): &(ContentDigest, u64)| {
                    base == write.after && barrier + 1 >= write.barrier
                };
                // If the site returned the row to its first state, the other site may have seen that state instead.
                let is_ambiguous = write.after == write.origin;
                later.bases.iter().any(is_base) && !both_hold(write) && (!is_ambiguous || both_hold(later))
            })
    }

    /// Whether every increment found the row at `site`. Only an increment that overtakes the insert, which a third site made, does not.
    pub(crate) fn has_every_increment(&self, site: SiteId) -> bool {
        let others = || {
            self.writers()
                .filter(|other| *other != site)
                .map(|other| self.sites[other].has_inserted)
        };
        others().all(|has_inserted| has_inserted) || !others().any(|has_inserted| has_inserted)
    }
}
