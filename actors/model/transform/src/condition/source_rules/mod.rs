//! Type-checks a row filter under the source's rules: it gets the meaning that it has after WHERE there, or is refused.
//!
//! Only the forms that are named here pass, so a new form of the language is refused until its meaning at each source is known.

mod comparison;
mod operand;
mod text;
mod time;

use oms_core::{ColumnComparison, ColumnType, Comparisons, SqlFamily};

use super::{
    ExpressionError,
    check::{TypeChecker, negate, typed_expression},
    expression::{Expression, ExpressionKind},
    facts::Inquiry,
    parse::parse,
    syntax::{Node, NodeKind, Syntax},
    value::ValueType,
};
use operand::Class;

/// Its methods return `None` after noting a mistake or an open question.
pub(super) struct SourceChecker<'t> {
    pub(super) types: TypeChecker<'t>,
    pub(super) source: &'t dyn Comparisons,
    pub(super) inquiry: Inquiry<'t>,
}

fn truth(at: usize, op: ExpressionKind) -> Expression {
    typed_expression(at, ValueType::Truth, op)
}

impl SourceChecker<'_> {
    pub(super) fn filter(&mut self, text: &str) -> Option<Expression> {
        let other_backslashes = text.contains('\\') && self.inquiry.settings()?.other_backslashes;
        let syntax = match self.source.family() {
            SqlFamily::Mysql => Syntax::Mysql {
                escapes: !other_backslashes,
            },
            SqlFamily::Postgres if other_backslashes => {
                let why = "a backslash cannot be used while the source has `standard_conforming_strings` off";
                self.types.mistakes.push(ExpressionError::new(1, why));
                return None;
            }
            SqlFamily::Postgres => Syntax::Postgres,
        };

        let node = parse(text, syntax)
            .map_err(|m| self.types.mistakes.push(m))
            .ok()?;
        self.condition(&node)
    }

    fn is_postgres(&self) -> bool {
        self.source.family() == SqlFamily::Postgres
    }

    /// Notes why a part of the filter cannot be evaluated as the source does, with the first column that it reads.
    fn refuse<T>(&mut self, node: &Node, why: impl std::fmt::Display) -> Option<T> {
        let mut columns = Vec::new();
        node.columns(&mut columns);
        let column = columns
            .first()
            .map_or_else(String::new, |name| format!("column `{name}`: "));

        let message = format!(
            "{column}{why} (change the filter, or give the table `filter_rules: oms`, which may select other rows than the \
             source does)"
        );
        self.types.mistakes.push(ExpressionError::new(node.at, message));
        None
    }

    fn conditions(&mut self, nodes: &[Node]) -> Option<Vec<Expression>> {
        let parts: Vec<_> = nodes.iter().map(|node| self.condition(node)).collect();
        parts.into_iter().collect()
    }

    fn condition(&mut self, node: &Node) -> Option<Expression> {
        let operand = self.operand(node)?;
        match operand.class {
            Class::Truth | Class::Null => Some(operand.value),
            Class::Integer | Class::Bit if !self.is_postgres() => Some(operand.value),
            _ => {
                let why = format!(
                    "{} is not a condition: compare it with something",
                    operand.value.ty.words()
                );
                self.types.report_error(node.at, why)
            }
        }
    }

    /// A logical operator or a test.
    fn predicate(&mut self, node: &Node) -> Option<Expression> {
        let made = |op| truth(node.at, op);
        match &node.kind {
            NodeKind::And(parts) => Some(made(ExpressionKind::And(self.conditions(parts)?))),
            NodeKind::Or(parts) => Some(made(ExpressionKind::Or(self.conditions(parts)?))),
            NodeKind::Xor(left, right) => {
                let left = self.condition(left);
                let right = self.condition(right);
                Some(made(ExpressionKind::Xor(Box::new(left?), Box::new(right?))))
            }
            NodeKind::Not(inner) => {
                let inner = self.condition(inner);
                if !self.is_postgres() && self.inquiry.settings()?.tight_not {
                    return self.refuse(
                        node,
                        "NOT cannot be used under the source's `HIGH_NOT_PRECEDENCE`",
                    );
                }
                Some(made(ExpressionKind::Not(Box::new(inner?))))
            }
            NodeKind::IsTruth(inner, wanted, negated) => {
                let inner = Box::new(self.condition(inner)?);
                Some(negate(*negated, made(ExpressionKind::IsTruth(inner, *wanted))))
            }
            NodeKind::IsNull(inner, negated) => {
                let inner = Box::new(self.tested_for_null(inner)?);
                Some(negate(*negated, made(ExpressionKind::IsNull(inner))))
            }
            NodeKind::Compare(comparison, left, right) => self.compare(node, *comparison, left, right),
            NodeKind::Between(inner, low, high, negated) => {
                Some(negate(*negated, self.between(node, inner, low, high)?))
            }
            NodeKind::In(inner, list, negated) => Some(negate(*negated, self.in_list(node, inner, list)?)),
            NodeKind::Like(text, pattern, negated) => Some(negate(*negated, self.like(node, text, pattern)?)),
            _ => self.refuse(node, "this cannot be evaluated as the source does"),
        }
    }

    fn tested_for_null(&mut self, node: &Node) -> Option<Expression> {
        let NodeKind::Column(name) = &node.kind else {
            return Some(self.operand(node)?.value);
        };
        let (value, column, comparison) = self.column(node, name)?;

        if comparison == ColumnComparison::Unknown {
            return self.refuse(node, "the source may take other values of it for NULL");
        }
        let is_date = matches!(column.ty, ColumnType::Date | ColumnType::DateTime { .. });
        if is_date && !column.nullable && !self.is_postgres() {
            let why = "it is NOT NULL, and the source may take its zero date for NULL: compare it with '0000-00-00'";
            return self.refuse(node, why);
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests;
