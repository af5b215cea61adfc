//! Predicate pushdown: extracts the part of a condition that the source server can evaluate.
//!
//! Only NULL tests and comparisons of integers, dates and DATETIMEs with constants are pushed down. A [`RowCondition`] is
//! two-valued, so under a negation we ask where an expression is false, not where it is not true.

use oms_core::{CivilDate, CivilDateTime, ConditionValue, RowCondition, RowOperator};

use super::{
    expression::{Conversion, Expression, ExpressionKind},
    syntax::Comparison,
    value::{ScalarValue, ValueType},
};

/// A condition that is true wherever the expression is.
pub(super) fn implied_condition(expression: &Expression) -> Option<RowCondition> {
    if let Some(exact) = exact(expression, true) {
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

/// A condition that is true exactly where the expression has the `wanted` truth value.
fn exact(expression: &Expression, wanted: bool) -> Option<RowCondition> {
    let every = junction(wanted);
    let any = junction(!wanted);
    let never_null = |condition| match wanted {
        true => condition,
        false => RowCondition::Not(Box::new(condition)),
    };
    let as_wanted = |comparison: Comparison| if wanted { comparison } else { comparison.negated() };

    match &expression.op {
        ExpressionKind::And(parts) => all(parts, |part| exact(part, wanted)).map(every),
        ExpressionKind::Or(parts) => all(parts, |part| exact(part, wanted)).map(any),
        ExpressionKind::Not(a) => exact(a, !wanted),
        ExpressionKind::IsTruth(a, truth) => exact(a, *truth).map(never_null),
        ExpressionKind::IsNull(a) => match &a.op {
            ExpressionKind::Column(read) => Some(never_null(RowCondition::IsNull(read.name.clone()))),
            _ => None,
        },
        ExpressionKind::Compare(comparison, a, b) => {
            let comparison = as_wanted(*comparison);
            compare(comparison, a, b).or_else(|| compare(comparison.mirrored(), b, a))
        }
        ExpressionKind::Among(a, list) if !list.is_empty() => {
            let column = plain(a, ValueType::Integer)?;
            let each = list.iter().map(|n| {
                Some(RowCondition::Compare {
                    column: column.clone(),
                    operator: operator(as_wanted(Comparison::Equal)),
                    value: ConditionValue::Integer(in_bounds(*n)?),
                })
            });
            each.collect::<Option<Vec<_>>>().map(any)
        }
        _ => None,
    }
}

fn junction(is_and: bool) -> fn(Vec<RowCondition>) -> RowCondition {
    if is_and {
        RowCondition::And
    } else {
        RowCondition::Or
    }
}

fn all(
    parts: &[Expression],
    each: impl Fn(&Expression) -> Option<RowCondition>,
) -> Option<Vec<RowCondition>> {
    parts.iter().map(each).collect()
}

fn operator(comparison: Comparison) -> RowOperator {
    match comparison {
        Comparison::Equal => RowOperator::Equal,
        Comparison::NotEqual => RowOperator::NotEqual,
        Comparison::Less => RowOperator::Less,
        Comparison::LessOrEqual => RowOperator::LessOrEqual,
        Comparison::Greater => RowOperator::Greater,
        Comparison::GreaterOrEqual => RowOperator::GreaterOrEqual,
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
            if *at != midnight || !is_whole(at.date) {
                return None;
            }
            (column, ConditionValue::Date(at.date))
        }
        (ScalarValue::DateTime(at), None) if is_whole(at.date) => {
            (plain(a, ValueType::DateTime)?, ConditionValue::DateTime(*at))
        }
        (ScalarValue::Date(date), None) if is_whole(*date) => {
            (plain(a, ValueType::Date)?, ConditionValue::Date(*date))
        }
        _ => return None,
    };
    Some(RowCondition::Compare {
        column,
        operator: operator(comparison),
        value,
    })
}

/// Whether a server takes it as a literal whatever its settings are.
fn is_whole(date: CivilDate) -> bool {
    date.year >= 1_000 && date.month > 0 && date.day > 0
}
