//! Emulates the defaults of TEXT, BLOB and JSON columns, which OceanBase does not allow, with triggers created at the switchover.
//!
//! A trigger cannot tell a column that was left out from NULL. OceanBase refuses an INSERT without a NOT NULL column before any
//! trigger runs, so such a column is created nullable and gets a check. No UPDATE trigger is used: with one, OceanBase runs the
//! actions of foreign keys as if the key had changed.

use std::mem::discriminant;

use oms_core::{ObjectKind, ObjectName};

use super::{
    DestinationStatement, expression,
    report::ConversionReport,
    table::ConversionContext,
    time_zone::{name_checksum, trigger_name},
};
use crate::{
    ColumnDefinition, DataType, DefaultValue, IndexPart, IndexPartKey, TableDefinition, TableName, syntax,
};

/// How the names begin of the checks that stand for NOT NULL.
pub const NOT_NULL_CHECK_PREFIX: &str = "omsnode_not_null_";

/// The words that a default may use. A trigger with a function that the server lacks is created, and then fails every
/// INSERT.
const ALLOWED_WORDS: [&str; 12] = [
    "(",
    ")",
    ",",
    "concat",
    "json_array",
    "json_object",
    "json_quote",
    "lower",
    "repeat",
    "unhex",
    "upper",
    "uuid",
];

/// The value that a trigger gives a converted column for the source's default; `None`: no trigger does.
fn value(work: &ConversionContext<'_>, column: &ColumnDefinition) -> Option<String> {
    let (options, destination) = (work.options, work.destination);
    let applies = options.keeps_behaviour
        && options.switches_over
        && destination.lacks_large_defaults()
        && matches!(column.ty, DataType::Text(_) | DataType::Blob(_) | DataType::Json);
    if !applies || is_redefined(work, column) || is_in_primary_key(work, column) {
        return None;
    }
    match work.table.column(&column.name)?.default.as_ref()? {
        DefaultValue::Text(text) => Some(syntax::text(text)),
        DefaultValue::Number(literal) | DefaultValue::Bits(literal) => Some(literal.clone()),
        DefaultValue::Expression(text) => {
            let is_known = syntax::operations(text)
                .iter()
                .all(|name| ALLOWED_WORDS.contains(&name.as_str()));
            let reads_column = syntax::words(text)
                .iter()
                .any(|word| work.table.column(word).is_some());
            let is_null = text.eq_ignore_ascii_case("null");
            expression::adapt(text, destination).filter(|_| is_known && !reads_column && !is_null)
        }
        DefaultValue::Null | DefaultValue::Now(_) => None,
    }
}

/// Whether the destination has the column already, as NOT NULL or with another kind of type.
fn is_redefined(work: &ConversionContext<'_>, column: &ColumnDefinition) -> bool {
    let existing = work
        .existing
        .and_then(|table| table.columns.get(table.column_index(&column.name)?));
    let wanted = column.ty.to_column_type(
        column.charset.as_deref().unwrap_or(&work.charset.charset),
        column.collation.as_deref().unwrap_or(&work.charset.collation),
    );
    existing.is_some_and(|existing| {
        !existing.nullable || wanted.is_none_or(|ty| discriminant(&ty) != discriminant(&existing.ty))
    })
}

fn is_in_primary_key(work: &ConversionContext<'_>, column: &ColumnDefinition) -> bool {
    let is_column = |part: &IndexPart| matches!(&part.key, IndexPartKey::Column(name) if name.eq_ignore_ascii_case(&column.name));
    work.table
        .primary_key()
        .is_some_and(|key| key.parts.iter().any(is_column))
}

/// Whether a trigger takes over the default of a column whose type is converted. If so, the column becomes nullable and that is reported.
pub(super) fn replaces_default(
    work: &ConversionContext<'_>,
    column: &mut ColumnDefinition,
    label: &str,
    report: &mut ConversionReport,
) -> bool {
    let Some(value) = value(work, column) else {
        return false;
    };
    let to = "a trigger from the switchover on";
    match std::mem::replace(&mut column.nullable, true) {
        true => report.weakened(label, "default that also replaces NULL in an INSERT", value, to),
        false => report.changed(
            label,
            "default; the column is nullable, and NULL in an INSERT gives the default",
            value,
            to,
        ),
    }
    true
}

/// The name of the check that keeps NULL out of a column. Names of checks are unique in a database.
fn check_name(table: &str, column: &str) -> String {
    let stem: String = column.chars().take(32).collect();
    format!(
        "{NOT_NULL_CHECK_PREFIX}{stem}_{:08x}",
        name_checksum(&format!("{table}.{column}"))
    )
}

/// The statements that the switchover runs. `converted` is the destination's table.
pub(super) fn statements(
    work: &ConversionContext<'_>,
    name: &TableName,
    converted: &TableDefinition,
) -> Vec<DestinationStatement> {
    let statement = |kind, part: &str, sql| DestinationStatement {
        object: ObjectName {
            kind,
            database: name.database.clone(),
            table: name.table.clone(),
            part: part.to_owned(),
        },
        sql,
    };
    let (mut defaults, mut list) = (Vec::new(), Vec::new());
    for column in &converted.columns {
        let Some(value) = value(work, column) else {
            continue;
        };
        let quoted = syntax::identifier(&column.name);
        defaults.push(format!(
            "IF NEW.{quoted} IS NULL THEN SET NEW.{quoted} = {value}; END IF;"
        ));
        if work.destination.supports.checks && work.table.column(&column.name).is_some_and(|c| !c.nullable) {
            let check = check_name(&name.table, &column.name);
            let add = format!(
                "ALTER TABLE {name} ADD CONSTRAINT {} CHECK ({quoted} IS NOT NULL)",
                syntax::identifier(&check)
            );
            list.push(statement(ObjectKind::Check, &check, add));
        }
    }
    if !defaults.is_empty() {
        let trigger = trigger_name(&name.table, "default", "INSERT");
        let create = format!(
            "CREATE TRIGGER {} BEFORE INSERT ON {name} FOR EACH ROW BEGIN {} END",
            TableName::new(&name.database, &trigger),
            defaults.join(" ")
        );
        // OceanBase wants a default database, even with all names in full.
        let database = format!("USE {}", syntax::identifier(&name.database));
        list.extend([database, create].map(|sql| statement(ObjectKind::Trigger, &trigger, sql)));
    }
    list
}
