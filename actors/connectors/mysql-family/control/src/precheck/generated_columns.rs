//! Precheck for existing destination tables that would compute stored generated columns in a different time zone than
//! the source did.

use std::collections::BTreeSet;

use oms_core::{
    Failure, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, TableName, codes, listed,
};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Endpoint, ServerInfo, Side, connect},
};
use oms_schema::TableDefinition;

/// The item, if there is something to say. The tables of a reverse project's destination are the application's own and cannot
/// be changed for it, so there it is a warning.
pub(super) async fn item(destination: &Endpoint, plan: &PrecheckPlan, reverse: bool) -> Option<PrecheckItem> {
    let (status, message) = match columns(destination, plan, reverse).await {
        Ok(columns) if columns.is_empty() => return None,
        Ok(columns) => (
            if reverse {
                PrecheckStatus::Warning
            } else {
                PrecheckStatus::Failed
            },
            format!(
                "stored generated columns of the destination that depend on the session's time zone would be computed \
                 in UTC: {}",
                listed(&columns)
            ),
        ),
        Err(failure) if failure.code() == codes::import::KEY_NOT_USABLE => {
            return Some(PrecheckItem::failed(
                PrecheckKey::DbGeneratedKey,
                PrecheckSide::Destination,
                &failure,
                "Give the table another key, or do without this direction.",
            ));
        }
        Err(failure) => {
            return Some(PrecheckItem::unchecked(
                PrecheckKey::DbTimezone,
                PrecheckSide::Destination,
                &failure.context("generated columns of the destination"),
                "",
            ));
        }
    };
    Some(PrecheckItem {
        key: PrecheckKey::DbTimezone,
        side: PrecheckSide::Destination,
        status,
        skippable: true,
        code: (status == PrecheckStatus::Failed).then_some(codes::schema::DESTINATION_DIFFERS),
        message,
        action: "Make them ordinary columns, which take the source's values. Nothing needs to be done if all sessions that \
                 write these tables at the source are in UTC: then skip this item."
            .to_owned(), read_only: false })
}

async fn columns(destination: &Endpoint, plan: &PrecheckPlan, reverse: bool) -> Result<Vec<String>, Failure> {
    let mut conn = connect(destination, Side::Destination).await?;
    let info = ServerInfo::probe(&mut conn, Side::Destination).await?;
    let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Destination);
    let fold = |name: &str| match info.lower_case_table_names {
        0 => name.to_owned(),
        _ => name.to_lowercase(),
    };
    let folded = |name: &TableName| TableName::new(fold(&name.database), fold(&name.table));
    let written: BTreeSet<TableName> = plan.tables.iter().map(|(_, name)| folded(name)).collect();
    let databases: BTreeSet<&str> = written.iter().map(|t| t.database.as_str()).collect();
    let mut found = Vec::new();
    for database in databases {
        for table in catalog.tables_with_stored_columns(database).await? {
            if !written.contains(&folded(&table)) {
                continue;
            }
            let definition = TableDefinition::parse(&catalog.create_table(&table).await?);
            let definition = definition.map_err(|e| e.into_failure(&table))?;
            let key = definition
                .primary_key()
                .and_then(|key| key.whole_columns())
                .unwrap_or_default();
            if reverse
                && key
                    .iter()
                    .any(|name| definition.column(name).is_some_and(|c| c.generated.is_some()))
            {
                return Err(Failure::new(
                    codes::import::KEY_NOT_USABLE,
                    format!("{table} computes its primary key"),
                ));
            }
            let columns = definition.zone_dependent_columns().into_iter();
            found.extend(columns.map(|column| format!("{table}.`{}`", column.name)));
        }
    }
    Ok(found)
}
