//! Backfills the values that a statement gives a table's existing rows. The log does not contain them, so where the
//! destination would produce different values, an UPDATE writes the source's.

use super::{
    DdlStep,
    alteration::{AlteredColumn, TableAlteration, same_generation, same_type},
    clock, computed,
    diff::{ChangeOrder, TableChange},
    refuse,
};
use crate::{
    ColumnDefinition, ConversionRefusal, DataType, DefaultValue, Flavor, TableDefinition,
    definition::{column_clause, same_name},
    statement::{SqlMode, time_text},
    syntax,
};

/// Functions that give another value each time: rows that are there already would differ.
const VOLATILE_FUNCTIONS: &[&str] = &[
    "uuid",
    "uuid_short",
    "rand",
    "random_bytes",
    "connection_id",
    "sys_guid",
    "user",
    "current_user",
    "session_user",
    "system_user",
    "uuid_v4",
    "uuid_v7",
    "nextval",
    "lastval",
];

/// The advice for a statement whose rows cannot get the source's values.
pub(super) const RECOPY_ADVICE: &str =
    "remove the table from the project, drop it at the destination and add it again to copy it as it is now";

/// Assignments that keep an UPDATE of `written` from setting the `ON UPDATE` columns; `alias` is empty or ends with a dot.
pub(super) fn kept_times(table: &TableDefinition, written: &str, alias: &str) -> String {
    let columns = table.columns.iter();
    columns
        .filter(|column| column.on_update_now.is_some() && !same_name(&column.name, written))
        .map(|column| format!(", {alias}{0} = {alias}{0}", syntax::identifier(&column.name)))
        .collect()
}

/// Fills added columns whose default or expression the destination does not have.
pub(super) fn of_new_columns(
    a: &TableAlteration<'_>,
    guards: &mut Vec<DdlStep>,
) -> Result<Vec<TableChange>, ConversionRefusal> {
    let mut list = Vec::new();
    for column in &a.columns {
        let name = &column.new.name;
        if column.old.is_none()
            && let Some(DefaultValue::Expression(text)) = &column.source_new.unwrap_or(column.new).default
            && let Some(function) = VOLATILE_FUNCTIONS.iter().find(|f| syntax::has_function(text, f))
        {
            return refuse(format!(
                "column {name:?} is added with a default of {function}(): rows that are there would get other values"
            ));
        }
        let expression = evaluated(a, column);
        let corrected = expression.and_then(|text| computed::corrected(a, column, text, guards));
        let Some(value) = corrected.or_else(|| missing_value(column, expression)) else {
            continue;
        };
        let choice = a.r.options.choice(&a.alter.table);
        let is_elsewhere = |word: &String| {
            a.source.after.column(word).is_some()
                && choice.is_some_and(|c| !c.takes(word) || c.name(word) != word)
        };
        if clock::reads(&value) || syntax::words(&value).iter().any(is_elsewhere) {
            let reason = format!(
                "column {name:?} gets a default that the destination cannot have, and {value} cannot be computed there \
                 for the existing rows; {RECOPY_ADVICE}"
            );
            guards.push(DdlStep::guard(a.to, None, reason));
            continue;
        }
        let value = syntax::strip_introducers(&value).unwrap_or(value);
        let kept = kept_times(a.destination.after, name, "");
        let sql = format!("UPDATE {} SET {} = {value}{kept}", a.to, syntax::identifier(name));
        list.push(TableChange::statement(ChangeOrder::Fill, sql, Vec::new()));
    }
    Ok(list)
}

/// The expression that the source evaluates for all rows: that of a generated column which is new or changes, or whose inputs do, or
/// the default of a new column.
fn evaluated<'c>(a: &TableAlteration<'_>, column: &'c AlteredColumn<'_>) -> Option<&'c str> {
    let source = column.source_new?;
    match (&source.generated, &source.default) {
        (Some(generated), _) => column.computed_expression().or_else(|| {
            let words = syntax::words(&generated.expression);
            let changes = |input: &AlteredColumn<'_>| {
                input.source_old.zip(input.source_new).is_some_and(|(old, new)| {
                    words.iter().any(|word| same_name(word, &new.name))
                        && (old.collation != new.collation
                            || !same_generation(old, new)
                            || input.changes_type() && !input.only_gets_longer())
                })
            };
            // The time zone of the statement is known only where the column itself changes.
            let is_local = a.source.after.zone_dependent_columns().contains(&source);
            (!is_local && a.columns.iter().any(changes)).then_some(generated.expression.as_str())
        }),
        (None, Some(DefaultValue::Expression(default))) if column.old.is_none() => Some(default),
        _ => None,
    }
}

/// The value that the source's rows get in a column, if the destination's definition gives them another.
fn missing_value(column: &AlteredColumn<'_>, evaluated: Option<&str>) -> Option<String> {
    let source = column.source_new?;
    if column.new.generated.is_some() {
        return None;
    }
    if let Some(expression) = evaluated.filter(|_| source.generated.is_some()) {
        return Some(format!("({expression})"));
    }
    if column.old.is_some() || column.new.default.is_some() {
        return None;
    }
    match &source.default {
        Some(DefaultValue::Text(text)) => Some(syntax::text(text)),
        Some(DefaultValue::Number(literal) | DefaultValue::Bits(literal)) => Some(literal.clone()),
        Some(DefaultValue::Expression(expression)) => Some(format!("({expression})")),
        Some(DefaultValue::Null | DefaultValue::Now(_)) => None,
        // A type that became a text has another implicit default.
        None if !source.nullable && !source.ty.is_character() && column.new.ty.is_character() => {
            implicit_default(&source.ty).map(str::to_owned)
        }
        None => None,
    }
}

/// Replaces the NULLs of columns that become NOT NULL. The source gives a TIMESTAMP the time of the statement, and
/// outside of strict mode other types their implicit default. `before` gets the changes that precede the UPDATE.
pub(super) fn replace_nulls(
    a: &TableAlteration<'_>,
    offset_s: Option<i32>,
    before: &mut TableDefinition,
    guards: &mut Vec<DdlStep>,
) -> Vec<TableChange> {
    let context = a.r.context;
    let mut list = Vec::new();
    for column in &a.columns {
        let (Some(old), Some(source)) = (column.old, column.source_new) else {
            continue;
        };
        let is_filled = source.auto_increment || source.generated.is_some() || old.generated.is_some();
        let had_nulls = old.nullable && column.source_old.is_none_or(|c| c.nullable);
        if !had_nulls || source.nullable || is_filled || context.flavor == Flavor::OceanBase {
            continue;
        }
        let value = match source.ty {
            DataType::Timestamp(digits) => Some(context.now_us)
                .filter(|now| *now > 0)
                .and_then(|now| time_text(now + i64::from(offset_s.unwrap_or(0)) * 1_000_000, digits))
                .map(|now| syntax::text(&now)),
            _ if context.is_strict() => continue,
            // In place MariaDB writes the column's former default, in a copy the implicit one. The log does not say which it did.
            _ if context.flavor == Flavor::MariaDb && column.source_old.is_some_and(has_own_default) => None,
            _ => implicit_default(&source.ty).map(str::to_owned),
        };
        let name = syntax::identifier(&old.name);
        let Some(value) = value else {
            let reason = format!(
                "column {:?} becomes NOT NULL, and what the source made of its NULLs is not known; {RECOPY_ADVICE}",
                old.name
            );
            guards.push(DdlStep::guard(a.to, Some(&format!("{name} IS NULL")), reason));
            continue;
        };
        // The value is one of the new type.
        if !same_type(&old.ty, &column.new.ty)
            && let Some(now) = before.columns.iter_mut().find(|c| c.name == old.name)
        {
            *now = ColumnDefinition {
                charset: column.new.charset.clone(),
                collation: column.new.collation.clone(),
                ..ColumnDefinition::new(&old.name, column.new.ty.clone())
            };
            let clause = format!("MODIFY COLUMN {}", column_clause(now, a.r.destination.flavor));
            list.push(TableChange::new(ChangeOrder::Prepare, clause, Vec::new()).alone());
        }
        let kept = kept_times(before, &old.name, "");
        let sql = format!("UPDATE {} SET {name} = {value}{kept} WHERE {name} IS NULL", a.to);
        let mut update = TableChange::statement(ChangeOrder::Prepare, sql, Vec::new());
        // Strict mode refuses the member with the number 0.
        update.non_strict = matches!(source.ty, DataType::Enum(_));
        list.push(update);
    }
    list
}

/// Whether a column has a default other than NULL and the implicit one of its type.
fn has_own_default(column: &ColumnDefinition) -> bool {
    match &column.default {
        None | Some(DefaultValue::Null) => false,
        Some(DefaultValue::Text(text)) => implicit_default(&column.ty) != Some(&syntax::text(text)),
        Some(DefaultValue::Number(number)) => number.chars().any(|c| c != '0' && c != '.'),
        Some(_) => true,
    }
}

/// Guards for a TIME that gets a date: each server takes the day on which it runs the statement.
pub(super) fn of_times_without_a_date(a: &TableAlteration<'_>) -> Vec<DdlStep> {
    let guard = |column: &AlteredColumn<'_>| {
        let old = column.old.filter(|old| matches!(old.ty, DataType::Time(_)))?;
        let gets_date = matches!(
            column.new.ty,
            DataType::Date | DataType::DateTime(_) | DataType::Timestamp(_)
        );
        let reason = format!(
            "the times of column {:?} got the day of the statement at the source, and would get today at the destination; \
             {RECOPY_ADVICE}",
            old.name
        );
        let condition = format!("{} IS NOT NULL", syntax::identifier(&old.name));
        gets_date.then(|| DdlStep::guard(a.to, Some(&condition), reason))
    };
    a.columns.iter().filter_map(guard).collect()
}

/// Guards for values that the source made of a CHAR with its trailing spaces, which the destination reads without them.
pub(super) fn of_padded_columns(a: &TableAlteration<'_>) -> Vec<DdlStep> {
    if !a.r.context.has(SqlMode::PadCharToFullLength) {
        return Vec::new();
    }
    let is_char = |column: &ColumnDefinition| matches!(column.ty, DataType::Char(_));
    let reads_char = |expression: &str| {
        let mut words = syntax::words(expression).into_iter();
        words.any(|word| a.source.after.column(&word).is_some_and(is_char))
    };
    let padded = a.columns.iter().filter(|column| {
        (column.old.is_some_and(is_char) && !is_char(column.new))
            || column.computed_expression().is_some_and(reads_char)
    });
    let guard = |column: &AlteredColumn<'_>| {
        let reason = format!(
            "under PAD_CHAR_TO_FULL_LENGTH column {:?} got trailing spaces that the destination would not add; {RECOPY_ADVICE}",
            column.new.name
        );
        DdlStep::guard(a.to, None, reason)
    };
    padded.map(guard).collect()
}

/// The implicit default of a NOT NULL column of this type, as a literal.
fn implicit_default(ty: &DataType) -> Option<&'static str> {
    use DataType as T;
    Some(match ty {
        T::Integer { .. } | T::Decimal { .. } | T::Real { .. } | T::Bit(_) | T::Year | T::Enum(_) => "0",
        T::Char(_) | T::VarChar(_) | T::Text(_) | T::Binary(_) | T::VarBinary(_) | T::Blob(_) | T::Set(_) => {
            "''"
        }
        T::Date => "'0000-00-00'",
        T::Time(_) => "'00:00:00'",
        T::DateTime(_) | T::Timestamp(_) => "'0000-00-00 00:00:00'",
        T::Json => "'null'",
        T::Uuid => "'00000000-0000-0000-0000-000000000000'",
        T::Inet4 => "'0.0.0.0'",
        T::Inet6 => "'::'",
        T::Geometry(_) | T::Vector(_) => return None,
    })
}
