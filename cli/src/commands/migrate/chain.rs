//! The projects of a migration: the first, and the reverse project of each switchover.

use oms_proto::v1::{ListProjectsRequest, NextStep, Project, Switchover, SwitchoverState};

use super::plan::PROJECT;
use crate::{
    client::Context,
    commands::project::{Writable, migration_of, switchover_of},
    error::CliError,
};

/// The projects in the order of their switchovers. Each replicates in the direction opposite to the one before.
pub(super) struct ProjectChain {
    pub(super) projects: Vec<Project>,
    /// The node has projects that are no part of this migration.
    pub(super) has_others: bool,
}

pub(super) fn has_switched_over(project: &Project) -> bool {
    switchover_of(project).is_some_and(|switchover| switchover.state() == SwitchoverState::Done)
}

impl ProjectChain {
    pub(super) async fn load(context: &Context) -> Result<Self, CliError> {
        let listed = context
            .projects()
            .await?
            .list_projects(ListProjectsRequest::default())
            .await;
        let mut all = listed.map_err(context.failed())?.into_inner().projects;
        // A reverse project that was released may have been created again.
        all.sort_by_key(|project| std::cmp::Reverse(project.created_at_ms));

        let is_first = |project: &Project| {
            project.reverse_of.is_empty() && project.spec.as_ref().is_some_and(|spec| spec.name == PROJECT)
        };
        let first = all.iter().find(|project| is_first(project));
        let successors =
            std::iter::successors(first, |last| all.iter().find(|next| next.reverse_of == last.id));

        Ok(Self {
            projects: successors.cloned().collect(),
            has_others: all
                .iter()
                .any(|project| project.reverse_of.is_empty() && !is_first(project)),
        })
    }

    /// The project that replicates now, and whether it writes to the source. `None` after a switchover without reverse replication.
    pub(super) fn replicating(&self) -> Option<(&Project, bool)> {
        let mut numbered = self.projects.iter().enumerate();
        let (place, project) = numbered.find(|(_, project)| !has_switched_over(project))?;

        Some((project, place % 2 == 1))
    }

    /// The project whose switchover needs one of these steps.
    pub(super) fn needing(&self, steps: &[NextStep]) -> Option<&Project> {
        let needs = |switchover: &Switchover| steps.contains(&switchover.next_step());

        self.projects
            .iter()
            .rfind(|project| project.switchovers.last().is_some_and(needs))
    }

    /// The node's answer about the writable database. `None` without a project.
    pub(super) async fn writable(&self, context: &Context) -> Result<Option<Writable>, CliError> {
        let Some(first) = self.projects.first() else {
            return Ok(None);
        };

        let migration = migration_of(context, &first.id).await?;
        Ok(Some(Writable::of(&migration)))
    }
}
