//! Type-checks a syntax tree under OMS's rules: resolves columns, checks types and converts constants.

use std::borrow::Cow;

use oms_charset::Charsets;
use oms_core::{Column, ColumnType, TableSchema};

use super::{
    ExpressionError,
    expression::{ColumnRead, Conversion, Expression, ExpressionKind, TextForm, convert},
    like,
    syntax::{CastTarget, Comparison, Node, NodeKind, Operator},
    value::{ScalarValue, ValueType},
};

/// Type-checks expressions against a table's columns and collects all errors.
pub(super) struct TypeChecker<'t> {
    pub(super) table: &'t TableSchema,
    pub(super) texts: &'t dyn Charsets,
    pub(super) mistakes: Vec<ExpressionError>,
}

/// Functions, with the numbers of arguments they take.
const FUNCTIONS: &[(&str, std::ops::RangeInclusive<usize>)] = &[
    ("CONCAT", 2..=2),
    ("SUBSTR", 2..=3),
    ("SUBSTRING", 2..=3),
    ("REPLACE", 3..=3),
    ("REGEXP_REPLACE", 3..=3),
];

pub(super) fn typed_expression(at: usize, ty: ValueType, op: ExpressionKind) -> Expression {
    Expression { at, ty, op }
}

pub(super) fn constant(at: usize, ty: ValueType, value: ScalarValue<'static>) -> Expression {
    typed_expression(at, ty, ExpressionKind::Constant(value))
}

fn is_utf8(charset: &str) -> bool {
    ["utf8", "utf8mb3", "utf8mb4", "ascii"].contains(&charset)
}

/// Character sets in which bytes below 128 that stand alone in a value are ASCII characters.
fn holds_ascii(charset: &str) -> bool {
    ["latin1", "latin2", "gbk", "gb18030", "gb2312"].contains(&charset)
}

impl TypeChecker<'_> {
    pub(super) fn report_error(&mut self, at: usize, what: impl Into<String>) -> Option<Expression> {
        self.mistakes.push(ExpressionError::new(at, what));
        None
    }

    /// A condition: something that is true or not.
    pub(super) fn condition(&mut self, node: &Node) -> Option<Expression> {
        let found = self.nullable_condition(node)?;
        Some(if found.ty == ValueType::Truth {
            found
        } else {
            two_valued(found)
        })
    }

    fn nullable_condition(&mut self, node: &Node) -> Option<Expression> {
        let found = self.expression(node)?;
        match found.ty {
            ValueType::Truth | ValueType::Integer | ValueType::Null => Some(found),
            other => {
                let message = format!("{} is not a condition: compare it with something", other.words());
                self.report_error(node.at, message)
            }
        }
    }

    fn conditions(&mut self, nodes: &[Node]) -> Option<Vec<Expression>> {
        let parts: Vec<_> = nodes.iter().map(|n| self.condition(n)).collect();
        parts.into_iter().collect()
    }

    /// An expression of any kind.
    pub(super) fn expression(&mut self, node: &Node) -> Option<Expression> {
        let at = node.at;
        let made = |ty, op| Some(typed_expression(at, ty, op));
        match &node.kind {
            NodeKind::Null => Some(constant(at, ValueType::Null, ScalarValue::Null)),
            NodeKind::Truth(truth) => Some(constant(at, ValueType::Truth, ScalarValue::Truth(*truth))),
            NodeKind::Integer(digits) => Some(number(at, digits)),
            NodeKind::Decimal(digits) => Some(constant(
                at,
                ValueType::Decimal,
                ScalarValue::Decimal(Cow::Owned(digits.clone())),
            )),
            NodeKind::Text(text) => Some(constant(
                at,
                ValueType::Text,
                ScalarValue::Text(Cow::Owned(text.clone())),
            )),
            NodeKind::Bytes(bytes) => Some(constant(
                at,
                ValueType::Bytes,
                ScalarValue::Bytes(Cow::Owned(bytes.clone())),
            )),
            NodeKind::Column(name) => self.column(at, name),
            NodeKind::Not(inner) => {
                let inner = self.condition(inner)?;
                made(ValueType::Truth, ExpressionKind::Not(Box::new(inner)))
            }
            NodeKind::Plus(inner) => {
                let inner = self.expression(inner)?;
                self.numeric(inner, "+")
            }
            NodeKind::Minus(inner) => {
                let inner = self.expression(inner)?;
                let inner = self.numeric(inner, "-")?;
                // The smallest integer is written with a sign before a number that is too large by itself.
                if let (ValueType::Decimal, ExpressionKind::Constant(ScalarValue::Decimal(digits))) =
                    (inner.ty, &inner.op)
                    && !digits.contains('.')
                    && let Ok(n) = format!("-{digits}").parse::<i64>()
                {
                    return Some(constant(at, ValueType::Integer, ScalarValue::Integer(n.into())));
                }
                if let ExpressionKind::Constant(ScalarValue::Integer(n)) = &inner.op
                    && *n <= 1 << 63
                {
                    return Some(constant(at, ValueType::Integer, ScalarValue::Integer(-n)));
                }
                made(inner.ty, ExpressionKind::Negate(Box::new(inner)))
            }
            NodeKind::Invert(inner) => {
                let inner = self.integer(inner, "~")?;
                made(ValueType::Integer, ExpressionKind::Invert(Box::new(inner)))
            }
            NodeKind::And(parts) => made(ValueType::Truth, ExpressionKind::And(self.conditions(parts)?)),
            NodeKind::Or(parts) => made(ValueType::Truth, ExpressionKind::Or(self.conditions(parts)?)),
            NodeKind::Xor(left, right) => {
                let (left, right) = (self.condition(left), self.condition(right));
                made(
                    ValueType::Truth,
                    ExpressionKind::Xor(Box::new(left?), Box::new(right?)),
                )
            }
            NodeKind::IsNull(inner, negated) => {
                let inner = match &inner.kind {
                    NodeKind::Column(name) => self.any_column(inner.at, name),
                    _ => self.expression(inner),
                }?;
                Some(negate(
                    *negated,
                    typed_expression(at, ValueType::Truth, ExpressionKind::IsNull(Box::new(inner))),
                ))
            }
            NodeKind::IsTruth(inner, wanted, negated) => {
                let inner = self.nullable_condition(inner)?;
                let is = typed_expression(
                    at,
                    ValueType::Truth,
                    ExpressionKind::IsTruth(Box::new(inner), *wanted),
                );
                Some(negate(*negated, is))
            }
            NodeKind::Compare(comparison, left, right) => {
                let (left, right) = (self.expression(left), self.expression(right));
                self.compare(at, *comparison, left?, right?)
            }
            NodeKind::Between(inner, low, high, negated) => {
                let (inner, low, high) = (
                    self.expression(inner),
                    self.expression(low),
                    self.expression(high),
                );
                let (inner, low, high) = (inner?, low?, high?);
                let least = self.compare(at, Comparison::GreaterOrEqual, inner.clone(), low);
                let most = self.compare(at, Comparison::LessOrEqual, inner, high);
                let both = typed_expression(at, ValueType::Truth, ExpressionKind::And(vec![least?, most?]));
                Some(negate(*negated, both))
            }
            NodeKind::In(inner, list, negated) => {
                let inner = self.expression(inner);
                let list: Vec<_> = list.iter().map(|n| self.expression(n)).collect();
                let list: Vec<Expression> = list.into_iter().collect::<Option<_>>()?;
                Some(negate(*negated, self.in_list(at, inner?, list)?))
            }
            NodeKind::Like(text, pattern, negated) => {
                let text = self.text(text, "LIKE");
                let pattern = like::compile(at, &like::parts(pattern), |character| vec![character]);
                let pattern = pattern.map_err(|m| self.mistakes.push(m)).ok();
                let like = typed_expression(
                    at,
                    ValueType::Truth,
                    ExpressionKind::Like(Box::new(text?), pattern?),
                );
                Some(negate(*negated, two_valued(like)))
            }
            NodeKind::Arithmetic(operator, left, right) => {
                let symbol = symbol(*operator);
                let (left, right) = (self.integer(left, symbol), self.integer(right, symbol));
                made(
                    ValueType::Integer,
                    ExpressionKind::Arithmetic(*operator, Box::new(left?), Box::new(right?)),
                )
            }
            NodeKind::Call(name, arguments) => self.call(at, name, arguments),
            NodeKind::Cast(inner, target) => {
                let inner = self.expression(inner)?;
                self.cast(at, inner, *target)
            }
        }
    }

    /// A column whose values can be looked at.
    pub(super) fn column(&mut self, at: usize, name: &str) -> Option<Expression> {
        let found = self.any_column(at, name)?;
        if found.ty != ValueType::Opaque {
            return Some(found);
        }
        let ty = match &found.op {
            ExpressionKind::Column(read) => self.table.columns.get(read.index).map(|c| &c.ty),
            _ => None,
        };
        let why = match ty {
            Some(ColumnType::Float | ColumnType::Double) => {
                "floating point values are not exact and cannot be compared; only IS NULL is possible"
                    .to_owned()
            }
            Some(other) => match other.charset() {
                Some(charset) if !matches!(other, ColumnType::Set { .. }) => {
                    format!("its character set {charset} is not known; only IS NULL is possible")
                }
                _ => "values of its type cannot be used; only IS NULL is possible".to_owned(),
            },
            None => "it cannot be used".to_owned(),
        };
        self.report_error(at, format!("column `{name}`: {why}"))
    }

    /// Any column, if only to test it for NULL.
    pub(super) fn any_column(&mut self, at: usize, name: &str) -> Option<Expression> {
        let Some(index) = self.table.column_index(name) else {
            let message = format!("{} has no column `{name}`", self.table.name);
            return self.report_error(at, message);
        };
        let column = self.table.columns.get(index)?;
        let (ty, text) = kind(column, self.texts);
        let fraction = match column.ty {
            ColumnType::Time { fraction }
            | ColumnType::DateTime { fraction }
            | ColumnType::Timestamp { fraction } => Some(fraction),
            _ => None,
        };
        let read = ColumnRead {
            index,
            name: column.name.clone(),
            text,
            fraction,
            plain: matches!(
                column.ty,
                ColumnType::Integer { .. } | ColumnType::Date | ColumnType::DateTime { .. }
            ),
        };
        Some(typed_expression(at, ty, ExpressionKind::Column(read)))
    }

    fn numeric(&mut self, inner: Expression, symbol: &str) -> Option<Expression> {
        match inner.ty {
            ValueType::Integer | ValueType::Decimal | ValueType::Null => Some(inner),
            other => {
                let message = format!("{symbol} takes a number, not {}", other.words());
                self.report_error(inner.at, message)
            }
        }
    }

    fn integer(&mut self, node: &Node, symbol: &str) -> Option<Expression> {
        let inner = self.expression(node)?;
        match inner.ty {
            ValueType::Integer | ValueType::Null => Some(inner),
            other => {
                let message = format!(
                    "{symbol} takes integers, not {}; CAST(… AS SIGNED) makes one",
                    other.words()
                );
                self.report_error(node.at, message)
            }
        }
    }

    fn text(&mut self, node: &Node, function: &str) -> Option<Expression> {
        let inner = self.expression(node)?;
        match inner.ty {
            ValueType::Text | ValueType::Null => Some(inner),
            other => {
                let message = format!(
                    "{function} takes texts, not {}; CAST(… AS CHAR) makes one",
                    other.words()
                );
                self.report_error(node.at, message)
            }
        }
    }

    fn in_list(&mut self, at: usize, inner: Expression, list: Vec<Expression>) -> Option<Expression> {
        let integer = |e: &Expression| match &e.op {
            ExpressionKind::Constant(ScalarValue::Integer(n)) => Some(Some(*n)),
            ExpressionKind::Constant(ScalarValue::Null) => Some(None),
            _ => None,
        };
        if inner.ty == ValueType::Integer
            && let Some(constants) = list.iter().map(integer).collect::<Option<Vec<_>>>()
        {
            let mut constants: Vec<i128> = constants.into_iter().flatten().collect();
            constants.sort_unstable();
            let among = ExpressionKind::Among(Box::new(inner), constants);
            return Some(two_valued(typed_expression(at, ValueType::Truth, among)));
        }
        let each: Vec<_> = list
            .into_iter()
            .map(|one| self.compare(one.at, Comparison::Equal, inner.clone(), one))
            .collect();
        let each: Vec<Expression> = each.into_iter().collect::<Option<_>>()?;
        Some(typed_expression(at, ValueType::Truth, ExpressionKind::Or(each)))
    }

    fn compare(
        &mut self,
        at: usize,
        comparison: Comparison,
        left: Expression,
        right: Expression,
    ) -> Option<Expression> {
        let Some((to_left, to_right)) = common(&left, &right) else {
            let mut message = format!("{} cannot be compared with {}", left.ty.words(), right.ty.words());
            if [left.ty, right.ty].contains(&ValueType::Text) {
                message.push_str("; use CAST");
            }
            return self.report_error(at, message);
        };
        let (left, right) = (self.converted(left, to_left), self.converted(right, to_right));
        let compare = ExpressionKind::Compare(comparison, Box::new(left?), Box::new(right?));
        Some(two_valued(typed_expression(at, ValueType::Truth, compare)))
    }

    /// The expression with a conversion around it, which constants undergo here and now.
    pub(super) fn converted(
        &mut self,
        inner: Expression,
        conversion: Option<Conversion>,
    ) -> Option<Expression> {
        let Some(conversion) = conversion else {
            return Some(inner);
        };
        let (at, ty) = (inner.at, result(conversion));
        match inner.op {
            ExpressionKind::Constant(value) => match convert(conversion, value) {
                Ok(value) => Some(constant(at, ty, value)),
                Err(why) => {
                    let expected = match conversion {
                        Conversion::ToDate | Conversion::ToDateTime => {
                            "; a date is written 'yyyy-MM-dd' or 'yyyy-MM-dd HH:mm:ss'"
                        }
                        Conversion::ToInstant => "; it is written 'yyyy-MM-dd HH:mm:ss +08:00'",
                        Conversion::ToTime => "; a time is written 'HH:mm:ss'",
                        _ => "",
                    };
                    self.report_error(at, format!("{why}{expected}"))
                }
            },
            op => Some(typed_expression(
                at,
                ty,
                ExpressionKind::Convert(conversion, Box::new(typed_expression(at, inner.ty, op))),
            )),
        }
    }

    fn call(&mut self, at: usize, name: &str, arguments: &[Node]) -> Option<Expression> {
        let Some((_, counts)) = FUNCTIONS.iter().find(|(known, _)| *known == name) else {
            let known: Vec<_> = FUNCTIONS.iter().map(|(name, _)| *name).collect();
            let message = format!(
                "the function {name} is not supported; there are {} and CAST",
                known.join(", ")
            );
            return self.report_error(at, message);
        };
        if !counts.contains(&arguments.len()) {
            let (least, most) = (counts.start(), counts.end());
            let wanted = if least == most {
                format!("{least}")
            } else {
                format!("{least} or {most}")
            };
            return self.report_error(
                at,
                format!("{name} takes {wanted} arguments, not {}", arguments.len()),
            );
        }
        let made = |op| Some(typed_expression(at, ValueType::Text, op));
        match (name, arguments) {
            ("CONCAT", [a, b]) => {
                let (a, b) = (self.text(a, name), self.text(b, name));
                made(ExpressionKind::Concat(Box::new(a?), Box::new(b?)))
            }
            ("REPLACE", [text, from, to]) => {
                let (text, from, to) = (self.text(text, name), self.text(from, name), self.text(to, name));
                made(ExpressionKind::Replace(
                    Box::new(text?),
                    Box::new(from?),
                    Box::new(to?),
                ))
            }
            ("REGEXP_REPLACE", [text, pattern, to]) => {
                let text = self.text(text, name);
                let (pattern, to) = (self.pattern(pattern), self.replacement(to));
                made(ExpressionKind::ReplacePattern(Box::new(text?), pattern?, to?))
            }
            (_, [text, start, rest @ ..]) => {
                let text = self.text(text, name);
                let start = self.integer(start, name);
                let length = match rest.first() {
                    None => None,
                    Some(length) => Some(self.integer(length, name)?),
                };
                made(ExpressionKind::Substring(
                    Box::new(text?),
                    Box::new(start?),
                    length.map(Box::new),
                ))
            }
            _ => None,
        }
    }

    fn pattern(&mut self, node: &Node) -> Option<regex::Regex> {
        let NodeKind::Text(text) = &node.kind else {
            self.report_error(node.at, "the pattern must be a text in quotes");
            return None;
        };
        let built = regex::RegexBuilder::new(text).size_limit(1 << 20).build();
        match built {
            Ok(pattern) => Some(pattern),
            Err(error) => {
                let line = error
                    .to_string()
                    .lines()
                    .last()
                    .unwrap_or_default()
                    .trim()
                    .to_owned();
                self.report_error(
                    node.at,
                    format!("the pattern is not a regular expression: {line}"),
                );
                None
            }
        }
    }

    /// `$1` stands for the first group, `\$` for a dollar sign.
    fn replacement(&mut self, node: &Node) -> Option<String> {
        let NodeKind::Text(text) = &node.kind else {
            self.report_error(node.at, "the replacement must be a text in quotes");
            return None;
        };
        let mut out = String::new();
        let mut characters = text.chars().peekable();
        while let Some(c) = characters.next() {
            match c {
                '\\' => match characters.next() {
                    Some('$') | None => out.push_str("$$"),
                    Some(other) => out.push(other),
                },
                '$' => match characters.next_if(char::is_ascii_digit) {
                    Some(group) => {
                        out.push_str("${");
                        out.push(group);
                        out.push('}');
                    }
                    None => out.push_str("$$"),
                },
                c => out.push(c),
            }
        }
        Some(out)
    }

    fn cast(&mut self, at: usize, inner: Expression, target: CastTarget) -> Option<Expression> {
        let digits = match &inner.op {
            ExpressionKind::Column(read) => read.fraction,
            _ => None,
        };
        let (conversion, takes): (Conversion, &[ValueType]) = match target {
            CastTarget::Char(most) => (
                Conversion::ToText(most, digits),
                &[
                    ValueType::Text,
                    ValueType::Integer,
                    ValueType::Decimal,
                    ValueType::Date,
                    ValueType::DateTime,
                    ValueType::Time,
                ],
            ),
            CastTarget::Decimal(p, s) => (
                Conversion::ToSizedDecimal(p, s),
                &[ValueType::Decimal, ValueType::Integer, ValueType::Text],
            ),
            CastTarget::Signed => (
                Conversion::ToSigned,
                &[ValueType::Integer, ValueType::Decimal, ValueType::Text],
            ),
            CastTarget::Unsigned => (
                Conversion::ToUnsigned,
                &[ValueType::Integer, ValueType::Decimal, ValueType::Text],
            ),
            CastTarget::Date => (
                Conversion::ToDate,
                &[ValueType::Date, ValueType::DateTime, ValueType::Text],
            ),
            CastTarget::Time => (
                Conversion::ToTime,
                &[ValueType::Time, ValueType::DateTime, ValueType::Text],
            ),
            CastTarget::DateTime => (
                Conversion::ToDateTime,
                &[ValueType::DateTime, ValueType::Date, ValueType::Text],
            ),
        };
        if inner.ty == ValueType::Truth {
            let inner = self.converted(inner, Some(Conversion::TruthToInteger))?;
            return self.cast(at, inner, target);
        }
        if inner.ty == ValueType::Null || takes.contains(&inner.ty) {
            return self.converted(inner, Some(conversion));
        }
        let zone = if inner.ty == ValueType::Instant {
            ": how it reads depends on a time zone; compare it with a text that names one"
        } else {
            ""
        };
        let message = format!(
            "{} cannot be cast to {}{zone}",
            inner.ty.words(),
            result(conversion).words()
        );
        self.report_error(at, message)
    }
}

/// OMS has two truth values: what SQL calls unknown is false.
fn two_valued(inner: Expression) -> Expression {
    typed_expression(
        inner.at,
        ValueType::Truth,
        ExpressionKind::IsTruth(Box::new(inner), true),
    )
}

pub(super) fn negate(negated: bool, inner: Expression) -> Expression {
    if negated {
        typed_expression(inner.at, ValueType::Truth, ExpressionKind::Not(Box::new(inner)))
    } else {
        inner
    }
}

/// An integer, or a decimal number where it is too large for one.
fn number(at: usize, digits: &str) -> Expression {
    match digits.parse::<u64>() {
        Ok(n) => constant(at, ValueType::Integer, ScalarValue::Integer(n.into())),
        Err(_) => constant(
            at,
            ValueType::Decimal,
            ScalarValue::Decimal(Cow::Owned(digits.to_owned())),
        ),
    }
}

fn symbol(operator: Operator) -> &'static str {
    match operator {
        Operator::Add => "+",
        Operator::Subtract => "-",
        Operator::Multiply => "*",
        Operator::Divide => "/",
        Operator::Remainder => "%",
        Operator::BitAnd => "&",
        Operator::BitOr => "|",
        Operator::BitXor => "^",
        Operator::ShiftLeft => "<<",
        Operator::ShiftRight => ">>",
    }
}

fn result(conversion: Conversion) -> ValueType {
    match conversion {
        Conversion::ToInteger
        | Conversion::ToSigned
        | Conversion::ToUnsigned
        | Conversion::TruthToInteger => ValueType::Integer,
        Conversion::ToDecimal | Conversion::ToSizedDecimal(..) => ValueType::Decimal,
        Conversion::ToText(..) => ValueType::Text,
        Conversion::ToDate => ValueType::Date,
        Conversion::ToTime => ValueType::Time,
        Conversion::ToDateTime => ValueType::DateTime,
        Conversion::ToInstant | Conversion::ZeroFirst => ValueType::Instant,
    }
}

/// The conversions that give both operands one type; `None` if there are none.
fn common(left: &Expression, right: &Expression) -> Option<(Option<Conversion>, Option<Conversion>)> {
    if left.ty == right.ty && left.ty != ValueType::Opaque {
        return Some((None, None));
    }
    if left.ty == ValueType::Null || right.ty == ValueType::Null {
        return Some((None, None));
    }
    ordered_conversions(left, right).or_else(|| ordered_conversions(right, left).map(|(r, l)| (l, r)))
}

/// As [`common`], for one order of the kinds.
fn ordered_conversions(
    left: &Expression,
    right: &Expression,
) -> Option<(Option<Conversion>, Option<Conversion>)> {
    use Conversion as C;
    let literal = matches!(right.op, ExpressionKind::Constant(_));
    Some(match (left.ty, right.ty) {
        (ValueType::Decimal, ValueType::Integer | ValueType::Text) => (None, Some(C::ToDecimal)),
        (ValueType::Integer, ValueType::Text) => (None, Some(C::ToInteger)),
        (ValueType::Integer, ValueType::Truth) if literal => (None, Some(C::TruthToInteger)),
        (ValueType::DateTime, ValueType::Date) => (None, Some(C::ToDateTime)),
        (ValueType::DateTime, ValueType::Text) if literal => (None, Some(C::ToDateTime)),
        // A date beside a text with a time is a date and time: midnight.
        (ValueType::Date, ValueType::Text) if literal => (Some(C::ToDateTime), Some(C::ToDateTime)),
        (ValueType::Time, ValueType::Text) if literal => (None, Some(C::ToTime)),
        (ValueType::Instant, ValueType::Integer) => (None, Some(C::ToInstant)),
        (ValueType::Instant, ValueType::Text) if literal => (None, Some(C::ToInstant)),
        _ => return None,
    })
}

/// Returns the type of a column's values, and how its characters are decoded.
fn kind(column: &Column, texts: &dyn Charsets) -> (ValueType, TextForm) {
    let plain = TextForm::Utf8;
    match &column.ty {
        ColumnType::Integer { .. } | ColumnType::Year | ColumnType::Bit { .. } => (ValueType::Integer, plain),
        ColumnType::Decimal { .. } => (ValueType::Decimal, plain),
        ColumnType::Date => (ValueType::Date, plain),
        ColumnType::DateTime { .. } => (ValueType::DateTime, plain),
        ColumnType::Time { .. } => (ValueType::Time, plain),
        ColumnType::Timestamp { .. } => (ValueType::Instant, plain),
        ColumnType::Binary { .. } | ColumnType::VarBinary { .. } | ColumnType::Blob { .. } => {
            (ValueType::Bytes, plain)
        }
        ColumnType::Uuid | ColumnType::Inet4 | ColumnType::Inet6 => (ValueType::Text, plain),
        ColumnType::Enum { members, .. } => (ValueType::Text, TextForm::Members(members.clone())),
        ColumnType::Char { charset, .. }
        | ColumnType::VarChar { charset, .. }
        | ColumnType::Text { charset, .. } => {
            let charset = charset.to_lowercase();
            if is_utf8(&charset) {
                (ValueType::Text, plain)
            } else if !texts.is_known(&charset) {
                (ValueType::Opaque, plain)
            } else if holds_ascii(&charset) {
                (ValueType::Text, TextForm::AsciiAndMore(charset))
            } else {
                (ValueType::Text, TextForm::Other(charset))
            }
        }
        ColumnType::Float
        | ColumnType::Double
        | ColumnType::Set { .. }
        | ColumnType::Json
        | ColumnType::Geometry { .. } => (ValueType::Opaque, plain),
    }
}
