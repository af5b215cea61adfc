//! Row filter conditions in a form that every server supports.

use crate::{CivilDate, CivilDateTime};

/// A condition over the columns of one table, in two-valued logic: a comparison with NULL is false, and its negation
/// true.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowCondition {
    /// A column compared with a constant.
    Compare {
        /// The column's name.
        column: String,
        /// The comparison operator.
        operator: RowOperator,
        /// With what.
        value: ConditionValue,
    },
    /// Whether a column is NULL.
    IsNull(String),
    /// Whether all hold. At least one.
    And(Vec<RowCondition>),
    /// Whether one holds. At least one.
    Or(Vec<RowCondition>),
    /// The negation of a condition.
    Not(Box<RowCondition>),
}

/// A comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowOperator {
    /// `=`
    Equal,
    /// `<>`
    NotEqual,
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
}

/// A constant of a condition. Its kind is that of the column it is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionValue {
    /// From -2^63 to 2^64-1.
    Integer(i128),
    /// A date whose parts are not zero.
    Date(CivilDate),
    /// A date and time whose date's parts are not zero.
    DateTime(CivilDateTime),
}

impl RowCondition {
    /// The condition as SQL. `negate` must give true for a condition that is false or unknown.
    pub fn to_sql(&self, quote: fn(&str) -> String, negate: fn(String) -> String) -> String {
        let joined = |parts: &[Self], word: &str| {
            let parts: Vec<_> = parts.iter().map(|part| part.to_sql(quote, negate)).collect();
            format!("({})", parts.join(word))
        };
        match self {
            Self::Compare {
                column,
                operator,
                value,
            } => {
                let operator = match operator {
                    RowOperator::Equal => "=",
                    RowOperator::NotEqual => "<>",
                    RowOperator::Less => "<",
                    RowOperator::LessOrEqual => "<=",
                    RowOperator::Greater => ">",
                    RowOperator::GreaterOrEqual => ">=",
                };
                format!("{} {operator} {}", quote(column), constant(value))
            }
            Self::IsNull(column) => format!("{} IS NULL", quote(column)),
            Self::And(parts) => joined(parts, " AND "),
            Self::Or(parts) => joined(parts, " OR "),
            Self::Not(inner) => negate(inner.to_sql(quote, negate)),
        }
    }
}

fn constant(value: &ConditionValue) -> String {
    match value {
        ConditionValue::Integer(n) => n.to_string(),
        ConditionValue::Date(date) => format!("DATE'{date}'"),
        ConditionValue::DateTime(at) => format!("TIMESTAMP'{at}'"),
    }
}
