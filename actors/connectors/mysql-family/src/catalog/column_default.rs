//! Reads a column's default from `information_schema.columns`.

use oms_core::{ColumnDefault, ColumnType};
use oms_sql::{EscapeMode, unquote};

use crate::connection::Flavor;

/// Parses `column_default`. `extra` is the column of that name, in upper case.
pub(super) fn parse_default(
    text: &str,
    ty: &ColumnType,
    extra: &str,
    flavor: Flavor,
) -> Option<ColumnDefault> {
    let is_instant = matches!(ty, ColumnType::DateTime { .. } | ColumnType::Timestamp { .. });
    let function = text.trim_end_matches(|c: char| c.is_ascii_digit() || matches!(c, '(' | ')'));
    if is_instant && function.eq_ignore_ascii_case("current_timestamp") {
        return Some(ColumnDefault::Now);
    }
    if extra.contains("DEFAULT_GENERATED") {
        return None;
    }
    // MariaDB prints SQL, in which anything without quotes is a number, NULL or an expression.
    let is_sql = flavor == Flavor::MariaDb;
    let is_bytes = matches!(
        ty,
        ColumnType::Bit { .. } | ColumnType::Binary { .. } | ColumnType::VarBinary { .. }
    );
    if let Some(bytes) = ColumnDefault::from_bit_literal(text).filter(|_| is_sql || is_bytes) {
        return Some(bytes);
    }
    if !is_sql || text.parse::<f64>().is_ok() {
        return Some(ColumnDefault::Literal(text.to_owned()));
    }
    let (literal, length) = unquote(text, EscapeMode::Always)?;
    (text.starts_with('\'') && length == text.len()).then_some(ColumnDefault::Literal(literal))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_server_has_its_spelling() {
        let literal = |text: &str| Some(ColumnDefault::Literal(text.to_owned()));
        let (any, instant) = (ColumnType::Json, ColumnType::Timestamp { fraction: 3 });
        let (mysql, mariadb) = (Flavor::Mysql, Flavor::MariaDb);
        for (text, ty, extra, flavor, expected) in [
            ("NULL", &any, "", mysql, literal("NULL")),
            ("0x61", &any, "", mysql, literal("0x61")),
            ("(1 + 1)", &any, "DEFAULT_GENERATED", mysql, None),
            (
                "CURRENT_TIMESTAMP(3)",
                &instant,
                "DEFAULT_GENERATED",
                mysql,
                Some(ColumnDefault::Now),
            ),
            (
                "b'101'",
                &ColumnType::Bit { bits: 4 },
                "",
                mysql,
                Some(ColumnDefault::Bytes(vec![5])),
            ),
            ("NULL", &any, "", mariadb, None),
            ("-1.50", &any, "", mariadb, literal("-1.50")),
            (r"'it''s\\\n'", &any, "", mariadb, literal("it's\\\n")),
            ("'a' = 'b'", &any, "", mariadb, None),
            (
                "current_timestamp()",
                &instant,
                "",
                mariadb,
                Some(ColumnDefault::Now),
            ),
        ] {
            assert_eq!(parse_default(text, ty, extra, flavor), expected, "{text}");
        }
    }
}
