//! Compares the set of tables and their definitions, for verification.

mod alterations;
pub(crate) mod baseline;
mod definition;
mod members;
mod source;

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use oms_connector::{AlteredTables, SchemaCheck, SchemaFindings, TableAlteration};
use oms_core::{Failure, ObjectKind, TableName, TableNameMapping, TableSchema};
use oms_mysql_family::{
    catalog::ObjectType,
    connection::{Endpoint, Side},
};
use oms_plan::{NewTables, mappings, options::schema::convert_options, spec_of, steps_include, table_name};
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{self, ObjectState, StepKind},
};
use oms_schema::TableDefinition;

use crate::server::ServerSession;
pub(crate) use source::{OpenSource, SchemaSource};

/// The schema check of one project.
pub(crate) struct ProjectSchemaCheck {
    source: SchemaSource,
    destination: Endpoint,
    spec: v1::ProjectSpec,
    /// The tables whose definitions of now are converted, as schema migration would.
    selection: Vec<SelectedObject>,
    /// The tables whose rows are compared.
    tables: Vec<TableNameMapping>,
    /// Tables that the project lists, also those that the user removed.
    listed: BTreeSet<TableName>,
    /// Tables that the user defined at the destination; `None`: all.
    by_user: Option<BTreeSet<TableName>>,
    /// The user skipped or replaced DDL, after which the sides differ by the user's decision.
    ddl_decided: bool,
}

impl ProjectSchemaCheck {
    pub(crate) fn new(source: SchemaSource, destination: &Endpoint, project: &ProjectRecord) -> Self {
        let present = || project.selection.iter().filter(|o| !o.gone);
        let decided = project
            .objects
            .iter()
            .filter(|o| o.kind() == v1::ObjectKind::Table && (o.edited || o.state() == ObjectState::Skipped));
        let decided = decided.map(|o| TableName::new(&o.database, &o.table));
        Self {
            source,
            destination: destination.clone(),
            spec: spec_of(project),
            selection: present().filter(|o| !o.view).cloned().collect(),
            tables: mappings(project),
            listed: present()
                .filter_map(|o| o.source.as_ref().map(table_name))
                .collect(),
            by_user: steps_include(project, StepKind::StructTransfer).then(|| decided.collect()),
            ddl_decided: !project.ddl_decisions.is_empty(),
        }
    }

    /// Finds the tables that the selection covers by now and the project does not list.
    async fn new_tables(
        &self,
        source: &mut OpenSource<'_>,
        destination: &mut ServerSession,
        found: &mut SchemaFindings,
    ) -> Result<(), Failure> {
        let selection = NewTables::of(&self.spec)?;
        let listed: BTreeSet<TableName> = self.listed.iter().map(|name| source.folded(name)).collect();
        let taken: BTreeSet<TableName> = self
            .tables
            .iter()
            .map(|m| destination.folded(&m.destination))
            .collect();
        let mut there: BTreeMap<String, BTreeSet<TableName>> = BTreeMap::new();
        let present = match selection.has_database_patterns() {
            true => source.databases().await?,
            false => Vec::new(),
        };
        for database in selection.databases(&present).into_keys() {
            let tables = source.tables(&database).await?;
            for table in tables.iter().filter(|t| !listed.contains(&source.folded(t))) {
                let name = TableName::new(&database, &table.table);
                let Some(to) = selection.destination(&name) else {
                    continue;
                };
                if !there.contains_key(&to.database) {
                    let names = tables_of(destination, &to.database).await?;
                    there.insert(
                        to.database.clone(),
                        names.iter().map(|n| destination.folded(n)).collect(),
                    );
                }
                let folded = destination.folded(&to);
                // A table of the project that has this name holds other rows.
                let arrived =
                    !taken.contains(&folded) && there.get(&to.database).is_some_and(|t| t.contains(&folded));
                let mapping = TableNameMapping {
                    source: name,
                    destination: to,
                };
                match (arrived, self.ddl_decided) {
                    (true, false) => found.unlisted.push(mapping),
                    (false, false) => found.missing.push(mapping),
                    (_, true) => found
                        .remarks
                        .push(format!("{} is not part of the project", mapping.source)),
                }
            }
        }
        Ok(())
    }

    /// Compares the destination's tables with what the source's convert to.
    async fn definitions(
        &self,
        source: &mut OpenSource<'_>,
        destination: &mut ServerSession,
        found: &mut SchemaFindings,
    ) -> Result<(), Failure> {
        let (plan, present) = self
            .source
            .plan(&self.destination, &self.spec, &self.selection)
            .await?;
        // Not needed: a converted definition names its collations.
        let collation = |charset: &str| format!("{charset}_general_ci");
        // A table that is missing is reported when its rows are to be compared.
        let compared: Vec<(&TableNameMapping, &TableSchema)> = self
            .tables
            .iter()
            .filter_map(|m| Some((m, present.get(&destination.folded(&m.destination))?)))
            .collect();
        let names: Vec<TableName> = compared.iter().map(|(_, table)| table.name.clone()).collect();
        let printed = destination.definitions(&names).await?;
        let planned = plan
            .objects
            .iter()
            .filter(|o| o.record.source.kind == ObjectKind::Table);
        let planned: BTreeMap<TableName, _> = planned
            .map(|o| {
                (
                    TableName::new(&o.record.source.database, &o.record.source.table),
                    o,
                )
            })
            .collect();
        let choices = convert_options(&self.spec, &self.selection).columns;
        for (mapping, existing) in compared {
            let name = &mapping.source;
            let wanted = planned.get(name).and_then(|object| {
                let wanted: &TableDefinition = object.definition.as_ref()?;
                Some((wanted, wanted.to_schema(existing.name.clone(), &collation).ok()?))
            });
            let Some((wanted, schema)) = wanted else {
                found.remarks.push(format!(
                    "the definition of {name} could not be converted, and was not compared"
                ));
                continue;
            };
            let printed = printed.parse(&existing.name).and_then(|read| {
                read.map_err(|why| {
                    found
                        .remarks
                        .push(format!("the defaults of {name} were not compared: {why}"))
                })
                .ok()
            });
            let printed = printed.map(|table| table.explicit(&existing.name.database, &collation));
            let mut differences = definition::compare(
                &wanted.explicit(&existing.name.database, &collation),
                &schema,
                existing,
                printed.as_ref(),
            );
            // DDL replication may have defined a merged table after another of its shards.
            let fits = |shard: &SelectedObject| {
                let wanted = planned
                    .get(&table_name(shard.source.as_ref()?))?
                    .definition
                    .as_ref()?;
                let schema = wanted.to_schema(existing.name.clone(), &collation).ok()?;
                let found = definition::compare(
                    &wanted.explicit(&existing.name.database, &collation),
                    &schema,
                    existing,
                    printed.as_ref(),
                );
                found.harmful.is_empty().then_some(())
            };
            let is_merge_member = |o: &&SelectedObject| {
                o.destination
                    .as_ref()
                    .is_some_and(|to| table_name(to) == mapping.destination)
            };
            let fits_a_merged_table = self.spec.replicates_ddl()
                && !differences.harmful.is_empty()
                && self
                    .selection
                    .iter()
                    .filter(is_merge_member)
                    .find_map(fits)
                    .is_some();
            if fits_a_merged_table
                || self.ddl_decided
                || self.by_user.as_ref().is_none_or(|tables| tables.contains(name))
            {
                differences.harmless.append(&mut differences.harmful);
            }
            let renamed = choices
                .iter()
                .find(|(table, _)| table == name)
                .map(|(_, choice)| choice);
            if let OpenSource::Family(source) = source {
                let labels = members::compare(source, name, &schema, destination, existing, renamed);
                differences.harmful.extend(labels.await?);
            }
            found
                .lacking_partitions
                .extend(differences.lacks_partition.then(|| name.clone()));
            if !differences.harmful.is_empty() {
                found
                    .differing
                    .insert(name.clone(), differences.harmful.join("; "));
            }
            if !differences.harmless.is_empty() {
                found
                    .remarks
                    .push(format!("{}: {}", existing.name, differences.harmless.join("; ")));
            }
        }
        Ok(())
    }
}

#[async_trait]
impl SchemaCheck for ProjectSchemaCheck {
    async fn alterations(&self, tables: &AlteredTables) -> Result<Vec<TableAlteration>, Failure> {
        Box::pin(self.plan_alterations(tables)).await
    }

    async fn compare(&self) -> Result<SchemaFindings, Failure> {
        let mut source = self.source.open().await?;
        let mut destination = ServerSession::open(&self.destination, Side::Destination).await?;
        let mut found = SchemaFindings::default();
        self.new_tables(&mut source, &mut destination, &mut found).await?;
        match Box::pin(self.definitions(&mut source, &mut destination, &mut found)).await {
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => found
                .remarks
                .push(format!("definitions were not compared: {failure}")),
            Ok(()) => {}
        }
        Ok(found)
    }
}

/// Everything in a database that holds rows.
async fn tables_of(server: &mut ServerSession, database: &str) -> Result<BTreeSet<TableName>, Failure> {
    let database = server.folded(&TableName::new(database, "")).database;
    let objects = server.catalog().objects(&database).await?.into_iter();
    let tables = objects.filter(|object| match &object.object_type {
        ObjectType::Table => true,
        ObjectType::View => false,
        ObjectType::Other(kind) => kind == "SYSTEM VERSIONED",
    });
    Ok(tables.map(|object| object.name).collect())
}
