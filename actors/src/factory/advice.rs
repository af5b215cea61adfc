//! Annotates a component's error when its advice names a command that the project's route does not support.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::Failure;
use oms_plan::Operation;

use super::AssignedComponent;
use crate::{Behavior, Context, RunCompletion};

/// The commands as advice names them.
const COMMANDS: [(&str, Operation); 3] = [
    ("project rebuild", Operation::CopyTable),
    ("objects add", Operation::AddObjects),
    ("--skip-transaction", Operation::SkipTransaction),
];
/// The setting that advice names for the replication of later DDL.
const FOLLOW_DDL: &str = "incremental.ddl=follow";

impl AssignedComponent<'_> {
    /// The commands that the project refuses, each with the reason.
    pub(super) fn refused_commands(&self) -> Vec<(&'static str, String)> {
        let refused = |(command, operation)| Some((command, self.obstacle(operation)?.to_string()));
        let follow = self
            .obstacle_to_following()
            .map(|why| (FOLLOW_DDL, why.to_owned()));
        COMMANDS.into_iter().filter_map(refused).chain(follow).collect()
    }

    /// Why the project cannot turn on DDL replication now that it has started.
    fn obstacle_to_following(&self) -> Option<&'static str> {
        let project = self.project.public.as_ref()?;
        let has_opposite = || {
            let state = self.factory.metadata.state();
            state.is_ok_and(|state| state.opposite_project(project).is_some())
        };

        if self.spec.replicates_ddl() {
            None
        } else if self.spec.is_bidirectional() || !project.reverse_of.is_empty() || has_opposite() {
            Some("DDL is replicated in one direction only")
        } else if self.source.capabilities().net_changes {
            Some("from this source, only a new project can have it")
        } else {
            None
        }
    }
}

pub(super) struct CheckedAdvice {
    pub(super) inner: Arc<dyn Behavior>,
    pub(super) refused: Vec<(&'static str, String)>,
}

fn checked(failure: Failure, refused: &[(&str, String)]) -> Failure {
    let advised = refused
        .iter()
        .filter(|(command, _)| failure.code().action().contains(command));
    let notes: Vec<String> = advised
        .map(|(command, why)| format!("`{command}` is not possible here: {why}"))
        .collect();
    if notes.is_empty() {
        return failure;
    }
    let (code, text) = (failure.code(), failure.text());
    let detail = text.strip_prefix(&format!("{}: ", code.title())).unwrap_or(&text);
    let checked = Failure::new(code, format!("{detail} ({})", notes.join("; "))).with_fields_of(&failure);
    failure.table().into_iter().fold(checked, Failure::of_table)
}

#[async_trait]
impl Behavior for CheckedAdvice {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        self.inner
            .run(context)
            .await
            .map_err(|failure| checked(failure, &self.refused))
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.inner.remove(context).await
    }

    fn keeps(&self, context: &Context) -> String {
        self.inner.keeps(context)
    }
}

#[cfg(test)]
mod tests {
    use oms_core::codes;

    use super::*;

    #[test]
    fn only_an_advised_command_is_named_as_refused() {
        let refused = COMMANDS.map(|(command, _)| (command, "why".to_owned()));
        let detail = |code| checked(Failure::new(code, "what"), &refused).detail().to_owned();
        assert_eq!(
            detail(codes::apply::ROW_MISSING),
            "what (`--skip-transaction` is not possible here: why)"
        );
        assert_eq!(
            detail(codes::apply::TABLE_NOT_STREAMING),
            "what (`project rebuild` is not possible here: why)"
        );
        assert_eq!(detail(codes::src::TRANSIENT), "what");
    }
}
