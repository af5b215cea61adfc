//! Generates tables with foreign keys, and change histories that satisfy them.

use std::sync::Arc;

use oms_apply::{ForeignKeyEdge, testing::MemorySource};
use oms_core::{Row, TableSchema, Value};

use crate::model::{Entry, changes, shapes, source_contents};

pub(crate) fn tables() -> Vec<Arc<TableSchema>> {
    let all = shapes();
    let named = |name| all.iter().find(|t| t.name.table == name).unwrap().clone();
    ["plain", "secondary", "text_key", "keyless"].map(named).to_vec()
}

/// To the own table, by a unique key to another one, and without a key to characters under a collation.
pub(crate) fn edges() -> Vec<ForeignKeyEdge> {
    let edge = |child, child_column, parent, parent_column| ForeignKeyEdge {
        child,
        child_columns: vec![child_column],
        parent,
        parent_columns: vec![parent_column],
    };
    vec![edge(0, 1, 0, 0), edge(1, 1, 0, 0), edge(3, 1, 2, 1)]
}

/// A value as the tables' collation compares it; NULL refers to nothing.
fn compared(value: Value<'_>) -> Option<String> {
    match value {
        Value::Null => None,
        Value::Text(text) => {
            let text = String::from_utf8_lossy(text).to_lowercase();
            Some(text.trim_end_matches(' ').replace('ä', "a").replace('é', "e"))
        }
        other => Some(format!("{other:?}")),
    }
}

pub(crate) fn has_orphan(rows: &[Vec<Row>]) -> bool {
    let values = |table: u32, columns: &[usize]| -> Vec<String> {
        let rows = rows[table as usize].iter();
        rows.filter_map(|row| compared(row.get(columns[0]))).collect()
    };
    edges().iter().any(|edge| {
        let parents = values(edge.parent, &edge.parent_columns);
        let children = values(edge.child, &edge.child_columns);
        children.iter().any(|child| !parents.contains(child))
    })
}

/// The history without the changes that would leave an orphan at the end of their transaction.
pub(crate) fn without_orphans(mut history: Vec<Entry>) -> Vec<Entry> {
    let tables = tables();
    let source = MemorySource::new(tables.iter().cloned());
    for entry in &mut history {
        let Entry::Commit(intents) = entry else { continue };
        loop {
            let done = source.commit(changes(&source, &tables, intents));
            if !has_orphan(&source_contents(&tables, &source)) {
                break;
            }
            let undone = done.into_iter().rev().map(|mut change| {
                std::mem::swap(&mut change.before, &mut change.after);
                change
            });
            source.commit(undone.collect());
            intents.pop();
        }
    }
    history
}
