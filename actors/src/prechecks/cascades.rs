//! Prechecks foreign keys with CASCADE and SET NULL actions, and determines which the project can reproduce.

use std::collections::BTreeSet;

use oms_apply::CascadeScope;
use oms_core::{
    Failure, PrecheckItem, PrecheckSide, PrecheckStatus, Source, TableName, TableSchema, codes, listed,
};
use oms_plan::{table_name, transforms};
use oms_proto::{
    Feature,
    meta::SelectedObject,
    v1::{self, ProjectSpec},
};
use oms_transform::MergedTables;

pub(crate) const KEY: &str = "DB_NO_FOREIGN_KEY";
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
        accepted: spec
            .precheck
            .iter()
            .flat_map(|p| &p.skip)
            .any(|key| key.eq_ignore_ascii_case(KEY)),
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
            item.status = PrecheckStatus::NotChecked;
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

/// Fails the item while the project's components may run on a node that would leave the actions out.
pub(crate) fn require_level(items: &mut [v1::PrecheckItem], level: u32, scope: &CascadeScope) {
    let (needed, prefix, verb) = match scope.obstacle {
        Some(_) => (Feature::TableStates.level(), REPORTED_MESSAGE, "reported"),
        None => (
            Feature::ForeignKeyActions.level(),
            REPRODUCED_MESSAGE,
            "reproduced",
        ),
    };
    let relies = |item: &&mut v1::PrecheckItem| item.key == KEY && item.message.starts_with(prefix);
    if let Some(item) = items
        .iter_mut()
        .find(relies)
        .filter(|_| level < needed && !scope.accepted)
    {
        let code = codes::cluster::FEATURE_LEVEL;
        let failed = PrecheckItem {
            key: KEY,
            side: PrecheckSide::Source,
            status: PrecheckStatus::Failed,
            skippable: true,
            code: Some(code),
            message: format!(
                "the actions of foreign keys are {verb} from feature level {needed} on, and the cluster has {level}"
            ),
            action: code.action().to_owned(),
        };
        *item = super::items::api_item(&failed, &[]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_are_not_promised_while_an_older_node_may_apply_them() {
        let passes = |message: &str, level, accepted| {
            let mut items = [v1::PrecheckItem {
                key: KEY.to_owned(),
                status: v1::PrecheckStatus::Passed as i32,
                message: message.to_owned(),
                ..Default::default()
            }];
            require_level(
                &mut items,
                level,
                &CascadeScope {
                    accepted,
                    ..Default::default()
                },
            );
            items[0].status() == v1::PrecheckStatus::Passed
        };
        assert!(!passes(REPRODUCED_MESSAGE, 6, false));
        assert!(passes(REPRODUCED_MESSAGE, 7, false));
        assert!(passes(REPRODUCED_MESSAGE, 6, true));
        assert!(passes("no foreign key changes rows by itself", 6, false));
    }
}
