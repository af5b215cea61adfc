//! Fills existing rows when a column is added with the current time as its default.
//!
//! The source gave those rows the time of its statement. The destination does the same if its session clock is set to
//! that time. OceanBase ignores the session clock here, so the column is first added with that time as its default.

use std::collections::BTreeSet;

use super::{DdlPart, DdlRequest, DdlStep};
use crate::{
    ColumnDefinition, ConversionNote, DataType, DefaultValue, Flavor, Loss, definition::column_clause,
    statement::time_text, syntax,
};

/// Functions of the time at which a statement began, in the session's time zone.
const LOCAL_TIME_FUNCTIONS: &[&str] = &[
    "now",
    "current_timestamp",
    "localtime",
    "localtimestamp",
    "curdate",
    "current_date",
    "curtime",
    "current_time",
];

/// Functions of the statement's start time that do not depend on the session's time zone.
const UTC_TIME_FUNCTIONS: &[&str] = &["unix_timestamp", "utc_timestamp", "utc_date", "utc_time"];

/// Sets the clock of the steps that add such columns; `offset_s` is that of their session, if it is the source's.
/// Where that cannot be done a note says so.
pub(super) fn set<'a>(
    r: &DdlRequest<'_>,
    steps: &mut Vec<DdlStep>,
    offset_s: Option<i32>,
    added: impl Iterator<Item = &'a ColumnDefinition>,
) -> Vec<ConversionNote> {
    let filled: Vec<_> = added.filter_map(|column| Some((column, text(column)?))).collect();
    let clock = |column: &ColumnDefinition, text: &str| match offset_s {
        Some(_) if !syntax::has_function(text, "sysdate") => Some(r.context.now_us).filter(|now| *now > 0),
        _ => clock_in_utc(r, column, text),
    };
    let mut set = BTreeSet::new();
    for mut step in std::mem::take(steps) {
        let adds = |name: &str| {
            let mut facts = step.facts.iter().filter(|fact| fact.there);
            facts.any(|fact| matches!(&fact.part, DdlPart::Column(column) if column == name))
        };
        if r.destination.flavor == Flavor::OceanBase {
            let then = filled
                .iter()
                .find(|(column, _)| adds(&column.name))
                .and_then(|(column, text)| {
                    let local = clock(column, text)? + i64::from(offset_s.unwrap_or(0)) * 1_000_000;
                    let then = first_with(&mut step, column, local)?;
                    set.insert(column.name.clone());
                    Some(then)
                });
            steps.push(step);
            steps.extend(then);
            continue;
        }
        let here = || filled.iter().filter(|(column, _)| adds(&column.name));
        let clocks: BTreeSet<Option<i64>> = here().map(|(column, text)| clock(column, text)).collect();
        if let (Some(Some(clock)), 1) = (clocks.first(), clocks.len()) {
            set.extend(here().map(|(column, _)| column.name.clone()));
            step.now_us = Some(*clock);
        }
        steps.push(step);
    }
    filled
        .into_iter()
        .filter(|(column, _)| !set.contains(&column.name))
        .map(|(column, text)| ConversionNote {
            object: format!("column {}", syntax::identifier(&column.name)),
            what: "rows that are there get the time at which the destination adds it".to_owned(),
            from: text.clone(),
            to: text,
            lossy: true,
            loss: Some(Loss::FillTime),
        })
        .collect()
}

/// Lets a statement add a column with a time as its default, and gives the one that then says what the default is.
fn first_with(step: &mut DdlStep, column: &ColumnDefinition, clock: i64) -> Option<DdlStep> {
    let Some(DefaultValue::Now(digits)) = column.default else {
        return None;
    };
    let table = &step.facts.first()?.table;
    let wanted = column_clause(column, Flavor::OceanBase);
    if !step.sql.contains(&wanted) {
        return None;
    }
    let text = time_text(clock, digits)?;
    let first = ColumnDefinition {
        default: Some(DefaultValue::Text(text)),
        ..column.clone()
    };
    let then = DdlStep {
        session: step.session,
        ..DdlStep::new(
            format!("ALTER TABLE {table} MODIFY COLUMN {wanted}"),
            true,
            Vec::new(),
        )
    };
    step.sql = step
        .sql
        .replacen(&wanted, &column_clause(&first, Flavor::OceanBase), 1);
    Some(then)
}

/// Whether an expression reads the clock.
pub(super) fn reads(expression: &str) -> bool {
    let mut functions = LOCAL_TIME_FUNCTIONS
        .iter()
        .chain(UTC_TIME_FUNCTIONS)
        .chain(&["sysdate"]);
    functions.any(|function| syntax::has_function(expression, function))
}

/// The default of a column, if it is the current time or made of it.
fn text(column: &ColumnDefinition) -> Option<String> {
    match &column.default {
        Some(DefaultValue::Now(_)) => Some("CURRENT_TIMESTAMP".to_owned()),
        Some(DefaultValue::Expression(text)) if reads(text) => Some(text.clone()),
        _ => None,
    }
}

/// The time that a session in UTC must be set to, so that a column gets the source's value.
fn clock_in_utc(r: &DdlRequest<'_>, column: &ColumnDefinition, text: &str) -> Option<i64> {
    let now = Some(r.context.now_us).filter(|now| *now > 0)?;
    if syntax::has_function(text, "sysdate") {
        return None;
    }
    let offset = r.context.offset_s.map(i64::from);
    let is_absolute = UTC_TIME_FUNCTIONS.iter().any(|f| syntax::has_function(text, f));
    match (&column.ty, offset) {
        (_, Some(0)) => Some(now),
        (_, _) if is_absolute => None,
        (DataType::Timestamp(_), _) => Some(now),
        (_, offset) => Some(now + offset? * 1_000_000),
    }
}
