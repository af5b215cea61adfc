//! Derives the sites and links of anti-entropy from the metadata.

use oms_core::{ComponentId, ComponentKind, TableName};
use oms_meta::{MetaState, SCHEDULED_ROWS_PER_SECOND, VERIFICATION_INTERVAL_SECONDS};
use oms_plan::{spec_of, tables_with_own_rows};
use oms_proto::v1::VerifyOptions;

/// All that a run depends on. A run ends when its plan changes.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct AntiEntropyPlan {
    /// The ids of their data sources.
    pub(super) sites: Vec<String>,
    /// The source of the hosting link. The other sites are compared with it, and tables are reported by their names there.
    pub(super) home: usize,
    /// Sorted by id.
    pub(super) links: Vec<PlannedLink>,
    /// Without a rule links suspect no table, and no wait depends on a verification but that after a server's restart.
    pub(super) has_rule: bool,
    /// `None` for a bidirectional project without a rule whose destination was allowed to keep rows of its own.
    pub(super) interval_ms: Option<i64>,
    pub(super) rows_per_second: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct PlannedLink {
    pub(super) incr_sync: ComponentId,
    pub(super) name: String,
    /// Indexes of sites.
    pub(super) source: usize,
    pub(super) destination: usize,
}

/// `database.table`, as users name it.
pub(super) fn label(name: &TableName) -> String {
    format!("{}.{}", name.database, name.table)
}

impl AntiEntropyPlan {
    /// `None` unless the project's component is to run now.
    pub(super) fn from_metadata(state: &MetaState, project: &str) -> Option<Self> {
        let topology = state.hosted_topology(project)?;
        let site_of = |id: &str| topology.sites.iter().position(|site| site == id);
        let mut links = Vec::new();
        for id in &topology.links {
            let link = state.project(id)?;
            links.push(PlannedLink {
                incr_sync: ComponentId::new(id.parse().ok()?, ComponentKind::IncrSync),
                name: link.public.as_ref()?.spec.as_ref()?.name.clone(),
                source: site_of(&link.source_id)?,
                destination: site_of(&link.destination_id)?,
            });
        }
        let host = state.project(project)?;
        let (spec, group) = (
            spec_of(host),
            state
                .group_of(host)
                .and_then(|group| group.public.as_ref()?.spec.as_ref()),
        );
        let VerifyOptions {
            again_after_seconds,
            max_rows_per_second,
            ..
        } = group
            .map_or(spec.verify, |group| group.verify)
            .unwrap_or_default();
        let interval = if again_after_seconds == 0 {
            VERIFICATION_INTERVAL_SECONDS
        } else {
            again_after_seconds
        };
        let has_rule = spec.conflicts.is_some();
        let differs_on_purpose = !has_rule && !tables_with_own_rows(host).is_empty();
        Some(Self {
            home: site_of(&host.source_id)?,
            sites: topology.sites,
            links,
            has_rule,
            interval_ms: (!differs_on_purpose).then_some(i64::from(interval) * 1_000),
            rows_per_second: if max_rows_per_second == 0 {
                SCHEDULED_ROWS_PER_SECOND
            } else {
                max_rows_per_second
            },
        })
    }

    pub(super) fn links_from(&self, site: usize) -> impl Iterator<Item = &PlannedLink> {
        self.links.iter().filter(move |link| link.source == site)
    }

    pub(super) fn link_ids(&self) -> Vec<String> {
        self.links
            .iter()
            .map(|link| link.incr_sync.project().to_string())
            .collect()
    }
}
