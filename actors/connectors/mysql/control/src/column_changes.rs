//! Plans the DDL that replicates added, dropped and widened columns of a source outside the MySQL family.

use std::collections::BTreeMap;

use mysql_async::prelude::Queryable as _;
use oms_connector::{ColumnChange, ColumnChangeKind, ColumnPlan};
use oms_core::{Failure, ObjectKind, TableName, codes};
use oms_mysql::{
    catalog::{TableOutline, outline},
    connection::{Side, failure},
};
use oms_plan::options::schema::convert_options;
use oms_proto::{meta::SelectedObject, v1::ProjectSpec};
use oms_schema::{
    DefaultValue, DestinationTraits, PlannedObject, UNFINISHED_COLUMN, add_column, modify_column,
};
use oms_sql::quote_identifier;

use crate::{ForeignSource, MysqlFamilyDestination, server::ServerSession, traits::destination_traits};

/// The changes of a source table's columns since the project began.
#[derive(Clone, Debug, Default)]
pub struct ColumnHistory {
    /// The added columns, each with what the rows got that were there; `None`: no literal of MySQL says it.
    pub added: Vec<(String, Option<DefaultValue>)>,
    /// The dropped columns, each with its number for [`ColumnChange::number`].
    pub dropped: Vec<(String, u64)>,
    /// The widened columns, likewise.
    pub widened: Vec<(String, u64)>,
}

impl MysqlFamilyDestination {
    /// Implements [`oms_connector::ColumnChanges::plan`] for these tables.
    ///
    /// # Errors
    /// Those of that method, and of both connections.
    pub async fn column_plan(
        &self,
        source: &dyn ForeignSource,
        (spec, selection): (&ProjectSpec, &[SelectedObject]),
        tables: &BTreeMap<TableName, ColumnHistory>,
    ) -> Result<ColumnPlan, Failure> {
        let (plan, _) = self.plan(source, spec, selection).await?;
        let mut server = ServerSession::open(&self.0, Side::Destination).await?;
        let traits = destination_traits(&mut server.conn, &server.info).await?;
        let options = convert_options(spec, selection);
        let mut changes = Vec::new();
        for object in plan
            .objects
            .iter()
            .filter(|o| o.record.source.kind == ObjectKind::Table)
        {
            let name = TableName::new(&object.record.source.database, &object.record.source.table);
            let Some(history) = tables.get(&name) else {
                continue;
            };
            let table = TableName::new(&object.record.name.database, &object.record.name.table);
            // A table that is missing is reported when its rows are to be applied.
            let Some(present) = outline(&mut server.conn, Side::Destination, &table).await? else {
                continue;
            };
            let choice = options.choice(&name).cloned().unwrap_or_default();
            let change = |column: &str| ColumnChange {
                source: name.clone(),
                table: table.clone(),
                column: choice.name(column).to_owned(),
                kind: ColumnChangeKind::Add,
                number: None,
                statements: Vec::new(),
                losses: Vec::new(),
            };
            // The later ones first: a generated column goes before those that it reads.
            for (column, number) in history
                .dropped
                .iter()
                .rev()
                .filter(|(column, _)| choice.takes(column))
            {
                let mut change = ColumnChange {
                    kind: ColumnChangeKind::Drop,
                    number: Some(*number),
                    ..change(column)
                };
                change.statements = plan_drop_column(&mut server, &change, &present).await?;
                changes.push(change);
            }
            let query = "SELECT column_name FROM information_schema.columns WHERE table_schema = ? AND table_name = ? AND column_comment = ?";
            let unfinished = names(&mut server, query, &table, UNFINISHED_COLUMN).await?;
            for (column, existing) in history.added.iter().filter(|(column, _)| choice.takes(column)) {
                let change = change(column);
                let is_begun = contains(&unfinished, &change.column);
                if is_begun || !contains(&present.columns, &change.column) {
                    let mut change = plan_add_column(change, object, existing.as_ref(), &traits)
                        .map_err(|f| f.of_table(&name))?;
                    change
                        .statements
                        .drain(..usize::from(is_begun).min(change.statements.len()));
                    changes.push(change);
                }
            }
            for (column, number) in history.widened.iter().filter(|(column, _)| choice.takes(column)) {
                let change = ColumnChange {
                    kind: ColumnChangeKind::Widen,
                    number: Some(*number),
                    ..change(column)
                };
                changes.push(
                    plan_widen_column(&mut server, change, object, &traits)
                        .await
                        .map_err(|f| f.of_table(&name))?,
                );
            }
        }
        Ok(ColumnPlan {
            settings: traits.session_statements(),
            changes,
        })
    }
}

fn contains(columns: &[String], name: &str) -> bool {
    columns
        .iter()
        .any(|column| column.to_lowercase() == name.to_lowercase())
}

async fn names(
    server: &mut ServerSession,
    query: &str,
    table: &TableName,
    value: &str,
) -> Result<Vec<String>, Failure> {
    let found = server
        .conn
        .exec(query, (&table.database, &table.table, value))
        .await;
    found.map_err(|e| failure(e, Side::Destination).context(table))
}

fn plan_add_column(
    mut change: ColumnChange,
    table: &PlannedObject,
    existing: Option<&DefaultValue>,
    traits: &DestinationTraits,
) -> Result<ColumnChange, Failure> {
    let label = format!("column {}", quote_identifier(&change.column));
    let notes = table
        .record
        .notes
        .iter()
        .filter(|note| note.lossy && note.object == label);
    change.losses = notes.map(|note| note.what.clone()).collect();
    let refused = |why: &str| {
        Failure::new(
            codes::dst::COLUMN_MISSING,
            format!(
                "{} has no {label}, and omsnode cannot add it: {why}",
                change.table
            ),
        )
    };
    let definition = table
        .definition
        .as_ref()
        .ok_or_else(|| refused("the table's definition cannot be converted"))?;
    // Projects from before feature level 8 leave out a generated column that cannot be translated.
    let Some(mut column) = definition.column(&change.column).cloned() else {
        return Ok(change);
    };
    // The destination computes its generated columns.
    let null = DefaultValue::Null;
    let existing = existing.or(column.generated.is_some().then_some(&null));
    let existing = existing.ok_or_else(|| refused("the value of its existing rows cannot be translated"))?;
    if *existing == DefaultValue::Null && !column.nullable && column.generated.is_none() {
        // The updates that fill it are still to come.
        column.nullable = true;
        change.losses.push("NOT NULL".to_owned());
    }
    change.statements = add_column(&change.table, &column, existing, traits);
    Ok(change)
}

async fn plan_widen_column(
    server: &mut ServerSession,
    mut change: ColumnChange,
    table: &PlannedObject,
    traits: &DestinationTraits,
) -> Result<ColumnChange, Failure> {
    let definition = table.definition.as_ref().ok_or_else(|| {
        let message = format!(
            "{} cannot be widened: its definition cannot be converted",
            change.table
        );
        Failure::new(codes::dst::COLUMN_MISSING, message)
    })?;
    if let Some(mut column) = definition.column(&change.column).cloned() {
        // The source may have got NOT NULL after changes that are still to come.
        let query = "SELECT column_name FROM information_schema.columns WHERE table_schema = ? AND table_name = ? AND is_nullable = ?";
        column.nullable |= contains(&names(server, query, &change.table, "YES").await?, &change.column);
        change.statements = vec![modify_column(&change.table, &column, traits)];
    }
    Ok(change)
}

/// Drops its keys and constraints with it: MySQL would keep a unique key over the other columns, which then refuses rows.
async fn plan_drop_column(
    server: &mut ServerSession,
    change: &ColumnChange,
    present: &TableOutline,
) -> Result<Vec<String>, Failure> {
    let ColumnChange { table, column, .. } = change;
    if !contains(&present.columns, column) {
        return Ok(Vec::new());
    }
    let query = "SELECT constraint_name FROM information_schema.key_column_usage \
                 WHERE table_schema = ? AND table_name = ? AND column_name = ? AND referenced_table_name IS NOT NULL";
    let foreign_keys = names(server, query, table, column).await?;
    let quoted = quote_identifier(column);
    // MariaDB names the check in a column's definition after the column, and drops it only with that.
    let checks = present
        .checks
        .iter()
        .filter(|(name, condition)| name != column && condition.contains(&quoted));
    let check = if server.is_mariadb() {
        "CONSTRAINT"
    } else {
        "CHECK"
    };
    let indexes = present
        .indexes
        .iter()
        .filter(|index| contains(&index.columns, column));
    let parts = foreign_keys
        .iter()
        .map(|name| ("FOREIGN KEY", name))
        .chain(checks.map(|(name, _)| (check, name)))
        .chain(indexes.map(|index| ("INDEX", &index.name)))
        .chain([("COLUMN", column)]);
    Ok(parts
        .map(|(kind, name)| format!("ALTER TABLE {table} DROP {kind} {}", quote_identifier(name)))
        .collect())
}
