//! Locates the target rows of many changes to a table without a key, by one query instead of one scan each.

use std::collections::{BTreeMap, HashMap};

use oms_core::{Failure, RowOp};

use super::plan::{ColumnPlan, TablePlan, literal, numbered};
use crate::connection::Session;

/// The texts of a row's columns; `None` is NULL.
type RowTexts = Vec<Option<String>>;

/// For the changes by their place in `ops`, the condition for the place where a row with their old values is now.
///
/// These are hints. A change checks the values again, and searches the table if the row has gone or has no hint.
pub(super) async fn locate(
    session: &Session,
    plans: &[TablePlan],
    ops: &[RowOp],
) -> Result<HashMap<usize, String>, Failure> {
    let mut tables: BTreeMap<u32, BTreeMap<RowTexts, Vec<usize>>> = BTreeMap::new();
    for (place, op) in ops.iter().enumerate() {
        let plan = numbered(plans, op.table)?;
        if let Some(before) = op.before.as_ref().filter(|_| plan.key.is_none() && !op.cascades) {
            let texts = plan.columns.iter().map(|column| plan.text(column, before));
            let texts = texts.collect::<Result<RowTexts, Failure>>()?;
            let rows = tables.entry(op.table).or_default();
            rows.entry(texts).or_default().push(place);
        }
    }
    let mut found = HashMap::new();
    for (table, rows) in tables {
        let plan = numbered(plans, table)?;
        // The search of a single change ends at its row.
        if rows.values().map(Vec::len).sum::<usize>() < 2 {
            continue;
        }
        let query = query(plan, &rows);
        let located = session.rows(&query, &[]).await;
        let located = located.map_err(|failure| failure.context(&plan.name))?;
        let mut places: Vec<Vec<usize>> = rows.into_values().collect();
        for row in &located {
            let number = usize::try_from(session.get::<i32>(row, 0)?).ok();
            if let Some(place) = number.and_then(|number| places.get_mut(number)?.pop()) {
                let (relation, tuple): (u32, &str) = (session.get(row, 1)?, session.get(row, 2)?);
                found.insert(place, format!("tableoid = '{relation}' AND ctid = '{tuple}'"));
            }
        }
    }
    Ok(found)
}

/// A value in the form in which it is compared. Arrays are equal also if both hold NULL, and they can be hashed.
fn comparable(column: &ColumnPlan, value: &str) -> String {
    match column.compares_as_text() {
        true => format!("ARRAY[CASE num_nulls({value}) WHEN 0 THEN concat({value}) END COLLATE \"C\"]"),
        false => format!("ARRAY[{value}::{}]", column.to.ty.cast()),
    }
}

/// Selects the number of a wanted row with `tableoid` and `ctid`, at most as often as it is wanted.
fn query(plan: &TablePlan, rows: &BTreeMap<RowTexts, Vec<usize>>) -> String {
    let typed = |column: &ColumnPlan, text: &Option<String>| {
        format!("{}::{}", literal(text.as_deref()), column.to.ty.cast())
    };
    let values = rows.iter().enumerate().map(|(number, (texts, places))| {
        let cells = plan.columns.iter().zip(texts);
        let cells: Vec<String> = cells.map(|(column, text)| typed(column, text)).collect();
        format!("({number}, {}, {})", places.len(), cells.join(", "))
    });
    let mut conditions = Vec::new();
    for (at, column) in plan.columns.iter().enumerate() {
        let (stored, wanted) = (format!("t.{}", column.name), format!("w.column{}", at + 3));
        conditions.push(format!(
            "{} = {}",
            comparable(column, &stored),
            comparable(column, &wanted)
        ));
        if column.is_indexed {
            let texts = || rows.keys().filter_map(move |texts| texts.get(at));
            let listed: Vec<String> = texts().map(|text| typed(column, text)).collect();
            let nulls = match texts().any(Option::is_none) {
                true => format!(" OR {stored} IS NULL"),
                false => String::new(),
            };
            conditions.push(format!("({stored} IN ({}){nulls})", listed.join(", ")));
        }
    }
    format!(
        "SELECT number, relation, tuple::text FROM (SELECT w.column1, w.column2, t.tableoid, t.ctid, row_number() OVER (PARTITION BY w.column1) \
         FROM {} t JOIN (VALUES {}) w ON {}) AS found (number, wanted, relation, tuple, nth) WHERE nth <= wanted",
        plan.target,
        values.collect::<Vec<_>>().join(", "),
        conditions.join(" AND ")
    )
}
