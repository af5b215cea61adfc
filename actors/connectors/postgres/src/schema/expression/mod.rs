//! Translates expressions and queries to SQL that MySQL, MariaDB and OceanBase evaluate as PostgreSQL does. What is not known
//! to be equivalent is refused by name. The server prints every operation in parentheses, and the translation keeps them, so
//! operator precedence does not matter.

mod aggregates;
mod casts;
mod class;
mod from;
mod functions;
mod level_7;
mod operators;
mod pattern;
mod query;
#[cfg(test)]
mod tests;
mod time;

use std::collections::{BTreeMap, BTreeSet};

use oms_core::TableName;
use oms_sql::quote_identifier;
use sqlparser::ast::{Expr, NamedWindowDefinition};

use self::class::TypeClass;
use super::tokens;
use crate::{catalog::Attribute, types::TypeKind};

/// SQL for the destination, and the class of its value.
type Operand = (String, TypeClass);
/// An error names the construct that is refused.
type Translation<T = Operand> = Result<T, String>;

fn refuse<T>(construct: &str) -> Translation<T> {
    Err(construct.to_owned())
}

fn string(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

#[derive(Clone, Debug)]
struct ReadableColumn {
    name: String,
    class: TypeClass,
    not_null: bool,
}

/// The columns that an expression may read.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpressionColumns(Vec<ReadableColumn>);

impl ExpressionColumns {
    pub(super) fn from_attributes<'c>(columns: impl Iterator<Item = &'c Attribute>) -> Self {
        let readable = |column: &Attribute| ReadableColumn {
            name: column.name.clone(),
            class: TypeClass::of_column(column),
            not_null: column.not_null,
        };
        Self(columns.map(readable).collect())
    }
}

/// A difference that remains after a translation, for some values or settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Caveat {
    LetterCase,
    TextOrder,
    TimeZone,
    Quotient,
    Concatenation,
    Recursion,
}

impl Caveat {
    pub(super) fn description(self) -> &'static str {
        match self {
            Self::LetterCase => "the case of letters outside ASCII follows the destination's rules",
            Self::TextOrder => "texts are sorted by code point, not by the source's locale",
            Self::TimeZone => "dates and local times are those of UTC, whatever the session's time zone",
            Self::Quotient => "quotients and averages have 30 or more digits behind the point",
            Self::Concatenation => {
                "aggregated texts are cut at the destination's group_concat_max_len, so raise it"
            }
            Self::Recursion => {
                "recursion ends at the destination's limit, by default 1,000 levels, and its texts hold 4,000 characters"
            }
        }
    }
}

/// The facts about both databases that the translation of a view needs.
#[derive(Default)]
pub(super) struct ViewEnvironment {
    /// The tables and views that it may read.
    pub(super) relations: BTreeMap<TableName, ExpressionColumns>,
    /// User-defined aggregates that join texts, with their separators.
    pub(super) concatenations: BTreeMap<TableName, String>,
    /// Whether the source sorts texts as the destination does.
    pub(super) sorts_by_code_point: bool,
    /// The destination's collation of text columns.
    pub(super) collation: Option<&'static str>,
}

pub(super) struct TranslatedView {
    pub(super) query: String,
    pub(super) columns: ExpressionColumns,
    pub(super) caveats: BTreeSet<Caveat>,
}

/// Where an expression stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExpressionContext {
    /// A check, index or generated column, which must not read the clock.
    Row,
    /// A default, in which OceanBase refuses CAST.
    Default,
    /// A default that is the local time of the session.
    LocalDefault,
    View,
}

/// A table, view or subquery under its alias, which is empty for the table of a row expression.
#[derive(Clone)]
struct FromItem {
    alias: String,
    columns: Vec<ReadableColumn>,
}

struct Translator<'a> {
    context: ExpressionContext,
    environment: &'a ViewEnvironment,
    /// The FROM clauses of the enclosing queries, the innermost last.
    scopes: Vec<Vec<FromItem>>,
    common_tables: Vec<FromItem>,
    windows: Vec<NamedWindowDefinition>,
    /// The column that VALUE stands for in a domain's check.
    value: Option<&'a str>,
    caveats: BTreeSet<Caveat>,
}

impl<'a> Translator<'a> {
    fn new(context: ExpressionContext, environment: &'a ViewEnvironment) -> Self {
        Self {
            context,
            environment,
            scopes: Vec::new(),
            common_tables: Vec::new(),
            windows: Vec::new(),
            value: None,
            caveats: BTreeSet::new(),
        }
    }

    fn over_row(
        context: ExpressionContext,
        environment: &'a ViewEnvironment,
        columns: &ExpressionColumns,
    ) -> Self {
        let mut translator = Self::new(context, environment);
        translator.scopes.push(vec![FromItem {
            alias: String::new(),
            columns: columns.0.clone(),
        }]);
        translator
    }
}

fn translate(
    text: &str,
    context: ExpressionContext,
    columns: &ExpressionColumns,
    value: Option<&str>,
) -> Translation<(Operand, BTreeSet<Caveat>)> {
    tokens::with_expression(text, |expr| {
        let environment = ViewEnvironment::default();
        let mut translator = Translator::over_row(context, &environment, columns);
        translator.value = value;
        let operand = translator.expression(expr)?;
        Ok((operand, translator.caveats))
    })
}

/// An expression over one row, whose value does not depend on the session.
fn of_row(
    text: &str,
    columns: &ExpressionColumns,
    value: Option<&str>,
) -> Option<(Operand, BTreeSet<Caveat>)> {
    translate(text, ExpressionContext::Row, columns, value)
        .ok()
        .filter(|(_, caveats)| !caveats.contains(&Caveat::TimeZone))
}

/// A check or the predicate of an index; `value` is the column if it is a domain's check.
pub(super) fn condition(text: &str, columns: &ExpressionColumns, value: Option<&str>) -> Option<String> {
    let ((sql, class), _) = of_row(text, columns, value)?;
    // MySQL wants a comparison, which a column, a constant or a choice among them is not.
    let is_value = tokens::with_expression(text, |expr| {
        Ok(matches!(
            tokens::without_parentheses(expr),
            Expr::Identifier(_) | Expr::Value(_) | Expr::Function(_) | Expr::Case { .. }
        ))
    })
    .ok()?;
    (class == TypeClass::Boolean).then(|| if is_value { format!("({sql} <> 0)") } else { sql })
}

/// A part of an index.
pub(super) fn scalar(text: &str, columns: &ExpressionColumns) -> Option<String> {
    let ((sql, class), _) = of_row(text, columns, None)?;
    // MySQL refuses a column alone, which is what remains of a cast.
    let name = sql.trim_start_matches('(').trim_end_matches(')');
    let is_column = columns
        .0
        .iter()
        .any(|column| quote_identifier(&column.name) == name);
    (!is_column && class.has_equality()).then_some(sql)
}

/// The expression of a generated column. One that changes case is not exact; the conversion for the destination sees that, and
/// copies the column's values.
pub(super) fn generated(text: &str, column: &Attribute, columns: &ExpressionColumns) -> Option<String> {
    let (operand, caveats) = of_row(text, columns, None)?;
    let is_rounded = matches!(
        column.ty.kind,
        TypeKind::Integer(_) | TypeKind::Numeric { bounded: true, .. }
    );
    let is_usable = caveats
        .iter()
        .all(|caveat| *caveat == Caveat::LetterCase || (*caveat == Caveat::Quotient && is_rounded));
    // MariaDB cuts fractions of seconds that PostgreSQL rounds.
    let is_inexact_type = matches!(
        column.ty.kind,
        TypeKind::Float
            | TypeKind::Double
            | TypeKind::Time(0..=5)
            | TypeKind::Timestamp(0..=5)
            | TypeKind::TimestampTz(0..=5)
    );
    if !is_usable || is_inexact_type || operand.1 == TypeClass::Float {
        return None;
    }
    casts::assigned(operand, &column.ty.kind, TypeClass::of_column(column))
}

/// The expression of a generated column in a project of feature level 7 or before. Its tables have the columns whose expressions
/// those releases knew, and no others.
pub(super) fn generated_before_level_8(
    text: &str,
    column: &Attribute,
    columns: &ExpressionColumns,
) -> Option<String> {
    let ((sql, class), _) = of_row(text, columns, None)?;
    let target = TypeClass::of_column(column);
    let is_same = match target {
        TypeClass::Boolean | TypeClass::Uuid | TypeClass::Enum => class == target,
        _ => (class.is_exact() && target.is_exact()) || (class.is_text() && target.is_text()),
    };
    (is_same && is_of_level_7(text, columns)).then_some(sql)
}

fn is_of_level_7(text: &str, columns: &ExpressionColumns) -> bool {
    tokens::with_expression(text, |expr| {
        let environment = ViewEnvironment::default();
        let mut translator = Translator::over_row(ExpressionContext::Row, &environment, columns);
        Ok(translator.is_of_level_7(expr))
    })
    .unwrap_or(false)
}

/// A default that is computed, for a column of this kind.
pub(super) fn default(text: &str, kind: &TypeKind) -> Option<String> {
    let (none, target) = (ExpressionColumns::default(), TypeClass::of_kind(kind));
    let (mut operand, caveats) = translate(text, ExpressionContext::Default, &none, None).ok()?;
    let is_local = operand.1 == TypeClass::Instant || caveats.contains(&Caveat::TimeZone);
    if is_local
        && matches!(
            target,
            TypeClass::Date | TypeClass::Timestamp | TypeClass::TimeOfDay
        )
    {
        operand = translate(text, ExpressionContext::LocalDefault, &none, None)
            .ok()?
            .0;
    }
    // The caller reports the version of a UUID by this text.
    casts::assigned(operand, kind, target).map(|sql| {
        if sql == "(uuid())" {
            "uuid()".to_owned()
        } else {
            sql
        }
    })
}

/// The query of a view whose columns have these names. An error names the construct that is refused.
pub(super) fn view(
    text: &str,
    names: &[String],
    environment: &ViewEnvironment,
) -> Result<TranslatedView, String> {
    tokens::with_query(text, |query| {
        let mut translator = Translator::new(ExpressionContext::View, environment);
        let (query, columns) = translator.query(query, names)?;
        Ok(TranslatedView {
            query,
            columns: ExpressionColumns(columns),
            caveats: translator.caveats,
        })
    })
}

/// Whether a translated expression may compare text or change its case. The servers differ in that: trailing spaces, and letters
/// outside ASCII.
pub(super) fn depends_on_collation(sql: &str, columns: &ExpressionColumns) -> bool {
    let operations = ["lower(", "upper(", " = ", " <> ", " <=> ", " IN (", " LIKE "];
    operations.into_iter().any(|operation| sql.contains(operation))
        && columns
            .0
            .iter()
            .any(|column| column.class.is_text() && sql.contains(&quote_identifier(&column.name)))
}
