//! Translates PostgreSQL schemas to MySQL DDL, with a conversion note for every difference.

mod column;
pub(crate) mod column_changes;
mod column_types;
mod constraints;
mod expression;
mod index;
mod listed;
mod notes;
mod table;
mod tokens;
mod unique;
mod value_lengths;
pub(crate) mod value_policy;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use oms_core::{Failure, ObjectKind, ObjectName, ObjectType, TableName, codes};
use oms_mysql_family_control::ForeignSource;
use oms_plan::table_name;
use oms_proto::{meta::SelectedObject, v1::SchemaObject};
use oms_schema::{
    ConversionNote, ConvertOptions, DestinationTraits, Flavor, ObjectError, PlannedObject, SourceObject,
};

use self::column_types::ColumnTypes;
pub(crate) use self::{column::in_older_rows, listed::triggers};
use crate::{
    catalog::{self, Constraint, Relation, Table},
    database::PostgresDatabase,
    types::{CHARSET, COLLATION},
};

/// The selected tables together: foreign keys make the types of one depend on another.
struct SelectedTables<'a> {
    tables: BTreeMap<u32, Table>,
    views: BTreeMap<u32, Relation>,
    constraints: Vec<Constraint>,
    destination: &'a DestinationTraits,
    options: &'a ConvertOptions,
}

impl SelectedTables<'_> {
    fn constraints_of(&self, owner: u32) -> impl Iterator<Item = &Constraint> {
        self.constraints
            .iter()
            .filter(move |constraint| constraint.owner == owner)
    }
}

fn object(kind: ObjectKind, name: &TableName, definition: Result<String, ObjectError>) -> SourceObject {
    SourceObject {
        name: ObjectName {
            kind,
            database: name.database.clone(),
            table: name.table.clone(),
            part: String::new(),
        },
        definition,
    }
}

#[async_trait]
impl ForeignSource for PostgresDatabase {
    fn api_object(&self, planned: &PlannedObject) -> SchemaObject {
        listed::api_object(planned)
    }

    async fn definitions(
        &self,
        selection: &[SelectedObject],
        destination: &DestinationTraits,
        options: &ConvertOptions,
    ) -> Result<Vec<(SourceObject, Vec<ConversionNote>)>, Failure> {
        let session = self.session().await?;
        let wanted: Vec<(TableName, bool)> = selection
            .iter()
            .filter_map(|o| Some((table_name(o.source.as_ref()?), o.view)))
            .collect();
        let names: Vec<TableName> = wanted.iter().map(|(name, _)| name.clone()).collect();
        let relations = catalog::relations_by_name(&session, &names).await?;
        let tables = catalog::load_relations(
            &session,
            relations.values().filter(|r| r.is_table()).cloned().collect(),
        )
        .await?;
        let tables = session.values.convert(tables)?;
        let oids: Vec<u32> = tables.iter().map(|table| table.relation.oid).collect();
        let domains: Vec<u32> = tables
            .iter()
            .flat_map(|table| &table.columns)
            .flat_map(|column| column.ty.domains.clone())
            .collect();
        let selected = SelectedTables {
            constraints: catalog::constraints(&session, &oids, &domains).await?,
            tables: oids.into_iter().zip(tables).collect(),
            views: relations
                .values()
                .filter(|r| r.kind == catalog::RelationKind::View)
                .map(|r| (r.oid, r.clone()))
                .collect(),
            destination,
            options,
        };
        let types = ColumnTypes::choose(&selected);
        let all: Vec<u32> = relations.values().map(|relation| relation.oid).collect();
        let behaviours = catalog::behaviours(&session, &all).await?;
        let mut objects = Vec::new();
        for schema in names.iter().map(|name| &name.database).collect::<BTreeSet<_>>() {
            let name = oms_sql::quote_identifier(schema);
            let database =
                format!("CREATE DATABASE {name} DEFAULT CHARACTER SET {CHARSET} COLLATE {COLLATION}");
            objects.push((
                object(ObjectKind::Database, &TableName::new(schema, ""), Ok(database)),
                Vec::new(),
            ));
        }
        for (name, is_view) in &wanted {
            let relation: Option<&Relation> = relations.get(name);
            let (definition, notes) = match (relation, relation.and_then(|r| selected.tables.get(&r.oid))) {
                (_, Some(table)) => {
                    let (definition, notes) = table::translate(&selected, &types, table);
                    (Ok(definition.to_sql(name, Flavor::MySql)), notes)
                }
                (Some(view), None) if *is_view => view::translate(&session, &selected, view).await?,
                _ => (
                    Err(ObjectError::new(codes::src::TABLE_MISSING, name.to_string())),
                    Vec::new(),
                ),
            };
            let mut notes = notes::ConversionNotes(notes);
            for behaviour in behaviours
                .iter()
                .filter(|b| relation.is_some_and(|r| r.oid == b.relation))
            {
                // The translation of the index has decided about NULLS NOT DISTINCT.
                if behaviour.kind != "nulls" || !options.keeps_behaviour {
                    notes.lost_behaviour(behaviour);
                }
            }
            objects.push((
                object(
                    if *is_view {
                        ObjectKind::View
                    } else {
                        ObjectKind::Table
                    },
                    name,
                    definition,
                ),
                notes.0,
            ));
        }
        Ok(objects)
    }

    async fn longest_values(&self, tables: &[TableName]) -> Result<BTreeMap<TableName, u64>, Failure> {
        if tables.is_empty() {
            return Ok(BTreeMap::new());
        }
        value_lengths::longest_values(self.session().await?, tables).await
    }

    fn logged_generated(&self) -> Vec<oms_core::GeneratedKind> {
        // Capture adds what the server does not log.
        vec![oms_core::GeneratedKind::Stored]
    }

    fn has_own_case_rules(&self) -> bool {
        true
    }

    fn logs_ddl(&self) -> bool {
        false
    }

    async fn databases(&self) -> Result<Vec<String>, Failure> {
        crate::capture::slot::user_schemas(&self.session().await?).await
    }

    async fn views(&self, database: &str) -> Result<BTreeSet<TableName>, Failure> {
        let objects = catalog::objects(&self.session().await?, &[database.to_owned()]).await?;
        let objects = objects.into_values().flatten();
        Ok(objects
            .filter(|o| o.object_type == ObjectType::View)
            .map(|o| o.name)
            .collect())
    }

    async fn tables(&self, database: &str) -> Result<BTreeSet<TableName>, Failure> {
        let objects = catalog::objects(&self.session().await?, &[database.to_owned()]).await?;
        Ok(objects
            .into_values()
            .flatten()
            .filter(|o| o.object_type == ObjectType::Table)
            .map(|o| o.name)
            .collect())
    }
}
