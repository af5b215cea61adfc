//! Creates shadow tables at the destination and swaps them in.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_connector::{KeptForeignKey, RebuiltTable, Route, TableRebuilder};
use oms_core::{DdlExecutor, ErrorCode, Failure, TableName, TableNameMapping, codes};
use oms_mysql_family::connection::{Endpoint, Side};
use oms_plan::{label, losses, qualified_name, selected_table, spec_of, table_name};
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{ObjectKind, ObjectState, SchemaObject},
};
use oms_schema::{Flavor, TableDefinition, TablePart};
use oms_sql::quote_identifier;

use crate::{
    ddl::outline::outline,
    rehearsal::suspected_constructs,
    server::ServerSession,
    traits::{destination_traits, dialect},
};

/// Rebuilds tables of a MySQL-family destination by the route's schema plan.
pub(crate) struct MysqlTableRebuilder {
    pub(crate) destination: Endpoint,
    pub(crate) route: Arc<dyn Route>,
}

fn source_of(object: &SchemaObject) -> TableName {
    TableName::new(&object.database, &object.table)
}

/// The selected tables. All are planned together, because names and types of one may depend on another.
fn tables_of(project: &ProjectRecord) -> Vec<SelectedObject> {
    let tables = project.selection.iter().filter(|o| !o.view && !o.gone);
    tables.cloned().collect()
}

/// Why an object of the plan cannot be created.
fn refusal(object: &SchemaObject) -> Option<Failure> {
    use ObjectState as S;
    let error = object.error.as_ref();
    let error = error.filter(|_| matches!(object.state(), S::NotObtained | S::NotSupported))?;
    let code = ErrorCode::find(&error.code).unwrap_or(codes::schema::OBJECT_FAILED);
    Some(Failure::new(
        code,
        format!("{}: {}", label(object), error.message),
    ))
}

async fn create(object: &SchemaObject, session: &mut dyn DdlExecutor) -> Result<(), Failure> {
    let creating = async {
        refusal(object).map_or(Ok(()), Err)?;
        for statement in &object.statements {
            session
                .execute(statement)
                .await
                .map_err(|f| f.context(label(object)))?;
        }
        Ok(())
    };
    creating
        .await
        .map_err(|f: Failure| f.of_table(&source_of(object)))
}

/// Adds a way out to the refusal of a table with constructs that the destination may lack, and that no rehearsal has recorded.
fn with_suspected_constructs(failure: Failure, table: &SchemaObject, flavor: Flavor) -> Failure {
    let statement = table.statements.first().map_or("", String::as_str);
    let suspected = suspected_constructs(statement, flavor, &failure);
    if suspected.is_empty() {
        return failure;
    }

    let message = format!(
        "{}. The table has what some releases lack: {}. Create or alter it at the destination without that, and run `omsnode \
         project recopy` for it",
        failure.detail(),
        suspected.join(", ")
    );
    Failure::new(failure.code(), message)
        .with_fields_of(&failure)
        .of_table(&source_of(table))
}

/// A warning for a statement that the destination refuses.
async fn attempt(statement: &str, session: &mut dyn DdlExecutor) -> Result<Option<String>, Failure> {
    match session.execute(statement).await {
        Ok(()) => Ok(None),
        Err(failure) if failure.is_transient() || failure.is_fenced() => Err(failure),
        Err(failure) => Ok(Some(format!("a foreign key is missing: {statement}: {failure}"))),
    }
}

impl MysqlTableRebuilder {
    async fn server(&self) -> Result<ServerSession, Failure> {
        ServerSession::open(&self.destination, Side::Destination).await
    }

    async fn plan(
        &self,
        project: &ProjectRecord,
        selection: &[SelectedObject],
    ) -> Result<Vec<SchemaObject>, Failure> {
        let mut spec = spec_of(project);
        spec.schema.get_or_insert_default().postpone_indexes = false;
        Ok(self.route.plan_schema(&spec, selection).await?.objects)
    }

    /// The destination's foreign keys on and to these tables: table, name and referenced table.
    async fn touching_keys(
        server: &mut ServerSession,
        tables: &BTreeSet<TableName>,
    ) -> Result<Vec<(TableName, String, TableName)>, Failure> {
        let databases = crate::user_databases(&mut server.catalog()).await?;
        let mut found = Vec::new();
        for database in databases {
            for key in server.catalog().foreign_keys(&database).await? {
                let (child, parent) = (server.folded(&key.table), server.folded(&key.referenced));
                if tables.contains(&child) || tables.contains(&parent) {
                    found.push((child, key.name, parent));
                }
            }
        }
        Ok(found)
    }

    /// A foreign key that the account cannot see has followed the table to this name. Only the server's own check finds it.
    async fn drop_retired(retired: &TableName, session: &mut dyn DdlExecutor) -> Result<(), Failure> {
        session.execute("SET foreign_key_checks = 1").await?;
        let dropped = session.execute(&format!("DROP TABLE {retired}")).await;
        session.execute("SET foreign_key_checks = 0").await?;
        dropped.map_err(|failure| {
            failure.context(format!("dropping the replaced table {retired}; point any foreign key that still refers to it at the new table"))
        })
    }

    async fn refuse_triggers(server: &mut ServerSession, tables: &[RebuiltTable]) -> Result<(), Failure> {
        let databases: BTreeSet<&String> = tables.iter().map(|t| &t.names.destination.database).collect();
        for database in databases {
            for trigger in server.catalog().triggers(database).await? {
                let is_its =
                    |t: &&RebuiltTable| server.folded(&t.names.destination) == server.folded(&trigger.table);
                if let Some(table) = tables.iter().filter(|t| !t.is_dropped).find(is_its) {
                    let message = format!(
                        "replacing {} would drop its trigger {}; drop that first, or alter the table by hand and recopy it",
                        trigger.table,
                        quote_identifier(&trigger.name)
                    );
                    return Err(Failure::new(codes::apply::TABLE_NOT_STREAMING, message)
                        .of_table(&table.names.source));
                }
            }
        }
        Ok(())
    }

    /// Names of checks are unique in a database, except at MariaDB. The old tables are no longer written, so they give theirs up.
    async fn free_check_names(
        server: &mut ServerSession,
        tables: &[RebuiltTable],
        planned: &[&SchemaObject],
        session: &mut dyn DdlExecutor,
    ) -> Result<Vec<String>, Failure> {
        let mut warnings = Vec::new();
        if server.is_mariadb() {
            return Ok(warnings);
        }
        for old in tables.iter().map(|table| &table.names.destination) {
            for check in outline(&mut server.conn, old).await?.unwrap_or_default().checks {
                let name = quote_identifier(&check.name.unwrap_or_default());
                let clause = format!("CONSTRAINT {name} CHECK");
                if planned
                    .iter()
                    .flat_map(|o| &o.statements)
                    .any(|sql| sql.contains(&clause))
                {
                    session
                        .execute(&format!("ALTER TABLE {old} DROP CHECK {name}"))
                        .await?;
                    warnings.push(format!("{old} lacks its check {name} until it is replaced"));
                }
            }
        }
        Ok(warnings)
    }

    /// Creates the source's foreign keys on and to the tables, unless they are there, skipped, or wait for the switchover.
    async fn add_source_keys(
        &self,
        project: &ProjectRecord,
        tables: &[&RebuiltTable],
        session: &mut dyn DdlExecutor,
    ) -> Result<Vec<String>, Failure> {
        let is_skipped = |key: &SchemaObject| {
            project.objects.iter().any(|o| {
                (o.kind, &o.database, &o.table, &o.part) == (key.kind, &key.database, &key.table, &key.part)
                    && matches!(o.state(), ObjectState::Skipped | ObjectState::Removed)
            })
        };
        let touches = |key: &SchemaObject| {
            tables.iter().any(|table| {
                let parent = format!("{} (", quote_identifier(&table.names.destination.table)).to_lowercase();
                // The plan may list the keys under another of the merged tables.
                table.names.destination == TableName::new(&key.destination_database, &key.destination_table)
                    || table.names.source == source_of(key)
                    || key.source_definition.to_lowercase().contains(&parent)
            })
        };
        let mut warnings = Vec::new();
        for key in self.plan(project, &tables_of(project)).await? {
            if key.kind() != ObjectKind::ForeignKey || key.at_switchover || !touches(&key) || is_skipped(&key)
            {
                continue;
            }
            warnings.extend(refusal(&key).map(|failure| format!("a foreign key is missing: {failure}")));
            for statement in key
                .statements
                .iter()
                .filter(|_| key.state() == ObjectState::Ready)
            {
                warnings.extend(attempt(statement, session).await?);
            }
        }
        Ok(warnings)
    }
}

#[async_trait]
impl TableRebuilder for MysqlTableRebuilder {
    async fn settings(&self) -> Result<Vec<&'static str>, Failure> {
        let mut server = self.server().await?;
        Ok(destination_traits(&mut server.conn, &server.info)
            .await?
            .session_statements())
    }

    async fn create_shadows(
        &self,
        project: &ProjectRecord,
        tables: &[RebuiltTable],
        session: &mut dyn DdlExecutor,
    ) -> Result<Vec<String>, Failure> {
        let mut server = self.server().await?;
        Self::refuse_triggers(&mut server, tables).await?;
        self.drop_shadows(tables, session).await?;
        let created = || tables.iter().filter(|table| !table.is_dropped);
        let mut selection = tables_of(project);
        for object in &mut selection {
            let source = object.source.as_ref().map(table_name);
            if let Some(table) = created().find(|table| Some(&table.names.source) == source.as_ref()) {
                object.destination = Some(qualified_name(&table.shadow()));
            }
        }
        let plan = self.plan(project, &selection).await?;
        let mut planned = Vec::new();
        for table in created() {
            let is_its =
                |o: &&SchemaObject| o.kind() == ObjectKind::Table && source_of(o) == table.names.source;
            let unlisted = || {
                Failure::new(
                    codes::dst::TRANSIENT,
                    format!("{} is not listed yet", table.names.source),
                )
            };
            let object = plan.iter().find(is_its).ok_or_else(unlisted)?;
            refusal(object).map_or(Ok(()), |failure| Err(failure.of_table(&table.names.source)))?;
            planned.push(object);
        }
        let existing = server.catalog().databases().await?;
        for database in plan.iter().filter(|o| o.kind() == ObjectKind::Database) {
            let name = &database.destination_database;
            if planned.iter().any(|o| o.destination_database == *name)
                && existing.iter().all(|d| d.name != *name)
            {
                for statement in &database.statements {
                    session.execute(statement).await?;
                }
            }
        }
        let mut warnings = Self::free_check_names(&mut server, tables, &planned, session).await?;
        for object in planned {
            let created = create(object, session).await;
            created
                .map_err(|failure| with_suspected_constructs(failure, object, dialect(server.info.flavor)))?;
            for index in &plan {
                if index.kind() == ObjectKind::Index
                    && index.state() == ObjectState::Ready
                    && !index.at_switchover
                    && source_of(index) == source_of(object)
                {
                    create(index, session).await?;
                }
            }
            let lost: Vec<String> = losses(object)
                .map(|c| format!("{}: {}", c.part, c.what))
                .collect();
            if !lost.is_empty() {
                warnings.push(format!(
                    "{} differs from the source's: {}",
                    label(object),
                    lost.join("; ")
                ));
            }
        }
        Ok(warnings)
    }

    async fn merge_problem(
        &self,
        project: &ProjectRecord,
        tables: &[TableNameMapping],
    ) -> Result<Option<String>, Failure> {
        let selection: Vec<SelectedObject> = tables.iter().map(selected_table).collect();
        let plan = self.plan(project, &selection).await?;
        let mut members = plan
            .iter()
            .filter(|o| o.kind() == ObjectKind::Table)
            .filter_map(|o| Some((source_of(o), TableDefinition::parse(o.statements.first()?).ok()?)));
        let Some((_, first)) = members.next() else {
            return Ok(None);
        };
        Ok(members.find_map(|(name, other)| {
            let how = oms_schema::differences(&other, &first)
                .into_iter()
                .find(|d| d.part < TablePart::Default || d.part == TablePart::Unique)?;
            Some(format!("the first differs from {name}: {how}"))
        }))
    }

    async fn drop_shadows(
        &self,
        tables: &[RebuiltTable],
        session: &mut dyn DdlExecutor,
    ) -> Result<(), Failure> {
        let mut server = self.server().await?;
        for shadow in tables.iter().map(RebuiltTable::shadow) {
            if outline(&mut server.conn, &shadow).await?.is_some() {
                session.execute(&format!("DROP TABLE {shadow}")).await?;
            }
        }
        Ok(())
    }

    async fn referring_keys(&self, tables: &[RebuiltTable]) -> Result<Vec<KeptForeignKey>, Failure> {
        let mut server = self.server().await?;
        Self::refuse_triggers(&mut server, tables).await?;
        let names = |keeps: fn(&&RebuiltTable) -> bool| -> BTreeSet<TableName> {
            let kept = tables.iter().filter(keeps);
            kept.map(|table| server.folded(&table.names.destination))
                .collect()
        };
        let (all, replaced) = (names(|_| true), names(|table| !table.is_dropped));
        let mut kept = Vec::new();
        for (table, name, parent) in Self::touching_keys(&mut server, &all).await? {
            if all.contains(&table) || !replaced.contains(&parent) {
                continue;
            }
            let text = server.catalog().create_table(&table).await?;
            let definition = TableDefinition::parse(&text).map_err(|error| {
                Failure::new(error.code(), format!("{table} at the destination: {error}"))
            })?;
            for mut key in definition.foreign_keys.into_iter().filter(|key| key.name == name) {
                key.database = Some(parent.database.clone());
                kept.push(KeptForeignKey {
                    statement: format!("ALTER TABLE {table} ADD {key}"),
                    table: table.clone(),
                    name: key.name,
                });
            }
        }
        Ok(kept)
    }

    async fn swap(
        &self,
        project: &ProjectRecord,
        tables: &[RebuiltTable],
        kept: &[KeptForeignKey],
        session: &mut dyn DdlExecutor,
    ) -> Result<Vec<String>, Failure> {
        let mut server = self.server().await?;
        let (mut leaving, mut renames, mut arrivals) = (BTreeSet::new(), Vec::new(), Vec::new());
        let replaced: Vec<&RebuiltTable> = tables.iter().filter(|table| !table.is_dropped).collect();
        let staying: BTreeSet<TableName> = replaced
            .iter()
            .map(|t| server.folded(&t.names.destination))
            .collect();
        for table in tables {
            let name = &table.names.destination;
            let leaves = match table.is_dropped {
                // Where case is folded, a renamed table may have the name of a dropped one.
                true => !staying.contains(&server.folded(name)),
                false => outline(&mut server.conn, &table.shadow()).await?.is_some(),
            };
            if leaves && outline(&mut server.conn, name).await?.is_some() {
                leaving.insert(server.folded(name));
                renames.push(format!("{name} TO {}", table.retired()));
            }
            arrivals.extend((leaves && !table.is_dropped).then(|| format!("{} TO {name}", table.shadow())));
        }
        renames.append(&mut arrivals);
        // Foreign keys would follow the old tables to their new names.
        for (table, name, _) in Self::touching_keys(&mut server, &leaving).await? {
            let name = quote_identifier(&name);
            session
                .execute(&format!("ALTER TABLE {table} DROP FOREIGN KEY {name}"))
                .await?;
        }
        if !renames.is_empty() {
            session
                .execute(&format!("RENAME TABLE {}", renames.join(", ")))
                .await?;
        }
        for retired in tables.iter().map(RebuiltTable::retired) {
            if outline(&mut server.conn, &retired).await?.is_some() {
                Self::drop_retired(&retired, session).await?;
            }
        }
        let mut warnings = Vec::new();
        for key in kept {
            let child = outline(&mut server.conn, &key.table).await?;
            if child.is_some_and(|child| child.foreign_keys.iter().all(|other| other.name != key.name)) {
                warnings.extend(attempt(&key.statement, session).await?);
            }
        }
        warnings.extend(self.add_source_keys(project, &replaced, session).await?);
        Ok(warnings)
    }

    async fn replace_views(
        &self,
        project: &ProjectRecord,
        views: &[RebuiltTable],
        session: &mut dyn DdlExecutor,
    ) -> Result<Vec<String>, Failure> {
        let mut warnings = Vec::new();
        let view_of = |name: &TableName| views.iter().find(|view| view.names.source == *name);
        let mut selection = project.selection.clone();
        selection.retain(|o| {
            !o.gone
                && o.source
                    .as_ref()
                    .is_some_and(|name| view_of(&table_name(name)).is_none())
        });
        selection.extend(views.iter().map(|view| SelectedObject {
            view: true,
            ..selected_table(&view.names)
        }));
        for object in self.plan(project, &selection).await? {
            let Some(view) = view_of(&source_of(&object)).filter(|_| object.kind() == ObjectKind::View)
            else {
                continue;
            };
            if object.state() == ObjectState::Skipped {
                warnings.push(format!(
                    "{} cannot be translated; create it at the destination by hand",
                    label(&object)
                ));
                continue;
            }
            let refused = refusal(&object);
            let is_gone = view.is_dropped
                && refused
                    .as_ref()
                    .is_some_and(|f| f.code() == codes::src::TABLE_MISSING);
            if refused.is_none() || is_gone {
                let dropping = format!("DROP VIEW IF EXISTS {}", view.names.destination);
                session
                    .execute(&dropping)
                    .await
                    .map_err(|f| f.of_table(&view.names.source))?;
            }
            if !is_gone {
                create(&object, session).await?;
            }
        }
        Ok(warnings)
    }
}
