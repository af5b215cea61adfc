//! Counts the conflicts that the links have decided, by table.

use std::collections::BTreeMap;

use oms_bidirectional::site_id;
use oms_core::{CONFLICTS, ComponentId, Failure, RowConflict, TableName};
use oms_meta::MetaState;
use oms_proto::{meta::ProjectRecord, v1::ConflictCount};

use super::sites::{Sites, records_of};

/// Records of one read, and reads for one link at a time.
const PAGE_RECORDS: u32 = 256;
const MAX_PAGES: usize = 16;
/// Resumed links decide their backlog just before the component starts, so counting begins this much earlier.
const EARLIER_MS: u64 = 10_000;

/// Whether a topology counts this record of a link, and not another site's record of the same conflict.
pub fn owns_conflict(state: &MetaState, link: &ProjectRecord, conflict: &RowConflict) -> bool {
    let (Some(loser), Some(topology)) = (conflict.losing_site, state.topology(link)) else {
        return true;
    };
    let owner = topology
        .sites
        .iter()
        .find(|site| site_id(site) == loser)
        .or_else(|| {
            let links = topology.links.iter().filter_map(|id| state.project(id));
            links
                .map(|link| (state.destination_active_since_ms(link), &link.destination_id))
                .min()
                .map(|(_, oldest)| oldest)
        });
    owner == Some(&link.destination_id)
}

/// The counts since the component started.
#[derive(Default)]
pub(super) struct ConflictCounts {
    since_us: u64,
    /// By the name of the link, and by table.
    counts: BTreeMap<(String, TableName), u64>,
    /// The number of each link's first record that is not counted yet.
    cursors: BTreeMap<ComponentId, u64>,
}

impl ConflictCounts {
    pub(super) fn since(now_ms: i64) -> Self {
        Self {
            since_us: now_ms.unsigned_abs().saturating_sub(EARLIER_MS) * 1_000,
            ..Self::default()
        }
    }

    /// Reads a bounded number of new records.
    pub(super) async fn update(&mut self, sites: &Sites) -> Result<Vec<ConflictCount>, Failure> {
        let state = sites.metadata.state()?;
        for link in &sites.plan.links {
            let Some(project) = state.project(link.incr_sync.project().as_str()) else {
                continue;
            };
            let records = records_of(&*sites.all[link.destination].sink, &link.incr_sync)?;
            let from = self
                .cursors
                .entry(link.incr_sync.clone())
                .or_insert(RowConflict::first_number(self.since_us));
            for _ in 0..MAX_PAGES {
                let page = records.read(CONFLICTS, *from, PAGE_RECORDS).await?;
                for record in &page {
                    if let Ok(conflict) = serde_json::from_slice(&record.content)
                        && owns_conflict(&state, project, &conflict)
                    {
                        *self
                            .counts
                            .entry((link.name.clone(), conflict.table))
                            .or_default() += 1;
                    }
                    *from = record.number + 1;
                }
                if page.len() < PAGE_RECORDS as usize {
                    break;
                }
            }
        }
        let counts = self.counts.iter().map(|((link, name), count)| ConflictCount {
            database: name.database.clone(),
            table: name.table.clone(),
            link: link.clone(),
            count: *count,
        });
        Ok(counts.collect())
    }
}
