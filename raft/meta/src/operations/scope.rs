//! Restricts the projects and data sources visible to a caller, by department or owner.

use oms_proto::v1::Project;

use super::DEFAULT_DEPARTMENT;
use crate::MetaState;

/// The set of projects and data sources visible to a caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VisibilityScope {
    /// Everybody's.
    All,
    /// The projects and data sources of this department.
    Department(String),
    /// The projects and data sources that this user owns.
    Owner(String),
}

impl VisibilityScope {
    /// Whether the scope has what belongs to this user in this department; an empty one is the default department.
    pub fn covers(&self, owner: &str, department: &str) -> bool {
        match self {
            Self::All => true,
            Self::Department(name) => {
                name == if department.is_empty() {
                    DEFAULT_DEPARTMENT
                } else {
                    department
                }
            }
            Self::Owner(name) => name == owner,
        }
    }
}

impl MetaState {
    /// A copy for reading, without the projects and data sources outside a scope.
    #[must_use]
    pub fn within(&self, scope: &VisibilityScope) -> Self {
        let mut seen = self.clone();
        seen.data_sources.retain(|_, record| {
            record
                .public
                .as_ref()
                .is_some_and(|source| scope.covers(&source.owner, &source.department))
        });
        seen.projects.retain(|_, record| {
            let owning = record.public.as_ref().map(|project| self.owning(project));
            owning.is_some_and(|project| scope.covers(&project.owner, &project.department))
        });
        seen.groups.retain(|_, record| {
            let group = record.public.as_ref();
            group.is_some_and(|group| scope.covers(&group.owner, &group.department))
        });
        seen
    }

    /// The project that a sub-project or a reverse project belongs to, or the project itself.
    pub fn owning<'s>(&'s self, project: &'s Project) -> &'s Project {
        let above = |project: &&'s Project| {
            [&project.parent, &project.reverse_of]
                .into_iter()
                .find_map(|id| self.projects.get(id)?.public.as_ref())
        };
        // A project belongs to an older one, so the bound is never reached.
        std::iter::successors(Some(project), above)
            .take(self.projects.len() + 1)
            .last()
            .unwrap_or(project)
    }
}
