//! Warns about destination tables that already hold rows before the import.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use oms_connector::DataSource;
use oms_core::{Failure, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, TableName, listed};
use oms_proto::v1::{OnExistingRows, ProjectSpec};

/// Tables that are queried at once.
const CONCURRENCY: usize = 4;

/// The item for these pairs of source and destination tables. It only warns: full import applies the policy.
pub(crate) async fn item(
    spec: &ProjectSpec,
    destination: &DataSource,
    tables: &[(TableName, TableName)],
) -> PrecheckItem {
    let advice = match spec.full.unwrap_or_default().on_existing_rows() {
        OnExistingRows::Ignore => {
            "Their rows are kept. Full import stops at those without a key (OMS-IMPORT-0001), and resuming then empties these."
        }
        _ => {
            "Full import stops at them (OMS-IMPORT-0001); resuming then overwrites rows with a key of the source and empties tables \
             without a key. Empty or rename them first, or keep the rows of tables with a key by `full.on_existing_rows: ignore`."
        }
    };
    let (status, message, action) = match non_empty(destination, tables).await {
        Ok(names) if names.is_empty() => (
            PrecheckStatus::Passed,
            "the tables are empty or do not exist yet".to_owned(),
            "",
        ),
        Ok(names) => (
            PrecheckStatus::Warning,
            format!("these tables hold rows: {}", listed(&names)),
            advice,
        ),
        Err(failure) => {
            return PrecheckItem::unchecked(
                PrecheckKey::DbTableEmpty,
                PrecheckSide::Destination,
                &failure,
                "",
            );
        }
    };
    PrecheckItem {
        key: PrecheckKey::DbTableEmpty,
        side: PrecheckSide::Destination,
        status,
        skippable: true,
        code: None,
        message,
        action: action.to_owned(),
        read_only: false,
    }
}

/// Those of these destination tables that exist, by the names that the server gives them.
pub(super) async fn existing(
    destination: &DataSource,
    tables: &[TableName],
) -> Result<Vec<TableName>, Failure> {
    let catalog = destination.as_source()?.catalog();
    let folds = catalog.folds_names().await?;
    let stored = |name: &TableName| match folds {
        true => TableName::new(name.database.to_lowercase(), name.table.to_lowercase()),
        false => name.clone(),
    };
    let wanted: BTreeSet<TableName> = tables.iter().map(stored).collect();
    let mut databases: Vec<String> = wanted.iter().map(|name| name.database.clone()).collect();
    databases.dedup();
    // One listing spares a connection for each table that does not exist yet.
    let objects = catalog.objects(&databases).await?;
    let names = objects.into_values().flatten().map(|o| o.name);

    Ok(names.filter(|name| wanted.contains(&stored(name))).collect())
}

async fn non_empty(
    destination: &DataSource,
    tables: &[(TableName, TableName)],
) -> Result<Vec<String>, Failure> {
    let sink = destination.sink()?;
    let written: Vec<TableName> = tables.iter().map(|(_, to)| to.clone()).collect();
    let existing = existing(destination, &written).await?;

    let mut names = Vec::new();
    for chunk in existing.chunks(CONCURRENCY) {
        let answers = try_join_all(chunk.iter().map(|name| sink.has_rows(name))).await?;
        names.extend(
            chunk
                .iter()
                .zip(answers)
                .filter(|(_, has_rows)| *has_rows)
                .map(|(name, _)| name.to_string()),
        );
    }
    Ok(names)
}
