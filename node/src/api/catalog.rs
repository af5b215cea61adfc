//! Lists the databases, tables and views of a source, for object selection.

use oms_connector::DataSource;
use oms_core::{Failure, ObjectType, TableName, codes};
use oms_proto::{
    did_you_mean,
    v1::{CatalogEntry, ListCatalogResponse},
};

/// The databases of a source, or with a name the tables and views of one, and the columns of the tables in `with_columns`.
pub(super) async fn list(
    source: &DataSource,
    database: &str,
    with_columns: &[String],
) -> Result<ListCatalogResponse, Failure> {
    let catalog = source.as_source()?.catalog();
    let mut listed = ListCatalogResponse::default();
    if database.is_empty() {
        listed.databases = catalog.databases().await?;
        listed
            .databases
            .retain(|name| !(source.capabilities().is_system_database)(name));
        listed.databases.sort();
        return Ok(listed);
    }
    let objects = catalog.objects(&[database.to_owned()]).await?.remove(database);
    let Some(objects) = objects else {
        let hint = suggest_databases(source, &[database.to_owned()]).await;
        let message = format!("database {database:?} does not exist, or the account does not see it{hint}");
        return Err(Failure::new(codes::api::NOT_FOUND, message));
    };
    listed
        .objects
        .extend(objects.into_iter().map(|object| CatalogEntry {
            view: object.object_type == ObjectType::View,
            name: object.name.table,
            estimated_rows: object.estimated_rows,
            estimated_bytes: object.estimated_bytes,
            columns: Vec::new(),
            partitioned: object.options.contains("partitioned"),
        }));
    listed.objects.sort_by(|a, b| a.name.cmp(&b.name));
    if !with_columns.is_empty() {
        let names: Vec<TableName> = with_columns
            .iter()
            .map(|table| TableName::new(database, table))
            .collect();
        let schemas = source.reader()?.load_tables(&names).await?;
        for (name, schema) in with_columns.iter().zip(schemas) {
            if let Ok(at) = listed.objects.binary_search_by(|entry| entry.name.cmp(name)) {
                listed.objects[at].columns =
                    schema.columns.iter().map(|column| column.name.clone()).collect();
            }
        }
    }
    Ok(listed)
}

/// Suggestions to append to a message about databases that the source lacks; empty if no name is near.
pub(super) async fn suggest_databases(source: &DataSource, missing: &[String]) -> String {
    if missing.is_empty() {
        return String::new();
    }
    // The caller's error stands without a suggestion.
    let present = source.user_databases().await.unwrap_or_default();
    let hint = |name: &String| did_you_mean(name, present.iter().map(String::as_str));
    missing.iter().take(3).map(hint).collect()
}
