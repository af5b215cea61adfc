//! Converts statements that create, drop or truncate tables.

use std::collections::BTreeSet;

use oms_core::TableName;

use super::{
    ConvertedDdl, DdlOutcome, DdlPart, DdlPostcondition, DdlRequest, DdlStep, PartialConversion, refuse,
    time_zone,
};
use crate::{
    CheckPolicy, ConversionNote, ConversionOutcome, ConvertOptions, ConvertedObject, DdlStatement,
    ForeignKeyPolicy, IndexPolicy, Loss, SchemaTracker, TableDefinition, choose::choose_columns,
    convert::is_generated_check_name, convert_table, definition::foreign_key_clause, syntax,
};

/// Why statements about a table mean nothing for the destination, if so.
pub(super) fn unselected(r: &DdlRequest<'_>, table: &TableName) -> Option<ConvertedDdl> {
    for tracker in [r.before, r.after] {
        // Also while the base is not streaming: the rows of such a table are never replicated.
        if let Some(base) = tracker.online_base(table) {
            return Some(ConvertedDdl::nothing(format!(
                "a table that an online change of {base} made"
            )));
        }
    }
    r.selection
        .destination(table)
        .is_none()
        .then(|| ConvertedDdl::nothing("a table that is not selected"))
}

/// Refuses where the selection says that the table is not carried over as it is.
pub(super) fn no_obstacle(
    r: &DdlRequest<'_>,
    table: &TableName,
) -> std::result::Result<(), crate::ConversionRefusal> {
    match r.selection.obstacle(table) {
        Some(reason) => refuse(format!("{table}: {reason}")),
        None => Ok(()),
    }
}

/// Converts a definition as schema migration does, under the destination names of the selection.
pub(super) fn converted(
    r: &DdlRequest<'_>,
    tracker: &SchemaTracker,
    name: &TableName,
    to: &TableName,
) -> std::result::Result<ConvertedObject, crate::ConversionRefusal> {
    match tracker.table(name) {
        Some(definition) => converted_as(r, tracker, definition.clone(), name, to),
        None => refuse(format!("the definition of {name} is not known")),
    }
}

fn converted_as(
    r: &DdlRequest<'_>,
    tracker: &SchemaTracker,
    mut definition: TableDefinition,
    name: &TableName,
    to: &TableName,
) -> std::result::Result<ConvertedObject, crate::ConversionRefusal> {
    let left_out = leave_out_non_unique_references(r, tracker, name, &mut definition);
    let chosen = match choose_columns(&mut definition, name, r.options) {
        Ok(notes) => notes,
        Err(reason) => return refuse(format!("{name}: {reason}")),
    };
    if let Some(column) = duplicate_column_name(&definition) {
        return refuse(format!(
            "{name}: two columns would be named {column:?} at the destination"
        ));
    }
    let options = options(r, name, to, &definition)?;
    let mut converted = convert_table(&definition, &name.database, r.source, r.destination, &options);
    if let ConversionOutcome::NotSupported(refusal) = &converted.outcome {
        return Err(refusal.clone());
    }
    if options.checks == CheckPolicy::AtSwitchover {
        // The destination has none before the switchover, which takes them from the source as it is then.
        converted.checks.clear();
        if let Some(definition) = &mut converted.definition {
            definition.checks.clear();
        }
    }
    converted.notes.splice(0..0, chosen);
    converted.notes.extend(left_out);
    Ok(converted)
}

/// Removes the foreign keys that the destination would refuse because they refer to a non-unique key.
fn leave_out_non_unique_references(
    r: &DdlRequest<'_>,
    tracker: &SchemaTracker,
    name: &TableName,
    definition: &mut TableDefinition,
) -> Vec<ConversionNote> {
    if !r.destination.supports.foreign_keys_need_unique {
        return Vec::new();
    }

    let refused = definition.foreign_keys.extract_if(.., |key| {
        let parent = TableName::new(key.database.as_deref().unwrap_or(&name.database), &key.table);
        tracker
            .table(&parent)
            .is_some_and(|parent| !parent.has_unique_key_on(&key.referenced))
    });
    refused
        .map(|key| ConversionNote {
            object: format!("foreign key {}", syntax::identifier(&key.name)),
            what: "foreign key to a non-unique key, which the destination lacks".to_owned(),
            from: foreign_key_clause(&key),
            to: String::new(),
            lossy: true,
            loss: Some(Loss::ForeignKey),
        })
        .collect()
}

/// A name that two columns have.
fn duplicate_column_name(table: &TableDefinition) -> Option<&str> {
    let mut names = BTreeSet::new();
    let mut columns = table.columns.iter().map(|c| c.name.as_str());
    columns.find(|name| !names.insert(name.to_lowercase()))
}

/// Refuses to give a table the name of one which has another filter or column mapping.
pub(super) fn check_same_transform(
    r: &DdlRequest<'_>,
    from: &TableName,
    to: &TableName,
) -> std::result::Result<(), crate::ConversionRefusal> {
    if r.selection.is_chosen_alike(from, to) {
        return Ok(());
    }
    refuse(format!(
        "{from} becomes {to}, which has another filter or column mapping"
    ))
}

/// The user's options with the names that the selection gives.
fn options(
    r: &DdlRequest<'_>,
    name: &TableName,
    to: &TableName,
    definition: &TableDefinition,
) -> std::result::Result<ConvertOptions, crate::ConversionRefusal> {
    let parents: Vec<TableName> = definition
        .foreign_keys
        .iter()
        .map(|key| TableName::new(key.database.as_deref().unwrap_or(&name.database), &key.table))
        .filter(|parent| parent != name)
        .collect();

    let mut options = r
        .options
        .for_tables(&[&parents, std::slice::from_ref(name)].concat());
    options.indexes = IndexPolicy::WithTable;
    match options.foreign_keys {
        ForeignKeyPolicy::AfterData => options.foreign_keys = ForeignKeyPolicy::AfterTables,
        // The destination has none before the switchover, which takes them from the source as it is then.
        ForeignKeyPolicy::AtSwitchover => options.foreign_keys = ForeignKeyPolicy::Omit,
        ForeignKeyPolicy::AfterTables | ForeignKeyPolicy::Omit => {}
    }

    options.renames.tables.insert(name.clone(), to.clone());
    if options.foreign_keys != ForeignKeyPolicy::Omit {
        for parent in parents {
            let Some(to) = r.selection.destination(&parent) else {
                return refuse(format!("{name} refers to {parent}, which is not selected"));
            };
            options.renames.tables.insert(parent, to);
        }
    }
    Ok(options)
}

/// Creates the database of a new table or view if it was empty: schema migration had no reason to create it.
pub(super) fn first_of_database(r: &DdlRequest<'_>, name: &TableName, to: &TableName) -> PartialConversion {
    // A table of the same source database usually answers this.
    let neighbours = r
        .before
        .tables_in(&name.database)
        .map(|(table, _)| TableName::new(&name.database, table));
    let exists = neighbours
        .chain(r.before.tables().map(|(other, _)| other))
        .filter_map(|other| r.selection.destination(&other))
        .any(|other| other.database == to.database);

    if exists {
        return Ok(ConvertedDdl::nothing("the database exists"));
    }
    super::database_as(r, &name.database, &to.database, false)
}

pub(super) fn create(
    r: &DdlRequest<'_>,
    name: &TableName,
    if_not_exists: bool,
    or_replace: bool,
    from_query: bool,
) -> PartialConversion {
    if let Some(nothing) = unselected(r, name) {
        return Ok(nothing);
    }
    no_obstacle(r, name)?;
    let Some(to) = r.selection.destination(name) else {
        return Ok(ConvertedDdl::nothing("a table that is not selected"));
    };
    let was_there = r.before.table(name).is_some();
    if was_there && if_not_exists {
        return Ok(ConvertedDdl::ignored("the table was there"));
    }
    if from_query {
        return refuse(format!(
            "{name} is created from a query in the form of a statement"
        ));
    }
    let mut result = ConvertedDdl::with_outcome(DdlOutcome::Converted);
    result.and(first_of_database(r, name, &to)?);
    if was_there && or_replace {
        result.and(ConvertedDdl::step(
            format!("DROP TABLE IF EXISTS {to}"),
            true,
            Vec::new(),
        ));
    }
    let Some(definition) = r.after.table(name) else {
        return refuse(format!("the definition of {name} is not known"));
    };
    let mut definition = definition.clone();
    super::original::inherit_collations(r, &to, &mut definition);
    let renamed = rename_checks(r, name, &mut definition);
    let converted = converted_as(r, r.after, definition, name, &to)?;
    let definition = converted.definition.clone();
    // LIKE another table, its times are known as they are in UTC.
    if let (DdlStatement::CreateTable(create), Some(table)) = (r.statement, &definition) {
        for column in &table.columns {
            time_zone::known_default(r.context, None, column)?;
        }
        if let Some(partitioning) = &create.partitioning {
            time_zone::known_bounds(r.context, &partitioning.definitions)?;
        }
    }
    for statement in converted.statements {
        let part = match statement.object.kind {
            oms_core::ObjectKind::Index => DdlPart::Index(statement.object.part),
            _ => DdlPart::Table,
        };
        result.steps.push(DdlStep::new(
            statement.sql,
            false,
            vec![DdlPostcondition::new(&to, part, true)],
        ));
    }
    for statement in converted.foreign_keys {
        let part = DdlPart::ForeignKey(statement.object.part);
        result.steps.push(DdlStep::new(
            statement.sql,
            false,
            vec![DdlPostcondition::new(&to, part, true)],
        ));
    }
    result.notes = renamed;
    result.notes.extend(converted.notes);
    result.expected.push((to, definition));
    Ok(result)
}

/// Gives checks of a new table names that no other table of the database has, where the destination asks for that and the
/// source does not: a copy of a table has the names of the original.
fn rename_checks(
    r: &DdlRequest<'_>,
    name: &TableName,
    definition: &mut TableDefinition,
) -> Vec<ConversionNote> {
    if r.destination.supports.check_names_per_table {
        return Vec::new();
    }
    let others = || {
        r.after
            .tables_in(&name.database)
            .filter(|(other, _)| *other != name.table)
    };
    let is_taken = |wanted: &str| {
        others().any(|(_, table)| {
            let mut names = table.checks.iter().filter_map(|check| check.name.as_deref());
            names.any(|taken| taken.eq_ignore_ascii_case(wanted))
        })
    };
    let mut notes = Vec::new();
    for own in definition
        .checks
        .iter_mut()
        .filter_map(|check| check.name.as_mut())
    {
        if !is_generated_check_name(own) && is_taken(own) {
            let new = format!("{}_{own}", name.table);
            notes.push(ConversionNote {
                object: format!("check {}", syntax::identifier(own)),
                what: "name, which another table of the database has".to_owned(),
                from: std::mem::replace(own, new.clone()),
                to: new,
                lossy: false,
                loss: None,
            });
        }
    }
    notes
}

pub(super) fn drop(r: &DdlRequest<'_>, tables: &[TableName]) -> PartialConversion {
    let mut all = ConvertedDdl::nothing("tables that are not selected");
    for name in tables {
        // IF EXISTS of a table that the source did not have must not drop another one under the same name.
        if unselected(r, name).is_some() || r.before.table(name).is_none() {
            continue;
        }
        no_obstacle(r, name)?;
        if let Some(to) = r.selection.destination(name) {
            let mut dropped = ConvertedDdl::step(format!("DROP TABLE IF EXISTS {to}"), true, Vec::new());
            dropped.expected.push((to, None));
            all.and(dropped);
        }
    }
    Ok(all)
}

pub(super) fn truncate(r: &DdlRequest<'_>, name: &TableName) -> PartialConversion {
    if let Some(nothing) = unselected(r, name) {
        return Ok(nothing);
    }
    no_obstacle(r, name)?;
    match r.selection.destination(name) {
        Some(to) => Ok(ConvertedDdl::step(
            format!("TRUNCATE TABLE {to}"),
            true,
            Vec::new(),
        )),
        None => Ok(ConvertedDdl::nothing("a table that is not selected")),
    }
}
