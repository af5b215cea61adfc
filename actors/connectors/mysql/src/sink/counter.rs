//! SQL that adds the difference of a change to counter columns. Pure.
//!
//! The arithmetic is in DECIMAL, which is exact and holds the differences of unsigned integers. NULL counts as 0.

use oms_core::{ColumnType, Failure, Row, RowBuilder, Value};

use super::{
    plan::{ColumnPlan, TablePlan},
    session::impossible,
    statement::unfit_in,
    table_rule::changes,
    value,
};

/// The counters that an update changes.
pub(super) fn changed<'p>(plan: &'p TablePlan, before: &Row, after: &Row) -> Vec<&'p ColumnPlan> {
    let columns = plan.columns.iter();
    columns
        .filter(|c| plan.conflicts.is_counter(c) && changes(c, before, after))
        .collect()
}

/// Whether the images are those of an update that changes counters, and no other written column.
pub(super) fn only_changed(plan: &TablePlan, before: Option<&Row>, after: Option<&Row>) -> bool {
    let (Some(before), Some(after)) = (before, after) else {
        return false;
    };
    let mut changed = plan
        .columns
        .iter()
        .filter(|c| changes(c, before, after))
        .peekable();
    changed.peek().is_some() && changed.all(|c| plan.conflicts.is_counter(c))
}

/// The row with NULL in its counters: the image from which an insert adds them.
pub(super) fn cleared(plan: &TablePlan, row: &Row) -> Result<Row, Failure> {
    if plan.conflicts.counters.is_empty() {
        return Ok(row.clone());
    }
    let values = (0..row.len()).map(|at| match plan.conflicts.counters.contains(&at) {
        true => Value::Null,
        false => row.get(at),
    });
    RowBuilder::build(values)
        .map_err(|e| impossible(format!("{}: clearing counters", plan.name)).with_source(e))
}

/// Appends a counter's new value. It becomes NULL with the source's if no other site has added to it.
pub(super) fn assigned(
    sql: &mut Vec<u8>,
    plan: &TablePlan,
    column: &ColumnPlan,
    before: &Row,
    after: &Row,
) -> Result<(), Failure> {
    if !after.get(column.source).is_null() {
        return sum(sql, plan, column, before, after);
    }
    sql.extend_from_slice(b"NULLIF(");
    sum(sql, plan, column, before, after)?;
    sql.extend_from_slice(b",0)");
    Ok(())
}

/// Appends ` AND` a condition for each changed counter: that its column holds the sum.
pub(super) fn append_fit_conditions(
    sql: &mut Vec<u8>,
    plan: &TablePlan,
    before: &Row,
    after: &Row,
) -> Result<(), Failure> {
    for column in changed(plan, before, after) {
        let (least, greatest) = range(&column.to).ok_or_else(|| impossible("a counter that is no number"))?;
        sql.extend_from_slice(b" AND (");
        sum(sql, plan, column, before, after)?;
        sql.extend_from_slice(format!(" BETWEEN {least} AND {greatest})").as_bytes());
    }
    Ok(())
}

fn sum(
    sql: &mut Vec<u8>,
    plan: &TablePlan,
    column: &ColumnPlan,
    before: &Row,
    after: &Row,
) -> Result<(), Failure> {
    let scale = match column.to {
        ColumnType::Decimal { scale, .. } => scale,
        _ => 0,
    };
    sql.extend_from_slice(b"IFNULL(");
    sql.extend_from_slice(&column.name);
    for (start, row) in [(",0)+(CAST(", after), ("-CAST(", before)] {
        sql.extend_from_slice(start.as_bytes());
        let number = row.get(column.source);
        if number.is_null() {
            sql.push(b'0');
        } else {
            value::write(sql, column, number).map_err(|e| unfit_in(plan, row, column, e))?;
        }
        sql.extend_from_slice(format!(" AS DECIMAL(65,{scale}))").as_bytes());
    }
    sql.push(b')');
    Ok(())
}

/// The least and the greatest value of a type, as literals.
fn range(ty: &ColumnType) -> Option<(String, String)> {
    let (least, greatest, unsigned) = match *ty {
        ColumnType::Integer { bytes, unsigned } => {
            let bits = u32::from(bytes).clamp(1, 8) * 8 - u32::from(!unsigned);
            let beyond = 1i128 << bits;
            ((-beyond).to_string(), (beyond - 1).to_string(), unsigned)
        }
        ColumnType::Decimal {
            precision,
            scale,
            unsigned,
        } => {
            let nines = |count: u8| "9".repeat(usize::from(count));
            let greatest = match (precision.saturating_sub(scale), scale) {
                (whole, 0) => nines(whole),
                (0, _) => format!("0.{}", nines(scale)),
                (whole, _) => format!("{}.{}", nines(whole), nines(scale)),
            };
            (format!("-{greatest}"), greatest, unsigned)
        }
        _ => return None,
    };
    Some((if unsigned { "0".to_owned() } else { least }, greatest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_those_of_the_types() {
        let integer = |bytes, unsigned| ColumnType::Integer { bytes, unsigned };
        let decimal = |precision, scale, unsigned| ColumnType::Decimal {
            precision,
            scale,
            unsigned,
        };
        for (ty, least, greatest) in [
            (integer(1, false), "-128", "127"),
            (integer(3, true), "0", "16777215"),
            (integer(8, true), "0", "18446744073709551615"),
            (decimal(5, 2, false), "-999.99", "999.99"),
            (decimal(2, 2, true), "0", "0.99"),
            (decimal(3, 0, false), "-999", "999"),
        ] {
            assert_eq!(range(&ty), Some((least.to_owned(), greatest.to_owned())));
        }
    }
}
