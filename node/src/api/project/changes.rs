//! Adds objects to an existing project and removes objects from it.

use std::collections::BTreeSet;

use oms_core::{Failure, codes};
use oms_meta::{MetaCommand, has_step};
use oms_plan::{Operation, check_spec};
use oms_proto::{
    meta::{AddObjects, DecideObjectChange, ProjectRecord, QualifiedName, RemoveObjects},
    v1::{
        AddObjectsRequest, DatabaseSelection, DecideObjectChangeRequest, Project, ProjectSpec,
        RemoveObjectsRequest, StepKind,
    },
};
use oms_types::ProjectId;

use super::{
    ProjectApi,
    create::{ResolvedSelection, capabilities, check_transforms, name_large_objects},
    find, obstacle, public, refuse_unsupported,
};

/// Characters of a project's name.
const MAX_NAME_CHARACTERS: usize = 128;

impl ProjectApi {
    pub(super) async fn add_objects(&self, request: AddObjectsRequest) -> Result<Project, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, &request.project)?;
        super::refuse_link(&state, record)?;
        let project = public(record)?;
        let mut spec = project.spec.clone().unwrap_or_default();
        refuse_unsupported(&state, record, Operation::AddObjects)?;
        let number = project.changes.last().map_or(0, |c| c.number).saturating_add(1);
        spec.name = sub_name(&spec.name, number);
        spec.labels.clear();
        // That start is the project's: what is added comes from now on.
        spec.start_position.clear();
        if let Some(incremental) = spec.incremental.as_mut() {
            incremental.start_at = 0;
        }
        spec.databases = with_destination_names(&spec, request.databases)?;
        check_spec(&spec, &capabilities(&state, &record.source_id))?;
        let (mut names, ids) = (spec.clone(), record);
        // Use ids: the data sources may have been renamed.
        spec.source.clone_from(&ids.source_id);
        spec.destination.clone_from(&ids.destination_id);
        let (source, _) = self.ends(&state, &spec)?;
        let mut selection = ResolvedSelection::resolve(&spec, &source)
            .await?
            .resolved
            .selected;
        // A database as a whole stands for what the project does not move yet.
        let whole: BTreeSet<&str> = spec
            .databases
            .iter()
            .filter(|d| d.tables.is_empty())
            .map(|d| d.name.as_str())
            .collect();
        let moved: BTreeSet<(&str, &str)> = record.selection.iter().filter_map(|o| key(&o.source)).collect();
        selection
            .retain(|o| key(&o.source).is_some_and(|(d, t)| !(whole.contains(d) && moved.contains(&(d, t)))));
        Box::pin(name_large_objects(&mut names, &source, &selection)).await?;
        let source = source.for_project(&names);
        check_transforms(&spec, &source, &selection).await?;
        // The schema history of a running project has the definitions of its own databases only.
        let known: BTreeSet<&str> = moved.iter().map(|(database, _)| *database).collect();
        let mut added = selection.iter().filter_map(|o| key(&o.source));
        let extends_history = spec.replicates_ddl()
            && added.any(|(database, _)| !known.contains(database))
            && obstacle(&state, record, Operation::CopyTable).is_none();
        let copied_by_parent = has_step(&spec, StepKind::IncrTransfer);
        // Rows are copied even without the step `full` if only selected tables are captured, or the history lacks their database.
        let changes_only = source.capabilities().shared_log
            && !has_step(&spec, StepKind::FullTransfer)
            && !extends_history
            && copied_by_parent;
        // The tables stream as soon as they are copied, and replicated DDL must find their indexes.
        if let Some(schema) = names.schema.as_mut().filter(|_| copied_by_parent) {
            schema.postpone_indexes = false;
        }
        let random = uuid::Uuid::now_v7().simple().to_string();
        let id =
            ProjectId::from_suffix(&random).map_err(|e| Failure::new(codes::api::INTERNAL, e.to_string()))?;
        let sub_project = ProjectRecord {
            public: Some(Project {
                id: id.to_string(),
                spec: Some(names),
                ..Default::default()
            }),
            source_id: record.source_id.clone(),
            destination_id: record.destination_id.clone(),
            selection,
            verify_run: 1,
            copied_by_parent,
            changes_only,
            ..Default::default()
        };
        self.refuse_cycle(&sub_project).await?;
        self.0
            .metadata
            .propose(MetaCommand::AddObjects(AddObjects {
                project: project.id.clone(),
                sub_project: Some(sub_project),
            }))
            .await?;
        self.get(&project.id).await
    }

    pub(super) async fn remove_objects(&self, request: RemoveObjectsRequest) -> Result<Project, Failure> {
        let id = self.get(&request.project).await?.id;
        let objects = request
            .objects
            .into_iter()
            .map(|o| QualifiedName {
                database: o.database,
                table: o.table,
            })
            .collect();
        let body = MetaCommand::RemoveObjects(RemoveObjects {
            project: id.clone(),
            objects,
        });
        self.0.metadata.propose(body).await?;
        self.get(&id).await
    }

    pub(super) async fn decide_change(&self, request: DecideObjectChangeRequest) -> Result<Project, Failure> {
        let id = self.get(&request.project).await?.id;
        let body = MetaCommand::DecideObjectChange(DecideObjectChange {
            project: id.clone(),
            decision: request.decision,
        });
        self.0.metadata.propose(body).await?;
        self.get(&id).await
    }
}

fn key(name: &Option<QualifiedName>) -> Option<(&str, &str)> {
    name.as_ref().map(|n| (n.database.as_str(), n.table.as_str()))
}

/// The name of a sub-project.
fn sub_name(project: &str, number: u32) -> String {
    let ending = format!("~{number}");
    let kept = MAX_NAME_CHARACTERS.saturating_sub(ending.len());
    project.chars().take(kept).collect::<String>() + &ending
}

/// The wanted databases under the names that the project's spec gives them at the destination.
fn with_destination_names(
    spec: &ProjectSpec,
    wanted: Vec<DatabaseSelection>,
) -> Result<Vec<DatabaseSelection>, Failure> {
    if wanted.is_empty() {
        return Err(Failure::new(
            codes::api::INVALID_ARGUMENT,
            "databases: nothing is to be added",
        ));
    }
    let mut problems = Vec::new();
    let mut databases = Vec::new();
    for (i, mut database) in wanted.into_iter().enumerate() {
        if let Some(present) = spec.databases.iter().find(|d| d.name == database.name) {
            if !database.rename_to.is_empty() && database.rename_to != present.rename_to {
                problems.push(format!(
                    "databases[{i}].rename_to: the project moves {:?} to {:?}; one database has one name at the destination",
                    database.name,
                    if present.rename_to.is_empty() { &present.name } else { &present.rename_to },
                ));
            }
            database.rename_to.clone_from(&present.rename_to);
        }
        databases.push(database);
    }
    if problems.is_empty() {
        Ok(databases)
    } else {
        Err(Failure::new(codes::api::INVALID_ARGUMENT, problems.join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sub_project_has_a_name_that_a_project_may_have() {
        assert_eq!(sub_name("shop", 3), "shop~3");
        let long: String = "ü".repeat(128);
        assert_eq!(sub_name(&long, 12).chars().count(), 128);
    }

    #[test]
    fn a_database_keeps_its_name_at_the_destination() {
        let of = |name: &str, rename_to: &str| DatabaseSelection {
            name: name.into(),
            rename_to: rename_to.into(),
            ..Default::default()
        };
        let spec = ProjectSpec {
            databases: vec![of("a", "x"), of("b", "")],
            ..Default::default()
        };
        let good = with_destination_names(&spec, vec![of("a", ""), of("c", "y")]).unwrap();
        assert_eq!(good, [of("a", "x"), of("c", "y")]);
        let bad = with_destination_names(&spec, vec![of("a", "z"), of("b", "q")])
            .unwrap_err()
            .text();
        assert!(
            bad.contains("databases[0]") && bad.contains("databases[1]"),
            "{bad}"
        );
        assert!(with_destination_names(&spec, Vec::new()).is_err());
    }
}
