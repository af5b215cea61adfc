//! The expression language of row filters and computed columns.
//!
//! An expression is parsed into a tree ([`syntax`]), type-checked against a table's columns ([`source_rules`], or
//! [`check`] for OMS's rules), and evaluated
//! ([`expression`]) in the same way on rows from the snapshot and from the log. The semantics are in
//! `node/docs/design/row-and-column-filters.md`.

mod check;
mod decimal;
mod expression;
mod facts;
mod like;
mod mistake;
mod parse;
mod push_down;
mod source_rules;
mod syntax;
mod temporal;
mod token;
mod value;

use std::sync::Arc;

use check::TypeChecker;
use expression::{Conversion, EvaluationContext, Expression, ExpressionKind, convert};
use facts::Inquiry;
use oms_charset::Charsets;
use oms_core::{
    CivilDateTime, ColumnType, Comparisons, Duration, Failure, Row, RowBuilder, RowCondition, TableSchema,
    Value,
};
use source_rules::SourceChecker;
use syntax::Syntax;
use value::{ScalarValue, ValueType};

pub(crate) use expression::EvaluationError;
pub use facts::SourceFacts;
pub use mistake::ExpressionError;

/// What a row filter means. The values of added columns always have OMS's rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FilterRules {
    /// What it means after WHERE at the source.
    #[default]
    Source,
    /// What it means in OMS, whatever the source.
    Oms,
}

impl FilterRules {
    /// The ways in which a text may be read while the source is not known.
    fn syntaxes(self) -> &'static [Syntax] {
        match self {
            Self::Oms => &[Syntax::Oms],
            Self::Source => &[
                Syntax::Mysql { escapes: true },
                Syntax::Mysql { escapes: false },
                Syntax::Postgres,
            ],
        }
    }
}

/// Reads a condition or expression and says where its syntax is wrong, without knowing any table or source.
///
/// # Errors
/// The first mistake, if no source could read it.
pub fn check_syntax(text: &str, rules: FilterRules) -> Result<(), ExpressionError> {
    let readings = rules
        .syntaxes()
        .iter()
        .map(|syntax| parse::parse(text, *syntax).map(drop));
    readings
        .reduce(|first, other| first.or_else(|mistake| other.map_err(|_| mistake)))
        .unwrap_or(Ok(()))
}

/// The names of the columns that a condition or expression may read; none if its syntax is wrong.
pub(crate) fn columns_read(text: &str, rules: FilterRules) -> Vec<String> {
    let mut names = Vec::new();
    for syntax in rules.syntaxes() {
        if let Ok(node) = parse::parse(text, *syntax) {
            node.columns(&mut names);
        }
    }

    names.sort_by_cached_key(|name| name.to_lowercase());
    names.dedup_by_key(|name| name.to_lowercase());
    names
}

/// A row filter: a condition over the columns of one table.
#[derive(Clone, derive_more::Debug)]
#[debug("Condition({root:?})")]
pub struct Condition {
    root: Expression,
    texts: Arc<dyn Charsets>,
}

impl Condition {
    /// Reads a condition under OMS's rules, and checks it against the columns of a table.
    ///
    /// # Errors
    /// All mistakes, in the order of the text (of syntax: the first).
    pub fn new(
        text: &str,
        table: &TableSchema,
        texts: Arc<dyn Charsets>,
    ) -> Result<Self, Vec<ExpressionError>> {
        let node = parse::parse(text, Syntax::Oms).map_err(|m| vec![m])?;
        let mut checker = TypeChecker {
            table,
            texts: &*texts,
            mistakes: Vec::new(),
        };
        match checker.condition(&node) {
            Some(root) if checker.mistakes.is_empty() => Ok(Self { root, texts }),
            _ => Err(sorted(checker.mistakes)),
        }
    }

    /// Reads a condition as the source reads it after WHERE, and asks the source what is needed to evaluate it alike.
    ///
    /// # Errors
    /// The outer error is a failure to ask. The inner one has all mistakes, and all that cannot be evaluated exactly.
    pub async fn as_at_source(
        text: &str,
        table: &TableSchema,
        texts: Arc<dyn Charsets>,
        source: &dyn Comparisons,
        facts: &SourceFacts,
    ) -> Result<Result<Self, Vec<ExpressionError>>, Failure> {
        loop {
            let mut checker = SourceChecker {
                types: TypeChecker {
                    table,
                    texts: &*texts,
                    mistakes: Vec::new(),
                },
                source,
                inquiry: Inquiry::new(facts),
            };
            let root = checker.filter(text);
            let mistakes = checker.types.mistakes;

            if checker.inquiry.open.is_empty() {
                return Ok(match root {
                    Some(root) if mistakes.is_empty() => Ok(Self { root, texts }),
                    _ => Err(sorted(mistakes)),
                });
            }
            for question in checker.inquiry.open {
                facts.ask(source, question).await?;
            }
        }
    }

    /// Whether the condition is true for a row of the table.
    pub(crate) fn holds(&self, row: &Row) -> Result<bool, EvaluationError> {
        let reading = EvaluationContext {
            row,
            texts: &*self.texts,
        };
        Ok(self.root.truth(&reading)? == Some(true))
    }

    /// A condition that a server understands, and that is true for every row for which this one is. `None`: nothing of
    /// it can be said to a server so that it certainly means the same.
    pub fn push_down(&self) -> Option<RowCondition> {
        push_down::implied_condition(&self.root)
    }

    /// Indexes of the columns it reads, sorted.
    pub fn columns(&self) -> Vec<usize> {
        let mut columns = Vec::new();
        columns_of(&self.root, &mut columns);
        columns.sort_unstable();
        columns.dedup();
        columns
    }
}

fn sorted(mut mistakes: Vec<ExpressionError>) -> Vec<ExpressionError> {
    mistakes.sort();
    mistakes.dedup();
    mistakes
}

fn columns_of(expression: &Expression, columns: &mut Vec<usize>) {
    match &expression.op {
        ExpressionKind::Constant(_) => {}
        ExpressionKind::Column(read) => columns.push(read.index),
        ExpressionKind::Not(a)
        | ExpressionKind::IsNull(a)
        | ExpressionKind::IsTruth(a, _)
        | ExpressionKind::Among(a, _)
        | ExpressionKind::AmongTexts(a, ..)
        | ExpressionKind::Like(a, _)
        | ExpressionKind::Negate(a)
        | ExpressionKind::Invert(a)
        | ExpressionKind::ReplacePattern(a, ..)
        | ExpressionKind::Convert(_, a) => columns_of(a, columns),
        ExpressionKind::And(parts) | ExpressionKind::Or(parts) => {
            parts.iter().for_each(|e| columns_of(e, columns))
        }
        ExpressionKind::Xor(a, b)
        | ExpressionKind::Compare(_, a, b)
        | ExpressionKind::CompareTexts(_, a, b, _)
        | ExpressionKind::Arithmetic(_, a, b)
        | ExpressionKind::Concat(a, b) => [a, b].into_iter().for_each(|e| columns_of(e, columns)),
        ExpressionKind::Replace(a, b, c) => [a, b, c].into_iter().for_each(|e| columns_of(e, columns)),
        ExpressionKind::Substring(a, b, c) => {
            [a, b].into_iter().chain(c).for_each(|e| columns_of(e, columns));
        }
    }
}

/// A computed column: an expression, and the type its values are stored as.
#[derive(Clone, derive_more::Debug)]
#[debug("ComputedColumn(root: {root:?}, ty: {ty:?})")]
pub struct ComputedColumn {
    root: Expression,
    ty: ColumnType,
    texts: Arc<dyn Charsets>,
}

impl ComputedColumn {
    /// Reads an expression and checks it against the columns of a table and the type of the result.
    ///
    /// # Errors
    /// All mistakes, in the order of the text (of syntax: the first).
    pub fn new(
        text: &str,
        ty: &ColumnType,
        table: &TableSchema,
        texts: Arc<dyn Charsets>,
    ) -> Result<Self, Vec<ExpressionError>> {
        let node = parse::parse(text, Syntax::Oms).map_err(|m| vec![m])?;
        let mut checker = TypeChecker {
            table,
            texts: &*texts,
            mistakes: Vec::new(),
        };
        let Some(root) = checker.expression(&node).filter(|_| checker.mistakes.is_empty()) else {
            return Err(sorted(checker.mistakes));
        };
        let takes: &[ValueType] = match ty {
            ColumnType::Integer { .. } => &[ValueType::Integer, ValueType::Decimal, ValueType::Truth],
            ColumnType::Decimal { .. } => &[ValueType::Integer, ValueType::Decimal],
            ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. } => &[
                ValueType::Text,
                ValueType::Integer,
                ValueType::Decimal,
                ValueType::Date,
                ValueType::DateTime,
                ValueType::Time,
            ],
            ColumnType::Date => &[ValueType::Date],
            ColumnType::DateTime { .. } => &[ValueType::DateTime, ValueType::Date],
            ColumnType::Time { .. } => &[ValueType::Time],
            ColumnType::Timestamp { .. } => &[ValueType::Instant],
            _ => &[],
        };
        let literal = matches!(root.op, ExpressionKind::Constant(ScalarValue::Text(_)));
        let is_time = matches!(
            ty,
            ColumnType::Date
                | ColumnType::DateTime { .. }
                | ColumnType::Time { .. }
                | ColumnType::Timestamp { .. }
        );
        if root.ty != ValueType::Null && !takes.contains(&root.ty) && !(literal && is_time) {
            let message = format!("{} cannot be stored in this column", root.ty.words());
            return Err(vec![ExpressionError::new(node.at, message)]);
        }
        let computed = Self {
            root,
            ty: ty.clone(),
            texts,
        };
        if let ExpressionKind::Constant(value) = &computed.root.op {
            // An invalid constant would fail for every row.
            let mut builder = RowBuilder::new();
            builder.begin(1);
            let put = computed.store(value.borrowed(), &mut builder);
            put.map_err(|why| vec![ExpressionError::new(node.at, why)])?;
        }
        Ok(computed)
    }

    /// Whether no row can give NULL.
    pub fn is_never_null(&self) -> bool {
        matches!(&self.root.op, ExpressionKind::Constant(value) if *value != ScalarValue::Null)
    }

    /// Indexes of the columns it reads, sorted.
    pub fn columns(&self) -> Vec<usize> {
        let mut columns = Vec::new();
        columns_of(&self.root, &mut columns);
        columns.sort_unstable();
        columns.dedup();
        columns
    }

    /// Computes the value for a row and appends it.
    pub(crate) fn push(&self, row: &Row, to: &mut RowBuilder) -> Result<(), EvaluationError> {
        let reading = EvaluationContext {
            row,
            texts: &*self.texts,
        };
        let value = self.root.value(&reading)?;
        self.store(value, to).map_err(|why| EvaluationError {
            at: self.root.at,
            why,
            absent: false,
        })
    }

    /// Appends a value in the form of the column.
    fn store(&self, value: ScalarValue<'_>, to: &mut RowBuilder) -> Result<(), &'static str> {
        const TOO_LARGE: &str = "the value does not fit into the column";
        if value == ScalarValue::Null {
            to.push(Value::Null);
            return Ok(());
        }
        let truth = |value| match value {
            ScalarValue::Truth(_) => convert(Conversion::TruthToInteger, value),
            other => Ok(other),
        };
        match &self.ty {
            ColumnType::Integer { bytes, unsigned } => {
                let value = truth(value)?;
                if *unsigned {
                    let ScalarValue::Integer(n) = convert(Conversion::ToUnsigned, value)? else {
                        return Err(TOO_LARGE);
                    };
                    let n = u64::try_from(n).map_err(|_| TOO_LARGE)?;
                    if *bytes < 8 && n >= 1 << (u32::from(*bytes) * 8) {
                        return Err(TOO_LARGE);
                    }
                    to.push(Value::UInt(n));
                } else {
                    let ScalarValue::Integer(n) = convert(Conversion::ToSigned, value)? else {
                        return Err(TOO_LARGE);
                    };
                    let n = i64::try_from(n).map_err(|_| TOO_LARGE)?;
                    let limit = 1_i128 << (u32::from(*bytes) * 8 - 1);
                    if i128::from(n) < -limit || i128::from(n) >= limit {
                        return Err(TOO_LARGE);
                    }
                    to.push(Value::Int(n));
                }
            }
            ColumnType::Decimal {
                precision,
                scale,
                unsigned,
            } => {
                let ScalarValue::Decimal(n) = convert(Conversion::ToSizedDecimal(*precision, *scale), value)?
                else {
                    return Err(TOO_LARGE);
                };
                if *unsigned && n.starts_with('-') {
                    return Err(TOO_LARGE);
                }
                to.push(Value::Decimal(&n));
            }
            ColumnType::Char { length, .. } | ColumnType::VarChar { length, .. } => {
                let ScalarValue::Text(text) = convert(Conversion::ToText(None, None), value)? else {
                    return Err(TOO_LARGE);
                };
                let is_char = matches!(self.ty, ColumnType::Char { .. });
                let text = if is_char {
                    text.trim_end_matches(' ')
                } else {
                    &*text
                };
                if text.chars().count() > *length as usize {
                    return Err(TOO_LARGE);
                }
                to.push(Value::Text(text.as_bytes()));
            }
            ColumnType::Text { tier, .. } => {
                let ScalarValue::Text(text) = convert(Conversion::ToText(None, None), value)? else {
                    return Err(TOO_LARGE);
                };
                if text.len() as u64 >= 1 << (u32::from(*tier) * 8) {
                    return Err(TOO_LARGE);
                }
                to.push(Value::Text(text.as_bytes()));
            }
            ColumnType::Date => match convert(Conversion::ToDate, value)? {
                ScalarValue::Date(date) => to.push(Value::Date(date)),
                _ => return Err(TOO_LARGE),
            },
            ColumnType::DateTime { fraction } => match convert(Conversion::ToDateTime, value)? {
                ScalarValue::DateTime(at) => to.push(Value::DateTime(CivilDateTime {
                    micros: whole(at.micros, *fraction)?,
                    ..at
                })),
                _ => return Err(TOO_LARGE),
            },
            ColumnType::Time { fraction } => match convert(Conversion::ToTime, value)? {
                ScalarValue::Time(all) => {
                    whole((all.unsigned_abs() % 1_000_000) as u32, *fraction)?;
                    to.push(Value::Time(Duration(all)));
                }
                _ => return Err(TOO_LARGE),
            },
            ColumnType::Timestamp { fraction } => match convert(Conversion::ToInstant, value)? {
                ScalarValue::Instant(micros) => {
                    whole(micros.rem_euclid(1_000_000) as u32, *fraction)?;
                    // The range of TIMESTAMP: up to 2038-01-19 03:14:07 UTC.
                    if !(0..=2_147_483_647_999_999).contains(&micros) {
                        return Err(TOO_LARGE);
                    }
                    to.push(Value::Timestamp(micros));
                }
                _ => return Err(TOO_LARGE),
            },
            _ => return Err("the column's type cannot be computed"),
        }
        Ok(())
    }
}

/// A fraction of a second that a column with so many digits holds.
fn whole(micros: u32, digits: u8) -> Result<u32, &'static str> {
    let unit = 10_u32.pow(6 - u32::from(digits.min(6)));
    if micros.is_multiple_of(unit) {
        Ok(micros)
    } else {
        Err("the value has more digits of a fraction of a second than the column")
    }
}

#[cfg(test)]
mod tests;
