//! Refuses commands on projects and data sources that would break a group.

use oms_proto::meta::{ProjectChange, ProjectRecord, command::Body};
use oms_types::{ErrorCode, codes};

use super::group_name;
use crate::{
    MetaState,
    state::{CommandResult, project_name, refuse},
};

impl MetaState {
    /// The refusal of a change to one direction alone; `None` if the project is no link.
    pub fn link_refusal(&self, record: &ProjectRecord) -> Option<(ErrorCode, String)> {
        let link = project_name(record);
        let group = group_name(self.group_of(record)?);
        let message = format!(
            "project {link:?} is a link of group {group:?}; `omsnode group apply` changes its sites and rules, and `omsnode group delete` ends it"
        );
        Some((codes::api::LINK_OF_GROUP, message))
    }

    /// Refuses a command that would change one link of a group alone.
    pub(crate) fn protect_links(&self, body: &Body) -> CommandResult {
        let id = match body {
            Body::CreateProject(command) => {
                match command.record.as_ref().and_then(|record| record.public.as_ref()) {
                    Some(project) if !project.group.is_empty() => {
                        return refuse(codes::api::LINK_OF_GROUP, "only a group creates its links");
                    }
                    Some(project) => &project.reverse_of,
                    None => return Ok(0),
                }
            }
            Body::ChangeProject(command) if command.change() == ProjectChange::Release => &command.id,
            Body::DeleteProject(command) => &command.id,
            Body::AddObjects(command) => &command.project,
            Body::RemoveObjects(command) => &command.project,
            Body::StartSwitchover(command) => &command.project,
            // Restarting capture is the way out for a link whose source has lost its log.
            Body::StartRecopy(command)
                if !command.recopy.as_ref().is_some_and(|recopy| recopy.capture_only) =>
            {
                &command.project
            }
            Body::RequestTableCopy(command) => &command.project,
            Body::SetProject(command) => {
                let old = self
                    .projects
                    .get(&command.id)
                    .and_then(|record| record.public.as_ref()?.spec.as_ref());
                let keeps_mesh = old.zip(command.spec.as_ref()).is_some_and(|(old, new)| {
                    old.name == new.name
                        && old.conflicts == new.conflicts
                        && old.replicates_ddl() == new.replicates_ddl()
                        && old.is_bidirectional() == new.is_bidirectional()
                });
                if keeps_mesh {
                    return Ok(0);
                }
                &command.id
            }
            _ => return Ok(0),
        };

        let refusal = self.projects.get(id).and_then(|record| self.link_refusal(record));
        refusal.map_or(Ok(0), Err)
    }

    /// Groups and projects share their names, because some calls take either.
    pub(crate) fn check_not_a_group_name(&self, name: &str) -> CommandResult {
        match self.group(name) {
            Some(_) => refuse(codes::api::ALREADY_EXISTS, format!("group {name:?} exists")),
            None => Ok(0),
        }
    }

    pub(crate) fn check_not_a_site(&self, data_source: &str) -> CommandResult {
        for group in self.groups() {
            let mut sites = group.public.iter().flat_map(|group| &group.sites);
            if sites.any(|site| site.data_source == data_source) {
                return refuse(
                    codes::api::IN_USE,
                    format!("it is a site of group {:?}", group_name(group)),
                );
            }
        }
        Ok(0)
    }
}
