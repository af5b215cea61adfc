//! Handles DDL whose result depends on the source session's time zone. Destination sessions use UTC.

use super::{
    DdlStep,
    alteration::{AlteredColumn, TableAlteration},
    refuse,
};
use crate::{
    ColumnDefinition, ConversionRefusal, DataType, DefaultValue, PartitionDefinition, StatementContext,
    TableDefinition,
    statement::{UNIX_TIMESTAMP, instant, time_text, written_time},
    syntax,
};

const ADVICE: &str = "edit the statement and put SET time_zone before it";

fn is_timestamp(column: &ColumnDefinition) -> bool {
    matches!(column.ty, DataType::Timestamp(_))
}

/// Refuses a new default of a TIMESTAMP column that the tracker could not rewrite in UTC.
pub(super) fn known_default(
    context: &StatementContext,
    old: Option<&ColumnDefinition>,
    new: &ColumnDefinition,
) -> Result<(), ConversionRefusal> {
    if let Some(zone) = &context.time_zone
        && let DataType::Timestamp(digits) = new.ty
        && let Some(text) = new.default.as_ref().and_then(written_time)
        && old.is_none_or(|old| old.default != new.default)
        && !(context.instants.values())
            .any(|at| time_text(context.with_digits(*at, digits), digits).as_deref() == Some(text))
    {
        return refuse(format!(
            "the default of column {:?} is a time in the time zone {zone}, and the destination's sessions are in UTC; \
             {ADVICE}",
            new.name
        ));
    }
    Ok(())
}

/// Refuses bounds of new partitions that the tracker could not evaluate.
pub(super) fn known_bounds(
    context: &StatementContext,
    partitions: &[PartitionDefinition],
) -> Result<(), ConversionRefusal> {
    let Some(zone) = &context.time_zone else {
        return Ok(());
    };
    let mut partitions = partitions.to_vec();
    context.evaluate_bounds(&mut partitions);
    let depends =
        |p: &&PartitionDefinition| p.bounds().iter().any(|b| syntax::has_function(b, UNIX_TIMESTAMP));
    match partitions.iter().find(depends) {
        Some(partition) => refuse(format!(
            "the bound of partition {:?} is computed in the time zone {zone}, and the destination's sessions are in UTC; \
             {ADVICE}",
            partition.name
        )),
        None => Ok(()),
    }
}

/// The offset from UTC with which the destination must run a statement to compute the source's values; `None` if the
/// values do not depend on it. Guards for times at which the zone had another offset are added.
pub(super) fn offset(
    a: &TableAlteration<'_>,
    guards: &mut Vec<DdlStep>,
) -> Result<Option<i32>, ConversionRefusal> {
    let context = a.r.context;
    let Some(zone) = &context.time_zone else {
        return Ok(None);
    };
    let mut needed = None;
    for column in &a.columns {
        known_default(context, column.old, column.new)?;
        let Some(inputs) = converted_columns(a, column) else {
            continue;
        };
        let name = &column.new.name;
        needed = context.offset_s;
        if needed.is_none() {
            return refuse(format!(
                "the values of column {name:?} are computed in the time zone {zone}, which has no known fixed offset from \
                 UTC; {ADVICE}"
            ));
        }
        let Some(year) = context.offset_since else {
            continue;
        };
        for input in inputs {
            let input = syntax::identifier(&input);
            guards.push(DdlStep::guard(
                a.to,
                Some(&format!(
                    "CAST({input} AS DATETIME) BETWEEN '1970-01-01' AND '{year}-01-01'"
                )),
                format!(
                    "column {name:?} is computed from times before {year}, when the time zone {zone} had other offsets \
                     from UTC; {ADVICE}"
                ),
            ));
        }
    }
    Ok(needed)
}

/// If the statement computes a column's values in the session's time zone: the columns whose times it converts.
fn converted_columns(a: &TableAlteration<'_>, column: &AlteredColumn<'_>) -> Option<Vec<String>> {
    let timestamps = |expression: &str| {
        let words = syntax::words(expression).into_iter();
        let read = words.filter(|word| a.destination.before.column(word).is_some_and(is_timestamp));
        read.collect::<Vec<_>>()
    };
    if let Some(expression) = column.computed_expression() {
        let depends = a
            .source
            .after
            .zone_dependent_columns()
            .contains(&column.source_new?);
        return depends.then(|| timestamps(expression));
    }
    if let Some(old) = column.old {
        return (is_timestamp(old) != is_timestamp(column.new)).then(|| vec![old.name.clone()]);
    }
    let Some(DefaultValue::Expression(default)) = &column.source_new?.default else {
        return None;
    };
    let calls = |function| syntax::has_function(default, function);
    // The current time is the same instant in every zone.
    let is_local = is_timestamp(column.new) && !calls("now") && !calls("current_timestamp");
    let converts = calls("from_unixtime") || calls(UNIX_TIMESTAMP) && !syntax::words(default).is_empty();
    let read = timestamps(default);
    (is_local || converts || !read.is_empty()).then_some(read)
}

/// A definition with the defaults of its TIMESTAMP columns as a session with this offset from UTC writes them.
pub(super) fn localized(table: &TableDefinition, offset_s: Option<i32>) -> TableDefinition {
    let mut table = table.clone();
    for column in &mut table.columns {
        if let (DataType::Timestamp(digits), Some(offset)) = (&column.ty, offset_s)
            && let Some(at) = column.default.as_ref().and_then(written_time).and_then(instant)
            && let Some(local) = time_text(at + i64::from(offset) * 1_000_000, *digits)
        {
            column.default = Some(DefaultValue::Text(local));
        }
    }
    table
}
