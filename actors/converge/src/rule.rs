//! Conflict rules: choose the winner among the versions of a row that the sites hold.

use std::cmp::Reverse;

use crate::history::{ContentDigest, KeyHistory, LastWrite, content};
use crate::{RowVersion, SiteId};

/// The rule that resolves a table's concurrent writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableRule {
    /// Differences are reported, and nothing is corrected.
    Stop,
    /// The site with the higher priority wins.
    Priority,
    /// The later commit wins, by the sites' clocks. Ties go by priority.
    LastWriter,
    /// The greater value of a column wins, and a row beats a delete. Ties go by priority.
    Newest,
}

/// The strength of a row; the greatest wins. Fields compare in their order. Rows of different keys compare too, and equal ranks have
/// the same source.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VersionRank {
    /// It is a site's last write, and no other site's write followed it.
    is_last_write: bool,
    is_trusted: bool,
    is_present: bool,
    precedence: Vec<u8>,
    is_written: bool,
    commit_time_us: i64,
    writer: Reverse<SiteId>,
    source: Reverse<SiteId>,
}

impl VersionRank {
    /// The site that holds the row.
    pub(crate) fn source(&self) -> SiteId {
        self.source.0
    }

    pub(crate) fn is_last_write(&self) -> bool {
        self.is_last_write
    }
}

impl TableRule {
    /// Ranks the best row of the eligible sites. `None` if no site is eligible.
    pub(crate) fn winner(
        self,
        history: &KeyHistory,
        rows: &[Option<RowVersion>],
        is_eligible: impl Fn(SiteId) -> bool,
    ) -> Option<VersionRank> {
        let held: Vec<ContentDigest> = rows.iter().map(|row| content(row.as_ref())).collect();
        let eligible = || (0..rows.len()).filter(|site| is_eligible(*site));
        let is_trusted = |site: SiteId| !history.sites[site].is_distrusted;
        let rank = |source: SiteId, writer: SiteId, write: Option<&LastWrite>| VersionRank {
            is_last_write: false,
            is_trusted: is_trusted(source),
            is_present: rows[source].is_some(),
            precedence: match (self, &rows[source]) {
                (Self::Newest, Some(row)) => row.precedence.clone(),
                _ => Vec::new(),
            },
            is_written: write.is_some(),
            commit_time_us: write
                .filter(|_| self == Self::LastWriter)
                .map_or(0, |write| write.commit_time_us),
            writer: Reverse(writer),
            source: Reverse(source),
        };
        // Such a row may be a commit that reached a trusted site before its own site lost it.
        let has_unlogged_row = eligible().any(|site| {
            is_trusted(site) && history.last_writes().all(|(_, write)| write.after != held[site])
        });

        let last_writes = history.last_writes().filter_map(|(writer, write)| {
            let holders = eligible().filter(|site| held[*site] == write.after);
            let source = holders.min_by_key(|site| (!is_trusted(*site), *site != writer))?;
            let may_be_outdated = !is_trusted(source) && (write.is_doubtful || source != writer);
            if (may_be_outdated && has_unlogged_row) || history.is_superseded(writer, write, &held) {
                return None;
            }
            Some(VersionRank {
                is_last_write: true,
                is_trusted: true,
                is_present: self != Self::Newest || write.after.is_some(),
                ..rank(source, writer, Some(write))
            })
        });
        last_writes.max().or_else(|| {
            eligible()
                .map(|site| rank(site, site, history.sites[site].last.as_ref()))
                .max()
        })
    }
}

/// The site whose counters are kept if the other columns come from `source`.
pub(crate) fn counter_source(history: &KeyHistory, rows: &[Option<RowVersion>], source: SiteId) -> SiteId {
    if rows[source].is_none() {
        return source;
    }
    let counters = |row: &Option<RowVersion>| row.as_ref().map(|row| row.counters);
    let completeness = |id: &SiteId| {
        let site = &history.sites[*id];
        let has_all = history.has_every_increment(*id);
        let votes = rows
            .iter()
            .filter(|row| counters(row) == counters(&rows[*id]))
            .count();
        (
            !site.is_distrusted,
            !site.has_lacked,
            has_all,
            site.has_inserted,
            votes,
            *id == source,
            Reverse(*id),
        )
    };
    (0..rows.len())
        .filter(|site| rows[*site].is_some())
        .max_by_key(completeness)
        .unwrap_or(source)
}
