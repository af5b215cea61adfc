//! Predicate pushdown: extracts the part of a condition that the source server can evaluate.
//!
//! Only NULL tests and comparisons of integers, dates and DATETIMEs with constants are pushed down. For these the
//! server's semantics are known to match ours, except that on the server a comparison with NULL is neither true nor
//! false. The rendered SQL is therefore two-valued; see [`RowCondition`].

use oms_core::{CivilDateTime, ConditionValue, RowCondition, RowOperator};

use super::{
    expression::{Conversion, Expression, ExpressionKind},
    syntax::Comparison,
    value::{ScalarValue, ValueType},
};

/// A condition that is true wherever the expression is.
pub(super) fn implied_condition(expression: &Expression) -> Option<RowCondition> {
    if let Some(exact) = exact(expression) {
        return Some(exact);
    }
    match &expression.op {
        ExpressionKind::And(parts) => {
            let parts: Vec<_> = parts.iter().filter_map(implied_condition).collect();
            (!parts.is_empty()).then_some(RowCondition::And(parts))
        }
        ExpressionKind::Or(parts) => all(parts, implied_condition).map(RowCondition::Or),
        _ => None,
    }
}

/// A condition that is true exactly where the expression is.
fn exact(expression: &Expression) -> Option<RowCondition> {
    match &expression.op {
        ExpressionKind::And(parts) => all(parts, exact).map(RowCondition::And),
        ExpressionKind::Or(parts) => all(parts, exact).map(RowCondition::Or),
        ExpressionKind::Not(a) => Some(RowCondition::Not(Box::new(exact(a)?))),
        ExpressionKind::IsNull(a) => match &a.op {
            ExpressionKind::Column(read) => Some(RowCondition::IsNull(read.name.clone())),
            _ => None,
        },
        ExpressionKind::Compare(comparison, a, b) => {
            compare(*comparison, a, b).or_else(|| compare(mirrored(*comparison), b, a))
        }
        ExpressionKind::Among(a, list) => {
            let column = plain(a, ValueType::Integer)?;
            if list.is_empty() {
                return None;
            }
            let each = list.iter().map(|n| {
                Some(RowCondition::Compare {
                    column: column.clone(),
                    operator: RowOperator::Equal,
                    value: ConditionValue::Integer(in_bounds(*n)?),
                })
            });
            each.collect::<Option<Vec<_>>>().map(RowCondition::Or)
        }
        _ => None,
    }
}

fn all(
    parts: &[Expression],
    each: impl Fn(&Expression) -> Option<RowCondition>,
) -> Option<Vec<RowCondition>> {
    parts.iter().map(each).collect()
}

fn mirrored(comparison: Comparison) -> Comparison {
    match comparison {
        Comparison::Less => Comparison::Greater,
        Comparison::LessOrEqual => Comparison::GreaterOrEqual,
        Comparison::Greater => Comparison::Less,
        Comparison::GreaterOrEqual => Comparison::LessOrEqual,
        same => same,
    }
}

/// The name of a column that is read as it is.
fn plain(expression: &Expression, ty: ValueType) -> Option<String> {
    match &expression.op {
        ExpressionKind::Column(read) if expression.ty == ty && read.plain => Some(read.name.clone()),
        _ => None,
    }
}

fn in_bounds(n: i128) -> Option<i128> {
    (n >= i128::from(i64::MIN) && n <= i128::from(u64::MAX)).then_some(n)
}

fn compare(comparison: Comparison, a: &Expression, b: &Expression) -> Option<RowCondition> {
    let ExpressionKind::Constant(constant) = &b.op else {
        return None;
    };
    // A date that is compared as a date and time, at midnight.
    let date = match &a.op {
        ExpressionKind::Convert(Conversion::ToDateTime, inner) => plain(inner, ValueType::Date),
        _ => None,
    };
    let (column, value) = match (constant, date) {
        (ScalarValue::Integer(n), None) => (
            plain(a, ValueType::Integer)?,
            ConditionValue::Integer(in_bounds(*n)?),
        ),
        (ScalarValue::DateTime(at), Some(column)) => {
            let midnight = CivilDateTime {
                date: at.date,
                ..CivilDateTime::default()
            };
            if *at != midnight || !is_whole(at) {
                return None;
            }
            (column, ConditionValue::Date(at.date))
        }
        (ScalarValue::DateTime(at), None) if is_whole(at) => {
            (plain(a, ValueType::DateTime)?, ConditionValue::DateTime(*at))
        }
        _ => return None,
    };
    let operator = match comparison {
        Comparison::Equal => RowOperator::Equal,
        Comparison::NotEqual => RowOperator::NotEqual,
        Comparison::Less => RowOperator::Less,
        Comparison::LessOrEqual => RowOperator::LessOrEqual,
        Comparison::Greater => RowOperator::Greater,
        Comparison::GreaterOrEqual => RowOperator::GreaterOrEqual,
    };
    Some(RowCondition::Compare {
        column,
        operator,
        value,
    })
}

/// Whether a server takes it as a literal whatever its settings are.
fn is_whole(at: &CivilDateTime) -> bool {
    at.date.year >= 1_000 && at.date.month > 0 && at.date.day > 0
}
