//! Creates a replication group from a spec, or updates an existing group to match it.

use oms_actors::{precheck_items, refuse_cycles};
use oms_core::{Capabilities, ErrorCode, Failure, codes};
use oms_meta::{
    LinkEnds, MetaCommand, MetaState, VERSION, donor_of, group_id, group_name, has_step, sites_in,
};
use oms_plan::{
    check_group, group_rule, link_record, link_spec, options::conflicts::check_rule_tables, spec_of,
};
use oms_proto::{
    meta::{Command, GroupRecord, LinkSpec, ProjectRecord, PutGroup},
    v1::{
        ApplyGroupRequest, ApplyGroupResponse, Group, GroupSite, GroupSpec, PrecheckItem, PrecheckStatus,
        SiteState, StepKind,
    },
};
use tonic::Status;

use super::{GroupApi, find_group, link_suffix, postponed};
use crate::{
    api::{
        group_checks,
        project::{
            MAX_CONFLICT_ATTEMPTS, ProjectApi,
            create::{ResolvedSelection, capabilities, new_id},
        },
        status,
    },
    security::access::Principal,
};

/// A spec that has passed all checks but the prechecks.
struct GroupPlan {
    command: PutGroup,
    /// With names for ids, and with its conflict rule.
    spec: GroupSpec,
    /// The links that copy to the added sites.
    copies: Vec<ProjectRecord>,
    /// A site is added or a rule changes. A site can leave while others are down.
    needs_prechecks: bool,
    changes: Vec<String>,
}

fn sites_of(group: &GroupRecord) -> &[GroupSite] {
    group.public.as_ref().map_or(&[], |group| group.sites.as_slice())
}

fn state_in(group: Option<&GroupRecord>, id: &str) -> Option<SiteState> {
    Some(
        sites_of(group?)
            .iter()
            .find(|site| site.data_source == id)?
            .state(),
    )
}

fn spec_in(group: &GroupRecord) -> GroupSpec {
    group
        .public
        .as_ref()
        .and_then(|group| group.spec.clone())
        .unwrap_or_default()
}

impl GroupApi {
    pub(super) async fn apply(&self, request: ApplyGroupRequest) -> Result<ApplyGroupResponse, Status> {
        let asked = request.spec.unwrap_or_default();
        let mut plan = Box::pin(self.plan(&asked, request.force)).await.map_err(status)?;
        let mut response = ApplyGroupResponse {
            changes: std::mem::take(&mut plan.changes),
            ..ApplyGroupResponse::default()
        };
        if plan.needs_prechecks {
            let (items, changes) = Box::pin(group_checks::prechecks(&self.0, &plan.spec)).await?;
            response.prechecks = items;
            response.changes.extend(changes);
            let of_copies = Box::pin(self.precheck_copies(&plan.copies)).await;
            response.prechecks.extend(of_copies.map_err(status)?);
        }
        if request.dry_run
            || response
                .prechecks
                .iter()
                .any(|item| item.status() == PrecheckStatus::Failed)
        {
            return Ok(response);
        }
        for attempt in 1.. {
            let proposed = Box::pin(self.0.metadata.propose(MetaCommand::PutGroup(plan.command))).await;
            match proposed {
                Ok(_) => break,
                Err(failure) if failure.code() == codes::api::CONFLICT && attempt < MAX_CONFLICT_ATTEMPTS => {
                    plan = Box::pin(self.plan(&asked, request.force)).await.map_err(status)?;
                }
                Err(failure) => return Err(status(failure)),
            }
        }
        response.group = Some(self.get(&asked.name).await.map_err(status)?);
        Ok(response)
    }

    async fn plan(&self, asked: &GroupSpec, force: bool) -> Result<Box<GroupPlan>, Failure> {
        let visible = self.0.visible().await?;
        let old = visible.groups().find(|group| group_name(group) == asked.name);
        let wanted = self.desired_record(&visible, asked, old)?;
        let (id, spec) = (group_id(&wanted).to_owned(), spec_in(&wanted));
        let mut command = PutGroup {
            links: link_specs(&visible, &wanted),
            record: Some(wanted),
            expected_version: old.map_or(0, |group| group.version),
            force,
        };
        // With the projects and groups that the caller does not see.
        let after = state_after(&*self.0.metadata.state()?, &command)?;
        let group = find_group(&after, &id)?;
        let mut added = sites_in(group, SiteState::Joining);
        added.retain(|site| state_in(old, site).is_none());
        let donor = donor_of(group).unwrap_or_default();
        let mut links = self.all_links(&visible, group, &donor, &added)?;
        if let Some(copy) = links.iter().find(|link| is_copy(link)) {
            let source = self.0.data_source(&visible, &donor)?;
            let selection = Box::pin(ResolvedSelection::resolve(&spec_of(copy), &source))
                .await?
                .resolved
                .selected;
            links.retain(|link| added.contains(&link.source_id) || added.contains(&link.destination_id));
            for link in &mut links {
                link.selection.clone_from(&selection);
            }
            Box::pin(self.refuse_collisions(&after, &links)).await?;
            command.record.get_or_insert_default().selection = selection;
        }
        let mut changes = changes(old, group, force);
        if let Some(link) = links.first() {
            // The tables of a running link follow DDL.
            let running = visible.links(&id).next().filter(|_| added.is_empty());
            let selection = match running {
                Some(running) => &running.selection,
                None if added.is_empty() => &group.selection,
                None => &link.selection,
            };
            let mut rules = spec_of(link);
            check_rule_tables(&rules, selection)?;
            // DDL may create such a table later, but a misspelled name would lose increments.
            rules.incremental = None;
            if let Err(unknown) = check_rule_tables(&rules, selection) {
                changes.push(format!(
                    "{}; these rules apply once such a table is created",
                    unknown.detail()
                ));
            }
        }
        links.retain(is_copy);
        Ok(Box::new(GroupPlan {
            needs_prechecks: !added.is_empty()
                || old.is_some_and(|old| spec_in(old).conflicts != spec.conflicts),
            changes,
            command,
            spec,
            copies: links,
        }))
    }

    /// The record that a spec asks for, checked without a database.
    fn desired_record(
        &self,
        state: &MetaState,
        asked: &GroupSpec,
        old: Option<&GroupRecord>,
    ) -> Result<GroupRecord, Failure> {
        let (mut spec, mut sites) = (asked.clone(), Vec::new());
        let mut kinds: Vec<Capabilities> = Vec::new();
        for name in &mut spec.sites {
            let record = self
                .0
                .data_source(state, name)
                .map_err(|f| f.context("sites"))?
                .record;
            name.clone_from(&record.name);
            kinds.push(capabilities(state, &record.id));
            sites.push(GroupSite {
                data_source: record.id,
                name: record.name,
                region: record.region,
                ..GroupSite::default()
            });
        }
        let is_named = |site: &&GroupSite| {
            spec.ddl_site.is_empty() || site.name == spec.ddl_site || site.data_source == spec.ddl_site
        };
        let ddl_site = sites
            .iter()
            .find(is_named)
            .map(|site| site.data_source.clone())
            .unwrap_or_default();
        let present_rule = old.and_then(|old| spec_in(old).conflicts);
        spec.conflicts = Some(group_rule(spec.conflicts.take(), present_rule.as_ref(), &kinds));
        let id = match old {
            Some(old) => group_id(old).to_owned(),
            None => new_id()?.to_string(),
        };
        let (owner, department) = Principal::current()?.ownership();
        let record = GroupRecord {
            public: Some(Group {
                id,
                spec: Some(spec),
                sites,
                owner,
                department,
                ..Group::default()
            }),
            ddl_site,
            ..GroupRecord::default()
        };
        check_group(&record, &kinds)?;
        Ok(record)
    }

    /// A link without tables for each direction between the sites that stay, checked against its ends.
    fn all_links(
        &self,
        state: &MetaState,
        group: &GroupRecord,
        donor: &str,
        added: &[String],
    ) -> Result<Vec<ProjectRecord>, Failure> {
        let projects = ProjectApi(self.0.clone());
        let sites = [
            sites_in(group, SiteState::Active),
            sites_in(group, SiteState::Joining),
        ]
        .concat();
        let mut links = Vec::new();
        for source in &sites {
            for destination in sites.iter().filter(|id| *id != source) {
                let ends = LinkEnds {
                    source: source.clone(),
                    destination: destination.clone(),
                    copies: source == donor && added.contains(destination),
                };
                let [from, to] = [source, destination].map(|id| capabilities(state, id));
                let link = link_record(group, &ends, (&from, &to), &[], &link_suffix())?;
                projects.link_ends(state, &spec_of(&link))?;
                links.push(link);
            }
        }
        Ok(links)
    }

    /// Refuses now what the state machine would refuse when the links are created.
    async fn refuse_collisions(&self, state: &MetaState, links: &[ProjectRecord]) -> Result<(), Failure> {
        for link in links {
            let name = spec_of(link).name;
            if state.project(&name).is_some() || state.group(&name).is_some() {
                return Err(Failure::new(
                    codes::api::ALREADY_EXISTS,
                    format!("{name:?} is the name of a link, and is taken"),
                ));
            }
            if let Some((code, message)) = state.overlap(link) {
                return Err(Failure::new(code, message));
            }
        }
        let links: Vec<&ProjectRecord> = links.iter().collect();
        refuse_cycles(&*self.0.wiring, state, &links).await.map(drop)
    }

    /// The prechecks of the copies that did not pass.
    async fn precheck_copies(&self, copies: &[ProjectRecord]) -> Result<Vec<PrecheckItem>, Failure> {
        let (state, projects) = (self.0.visible().await?, ProjectApi(self.0.clone()));
        let mut found = Vec::new();
        for copy in copies {
            let spec = spec_of(copy);
            let (source, destination) = projects.link_ends(&state, &spec)?;
            let now_us = self.0.metadata.now_ms().saturating_mul(1_000);
            let checking = precheck_items(&spec, &source, &destination, &copy.selection, now_us);
            let mut items = Box::pin(checking).await?;
            if items.iter().all(|item| item.status() != PrecheckStatus::Failed) {
                items.extend(Box::pin(postponed::item(copy, &source, &destination)).await?);
            }
            for mut item in items {
                if item.status() != PrecheckStatus::Passed {
                    item.message = format!(
                        "copy from {} to {}: {}",
                        spec.source, spec.destination, item.message
                    );
                    found.push(item);
                }
            }
        }
        Ok(found)
    }
}

fn is_copy(link: &ProjectRecord) -> bool {
    has_step(&spec_of(link), StepKind::FullTransfer)
}

/// The state after a command, or its refusal.
fn state_after(state: &MetaState, command: &PutGroup) -> Result<MetaState, Failure> {
    let mut state = state.clone();
    let reply = state.apply(&Command {
        version: VERSION,
        body: Some(MetaCommand::PutGroup(command.clone())),
        ..Command::default()
    });
    match reply.refusal {
        None => Ok(state),
        Some(refusal) => Err(Failure::new(
            ErrorCode::find(&refusal.code).unwrap_or(codes::api::INTERNAL),
            refusal.message,
        )),
    }
}

/// The new specs of the existing links between sites that stay.
fn link_specs(state: &MetaState, wanted: &GroupRecord) -> Vec<LinkSpec> {
    let mut specs = Vec::new();
    for link in state.links(group_id(wanted)) {
        let ids = [&link.source_id, &link.destination_id];
        if ids.iter().all(|id| state_in(Some(wanted), id).is_some()) {
            let ends = LinkEnds {
                source: link.source_id.clone(),
                destination: link.destination_id.clone(),
                copies: is_copy(link),
            };
            let [source, destination] = ids.map(|id| capabilities(state, id));
            specs.push(LinkSpec {
                project: link
                    .public
                    .as_ref()
                    .map(|project| project.id.clone())
                    .unwrap_or_default(),
                spec: Some(link_spec(wanted, &ends, (&source, &destination))),
            });
        }
    }
    specs
}

fn wanted_ddl_site(group: &GroupRecord) -> &str {
    match group.next_ddl_site.is_empty() {
        true => &group.ddl_site,
        false => &group.next_ddl_site,
    }
}

/// Describes the planned changes, one per line.
fn changes(old: Option<&GroupRecord>, new: &GroupRecord, force: bool) -> Vec<String> {
    let mut lines = Vec::new();
    let donor = donor_of(new).unwrap_or_default();
    let donor = sites_of(new).iter().find(|site| site.data_source == donor);
    let donor = donor.map_or("", |site| site.name.as_str());
    if old.is_none() {
        lines.push(format!(
            "group {} is created with the rows of {donor}",
            group_name(new)
        ));
    }
    for site in sites_of(new) {
        let name = &site.name;
        lines.push(match (state_in(old, &site.data_source), site.state()) {
            (None, SiteState::Joining) => {
                format!("{name} joins with a copy from {donor}; do not write there until it is active")
            }
            (Some(SiteState::Joining), SiteState::Leaving) => {
                format!("{name} stops joining; its incomplete copy stays there")
            }
            (_, SiteState::Leaving) if force => {
                format!("{name} leaves at once; its changes that are not applied yet are lost")
            }
            (Some(SiteState::Active), SiteState::Leaving) => {
                format!("{name} leaves when its changes so far are at the other sites")
            }
            _ => continue,
        });
    }
    let Some(old) = old else { return lines };
    let (before, after) = (spec_in(old), spec_in(new));
    let order = |sites: &[String], kept: &[String]| -> Vec<String> {
        sites.iter().filter(|site| kept.contains(site)).cloned().collect()
    };
    let options = [
        (
            "the priority of the sites",
            order(&before.sites, &after.sites) != order(&after.sites, &before.sites),
        ),
        ("ddl_site", wanted_ddl_site(old) != wanted_ddl_site(new)),
        ("conflicts", before.conflicts != after.conflicts),
        ("verify", before.verify != after.verify),
        ("precheck", before.precheck != after.precheck),
        ("full", before.full != after.full),
        ("alert_level", before.alert_level != after.alert_level),
    ];
    for (option, _) in options.into_iter().filter(|(_, is_changed)| *is_changed) {
        lines.push(format!("{option} changes"));
    }
    lines
}
