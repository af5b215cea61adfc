//! Renders row filter conditions as SQL.

use oms_core::RowCondition;

use crate::catalog::quoted;

/// The condition as servers of the MySQL family take it. It is true for a row if and only if the condition holds.
///
/// To the server a comparison with NULL is unknown. In what AND and OR make of comparisons, unknown is as good as false:
/// neither gives true where two-valued logic gives false. So only what is negated is made two-valued, by IFNULL, and
/// the negation is two-valued then.
pub fn sql_condition(condition: &RowCondition) -> String {
    condition.to_sql(quoted, |inner| format!("NOT IFNULL({inner}, FALSE)"))
}

#[cfg(test)]
mod tests {
    use oms_core::{ConditionValue, RowOperator};

    use super::*;

    #[test]
    fn negations_are_two_valued() {
        let compare = |n| RowCondition::Compare {
            column: "a`b".into(),
            operator: RowOperator::Less,
            value: ConditionValue::Integer(n),
        };
        let either = RowCondition::Or(vec![compare(-1), RowCondition::IsNull("c".into())]);
        let both = RowCondition::And(vec![compare(7), RowCondition::Not(Box::new(either))]);
        assert_eq!(
            sql_condition(&both),
            "(`a``b` < 7 AND NOT IFNULL((`a``b` < -1 OR `c` IS NULL), FALSE))"
        );
    }
}
