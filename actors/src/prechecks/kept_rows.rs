//! The item `DB_KEPT_ROWS`: names the destination's unique keys in which a row of the source can meet one that only the destination has.

use oms_connector::DataSource;
use oms_core::{Failure, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, TableName, listed};
use oms_plan::{ignores_existing_rows, tables_with_kept_rows};
use oms_proto::{meta::SelectedObject, v1::ProjectSpec};

use super::existing_rows::existing;

const KEY: PrecheckKey = PrecheckKey::DbKeptRows;

const FILTER_ADVICE: &str = "Make these keys plain indexes. Otherwise the project stops with OMS-APPLY-0002 when a row takes the value of \
                             one that `dml` has kept.";
const IGNORE_ADVICE: &str = "While the import catches up, and in a repair, a row of the source replaces an existing row that has \
                             the same value in such a key. Make these keys plain indexes, or add DB_KEPT_ROWS to `precheck.skip` \
                             if no value can occur at both ends.";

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

    let keys = secondary_keys(destination, &names).await;
    Some(evaluate(keys, ignores_existing_rows(spec)))
}

/// Existing rows are replaced silently, so the item fails for them. A row that `dml` has kept stops the project instead.
fn evaluate(keys: Result<Vec<(TableName, String)>, Failure>, keeps_existing_rows: bool) -> PrecheckItem {
    let side = PrecheckSide::Destination;
    let keys = match keys {
        Ok(keys) => keys,
        Err(failure) if keeps_existing_rows => {
            return PrecheckItem::failed(KEY, side, &failure, failure.code().action()).skippable();
        }
        Err(failure) => return PrecheckItem::unchecked(KEY, side, &failure, ""),
    };
    if keys.is_empty() {
        return PrecheckItem::passed(KEY, side, "no existing table has a second unique key");
    }

    let described: Vec<String> = keys
        .iter()
        .map(|(table, key)| format!("`{key}` of {table}"))
        .collect();
    let message = format!(
        "rows that only the destination has hold values of these unique keys: {}",
        listed(&described)
    );
    if !keeps_existing_rows {
        return PrecheckItem::warning(KEY, side, message, FILTER_ADVICE);
    }

    PrecheckItem {
        status: PrecheckStatus::Failed,
        ..PrecheckItem::warning(KEY, side, message, IGNORE_ADVICE).skippable()
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_unique_key_fails_where_existing_rows_are_kept() {
        let keys = vec![(TableName::new("shop", "users"), "email".to_owned())];

        let item = evaluate(Ok(keys.clone()), true);
        assert!(
            item.status == PrecheckStatus::Failed && item.skippable,
            "{item:?}"
        );
        assert_eq!(evaluate(Ok(keys), false).status, PrecheckStatus::Warning);
        assert_eq!(evaluate(Ok(Vec::new()), true).status, PrecheckStatus::Passed);
    }
}
