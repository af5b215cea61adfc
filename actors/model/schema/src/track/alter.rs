//! Applies ALTER TABLE to the tracked schema.
//!
//! Servers do not apply clauses from left to right. Everything that is dropped, changed or renamed is looked up in the
//! table as it was before the statement. Then columns are added and moved, in the order of their clauses; the old keys
//! are bound to the resulting columns; and new keys come last.

use oms_core::TableName;

use super::{
    Result, SchemaTracker, TrackedTable,
    column::{self, first_timestamp, fit_prefixes, insert, position_of},
    conditional::effective_clauses,
    create::of_column,
    not_followed, partition, side_effects,
};
use crate::{
    AlterClause, AlterTable, ColumnDefinition, ColumnPosition, ColumnSpec, IndexDefinition, IndexKind,
    StatementContext, TableDefinition, TableElement, TableOption, definition::same_name,
};

impl SchemaTracker {
    pub(super) fn alter_table(&mut self, alter: &AlterTable, context: &StatementContext) -> Result<()> {
        let name = &alter.table;
        if !self.follows(&name.database) {
            return Ok(());
        }
        let Some(mut table) = self.tracked(name).cloned() else {
            if alter.if_exists {
                return Ok(());
            }
            return not_followed(name, "it is altered and was not known");
        };
        let mut clauses = self.with_session_settings(alter, &table, context)?;
        let before = table.definition.clone();
        let charset = self.new_charset(&name.database, &mut table, &clauses);
        side_effects::of_conversion(name, &before, &table.definition, &mut clauses, context)?;
        self.drop_and_rename_keys(name, &mut table, &clauses)?;
        let renamed = self.alter_columns(name, &mut table, &clauses, &charset)?;
        for clause in &clauses {
            if let AlterClause::SetDefault { column, .. } = clause
                && let Some(column) = table
                    .definition
                    .columns
                    .iter_mut()
                    .find(|c| same_name(&c.name, column))
            {
                context.default_as_stored(column);
            }
        }
        side_effects::promote_first_timestamp(&mut table.definition, &clauses, context);
        self.add_keys(name, &mut table, self.new_keys(&clauses), &before.foreign_keys)?;
        fit_prefixes(&mut table.definition, self.rules.flavor);
        for clause in &clauses {
            self.apply_other_clause(name, &mut table, clause)?;
        }
        self.note_alter(alter);
        self.put(name, table);
        self.rename_references(name, &renamed);
        for clause in &clauses {
            if let AlterClause::Rename { to } = clause {
                self.rename_tables(&[(name.clone(), to.clone())], false)?;
            }
        }
        Ok(())
    }

    /// Returns the clauses with the session's settings applied to TIMESTAMP columns and partition bounds.
    fn with_session_settings(
        &self,
        alter: &AlterTable,
        table: &TrackedTable,
        context: &StatementContext,
    ) -> Result<Vec<AlterClause>> {
        let mut clauses = effective_clauses(&alter.clauses, &table.definition);
        let mut specs: Vec<ColumnSpec> = clauses.iter().filter_map(spec_of).cloned().collect();
        let mut first = None;
        if !context.explicit_timestamps {
            // Which column is the first shows when all are in their places.
            let (mut placed, charset) = (table.clone(), self.table_charset(&table.definition));
            self.alter_columns(&alter.table, &mut placed, &clauses, &charset)?;
            first = first_timestamp(&placed.definition.columns);
        }
        column::timestamps(&mut specs, first.as_deref(), context);
        // A conversion of the table takes the columns of the same statement with it.
        let converts = clauses
            .iter()
            .any(|clause| matches!(clause, AlterClause::ConvertCharset { .. }));
        for spec in specs
            .iter_mut()
            .filter(|spec| converts && spec.column.ty.is_character())
        {
            (spec.column.charset, spec.column.collation) = (None, None);
            spec.binary = false;
        }
        let mut specs = specs.into_iter();
        for clause in &mut clauses {
            if let AlterClause::AddColumn { spec, .. }
            | AlterClause::ModifyColumn { spec, .. }
            | AlterClause::ChangeColumn { spec, .. } = clause
                && let Some(new) = specs.next()
            {
                *spec = new;
            }
            match clause {
                AlterClause::PartitionBy(new) => context.evaluate_bounds(&mut new.definitions),
                AlterClause::AddPartitions { definitions, .. }
                | AlterClause::ReorganizePartitions {
                    into: definitions, ..
                } => context.evaluate_bounds(definitions),
                _ => {}
            }
        }
        Ok(clauses)
    }

    /// Sets the table's character set, and that of its columns where it is converted. Returns that of new columns.
    fn new_charset(
        &self,
        database: &str,
        table: &mut TrackedTable,
        clauses: &[AlterClause],
    ) -> (String, String) {
        let definition = &mut table.definition;
        let before = self.table_charset(definition);
        let options: Vec<TableOption> = clauses
            .iter()
            .filter_map(|clause| match clause {
                AlterClause::Option(option) => Some(option.clone()),
                _ => None,
            })
            .collect();
        self.set_options(definition, &options, &before);
        let default = self.table_charset(definition);
        for clause in clauses {
            let AlterClause::ConvertCharset { charset, collation } = clause else {
                continue;
            };
            let around = self
                .database(database)
                .map_or_else(|| before.clone(), |d| self.database_charset(d));
            let pair = self
                .rules
                .charset(charset.as_deref(), collation.as_deref(), &around);
            let is_same = |column: &ColumnDefinition| {
                !column.ty.is_character()
                    || column.charset.as_ref() == Some(&pair.0) && column.collation.as_ref() == Some(&pair.1)
            };
            if self.rules.conversion_needs_columns
                && clauses.len() == 1
                && definition.columns.iter().all(is_same)
            {
                continue;
            }
            for column in &mut definition.columns {
                if !column.ty.is_character() {
                    continue;
                }
                let from = column.charset.clone().unwrap_or_default();
                if let crate::DataType::Text(tier) = &mut column.ty {
                    *tier = super::rules::converted_tier(*tier, &from, &pair.0);
                }
                (column.charset, column.collation) = (Some(pair.0.clone()), Some(pair.1.clone()));
                // A VARCHAR may become too long.
                let spec = ColumnSpec {
                    null: Some(column.nullable),
                    ..ColumnSpec::new(column.clone())
                };
                *column = self.rules.column(&spec, &pair);
            }
            (definition.options.charset, definition.options.collation) = (Some(pair.0), Some(pair.1));
        }
        let of_columns = self.table_charset(definition);
        // MariaDB takes another default beside a conversion; MySQL refuses that.
        if default.0 != of_columns.0
            && options
                .iter()
                .any(|option| matches!(option, TableOption::Charset(_)))
        {
            (definition.options.charset, definition.options.collation) = (Some(default.0), Some(default.1));
        }
        of_columns
    }

    /// Applies the clauses about columns. Returns the old and new names of those that are renamed.
    fn alter_columns(
        &self,
        name: &TableName,
        table: &mut TrackedTable,
        clauses: &[AlterClause],
        charset: &(String, String),
    ) -> Result<Vec<(String, String)>> {
        let definition = &mut table.definition;
        let before = definition.clone();
        for clause in clauses {
            if let AlterClause::DropColumn { name: column, .. } = clause {
                if before.column(column).is_none() {
                    return not_followed(name, format!("the column {column:?} is not known"));
                }
                column::leave_keys(definition, column);
                definition.columns.retain(|other| !same_name(&other.name, column));
            }
        }
        let staying: Vec<String> = definition.columns.iter().map(|c| c.name.clone()).collect();
        let renamed = self.change_columns(name, definition, clauses, charset)?;
        self.place_columns(name, definition, clauses, &staying, charset)?;
        self.set_attributes(name, definition, clauses)?;
        column::rebind_keys(definition, &before, &staying, &renamed);
        // Columns of a primary key that stays are NOT NULL, whatever their new definition says.
        if let Some(key) = definition.primary_key().cloned() {
            self.primary(&key, definition);
        }
        Ok(renamed)
    }

    /// Renames and redefines columns where they are.
    fn change_columns(
        &self,
        name: &TableName,
        definition: &mut TableDefinition,
        clauses: &[AlterClause],
        charset: &(String, String),
    ) -> Result<Vec<(String, String)>> {
        let mut renamed = Vec::new();
        let mut changes = Vec::new();
        for clause in clauses {
            let Some((old, new)) = names_of(clause) else {
                continue;
            };
            match position_of(definition, old) {
                Some(at) => {
                    renamed.extend((old != new).then(|| (old.clone(), new.clone())));
                    changes.push((at, new, spec_of(clause)));
                }
                None if is_added(clauses, new) => {}
                None => return not_followed(name, format!("the column {old:?} is not known")),
            }
        }
        column::rename(definition, &renamed);
        for (at, new, spec) in changes {
            match (definition.columns.get_mut(at), spec) {
                (Some(column), Some(spec)) => *column = self.rules.column(spec, charset),
                (Some(column), None) => column.name.clone_from(new),
                (None, _) => {}
            }
        }
        Ok(renamed)
    }

    /// Adds and moves columns, in the order of the clauses. `staying` has the old names of those that are not dropped.
    fn place_columns(
        &self,
        name: &TableName,
        definition: &mut TableDefinition,
        clauses: &[AlterClause],
        staying: &[String],
        charset: &(String, String),
    ) -> Result<()> {
        for clause in clauses {
            let (AlterClause::AddColumn { spec, position, .. }
            | AlterClause::ModifyColumn { spec, position, .. }
            | AlterClause::ChangeColumn { spec, position, .. }) = clause
            else {
                continue;
            };
            let column = &spec.column.name;
            match names_of(clause) {
                None if definition.column(column).is_some() => {
                    return not_followed(name, format!("the column {column:?} is there"));
                }
                None => {}
                Some((old, _))
                    if *position == ColumnPosition::Unsaid && staying.iter().any(|c| same_name(c, old)) =>
                {
                    continue;
                }
                // The column moves. So does one that MariaDB adds and changes in one statement: to the end, if no place
                // is given.
                Some(_) => definition.columns.retain(|other| !same_name(&other.name, column)),
            }
            insert(name, definition, self.rules.column(spec, charset), position)?;
        }
        Ok(())
    }

    /// Sets defaults and visibility.
    fn set_attributes(
        &self,
        name: &TableName,
        definition: &mut TableDefinition,
        clauses: &[AlterClause],
    ) -> Result<()> {
        for clause in clauses {
            match clause {
                AlterClause::SetDefault { column, value, .. } => match position_of(definition, column) {
                    Some(at) => {
                        if let Some(column) = definition.columns.get_mut(at) {
                            side_effects::set_default(column, value.as_ref(), self.rules.flavor);
                        }
                    }
                    None => return not_followed(name, format!("the column {column:?} is not known")),
                },
                AlterClause::ColumnVisibility { column, visible } => match position_of(definition, column) {
                    Some(at) => {
                        if let Some(column) = definition.columns.get_mut(at) {
                            column.invisible = !visible;
                        }
                    }
                    None => return not_followed(name, format!("the column {column:?} is not known")),
                },
                _ => {}
            }
        }
        Ok(())
    }

    /// Drops keys and constraints, then renames the remaining keys all at once.
    fn drop_and_rename_keys(
        &self,
        name: &TableName,
        table: &mut TrackedTable,
        clauses: &[AlterClause],
    ) -> Result<()> {
        for clause in clauses {
            match clause {
                AlterClause::DropIndex {
                    name: index,
                    if_exists,
                } => {
                    if !drop_index(table, index) && !if_exists {
                        return not_followed(name, format!("the key {index:?} is not known"));
                    }
                }
                AlterClause::DropPrimaryKey => {
                    drop_index(table, "PRIMARY");
                }
                AlterClause::DropForeignKey { name: key, if_exists } => {
                    let may_lack = *if_exists || !super::key::keeps_foreign_keys(&table.definition);
                    if !drop_foreign_key(table, key) && !may_lack {
                        return not_followed(name, format!("the foreign key {key:?} is not known"));
                    }
                }
                AlterClause::DropCheck { name: check } => {
                    if !drop_check(table, check) && self.rules.checks {
                        return not_followed(name, format!("the check {check:?} is not known"));
                    }
                }
                AlterClause::DropConstraint {
                    name: constraint,
                    if_exists,
                } => {
                    let gone = drop_check(table, constraint)
                        || drop_foreign_key(table, constraint)
                        || drop_index(table, constraint);
                    if !gone && !if_exists {
                        return not_followed(name, format!("the constraint {constraint:?} is not known"));
                    }
                }
                _ => {}
            }
        }
        let names: Vec<String> = table.definition.indexes.iter().map(|i| i.name.clone()).collect();
        for clause in clauses {
            if let AlterClause::RenameIndex { old, new, if_exists } = clause {
                let mut indexes = names.iter().zip(&mut table.definition.indexes);
                match indexes.find(|(former, _)| same_name(former, old)) {
                    Some((_, index)) => index.name.clone_from(new),
                    None if *if_exists => {}
                    None => return not_followed(name, format!("the key {old:?} is not known")),
                }
            }
        }
        Ok(())
    }

    /// The keys and constraints that the clauses add.
    fn new_keys(&self, clauses: &[AlterClause]) -> Vec<TableElement> {
        let mut elements = Vec::new();
        for clause in clauses {
            match clause {
                AlterClause::AddColumn { spec, .. }
                | AlterClause::ModifyColumn { spec, .. }
                | AlterClause::ChangeColumn { spec, .. } => {
                    elements.extend(of_column(spec, self.rules.inline_references));
                }
                AlterClause::AddIndex { index, .. } => elements.push(TableElement::Index(index.clone())),
                AlterClause::AddForeignKey { spec } => elements.push(TableElement::ForeignKey(spec.clone())),
                AlterClause::AddCheck { check, .. } => elements.push(TableElement::Check(check.clone())),
                AlterClause::AddPeriod { period } => elements.push(TableElement::Period(period.clone())),
                _ => {}
            }
        }
        elements
    }

    /// Applies the remaining clauses: attributes of keys, partitions, periods.
    fn apply_other_clause(
        &self,
        name: &TableName,
        table: &mut TrackedTable,
        clause: &AlterClause,
    ) -> Result<()> {
        if partition::alter(name, &mut table.definition, clause)? {
            return Ok(());
        }
        match clause {
            AlterClause::IndexVisibility { name: index, visible } => {
                for other in &mut table.definition.indexes {
                    if same_name(&other.name, index) {
                        other.invisible = !visible;
                    }
                }
            }
            AlterClause::AlterCheck {
                name: check,
                enforced,
            } => {
                for other in &mut table.definition.checks {
                    if other.name.as_deref().is_some_and(|n| same_name(n, check)) {
                        other.enforced = *enforced;
                    }
                }
            }
            AlterClause::DropPeriod { name: period } => {
                table.definition.periods.retain(|p| !same_name(&p.name, period));
            }
            AlterClause::SystemVersioning { on } => table.definition.system_versioned = *on,
            _ => {}
        }
        Ok(())
    }

    pub(super) fn create_index(
        &mut self,
        table: &TableName,
        index: &IndexDefinition,
        if_not_exists: bool,
        or_replace: bool,
        context: &StatementContext,
    ) -> Result<()> {
        let mut clauses = Vec::new();
        if or_replace {
            clauses.push(AlterClause::DropIndex {
                name: index.name.clone(),
                if_exists: true,
            });
        }
        clauses.push(AlterClause::AddIndex {
            index: index.clone(),
            if_not_exists,
        });
        let alter = AlterTable {
            table: table.clone(),
            if_exists: false,
            clauses,
        };
        self.alter_table(&alter, context)
    }

    pub(super) fn drop_index(
        &mut self,
        table: &TableName,
        name: &str,
        if_exists: bool,
        context: &StatementContext,
    ) -> Result<()> {
        let alter = AlterTable {
            table: table.clone(),
            if_exists,
            clauses: vec![AlterClause::DropIndex {
                name: name.to_owned(),
                if_exists,
            }],
        };
        self.alter_table(&alter, context)
    }
}

/// The old and the new name of the column that a clause changes.
fn names_of(clause: &AlterClause) -> Option<(&String, &String)> {
    match clause {
        AlterClause::ModifyColumn { spec, .. } => Some((&spec.column.name, &spec.column.name)),
        AlterClause::ChangeColumn { old, spec, .. } => Some((old, &spec.column.name)),
        AlterClause::RenameColumn { old, new, .. } => Some((old, new)),
        _ => None,
    }
}

pub(super) fn spec_of(clause: &AlterClause) -> Option<&ColumnSpec> {
    match clause {
        AlterClause::AddColumn { spec, .. }
        | AlterClause::ModifyColumn { spec, .. }
        | AlterClause::ChangeColumn { spec, .. } => Some(spec),
        _ => None,
    }
}

/// Whether a column is one that the statement adds; MariaDB can change it in the same statement.
fn is_added(clauses: &[AlterClause], name: &str) -> bool {
    clauses.iter().any(
        |clause| matches!(clause, AlterClause::AddColumn { spec, .. } if same_name(&spec.column.name, name)),
    )
}

fn drop_index(table: &mut TrackedTable, name: &str) -> bool {
    let before = table.definition.indexes.len();
    let primary = name.eq_ignore_ascii_case("PRIMARY");
    table.definition.indexes.retain(|i| {
        !(if primary {
            i.kind == IndexKind::Primary
        } else {
            same_name(&i.name, name)
        })
    });
    table.generated.retain(|other| !same_name(other, name));
    table.definition.indexes.len() < before
}

fn drop_foreign_key(table: &mut TrackedTable, name: &str) -> bool {
    let before = table.definition.foreign_keys.len();
    table
        .definition
        .foreign_keys
        .retain(|k| !same_name(&k.name, name));
    table.definition.foreign_keys.len() < before
}

fn drop_check(table: &mut TrackedTable, name: &str) -> bool {
    let before = table.definition.checks.len();
    table
        .definition
        .checks
        .retain(|c| !c.name.as_deref().is_some_and(|n| same_name(n, name)));
    table.definition.checks.len() < before
}
