//! Commands for DDL replication: decisions on the source's DDL statements, and the set of replicated tables.

use std::collections::BTreeSet;

use oms_proto::{
    meta::{DdlDecisionRecord, DecideDdl, ProjectRecord, QualifiedName, SelectedObject, SetFollowedTables},
    v1::{DdlSynchronization, ObjectKind, ProjectState},
};
use oms_types::{ComponentKind, codes};

use crate::{
    project::bump,
    state::{CommandResult, MetaState, refuse},
};

/// The most decisions that are kept. Older ones were applied long ago.
const MAX_KEPT_DECISIONS: usize = 1_000;

impl MetaState {
    pub(crate) fn decide_ddl(&mut self, now: i64, command: &DecideDdl) -> CommandResult {
        let record = self.existing_project_mut(&command.project)?;
        let project = record.public.as_ref();
        let state = project.map_or(ProjectState::Unspecified, |project| project.state());
        if matches!(state, ProjectState::Releasing | ProjectState::Released) {
            return refuse(
                codes::api::WRONG_STATE,
                format!("the project is {}; nothing of it runs again", state.name()),
            );
        }
        let incremental = project
            .and_then(|project| project.spec.as_ref())
            .and_then(|spec| spec.incremental);
        if incremental.is_none_or(|incremental| incremental.ddl() != DdlSynchronization::Follow) {
            return refuse(
                codes::api::WRONG_STATE,
                "the project does not replicate DDL (incremental.ddl)",
            );
        }

        if command.number == 0 {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "the number of the statement is missing",
            );
        }
        if command
            .statements
            .iter()
            .any(|statement| statement.trim().is_empty())
        {
            return refuse(codes::api::INVALID_ARGUMENT, "a statement is empty");
        }

        let last = record
            .ddl_decisions
            .iter()
            .map(|decision| decision.decided_at_ms)
            .max();
        record
            .ddl_decisions
            .retain(|decision| decision.number != command.number);
        record.ddl_decisions.push(DdlDecisionRecord {
            number: command.number,
            // A later decision has a later time, whatever the clocks of the nodes say.
            decided_at_ms: now.max(last.unwrap_or(0).saturating_add(1)),
            statements: command.statements.clone(),
        });
        let excess = record.ddl_decisions.len().saturating_sub(MAX_KEPT_DECISIONS);
        record.ddl_decisions.drain(..excess);

        let version = bump(record, now);
        let decision = if command.statements.is_empty() {
            "skipped"
        } else {
            "replaced"
        };
        self.expire_verification(
            now,
            &command.project,
            &format!("DDL statement {} was {decision}", command.number),
        );
        version
    }

    pub(crate) fn set_followed_tables(&mut self, now: i64, command: &SetFollowedTables) -> CommandResult {
        let known = self.owned_project(&command.project, ComponentKind::IncrSync, command.epoch)?;
        let wanted = ProjectRecord {
            public: known.public.clone(),
            source_id: known.source_id.clone(),
            destination_id: known.destination_id.clone(),
            selection: command.added.clone(),
            ..ProjectRecord::default()
        };
        if let Some((code, message)) = self.overlap_or_cycle(&wanted) {
            return refuse(code, message);
        }

        let record = self.owned_project(&command.project, ComponentKind::IncrSync, command.epoch)?;
        let is_table = |object: &SelectedObject, name: Option<&QualifiedName>| {
            !object.view && object.source.as_ref() == name
        };
        for object in &mut record.selection {
            if command.gone.iter().any(|name| is_table(object, Some(name))) {
                object.gone = true;
            }
        }

        forget_tables(record, &command.forgotten);
        for added in &command.added {
            let slot = record
                .selection
                .iter_mut()
                .find(|object| is_table(object, added.source.as_ref()));
            match slot {
                Some(slot) => *slot = added.clone(),
                None => record.selection.push(added.clone()),
            }
        }

        super::stale_topics::keep_selected(record);
        bump(record, now)
    }
}

fn forget_tables(record: &mut ProjectRecord, tables: &[QualifiedName]) {
    if tables.is_empty() {
        return;
    }
    let names: BTreeSet<_> = tables.iter().map(|name| (&name.table, &name.database)).collect();

    record.selection.retain(|object| {
        object.view
            || object
                .source
                .as_ref()
                .is_none_or(|name| !names.contains(&(&name.table, &name.database)))
    });
    record.objects.retain(|object| {
        object.kind() == ObjectKind::View || !names.contains(&(&object.table, &object.database))
    });
}
