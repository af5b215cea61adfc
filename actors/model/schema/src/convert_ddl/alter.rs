//! Converts ALTER TABLE, CREATE INDEX and DROP INDEX for the destination.

use oms_core::TableName;

use super::{
    ConvertedDdl, DdlOutcome, DdlRequest, DdlSession, DdlStep, PartialConversion,
    alteration::{TableAlteration, TableVersions},
    auto_increment, chosen, clock, dependents,
    diff::{self, ChangeOrder, ColumnOrigins, TableChange},
    existing_rows, foreign_keys, json_text, non_strict, partition, recode, refuse, rename, reused_names,
    table, time_zone, values,
};
use crate::{
    AlterClause, AlterTable, ConversionNote, ConversionRefusal, ConvertedObject, DdlStatement, Flavor,
    TableDefinition, TableOption, definition::collation_name, syntax, track,
};

pub(super) fn table(r: &DdlRequest<'_>, alter: &AlterTable) -> PartialConversion {
    let name = &alter.table;
    let renamed_to = alter.clauses.iter().rev().find_map(|clause| match clause {
        AlterClause::Rename { to } if to != name => Some(to.clone()),
        _ => None,
    });
    let last = renamed_to.clone().unwrap_or_else(|| name.clone());
    let is_moved = |name: &TableName| table::unselected(r, name).is_none();
    if is_moved(name) != is_moved(&last) {
        // Refused with its reason, unless nothing of it is selected.
        return rename::tables(r, &[(name.clone(), last)]);
    }
    if let Some(nothing) = table::unselected(r, name) {
        return Ok(nothing);
    }
    table::no_obstacle(r, name)?;
    if r.before.table(name).is_none() {
        return if alter.if_exists {
            Ok(ConvertedDdl::ignored("the table was not there"))
        } else {
            refuse(format!("the definition of {name} is not known"))
        };
    }
    let Some(to) = r.selection.destination(name) else {
        return Ok(ConvertedDdl::nothing("a table that is not selected"));
    };
    table::check_same_transform(r, name, &last)?;
    if let Some((before, after)) = r.before.table(name).zip(r.after.table(&last))
        && let Some([renames, rest]) = reused_names::split(alter, before, after)
    {
        return convert_in_sequence(r, renames, &rest);
    }
    let old = table::converted(r, r.before, name, &to)?;
    let new = table::converted(r, r.after, &last, &to)?;
    let mut result = changes(r, alter, &last, &to, &old, &new)?;
    if let Some(last) = renamed_to {
        result.and(rename(r, &to, &last)?);
    }
    Ok(result)
}

/// Converts two statements that together do what the request's statement does.
fn convert_in_sequence(r: &DdlRequest<'_>, first: AlterTable, second: &AlterTable) -> PartialConversion {
    let mut between = r.before.clone();
    if let Err(error) = between.apply(&DdlStatement::AlterTable(first.clone()), r.context) {
        return refuse(format!("{}: {error}", first.table));
    }
    let mut result = table(
        &DdlRequest {
            after: &between,
            ..*r
        },
        &first,
    )?;
    // The notes are about temporary names.
    result.notes.clear();
    result.and(table(
        &DdlRequest {
            before: &between,
            ..*r
        },
        second,
    )?);
    Ok(result)
}

/// Converts the changes to the table under its old name. `last`: its new name at the source.
fn changes(
    r: &DdlRequest<'_>,
    alter: &AlterTable,
    last: &TableName,
    to: &TableName,
    old: &ConvertedObject,
    new: &ConvertedObject,
) -> PartialConversion {
    let (Some(before), Some(after)) = (&old.definition, &new.definition) else {
        return refuse(format!("the definition of {} is not known", alter.table));
    };
    // A column keeps its character set when the default of its table changes.
    let (before, after) = (
        &r.destination.explicit(before, to),
        &r.destination.explicit(after, to),
    );
    let flavor = r.destination.flavor;
    let (Some(at_source), Some(then)) = (r.before.table(&alter.table), r.after.table(last)) else {
        return refuse(format!("the definition of {} is not known", alter.table));
    };
    if before.periods != after.periods {
        return refuse(format!("periods of {} change", alter.table));
    }
    let (origins, renamed) = origins(alter, at_source);
    let (mut origins, renamed) = chosen::seen(r, &alter.table, last, origins, renamed)?;
    let (expected, mut restored) = (after.clone(), (before.clone(), after.clone()));
    super::original::restore(r, to, &origins, &mut restored.0, &mut restored.1);
    let (before, after) = &restored;
    let source_versions = TableVersions {
        before: at_source,
        after: then,
    };
    let destination_versions = TableVersions { before, after };
    dependents::replace_generated(flavor, source_versions, destination_versions, &mut origins);
    let alteration = TableAlteration::new(r, alter, to, source_versions, destination_versions, &origins);
    let (steps, notes) = steps(&alteration, origins, &renamed)?;
    let mut result = ConvertedDdl::ignored("it changes nothing that the destination keeps");
    if !steps.is_empty() {
        result.outcome = DdlOutcome::Converted;
        result.steps = steps;
    }
    let is_new = |note: &&ConversionNote| !old.notes.contains(note);
    result.notes = new.notes.iter().filter(is_new).cloned().chain(notes).collect();
    for clause in &alter.clauses {
        time_zone::known_bounds(r.context, clause.new_partitions())?;
        if let Some(part) = partition::convert(r, to, before, after, clause) {
            let part = part?;
            if let DdlOutcome::Ignored(why) = &part.outcome {
                result.notes.push(left_out(clause, why));
            }
            result.and(part);
        } else if let Some(why) = ignored(clause) {
            result.notes.push(left_out(clause, why));
        }
    }
    if let Some(change) = partition::ImpliedChange::of(r, to, before, after, &alter.clauses) {
        change.add_to(&mut result, r, to, before, after)?;
    }
    result.expected.push((to.clone(), Some(expected)));
    Ok(result)
}

/// The steps for everything but partitions, guards first, and notes about what they leave unlike the source.
fn steps(
    a: &TableAlteration<'_>,
    mut origins: ColumnOrigins,
    renamed: &[(String, String)],
) -> Result<(Vec<DdlStep>, Vec<ConversionNote>), ConversionRefusal> {
    let (r, flavor) = (&a.r, a.r.destination.flavor);
    for column in &a.columns {
        if let Some(old) = column.old {
            values::same_result(r.context.cuts_fractions(), flavor, old, column.new)?;
        }
    }
    let mut guards = existing_rows::of_padded_columns(a);
    guards.extend(existing_rows::of_times_without_a_date(a));
    let offset_s = time_zone::offset(a, &mut guards)?;
    let mut session = DdlSession {
        offset_s: offset_s.unwrap_or(0),
        non_strict: non_strict::is_needed(a, &mut guards),
        ..DdlSession::default()
    };
    let mut before = time_zone::localized(a.destination.before, offset_s);
    let after = time_zone::localized(a.destination.after, offset_s);
    let mut list = auto_increment::number(a, &mut before, &mut origins, &mut session, &mut guards);
    list.extend(recode::changes(a, &mut before, &mut guards));
    list.extend(json_text::changes(a, &mut before)?);
    list.extend(existing_rows::replace_nulls(
        a,
        offset_s,
        &mut before,
        &mut guards,
    ));
    list.extend(diff::columns(flavor, a.to, &before, &after, &origins));
    list.extend(existing_rows::of_new_columns(a, &mut guards)?);
    list.extend(keys(a, renamed)?);
    list.extend(options(a.alter, &before, &after));
    let mut notes = foreign_keys::recreate(a, &mut list);
    let mut steps = diff::steps(flavor, a.to, list);
    for step in &mut steps {
        step.session = DdlSession {
            non_strict: session.non_strict || step.session.non_strict,
            ..session
        };
    }
    let added = a.columns.iter().filter(|c| c.old.is_none()).map(|c| c.new);
    notes.extend(clock::set(r, &mut steps, offset_s, added));
    guards.extend(steps);
    Ok((guards, notes))
}

/// Changes of keys, foreign keys and checks. `renamed` has the old and new names of columns.
fn keys(
    a: &TableAlteration<'_>,
    renamed: &[(String, String)],
) -> Result<Vec<TableChange>, ConversionRefusal> {
    let (alter, after, flavor) = (a.alter, a.destination.after, a.r.destination.flavor);
    let mut before = a.destination.before.clone();
    // A column whose name another takes is dropped by a statement of its own, which takes it out of its keys.
    for column in a
        .destination
        .before
        .columns
        .iter()
        .filter(|_| flavor != Flavor::OceanBase)
    {
        if a.former(&column.name).is_none() && after.column(&column.name).is_some() {
            track::leave_keys(&mut before, &column.name);
        }
    }
    track::rename_columns(&mut before, renamed);
    let mut renamed_indexes = Vec::new();
    for clause in &alter.clauses {
        match clause {
            // Names derived from the table's name change with it.
            AlterClause::Rename { to } if flavor != Flavor::OceanBase => {
                track::generated_names(&mut before, &alter.table.table, &to.table);
            }
            AlterClause::RenameIndex { old, new, .. } => renamed_indexes.push((old.clone(), new.clone())),
            _ => {}
        }
    }
    let mut list = diff::indexes(flavor, a.to, &before, after, &renamed_indexes);
    match diff::constraint_changes(a.to, &before, after) {
        Ok(changes) => list.extend(changes),
        Err(reason) => return refuse(format!("{}: {reason}", alter.table)),
    }
    if flavor == Flavor::OceanBase {
        list.extend(dependents::recreate(a, &before));
    }
    Ok(list)
}

/// Why a clause has no effect at the destination.
fn ignored(clause: &AlterClause) -> Option<&'static str> {
    Some(match clause {
        AlterClause::Algorithm(_) | AlterClause::Lock(_) => "how the source does it",
        AlterClause::Force => "the source rebuilds the table",
        AlterClause::OrderBy(_) => "rows have an order on disk only at the source",
        AlterClause::Keys { .. } => "keys are always kept",
        AlterClause::Validation(_) => "rows are as they are",
        AlterClause::Option(TableOption::Engine(_) | TableOption::Storage(..)) => "how the table is kept",
        _ => return None,
    })
}

fn left_out(clause: &AlterClause, why: &str) -> ConversionNote {
    ConversionNote {
        object: "statement".to_owned(),
        what: why.to_owned(),
        from: clause.to_string(),
        to: String::new(),
        lossy: false,
        loss: None,
    }
}

/// Where the columns come from, and which are renamed.
fn origins(alter: &AlterTable, before: &TableDefinition) -> (ColumnOrigins, Vec<(String, String)>) {
    let mut renamed: Vec<(String, String)> = Vec::new();
    let mut added: Vec<String> = Vec::new();
    for clause in &track::effective_clauses(&alter.clauses, before) {
        match clause {
            AlterClause::ChangeColumn { old, spec, .. } if *old != spec.column.name => {
                renamed.push((old.clone(), spec.column.name.clone()));
            }
            AlterClause::RenameColumn { old, new, .. } if old != new => {
                renamed.push((old.clone(), new.clone()));
            }
            AlterClause::AddColumn { spec, .. } => added.push(spec.column.name.clone()),
            _ => {}
        }
    }
    renamed.retain(|(old, _)| before.column(old).is_some());
    let mut origins: ColumnOrigins = renamed
        .iter()
        .map(|(old, new)| (new.clone(), Some(old.clone())))
        .collect();
    origins.extend(added.into_iter().map(|name| (name, None)));
    (origins, renamed)
}

fn options(alter: &AlterTable, before: &TableDefinition, after: &TableDefinition) -> Vec<TableChange> {
    let mut list = Vec::new();
    let mut add = |clause: String| list.push(TableChange::new(ChangeOrder::Option, clause, Vec::new()));
    let (old, new) = (&before.options, &after.options);
    if old.comment != new.comment {
        add(format!("COMMENT={}", syntax::text(&new.comment)));
    }
    if (&old.charset, &old.collation) != (&new.charset, &new.collation) {
        let charset = new.charset.as_deref().unwrap_or("utf8mb4");
        let collation = new
            .collation
            .as_ref()
            .map(|c| format!(" COLLATE={}", collation_name(c)))
            .unwrap_or_default();
        add(format!("DEFAULT CHARACTER SET={charset}{collation}"));
    }
    let next = alter.clauses.iter().rev().find_map(|clause| match clause {
        AlterClause::Option(TableOption::AutoIncrement(next)) => Some(*next),
        _ => None,
    });
    if let Some(next) = next {
        add(format!("AUTO_INCREMENT={next}"));
    }
    list
}

/// The RENAME clause, as a statement of its own.
fn rename(r: &DdlRequest<'_>, old: &TableName, last: &TableName) -> PartialConversion {
    let Some(new) = r.selection.destination(last) else {
        return refuse(format!("{last} is not selected"));
    };
    table::no_obstacle(r, last)?;
    let mut result = ConvertedDdl::ignored("the table keeps its name at the destination");
    if !rename::is_same(r, old, &new) {
        let facts = vec![
            super::DdlPostcondition::new(old, super::DdlPart::Table, false),
            super::DdlPostcondition::new(&new, super::DdlPart::Table, true),
        ];
        result = ConvertedDdl::step(format!("RENAME TABLE {old} TO {new}"), false, facts);
        result.expected.push((old.clone(), None));
    }
    let after = table::converted(r, r.after, last, &new)?;
    result.expected.push((new, after.definition));
    Ok(result)
}
