//! Finds the changes that need values which the log leaves out because an update did not change them. Pure.

use std::collections::HashMap;

use oms_core::{ApplyMode, Failure, Row, RowBuilder, RowOp, TablePair, Value, codes};

/// Which changes get the values that their new row lacks from the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReselectScope {
    /// None.
    #[default]
    Never,
    /// Changes after which the destination may not have the values either.
    Tables,
    /// All updates, because a message cannot leave a value as it is.
    Messages,
    /// Changes that lack only generated columns, which no queue computes.
    Generated,
}

/// A table's number and the values of its row key.
pub(super) type RowId = (u32, Row);

/// A change whose new row lacks values that it needs.
#[derive(Debug)]
pub(super) struct IncompleteChange {
    /// The index in the list of changes.
    pub(super) at: usize,
    /// The row after the change.
    pub(super) row: RowId,
    /// For each column, the latest change of the row up to this one that carries its value.
    carriers: Vec<Option<usize>>,
    /// Whether no change carries some of the values.
    pub(super) needs_source: bool,
    /// The change lacks generated columns, whose values hold only for a row with the same other values.
    is_generated: bool,
}

/// The written columns that the log carries unless they are unchanged.
fn logged_columns(pair: &TablePair) -> impl Iterator<Item = usize> {
    let is_plain = move |at: &usize| {
        pair.source
            .columns
            .get(*at)
            .is_some_and(|c| c.generated.is_none())
    };
    pair.columns.iter().map(|c| c.source).filter(is_plain)
}

/// The values of the columns; `None` if the image lacks one.
pub(super) fn key_of(columns: &[usize], row: &Row) -> Option<Row> {
    let key = RowBuilder::build(columns.iter().map(|at| row.get(*at))).ok()?;
    (!key.is_partial()).then_some(key)
}

/// `is_ahead`: the destination may have values that were read at a later position of the log. Such a value is another row's if
/// its row got another key before the read, so changes of keys are completed in strict mode, too.
fn is_incomplete(op: &RowOp, pair: &TablePair, scope: ReselectScope, is_ahead: bool) -> bool {
    let (Some(after), Some(key), false) = (&op.after, &pair.key, op.cascades) else {
        return false;
    };
    if !after.is_partial() || !logged_columns(pair).any(|at| after.get(at).is_absent()) {
        return false;
    }
    let Some(before) = &op.before else {
        // A filter turns an update into an insert when the row enters it.
        return scope == ReselectScope::Tables;
    };
    let mut key = key.iter().filter_map(|at| pair.columns.get(*at));
    let moves = key.any(|c| before.cell(c.source) != after.cell(c.source));
    match (scope, op.mode) {
        (ReselectScope::Never | ReselectScope::Generated, _) => false,
        (ReselectScope::Messages, _) => !has_whole_old_row(pair, before, after),
        // The import may have missed the row under both keys, or replaced it by another with one of its unique values.
        (ReselectScope::Tables, ApplyMode::Safe) => moves || pair.destination.keys.len() > 1,
        (ReselectScope::Tables, _) => moves && is_ahead,
    }
}

/// Whether the log had the whole old row, and so every unchanged value. Columns that both rows lack are those of a later definition,
/// and their present values do not belong to this change.
fn has_whole_old_row(pair: &TablePair, before: &Row, after: &Row) -> bool {
    let key = pair.source.row_key_columns().unwrap_or_default();
    let has = |row: &Row, at: usize| !row.get(at).is_absent();
    logged_columns(pair).any(|at| !key.contains(&at) && has(before, at))
        && logged_columns(pair).all(|at| has(before, at) == has(after, at))
}

/// The change, if its new row has a key and all values but those of generated columns.
fn lacking_generated(at: usize, op: &RowOp, tables: &[TablePair]) -> Option<IncompleteChange> {
    let after = op.after.as_ref().filter(|after| after.is_partial())?;
    let pair = tables.get(op.table as usize)?;
    if logged_columns(pair).any(|column| after.get(column).is_absent()) {
        return None;
    }
    Some(IncompleteChange {
        at,
        row: (op.table, key_of(&pair.source.row_key_columns()?, after)?),
        carriers: after
            .iter()
            .map(|value| (!value.is_absent()).then_some(at))
            .collect(),
        needs_source: true,
        is_generated: true,
    })
}

/// The incomplete changes, in their order.
pub(super) fn incomplete_changes(
    ops: &[RowOp],
    tables: &[TablePair],
    scope: ReselectScope,
    is_ahead: bool,
) -> Vec<IncompleteChange> {
    if scope == ReselectScope::Generated {
        let numbered = ops.iter().enumerate();
        return numbered
            .filter_map(|(at, op)| lacking_generated(at, op, tables))
            .collect();
    }
    let pair_of = |op: &RowOp| tables.get(op.table as usize);
    let is_wanted = |op: &RowOp| pair_of(op).is_some_and(|pair| is_incomplete(op, pair, scope, is_ahead));
    let mut keys: HashMap<u32, Option<Vec<usize>>> = HashMap::new();
    for op in ops.iter().filter(|op| is_wanted(op)) {
        keys.entry(op.table)
            .or_insert_with(|| pair_of(op)?.source.row_key_columns());
    }
    let mut found = Vec::new();
    if keys.is_empty() {
        return found;
    }
    let mut rows: HashMap<RowId, Vec<Option<usize>>> = HashMap::new();
    for (at, op) in ops.iter().enumerate() {
        let (Some(Some(key)), Some(pair)) = (keys.get(&op.table), pair_of(op)) else {
            continue;
        };
        let id = |row: &Row| key_of(key, row).map(|key| (op.table, key));
        let known = op.before.as_ref().and_then(id).and_then(|row| rows.remove(&row));
        let (Some(after), Some(row)) = (&op.after, op.after.as_ref().and_then(id)) else {
            continue;
        };
        let mut carriers = known.unwrap_or_else(|| vec![None; after.len()]);
        for (carrier, value) in carriers.iter_mut().zip(after.iter()) {
            if !value.is_absent() {
                *carrier = Some(at);
            }
        }
        // These changes themselves have values of the table read.
        if is_incomplete(op, pair, scope, true) {
            found.push(IncompleteChange {
                at,
                row: row.clone(),
                needs_source: logged_columns(pair).any(|c| matches!(carriers.get(c), Some(None))),
                carriers: carriers.clone(),
                is_generated: false,
            });
        }
        rows.insert(row, carriers);
    }
    found
}

impl IncompleteChange {
    /// The change with the values of earlier ones among `ops`, and else of the row that the source has now.
    ///
    pub(super) fn complete(&self, ops: &[RowOp], current: Option<&Row>) -> Result<RowOp, Failure> {
        let internal = || Failure::new(codes::apply::INTERNAL, "completing a row");
        let mut op = ops.get(self.at).ok_or_else(internal)?.clone();
        let is_unchanged = |now: &Row| {
            let mut logged = op.after.iter().flat_map(|after| after.iter().enumerate());
            logged.all(|(column, value)| value.is_absent() || value == now.get(column))
        };
        let current = current.filter(|now| !self.is_generated || is_unchanged(now));
        let values = self.carriers.iter().enumerate().map(|(column, carrier)| {
            let logged = carrier.and_then(|at| ops.get(at)?.after.as_ref());
            logged.or(current).map_or(Value::Absent, |row| row.get(column))
        });
        op.after = Some(RowBuilder::build(values).map_err(|e| internal().with_source(e))?);
        Ok(op)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use oms_core::{Column, ColumnType, Key, KeyPart, TableName, TableSchema};

    use super::*;

    /// Stands for a value that the log lacks.
    const NOT_LOGGED: i64 = -1;

    /// The columns `id`, `u` and `body`, with a unique key on each of the first `keys`.
    fn pair(keys: usize) -> TablePair {
        let column = |name: &str| Column {
            name: name.to_owned(),
            ty: ColumnType::Integer {
                bytes: 8,
                unsigned: false,
            },
            nullable: false,
            generated: None,
            invisible: false,
            declared: Default::default(),
        };
        let key = |at: usize| Key {
            name: format!("k{at}"),
            primary: at == 0,
            parts: vec![KeyPart {
                column: Some(at),
                prefix: None,
            }],
        };
        let table = Arc::new(TableSchema {
            name: TableName::new("d", "t"),
            engine: String::new(),
            columns: vec![column("id"), column("u"), column("body")].into(),
            keys: (0..keys).map(key).collect(),
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
        });
        TablePair::by_name(table.clone(), table).unwrap()
    }

    fn row(values: [i64; 3]) -> Row {
        let value = |n: i64| {
            if n == NOT_LOGGED {
                Value::Absent
            } else {
                Value::Int(n)
            }
        };
        RowBuilder::build(values.into_iter().map(value)).unwrap()
    }

    fn op(mode: ApplyMode, before: Option<i64>, after: Option<[i64; 3]>) -> RowOp {
        RowOp {
            table: 0,
            mode,
            before: before.map(|id| row([id, NOT_LOGGED, NOT_LOGGED])),
            after: after.map(row),
            origin: None,
            cascades: false,
        }
    }

    #[test]
    fn values_are_needed_only_where_the_destination_may_lack_them() {
        use ApplyMode::{Safe, Strict};
        use ReselectScope::{Messages, Tables};
        for (scope, mode, keys, new_id, is_ahead, expected) in [
            (Tables, Safe, 1, 1, false, 0),
            (Tables, Safe, 2, 1, false, 1),
            (Tables, Safe, 1, 2, false, 1),
            (Tables, Strict, 2, 1, true, 0),
            (Tables, Strict, 2, 2, false, 0),
            (Tables, Strict, 2, 2, true, 1),
            (Messages, Strict, 1, 1, false, 1),
        ] {
            let ops = [
                op(mode, Some(1), Some([new_id, 5, NOT_LOGGED])),
                op(mode, Some(7), Some([8, 6, 70])),
            ];
            let found = incomplete_changes(&ops, &[pair(keys)], scope, is_ahead);
            assert_eq!(found.len(), expected, "{scope:?} {mode:?} {keys} {new_id}");
        }
    }

    #[test]
    fn a_message_gets_no_value_of_a_column_that_was_added_later() {
        for (before, after, expected) in [
            ([1, 4, NOT_LOGGED], [1, 5, NOT_LOGGED], 0),
            ([1, NOT_LOGGED, NOT_LOGGED], [1, 5, NOT_LOGGED], 1),
            ([1, NOT_LOGGED, NOT_LOGGED], [2, NOT_LOGGED, NOT_LOGGED], 1),
        ] {
            let update = RowOp {
                before: Some(row(before)),
                ..op(ApplyMode::Strict, None, Some(after))
            };
            let found = incomplete_changes(&[update], &[pair(1)], ReselectScope::Messages, false);
            assert_eq!(found.len(), expected, "{before:?} {after:?}");
        }
    }

    #[test]
    fn a_generated_value_is_taken_only_from_a_row_that_is_as_logged() {
        let mut table = TableSchema::clone(&pair(1).source);
        let published = Arc::new(table.clone());
        table.columns[2].generated = Some(oms_core::GeneratedKind::Stored);
        let tables = [TablePair::by_name(Arc::new(table), published).unwrap()];
        let ops = [
            op(ApplyMode::Strict, None, Some([1, 4, 40])),
            op(ApplyMode::Strict, Some(1), Some([1, 5, NOT_LOGGED])),
            op(ApplyMode::Strict, Some(1), Some([1, 6, NOT_LOGGED])),
            op(ApplyMode::Strict, Some(2), Some([2, NOT_LOGGED, NOT_LOGGED])),
        ];
        let found = incomplete_changes(&ops, &tables, ReselectScope::Generated, true);
        let now = row([1, 6, 60]);
        let completed = found
            .iter()
            .map(|change| change.complete(&ops, Some(&now)).unwrap().after.unwrap());
        assert_eq!(
            completed.collect::<Vec<_>>(),
            [row([1, 5, NOT_LOGGED]), row([1, 6, 60])]
        );
    }

    #[test]
    fn a_row_is_read_again_when_it_moves_after_a_read() {
        let ops = [
            op(ApplyMode::Safe, Some(1), Some([1, 5, NOT_LOGGED])),
            op(ApplyMode::Strict, Some(1), Some([2, 5, NOT_LOGGED])),
            op(ApplyMode::Strict, None, Some([1, 6, 60])),
        ];
        let found = incomplete_changes(&ops, &[pair(2)], ReselectScope::Tables, false);
        assert_eq!(found.len(), 2);
        let moved = found[1].complete(&ops, Some(&row([2, 5, 50]))).unwrap();
        assert_eq!(moved.after.unwrap(), row([2, 5, 50]));
    }

    #[test]
    fn earlier_changes_of_the_row_come_before_the_source() {
        let safe = |before, after| op(ApplyMode::Safe, before, after);
        let ops = [
            safe(None, Some([1, 5, 10])),
            safe(Some(1), Some([2, 6, NOT_LOGGED])),
            safe(Some(3), Some([1, 7, NOT_LOGGED])),
        ];
        let found = incomplete_changes(&ops, &[pair(2)], ReselectScope::Tables, false);
        let completed = |at: usize, current: Option<Row>| {
            let op = found[at].complete(&ops, current.as_ref()).unwrap();
            (found[at].needs_source, op.mode, op.after.unwrap())
        };
        assert_eq!(completed(0, None), (false, ApplyMode::Safe, row([2, 6, 10])));
        assert_eq!(
            completed(1, Some(row([1, 99, 30]))),
            (true, ApplyMode::Safe, row([1, 7, 30]))
        );
        assert_eq!(
            completed(1, None),
            (true, ApplyMode::Safe, row([1, 7, NOT_LOGGED]))
        );
    }
}
