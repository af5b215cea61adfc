//! Derives the sites, links, tables and rules of anti-entropy from the metadata.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{SinkSettings, SourceOptions};
use oms_converge::{SiteId, TableRule};
use oms_core::{ComponentId, ComponentKind, Failure, LoopFilter, ProjectId, TableName, codes};
use oms_meta::MetaState;
use oms_plan::{captured_tables, facts, mappings, server_id, spec_of, table_conflict_rule};
use oms_proto::{
    meta::ProjectRecord,
    v1::{ConflictOptions, ConflictWinner, SiteState},
};

use super::sites::{LinkCheckpoint, SiteConnection, TopologyTable};
use crate::{MetadataStore, factory::selection_changes};

/// Between two scans of a group, unless its spec says otherwise.
const SCAN_INTERVAL_SECONDS: u32 = 86_400;
/// Of a scan, unless the spec says otherwise.
const SCAN_ROWS_PER_SECOND: u64 = 20_000;

/// All that a run depends on. A run ends when its plan changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AntiEntropyPlan {
    /// The highest priority first.
    pub(super) sites: Vec<PlannedSite>,
    /// Sorted by id.
    pub(super) links: Vec<PlannedLink>,
    pub(super) tables: Vec<PlannedTable>,
    /// Replicated tables whose columns are renamed or added, and so cannot be compared by name.
    pub(super) reshaped: Vec<TableName>,
    pub(super) has_rule: bool,
    pub(super) is_group: bool,
    /// The sites may differ from before anti-entropy existed, and the user has not asked to watch them. Scans then repair only the
    /// tables that an earlier scan found equal.
    pub(super) keeps_old_differences: bool,
    /// The destination held rows of its own before the copy.
    pub(super) has_existing_rows: bool,
    /// `None`: scans do not repeat.
    pub(super) scan_interval_ms: Option<i64>,
    pub(super) rows_per_second: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PlannedSite {
    pub(super) data_source: String,
    pub(super) name: String,
    pub(super) is_joining: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PlannedLink {
    pub(super) project: ProjectId,
    pub(super) name: String,
    pub(super) source: SiteId,
    pub(super) destination: SiteId,
    /// Changes when its capture is restarted, which leaves changes out.
    pub(super) capture_start: String,
    /// A user has restarted its capture at the present, so its source may have writes that no other site got.
    pub(super) has_skipped_writes: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PlannedTable {
    /// By site.
    pub(super) names: Vec<TableName>,
    /// Its name at the source of the hosting project.
    pub(super) name: TableName,
    pub(super) rule: TableRule,
    pub(super) counters: Vec<String>,
    pub(super) column: Option<String>,
}

impl PlannedTable {
    /// `database.table`, as users name it.
    pub(super) fn label(&self) -> String {
        format!("{}.{}", self.name.database, self.name.table)
    }

    pub(super) fn topology_table(&self, may_lack_key: bool) -> TopologyTable {
        TopologyTable {
            names: self.names.clone(),
            counters: self.counters.clone(),
            column: self.column.clone(),
            may_lack_key,
        }
    }
}

impl PlannedLink {
    pub(super) fn incr_sync(&self) -> ComponentId {
        ComponentId::new(self.project.clone(), ComponentKind::IncrSync)
    }

    pub(super) fn checkpoint(&self) -> LinkCheckpoint {
        LinkCheckpoint {
            source: self.source,
            destination: self.destination,
            component: self.incr_sync(),
        }
    }
}

/// The source's name by the destination's, of the tables whose changes a link applies now.
fn streaming_tables(link: &ProjectRecord) -> BTreeMap<TableName, TableName> {
    let states = link.public.iter().flat_map(|project| &project.table_states);
    let stopped: BTreeSet<TableName> = states
        .filter_map(|status| status.table.as_ref())
        .map(|name| TableName::new(&name.database, &name.table))
        .collect();
    mappings(link)
        .into_iter()
        .filter(|mapping| !stopped.contains(&mapping.source))
        .map(|mapping| (mapping.destination, mapping.source))
        .collect()
}

/// The rule for a winner of the hosting link. `source_first`: that link's source has priority over its destination.
fn table_rule(winner: ConflictWinner, source_first: bool) -> TableRule {
    match winner {
        ConflictWinner::Priority => TableRule::Priority,
        ConflictWinner::Source if source_first => TableRule::Priority,
        ConflictWinner::Destination if !source_first => TableRule::Priority,
        ConflictWinner::LastWriter => TableRule::LastWriter,
        ConflictWinner::Newest => TableRule::Newest,
        // A topology has one order of sites. A table that reverses it must not be corrected by that order.
        ConflictWinner::Source
        | ConflictWinner::Destination
        | ConflictWinner::Stop
        | ConflictWinner::Unspecified => TableRule::Stop,
    }
}

fn planned_table(
    name: TableName,
    names: Vec<TableName>,
    options: Option<&ConflictOptions>,
    source_first: bool,
) -> PlannedTable {
    let own = options.map(|options| table_conflict_rule(options, &name.database, &name.table));
    let rule = own
        .as_ref()
        .map_or(TableRule::Priority, |own| table_rule(own.winner(), source_first));
    let own = own.unwrap_or_default();
    PlannedTable {
        names,
        name,
        rule,
        counters: own.counters,
        column: (rule == TableRule::Newest).then_some(own.column),
    }
}

impl AntiEntropyPlan {
    /// `None` unless the project's component is to run now.
    pub(super) fn from_metadata(state: &MetaState, project: &str) -> Option<Self> {
        let (topology, host) = (state.hosted_topology(project)?, state.project(project)?);
        let group = state.group_of(host).and_then(|group| group.public.as_ref());
        let site_of = |id: &str| topology.sites.iter().position(|site| site == id);
        let mut sites = Vec::new();
        for id in &topology.sites {
            let mut members = group.iter().flat_map(|group| &group.sites);
            sites.push(PlannedSite {
                data_source: id.clone(),
                name: state.data_source(id)?.public.as_ref()?.name.clone(),
                is_joining: members.any(|s| s.data_source == *id && s.state() == SiteState::Joining),
            });
        }
        let (mut links, mut streaming) = (Vec::new(), Vec::new());
        for id in &topology.links {
            let link = state.project(id)?;
            links.push(PlannedLink {
                project: id.parse().ok()?,
                name: link.public.as_ref()?.spec.as_ref()?.name.clone(),
                source: site_of(&link.source_id)?,
                destination: site_of(&link.destination_id)?,
                capture_start: facts(link, ComponentKind::Store).unwrap_or_default().store_start,
                has_skipped_writes: link
                    .recopy
                    .as_ref()
                    .is_some_and(|r| r.capture_only && !r.from_server_start),
            });
            streaming.push(streaming_tables(link));
        }
        let spec = spec_of(host);
        let mut reshaped = Vec::new();
        for database in &spec.databases {
            let tables = database.tables.iter();
            let tables = tables.filter(|t| !t.rename_columns.is_empty() || !t.add_columns.is_empty());
            reshaped.extend(tables.map(|table| TableName::new(&database.name, &table.name)));
        }
        let home = site_of(&host.source_id)?;
        let source_first = home < site_of(&host.destination_id)?;
        let tables = shared_tables(&links, &streaming, home, sites.len())
            .into_iter()
            .filter(|(name, _)| !reshaped.iter().any(|other| is_same_name(name, other)))
            .map(|(name, names)| planned_table(name, names, spec.conflicts.as_ref(), source_first))
            .collect();
        let verify = match group {
            Some(group) => group.spec.as_ref().and_then(|spec| spec.verify),
            None => spec.verify,
        };
        let verify = verify.unwrap_or_default();
        let interval = match verify.again_after_seconds {
            0 => SCAN_INTERVAL_SECONDS,
            seconds => seconds,
        };
        let mut records = topology.links.iter().filter_map(|id| state.project(id));
        let predates = group.is_none()
            && !records.any(|link| link.began_with_anti_entropy && link.source_id == host.destination_id);
        Some(Self {
            keeps_old_differences: spec.conflicts.is_some() && predates && verify.again_after_seconds == 0,
            has_existing_rows: host.existing_rows_accepted,
            sites,
            links,
            tables,
            reshaped,
            has_rule: spec.conflicts.is_some(),
            is_group: group.is_some(),
            // A two-way project repeats its own verification.
            scan_interval_ms: group.map(|_| i64::from(interval) * 1_000),
            rows_per_second: match verify.max_rows_per_second {
                0 => SCAN_ROWS_PER_SECOND,
                limit => limit,
            },
        })
    }

    /// The logs and sinks of the sites. Connects to nothing.
    pub(super) fn connections(
        &self,
        metadata: &dyn MetadataStore,
        state: &MetaState,
        component: &ComponentId,
    ) -> Result<Vec<SiteConnection>, Failure> {
        let mut connections = Vec::new();
        for (index, site) in self.sites.iter().enumerate() {
            let link = self.links.iter().find(|link| link.source == index);
            let (link, outgoing) = link
                .and_then(|link| Some((link, state.project(link.project.as_str())?)))
                .ok_or_else(|| Failure::new(codes::api::INTERNAL, format!("no link reads {}", site.name)))?;
            let database = metadata.data_source(state, &site.data_source)?;
            // A polled site's positions depend on the captured tables, and its journal's names on the project, so it is read as its links read it.
            let log = database.as_source()?.source(SourceOptions {
                reader_id: server_id(&component.to_string()),
                project: Some(component.project().clone()),
                tables: captured_tables(outgoing),
                selection_changes: selection_changes(outgoing),
                loop_filter: Some(LoopFilter::of(&link.project)),
                ..SourceOptions::default()
            })?;
            let is_polled = database.capabilities().net_changes;
            let sink = database.as_destination()?.sink(SinkSettings {
                bidirectional: is_polled || spec_of(outgoing).is_bidirectional(),
                ..SinkSettings::default()
            });
            connections.push(SiteConnection {
                name: site.name.clone(),
                log,
                is_polled,
                sink,
                is_joining: site.is_joining,
            });
        }
        Ok(connections)
    }

    /// Whether tables without a key are compared. A polled site cannot tell its own changes of them from corrections.
    pub(super) fn compares_keyless(&self, sites: &[SiteConnection]) -> bool {
        self.is_group && self.has_rule && sites.iter().all(|site| !site.is_polled)
    }

    /// The tables that have a key at every site where they exist.
    pub(super) async fn keyed_tables(&self, sites: &[SiteConnection]) -> Result<Vec<PlannedTable>, Failure> {
        let mut has_key = vec![true; self.tables.len()];
        for (index, site) in sites.iter().enumerate() {
            let names = self
                .tables
                .iter()
                .filter_map(|table| table.names.get(index).cloned());
            let names: Vec<TableName> = names.collect();
            let schemas = site.sink.load_tables(&names).await?;
            for (schema, has_key) in schemas.iter().zip(&mut has_key) {
                *has_key &= schema.as_ref().is_none_or(|schema| schema.row_key().is_some());
            }
        }
        let keyed = self.tables.iter().zip(has_key).filter(|(_, has_key)| *has_key);
        Ok(keyed.map(|(table, _)| table.clone()).collect())
    }
}

/// A spec may spell a name in another case than a server that folds it.
fn is_same_name(a: &TableName, b: &TableName) -> bool {
    a.database.to_lowercase() == b.database.to_lowercase() && a.table.to_lowercase() == b.table.to_lowercase()
}

/// The tables that all links replicate: each with its name at the site `home`, and its names by site. `streaming` is by link.
///
/// A site's name comes from a link that reads it, and so is spelled as in its log.
fn shared_tables(
    links: &[PlannedLink],
    streaming: &[BTreeMap<TableName, TableName>],
    home: SiteId,
    sites: usize,
) -> Vec<(TableName, Vec<TableName>)> {
    let sources: Vec<BTreeSet<&TableName>> =
        streaming.iter().map(|tables| tables.values().collect()).collect();
    let name_at = |site: SiteId, name: &TableName| {
        if site == home {
            return Some(name.clone());
        }
        let link = links
            .iter()
            .position(|link| link.source == site && link.destination == home)?;
        streaming.get(link)?.get(name).cloned()
    };
    let from_home = links.iter().zip(&sources).find(|(link, _)| link.source == home);
    let mut shared = Vec::new();
    for &name in from_home.into_iter().flat_map(|(_, names)| names) {
        let names: Option<Vec<TableName>> = (0..sites).map(|site| name_at(site, name)).collect();
        let Some(names) = names else { continue };
        let mut reads = links.iter().zip(&sources);
        if reads.all(|(link, read)| names.get(link.source).is_some_and(|name| read.contains(name))) {
            shared.push((name.clone(), names));
        }
    }
    shared
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(source: SiteId, destination: SiteId) -> PlannedLink {
        PlannedLink {
            project: "p_1".parse().unwrap(),
            name: String::new(),
            source,
            destination,
            capture_start: String::new(),
            has_skipped_writes: false,
        }
    }

    #[test]
    fn only_tables_that_go_both_ways_are_compared_under_the_names_of_the_logs() {
        let name = |table: &str| TableName::new("d", table);
        let tables = |pairs: &[(&str, &str)]| -> BTreeMap<TableName, TableName> {
            pairs.iter().map(|(from, to)| (name(to), name(from))).collect()
        };
        let forward = tables(&[("t", "U"), ("one_way", "one_way")]);
        let reverse = tables(&[("u", "t"), ("parked", "parked")]);
        assert_eq!(
            shared_tables(&[link(1, 0), link(0, 1)], &[forward, reverse], 1, 2),
            [(name("t"), vec![name("u"), name("t")])]
        );
    }

    #[test]
    fn a_table_is_never_corrected_against_its_winner() {
        use ConflictWinner as W;
        assert_eq!(table_rule(W::Source, true), TableRule::Priority);
        assert_eq!(table_rule(W::Destination, false), TableRule::Priority);
        assert_eq!(table_rule(W::Source, false), TableRule::Stop);
        assert_eq!(table_rule(W::Destination, true), TableRule::Stop);
    }
}
