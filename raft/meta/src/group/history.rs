//! Tracks which conflict records a site holds, also after the links that wrote them are gone.

use oms_proto::{
    meta::{GroupRecord, ProjectRecord, SiteHistory},
    v1::SiteState,
};
use oms_types::ComponentKind;

use super::{group_id, sites_in};
use crate::{MetaState, state::project_id};

fn has_hosted(link: &ProjectRecord) -> bool {
    let mut components = link.components.iter();
    components.any(|component| component.kind == ComponentKind::AntiEntropy.as_str())
}

fn history_of<'g>(group: &'g GroupRecord, site: &str) -> Option<&'g SiteHistory> {
    group.histories.iter().find(|history| history.data_source == site)
}

/// Records that a site's join has ended.
pub(super) fn note_active(group: &mut GroupRecord, site: String, now: i64) {
    group.histories.retain(|history| history.data_source != site);
    group.histories.push(SiteHistory {
        data_source: site,
        active_since_ms: now,
        ..SiteHistory::default()
    });
}

/// Records the links that are about to be removed with the leaving sites, whose own histories end.
pub(super) fn note_removed(group: &mut GroupRecord, links: &[&ProjectRecord]) {
    let mut histories = Vec::new();
    for site in sites_in(group, SiteState::Active) {
        let mut history = history_of(group, &site).cloned().unwrap_or_default();
        for link in links {
            if link.destination_id == site {
                history.former_links.push(project_id(link).to_owned());
            }
            if has_hosted(link) {
                history.former_hosts.push(project_id(link).to_owned());
            }
        }
        history.data_source = site;
        histories.push(history);
    }
    group.histories = histories;
}

impl MetaState {
    /// When a link's destination finished its join; 0 for the first site of a group, and for a project that is no link.
    pub fn destination_active_since_ms(&self, link: &ProjectRecord) -> i64 {
        self.group_of(link)
            .and_then(|group| history_of(group, &link.destination_id))
            .map_or(0, |history| history.active_since_ms)
    }

    /// The components that may have recorded conflicts at a site, by their projects' ids, except its present links.
    pub fn other_conflict_writers(&self, group: &GroupRecord, site: &str) -> Vec<(String, ComponentKind)> {
        let history = history_of(group, site).cloned().unwrap_or_default();
        let mut writers = Vec::new();
        for id in history.former_links {
            writers.push((id, ComponentKind::IncrSync));
        }
        for id in [history.former_hosts, self.link_ids(group_id(group), has_hosted)].concat() {
            writers.push((id, ComponentKind::AntiEntropy));
        }
        writers
    }
}
