//! Translates expressions that mean the same in the MySQL family. Anything not known to be equivalent, such as division
//! or string ordering, is not translated. The server prints every operation in parentheses, so the parser needs no
//! operator precedence.

use std::collections::BTreeMap;

use oms_sql::quote_identifier;

use super::tokens::{Token, Tokens};
use crate::{catalog::Attribute, types::TypeKind};

/// Parentheses within each other that are followed.
const DEEPEST: u32 = 40;

/// The type class of a value, which decides what it can be compared and computed with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OperandClass {
    Boolean,
    /// Integers and decimals.
    Exact,
    Float,
    Text,
    Time,
    /// Can be selected and tested for NULL.
    Opaque,
    Null,
}

fn class(column: &Attribute) -> OperandClass {
    match column.ty.kind {
        _ if column.folds => OperandClass::Opaque,
        TypeKind::Boolean => OperandClass::Boolean,
        TypeKind::Integer(_) | TypeKind::Numeric { .. } => OperandClass::Exact,
        TypeKind::Float | TypeKind::Double => OperandClass::Float,
        TypeKind::Date | TypeKind::Timestamp(_) | TypeKind::TimestampTz(_) => OperandClass::Time,
        TypeKind::Padded(_) | TypeKind::Uuid | TypeKind::Enum(_) => OperandClass::Text,
        TypeKind::Text(_) if ["text", "varchar"].contains(&column.ty.name.as_str()) => OperandClass::Text,
        _ => OperandClass::Opaque,
    }
}

/// The columns that an expression may read, by name.
pub(super) struct ExpressionColumns(BTreeMap<String, OperandClass>);

impl ExpressionColumns {
    /// Columns of several tables may share a name.
    pub(super) fn of<'c>(columns: impl Iterator<Item = &'c Attribute>) -> Self {
        let mut classes = BTreeMap::new();
        for column in columns {
            let known = classes.entry(column.name.clone()).or_insert(class(column));
            *known = if *known == class(column) {
                *known
            } else {
                OperandClass::Opaque
            };
        }
        Self(classes)
    }
}

pub(super) struct ExpressionTranslator<'a> {
    pub(super) tokens: Tokens,
    columns: &'a ExpressionColumns,
    /// The column that VALUE stands for in a domain's check.
    value: Option<&'a str>,
    depth: u32,
}

type Translated = Option<(String, OperandClass)>;

fn whole(text: &str, columns: &ExpressionColumns, value: Option<&str>) -> Translated {
    let mut translator = ExpressionTranslator {
        value,
        ..ExpressionTranslator::new(text, columns)?
    };
    translator
        .expression()
        .filter(|_| translator.tokens.peek().is_none())
}

/// A check; `value` is the column if it is a domain's.
pub(super) fn condition(text: &str, columns: &ExpressionColumns, value: Option<&str>) -> Option<String> {
    // MySQL wants a comparison, which a column alone is not.
    whole(text, columns, value)
        .filter(|(sql, class)| *class == OperandClass::Boolean && sql.contains(' '))
        .map(|(sql, _)| sql)
}

/// A part of an index.
pub(super) fn scalar(text: &str, columns: &ExpressionColumns) -> Option<String> {
    // MySQL refuses a column alone, which is what remains of a cast.
    let is_column = |sql: &str| sql.trim_start_matches('(').starts_with('`') && !sql.contains(' ');
    whole(text, columns, None)
        .map(|(sql, _)| sql)
        .filter(|sql| !is_column(sql))
}

/// The expression of a generated column.
pub(super) fn generated(text: &str, column: &Attribute, columns: &ExpressionColumns) -> Option<String> {
    whole(text, columns, None)
        .filter(|(_, of)| {
            *of == class(column)
                && ![OperandClass::Opaque, OperandClass::Float, OperandClass::Time].contains(of)
        })
        .map(|(sql, _)| sql)
}

/// Whether a translated expression may compare text or change its case. The servers differ in that: trailing spaces, and letters
/// outside ASCII.
pub(super) fn depends_on_collation(sql: &str, columns: &ExpressionColumns) -> bool {
    let operations = ["lower(", "upper(", " = ", " <> ", " IN (", " LIKE "];
    operations.into_iter().any(|operation| sql.contains(operation))
        && columns
            .0
            .iter()
            .any(|(name, class)| *class == OperandClass::Text && sql.contains(&quote_identifier(name)))
}

/// What both are, if they can be compared.
fn common(a: OperandClass, b: OperandClass) -> Option<OperandClass> {
    match (a, b) {
        (OperandClass::Opaque, _) | (_, OperandClass::Opaque) => None,
        (OperandClass::Null, class) | (class, OperandClass::Null) => Some(class),
        (OperandClass::Exact, OperandClass::Float) | (OperandClass::Float, OperandClass::Exact) => {
            Some(OperandClass::Float)
        }
        _ => (a == b).then_some(a),
    }
}

impl<'a> ExpressionTranslator<'a> {
    pub(super) fn new(text: &str, columns: &'a ExpressionColumns) -> Option<Self> {
        Some(Self {
            tokens: Tokens::of(text)?,
            columns,
            value: None,
            depth: 0,
        })
    }

    /// Follows one more level of nesting.
    pub(super) fn nested<T>(&mut self, inner: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        self.depth = Some(self.depth + 1).filter(|depth| *depth <= DEEPEST)?;
        let translated = inner(self);
        self.depth -= 1;
        translated
    }

    pub(super) fn expression(&mut self) -> Translated {
        self.nested(Self::operation)
    }

    fn operation(&mut self) -> Translated {
        for (word, class) in [("NOT", OperandClass::Boolean), ("-", OperandClass::Exact)] {
            if self.tokens.take(word) {
                return self
                    .operand()
                    .filter(|(_, of)| *of == class)
                    .map(|(sql, _)| (format!("{word} {sql}"), class));
            }
        }
        let (mut sql, mut class) = self.operand()?;
        loop {
            if let Some(test) = ["IS NULL", "IS NOT NULL"]
                .into_iter()
                .find(|test| self.tokens.take(test))
            {
                return Some((format!("{sql} {test}"), OperandClass::Boolean));
            }
            if let Some((_, word)) = [("= ANY (", "IN"), ("<> ALL (", "NOT IN")]
                .into_iter()
                .find(|(words, _)| self.tokens.take(words))
            {
                let (list, of) = self.array()?;
                self.tokens.expect(")")?;
                return common(class, of).map(|_| (format!("{sql} {word} ({list})"), OperandClass::Boolean));
            }
            let operators = [
                "AND", "OR", "=", "<>", "<", "<=", ">", ">=", "+", "-", "*", "||", "~~", "!~~",
            ];
            let Some(operator) = operators.into_iter().find(|operator| self.tokens.take(operator)) else {
                return Some((sql, class));
            };
            let (right, of) = self.operand()?;
            (sql, class) = match (operator, common(class, of)?) {
                ("AND" | "OR", OperandClass::Boolean)
                | ("=" | "<>", _)
                | ("<" | "<=" | ">" | ">=", OperandClass::Exact | OperandClass::Float | OperandClass::Time) => {
                    (format!("{sql} {operator} {right}"), OperandClass::Boolean)
                }
                ("+" | "-" | "*", OperandClass::Exact) => {
                    (format!("{sql} {operator} {right}"), OperandClass::Exact)
                }
                ("||", OperandClass::Text) => (format!("concat({sql}, {right})"), OperandClass::Text),
                ("~~", OperandClass::Text) => (format!("{sql} LIKE {right}"), OperandClass::Boolean),
                ("!~~", OperandClass::Text) => (format!("{sql} NOT LIKE {right}"), OperandClass::Boolean),
                _ => return None,
            };
        }
    }

    /// The elements of `ARRAY[…]`, also in parentheses with a cast to `text[]`.
    fn array(&mut self) -> Translated {
        let is_cast = self.tokens.take("(");
        self.tokens.expect("ARRAY [")?;
        let list = self.list()?;
        self.tokens
            .expect(if is_cast { "] ) :: text [ ]" } else { "]" })?;
        Some(list)
    }

    fn list(&mut self) -> Translated {
        let (mut sql, mut class) = self.expression()?;
        while self.tokens.take(",") {
            let (next, of) = self.expression()?;
            (sql, class) = (format!("{sql}, {next}"), common(class, of)?);
        }
        Some((sql, class))
    }

    fn operand(&mut self) -> Translated {
        let (sql, mut class) = self.primary()?;
        while self.tokens.take("::") {
            let (name, has_modifier) = self.tokens.cast()?;
            class = match (name.as_str(), class) {
                (_, OperandClass::Null) => OperandClass::Null,
                _ if has_modifier => return None,
                ("text" | "character varying", OperandClass::Text) | ("numeric", OperandClass::Exact) => {
                    class
                }
                ("double precision", OperandClass::Exact | OperandClass::Float) => OperandClass::Float,
                _ => return None,
            };
        }
        Some((sql, class))
    }

    fn primary(&mut self) -> Translated {
        if self.tokens.take("(") {
            let (sql, class) = self.expression()?;
            return self.tokens.expect(")").map(|()| (format!("({sql})"), class));
        }
        for (word, class) in [
            ("true", OperandClass::Boolean),
            ("false", OperandClass::Boolean),
            ("NULL", OperandClass::Null),
        ] {
            if self.tokens.take(word) {
                return Some((word.to_owned(), class));
            }
        }
        if self.tokens.take("CASE") {
            return self.case();
        }
        if self.tokens.take("COALESCE (") {
            let (list, class) = self.list()?;
            return self
                .tokens
                .expect(")")
                .map(|()| (format!("coalesce({list})"), class));
        }
        if self.tokens.take("VALUE") {
            return self.column("", self.value?);
        }
        let Some(name) = self.tokens.name() else {
            return self.literal();
        };
        if self.tokens.take("(") {
            self.call(&name)
        } else if self.tokens.take(".") {
            let column = self.tokens.name()?;
            self.column(&format!("{}.", quote_identifier(&name)), &column)
        } else {
            self.column("", &name)
        }
    }

    fn column(&self, table: &str, name: &str) -> Translated {
        Some((
            format!("{table}{}", quote_identifier(name)),
            *self.columns.0.get(name)?,
        ))
    }

    fn literal(&mut self) -> Translated {
        let text = match self.tokens.next()? {
            Token::Number(digits) => return Some((digits, OperandClass::Exact)),
            Token::String(text) => text,
            _ => return None,
        };
        self.tokens.expect("::")?;
        let string = |text: &str| format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"));
        let is_of =
            |signs: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_digit() || signs.contains(c));
        match self.tokens.cast()?.0.as_str() {
            "smallint" | "integer" | "bigint" | "numeric" | "double precision" if is_of("-.") => {
                Some((format!("({text})"), OperandClass::Exact))
            }
            "date" | "timestamp without time zone" | "timestamp with time zone" if is_of("-:. +") => Some((
                format!("timestamp({})", string(text.trim_end_matches("+00"))),
                OperandClass::Time,
            )),
            "text" | "character varying" | "uuid" => Some((string(&text), OperandClass::Text)),
            "bpchar" => Some((string(text.trim_end_matches(' ')), OperandClass::Text)),
            // An enum; the columns of all other types with a schema are opaque.
            name if name.contains('.') => Some((string(&text), OperandClass::Text)),
            _ => None,
        }
    }

    fn call(&mut self, name: &str) -> Translated {
        if name == "count" && self.tokens.take("* )") {
            return Some(("count(*)".to_owned(), OperandClass::Exact));
        }
        let (argument, class) = self.expression()?;
        self.tokens.expect(")")?;
        let (function, class) = match (name, class) {
            ("lower" | "upper", OperandClass::Text)
            | ("abs" | "sum", OperandClass::Exact)
            | ("min" | "max", OperandClass::Exact | OperandClass::Float | OperandClass::Time) => {
                (name, class)
            }
            ("length" | "char_length", OperandClass::Text) => ("char_length", OperandClass::Exact),
            ("btrim", OperandClass::Text) => ("trim", class),
            ("count", _) => (name, OperandClass::Exact),
            _ => return None,
        };
        Some((format!("{function}({argument})"), class))
    }

    fn case(&mut self) -> Translated {
        let (mut sql, mut class) = ("CASE".to_owned(), OperandClass::Null);
        while self.tokens.take("WHEN") {
            let (condition, _) = self.expression()?;
            self.tokens.expect("THEN")?;
            let (value, of) = self.expression()?;
            (sql, class) = (format!("{sql} WHEN {condition} THEN {value}"), common(class, of)?);
        }
        self.tokens.expect("ELSE")?;
        let (value, of) = self.expression()?;
        self.tokens.expect("END")?;
        Some((format!("({sql} ELSE {value} END)"), common(class, of)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_and_comparisons_of_text_depend_on_the_collation() {
        let columns = ExpressionColumns(
            [
                ("s".to_owned(), OperandClass::Text),
                ("n".to_owned(), OperandClass::Exact),
            ]
            .into(),
        );
        for (text, depends) in [
            ("upper(s)", true),
            ("(s = 'a'::text)", true),
            ("(s || 'a'::text)", false),
            ("length(s)", false),
            ("(n = 1)", false),
        ] {
            let (sql, _) = whole(text, &columns, None).unwrap();
            assert_eq!(depends_on_collation(&sql, &columns), depends, "{sql}");
        }
    }
}
