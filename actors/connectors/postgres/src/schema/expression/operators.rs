//! Translates column references, operators and CASE, and passes the other expressions on.

use oms_sql::quote_identifier;
use sqlparser::ast::{BinaryOperator, CaseWhen, Expr, InTarget, Query, TrimWhereField, UnaryOperator, Value};

use super::{
    Caveat, ExpressionContext, Operand, ReadableColumn, Translation, Translator, TypeClass, casts, pattern,
    refuse, string,
};
use crate::schema::tokens::{literal, without_parentheses};

/// The beginning of a construct, to name it in a refusal.
fn excerpt(expr: &Expr) -> String {
    format!(
        "the expression {}",
        expr.to_string().chars().take(60).collect::<String>()
    )
}

fn is_comparison(op: &BinaryOperator) -> bool {
    matches!(
        op,
        BinaryOperator::Eq
            | BinaryOperator::NotEq
            | BinaryOperator::Lt
            | BinaryOperator::LtEq
            | BinaryOperator::Gt
            | BinaryOperator::GtEq
    )
}

/// The elements of `ARRAY[…]`, also under a cast to `text[]`.
pub(super) fn elements(expr: &Expr) -> Option<&[Expr]> {
    match without_parentheses(expr) {
        Expr::Array(array) if !array.elem.is_empty() => Some(array.elem.as_slice()),
        Expr::Cast { expr, data_type, .. }
            if ["text[]", "character varying[]"].contains(&casts::type_name(data_type).0.as_str()) =>
        {
            elements(expr)
        }
        _ => None,
    }
}

impl Translator<'_> {
    pub(super) fn expression(&mut self, expr: &Expr) -> Translation {
        // Some translations repeat an operand, so nested ones grow exponentially.
        const MAX_EXPRESSION_BYTES: usize = 1 << 18;
        let (sql, class) = self.construct(expr)?;
        if sql.len() > MAX_EXPRESSION_BYTES {
            refuse("its length or depth")
        } else {
            Ok((sql, class))
        }
    }

    fn construct(&mut self, expr: &Expr) -> Translation {
        match expr {
            Expr::Nested(inner) => self
                .expression(inner)
                .map(|(sql, class)| (format!("({sql})"), class)),
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) => {
                self.column(expr).map(|(sql, column)| (sql, column.class))
            }
            Expr::Value(value) => match &value.value {
                Value::Number(digits, _) if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                    Ok((digits.clone(), TypeClass::Integer))
                }
                Value::Number(digits, _) => Ok((digits.clone(), TypeClass::Decimal)),
                Value::SingleQuotedString(text) => Ok((string(text), TypeClass::SessionText)),
                Value::Boolean(truth) => Ok((truth.to_string(), TypeClass::Boolean)),
                Value::Null => Ok(("NULL".to_owned(), TypeClass::Null)),
                _ => Err(excerpt(expr)),
            },
            Expr::Cast { expr, data_type, .. } => self.cast(expr, data_type),
            Expr::UnaryOp { op, expr: inner } => match (op, self.expression(inner)?) {
                (UnaryOperator::Not, (sql, TypeClass::Boolean)) => {
                    Ok((format!("NOT {sql}"), TypeClass::Boolean))
                }
                (UnaryOperator::Minus, (sql, class)) if class.is_number() => Ok((format!("- {sql}"), class)),
                _ => Err(excerpt(expr)),
            },
            Expr::BinaryOp { left, op, right } => self.binary(left, op, right),
            Expr::IsNull(inner) | Expr::IsUnknown(inner) => self.test(inner, "IS NULL"),
            Expr::IsNotNull(inner) | Expr::IsNotUnknown(inner) => self.test(inner, "IS NOT NULL"),
            Expr::IsTrue(inner) => self.test(inner, "IS TRUE"),
            Expr::IsNotTrue(inner) => self.test(inner, "IS NOT TRUE"),
            Expr::IsFalse(inner) => self.test(inner, "IS FALSE"),
            Expr::IsNotFalse(inner) => self.test(inner, "IS NOT FALSE"),
            Expr::IsDistinctFrom(left, right) => {
                let (left, (right, class)) = (self.expression(left)?, self.expression(right)?);
                let (left, _) = self.compared(left, class)?;
                Ok((format!("NOT ({left} <=> {right})"), TypeClass::Boolean))
            }
            Expr::AnyOp {
                left,
                compare_op,
                right,
                ..
            } => self.quantified(left, compare_op, "ANY", right),
            Expr::AllOp {
                left,
                compare_op,
                right,
            } => self.quantified(left, compare_op, "ALL", right),
            Expr::In {
                expr,
                target: InTarget::Subquery(query),
                negated: false,
                ..
            } => self.among_rows(expr, "IN", query),
            Expr::Exists { subquery, negated } => {
                let (sql, _) = self.query(subquery, &[])?;
                Ok((
                    format!("{}EXISTS ({sql})", if *negated { "NOT " } else { "" }),
                    TypeClass::Boolean,
                ))
            }
            Expr::Subquery(query) => {
                let (sql, columns) = self.query(query, &[])?;
                Ok((format!("({sql})"), only_class(&columns)?))
            }
            Expr::Case {
                operand,
                conditions,
                else_result,
                ..
            } => self.case(operand.as_deref(), conditions, else_result.as_deref()),
            Expr::Function(function) => self.function(function),
            Expr::AtTimeZone { timestamp, time_zone } => self.at_time_zone(timestamp, time_zone),
            Expr::Extract { field, expr, .. } => {
                self.extract(field.to_string().trim_matches(['"', '\'']), expr)
            }
            Expr::Position { expr, r#in } => self.call("strpos", &[r#in.as_ref(), expr.as_ref()]),
            Expr::Substring {
                expr,
                substring_from,
                substring_for,
                ..
            } => {
                let arguments = [
                    Some(expr.as_ref()),
                    substring_from.as_deref(),
                    substring_for.as_deref(),
                ];
                self.call("substr", &arguments.into_iter().flatten().collect::<Vec<_>>())
            }
            Expr::Trim {
                expr,
                trim_where,
                trim_what,
                trim_characters: None,
            } => {
                let name = match trim_where {
                    Some(TrimWhereField::Leading) => "ltrim",
                    Some(TrimWhereField::Trailing) => "rtrim",
                    _ => "btrim",
                };
                let arguments = [Some(expr.as_ref()), trim_what.as_deref()];
                self.call(name, &arguments.into_iter().flatten().collect::<Vec<_>>())
            }
            _ => Err(excerpt(expr)),
        }
    }

    /// Resolves a column reference. In a view it is always qualified, so that no output name can hide it.
    pub(super) fn column(&self, expr: &Expr) -> Translation<(String, ReadableColumn)> {
        let (table, name): (Option<&str>, &str) = match expr {
            Expr::Identifier(word) if word.quote_style.is_none() && word.value == "VALUE" => {
                (None, self.value.ok_or_else(|| excerpt(expr))?)
            }
            Expr::Identifier(name) => (None, name.value.as_str()),
            Expr::CompoundIdentifier(parts) if parts.len() == 2 => {
                (Some(parts[0].value.as_str()), parts[1].value.as_str())
            }
            _ => return refuse("a value that is no column"),
        };
        for scope in self.scopes.iter().rev() {
            let mut found = scope
                .iter()
                .filter(|source| table.is_none_or(|table| table == source.alias))
                .filter_map(|source| {
                    Some((source, source.columns.iter().find(|column| column.name == name)?))
                });
            match (found.next(), found.next()) {
                (None, _) => {}
                (Some((source, column)), None) if source.alias.is_empty() => {
                    return Ok((quote_identifier(name), column.clone()));
                }
                (Some((source, column)), None) => {
                    return Ok((
                        format!("{}.{}", quote_identifier(&source.alias), quote_identifier(name)),
                        column.clone(),
                    ));
                }
                _ => break,
            }
        }
        Err(format!(
            "the column {expr}, which the destination cannot read there"
        ))
    }

    /// The operands with the class that they have in common.
    pub(super) fn list(&mut self, items: &[&Expr]) -> Translation<(Vec<String>, TypeClass)> {
        let (mut list, mut common) = (Vec::new(), TypeClass::Null);
        for item in items {
            let (sql, class) = self.expression(item)?;
            common = self.common(common, class)?;
            list.push(sql);
        }
        Ok((list, common))
    }

    fn test(&mut self, expr: &Expr, test: &str) -> Translation {
        Ok((format!("{} {test}", self.expression(expr)?.0), TypeClass::Boolean))
    }

    fn binary(&mut self, left: &Expr, op: &BinaryOperator, right: &Expr) -> Translation {
        match op {
            BinaryOperator::And | BinaryOperator::Or => return self.chain(left, op, right),
            BinaryOperator::Arrow | BinaryOperator::LongArrow => return self.member(left, op, right),
            BinaryOperator::PGRegexMatch
            | BinaryOperator::PGRegexIMatch
            | BinaryOperator::PGRegexNotMatch
            | BinaryOperator::PGRegexNotIMatch => {
                return self.regular_expression(left, op, right);
            }
            BinaryOperator::Plus | BinaryOperator::Minus => {
                if let Some(shifted) = self.shift(left, op, right)? {
                    return Ok(shifted);
                }
            }
            _ => {}
        }
        let (left, right) = (self.expression(left)?, self.expression(right)?);
        if is_comparison(op) {
            let (left, class) = self.compared(left, right.1)?;
            if !matches!(op, BinaryOperator::Eq | BinaryOperator::NotEq) {
                self.require_order(class)?;
            }
            return Ok((format!("{left} {op} {}", right.0), TypeClass::Boolean));
        }
        let are_texts = left.1.is_text() && right.1.is_text();
        match op {
            BinaryOperator::StringConcat if left.1.is_text() || right.1.is_text() => {
                let (left, right) = (casts::text(left)?, casts::text(right)?);
                Ok((
                    format!("concat({}, {})", left.0, right.0),
                    self.common(left.1, right.1)?,
                ))
            }
            BinaryOperator::PGLikeMatch | BinaryOperator::PGNotLikeMatch if are_texts => {
                let not = if matches!(op, BinaryOperator::PGLikeMatch) {
                    ""
                } else {
                    "NOT "
                };
                let (left, _) = self.compared(left, right.1)?;
                Ok((format!("{left} {not}LIKE {}", right.0), TypeClass::Boolean))
            }
            BinaryOperator::PGILikeMatch | BinaryOperator::PGNotILikeMatch if are_texts => {
                let not = if matches!(op, BinaryOperator::PGILikeMatch) {
                    ""
                } else {
                    "NOT "
                };
                let (left, _) = self.compared(left, right.1)?;
                self.caveats.insert(Caveat::LetterCase);
                Ok((
                    format!("lower({left}) {not}LIKE lower({})", right.0),
                    TypeClass::Boolean,
                ))
            }
            _ => self.arithmetic(left, op, right),
        }
    }

    fn arithmetic(&mut self, (left, a): Operand, op: &BinaryOperator, (right, b): Operand) -> Translation {
        let unknown = || format!("the operator {op} for these types");
        let class = match (a, op, b) {
            (TypeClass::Date, BinaryOperator::Minus, TypeClass::Date) => {
                return Ok((format!("datediff({left}, {right})"), TypeClass::Integer));
            }
            (TypeClass::Date, BinaryOperator::Plus | BinaryOperator::Minus, TypeClass::Integer) => {
                return Ok((format!("{left} {op} INTERVAL {right} DAY"), TypeClass::Date));
            }
            _ if a.is_number() && b.is_number() => self.common(a, b)?,
            _ => return Err(unknown()),
        };
        let sql = match (op, class) {
            // A cast to a float leaves its operand as it is.
            (
                BinaryOperator::Plus
                | BinaryOperator::Minus
                | BinaryOperator::Multiply
                | BinaryOperator::Divide,
                TypeClass::Float,
            ) => {
                format!("1e0 * {left} {op} {right}")
            }
            (BinaryOperator::Plus | BinaryOperator::Minus | BinaryOperator::Multiply, _) => {
                format!("{left} {op} {right}")
            }
            (BinaryOperator::Divide, TypeClass::Integer) => format!("{left} DIV {right}"),
            (BinaryOperator::Divide, TypeClass::Decimal) => format!("{} / {right}", self.dividend(&left)?),
            (BinaryOperator::Modulo, TypeClass::Integer | TypeClass::Decimal | TypeClass::Sum) => {
                format!("mod({left}, {right})")
            }
            _ => return Err(unknown()),
        };
        Ok((sql, class))
    }

    /// Widens a number, because a quotient gets only four more digits than its dividend.
    pub(super) fn dividend(&mut self, sql: &str) -> Translation<String> {
        self.caveats.insert(Caveat::Quotient);
        self.converted(sql, "decimal(65, 30)")
    }

    /// CAST, where every destination accepts it.
    pub(super) fn converted(&self, sql: &str, ty: &str) -> Translation<String> {
        match self.context {
            ExpressionContext::Row | ExpressionContext::View => Ok(format!("cast({sql} AS {ty})")),
            ExpressionContext::Default | ExpressionContext::LocalDefault => {
                refuse("a conversion in a default")
            }
        }
    }

    /// `a AND b AND …`, without recursion: the server prints no parentheses within it, and it may be long.
    fn chain(&mut self, mut left: &Expr, op: &BinaryOperator, right: &Expr) -> Translation {
        let mut terms = vec![right];
        while let Expr::BinaryOp {
            left: before,
            op: same,
            right: term,
        } = left
            && same == op
        {
            terms.push(term.as_ref());
            left = before.as_ref();
        }
        terms.push(left);
        terms.reverse();
        Ok((self.list(&terms)?.0.join(&format!(" {op} ")), TypeClass::Boolean))
    }

    /// `->` and `->>` with a constant key. Indexes differ: the destination takes any value for an array of one element.
    fn member(&mut self, left: &Expr, op: &BinaryOperator, right: &Expr) -> Translation {
        let ((document, class), (_, key_class)) = (self.expression(left)?, self.expression(right)?);
        let is_plain =
            |key: &String| !key.is_empty() && !key.contains(|c: char| c.is_control() || "\"\\*".contains(c));
        let Some(key) = literal(right)
            .filter(is_plain)
            .filter(|_| class == TypeClass::Json && key_class.is_text())
        else {
            return Err(format!(
                "the operator {op} on other than jsonb and a constant key"
            ));
        };
        let member = format!("json_extract({document}, {})", string(&format!("$.\"{key}\"")));
        Ok(match op {
            BinaryOperator::Arrow => (member, TypeClass::Json),
            _ => (casts::json_text(&member), TypeClass::SessionText),
        })
    }

    fn regular_expression(&mut self, left: &Expr, op: &BinaryOperator, right: &Expr) -> Translation {
        let (sql, class) = self.expression(left)?;
        let Some(pattern) = literal(right)
            .filter(|_| class.is_text())
            .and_then(|text| pattern::translate(&text))
        else {
            return refuse("a regular expression that the destination reads differently");
        };
        let ignores_case = matches!(
            op,
            BinaryOperator::PGRegexIMatch | BinaryOperator::PGRegexNotIMatch
        );
        if ignores_case {
            self.caveats.insert(Caveat::LetterCase);
        }
        let flags = if ignores_case { "(?si)" } else { "(?s-i)" };
        let not = if matches!(op, BinaryOperator::PGRegexMatch | BinaryOperator::PGRegexIMatch) {
            ""
        } else {
            "NOT "
        };
        Ok((
            format!("{sql} {not}REGEXP {}", string(&format!("{flags}{pattern}"))),
            TypeClass::Boolean,
        ))
    }

    /// A comparison with ANY or ALL of an array or a subquery.
    fn quantified(
        &mut self,
        left: &Expr,
        op: &BinaryOperator,
        quantifier: &str,
        right: &Expr,
    ) -> Translation {
        let word = match (op, quantifier) {
            (BinaryOperator::Eq, "ANY") => "IN".to_owned(),
            (BinaryOperator::NotEq, "ALL") => "NOT IN".to_owned(),
            _ => format!("{op} {quantifier}"),
        };
        match (without_parentheses(right), elements(right)) {
            (Expr::Subquery(query), _) if is_comparison(op) => self.among_rows(left, &word, query),
            (_, Some(items)) if word.ends_with("IN") => {
                let left = self.expression(left)?;
                let (list, class) = self.list(&items.iter().collect::<Vec<_>>())?;
                let (left, _) = self.compared(left, class)?;
                Ok((format!("{left} {word} ({})", list.join(", ")), TypeClass::Boolean))
            }
            _ => Err(format!("{op} {quantifier} of an array")),
        }
    }

    fn among_rows(&mut self, left: &Expr, word: &str, query: &Query) -> Translation {
        let left = self.expression(left)?;
        // The destination has no LIMIT directly in such a subquery.
        let (sql, columns) = if query.limit_clause.is_some() || query.fetch.is_some() {
            self.as_derived_table(query, &[])?
        } else {
            self.query(query, &[])?
        };
        let (left, class) = self.compared(left, only_class(&columns)?)?;
        if !word.ends_with("IN") {
            self.require_order(class)?;
        }
        Ok((format!("{left} {word} ({sql})"), TypeClass::Boolean))
    }

    fn case(
        &mut self,
        operand: Option<&Expr>,
        branches: &[CaseWhen],
        otherwise: Option<&Expr>,
    ) -> Translation {
        let (mut sql, mut class) = ("CASE".to_owned(), TypeClass::Null);
        let (conditions, of_conditions) = self.list(
            &branches
                .iter()
                .map(|branch| &branch.condition)
                .collect::<Vec<_>>(),
        )?;
        if let Some(operand) = operand {
            let operand = self.expression(operand)?;
            sql = format!("CASE {}", self.compared(operand, of_conditions)?.0);
        }
        for (condition, branch) in conditions.iter().zip(branches) {
            let (value, of) = self.expression(&branch.result)?;
            class = self.common(class, of)?;
            sql.push_str(&format!(" WHEN {condition} THEN {value}"));
        }
        if let Some(otherwise) = otherwise {
            let (value, of) = self.expression(otherwise)?;
            class = self.common(class, of)?;
            sql.push_str(&format!(" ELSE {value}"));
        }
        Ok((format!("({sql} END)"), class))
    }
}

fn only_class(columns: &[ReadableColumn]) -> Translation<TypeClass> {
    match columns {
        [column] => Ok(column.class),
        _ => refuse("a comparison of rows"),
    }
}
