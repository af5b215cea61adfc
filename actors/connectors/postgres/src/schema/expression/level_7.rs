//! Recognizes the expressions that the releases up to feature level 7 translated.

use sqlparser::ast::{BinaryOperator, Expr, Value};

use super::{Translator, TypeClass, casts::type_name, functions::arguments, operators::elements};

fn is_string(class: TypeClass) -> bool {
    class.is_text() || matches!(class, TypeClass::Uuid | TypeClass::Enum)
}

fn is_ordered(class: TypeClass) -> bool {
    class.is_number() || class.has_date()
}

fn is_comparable(class: TypeClass) -> bool {
    is_string(class) || is_ordered(class) || class == TypeClass::Boolean
}

impl Translator<'_> {
    /// Whether those releases knew all constructs of an expression that is translated today.
    pub(super) fn is_of_level_7(&mut self, expr: &Expr) -> bool {
        match expr {
            Expr::Identifier(_) | Expr::Value(_) => true,
            Expr::Nested(inner) | Expr::IsNull(inner) | Expr::IsNotNull(inner) => self.is_of_level_7(inner),
            Expr::UnaryOp { expr, .. } => {
                self.is_operand(expr, |class| class.is_exact() || class == TypeClass::Boolean)
            }
            Expr::Cast {
                expr: inner,
                data_type,
                ..
            } => {
                let (name, modifiers) = type_name(data_type);
                match (&**inner, name.as_str()) {
                    (Expr::Value(value), _) if matches!(value.value, Value::Null) => true,
                    (Expr::Value(value), _) if matches!(value.value, Value::SingleQuotedString(_)) => {
                        self.expression(expr).is_ok_and(|(_, class)| is_comparable(class))
                    }
                    _ if !modifiers.is_empty() => false,
                    (_, "text" | "character varying") => self.is_operand(inner, is_string),
                    (_, "numeric") => self.is_operand(inner, TypeClass::is_exact),
                    (_, "double precision") => self.is_operand(inner, TypeClass::is_number),
                    _ => false,
                }
            }
            Expr::BinaryOp { left, op, right } => {
                let accepts: fn(TypeClass) -> bool = match op {
                    // Long chains of these are not translated again at each level.
                    BinaryOperator::And | BinaryOperator::Or => {
                        return self.is_of_level_7(left) && self.is_of_level_7(right);
                    }
                    BinaryOperator::Eq | BinaryOperator::NotEq => is_comparable,
                    BinaryOperator::Lt | BinaryOperator::LtEq | BinaryOperator::Gt | BinaryOperator::GtEq => {
                        is_ordered
                    }
                    BinaryOperator::Plus | BinaryOperator::Minus | BinaryOperator::Multiply => {
                        TypeClass::is_exact
                    }
                    BinaryOperator::StringConcat
                    | BinaryOperator::PGLikeMatch
                    | BinaryOperator::PGNotLikeMatch => is_string,
                    _ => return false,
                };
                self.is_operand(left, accepts) && self.is_operand(right, accepts)
            }
            Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } => {
                self.is_operand(left, is_comparable)
                    && elements(right).is_some_and(|items| items.iter().all(|item| self.is_of_level_7(item)))
            }
            Expr::Case {
                operand: None,
                conditions,
                else_result: Some(otherwise),
                ..
            } => {
                self.is_operand(otherwise, is_comparable)
                    && conditions.iter().all(|branch| {
                        self.is_of_level_7(&branch.condition) && self.is_of_level_7(&branch.result)
                    })
            }
            Expr::Function(function) => {
                let list = arguments(function).unwrap_or_default();
                let name = function.name.to_string();
                let accepts: fn(TypeClass) -> bool = match (name.trim_matches('"'), list.len()) {
                    ("COALESCE", _) => is_comparable,
                    ("lower" | "upper" | "length" | "char_length" | "btrim", 1) => is_string,
                    ("abs", 1) => TypeClass::is_exact,
                    _ => return false,
                };
                list.into_iter()
                    .all(|argument| self.is_operand(argument, accepts))
            }
            _ => false,
        }
    }

    fn is_operand(&mut self, expr: &Expr, accepts: fn(TypeClass) -> bool) -> bool {
        self.is_of_level_7(expr) && self.expression(expr).is_ok_and(|(_, class)| accepts(class))
    }
}
