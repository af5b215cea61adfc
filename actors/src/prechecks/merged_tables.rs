//! Checks that the tables to be merged are compatible, before anything is copied.

use std::sync::Arc;

use oms_connector::Catalog;
use oms_core::{
    PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, Source, TableName, TableSchema, codes, listed,
};
use oms_plan::{table_transforms, transforms};
use oms_proto::{meta::SelectedObject, v1::ProjectSpec};
use oms_transform::{MergedSource, MergedTables, TransformedSource};

/// The first and the last keys of each table are looked at, so many of each. Tables that were numbered on their own have
/// common ones among them.
const SAMPLED_KEYS: u32 = 1_000;

/// Names what keeps tables from becoming one, all at once.
pub(crate) async fn items(
    spec: &ProjectSpec,
    source: Arc<dyn Source>,
    catalog: &dyn Catalog,
    selection: &[SelectedObject],
    tables: &[(TableName, TableName)],
) -> Vec<PrecheckItem> {
    let merged = MergedTables::of(tables.iter().map(|(s, d)| (s, d)));
    let item = |status, code, message: String, action: &str| PrecheckItem {
        key: PrecheckKey::DbMergedTables,
        side: PrecheckSide::Source,
        status,
        skippable: false,
        code,
        message,
        action: action.to_owned(),
        read_only: false,
    };
    let looked = async {
        let shaped = TransformedSource::new(source, table_transforms(spec, selection));
        let names: Vec<TableName> = merged.iter().map(|(first, _)| first.clone()).collect();
        MergedSource::new(Arc::new(shaped), merged.clone())
            .load_tables(&names)
            .await
    };
    match looked.await {
        Ok(firsts) => {
            let groups: Vec<String> = merged
                .iter()
                .map(|(first, all)| format!("{first} and {} more", all.len() - 1))
                .collect();
            let message = if groups.is_empty() {
                "no tables become one".to_owned()
            } else {
                format!("tables that become one fit each other: {}", listed(&groups))
            };
            let choices = transforms(spec, selection);
            let filtered = |name: &TableName| choices.get(name).is_some_and(|c| c.filter.is_some());
            vec![
                item(PrecheckStatus::Passed, None, message, ""),
                common_keys(catalog, &merged, &firsts, &filtered).await,
            ]
        }
        Err(failure) => vec![item(
            PrecheckStatus::Failed,
            Some(failure.code()),
            failure.detail().to_owned(),
            "Make the definitions equal at the source, choose the same columns of all (`columns`, `omit_columns`), or give the \
             tables names of their own at the destination.",
        )],
    }
}

/// Looks for keys that several of the tables have. `firsts`: the definitions of the tables that stand for the others. `chosen`: of these tables only some rows move, so
/// that a common key may be none of what is merged.
async fn common_keys(
    catalog: &dyn Catalog,
    merged: &MergedTables,
    firsts: &[TableSchema],
    chosen: &(dyn Fn(&TableName) -> bool + Sync),
) -> PrecheckItem {
    let item = |status, code, message: String, action: &str| PrecheckItem {
        key: PrecheckKey::DbMergedKeys,
        side: PrecheckSide::Source,
        status,
        skippable: true,
        code,
        message,
        action: action.to_owned(),
        read_only: false,
    };
    let mut common = Vec::new();
    for (first, all) in merged.iter() {
        let definition = firsts.iter().find(|table| table.name == *first);
        let Some(table) = definition else {
            continue;
        };
        if all.iter().any(chosen) {
            continue;
        }
        match catalog.have_common_keys(table, all, SAMPLED_KEYS).await {
            Ok(false) => {}
            Ok(true) => {
                let names: Vec<String> = all.iter().map(ToString::to_string).collect();
                common.push(names.join(", "));
            }
            Err(failure) => {
                return item(
                    PrecheckStatus::NotChecked,
                    Some(failure.code()),
                    failure.text(),
                    "",
                );
            }
        }
    }
    if common.is_empty() {
        let message = format!(
            "no key is in several of the tables that become one, among the first and the last {SAMPLED_KEYS} keys of each; \
             full import looks at all of them"
        );
        return item(PrecheckStatus::Passed, None, message, "");
    }
    item(
        PrecheckStatus::Failed,
        Some(codes::src::KEYS_COLLIDE),
        format!("there are keys that are in more than one of {}", listed(&common)),
        "Change or delete the rows before the project starts, keep them apart with `filter`, or give the tables names of \
         their own at the destination.",
    )
}
