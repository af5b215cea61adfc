//! Defers the parts of a table that depend on the time zone of the session that writes a row.
//!
//! Rows are written to the destination in UTC, and the zone in which a row was written at the source is unknown. So the
//! destination must not evaluate such an expression until applications write to it: stored columns take the source's
//! values, and indexes, checks and the triggers that compute those columns are created at switchover. Columns with a
//! [`Divergence`] are converted in the same way.

use oms_core::{GeneratedKind, ObjectKind, ObjectName};

use super::{
    CheckPolicy, DestinationStatement, Divergence, constraint, expression, index,
    report::ConversionReport,
    table::{ConversionContext, named_checks},
};
use crate::{
    CheckDefinition, ColumnDefinition, DataType, DefaultValue, DestinationTraits, Flavor, IndexDefinition,
    IndexKind, IndexPartKey, TableDefinition, TableName,
    definition::{check_clause, column_clause, index_clause},
    syntax::{self, ZoneDependence},
};

/// The comment of a unique key that the source checks only at the end of a statement or transaction. Changes are applied row by row, so
/// such a key waits for the switchover, too.
pub const DEFERRABLE_KEY: &str = "deferrable at the source";

const DEFERRAL_REASON: &str = "it depends on the session's time zone";

impl TableDefinition {
    /// The stored generated columns whose value depends on the time zone of the session that writes the row.
    pub fn zone_dependent_columns(&self) -> Vec<&ColumnDefinition> {
        let stored = |c: &&ColumnDefinition| {
            c.generated
                .as_ref()
                .is_some_and(|g| g.kept == GeneratedKind::Stored)
        };
        let columns = self.columns.iter().filter(stored);
        columns.filter(|c| column_depends(self, c, 0)).collect()
    }
}

/// How deep generated columns are followed into each other. Servers refuse circles; a text might still have one.
const MAX_DEPTH: usize = 8;

pub(super) fn column_depends(table: &TableDefinition, column: &ColumnDefinition, depth: usize) -> bool {
    column.generated.as_ref().is_some_and(|generated| {
        matches!(column.ty, DataType::Timestamp(_)) || depends(table, &generated.expression, depth)
    })
}

fn depends(table: &TableDefinition, expression: &str, depth: usize) -> bool {
    let is_virtual = |c: &ColumnDefinition| {
        c.generated
            .as_ref()
            .is_some_and(|g| g.kept == GeneratedKind::Virtual)
    };
    syntax::uses_time_zone(expression, &|name| match table.column(name) {
        Some(c) if is_virtual(c) && (depth >= MAX_DEPTH || column_depends(table, c, depth + 1)) => {
            ZoneDependence::Local
        }
        Some(c) if matches!(c.ty, DataType::Timestamp(_)) => ZoneDependence::Instant,
        _ => ZoneDependence::Other,
    })
}

/// The generation expressions, indexes and checks that are removed from a table until switchover.
#[derive(Default)]
pub(super) struct DeferredTableParts {
    /// Columns that became ordinary ones, each with the expression that a trigger gives it.
    columns: Vec<(String, String)>,
    indexes: Vec<IndexDefinition>,
    checks: Vec<CheckDefinition>,
}

/// The table without what depends on the time zone, and without the expressions of the `divergent` columns.
pub(super) fn split(
    table: &TableDefinition,
    divergent: &[(&ColumnDefinition, Divergence<'_>)],
    destination: &DestinationTraits,
    checks: CheckPolicy,
    report: &mut ConversionReport,
) -> (TableDefinition, DeferredTableParts) {
    let mut rest = table.clone();
    let mut postponed = DeferredTableParts::default();
    let divergence = |column: &ColumnDefinition| divergent.iter().find(|d| d.0 == column).map(|d| d.1);
    let zone_dependent = table.zone_dependent_columns();
    let copied: Vec<&ColumnDefinition> = table
        .columns
        .iter()
        .filter(|c| zone_dependent.contains(c) || divergence(c).is_some())
        .collect();
    for &column in &copied {
        let label = format!("column {}", syntax::identifier(&column.name));
        let written = column
            .generated
            .as_ref()
            .map(|g| match divergence(column) {
                Some(Divergence::JsonDecimal) => syntax::json_decimals_as_text(
                    &g.expression,
                    matches!(column.ty, DataType::Decimal { .. }),
                ),
                _ => g.expression.clone(),
            })
            .map(|text| of_new_row(table, &copied, &text, 0));
        let Some(value) = written.and_then(|text| expression::adapt(&text, destination)) else {
            report.refuse_construct(format!(
                "{label} is generated from a text in a character set the destination lacks"
            ));
            continue;
        };
        let Some(new) = rest.columns.iter_mut().find(|c| c.name == column.name) else {
            continue;
        };
        let from = new.generated.take().map(|g| g.expression).unwrap_or_default();
        let to = "an ordinary column with the source's values, computed by triggers from the switchover on";
        match divergence(column) {
            // The triggers compute as the destination does.
            Some(why) => report.weakened(
                &label,
                &format!("generated column that {}", why.reason()),
                from,
                to,
            ),
            None => report.changed(
                &label,
                "generated column that depends on the session's time zone",
                from,
                to,
            ),
        }
        let in_primary_key = table
            .primary_key()
            .and_then(IndexDefinition::whole_columns)
            .is_some_and(|key| key.iter().any(|c| c.eq_ignore_ascii_case(&column.name)));
        // OceanBase asks for the value of a NOT NULL column before a trigger can give it.
        if destination.flavor == Flavor::OceanBase && !new.nullable && !in_primary_key {
            new.nullable = true;
            report.lost(&label, "NOT NULL of a generated column", "NOT NULL");
        } else if destination.flavor == Flavor::OceanBase && divergence(column) == Some(Divergence::Key) {
            new.default = Some(DefaultValue::Text("0".to_owned()));
        }
        postponed.columns.push((column.name.clone(), value));
    }
    let waits = |index: &IndexDefinition| {
        index.comment == DEFERRABLE_KEY
            || index.kind != IndexKind::Primary
                && index.parts.iter().any(|part| match &part.key {
                    IndexPartKey::Column(name) => {
                        rest.column(name).is_some_and(|c| column_depends(&rest, c, 0))
                    }
                    IndexPartKey::Expression(text) => depends(table, text, 0),
                })
    };
    (postponed.indexes, rest.indexes) = table.indexes.iter().cloned().partition(waits);
    if checks == CheckPolicy::WithTable {
        let waits = |check: &CheckDefinition| check.enforced && depends(table, &check.expression, 0);
        (postponed.checks, rest.checks) = table.checks.iter().cloned().partition(waits);
    }
    for column in &mut rest.columns {
        if let Some(expression) = column.check.take_if(|check| depends(table, check, 0)) {
            let check = CheckDefinition {
                name: None,
                expression,
                enforced: true,
            };
            match checks {
                CheckPolicy::WithTable => postponed.checks.push(check),
                CheckPolicy::AtSwitchover => rest.checks.push(check),
            }
        }
    }
    (rest, postponed)
}

/// An expression as a trigger says it: over those columns of the new row that hold values of their own.
fn of_new_row(
    table: &TableDefinition,
    copied: &[&ColumnDefinition],
    expression: &str,
    depth: usize,
) -> String {
    syntax::replace_columns(expression, &|name| {
        let column = table.column(name)?;
        Some(match &column.generated {
            // A trigger runs before the server computes generated columns.
            Some(generated) if depth < MAX_DEPTH && !copied.contains(&column) => {
                let inner = of_new_row(table, copied, &generated.expression, depth + 1);
                match super::column::cast_target(&column.ty) {
                    Some(ty) => format!("cast(({inner}) as {ty})"),
                    None => format!("({inner})"),
                }
            }
            _ => format!("NEW.{}", syntax::identifier(&column.name)),
        })
    })
}

impl DeferredTableParts {
    /// The statements that the switchover runs. `converted` is the destination's table.
    pub(super) fn statements(
        &self,
        work: &ConversionContext<'_>,
        name: &TableName,
        converted: &TableDefinition,
        report: &mut ConversionReport,
    ) -> Vec<DestinationStatement> {
        let mut list = Vec::new();
        let mut add = |kind, part: &str, sql| {
            let object = ObjectName {
                kind,
                database: name.database.clone(),
                table: name.table.clone(),
                part: part.to_owned(),
            };
            list.push(DestinationStatement { object, sql });
        };
        // OceanBase computes a virtual column in the time zone in which it was defined, which is UTC so far.
        let in_utc = |c: &&ColumnDefinition| {
            let at_source = work.table.column(&c.name);
            work.destination.flavor == Flavor::OceanBase
                && at_source.is_some_and(|c| column_depends(work.table, c, 0))
        };
        let mut in_utc: Vec<&ColumnDefinition> = converted.columns.iter().filter(in_utc).collect();
        for old in &self.indexes {
            if let Some(new) = index::convert(work, old, converted, report) {
                let label = format!("key {}", syntax::identifier(&new.name));
                let why = if new.comment == DEFERRABLE_KEY {
                    "it is deferrable"
                } else {
                    DEFERRAL_REASON
                };
                report.changed(&label, why, "with the table", "at the switchover");
                let is_part = |c: &mut &ColumnDefinition| {
                    let mut parts = new.parts.iter();
                    parts.any(|p| matches!(&p.key, IndexPartKey::Column(name) if name.eq_ignore_ascii_case(&c.name)))
                };
                for column in in_utc.extract_if(.., is_part) {
                    for sql in redefined(name, converted, column) {
                        add(ObjectKind::Index, &new.name, sql);
                    }
                }
                let clause = index_clause(&new, work.destination.flavor);
                add(
                    ObjectKind::Index,
                    &new.name,
                    format!("ALTER TABLE {name} ADD {clause}"),
                );
            }
        }
        for column in in_utc {
            let label = format!("column {}", syntax::identifier(&column.name));
            report.weakened(
                &label,
                "time zone in which it is computed",
                "the session's",
                "UTC",
            );
        }
        let checks: Vec<_> = self
            .checks
            .iter()
            .filter_map(|old| constraint::check(work, old, report))
            .collect();
        for check in named_checks(&checks, &name.table) {
            let part = check.name.as_deref().unwrap_or_default();
            let label = format!("check {}", syntax::identifier(part));
            report.changed(&label, DEFERRAL_REASON, "with the table", "at the switchover");
            add(
                ObjectKind::Check,
                part,
                format!("ALTER TABLE {name} ADD {}", check_clause(&check)),
            );
        }
        if !self.columns.is_empty() {
            let assignments: Vec<String> = self
                .columns
                .iter()
                .map(|(column, value)| format!("NEW.{} = {value}", syntax::identifier(column)))
                .collect();
            for event in ["INSERT", "UPDATE"] {
                let trigger = trigger_name(&name.table, "generated", event);
                let sql = format!(
                    "CREATE TRIGGER {} BEFORE {event} ON {name} FOR EACH ROW SET {}",
                    TableName::new(&name.database, &trigger),
                    assignments.join(", ")
                );
                if work.destination.flavor == Flavor::OceanBase {
                    // OceanBase wants a default database, even with all names in full.
                    let database = syntax::identifier(&name.database);
                    add(ObjectKind::Trigger, &trigger, format!("USE {database}"));
                }
                add(ObjectKind::Trigger, &trigger, sql);
            }
        }
        list
    }
}

/// Drops a virtual column of OceanBase and adds it in the same place. MODIFY would keep its time zone.
fn redefined(name: &TableName, table: &TableDefinition, column: &ColumnDefinition) -> [String; 2] {
    let before = table.columns.iter().take_while(|c| c.name != column.name).last();
    let place = before.map_or("FIRST".to_owned(), |c| {
        format!("AFTER {}", syntax::identifier(&c.name))
    });
    let clause = column_clause(column, Flavor::OceanBase);
    [
        format!(
            "ALTER TABLE {name} DROP COLUMN {}",
            syntax::identifier(&column.name)
        ),
        format!("ALTER TABLE {name} ADD COLUMN {clause} {place}"),
    ]
}

pub(super) fn name_checksum(name: &str) -> u32 {
    name.bytes()
        .fold(0, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()))
}

/// A name of at most 64 characters that no other table's trigger has.
pub(super) fn trigger_name(table: &str, purpose: &str, event: &str) -> String {
    const MAX_STEM_CHARACTERS: usize = 47;
    let event = event.to_ascii_lowercase();
    if table.chars().count() <= MAX_STEM_CHARACTERS {
        return format!("{table}_{purpose}_{event}");
    }
    let sum = name_checksum(table);
    let stem: String = table.chars().take(MAX_STEM_CHARACTERS - 9).collect();
    format!("{stem}_{sum:08x}_{purpose}_{event}")
}
