//! Reads TiDB schemas as MySQL DDL.

mod clauses;

use std::collections::BTreeSet;

use async_trait::async_trait;
use oms_core::{Failure, ObjectKind, ObjectName, ObjectType, TableName};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Endpoint, Flavor, Side},
};
use oms_mysql_family_control::ForeignSource;
use oms_proto::meta::SelectedObject;
use oms_schema::{
    ConversionNote, ConvertOptions, DatabaseDefinition, DestinationTraits, ObjectError, SourceObject,
};

use crate::source::open;
pub(crate) use clauses::translate;

/// Reads the schemas of a cluster.
pub(crate) struct TidbSchemaSource(pub(crate) Endpoint);

#[async_trait]
impl ForeignSource for TidbSchemaSource {
    fn logged_generated(&self) -> Vec<oms_core::GeneratedKind> {
        vec![oms_core::GeneratedKind::Stored]
    }

    async fn definitions(
        &self,
        selection: &[SelectedObject],
        _: &DestinationTraits,
        _: &ConvertOptions,
    ) -> Result<Vec<(SourceObject, Vec<ConversionNote>)>, Failure> {
        let mut conn = open(&self.0).await?;
        let mut catalog = Catalog::new(&mut conn, Flavor::TiDb, Side::Source);
        let known = catalog.databases().await?;
        let (mut objects, mut databases) = (Vec::new(), BTreeSet::new());
        for selected in selection {
            let Some(name) = &selected.source else { continue };
            if databases.insert(&name.database) {
                let collation = known.iter().find(|d| d.name == name.database);
                let printed = catalog.create_database(&name.database).await;
                let printed =
                    printed.map(|text| with_collation(text, collation.map(|d| d.collation.as_str())));
                objects.push(object(
                    ObjectKind::Database,
                    &TableName::new(&name.database, ""),
                    printed,
                )?);
            }
            let name = TableName::new(&name.database, &name.table);
            objects.push(match selected.view {
                true => object(
                    ObjectKind::View,
                    &name,
                    catalog.create_view(&name).await.map(|v| v.statement),
                )?,
                false => object(ObjectKind::Table, &name, catalog.create_table(&name).await)?,
            });
        }
        Ok(objects)
    }

    async fn databases(&self) -> Result<Vec<String>, Failure> {
        let mut conn = open(&self.0).await?;
        oms_mysql_family_control::user_databases(&mut Catalog::new(&mut conn, Flavor::TiDb, Side::Source))
            .await
    }

    async fn views(&self, database: &str) -> Result<BTreeSet<TableName>, Failure> {
        let mut conn = open(&self.0).await?;
        let mut catalog = Catalog::new(&mut conn, Flavor::TiDb, Side::Source);
        let objects = catalog.objects(database).await?.into_iter();
        Ok(objects
            .filter(|o| o.object_type == ObjectType::View)
            .map(|o| o.name)
            .collect())
    }

    async fn tables(&self, database: &str) -> Result<BTreeSet<TableName>, Failure> {
        let mut conn = open(&self.0).await?;
        let mut catalog = Catalog::new(&mut conn, Flavor::TiDb, Side::Source);
        let objects = catalog.objects(database).await?.into_iter();
        Ok(objects
            .filter(|object| object.object_type == ObjectType::Table)
            .map(|object| object.name)
            .collect())
    }
}

/// TiDB does not print a default collation, and its defaults are not MySQL's.
fn with_collation(printed: String, collation: Option<&str>) -> String {
    let read = DatabaseDefinition::parse(&translate(&printed, "database").text);
    match collation.filter(|_| read.is_ok_and(|database| database.collation.is_none())) {
        Some(collation) => format!("{printed} COLLATE {collation}"),
        None => printed,
    }
}

/// A definition that cannot be read belongs to its object; a connection that breaks ends the run.
fn object(
    kind: ObjectKind,
    name: &TableName,
    printed: Result<String, Failure>,
) -> Result<(SourceObject, Vec<ConversionNote>), Failure> {
    let (definition, notes) = match printed {
        Ok(text) if kind == ObjectKind::View => (Ok(text), Vec::new()),
        Ok(text) => {
            let whole = if kind == ObjectKind::Table {
                "table"
            } else {
                "database"
            };
            let translated = translate(&text, whole);
            (Ok(translated.text), translated.notes)
        }
        Err(failure) if failure.is_transient() => return Err(failure),
        Err(failure) => (Err(ObjectError::from(&failure)), Vec::new()),
    };
    let name = ObjectName {
        kind,
        database: name.database.clone(),
        table: name.table.clone(),
        part: String::new(),
    };
    Ok((SourceObject { name, definition }, notes))
}
