//! Prints the warnings and the closing report of `omsnode migrate`: migrated, converted and remaining objects.

use std::collections::BTreeMap;

use oms_plan::{ItemKind, ItemName};
use oms_proto::v1::{
    ConversionSeverity, ListObjectsRequest, ObjectKind, ObjectState, PrecheckStatus, Project, ProjectRequest,
    SchemaObject, Switchover, SwitchoverItem, SwitchoverState,
};
use serde::Serialize;

use crate::{client::Context, commands::project::handover::task_lines, error::CliError, output::amount};

/// Names that a line gives as examples.
const MAX_EXAMPLES: usize = 3;

/// The lines of the closing report, in three sections.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct ClosingReport {
    moved: Vec<String>,
    changed: Vec<String>,
    remains: Vec<String>,
}

fn name_of(object: &SchemaObject) -> String {
    let parts = [&object.database, &object.table, &object.part];
    let parts: Vec<&str> = parts
        .into_iter()
        .map(String::as_str)
        .filter(|p| !p.is_empty())
        .collect();
    parts.join(".")
}

/// Whether the source no longer has the object, as after a replicated DROP.
fn is_dropped(object: &SchemaObject) -> bool {
    let missing = oms_types::codes::src::TABLE_MISSING.as_str();

    object.error.as_ref().is_some_and(|error| error.code == missing)
}

fn examples(names: &[String]) -> String {
    let shown = names.get(..MAX_EXAMPLES).unwrap_or(names).join(", ");
    match names.len().saturating_sub(MAX_EXAMPLES) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// A line for each kind among named things, as in `2 triggers: a, b`.
fn by_kind(things: impl Iterator<Item = (String, String)>, suffix: &str) -> Vec<String> {
    let mut kinds: BTreeMap<String, Vec<String>> = BTreeMap::new();
    things.for_each(|(kind, name)| kinds.entry(kind).or_default().push(name));
    let line = |(kind, names): (String, Vec<String>)| {
        format!(
            "{}{suffix}: {}",
            amount(names.len() as u64, &kind),
            examples(&names)
        )
    };
    kinds.into_iter().map(line).collect()
}

fn objects_by_kind<'a>(objects: impl Iterator<Item = &'a SchemaObject>, suffix: &str) -> Vec<String> {
    by_kind(
        objects.map(|o| (o.kind().name().replace('_', " "), name_of(o))),
        suffix,
    )
}

/// The items that omsnode has done, or those that the user has done or accepted.
fn items_by_kind(switchover: &Switchover, automatic: bool, suffix: &str) -> Vec<String> {
    // The comparison of the schemas also closes what it has left as it is, and logins are only checked.
    let is_note = |item: &SwitchoverItem| {
        item.schema_difference || ItemName::parse(&item.name).kind == ItemKind::Login || item.blocks_traffic
    };
    let items = switchover
        .items
        .iter()
        .filter(|item| item.automatic == automatic && !(automatic && is_note(item)));
    let names = items.map(|item| ItemName::parse(&item.name));

    by_kind(names.map(kind_and_object), suffix)
}

/// The noun that an item is counted under, and its name in that line.
fn kind_and_object(name: ItemName) -> (String, String) {
    let kind = name.kind.to_string();

    match name.object {
        Some(object) => (kind.replace('-', " "), object),
        None => ("item".to_owned(), kind),
    }
}

impl ClosingReport {
    fn for_project(project: &Project, objects: &[SchemaObject], tasks: &[SwitchoverItem]) -> Self {
        let done = project
            .switchovers
            .last()
            .filter(|s| s.state() == SwitchoverState::Done);
        let is_created =
            |o: &&SchemaObject| matches!(o.state(), ObjectState::Completed | ObjectState::Converted);
        let mut report = Self::default();
        if let Some(result) = &project.verification {
            let (rows, tables) = (amount(result.rows, "row"), amount(result.tables, "table"));
            report
                .moved
                .push(format!("{tables}, with {rows} at the last full verification"));
        }
        let others = objects.iter().filter(is_created);
        let others = others.filter(|o| {
            matches!(
                o.kind(),
                ObjectKind::View | ObjectKind::ForeignKey | ObjectKind::Check
            )
        });
        report.moved.extend(objects_by_kind(others, ""));

        let mut losses: BTreeMap<(bool, &str), Vec<String>> = BTreeMap::new();
        for object in objects.iter().filter(is_created) {
            for conversion in &object.conversions {
                let is_kept = match conversion.severity() {
                    ConversionSeverity::Lossy => true,
                    ConversionSeverity::NotMoved => false,
                    _ => continue,
                };
                let place = format!("{} ({})", name_of(object), conversion.part);
                losses.entry((is_kept, &conversion.what)).or_default().push(place);
            }
        }
        report
            .changed
            .extend(losses.into_iter().map(|((is_kept, what), places)| {
                let how = if is_kept { "differs" } else { "left out" };
                format!("{how}: {what}: {}", examples(&places))
            }));

        // A database is skipped where it exists.
        let missing = objects.iter().filter(|o| {
            o.kind() != ObjectKind::Database
                && !is_created(o)
                && o.state() != ObjectState::Removed
                && !is_dropped(o)
        });
        let (deferred, missing): (Vec<_>, Vec<_>) =
            missing.partition(|o| o.at_switchover || o.kind() == ObjectKind::Trigger);
        report
            .remains
            .extend(objects_by_kind(missing.into_iter(), " not created"));
        let Some(switchover) = done else {
            report
                .remains
                .extend(objects_by_kind(deferred.into_iter(), " not created yet"));
            report
                .remains
                .push("the source's routines, events and accounts, if it has any".to_owned());
            report.remains.extend(task_lines(tasks));
            return report;
        };
        report.moved.extend(items_by_kind(switchover, true, ""));
        report
            .changed
            .extend(items_by_kind(switchover, false, " done or accepted by you"));
        let accounts = switchover.accounts.iter().filter(|_| !switchover.move_accounts);
        report.remains.extend(by_kind(
            accounts.map(|a| ("account".to_owned(), a.name.clone())),
            " not created",
        ));
        report
    }
}

/// Prints the warnings of the project's precheck.
pub(super) async fn print_warnings(context: &Context, id: &str) -> Result<(), CliError> {
    let request = ProjectRequest {
        project: id.to_owned(),
    };
    let listed = context.projects().await?.list_precheck_items(request).await;
    for item in listed.map_err(context.failed())?.into_inner().items {
        if item.status() == PrecheckStatus::Warning {
            let text = format!(
                "{} ({}): {}\n{}",
                item.key,
                item.side().name(),
                item.message,
                item.action
            );
            context.out.warning(text.trim_end())?;
        }
    }
    Ok(())
}

/// Prints the closing report. In JSON it goes to standard error, because programs read standard output as snapshots.
pub(super) async fn print_report(
    context: &Context,
    id: &str,
    tasks: &[SwitchoverItem],
) -> Result<(), CliError> {
    let project = context.project(id).await?;
    let request = ListObjectsRequest {
        project: id.to_owned(),
        ..ListObjectsRequest::default()
    };
    let listed = context.projects().await?.list_objects(request).await;
    let objects = listed.map_err(context.failed())?.into_inner().objects;
    let report = ClosingReport::for_project(&project, &objects, tasks);
    if context.out.is_json() {
        return context
            .out
            .note(&serde_json::json!({ "report": report }).to_string());
    }
    let remains = match project.switchovers.is_empty() {
        true => "remains for a switchover (--switch-over), or for you",
        false => "remains",
    };
    for (heading, lines) in [
        ("moved", &report.moved),
        ("changed", &report.changed),
        (remains, &report.remains),
    ] {
        if !lines.is_empty() {
            context
                .out
                .line(&format!("{heading}:\n  {}", lines.join("\n  ")))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::Conversion;

    use super::*;

    #[test]
    fn like_losses_share_a_line_and_a_switchover_moves_what_remained() {
        let table = |n: u32| SchemaObject {
            kind: ObjectKind::Table as i32,
            state: ObjectState::Converted as i32,
            database: "d".to_owned(),
            table: format!("t{n}"),
            conversions: vec![Conversion {
                part: "column `a`".to_owned(),
                what: "default".to_owned(),
                severity: ConversionSeverity::NotMoved as i32,
                ..Conversion::default()
            }],
            ..SchemaObject::default()
        };
        let mut objects: Vec<SchemaObject> = (1..=5).map(table).collect();
        objects.push(SchemaObject {
            kind: ObjectKind::Trigger as i32,
            state: ObjectState::Skipped as i32,
            part: "audit".to_owned(),
            ..table(1)
        });
        let mut project = Project::default();
        let task = |name: &str| SwitchoverItem {
            name: name.to_owned(),
            what: "keep the account".to_owned(),
            ..SwitchoverItem::default()
        };
        let before =
            ClosingReport::for_project(&project, &objects, &[task("view/d.v"), task("function/d.f")]);
        assert_eq!(before.remains[2], "view/d.v, function/d.f: keep the account");
        assert_eq!(
            before.changed,
            ["left out: default: d.t1 (column `a`), d.t2 (column `a`), d.t3 (column `a`) and 2 more"]
        );
        assert_eq!(before.remains[0], "1 trigger not created yet: d.t1.audit");

        project.switchovers.push(Switchover {
            state: SwitchoverState::Done as i32,
            items: vec![SwitchoverItem {
                name: "trigger/d.audit".to_owned(),
                automatic: true,
                ..SwitchoverItem::default()
            }],
            ..Switchover::default()
        });
        let after = ClosingReport::for_project(&project, &objects, &[]);
        assert_eq!(
            (after.moved, after.remains),
            (vec!["1 trigger: d.audit".to_owned()], vec![])
        );
    }
}
