//! Translates calls of scalar functions.

use oms_core::TableName;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, ObjectNamePart,
};

use super::{Caveat, ExpressionContext, Operand, Translation, Translator, TypeClass, casts, refuse, string};
use crate::schema::tokens::literal;

/// A name with its schema, which is empty for what is built in and for common table expressions.
pub(super) fn qualified(name: &ObjectName) -> Translation<TableName> {
    match name.0.as_slice() {
        [ObjectNamePart::Identifier(name)] => Ok(TableName::new("", name.value.as_str())),
        [
            ObjectNamePart::Identifier(schema),
            ObjectNamePart::Identifier(name),
        ] => Ok(TableName::new(schema.value.as_str(), name.value.as_str())),
        _ => Err(format!("the name {name}")),
    }
}

/// The arguments of a call; `*` is none.
pub(super) fn arguments(function: &Function) -> Translation<Vec<&Expr>> {
    let list: &[FunctionArg] = match &function.args {
        FunctionArguments::None => &[],
        FunctionArguments::List(list) => list.args.as_slice(),
        FunctionArguments::Subquery(_) => return refuse("an array of a subquery"),
    };
    let mut arguments = Vec::new();
    for argument in list {
        match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => arguments.push(expr),
            FunctionArg::Unnamed(FunctionArgExpr::Wildcard) => {}
            _ => return Err(format!("the arguments of {}", function.name)),
        }
    }
    Ok(arguments)
}

/// Whether the expression is a constant integer of at least `least`.
fn is_at_least(expr: &Expr, least: i64) -> bool {
    literal(expr)
        .and_then(|text| text.parse::<i64>().ok())
        .is_some_and(|number| number >= least)
}

impl Translator<'_> {
    pub(super) fn function(&mut self, function: &Function) -> Translation {
        let (name, arguments) = (qualified(&function.name)?, arguments(function)?);
        if let Some(operand) = self.aggregate(function, &name, &arguments)? {
            return Ok(operand);
        }
        match (name.database.is_empty(), name.table.as_str()) {
            (true, built_in) => self.call(&built_in.to_lowercase(), &arguments),
            // Functions of the extensions uuid-ossp and pgcrypto.
            (false, "uuid_generate_v4" | "gen_random_uuid") => self.call("gen_random_uuid", &arguments),
            _ => Err(format!("the function {}.{}", name.database, name.table)),
        }
    }

    /// A call of a built-in function.
    pub(super) fn call(&mut self, name: &str, arguments: &[&Expr]) -> Translation {
        match (name, arguments) {
            (
                "now"
                | "current_timestamp"
                | "transaction_timestamp"
                | "statement_timestamp"
                | "clock_timestamp",
                _,
            ) => self.clock(TypeClass::Instant),
            ("localtimestamp", _) => self.clock(TypeClass::Timestamp),
            ("current_date", _) => self.clock(TypeClass::Date),
            // One made of `random_bytes` would be of version 4, but OceanBase computes that once for all rows of a statement.
            ("gen_random_uuid", []) if self.context != ExpressionContext::Row => {
                Ok(("uuid()".to_owned(), TypeClass::Uuid))
            }
            ("random", []) if self.context != ExpressionContext::Row => {
                Ok(("rand()".to_owned(), TypeClass::Float))
            }
            ("timezone", [zone, time]) => self.at_time_zone(time, zone),
            ("date_part", [field, time]) => {
                let (sql, _) = self.extract(&literal(field).unwrap_or_default(), time)?;
                Ok((sql, TypeClass::Float))
            }
            ("date_trunc", [field, time]) => self.truncate(field, time),
            ("to_char", [time, format]) => self.format_time(time, format),
            ("coalesce", _) => {
                let (list, class) = self.list(arguments)?;
                Ok((format!("coalesce({})", list.join(", ")), class))
            }
            ("nullif", [value, other]) => {
                let (value, (other, class)) = (self.expression(value)?, self.expression(other)?);
                let own = value.1;
                let (value, class) = self.compared(value, class)?;
                Ok((
                    format!("nullif({value}, {other})"),
                    if own.is_text() { class } else { own },
                ))
            }
            ("least" | "greatest", _) => self.extreme(name, arguments),
            ("concat", [_, ..]) => self.concatenation(("''".to_owned(), TypeClass::SessionText), arguments),
            ("concat_ws", [separator, rest @ ..]) if !rest.is_empty() => {
                let separator = self.expression(separator)?;
                self.concatenation(separator, rest)
            }
            _ => {
                let mut operands = Vec::new();
                for argument in arguments {
                    operands.push(self.expression(argument)?);
                }
                let translated = match operands.first() {
                    Some((_, class)) if class.is_text() && !name.starts_with("num_") => {
                        self.of_text(name, arguments, &operands)
                    }
                    _ => self.of_other(name, &operands),
                };
                translated.ok_or_else(|| format!("the function {name} with these arguments"))
            }
        }
    }

    /// LEAST and GREATEST, which ignore NULL only in PostgreSQL.
    fn extreme(&mut self, name: &str, arguments: &[&Expr]) -> Translation {
        let (list, class) = self.list(arguments)?;
        self.require_order(class)?;
        if !(2..=16).contains(&list.len()) {
            return Err(format!("the function {name} with these arguments"));
        }
        let mut terms = Vec::new();
        for (at, sql) in list.iter().enumerate() {
            let others = list.iter().enumerate().filter(|(other, _)| *other != at);
            let others: Vec<&str> = others.map(|(_, sql)| sql.as_str()).collect();
            terms.push(
                self.collated((format!("coalesce({sql}, {})", others.join(", ")), class))
                    .0,
            );
        }
        Ok((format!("{name}({})", terms.join(", ")), class))
    }

    /// `concat` and `concat_ws`, which skip NULL.
    fn concatenation(&mut self, (mut sql, mut class): Operand, arguments: &[&Expr]) -> Translation {
        for argument in arguments {
            let operand = self.expression(argument)?;
            // PostgreSQL's concat functions print booleans as t and f.
            if operand.1 == TypeClass::Boolean {
                return refuse("a boolean in concat");
            }
            let (text, of) = casts::text(operand)?;
            class = self.common(class, of)?;
            sql.push_str(&format!(", {text}"));
        }
        Ok((format!("concat_ws({sql})"), class))
    }

    fn of_text(&mut self, name: &str, arguments: &[&Expr], operands: &[Operand]) -> Option<Operand> {
        let (first, rest) = operands.split_first()?;
        let (text, class) = (first.0.as_str(), first.1);
        let sql = match (name, rest) {
            ("lower" | "upper", []) => {
                self.caveats.insert(Caveat::LetterCase);
                format!("{name}({text})")
            }
            ("length" | "char_length" | "character_length", []) => {
                return Some((format!("char_length({text})"), TypeClass::Integer));
            }
            ("strpos", [(part, _)]) => {
                return Some((
                    format!("locate({part}, {})", self.collated(first.clone()).0),
                    TypeClass::Integer,
                ));
            }
            ("md5", []) => return Some((format!("md5({text})"), TypeClass::SessionText)),
            ("btrim", []) => format!("trim({text})"),
            ("ltrim" | "rtrim" | "reverse", []) => format!("{name}({text})"),
            // PostgreSQL removes any of the characters, the destination their sequence.
            ("btrim" | "ltrim" | "rtrim", [_]) => {
                let character = literal(arguments[1]).filter(|text| text.chars().count() == 1)?;
                let side = match name {
                    "ltrim" => "LEADING",
                    "rtrim" => "TRAILING",
                    _ => "BOTH",
                };
                format!("trim({side} {} FROM {text})", string(&character))
            }
            ("replace", [(from, _), (to, _)]) => format!("replace({text}, {from}, {to})"),
            // Other positions and lengths count differently.
            ("left" | "right", [(length, TypeClass::Integer)]) if is_at_least(arguments[1], 0) => {
                format!("{name}({text}, {length})")
            }
            ("substr" | "substring", [(start, TypeClass::Integer)]) if is_at_least(arguments[1], 1) => {
                format!("substr({text}, {start})")
            }
            ("substr" | "substring", [(start, TypeClass::Integer)]) => {
                format!("substr({text}, greatest({start}, 1))")
            }
            ("substr" | "substring", [(start, TypeClass::Integer), (length, TypeClass::Integer)])
                if is_at_least(arguments[1], 1) =>
            {
                format!("substr({text}, {start}, {length})")
            }
            ("lpad" | "rpad", [(length, TypeClass::Integer), (fill, _)])
                if is_at_least(arguments[1], 1)
                    && literal(arguments[2]).is_some_and(|fill| !fill.is_empty()) =>
            {
                format!("{name}({text}, {length}, {fill})")
            }
            ("split_part", [(separator, _), _])
                if literal(arguments[1]).is_some_and(|text| text.chars().count() == 1)
                    && is_at_least(arguments[2], 1) =>
            {
                // With separators appended, a field that is missing is empty.
                let field = &rest[1].0;
                let padded = format!("concat({text}, repeat({separator}, {field}))");
                format!("substring_index(substring_index({padded}, {separator}, {field}), {separator}, -1)")
            }
            _ => return None,
        };
        Some((sql, class))
    }

    fn of_other(&mut self, name: &str, operands: &[Operand]) -> Option<Operand> {
        Some(match (name, operands) {
            ("abs" | "sign" | "floor" | "ceil" | "ceiling", [(sql, class)]) if class.is_number() => {
                (format!("{name}({sql})"), *class)
            }
            // Floats round to the even neighbour, exact numbers away from zero.
            ("round", [(sql, TypeClass::Float)]) => (format!("round(1e0 * {sql})"), TypeClass::Float),
            ("round", [(sql, TypeClass::Decimal | TypeClass::Sum)]) => {
                (format!("round({sql})"), TypeClass::Decimal)
            }
            (
                "round",
                [
                    (sql, TypeClass::Decimal | TypeClass::Sum),
                    (digits, TypeClass::Integer),
                ],
            ) => (format!("round({sql}, {digits})"), TypeClass::Decimal),
            ("trunc", [(sql, class)]) if class.is_number() => (format!("truncate({sql}, 0)"), *class),
            ("trunc", [(sql, TypeClass::Decimal), (digits, TypeClass::Integer)]) => {
                (format!("truncate({sql}, {digits})"), TypeClass::Decimal)
            }
            ("mod", [(a, class), (b, _)]) if class.is_exact() => (format!("mod({a}, {b})"), *class),
            ("sqrt", [(sql, TypeClass::Float)]) => (format!("sqrt({sql})"), TypeClass::Float),
            ("length" | "octet_length", [(sql, TypeClass::Bytes)]) => {
                (format!("length({sql})"), TypeClass::Integer)
            }
            ("date", [(sql, class)]) if class.has_date() => {
                if *class == TypeClass::Instant {
                    self.caveats.insert(Caveat::TimeZone);
                }
                (format!("date({sql})"), TypeClass::Date)
            }
            ("jsonb_typeof", [(sql, TypeClass::Json)]) => {
                let names = "WHEN 'OBJECT' THEN 'object' WHEN 'ARRAY' THEN 'array' WHEN 'STRING' THEN 'string' WHEN 'BOOLEAN' THEN 'boolean' WHEN 'NULL' THEN 'null'";
                (
                    format!("(CASE json_type({sql}) {names} ELSE if({sql} IS NULL, NULL, 'number') END)"),
                    TypeClass::SessionText,
                )
            }
            ("jsonb_array_length", [(sql, TypeClass::Json)]) => {
                (format!("json_length({sql})"), TypeClass::Integer)
            }
            ("jsonb_build_object", []) => ("'{}'".to_owned(), TypeClass::Json),
            ("jsonb_build_array", []) => ("'[]'".to_owned(), TypeClass::Json),
            ("num_nonnulls" | "num_nulls", [_, ..]) => {
                let test = if name == "num_nulls" {
                    "IS NULL"
                } else {
                    "IS NOT NULL"
                };
                let terms: Vec<String> = operands
                    .iter()
                    .map(|(sql, _)| format!("({sql} {test})"))
                    .collect();
                (format!("({})", terms.join(" + ")), TypeClass::Integer)
            }
            _ => return None,
        })
    }
}
