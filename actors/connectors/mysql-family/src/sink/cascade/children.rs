//! Lists the rows that a referential action changes, for the journal of a polled destination. Pure.

use oms_core::{
    ApplyMode, CivilDateTime, ColumnType, Failure, Row, RowBuilder, RowOp, Value, time_text::parse_date_time,
};

use super::action::{ReferentialAction, condition};
use crate::sink::{
    encoding::plan::{TablePlan, TablePlans},
    session::impossible,
};

/// Rows that are listed at once.
pub(super) const PAGE_ROWS: usize = 4_096;

/// The query for a page of the action's rows: their keys before it, and after it.
pub(super) fn query(
    plans: &TablePlans,
    action: &ReferentialAction,
    offset: usize,
) -> Result<Vec<u8>, Failure> {
    let plan = plans.get(action.table)?;
    let before: Vec<&[u8]> = plan.key_plans().map(|column| column.name.as_slice()).collect();
    let mut listed = before.clone();
    for column in plan.key_plans() {
        let assigned = action.set.iter().flatten().find(|set| set.0 == column.source);
        listed.push(assigned.map_or(&column.name, |set| &set.1));
    }

    let order: Vec<String> = (1..=before.len()).map(|n| n.to_string()).collect();
    let page = format!(
        " ORDER BY {} LIMIT {PAGE_ROWS} OFFSET {offset} FOR UPDATE",
        order.join(",")
    );
    Ok([
        b"SELECT ".as_slice(),
        &listed.join(&b','),
        b" FROM ",
        &plan.target,
        b" WHERE ",
        &condition(plans, action.table, &action.columns, &action.keys)?,
        page.as_bytes(),
    ]
    .concat())
}

/// A row of [`query`] as a change whose images have only the key.
pub(super) fn change(
    plan: &TablePlan,
    action: &ReferentialAction,
    row: &mysql_async::Row,
) -> Result<RowOp, Failure> {
    let after = action
        .set
        .as_ref()
        .map(|_| image(plan, row, plan.key_plans().count()));
    Ok(RowOp {
        table: action.table,
        mode: ApplyMode::Strict,
        before: Some(image(plan, row, 0)?),
        after: after.transpose()?,
        origin: None,
        cascades: false,
    })
}

fn image(plan: &TablePlan, row: &mysql_async::Row, first: usize) -> Result<Row, Failure> {
    let unexpected = || impossible(format!("{}: a key of an unexpected form", plan.name));
    let mut values = vec![Value::Absent; plan.rules.source_columns];
    for (index, column) in plan.key_plans().enumerate() {
        let (Some(mysql_async::Value::Bytes(text)), Some(place)) =
            (row.as_ref(first + index), values.get_mut(column.source))
        else {
            return Err(unexpected());
        };
        *place = parsed(&column.from, text).ok_or_else(unexpected)?;
    }
    RowBuilder::build(values.into_iter()).map_err(|e| unexpected().with_source(e))
}

/// A value of the text protocol, of a type that the journal accepts in keys.
fn parsed<'t>(ty: &ColumnType, bytes: &'t [u8]) -> Option<Value<'t>> {
    use ColumnType as T;
    let text = std::str::from_utf8(bytes).ok();
    Some(match ty {
        T::Binary { .. } | T::VarBinary { .. } => Value::Bytes(bytes),
        T::Char { .. } | T::VarChar { .. } => Value::Text(bytes),
        T::Integer { unsigned: true, .. } => Value::UInt(text?.parse().ok()?),
        T::Integer { .. } => Value::Int(text?.parse().ok()?),
        T::Date => Value::Date(parse_date_time(text?)?.date),
        T::DateTime { .. } => Value::DateTime(parse_date_time(text?)?),
        T::Timestamp { .. } => match parse_date_time(text?)? {
            zero if zero == CivilDateTime::default() => Value::Timestamp(0),
            time => Value::Timestamp(time.to_epoch_micros()?),
        },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_as_the_log_gives_them() {
        let timestamp = ColumnType::Timestamp { fraction: 2 };
        let integer = |unsigned| ColumnType::Integer { bytes: 8, unsigned };
        for (ty, text, expected) in [
            (
                timestamp.clone(),
                "1970-01-02 00:01:01.25",
                Some(Value::Timestamp(86_461_250_000)),
            ),
            (timestamp, "0000-00-00 00:00:00", Some(Value::Timestamp(0))),
            (integer(true), "007", Some(Value::UInt(7))),
            (integer(false), "-7", Some(Value::Int(-7))),
            (integer(false), "x", None),
        ] {
            assert_eq!(parsed(&ty, text.as_bytes()), expected, "{text}");
        }
    }
}
