//! Prechecks foreign keys with CASCADE and SET NULL actions, and determines which the project can reproduce.

use std::collections::BTreeSet;

use oms_apply::CascadeScope;
use oms_core::{
    Failure, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, Source, TableName, TableSchema, codes,
    listed,
};
use oms_plan::{skips_precheck, table_name, transforms};
use oms_proto::{meta::SelectedObject, v1::ProjectSpec};
use oms_transform::MergedTables;

pub(crate) const KEY: PrecheckKey = PrecheckKey::DbNoForeignKey;
const REPRODUCED_MESSAGE: &str =
    "foreign keys with CASCADE or SET NULL, whose actions are reproduced at the destination";
const REPORTED_MESSAGE: &str =
    "rows that these foreign keys change have no messages, because the source does not log them";

/// Which keys the project can reproduce.
pub(crate) fn cascade_scope(spec: &ProjectSpec, selection: &[SelectedObject]) -> CascadeScope {
    let names: Vec<(TableName, TableName)> = selection
        .iter()
        .filter(|o| !o.view && !o.gone)
        .filter_map(|o| {
            Some((
                table_name(o.source.as_ref()?),
                table_name(o.destination.as_ref()?),
            ))
        })
        .collect();
    let merged = MergedTables::of(names.iter().map(|(source, destination)| (source, destination)));
    let obstacle = spec
        .publishes()
        .then_some("a queue holds no rows from which the children could be told");
    CascadeScope {
        choices: transforms(spec, selection),
        merged: merged.iter().flat_map(|(_, all)| all.iter().cloned()).collect(),
        obstacle,
        accepted: skips_precheck(spec, KEY),
    }
}

/// The precheck's item about keys whose actions the source does not log.
pub(crate) async fn item(scope: &CascadeScope, source: &dyn Source, tables: &[TableName]) -> PrecheckItem {
    let judged = async {
        if source.logs_cascades().await? {
            return Ok(None);
        }
        let tables = source.load_tables(tables).await?;
        let keys: usize = tables.iter().map(|table| table.cascades.len()).sum();
        let refused = match scope.obstacle {
            Some(_) => unsent(scope, &tables),
            None => scope.refused(tables.iter()),
        };
        Ok::<_, Failure>(Some((keys, refused)))
    };
    let mut item = PrecheckItem {
        key: KEY,
        side: PrecheckSide::Source,
        status: PrecheckStatus::Passed,
        skippable: false,
        code: None,
        message: String::new(),
        action: String::new(),
        read_only: false,
    };
    item.message = match judged.await {
        Ok(None) => "changes made by foreign keys are logged by this source".to_owned(),
        Ok(Some((0, _))) => "no foreign key changes rows by itself".to_owned(),
        Ok(Some((keys, refused))) if refused.is_empty() => {
            format!("{REPRODUCED_MESSAGE}: {keys}")
        }
        Ok(Some((_, unsent))) if scope.obstacle.is_some() => {
            item.status = PrecheckStatus::Warning;
            "When a key acts, the alert `oms_topic_stale` names the child table and the command that corrects its topic."
                .clone_into(&mut item.action);
            format!("{REPORTED_MESSAGE}: {}", listed(&unsent))
        }
        Ok(Some((_, refused))) => {
            let code = codes::dst::CASCADE_NOT_REPRODUCIBLE;
            (item.status, item.skippable, item.code) = (PrecheckStatus::Failed, true, Some(code));
            code.action().clone_into(&mut item.action);
            format!(
                "foreign keys with CASCADE or SET NULL, whose effects this source does not log: {}",
                listed(&refused)
            )
        }
        // Other items say what is wrong with the tables; incremental synchronization judges the keys again.
        Err(failure) => {
            (item.status, item.code) = (PrecheckStatus::NotChecked, Some(failure.code()));
            format!("the tables could not be read: {}", failure.detail())
        }
    };
    item
}

/// The keys of a project to a queue. Those whose actions it cannot even notice come first.
fn unsent(scope: &CascadeScope, tables: &[TableSchema]) -> Vec<String> {
    let selected: BTreeSet<&TableName> = tables.iter().map(|table| &table.name).collect();
    let (mut unnoticed, mut reported) = (Vec::new(), Vec::new());
    for table in tables {
        for key in &table.cascades {
            let (name, parent) = (format!("`{}` of {}", key.name, table.name), &key.parent);
            let choice = scope.choices.get(parent);
            if selected.contains(parent) && choice.is_none_or(|c| c.filter.is_none() && c.changes.is_all()) {
                reported.push(name);
            } else {
                unnoticed.push(format!(
                    "{name} (no alert unless all changes of {parent} are selected)"
                ));
            }
        }
    }
    [unnoticed, reported].concat()
}
