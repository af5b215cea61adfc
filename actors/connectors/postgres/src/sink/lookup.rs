//! Locates the target rows of many changes to a table without a key, by one query instead of one scan each.

use std::collections::{BTreeMap, HashMap};

use oms_core::{Failure, Row, RowOp};

use super::plan::{ColumnPlan, TablePlan, literal, numbered};
use crate::{
    connection::Session,
    sql::{FORCE_INDEXES, RESET_PLANNER},
};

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
    let mut tables: BTreeMap<u32, Vec<(usize, &Row)>> = BTreeMap::new();
    for (place, op) in ops.iter().enumerate() {
        let plan = numbered(plans, op.table)?;
        if let Some(before) = op.before.as_ref().filter(|_| plan.key.is_none() && !op.cascades) {
            tables.entry(op.table).or_default().push((place, before));
        }
    }
    // The search of a single change ends at its row.
    tables.retain(|_, changes| changes.len() > 1);

    let mut hints = HashMap::new();
    for (table, changes) in tables {
        let (places, rows): (Vec<usize>, Vec<&Row>) = changes.into_iter().unzip();
        let versions = versions(session, numbered(plans, table)?, &rows).await?;
        for (place, version) in places.into_iter().zip(versions) {
            if let Some(RowVersion { relation, tuple, .. }) = version {
                hints.insert(place, format!("tableoid = '{relation}' AND ctid = '{tuple}'"));
            }
        }
    }
    Ok(hints)
}

/// A stored version of a row.
#[derive(Clone)]
pub(super) struct RowVersion {
    pub(super) relation: u32,
    pub(super) tuple: String,
    pub(super) xmin: String,
}

/// For each image a stored row with its values, if there is one. Equal images get different rows.
pub(super) async fn versions(
    session: &Session,
    plan: &TablePlan,
    images: &[&Row],
) -> Result<Vec<Option<RowVersion>>, Failure> {
    let mut wanted: BTreeMap<RowTexts, Vec<usize>> = BTreeMap::new();
    for (place, image) in images.iter().enumerate() {
        let texts = plan.columns.iter().map(|column| plan.text(column, image));
        wanted
            .entry(texts.collect::<Result<RowTexts, Failure>>()?)
            .or_default()
            .push(place);
    }

    // Without an index, only a hash join reads the table once. After a failure, the rollback restores the applier's settings.
    session.execute(RESET_PLANNER).await?;
    let located = session.rows(&query(plan, &wanted), &[]).await;
    let located = located.map_err(|failure| failure.context(&plan.name))?;
    session.execute(FORCE_INDEXES).await?;

    let mut places: Vec<Vec<usize>> = wanted.into_values().collect();
    let mut versions = vec![None; images.len()];
    for row in &located {
        let number = usize::try_from(session.get::<i32>(row, 0)?).ok();
        if let Some(place) = number.and_then(|number| places.get_mut(number)?.pop()) {
            versions[place] = Some(RowVersion {
                relation: session.get(row, 1)?,
                tuple: session.get(row, 2)?,
                xmin: session.get(row, 3)?,
            });
        }
    }
    Ok(versions)
}

/// A value in the form in which it is compared. Arrays are equal also if both hold NULL, and they can be hashed.
fn comparable(column: &ColumnPlan, value: &str) -> String {
    match column.compares_as_text() {
        true => format!("ARRAY[CASE num_nulls({value}) WHEN 0 THEN concat({value}) END COLLATE \"C\"]"),
        false => format!("ARRAY[{value}::{}]", column.to.ty.cast()),
    }
}

/// Selects the number of a wanted row with its [`RowVersion`], at most as often as it is wanted.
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
        "SELECT number, relation, tuple::text, writer::text FROM (SELECT w.column1, w.column2, t.tableoid, t.ctid, t.xmin, row_number() OVER (PARTITION BY w.column1) \
         FROM {} t JOIN (VALUES {}) w ON {}) AS found (number, wanted, relation, tuple, writer, nth) WHERE nth <= wanted",
        plan.target,
        values.collect::<Vec<_>>().join(", "),
        conditions.join(" AND ")
    )
}
