//! Previews a spec without creating a project: the selected objects, their DDL and the unselected objects.

mod messages;

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};
use oms_connector::DataSource;
use oms_core::{CatalogObject, Failure, SqlDialect, TableName};
use oms_plan::{check_spec, summary, transforms};
use oms_proto::v1::{ChosenRows, ObjectKind, PreviewItem, ProjectSpec, UnselectedObject};
use oms_transform::{CompiledTransform, FilterRules, TableTransform};

use super::{
    ProjectApi, Streaming,
    create::{ResolvedSelection, capabilities, check_transforms},
};

impl ProjectApi {
    /// Plans a spec. Everything is known before the first item is sent, so that an error comes instead of items and
    /// not after them.
    pub(super) async fn preview(&self, spec: ProjectSpec) -> Result<Streaming<PreviewItem>, Failure> {
        let state = self.0.visible().await?;
        let mut spec = self.completed(&state, spec, false).await?.spec;
        check_spec(&spec, &capabilities(&state, &spec.source))?;
        if spec.publishes() {
            let items = self.preview_messages(&state, &spec).await?;
            return Ok(stream::iter(items.into_iter().map(Ok)).boxed());
        }
        let (source, destination) = self.ends(&state, &spec)?;
        let (selecting, source) = ResolvedSelection::complete(&mut spec, source, &state).await?;
        let ResolvedSelection { resolved, existing } = selecting;
        let shapes = check_transforms(&spec, &source, &resolved.selected).await?;
        let listed = transforms(&spec, &resolved.selected);
        let steps = spec.steps.unwrap_or_default();
        let creates = steps.schema || !(steps.full || steps.incremental || steps.verification);
        let mut unselected = resolved.unselected;
        if spec.schema.as_ref().is_some_and(|s| s.omit_views) {
            for name in resolved
                .selected
                .iter()
                .filter(|o| o.view)
                .filter_map(|o| o.source.as_ref())
            {
                unselected.push(to_unselected_object(
                    "view",
                    &name.database,
                    &name.table,
                    "`schema.omit_views` is set",
                ));
            }
        }
        unselected.extend(programs(&source, existing.keys()).await?);

        let plan = source
            .route_to(&destination)?
            .plan_schema(&spec, &resolved.selected)
            .await?;
        let dialect = source.as_source()?.dialect();
        let sizes: BTreeMap<(&str, &str), &CatalogObject> = existing
            .iter()
            .flat_map(|(database, objects)| {
                objects
                    .iter()
                    .map(|o| ((database.as_str(), o.name.table.as_str()), o))
            })
            .collect();
        let mut items = Vec::with_capacity(plan.objects.len() + unselected.len());
        for mut object in plan.objects {
            if !creates {
                object.statements.clear();
            }
            let size = sizes
                .get(&(object.database.as_str(), object.table.as_str()))
                .filter(|_| object.kind() == ObjectKind::Table);
            let name = TableName::new(&object.database, &object.table);
            let choice = (object.kind() == ObjectKind::Table)
                .then(|| Some(chosen(listed.get(&name)?, shapes.get(&name)?, &*dialect)))
                .flatten();
            items.push(PreviewItem {
                choice,
                estimated_rows: size.map_or(0, |o| o.estimated_rows),
                estimated_bytes: size.map_or(0, |o| o.estimated_bytes),
                object: Some(object),
                ..Default::default()
            });
        }
        let summary = summary(items.iter().filter_map(|i| i.object.as_ref()));
        items.extend(unselected.into_iter().map(|u| PreviewItem {
            unselected: Some(u),
            ..Default::default()
        }));
        items.push(PreviewItem {
            summary: Some(summary),
            ..Default::default()
        });
        Ok(stream::iter(items.into_iter().map(Ok)).boxed())
    }
}

/// Describes a table's row filter and projection, as text and for object lists.
pub(super) fn chosen(
    choice: &TableTransform,
    shape: &CompiledTransform,
    dialect: &dyn SqlDialect,
) -> ChosenRows {
    let mut notes = Vec::new();
    let (plain, seen) = (shape.plain(), shape.seen());
    let moves = |index: usize| {
        let column = plain.columns.get(index)?;
        let listed = |names: &[String]| {
            names
                .iter()
                .any(|n| n.to_lowercase() == column.name.to_lowercase())
        };
        Some((choice.columns.is_empty() || listed(&choice.columns)) && !listed(&choice.omitted))
    };
    let left_out: Vec<String> = plain
        .columns
        .iter()
        .enumerate()
        .filter(|(i, _)| moves(*i) == Some(false))
        .map(|(_, c)| format!("`{}`", c.name))
        .collect();
    if !left_out.is_empty() {
        notes.push(format!("columns that do not move: {}", left_out.join(", ")));
    }
    let left: Vec<String> = plain
        .keys
        .iter()
        .filter(|k| !seen.keys.iter().any(|s| s.name == k.name))
        .map(|k| format!("`{}`", k.name))
        .collect();
    if !left.is_empty() {
        notes.push(format!(
            "unique keys that do not move with them: {}",
            left.join(", ")
        ));
    }
    if choice.filter.is_some() {
        notes.push("only rows for which the filter is true arrive".to_owned());
        if choice.filter_rules == FilterRules::Oms {
            notes.push(
                "the filter has OMS's rules, and may select other rows than the source would".to_owned(),
            );
        }
        notes.push(match shape.push_down() {
            Some(condition) => format!(
                "the source is asked for rows with {}",
                dialect.row_condition(condition)
            ),
            None => "the source is asked for all rows: it might understand the filter otherwise".to_owned(),
        });
    }
    for (name, applied) in [
        ("inserts", choice.changes.insert),
        ("updates", choice.changes.update),
        ("deletes", choice.changes.delete),
    ] {
        if !applied {
            notes.push(format!("{name} are not applied"));
        }
    }
    ChosenRows {
        filter: choice.filter.clone().unwrap_or_default(),
        columns: seen.columns.iter().map(|c| c.name.clone()).collect(),
        notes,
    }
}

pub(super) fn to_unselected_object(kind: &str, database: &str, name: &str, reason: &str) -> UnselectedObject {
    UnselectedObject {
        kind: kind.to_owned(),
        database: database.to_owned(),
        name: name.to_owned(),
        reason: reason.to_owned(),
    }
}

/// The routines of the databases that move: none of them does before the switchover.
pub(super) async fn programs(
    source: &DataSource,
    databases: impl Iterator<Item = &String>,
) -> Result<Vec<UnselectedObject>, Failure> {
    let databases: Vec<String> = databases.cloned().collect();
    let mut found = Vec::new();
    let catalog = source.as_source()?.catalog();
    for routine in catalog.routines(&databases).await? {
        let reason = match routine.kind.as_str() {
            _ if !catalog.routines_move() => {
                "triggers, functions and procedures are not translated: write them anew for the destination"
            }
            "trigger" => {
                "triggers are not created at the destination before the switchover: what they wrote at the source arrives as rows"
            }
            _ => "stored routines and events do not move before the switchover, which creates them",
        };
        found.push(to_unselected_object(
            &routine.kind,
            &routine.database,
            &routine.name,
            reason,
        ));
    }
    Ok(found)
}
