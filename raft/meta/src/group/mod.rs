//! Replication groups: full meshes of projects, called links. The design is in `node/docs/design/replication-groups.md`.

mod advance;
mod change;
mod handover;
mod history;
mod next_move;
pub(crate) mod programs;
mod protection;
mod put;
pub(crate) mod topology;

use std::sync::Arc;

use oms_proto::{
    meta::{GroupRecord, ProjectRecord},
    v1::{ProjectState, SiteState},
};
use oms_types::codes;

pub use self::next_move::{GroupMove, LinkEnds};
use crate::{
    MetaState,
    project::{bump, release},
    state::{CommandResult, project_id, refuse},
};

impl MetaState {
    /// Groups by id.
    pub fn groups(&self) -> impl Iterator<Item = &GroupRecord> {
        self.groups.values().map(Arc::as_ref)
    }

    /// A group by name or id.
    pub fn group(&self, name_or_id: &str) -> Option<&GroupRecord> {
        let by_id = self.groups.get(name_or_id).map(Arc::as_ref);
        by_id.or_else(|| self.groups().find(|group| group_name(group) == name_or_id))
    }

    /// The group of which a project is a link.
    pub fn group_of(&self, record: &ProjectRecord) -> Option<&GroupRecord> {
        self.groups.get(&record.public.as_ref()?.group).map(Arc::as_ref)
    }

    /// The links of a group by id, including those that have not started or are being released.
    pub fn links<'a>(&'a self, group_id: &'a str) -> impl Iterator<Item = &'a ProjectRecord> {
        let is_link = move |record: &&ProjectRecord| {
            !group_id.is_empty()
                && record
                    .public
                    .as_ref()
                    .is_some_and(|project| project.group == group_id)
        };
        self.projects().filter(is_link)
    }

    fn link_ids(&self, group_id: &str, is_wanted: impl Fn(&ProjectRecord) -> bool) -> Vec<String> {
        let links = self.links(group_id).filter(|link| is_wanted(link));
        links.map(|link| project_id(link).to_owned()).collect()
    }

    /// Releases the links from and to these sites, whatever they are doing.
    fn release_links(&mut self, now: i64, group_id: &str, sites: &[String], force: bool) -> CommandResult {
        let is_due = |link: &ProjectRecord| {
            touches(link, sites) && (!has_ended(link) || (force && state_of(link) == ProjectState::Releasing))
        };
        for id in self.link_ids(group_id, is_due) {
            if let Some(link) = self.project_mut(&id) {
                release(link, force);
                bump(link, now)?;
            }
        }
        Ok(0)
    }

    /// Stores a changed group under its next version.
    fn store_group(&mut self, mut group: GroupRecord) -> CommandResult {
        group.version = group.version.saturating_add(1);
        group.error = None;

        // The last DDL of a leaving site must still be replicated.
        let drains = sites_in(&group, SiteState::Leaving).contains(&group.ddl_site)
            && self
                .links(group_id(&group))
                .any(|link| link.source_id == group.ddl_site && !has_ended(link));
        if !drains && sites_in(&group, SiteState::Active).contains(&group.next_ddl_site) {
            group.ddl_site = std::mem::take(&mut group.next_ddl_site);
        }

        let version = group.version;
        self.groups.insert(group_id(&group).to_owned(), Arc::new(group));
        Ok(version)
    }

    /// Applies a change to a copy of the state, so that a refusal after its first effects changes nothing.
    fn atomically(&mut self, change: impl FnOnce(&mut Self) -> CommandResult) -> CommandResult {
        let mut changed = self.clone();
        let outcome = change(&mut changed)?;
        *self = changed;
        Ok(outcome)
    }
}

fn unknown_group(id: &str) -> CommandResult {
    refuse(codes::api::NOT_FOUND, format!("group {id} does not exist"))
}

fn state_of(link: &ProjectRecord) -> ProjectState {
    link.public
        .as_ref()
        .map_or(ProjectState::Unspecified, |project| project.state())
}

fn has_ended(link: &ProjectRecord) -> bool {
    matches!(state_of(link), ProjectState::Releasing | ProjectState::Released)
}

fn touches(link: &ProjectRecord, sites: &[String]) -> bool {
    sites.contains(&link.source_id) || sites.contains(&link.destination_id)
}

/// The ids of the data sources of a group's sites in this state, the highest priority first.
pub fn sites_in(record: &GroupRecord, state: SiteState) -> Vec<String> {
    let sites = record.public.iter().flat_map(|group| &group.sites);
    sites
        .filter(|site| site.state() == state)
        .map(|site| site.data_source.clone())
        .collect()
}

/// The site that the next joining sites are copied from: the DDL site if that is active, else the first that is.
pub fn donor_of(record: &GroupRecord) -> Option<String> {
    let active = sites_in(record, SiteState::Active);
    if active.contains(&record.ddl_site) {
        Some(record.ddl_site.clone())
    } else {
        active.into_iter().next()
    }
}

/// A group's id, which is also the family of its links.
pub fn group_id(record: &GroupRecord) -> &str {
    record.public.as_ref().map_or("", |group| group.id.as_str())
}

/// A group's name.
pub fn group_name(record: &GroupRecord) -> &str {
    let spec = record.public.as_ref().and_then(|group| group.spec.as_ref());
    spec.map_or("", |spec| spec.name.as_str())
}
