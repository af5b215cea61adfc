//! Type-checked expressions and their evaluation on a row, in SQL's three-valued logic.

use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

use oms_charset::{Charsets, Collation};
use oms_core::{CivilDateTime, Duration, Row, Value};

use super::{
    decimal,
    syntax::{Comparison, Operator},
    temporal,
    value::{ScalarValue, ValueType},
};

/// Why an expression could not be evaluated for a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EvaluationError {
    /// The character of the text at which it is, from 1.
    pub(crate) at: usize,
    /// Why.
    pub(crate) why: &'static str,
    /// The row does not carry a column.
    pub(crate) absent: bool,
}

/// An expression over the columns of one table, free of type errors.
#[derive(Clone, Debug)]
pub(super) struct Expression {
    pub(super) at: usize,
    pub(super) ty: ValueType,
    pub(super) op: ExpressionKind,
}

#[derive(Clone, Debug)]
pub(super) enum ExpressionKind {
    Constant(ScalarValue<'static>),
    Column(ColumnRead),
    Not(Box<Expression>),
    And(Vec<Expression>),
    Or(Vec<Expression>),
    Xor(Box<Expression>, Box<Expression>),
    IsNull(Box<Expression>),
    /// Whether a condition is what the second says; NULL is neither.
    IsTruth(Box<Expression>, bool),
    /// Both sides are of one kind.
    Compare(Comparison, Box<Expression>, Box<Expression>),
    /// Integers, sorted.
    Among(Box<Expression>, Vec<i128>),
    /// Two texts, under a collation.
    CompareTexts(Comparison, Box<Expression>, Box<Expression>, Arc<Collation>),
    /// Whether a text has one of these sort keys.
    AmongTexts(Box<Expression>, BTreeSet<Vec<u8>>, Arc<Collation>),
    /// Whether a text matches the pattern.
    Like(Box<Expression>, regex::Regex),
    Negate(Box<Expression>),
    Invert(Box<Expression>),
    Arithmetic(Operator, Box<Expression>, Box<Expression>),
    Concat(Box<Expression>, Box<Expression>),
    Substring(Box<Expression>, Box<Expression>, Option<Box<Expression>>),
    Replace(Box<Expression>, Box<Expression>, Box<Expression>),
    /// Every match of the pattern is replaced.
    ReplacePattern(Box<Expression>, regex::Regex, String),
    Convert(Conversion, Box<Expression>),
}

/// A reference to a column, with the decoding of its values.
#[derive(Clone, Debug)]
pub(super) struct ColumnRead {
    /// Index into the row.
    pub(super) index: usize,
    pub(super) name: String,
    /// The encoding of the column's text.
    pub(super) text: TextForm,
    /// Digits of its fraction of seconds.
    pub(super) fraction: Option<u8>,
    /// Whether every server compares it with constants as we do.
    pub(super) plain: bool,
}

/// The decoding of a column's bytes to characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TextForm {
    /// The bytes are UTF-8.
    Utf8,
    /// Bytes below 128 are ASCII, others need a table.
    AsciiAndMore(String),
    /// All need a table.
    Other(String),
    /// The texts of members, by number.
    Members(Vec<String>),
}

/// A conversion of a value to another type. NULL stays NULL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conversion {
    /// An integer, or a text that is one.
    ToInteger,
    /// A number is rounded, a text must be a number.
    ToSigned,
    ToUnsigned,
    /// An integer, or a text that is a number.
    ToDecimal,
    /// With this precision and scale.
    ToSizedDecimal(u8, u8),
    /// With so many characters at most, and digits of fractions of seconds.
    ToText(Option<usize>, Option<u8>),
    ToDate,
    ToTime,
    ToDateTime,
    /// Seconds since the epoch.
    ToInstant,
    /// The zero TIMESTAMP as the earliest instant, since it is not the start of 1970.
    ZeroFirst,
    /// A truth as 1 or 0.
    TruthToInteger,
}

const OUT_OF_RANGE: &str = "the result is out of range";
const NO_INTEGER: &str = "a text is not an integer";
const NO_NUMBER: &str = "a text is not a number";

/// The row on which an expression is evaluated, and the character sets that decode its strings.
pub(super) struct EvaluationContext<'v> {
    pub(super) row: &'v Row,
    pub(super) texts: &'v dyn Charsets,
}

fn in_range(n: i128) -> Option<i128> {
    (n >= i128::from(i64::MIN) && n <= i128::from(u64::MAX)).then_some(n)
}

/// The 64 bits of an integer.
fn bits(n: i128) -> u64 {
    // Within the range of integers: negative ones as two's complement.
    n as u64
}

/// `wanted` if one of the parts is, else NULL if one is NULL, else the opposite.
fn decides<'v>(
    parts: &'v [Expression],
    r: &EvaluationContext<'v>,
    wanted: bool,
) -> Result<Option<bool>, EvaluationError> {
    let mut result = Some(!wanted);
    for part in parts {
        match part.truth(r)? {
            Some(truth) if truth == wanted => return Ok(Some(wanted)),
            Some(_) => {}
            None => result = None,
        }
    }
    Ok(result)
}

impl Expression {
    fn no_value(&self, why: &'static str) -> EvaluationError {
        EvaluationError {
            at: self.at,
            why,
            absent: false,
        }
    }

    /// Whether the expression is true for a row; `None` if it is NULL.
    pub(super) fn truth<'v>(
        &'v self,
        reading: &EvaluationContext<'v>,
    ) -> Result<Option<bool>, EvaluationError> {
        Ok(self.value(reading)?.truth())
    }

    /// The sort key of the expression's text for a row; `None` if it is NULL.
    fn sort_key<'v>(
        &'v self,
        collation: &Collation,
        r: &EvaluationContext<'v>,
    ) -> Result<Option<Vec<u8>>, EvaluationError> {
        let ScalarValue::Text(text) = self.value(r)? else {
            return Ok(None);
        };
        let unknown = || self.no_value("a value has a character whose place in its collation is not known");
        collation.key(&text).map(Some).ok_or_else(unknown)
    }

    /// The expression's value for a row.
    pub(super) fn value<'v>(&'v self, r: &EvaluationContext<'v>) -> Result<ScalarValue<'v>, EvaluationError> {
        Ok(match &self.op {
            ExpressionKind::Constant(value) => value.borrowed(),
            ExpressionKind::Column(column) => self.read(column, r)?,
            ExpressionKind::Not(inner) => inner.truth(r)?.map(|truth| !truth).into(),
            // Evaluation short-circuits.
            ExpressionKind::And(parts) => decides(parts, r, false)?.into(),
            ExpressionKind::Or(parts) => decides(parts, r, true)?.into(),
            ExpressionKind::Xor(left, right) => {
                left.truth(r)?.zip(right.truth(r)?).map(|(a, b)| a != b).into()
            }
            ExpressionKind::IsNull(inner) => ScalarValue::Truth(inner.value(r)? == ScalarValue::Null),
            ExpressionKind::IsTruth(inner, wanted) => ScalarValue::Truth(inner.truth(r)? == Some(*wanted)),
            ExpressionKind::Compare(comparison, left, right) => match (left.value(r)?, right.value(r)?) {
                (ScalarValue::Text(_), ScalarValue::Text(_)) if left.ty != ValueType::Text => {
                    return Err(self.no_value("both values are beyond the range of their type"));
                }
                (left, right) => left.order(&right).map(|order| comparison.holds(order)).into(),
            },
            ExpressionKind::Among(inner, list) => match inner.value(r)? {
                ScalarValue::Integer(n) => ScalarValue::Truth(list.binary_search(&n).is_ok()),
                _ => ScalarValue::Null,
            },
            ExpressionKind::CompareTexts(comparison, left, right, collation) => {
                let keys = left.sort_key(collation, r)?.zip(right.sort_key(collation, r)?);
                keys.map(|(left, right)| comparison.holds(collation.order(&left, &right)))
                    .into()
            }
            ExpressionKind::AmongTexts(inner, keys, collation) => inner
                .sort_key(collation, r)?
                .map(|key| keys.contains(&key))
                .into(),
            ExpressionKind::Like(inner, pattern) => match inner.value(r)? {
                ScalarValue::Text(text) => ScalarValue::Truth(pattern.is_match(&text)),
                _ => ScalarValue::Null,
            },
            ExpressionKind::Negate(inner) => match inner.value(r)? {
                ScalarValue::Integer(n) => {
                    ScalarValue::Integer(in_range(-n).ok_or_else(|| self.no_value(OUT_OF_RANGE))?)
                }
                ScalarValue::Decimal(n) => match n.strip_prefix('-') {
                    Some(positive) => ScalarValue::Decimal(Cow::Owned(positive.to_owned())),
                    None => ScalarValue::Decimal(Cow::Owned(format!("-{}", n.trim_start_matches('+')))),
                },
                _ => ScalarValue::Null,
            },
            ExpressionKind::Invert(inner) => match inner.value(r)? {
                ScalarValue::Integer(n) => ScalarValue::Integer(i128::from(!bits(n))),
                _ => ScalarValue::Null,
            },
            ExpressionKind::Arithmetic(operator, left, right) => match (left.value(r)?, right.value(r)?) {
                (ScalarValue::Integer(a), ScalarValue::Integer(b)) => self.compute(*operator, a, b)?,
                _ => ScalarValue::Null,
            },
            ExpressionKind::Concat(left, right) => match (left.value(r)?, right.value(r)?) {
                (ScalarValue::Text(a), ScalarValue::Text(b)) => ScalarValue::Text(a + b),
                (ScalarValue::Text(a), _) | (_, ScalarValue::Text(a)) => ScalarValue::Text(a),
                _ => ScalarValue::Null,
            },
            ExpressionKind::Substring(text, start, length) => {
                let (text, start) = (text.value(r)?, start.value(r)?);
                let length = match length {
                    None => ScalarValue::Integer(i128::MAX),
                    Some(length) => length.value(r)?,
                };
                match (text, start, length) {
                    (ScalarValue::Text(text), ScalarValue::Integer(start), ScalarValue::Integer(length)) => {
                        ScalarValue::Text(substring(text, start, length))
                    }
                    _ => ScalarValue::Null,
                }
            }
            ExpressionKind::Replace(text, from, to) => match (text.value(r)?, from.value(r)?, to.value(r)?) {
                (ScalarValue::Text(text), ScalarValue::Text(from), to) if !from.is_empty() => {
                    let to = match &to {
                        ScalarValue::Text(to) => to,
                        _ => "",
                    };
                    ScalarValue::Text(Cow::Owned(text.replace(&*from, to)))
                }
                (text, ..) => text,
            },
            ExpressionKind::ReplacePattern(text, pattern, to) => match text.value(r)? {
                ScalarValue::Text(text) => {
                    ScalarValue::Text(Cow::Owned(pattern.replace_all(&text, to.as_str()).into_owned()))
                }
                _ => ScalarValue::Null,
            },
            ExpressionKind::Convert(conversion, inner) => self.convert(*conversion, inner.value(r)?)?,
        })
    }

    fn read<'v>(
        &self,
        column: &'v ColumnRead,
        r: &EvaluationContext<'v>,
    ) -> Result<ScalarValue<'v>, EvaluationError> {
        Ok(match r.row.get(column.index) {
            Value::Null => ScalarValue::Null,
            Value::Absent => {
                return Err(EvaluationError {
                    at: self.at,
                    why: "the change does not carry this column",
                    absent: true,
                });
            }
            _ if self.ty == ValueType::Opaque => ScalarValue::Opaque,
            Value::Int(n) => ScalarValue::Integer(n.into()),
            Value::UInt(n) | Value::Bit(n) => ScalarValue::Integer(n.into()),
            Value::Year(n) => ScalarValue::Integer(n.into()),
            Value::Decimal(n) => ScalarValue::Decimal(Cow::Borrowed(n)),
            Value::Date(date) => ScalarValue::Date(date),
            Value::DateTime(date_time) => ScalarValue::DateTime(date_time),
            Value::Time(Duration(all)) => ScalarValue::Time(all),
            Value::Timestamp(micros) => ScalarValue::Instant(micros),
            Value::Bytes(bytes) => ScalarValue::Bytes(Cow::Borrowed(bytes)),
            Value::Text(bytes) => ScalarValue::Text(self.characters(column, bytes, r)?),
            Value::Enum(number) => match &column.text {
                TextForm::Members(members) => {
                    let member = usize::from(number).checked_sub(1).and_then(|i| members.get(i));
                    ScalarValue::Text(Cow::Borrowed(member.map_or("", String::as_str)))
                }
                _ => ScalarValue::Opaque,
            },
            Value::Float(_) | Value::Double(_) | Value::Json(_) | Value::Set(_) | Value::Geometry(_) => {
                ScalarValue::Opaque
            }
        })
    }

    fn characters<'v>(
        &self,
        column: &ColumnRead,
        bytes: &'v [u8],
        r: &EvaluationContext<'v>,
    ) -> Result<Cow<'v, str>, EvaluationError> {
        let undecodable = || self.no_value("a value has bytes that are not characters of its character set");
        let plain = || std::str::from_utf8(bytes).map(Cow::Borrowed);
        match &column.text {
            TextForm::Utf8 | TextForm::Members(_) => plain().map_err(|_| undecodable()),
            TextForm::AsciiAndMore(_) if bytes.is_ascii() => plain().map_err(|_| undecodable()),
            TextForm::AsciiAndMore(charset) | TextForm::Other(charset) => {
                let text = r.texts.decode(charset, bytes).ok_or_else(undecodable)?;
                Ok(Cow::Owned(text))
            }
        }
    }

    fn compute(&self, operator: Operator, a: i128, b: i128) -> Result<ScalarValue<'static>, EvaluationError> {
        let shift = |by: i128| u32::try_from(by).ok().filter(|by| *by < 64);
        let result = match operator {
            Operator::Add => a.checked_add(b),
            Operator::Subtract => a.checked_sub(b),
            Operator::Multiply => a.checked_mul(b),
            Operator::Divide | Operator::Remainder if b == 0 => return Ok(ScalarValue::Null),
            Operator::Divide => a.checked_div(b),
            Operator::Remainder => a.checked_rem(b),
            Operator::BitAnd => Some((bits(a) & bits(b)).into()),
            Operator::BitOr => Some((bits(a) | bits(b)).into()),
            Operator::BitXor => Some((bits(a) ^ bits(b)).into()),
            Operator::ShiftLeft => Some(shift(b).map_or(0, |by| bits(a) << by).into()),
            Operator::ShiftRight => Some(shift(b).map_or(0, |by| bits(a) >> by).into()),
        };
        let result = result.and_then(in_range);
        result
            .map(ScalarValue::Integer)
            .ok_or_else(|| self.no_value(OUT_OF_RANGE))
    }

    fn convert<'v>(
        &self,
        conversion: Conversion,
        value: ScalarValue<'v>,
    ) -> Result<ScalarValue<'v>, EvaluationError> {
        convert(conversion, value).map_err(|why| self.no_value(why))
    }
}

/// Converts a value whose kind the conversion takes.
pub(super) fn convert(
    conversion: Conversion,
    value: ScalarValue<'_>,
) -> Result<ScalarValue<'_>, &'static str> {
    use Conversion as C;
    let integer = |n: Option<i128>| n.and_then(in_range).map(ScalarValue::Integer).ok_or(OUT_OF_RANGE);
    let whole_of = |text: &str| {
        let number = decimal::read(text)
            .filter(|n| !n.contains('.'))
            .ok_or(NO_INTEGER)?;
        integer(number.parse().ok())
    };
    Ok(match (conversion, value) {
        (_, ScalarValue::Null) => ScalarValue::Null,
        (C::TruthToInteger, ScalarValue::Truth(truth)) => ScalarValue::Integer(truth.into()),
        (C::ToInteger, ScalarValue::Text(text)) => whole_of(&text)?,
        (C::ToInteger, value) => value,
        (C::ToSigned, ScalarValue::Integer(n)) => integer(i64::try_from(n).ok().map(i128::from))?,
        (C::ToUnsigned, ScalarValue::Integer(n)) => integer(u64::try_from(n).ok().map(i128::from))?,
        (C::ToSigned | C::ToUnsigned, ScalarValue::Decimal(n)) => {
            convert(conversion, integer(decimal::whole(&n))?)?
        }
        (C::ToSigned | C::ToUnsigned, ScalarValue::Text(text)) => {
            let number = decimal::read(&text).ok_or(NO_NUMBER)?;
            convert(conversion, integer(decimal::whole(number))?)?
        }
        (C::ToDecimal, ScalarValue::Integer(n)) => ScalarValue::Decimal(Cow::Owned(n.to_string())),
        (C::ToDecimal, ScalarValue::Text(text)) => {
            let number = decimal::read(&text).ok_or(NO_NUMBER)?;
            ScalarValue::Decimal(Cow::Owned(number.to_owned()))
        }
        (C::ToDecimal, value) => value,
        (C::ToSizedDecimal(precision, scale), value) => {
            let ScalarValue::Decimal(n) = convert(C::ToDecimal, value)? else {
                return Ok(ScalarValue::Null);
            };
            ScalarValue::Decimal(Cow::Owned(
                decimal::fit(&n, precision, scale).ok_or(OUT_OF_RANGE)?,
            ))
        }
        (C::ToText(most, digits), value) => {
            let text = match value {
                ScalarValue::Text(text) => text,
                ScalarValue::Integer(n) => Cow::Owned(n.to_string()),
                ScalarValue::Decimal(n) => n,
                ScalarValue::Date(date) => Cow::Owned(date.to_string()),
                ScalarValue::DateTime(at) => Cow::Owned(temporal::show(at, digits)),
                ScalarValue::Time(all) => Cow::Owned(temporal::show(Duration(all), digits)),
                other => return Ok(other),
            };
            ScalarValue::Text(match most {
                None => text,
                Some(most) => substring(text, 1, most as i128),
            })
        }
        (C::ToDate, ScalarValue::DateTime(at)) => ScalarValue::Date(at.date),
        (C::ToDate, ScalarValue::Text(text)) => {
            ScalarValue::Date(temporal::date_time(&text).ok_or("a text is not a date")?.0.date)
        }
        (C::ToDateTime, ScalarValue::Date(date)) => ScalarValue::DateTime(CivilDateTime {
            date,
            ..CivilDateTime::default()
        }),
        (C::ToDateTime, ScalarValue::Text(text)) => ScalarValue::DateTime(
            temporal::date_time(&text)
                .ok_or("a text is not a date and time")?
                .0,
        ),
        (C::ToTime, ScalarValue::DateTime(at)) => ScalarValue::Time(
            (i64::from(at.hour) * 3_600 + i64::from(at.minute) * 60 + i64::from(at.second)) * 1_000_000
                + i64::from(at.micros),
        ),
        (C::ToTime, ScalarValue::Text(text)) => {
            ScalarValue::Time(temporal::time(&text).ok_or("a text is not a time")?)
        }
        (C::ToInstant, ScalarValue::Integer(seconds)) => {
            let micros = seconds.checked_mul(1_000_000).and_then(|m| i64::try_from(m).ok());
            ScalarValue::Instant(micros.ok_or(OUT_OF_RANGE)?)
        }
        (C::ZeroFirst, ScalarValue::Instant(0)) => ScalarValue::Instant(i64::MIN),
        (C::ToInstant, ScalarValue::Text(text)) => ScalarValue::Instant(
            temporal::instant(&text).ok_or("a text is not a date and time with an optional zone")?,
        ),
        (C::TruthToInteger | C::ZeroFirst | C::ToSigned | C::ToUnsigned, value)
        | (C::ToDate | C::ToDateTime | C::ToTime | C::ToInstant, value) => value,
    })
}

/// `length` characters from number `start` on, which counts from 1, or from the end if it is negative.
fn substring(text: Cow<'_, str>, start: i128, length: i128) -> Cow<'_, str> {
    let all = text.chars().count() as i128;
    let skipped = if start < 0 { all + start } else { start - 1 };
    if start == 0 || length <= 0 || skipped < 0 || skipped >= all {
        return Cow::Borrowed("");
    }
    let byte = |characters: i128| {
        let n = usize::try_from(characters).unwrap_or(usize::MAX);
        text.char_indices().nth(n).map_or(text.len(), |(i, _)| i)
    };
    let (begin, end) = (byte(skipped), byte(skipped.saturating_add(length)));
    match text {
        Cow::Borrowed(text) => Cow::Borrowed(text.get(begin..end).unwrap_or("")),
        Cow::Owned(text) => Cow::Owned(text.get(begin..end).unwrap_or("").to_owned()),
    }
}
