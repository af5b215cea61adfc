//! Refuses a project that would empty or overwrite tables to which another project has switched over.

use std::collections::BTreeSet;

use oms_connector::DataSource;
use oms_core::{
    Failure, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, TableName,
    TableNameMapping, codes,
};
use oms_plan::ignores_existing_rows;
use oms_proto::v1::ProjectSpec;

use super::existing_rows::existing;
use crate::destination::production::{ProductionTable, describe, is_bound, marked_tables};

const KEY: PrecheckKey = PrecheckKey::DbTableProduction;

/// The item, for a project that writes rows to a database. It cannot be skipped by name: only `overwrite_production` says what
/// is given up.
pub(super) async fn item(
    spec: &ProjectSpec,
    source: &DataSource,
    destination: &DataSource,
    plan: &PrecheckPlan,
) -> Option<PrecheckItem> {
    if !is_bound(spec) || !(plan.steps.full || plan.steps.incr) {
        return None;
    }
    let tables = match production_tables(source, destination, plan).await {
        Ok(tables) => tables,
        // Import and incremental synchronization read the marks again before they write.
        Err(failure) => {
            return Some(PrecheckItem::unchecked(
                KEY,
                PrecheckSide::Destination,
                &failure,
                "",
            ));
        }
    };

    let replaces_rows = plan.steps.full && !ignores_existing_rows(spec);
    let (harmed, merged): (Vec<_>, Vec<_>) = tables
        .into_iter()
        .partition(|table| replaces_rows || table.has_same_origin);
    let code = codes::apply::PRODUCTION_TABLES;
    let (status, message, action) = if !harmed.is_empty() {
        (PrecheckStatus::Failed, describe(&harmed), code.action())
    } else if !merged.is_empty() {
        let action = "This project adds the rows of another source to them. Only a TRUNCATE or DROP under `incremental.ddl: follow` empties them.";
        (PrecheckStatus::Warning, describe(&merged), action)
    } else {
        let message = "no other project has switched over to these tables";
        (PrecheckStatus::Passed, message.to_owned(), "")
    };

    Some(PrecheckItem {
        key: KEY,
        side: PrecheckSide::Destination,
        status,
        skippable: false,
        code: (status == PrecheckStatus::Failed).then_some(code),
        message,
        action: action.to_owned(),
        read_only: false,
    })
}

/// The plan's tables that are marked and still exist.
async fn production_tables(
    source: &DataSource,
    destination: &DataSource,
    plan: &PrecheckPlan,
) -> Result<Vec<ProductionTable>, Failure> {
    let mapping = |(source, destination): (TableName, TableName)| TableNameMapping { source, destination };
    let mappings: Vec<TableNameMapping> = plan.tables.iter().cloned().map(mapping).collect();
    let mut tables = marked_tables(&*destination.sink()?, source, &mappings).await?;
    if tables.is_empty() {
        return Ok(tables);
    }

    let marked: Vec<TableName> = tables
        .iter()
        .map(|table| table.mapping.destination.clone())
        .collect();
    let folded = |name: &TableName| name.to_string().to_lowercase();
    let present: BTreeSet<String> = existing(destination, &marked).await?.iter().map(folded).collect();
    tables.retain(|table| present.contains(&folded(&table.mapping.destination)));

    Ok(tables)
}
