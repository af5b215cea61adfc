//! Comparisons and lists under the source's rules.

use super::{
    SourceChecker,
    operand::{Class, Operand},
    truth,
};
use crate::condition::{
    check::constant,
    expression::{Conversion, Expression, ExpressionKind},
    syntax::{Comparison, Node, NodeKind},
    value::{ScalarValue, ValueType},
};

/// Below this, integers differ as floating point numbers too, as which the MySQL family compares one with a text.
const EXACT_IN_DOUBLE: u128 = 1 << 53;
/// A server takes other numbers for short forms of these.
const YEARS: std::ops::RangeInclusive<i128> = 1901..=2155;

impl SourceChecker<'_> {
    pub(super) fn compare(
        &mut self,
        node: &Node,
        comparison: Comparison,
        left: &Node,
        right: &Node,
    ) -> Option<Expression> {
        let left = self.operand(left);
        let right = self.operand(right);
        let (left, right) = (left?, right?);

        // The constant goes to the right.
        if matches!(left.value.op, ExpressionKind::Constant(_)) {
            self.compare_operands(node, comparison.mirrored(), right, left)
        } else {
            self.compare_operands(node, comparison, left, right)
        }
    }

    fn compare_operands(
        &mut self,
        node: &Node,
        comparison: Comparison,
        left: Operand,
        right: Operand,
    ) -> Option<Expression> {
        use Class as C;

        let is_mysql = !self.is_postgres();
        let (left, right) = match (left.class.clone(), right.class.clone()) {
            (C::Null, _) | (_, C::Null) => return Some(unknown(node)),
            (C::Text(..), C::Text(..) | C::Quoted(_)) => {
                return self.compare_texts(node, comparison, left, right);
            }
            (C::Date | C::DateTime | C::Time | C::Timestamp | C::Instant, C::Quoted(text)) => {
                self.with_time_constant(node, left, &text)?
            }
            (C::Integer, C::Quoted(_)) => (left.value, self.quoted_integer(node, right)?),
            (C::Year, C::Integer | C::Quoted(_)) => (left.value, self.year(node, right)?),
            (C::Bit, C::Integer)
                if right
                    .integer_constant()
                    .is_some_and(|n| (0..1_i128 << 63).contains(&n)) =>
            {
                (left.value, right.value)
            }
            (C::Bit, C::Truth) | (C::Integer, C::Truth) if is_mysql => (
                left.value,
                self.types
                    .converted(right.value, Some(Conversion::TruthToInteger))?,
            ),
            (C::Truth, C::Quoted(text)) if !is_mysql => (left.value, self.quoted_truth(node, &text)?),
            (C::Uuid, C::Quoted(text)) if comparison.is_equality() => (left.value, self.uuid(node, &text)?),
            (C::Integer, C::Decimal) => (
                self.types.converted(left.value, Some(Conversion::ToDecimal))?,
                right.value,
            ),
            (C::Decimal, C::Integer) => (
                left.value,
                self.types.converted(right.value, Some(Conversion::ToDecimal))?,
            ),
            (
                C::Integer | C::Decimal | C::Truth | C::Bytes | C::Date | C::DateTime | C::Time | C::Instant,
                _,
            ) if left.class == right.class => (left.value, right.value),
            (left_class, right_class) => return self.refuse(node, mismatch(&left_class, &right_class)),
        };
        Some(truth(
            node.at,
            ExpressionKind::Compare(comparison, Box::new(left), Box::new(right)),
        ))
    }

    /// The source converts all members of a list to one type, which may be another than it takes for each alone.
    fn check_list<'n>(&mut self, node: &Node, list: impl IntoIterator<Item = &'n Node>) -> Option<()> {
        let members = list.into_iter().filter(|member| member.kind != NodeKind::Null);
        let (quoted, others): (Vec<&Node>, Vec<&Node>) =
            members.partition(|member| matches!(member.kind, NodeKind::Text(_)));

        if quoted.is_empty() || others.is_empty() {
            return Some(());
        }
        self.refuse(
            node,
            "either all values of IN or BETWEEN must be in quotes, or none",
        )
    }

    pub(super) fn between(
        &mut self,
        node: &Node,
        inner: &Node,
        low: &Node,
        high: &Node,
    ) -> Option<Expression> {
        self.check_list(node, [low, high])?;
        if matches!(inner.kind, NodeKind::Text(_)) && self.operand(low)?.class != self.operand(high)?.class {
            return self.refuse(
                node,
                "both bounds of BETWEEN must have the same type and collation",
            );
        }

        let least = self.compare(node, Comparison::GreaterOrEqual, inner, low);
        let most = self.compare(node, Comparison::LessOrEqual, inner, high);
        Some(truth(node.at, ExpressionKind::And(vec![least?, most?])))
    }

    pub(super) fn in_list(&mut self, node: &Node, inner: &Node, list: &[Node]) -> Option<Expression> {
        self.check_list(node, list)?;
        let inner = self.operand(inner)?;
        let members: Vec<_> = list.iter().map(|member| self.operand(member)).collect();
        let mut members: Vec<Operand> = members.into_iter().collect::<Option<_>>()?;

        let mut parts = Vec::new();
        if members.iter().any(|member| member.class == Class::Null) {
            members.retain(|member| member.class != Class::Null);
            parts.push(unknown(node));
        }

        let integers: Option<Vec<i128>> = members.iter().map(Operand::integer_constant).collect();
        let are_quoted = members
            .iter()
            .all(|member| matches!(member.class, Class::Quoted(_)));
        match (&inner.class, integers) {
            (Class::Integer, Some(mut integers)) => {
                integers.sort_unstable();
                parts.push(truth(
                    node.at,
                    ExpressionKind::Among(Box::new(inner.value), integers),
                ));
            }
            (Class::Text(..), _) if are_quoted => parts.push(self.among_texts(node, inner, &members)?),
            _ => {
                let each: Vec<_> = members
                    .into_iter()
                    .map(|member| self.compare_operands(node, Comparison::Equal, inner.clone(), member))
                    .collect();
                parts.extend(each.into_iter().collect::<Option<Vec<_>>>()?);
            }
        }
        Some(truth(node.at, ExpressionKind::Or(parts)))
    }

    fn quoted_integer(&mut self, node: &Node, quoted: Operand) -> Option<Expression> {
        let value = self.types.converted(quoted.value, Some(Conversion::ToInteger))?;
        match value.op {
            ExpressionKind::Constant(ScalarValue::Integer(n)) if n.unsigned_abs() < EXACT_IN_DOUBLE => {
                Some(value)
            }
            _ => self.refuse(
                node,
                "the source may round so large a number in quotes: write it without them",
            ),
        }
    }

    fn year(&mut self, node: &Node, year: Operand) -> Option<Expression> {
        let value = match year.class {
            Class::Quoted(_) => self.quoted_integer(node, year)?,
            _ => year.value,
        };
        match value.op {
            ExpressionKind::Constant(ScalarValue::Integer(n)) if YEARS.contains(&n) => Some(value),
            _ => self.refuse(node, "a YEAR can be compared only with a year from 1901 to 2155"),
        }
    }

    fn quoted_truth(&mut self, node: &Node, text: &str) -> Option<Expression> {
        let value = match text.to_ascii_lowercase().as_str() {
            "t" | "true" => true,
            "f" | "false" => false,
            _ => return self.refuse(node, "compare a boolean with TRUE or FALSE"),
        };
        Some(constant(node.at, ValueType::Truth, ScalarValue::Truth(value)))
    }

    fn uuid(&mut self, node: &Node, text: &str) -> Option<Expression> {
        let groups = text.split('-');
        let is_uuid = groups.clone().map(str::len).eq([8, 4, 4, 4, 12])
            && groups.flat_map(str::bytes).all(|digit| digit.is_ascii_hexdigit());
        if !is_uuid {
            return self.refuse(node, "write a UUID with its four dashes");
        }

        let value = ScalarValue::Text(text.to_ascii_lowercase().into());
        Some(constant(node.at, ValueType::Text, value))
    }
}

/// The result of a comparison with NULL.
fn unknown(node: &Node) -> Expression {
    constant(node.at, ValueType::Truth, ScalarValue::Null)
}

fn mismatch(left: &Class, right: &Class) -> &'static str {
    match (left, right) {
        (Class::Text(..), _) => "a text can be compared only with a text: put the value in quotes",
        (Class::Decimal | Class::Bit, Class::Quoted(_)) => "write the number without quotes",
        (Class::Bit, _) => "a BIT can be compared only with a number from 0 to 2^63 - 1",
        (Class::Bytes, _) => "bytes can be compared only with bytes, such as x'0F'",
        (Class::Uuid, _) => "a UUID can be compared only by `=`, `<>` or IN with a UUID in quotes",
        (Class::Truth, _) => "compare a boolean with TRUE or FALSE",
        (Class::Date | Class::DateTime | Class::Time | Class::Timestamp | Class::Instant, _) => {
            "compare it with a date or time in quotes"
        }
        _ => {
            "the source converts these operands by rules of its own: compare a column with a value of its type"
        }
    }
}
