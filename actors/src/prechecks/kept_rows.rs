//! The item `DB_KEPT_ROWS`: names the destination's unique keys in which a row of the source can meet one that only the destination has.

use oms_connector::DataSource;
use oms_core::{Failure, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, TableName, listed};
use oms_plan::{ignores_existing_rows, tables_with_kept_rows};
use oms_proto::{meta::SelectedObject, v1::ProjectSpec};

use super::existing_rows::existing;

const KEY: PrecheckKey = PrecheckKey::DbKeptRows;

const FILTER_ADVICE: &str = "Make these keys plain indexes. Otherwise the project stops with OMS-APPLY-0002 when a row takes the value of \
                             one that `dml` has kept.";
const IGNORE_ADVICE: &str = "Make sure that no row of the source has the same value as an existing row with another key. \
                             While the import catches up, and in a repair, it would replace that row.";

/// `None` unless the project leaves changes out, or keeps existing rows. `tables` are pairs of source and destination.
pub(super) async fn item(
    spec: &ProjectSpec,
    selection: &[SelectedObject],
    destination: &DataSource,
    tables: &[(TableName, TableName)],
) -> Option<PrecheckItem> {
    let filtered = tables_with_kept_rows(spec, selection).at_destination;
    let mut names: Vec<TableName> = tables.iter().map(|(_, to)| to.clone()).collect();
    names.retain(|name| ignores_existing_rows(spec) || filtered.contains(name));
    if names.is_empty() || spec.publishes() {
        return None;
    }

    let keys = match secondary_keys(destination, &names).await {
        Ok(keys) => keys,
        Err(failure) => {
            return Some(PrecheckItem::unchecked(
                KEY,
                PrecheckSide::Destination,
                &failure,
                "",
            ));
        }
    };
    let passed = PrecheckItem::passed(
        KEY,
        PrecheckSide::Destination,
        "no existing table has a second unique key",
    );
    if keys.is_empty() {
        return Some(passed);
    }

    let described: Vec<String> = keys
        .iter()
        .map(|(table, key)| format!("`{key}` of {table}"))
        .collect();
    let has_filter = keys.iter().any(|(table, _)| filtered.contains(table));
    Some(PrecheckItem {
        status: PrecheckStatus::Warning,
        message: format!(
            "rows that only the destination has hold values of these unique keys: {}",
            listed(&described)
        ),
        action: if has_filter { FILTER_ADVICE } else { IGNORE_ADVICE }.to_owned(),
        ..passed
    })
}

/// The names of the unique keys that do not identify rows, of those tables that exist.
async fn secondary_keys(
    destination: &DataSource,
    names: &[TableName],
) -> Result<Vec<(TableName, String)>, Failure> {
    let existing = existing(destination, names).await?;
    let tables = destination.sink()?.load_tables(&existing).await?;

    let mut found = Vec::new();
    for table in tables.iter().flatten() {
        let others = table.keys.iter().filter(|key| Some(*key) != table.row_key());
        found.extend(others.map(|key| (table.name.clone(), key.name.clone())));
    }
    Ok(found)
}
