//! Numbers existing rows when an AUTO_INCREMENT column is added or a column becomes one. The source numbers the rows
//! that hold 0 or NULL in that column, in the order of InnoDB's clustered index.

use super::{
    DdlPart, DdlPostcondition, DdlSession, DdlStep,
    alteration::{AlteredColumn, TableAlteration},
    diff::{ChangeOrder, ColumnOrigins, TableChange},
    existing_rows::{RECOPY_ADVICE, kept_times},
};
use crate::{
    AlterClause, ColumnDefinition, DataType, Flavor, SqlMode, TableDefinition, TableOption,
    definition::{column_clause, same_name},
    syntax::identifier,
};

/// Gives the destination's rows the source's numbers, or adds a guard against rows that would need one. MySQL and
/// MariaDB number as the source does; OceanBase keeps 0 and has another order, so an UPDATE numbers there. `before` and
/// `origins` get the column that is added for it.
pub(super) fn number(
    a: &TableAlteration<'_>,
    before: &mut TableDefinition,
    origins: &mut ColumnOrigins,
    session: &mut DdlSession,
    guards: &mut Vec<DdlStep>,
) -> Vec<TableChange> {
    let begins = |c: &&AlteredColumn<'_>| c.new.auto_increment && c.old.is_none_or(|old| !old.auto_increment);
    let Some(column) = a.columns.iter().find(begins) else {
        return Vec::new();
    };
    let flavor = a.r.destination.flavor;
    let name = &column.old.unwrap_or(column.new).name;
    let keeps_zero = column.old.is_some() && a.r.context.has(SqlMode::NoAutoValueOnZero);
    let unnumbered = |alias: &str| match keeps_zero {
        true => format!("{alias}{} IS NULL", identifier(name)),
        false => format!("COALESCE({alias}{}, 0) = 0", identifier(name)),
    };
    let steps = a.r.context.auto_increment.unwrap_or((1, 1));
    if flavor != Flavor::OceanBase {
        (session.keeps_zero, session.auto_increment) = (keeps_zero, Some(steps));
    }
    let is_plain = column.old.map_or_else(
        || before.column(name).is_none(),
        |old| matches!(old.ty, DataType::Integer { .. }),
    );
    let order = row_order(a).filter(|_| flavor != Flavor::OceanBase || is_plain && steps == (1, 1));
    let (Some(order), Some(first)) = (order, first_number(a)) else {
        let reason = format!(
            "column {name:?} gets AUTO_INCREMENT, and the numbers that the source gave the existing rows cannot be \
             computed at the destination; {RECOPY_ADVICE}"
        );
        let condition = column.old.map(|_| unnumbered(""));
        guards.push(DdlStep::guard(a.to, condition.as_deref(), reason));
        return Vec::new();
    };
    if flavor != Flavor::OceanBase {
        return Vec::new();
    }
    let mut list = Vec::new();
    if column.old.is_none() {
        let plain = ColumnDefinition {
            nullable: false,
            ..ColumnDefinition::new(name, column.new.ty.clone())
        };
        let fact = DdlPostcondition::new(a.to, DdlPart::Column(name.clone()), true);
        let clause = format!("ADD COLUMN {}", column_clause(&plain, flavor));
        list.push(TableChange::new(ChangeOrder::Prepare, clause, vec![fact]));
        before.columns.push(plain);
        origins.retain(|(other, _)| !same_name(other, name));
    }
    // A row gets one more than the largest number before it: `n` counts the rows that get one, and `given - n` is how
    // far a number that was there has moved the counter ahead of that.
    let each = |write: &dyn Fn(usize, &str) -> String, between: &str| {
        let parts: Vec<String> = order
            .iter()
            .enumerate()
            .map(|(i, c)| write(i, &identifier(c)))
            .collect();
        parts.join(between)
    };
    let (to, quoted, missing) = (a.to, identifier(name), unnumbered(""));
    let keys = each(&|i, _| format!("k{i}"), ", ");
    let counted = format!(
        "SELECT {}, CAST({quoted} AS DECIMAL(30)) AS given, COUNT(CASE WHEN {missing} THEN 1 END) OVER (ORDER BY {} ROWS \
         UNBOUNDED PRECEDING) AS n FROM {to}",
        each(&|i, c| format!("{c} AS k{i}"), ", "),
        each(&|_, c| c.to_owned(), ", "),
    );
    let sql = format!(
        "UPDATE {to} AS t JOIN (SELECT {keys}, n + GREATEST({}, COALESCE(MAX(given - n) OVER (ORDER BY {keys} ROWS \
         UNBOUNDED PRECEDING), 0)) AS number FROM ({counted}) AS counted) AS numbered ON {} SET t.{quoted} = \
         numbered.number{} WHERE {}",
        first.saturating_sub(1),
        each(&|i, c| format!("t.{c} = numbered.k{i}"), " AND "),
        kept_times(before, name, "t."),
        unnumbered("t."),
    );
    list.push(TableChange::statement(ChangeOrder::Prepare, sql, Vec::new()));
    list
}

/// Where the source's counter began, if that is known.
fn first_number(a: &TableAlteration<'_>) -> Option<u64> {
    let said = a.alter.clauses.iter().rev().find_map(|clause| match clause {
        AlterClause::Option(TableOption::AutoIncrement(next)) => Some(*next),
        _ => None,
    });
    let table = a.source.before;
    let has_counter = table.columns.iter().any(|c| c.auto_increment);
    match said {
        _ if has_counter => None,
        None if table.options.auto_increment.is_some() => None,
        said => Some(said.unwrap_or(1)),
    }
}

/// The columns by which the source reads the rows, if the destination has the same rows and sorts them alike.
fn row_order(a: &TableAlteration<'_>) -> Option<Vec<String>> {
    let table = a.source.before;
    let is_innodb = (table.options.engine.as_deref()).is_none_or(|e| e.eq_ignore_ascii_case("InnoDB"));
    let sorts = a
        .alter
        .clauses
        .iter()
        .any(|c| matches!(c, AlterClause::OrderBy(_)));
    let is_whole = a.r.options.choice(&a.alter.table).is_none();
    let is_logged = a.r.source.flavor != Flavor::OceanBase && a.r.context.now_us > 0;
    if !(is_innodb && is_whole && is_logged) || sorts || table.partitioning.is_some() {
        return None;
    }
    let not_null = |name: &&str| table.column(name).is_some_and(|c| !c.nullable);
    let key = table.primary_key().or_else(|| {
        let mut unique = table.indexes.iter().filter(|index| index.is_unique());
        unique.find(|index| index.whole_columns().is_some_and(|all| all.iter().all(not_null)))
    })?;
    let columns = key.whole_columns()?;
    let collation = |c: &ColumnDefinition| {
        let name = c.collation.as_deref().unwrap_or_default();
        name.replace("utf8mb3_", "utf8mb4_").replace("utf8_", "utf8mb4_")
    };
    let sorts_alike = |name: &&str| match (table.column(name), a.destination.before.column(name)) {
        (Some(here), Some(there)) => {
            let is_list = matches!(here.ty, DataType::Enum(_) | DataType::Set(_));
            here.ty == there.ty && collation(here) == collation(there) && !is_list
        }
        _ => false,
    };
    (columns.iter().all(sorts_alike) && key.parts.iter().all(|part| !part.descending))
        .then(|| columns.into_iter().map(str::to_owned).collect())
}
