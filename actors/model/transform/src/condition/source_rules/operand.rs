//! The operands of a filter under the source's rules: constants, columns, arithmetic and functions.

use oms_core::{CollationName, Column, ColumnComparison, ColumnType};

use super::{SourceChecker, truth};
use crate::condition::{
    check::{constant, typed_expression},
    expression::{Expression, ExpressionKind},
    syntax::{Comparison, Node, NodeKind, Operator},
    value::{ScalarValue, ValueType},
};

/// The most digits that every server keeps of a number, and of its fraction.
const DIGIT_LIMITS: (usize, usize) = (65, 30);

#[derive(Clone)]
pub(super) struct Operand {
    pub(super) value: Expression,
    pub(super) class: Class,
}

/// What decides how the source compares an operand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Null,
    Truth,
    Integer,
    Decimal,
    Bit,
    Year,
    /// A text in quotes, which takes the type of the other operand.
    Quoted(String),
    Text(CollationName, TextKind),
    Uuid,
    Bytes,
    Date,
    DateTime,
    Time,
    /// A TIMESTAMP of the MySQL family.
    Timestamp,
    /// A `timestamptz`, whose values are dates and times in UTC.
    Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TextKind {
    Plain,
    /// PostgreSQL's `char(n)`.
    Padded,
    /// An ENUM of the MySQL family, whose order depends on the query's plan.
    Label,
}

impl Operand {
    pub(super) fn integer_constant(&self) -> Option<i128> {
        match self.value.op {
            ExpressionKind::Constant(ScalarValue::Integer(n)) => Some(n),
            _ => None,
        }
    }
}

impl<'t> SourceChecker<'t> {
    pub(super) fn operand(&mut self, node: &Node) -> Option<Operand> {
        let (value, class) = match &node.kind {
            NodeKind::Null => (self.types.expression(node)?, Class::Null),
            NodeKind::Truth(_) => (self.types.expression(node)?, Class::Truth),
            NodeKind::Bytes(_) => (self.types.expression(node)?, Class::Bytes),
            NodeKind::Text(text) => {
                if text.is_empty() && !self.is_postgres() && self.inquiry.settings()?.empty_is_null {
                    return self.refuse(node, "the source's `sql_mode` may take '' for NULL");
                }
                (self.types.expression(node)?, Class::Quoted(text.clone()))
            }
            NodeKind::Integer(digits) | NodeKind::Decimal(digits) => return self.number(node, digits),
            NodeKind::Minus(inner) | NodeKind::Plus(inner) => match &inner.kind {
                NodeKind::Integer(digits) | NodeKind::Decimal(digits) => return self.number(node, digits),
                _ => (self.arithmetic(node)?, Class::Integer),
            },
            NodeKind::Invert(_) | NodeKind::Arithmetic(..) => (self.arithmetic(node)?, Class::Integer),
            NodeKind::Column(name) => return self.compared_column(node, name),
            NodeKind::Call(name, arguments) => return self.call(node, name, arguments),
            NodeKind::Cast(..) => return self.refuse(node, "CAST is not supported under the source's rules"),
            _ => (self.predicate(node)?, Class::Truth),
        };
        Some(Operand { value, class })
    }

    /// A number, with or without a sign.
    fn number(&mut self, node: &Node, digits: &str) -> Option<Operand> {
        let fraction = digits.split_once('.').map_or(0, |(_, fraction)| fraction.len());
        if digits.len() > DIGIT_LIMITS.0 || fraction > DIGIT_LIMITS.1 {
            return self.refuse(node, "the source may round a number with so many digits");
        }

        let value = self.types.expression(node)?;
        let is_integer = matches!(value.op, ExpressionKind::Constant(ScalarValue::Integer(_)));
        if value.ty == ValueType::Integer && !is_integer {
            return self.refuse(node, "the number is below the range of integers");
        }
        let class = if is_integer {
            Class::Integer
        } else {
            Class::Decimal
        };
        Some(Operand { value, class })
    }

    pub(super) fn column(
        &mut self,
        node: &Node,
        name: &str,
    ) -> Option<(Expression, &'t Column, ColumnComparison)> {
        let table = self.types.table;
        let value = self.types.any_column(node.at, name)?;
        let index = table.column_index(name)?;
        Some((value, table.columns.get(index)?, self.source.column(table, index)))
    }

    fn compared_column(&mut self, node: &Node, name: &str) -> Option<Operand> {
        // This refuses the types that no rules compare.
        self.types.column(node.at, name)?;
        let (value, column, comparison) = self.column(node, name)?;

        let text = |kind| {
            let name = CollationName {
                charset: column.ty.charset().unwrap_or_default().to_lowercase(),
                collation: column.ty.collation().unwrap_or_default().to_lowercase(),
            };
            Class::Text(name, kind)
        };
        let class = match (comparison, &column.ty) {
            (ColumnComparison::Boolean, _) => return Some(boolean(value)),
            (ColumnComparison::Instant, _) => Class::Instant,
            (ColumnComparison::Padded, _) => text(TextKind::Padded),
            (ColumnComparison::Uuid, _) | (ColumnComparison::ByType, ColumnType::Uuid) => Class::Uuid,
            (ColumnComparison::NullOnly | ColumnComparison::Unknown, _)
            | (_, ColumnType::Inet4 | ColumnType::Inet6) => {
                let why = "its type, its collation or its rule in `values` keeps it from being compared as the source does";
                return self.refuse(node, why);
            }
            (_, ColumnType::Char { .. }) if self.inquiry.settings()?.padded_chars => {
                return self.refuse(
                    node,
                    "a CHAR cannot be compared under the source's `PAD_CHAR_TO_FULL_LENGTH`",
                );
            }
            (_, ColumnType::Enum { .. }) => text(TextKind::Label),
            (_, ColumnType::Bit { .. }) => Class::Bit,
            (_, ColumnType::Year) => Class::Year,
            _ => match value.ty {
                ValueType::Integer => Class::Integer,
                ValueType::Decimal => Class::Decimal,
                ValueType::Text => text(TextKind::Plain),
                ValueType::Bytes => Class::Bytes,
                ValueType::Date => Class::Date,
                ValueType::DateTime => Class::DateTime,
                ValueType::Time => Class::Time,
                ValueType::Instant => Class::Timestamp,
                ValueType::Null | ValueType::Truth | ValueType::Opaque => {
                    return self.refuse(node, "its values cannot be compared");
                }
            },
        };
        Some(Operand { value, class })
    }

    fn arithmetic(&mut self, node: &Node) -> Option<Expression> {
        let op = match &node.kind {
            NodeKind::Plus(inner) => return self.integer(inner).map(|inner| *inner),
            NodeKind::Minus(inner) => ExpressionKind::Negate(self.integer(inner)?),
            NodeKind::Invert(inner) => ExpressionKind::Invert(self.integer(inner)?),
            NodeKind::Arithmetic(Operator::Divide, ..) if !self.is_postgres() => {
                return self.refuse(
                    node,
                    "the source rounds a quotient by its settings: multiply the other side instead",
                );
            }
            NodeKind::Arithmetic(operator, left, right) => {
                let left = self.integer(left);
                let right = self.integer(right);
                ExpressionKind::Arithmetic(*operator, left?, right?)
            }
            _ => return self.refuse(node, "this is no arithmetic"),
        };
        Some(typed_expression(node.at, ValueType::Integer, op))
    }

    fn integer(&mut self, node: &Node) -> Option<Box<Expression>> {
        let operand = self.operand(node)?;
        match operand.class {
            Class::Integer | Class::Null => Some(Box::new(operand.value)),
            _ => self.refuse(node, "arithmetic takes only integers"),
        }
    }

    fn call(&mut self, node: &Node, name: &str, arguments: &[Node]) -> Option<Operand> {
        let ("SUBSTR" | "SUBSTRING", [text, start, rest @ ..]) = (name, arguments) else {
            let why = format!(
                "the function {name} is not supported under the source's rules, which have only SUBSTR"
            );
            return self.refuse(node, why);
        };

        let text = self.operand(text)?;
        let start = self.operand(start)?;
        let length = match rest.first() {
            Some(length) => Some(self.operand(length)?),
            None => None,
        };

        let is_at_least = |operand: &Operand, least: i128| {
            operand
                .integer_constant()
                .is_some_and(|n| (least..1 << 31).contains(&n))
        };
        let is_plain = matches!(text.class, Class::Text(_, TextKind::Plain))
            && is_at_least(&start, 1)
            && length.as_ref().is_none_or(|length| is_at_least(length, 0))
            && rest.len() < 2;
        if !is_plain {
            return self.refuse(
                node,
                "SUBSTR takes a text column, a start of 1 or more, and a length of 0 or more",
            );
        }
        let settings = self.inquiry.settings()?;
        if settings.counts_bytes || settings.empty_is_null {
            return self.refuse(
                node,
                "SUBSTR has another meaning under the source's encoding or `sql_mode`",
            );
        }

        let length = length.map(|length| Box::new(length.value));
        let op = ExpressionKind::Substring(Box::new(text.value), Box::new(start.value), length);
        Some(Operand {
            value: typed_expression(node.at, ValueType::Text, op),
            class: text.class,
        })
    }
}

/// A boolean column, whose values are read as 0 and 1.
fn boolean(mut column: Expression) -> Operand {
    if let ExpressionKind::Column(read) = &mut column.op {
        read.plain = false;
    }

    let at = column.at;
    let zero = constant(at, ValueType::Integer, ScalarValue::Integer(0));
    Operand {
        value: truth(
            at,
            ExpressionKind::Compare(Comparison::NotEqual, Box::new(column), Box::new(zero)),
        ),
        class: Class::Truth,
    }
}
