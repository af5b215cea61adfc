//! Decides which dropped tables the metadata can forget.

use std::collections::BTreeSet;

use oms_core::{Failure, TableName};
use oms_proto::{
    meta::ProjectRecord,
    v1::{ObjectKind, ObjectState, SchemaObject},
};

use crate::{NewTables, table_name, table_transforms};

/// The `dropped` tables for which a later table of the same name is treated alike whether or not the project remembers them.
///
/// Others stay in the selection, marked as gone: tables that the spec names or the user has decided about, and all of a project
/// to a queue, whose topics still have their rows.
pub fn forgettable_tables(project: &ProjectRecord, dropped: &[TableName]) -> Result<Vec<TableName>, Failure> {
    let spec = project.public.as_ref().and_then(|public| public.spec.as_ref());
    let Some(spec) = spec.filter(|spec| spec.replicates_ddl() && !spec.publishes()) else {
        return Ok(Vec::new());
    };

    let mut names: BTreeSet<_> = dropped.iter().map(|name| (&name.table, &name.database)).collect();
    // The objects of one merged table speak for the others, too.
    for object in project
        .objects
        .iter()
        .filter(|o| spec.merge_tables || is_users(o))
    {
        names.remove(&(&object.table, &object.database));
    }

    let new_tables = NewTables::of(spec)?;
    let transforms = table_transforms(spec, &[]);
    let mut forgettable = Vec::new();
    for object in project.selection.iter().filter(|object| !object.view) {
        let source = object.source.as_ref();
        let Some(name) = source
            .filter(|name| names.contains(&(&name.table, &name.database)))
            .map(table_name)
        else {
            continue;
        };
        if new_tables.destination(&name) == object.destination.as_ref().map(table_name)
            && transforms.of(&name) == table_transforms(spec, std::slice::from_ref(object)).of(&name)
        {
            forgettable.push(name);
        }
    }
    Ok(forgettable)
}

/// Whether the user has created, edited or left out the object. That must outlast renaming its table away and back.
fn is_users(object: &SchemaObject) -> bool {
    let was_there = object.kind() == ObjectKind::Table && object.started_at_ms == 0;
    // The source's triggers are always listed as skipped.
    let is_left_out = object.kind() != ObjectKind::Trigger
        && matches!(object.state(), ObjectState::Skipped | ObjectState::Removed);
    object.edited || was_there || is_left_out
}

#[cfg(test)]
mod tests {
    use oms_proto::{
        meta::SelectedObject,
        v1::{DdlSynchronization, IncrementalOptions, KafkaOptions, MatchRules, Project, ProjectSpec},
    };

    use super::*;
    use crate::qualified_name;

    fn forgotten(kafka: Option<KafkaOptions>) -> Vec<TableName> {
        let spec = ProjectSpec {
            rules: Some(MatchRules {
                include: vec!["d.t_*".into()],
                exclude: Vec::new(),
            }),
            incremental: Some(IncrementalOptions {
                ddl: DdlSynchronization::Follow as i32,
                ..Default::default()
            }),
            kafka,
            ..Default::default()
        };
        let tables =
            ["t_dropped", "t_edited", "unmatched", "t_present"].map(|table| TableName::new("d", table));
        let selection = tables.iter().map(|name| SelectedObject {
            source: Some(qualified_name(name)),
            destination: Some(qualified_name(name)),
            ..Default::default()
        });
        let project = ProjectRecord {
            public: Some(Project {
                spec: Some(spec),
                ..Default::default()
            }),
            selection: selection.collect(),
            objects: vec![SchemaObject {
                database: "d".into(),
                table: "t_edited".into(),
                edited: true,
                ..Default::default()
            }],
            ..Default::default()
        };
        forgettable_tables(&project, &tables[..3]).unwrap()
    }

    #[test]
    fn only_tables_that_the_rules_would_bring_back_unchanged_are_forgotten() {
        assert_eq!(forgotten(None), [TableName::new("d", "t_dropped")]);
        assert_eq!(forgotten(Some(KafkaOptions::default())), []);
    }
}
