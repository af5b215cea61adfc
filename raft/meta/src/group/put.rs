//! Creates a group or replaces its spec, which makes sites join and leave.
//!
//! This command only marks sites as joining or leaving; the moves in `next_move` do the rest. A site that was still joining,
//! or that leaves by force, has its links released at once. One active site always stays, and none leaves during a join,
//! because its link may hold changes that the joining sites get from nowhere else.

use oms_proto::{
    meta::{GroupRecord, LinkSpec, PutGroup},
    v1::{Group, GroupSite, SiteState},
};
use oms_types::{ComponentKind, ProjectId, codes};

use super::{has_ended, unknown_group};
use crate::{
    MetaState,
    component::is_live,
    project::{bump, changes::restart_component},
    state::{CommandError, CommandResult, refuse},
};

impl MetaState {
    pub(crate) fn put_group(&mut self, now: i64, command: &PutGroup) -> CommandResult {
        let Some((record, wanted)) = command
            .record
            .as_ref()
            .and_then(|record| Some((record, record.public.as_ref()?)))
        else {
            return refuse(codes::api::INVALID_ARGUMENT, "the group is missing");
        };

        let count = |id: &str| wanted.sites.iter().filter(|site| site.data_source == id).count();
        for site in &wanted.sites {
            if !self.data_sources.contains_key(&site.data_source) {
                return refuse(
                    codes::api::NOT_FOUND,
                    format!("data source {} does not exist", site.data_source),
                );
            }
        }
        let are_distinct = wanted.sites.iter().all(|site| count(&site.data_source) == 1);
        if wanted.sites.len() < 2 || !are_distinct || count(&record.ddl_site) == 0 {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "a group has two or more different sites, and its DDL site is one of them",
            );
        }

        if command.expected_version == 0 {
            return self.create_group(now, record, wanted);
        }
        let Some(old) = self.groups.get(&wanted.id).cloned() else {
            return unknown_group(&wanted.id);
        };
        if old.deleted {
            return refuse(codes::api::WRONG_STATE, "the group is being deleted");
        }
        if old.version != command.expected_version {
            return refuse(codes::api::CONFLICT, "the group has changed");
        }
        self.atomically(|state| state.update_group(now, &old, record, wanted, command))
    }

    fn create_group(&mut self, now: i64, record: &GroupRecord, wanted: &Group) -> CommandResult {
        let name = wanted.spec.as_ref().map_or("", |spec| spec.name.as_str());
        let is_family = wanted
            .id
            .parse::<ProjectId>()
            .is_ok_and(|id| id.family() == id.as_str() && id.reverse("0").is_ok());
        if name.is_empty() || !is_family {
            return refuse(codes::api::INVALID_ARGUMENT, "the group's name or id is missing");
        }
        for name in [name, wanted.id.as_str()] {
            self.check_not_a_group_name(name)?;
            if self.project(name).is_some() {
                return refuse(codes::api::ALREADY_EXISTS, format!("project {name:?} exists"));
            }
        }
        self.check_project_quota(&wanted.owner)?;

        let mut group = Group {
            created_at_ms: now,
            links: Vec::new(),
            health: None,
            ..wanted.clone()
        };
        for (index, site) in group.sites.iter_mut().enumerate() {
            site.set_state(if index == 0 {
                SiteState::Active
            } else {
                SiteState::Joining
            });
        }

        self.store_group(GroupRecord {
            ddl_site: group
                .sites
                .first()
                .map(|site| site.data_source.clone())
                .unwrap_or_default(),
            next_ddl_site: record.ddl_site.clone(),
            public: Some(group),
            selection: record.selection.clone(),
            ..GroupRecord::default()
        })
    }

    fn update_group(
        &mut self,
        now: i64,
        old: &GroupRecord,
        record: &GroupRecord,
        wanted: &Group,
        command: &PutGroup,
    ) -> CommandResult {
        let before = old.public.clone().unwrap_or_default();
        let old_spec = before.spec.clone().unwrap_or_default();
        let spec = wanted.spec.clone().unwrap_or_default();
        if spec.name != old_spec.name || spec.databases != old_spec.databases {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "databases: a group's name and selection cannot be changed; make another group for other tables",
            );
        }

        let mut sites = wanted_sites(&before, wanted)?;
        let mut group = old.clone();
        let stays = |id: &String| wanted.sites.iter().any(|site| site.data_source == *id);
        if let Some(join) = &mut group.join {
            join.sites.retain(stays);
        }
        group.join.take_if(|join| join.sites.is_empty());

        let mut released = Vec::new();
        let leaving = before
            .sites
            .iter()
            .enumerate()
            .filter(|(_, site)| !stays(&site.data_source));
        for (index, site) in leaving {
            // The site's link may hold changes that the joining sites get from nowhere else.
            if site.state() == SiteState::Active && group.join.is_some() {
                return refuse(
                    codes::api::WRONG_STATE,
                    format!(
                        "site {:?} cannot leave while others join; wait for them, or remove them, too",
                        site.name
                    ),
                );
            }
            // Anti-entropy distrusts only joining sites, so an incomplete copy must not stay linked.
            if command.force || site.state() == SiteState::Joining {
                released.push(site.data_source.clone());
            }
            sites.insert(
                index.min(sites.len()),
                GroupSite {
                    state: SiteState::Leaving as i32,
                    ..site.clone()
                },
            );
        }
        self.release_links(now, &wanted.id, &released, command.force)?;
        self.update_holds(now, &group)?;

        let changes_scans = (&old_spec.conflicts, old_spec.verify) != (&spec.conflicts, spec.verify);
        for link in &command.links {
            self.update_link(now, &wanted.id, link, changes_scans)?;
        }

        group.next_ddl_site.clone_from(&record.ddl_site);
        if !record.selection.is_empty() {
            group.selection.clone_from(&record.selection);
        }
        group.public = Some(Group {
            spec: Some(spec),
            sites,
            ..before
        });
        self.store_group(group)
    }

    /// Gives a link the group's options, and restarts the components that depend on changed ones.
    fn update_link(
        &mut self,
        now: i64,
        group_id: &str,
        wanted: &LinkSpec,
        changes_scans: bool,
    ) -> CommandResult {
        let link = self.project_mut(&wanted.project).filter(|link| !has_ended(link));
        let (Some(link), Some(new)) = (link, &wanted.spec) else {
            return Ok(0);
        };
        let project = link.public.as_mut().filter(|project| project.group == group_id);
        let Some(spec) = project.and_then(|project| project.spec.as_mut()) else {
            return refuse(
                codes::api::INTERNAL,
                format!("{} is no link of the group", wanted.project),
            );
        };

        let changes_apply = spec.conflicts != new.conflicts;
        spec.conflicts.clone_from(&new.conflicts);
        spec.precheck.clone_from(&new.precheck);
        spec.full = new.full;
        spec.alert_level = new.alert_level;

        for component in link.components.iter_mut().filter(|component| is_live(component)) {
            let restarts = match component.kind.parse::<ComponentKind>() {
                Ok(ComponentKind::IncrSync) => changes_apply,
                Ok(ComponentKind::AntiEntropy) => changes_scans,
                _ => false,
            };
            if restarts {
                restart_component(component, now);
            }
        }
        bump(link, now)
    }
}

/// The sites of the new spec, each in its present state or, if it is new, as joining.
fn wanted_sites(before: &Group, wanted: &Group) -> Result<Vec<GroupSite>, CommandError> {
    let wrong = |message: String| Err((codes::api::WRONG_STATE, message));

    let mut sites: Vec<GroupSite> = wanted.sites.clone();
    for site in &mut sites {
        let known = before
            .sites
            .iter()
            .find(|known| known.data_source == site.data_source);
        site.set_state(known.map_or(SiteState::Joining, |known| known.state()));
        if site.state() == SiteState::Leaving {
            return wrong(format!(
                "site {:?} is leaving; it can join again when it has left",
                site.name
            ));
        }
    }

    if sites.iter().all(|site| site.state() != SiteState::Active) {
        return wrong(
            "sites: one of the active sites must stay, because joining sites are copied from it".to_owned(),
        );
    }
    Ok(sites)
}
