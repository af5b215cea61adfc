//! Builds the statements that perform a foreign key's referential action on one table. Pure.

use oms_core::{CascadeAction, CascadeEdge, ColumnType, Failure, ParentChange, Row, RowOp};

use super::{
    CascadePlan,
    plan::{column_of, in_table_order},
    ranges,
};
use crate::sink::{
    collision::folded,
    encoding::{
        comparison, literal,
        plan::{ColumnPlan, TablePlans},
        statement::unfit,
        value,
    },
    session::impossible,
};

/// Most keys of one statement.
pub(super) const MAX_KEYS: usize = 256;

/// A value as SQL.
pub(super) type SqlLiteral = Vec<u8>;

/// Values of some columns of one row; `None` is NULL.
pub(super) type KeyLiterals = Vec<Option<SqlLiteral>>;

/// A foreign key action: deletes or updates all rows of a table that refer to the given parent rows.
#[derive(Clone, Debug)]
pub(super) struct ReferentialAction {
    pub(super) table: u32,
    /// The source columns by which rows are found.
    pub(super) columns: Vec<usize>,
    /// The values of those columns in the rows.
    pub(super) keys: Vec<KeyLiterals>,
    /// The columns that get a new value; `None`: the rows are deleted.
    pub(super) set: Option<Vec<(usize, SqlLiteral)>>,
}

impl ReferentialAction {
    /// The action of an op that [`RowOp::cascades`].
    pub(super) fn from_op(op: &RowOp, plans: &TablePlans) -> Result<Self, Failure> {
        let table = plans.get(op.table)?;
        let literals = |row: &Row, to_store: bool| -> Result<Vec<(usize, SqlLiteral)>, Failure> {
            let mut all = Vec::new();
            for (index, cell) in row.iter().enumerate().filter(|(_, cell)| !cell.is_absent()) {
                let column = column_of(plans, op.table, index)?;
                let mut text = Vec::new();
                let written = if to_store {
                    value::write(&mut text, column, cell).map(drop)
                } else {
                    comparison::key_literal(&mut text, column, cell)
                };
                written.map_err(|reason| unfit(table, column, reason))?;
                all.push((index, text));
            }
            Ok(all)
        };

        let before = op.before.as_ref();
        let before = before.ok_or_else(|| impossible("a foreign key's action without values"))?;
        let (columns, key): (Vec<usize>, Vec<SqlLiteral>) = literals(before, false)?.into_iter().unzip();
        Ok(Self {
            table: op.table,
            columns,
            keys: vec![key.into_iter().map(Some).collect()],
            set: op.after.as_ref().map(|after| literals(after, true)).transpose()?,
        })
    }

    /// The columns that get a value other than NULL.
    pub(super) fn assigned(&self) -> impl Iterator<Item = &(usize, SqlLiteral)> {
        self.set.iter().flatten().filter(|(_, new)| new != b"NULL")
    }

    /// Whether the two differ in their keys only.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        (self.table, &self.columns, &self.set) == (other.table, &other.columns, &other.set)
    }

    /// The foreign keys whose actions this action triggers.
    pub(super) fn triggered<'p>(&self, plan: &'p CascadePlan) -> Vec<(&'p CascadeEdge, CascadeAction)> {
        let changed: Option<Vec<usize>> = self
            .set
            .as_ref()
            .map(|set| set.iter().map(|(column, _)| *column).collect());
        let change = changed
            .as_deref()
            .map_or(ParentChange::Delete, ParentChange::Update);
        let edges = plan.rules.graph.to(self.table).iter();
        edges
            .filter_map(|edge| Some((edge, edge.action(change)?)))
            .collect()
    }

    /// The action that a triggered key takes for these rows, which hold the values of the columns `read`. `None`: nothing
    /// can refer to them.
    pub(super) fn next(
        &self,
        (edge, action): (&CascadeEdge, CascadeAction),
        read: &[usize],
        rows: &[KeyLiterals],
    ) -> Option<Self> {
        let edge = in_table_order(edge);
        let key = |row: &KeyLiterals| -> Option<KeyLiterals> {
            let value_of = |column| {
                row.get(read.iter().position(|other| other == column)?)?
                    .clone()
                    .map(Some)
            };
            edge.parent_columns.iter().map(value_of).collect()
        };
        let keys: Vec<KeyLiterals> = rows.iter().filter_map(key).collect();

        let set = match action {
            CascadeAction::SetNull => Some(
                edge.columns
                    .iter()
                    .map(|column| (*column, b"NULL".to_vec()))
                    .collect(),
            ),
            CascadeAction::Cascade => self.set.as_ref().map(|set| {
                let pairs = edge.columns.iter().zip(&edge.parent_columns);
                let new = |(own, referred): (&usize, &usize)| {
                    Some((*own, set.iter().find(|(column, _)| column == referred)?.1.clone()))
                };
                pairs.filter_map(new).collect()
            }),
        };
        (!keys.is_empty()).then(|| Self {
            table: edge.child,
            columns: edge.columns.clone(),
            keys,
            set,
        })
    }

    /// The DELETE or UPDATE.
    pub(super) fn statement(&self, plans: &TablePlans) -> Result<Vec<u8>, Failure> {
        let target = plans.get(self.table)?.target.as_slice();
        let mut sql = match &self.set {
            None => [b"DELETE FROM ", target].concat(),
            Some(set) => {
                let mut assigned: Vec<(&[u8], &[u8])> = Vec::new();
                for (column, new) in set {
                    assigned.push((&column_of(plans, self.table, *column)?.name, new));
                }
                // The action of a key does not fire ON UPDATE CURRENT_TIMESTAMP; a column that is assigned does not either.
                for time in plans.cascades.times(self.table) {
                    if assigned.iter().all(|(name, _)| name != time) {
                        assigned.push((time, time));
                    }
                }
                let assigned: Vec<Vec<u8>> = assigned
                    .iter()
                    .map(|(name, new)| [*name, *new].join(&b'='))
                    .collect();
                [b"UPDATE ", target, b" SET ", &assigned.join(&b',')].concat()
            }
        };

        sql.extend_from_slice(b" WHERE ");
        sql.extend(condition(plans, self.table, &self.columns, &self.keys)?);
        Ok(sql)
    }

    /// The query for the `read` columns of the rows that this changes, for [`values`].
    pub(super) fn query(&self, plans: &TablePlans, read: &[usize]) -> Result<Vec<u8>, Failure> {
        let mut listed = Vec::new();
        for column in read {
            let column = column_of(plans, self.table, *column)?;
            listed.push(
                [
                    column.name.as_slice(),
                    KeyValueFormat::for_column(column).suffix(),
                ]
                .concat(),
            );
        }

        let found = condition(plans, self.table, &self.columns, &self.keys)?;
        let target = plans.get(self.table)?.target.as_slice();
        Ok([
            b"SELECT ".as_slice(),
            &listed.join(&b','),
            b" FROM ",
            target,
            b" WHERE ",
            &found,
        ]
        .concat())
    }
}

/// The condition that the columns hold one of these lists of values. Strings that are equal only at the destination do
/// not match.
pub(super) fn condition(
    plans: &TablePlans,
    table: u32,
    columns: &[usize],
    keys: &[KeyLiterals],
) -> Result<Vec<u8>, Failure> {
    let named = |&column: &usize| {
        let name = column_of(plans, table, column)?.name.as_slice();
        Ok((name, plans.cascades.source_collation(table, column)))
    };
    let names: Vec<(&[u8], Option<&str>)> = columns.iter().map(named).collect::<Result<_, Failure>>()?;

    let first_values: Option<Vec<&[u8]>> = keys.iter().map(|key| key.first()?.as_deref()).collect();
    if let ([(name, collation)], Some(listed)) = (names.as_slice(), first_values) {
        return Ok(in_list(name, *collation, &listed));
    }

    // Without foreign keys, the actions are range deletes.
    if plans.cascades.rules.graph.edges().next().is_none()
        && let [(first, None), (second, None)] = names.as_slice()
        && let Some(sql) = ranges::condition([*first, *second], keys)
    {
        return Ok(sql);
    }

    let terms: Vec<Vec<u8>> = keys.iter().map(|key| equals_key(&names, key)).collect();
    Ok([b"(", terms.join(b" OR ".as_slice()).as_slice(), b")"].concat())
}

/// The condition that one column holds one of these values. `collation` is the source's, if the destination's differs.
fn in_list(name: &[u8], collation: Option<&str>, listed: &[&[u8]]) -> Vec<u8> {
    let mut sql = [name, b" IN(", &listed.join(&b','), b")"].concat();
    if let Some(collation) = collation {
        let listed: Vec<Vec<u8>> = listed.iter().map(|value| folded(value, collation)).collect();
        let name = folded(name, collation);
        sql.extend([b" AND ", name.as_slice(), b" IN(", &listed.join(&b','), b")"].concat());
    }
    sql
}

/// The condition that columns hold one key. Each has its name, and the source's collation if the destination's differs.
fn equals_key(columns: &[(&[u8], Option<&str>)], key: &KeyLiterals) -> Vec<u8> {
    let comparisons = columns
        .iter()
        .zip(key)
        .map(|((name, collation), value)| match (value, collation) {
            (Some(value), Some(collation)) => {
                let exact = [folded(name, collation), folded(value, collation)].join(&b'=');
                [*name, b"=", value, b" AND ", &exact].concat()
            }
            (Some(value), None) => [*name, b"=", value].concat(),
            (None, _) => [*name, b" IS NULL"].concat(),
        });
    comparisons.collect::<Vec<_>>().join(b" AND ".as_slice())
}

/// A row of [`ReferentialAction::query`] as literals that compare equal to its values.
pub(super) fn values(
    plans: &TablePlans,
    table: u32,
    read: &[usize],
    row: mysql_async::Row,
) -> Result<KeyLiterals, Failure> {
    let mut literals = Vec::with_capacity(read.len());
    for (index, column) in read.iter().enumerate() {
        let format = KeyValueFormat::for_column(column_of(plans, table, *column)?);
        literals.push(match row.as_ref(index) {
            Some(mysql_async::Value::NULL) => None,
            Some(mysql_async::Value::Bytes(text)) => Some(format.literal(text)?),
            _ => return Err(impossible("a row of an unexpected form")),
        });
    }
    Ok(literals)
}

/// How a value of a key is read from the destination.
#[derive(Clone, Copy)]
enum KeyValueFormat {
    Number,
    /// Read as a DOUBLE, because a FLOAT is printed with fewer digits than it holds.
    Double,
    Bytes,
    Text,
}

impl KeyValueFormat {
    fn for_column(column: &ColumnPlan) -> Self {
        use ColumnType as T;
        match *column.to {
            T::Integer { .. }
            | T::Decimal { .. }
            | T::Year
            | T::Bit { .. }
            | T::Enum { .. }
            | T::Set { .. } => Self::Number,
            T::Float | T::Double => Self::Double,
            T::Binary { .. } | T::VarBinary { .. } | T::Blob { .. } => Self::Bytes,
            _ => Self::Text,
        }
    }

    fn suffix(self) -> &'static [u8] {
        match self {
            Self::Number => b"+0",
            Self::Double => b"*1e0",
            Self::Bytes | Self::Text => b"",
        }
    }

    fn literal(self, text: &[u8]) -> Result<SqlLiteral, Failure> {
        let number = || {
            let number = std::str::from_utf8(text).ok().and_then(|t| t.parse::<f64>().ok());
            let number = number.filter(|n| n.is_finite());
            number.ok_or_else(|| impossible("the destination shows a number as something else"))
        };
        let mut out = Vec::new();
        match self {
            Self::Number => {
                number()?;
                out.extend_from_slice(text);
            }
            Self::Double => literal::double(&mut out, number()?),
            Self::Bytes => literal::hexadecimal(&mut out, text),
            Self::Text => literal::text(&mut out, text),
        }
        Ok(out)
    }
}

/// The actions of a stage, with those merged that differ only in their keys.
pub(super) fn merged(ops: &[&RowOp], plans: &TablePlans) -> Result<Vec<ReferentialAction>, Failure> {
    let mut merged: Vec<ReferentialAction> = Vec::new();
    for op in ops {
        let action = ReferentialAction::from_op(op, plans)?;
        match merged.iter_mut().rev().find(|earlier| earlier.is_like(&action)) {
            Some(like) if like.keys.len() < MAX_KEYS => like.keys.extend(action.keys),
            _ => merged.push(action),
        }
    }
    Ok(merged)
}
