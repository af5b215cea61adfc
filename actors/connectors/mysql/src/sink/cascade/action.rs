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
        literal,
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
            for (index, held) in row.iter().enumerate().filter(|(_, held)| !held.is_absent()) {
                let column = column_of(plans, op.table, index)?;
                let mut text = Vec::new();
                let written = match to_store {
                    true => value::write(&mut text, column, held).map(drop),
                    false => value::key_literal(&mut text, column, held),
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

    /// The keys that this makes act in turn.
    pub(super) fn triggered<'p>(&self, plan: &'p CascadePlan) -> Vec<(&'p CascadeEdge, CascadeAction)> {
        let changed: Option<Vec<usize>> = self.set.as_ref().map(|set| set.iter().map(|s| s.0).collect());
        let change = changed
            .as_deref()
            .map_or(ParentChange::Delete, ParentChange::Update);
        let edges = plan.rules.graph.to(self.table).iter();
        edges
            .filter_map(|edge| Some((edge, edge.action(change)?)))
            .collect()
    }

    /// The action of a triggered key for rows that this changes, of which `read` columns are known. `None`: nothing refers to them.
    pub(super) fn next(
        &self,
        (edge, action): (&CascadeEdge, CascadeAction),
        read: &[usize],
        rows: &[KeyLiterals],
    ) -> Option<Self> {
        let edge = in_table_order(edge);
        let key = |row: &KeyLiterals| -> Option<KeyLiterals> {
            let held = |column| row.get(read.iter().position(|c| c == column)?)?.clone().map(Some);
            edge.parent_columns.iter().map(held).collect()
        };
        let keys: Vec<KeyLiterals> = rows.iter().filter_map(key).collect();
        let set = match action {
            CascadeAction::SetNull => Some(edge.columns.iter().map(|c| (*c, b"NULL".to_vec())).collect()),
            CascadeAction::Cascade => self.set.as_ref().map(|set| {
                let pairs = edge.columns.iter().zip(&edge.parent_columns);
                let new = |(own, referred): (&usize, &usize)| {
                    Some((*own, set.iter().find(|s| s.0 == *referred)?.1.clone()))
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

/// The condition that the columns hold one of these lists of values. Strings that only the destination takes for equal do not match.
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
    let listed: Option<Vec<&[u8]>> = keys.iter().map(|key| key.first()?.as_deref()).collect();
    if let ([(name, collation)], Some(listed)) = (names.as_slice(), listed) {
        let mut sql = [*name, b" IN(", &listed.join(&b','), b")"].concat();
        if let Some(collation) = collation {
            let listed: Vec<Vec<u8>> = listed.iter().map(|held| folded(held, collation)).collect();
            sql.extend(
                [
                    b" AND ",
                    folded(name, collation).as_slice(),
                    b" IN(",
                    &listed.join(&b','),
                    b")",
                ]
                .concat(),
            );
        }
        return Ok(sql);
    }
    // Without foreign keys they are range deletes.
    if plans.cascades.rules.graph.edges().next().is_none()
        && let [(first, None), (second, None)] = names.as_slice()
        && let Some(sql) = ranges::condition([*first, *second], keys)
    {
        return Ok(sql);
    }
    let one = |key: &KeyLiterals| {
        let parts = names
            .iter()
            .zip(key)
            .map(|((name, collation), held)| match (held, collation) {
                (Some(held), Some(collation)) => {
                    let exact = [folded(name, collation), folded(held, collation)].join(&b'=');
                    [*name, b"=", held, b" AND ", &exact].concat()
                }
                (Some(held), None) => [*name, b"=", held].concat(),
                (None, _) => [*name, b" IS NULL"].concat(),
            });
        parts.collect::<Vec<_>>().join(b" AND ".as_slice())
    };
    let any = keys.iter().map(one).collect::<Vec<_>>().join(b" OR ".as_slice());
    Ok([b"(", any.as_slice(), b")"].concat())
}

/// A row of [`ReferentialAction::query`] as literals that compare equal to its values.
pub(super) fn values(
    plans: &TablePlans,
    table: u32,
    read: &[usize],
    row: mysql_async::Row,
) -> Result<KeyLiterals, Failure> {
    let mut all = Vec::with_capacity(read.len());
    for (at, column) in read.iter().enumerate() {
        let shown = KeyValueFormat::for_column(column_of(plans, table, *column)?);
        all.push(match row.as_ref(at) {
            Some(mysql_async::Value::NULL) => None,
            Some(mysql_async::Value::Bytes(text)) => Some(shown.literal(text)?),
            _ => return Err(impossible("a row of an unexpected form")),
        });
    }
    Ok(all)
}

/// How a value of a key is read from the destination.
#[derive(Clone, Copy)]
enum KeyValueFormat {
    Number,
    /// As it is printed a FLOAT has fewer digits than it holds.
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
        match merged.iter_mut().rev().find(|a| a.is_like(&action)) {
            Some(like) if like.keys.len() < MAX_KEYS => like.keys.extend(action.keys),
            _ => merged.push(action),
        }
    }
    Ok(merged)
}
