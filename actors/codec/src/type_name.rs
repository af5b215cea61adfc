//! Type names and JDBC type codes of columns, as messages report them.

use oms_core::ColumnType;

/// The names and the JDBC code of a column's type in messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TypeName {
    /// OMS's name, upper case.
    pub(crate) name: &'static str,
    /// The number in `java.sql.Types`.
    pub(crate) jdbc: i32,
    /// The Debezium family's type in OMS's schema block.
    pub(crate) debezium: &'static str,
    /// The type of the very same values for Kafka Connect.
    pub(crate) connect: &'static str,
}

/// The names of a type.
pub(crate) fn type_name(ty: &ColumnType) -> TypeName {
    let named = |name, jdbc, debezium, connect| TypeName {
        name,
        jdbc,
        debezium,
        connect,
    };
    let same = |name, jdbc, debezium| named(name, jdbc, debezium, debezium);
    match ty {
        ColumnType::Integer { bytes: 1, .. } => same("TINYINT", -6, "int16"),
        ColumnType::Integer { bytes: 2, unsigned } => {
            named("SMALLINT", 5, "int16", if *unsigned { "int32" } else { "int16" })
        }
        ColumnType::Integer {
            bytes: 8,
            unsigned: false,
        } => same("INT64", -5, "int64"),
        ColumnType::Integer {
            bytes: 8,
            unsigned: true,
        } => same("BIGINT", -5, "string"),
        ColumnType::Integer { bytes, unsigned } => {
            let wide = *bytes == 4 && *unsigned;
            named("INT", 4, "int32", if wide { "int64" } else { "int32" })
        }
        ColumnType::Year => same("INT", 4, "int32"),
        ColumnType::Float => same("FLOAT", 6, "float64"),
        ColumnType::Double => same("DOUBLE", 8, "float64"),
        ColumnType::Decimal { .. } => same("DECIMAL", 3, "string"),
        ColumnType::Bit { .. }
        | ColumnType::Binary { .. }
        | ColumnType::VarBinary { .. }
        | ColumnType::Blob { .. }
        | ColumnType::Geometry { .. } => named("BLOB", 2004, "bytes", "string"),
        ColumnType::Date => same("DATE", 91, "int32"),
        ColumnType::Time { .. } => same("TIME", 92, "int64"),
        ColumnType::DateTime { .. } => same("DATETIME", 93, "int64"),
        ColumnType::Timestamp { .. } => same("TIMESTAMP", 93, "string"),
        ColumnType::Char { .. }
        | ColumnType::VarChar { .. }
        | ColumnType::Text { .. }
        | ColumnType::Enum { .. }
        | ColumnType::Set { .. }
        | ColumnType::Json
        | ColumnType::Uuid
        | ColumnType::Inet4
        | ColumnType::Inet6 => same("VARCHAR", 12, "string"),
    }
}

/// The type as it stands in a definition.
pub(crate) fn sql_type(ty: &ColumnType) -> String {
    let fine = |name: &str, fraction: u8| {
        if fraction == 0 {
            name.to_owned()
        } else {
            format!("{name}({fraction})")
        }
    };
    let members = |name: &str, members: &[String]| {
        let quoted: Vec<_> = members
            .iter()
            .map(|m| format!("'{}'", m.replace('\'', "''")))
            .collect();
        format!("{name}({})", quoted.join(","))
    };
    let tier = |tier: u8, what: &str| {
        let size = match tier {
            1 => "tiny",
            3 => "medium",
            4 => "long",
            _ => "",
        };
        format!("{size}{what}")
    };
    match ty {
        ColumnType::Integer { bytes, unsigned } => {
            let name = match bytes {
                1 => "tinyint",
                2 => "smallint",
                3 => "mediumint",
                8 => "bigint",
                _ => "int",
            };
            format!("{name}{}", if *unsigned { " unsigned" } else { "" })
        }
        ColumnType::Decimal {
            precision,
            scale,
            unsigned,
        } => {
            let unsigned = if *unsigned { " unsigned" } else { "" };
            format!("decimal({precision},{scale}){unsigned}")
        }
        ColumnType::Float => "float".to_owned(),
        ColumnType::Double => "double".to_owned(),
        ColumnType::Bit { bits } => format!("bit({bits})"),
        ColumnType::Year => "year".to_owned(),
        ColumnType::Date => "date".to_owned(),
        ColumnType::Time { fraction } => fine("time", *fraction),
        ColumnType::DateTime { fraction } => fine("datetime", *fraction),
        ColumnType::Timestamp { fraction } => fine("timestamp", *fraction),
        ColumnType::Char { length, .. } => format!("char({length})"),
        ColumnType::VarChar { length, .. } => format!("varchar({length})"),
        ColumnType::Text { tier: t, .. } => tier(*t, "text"),
        ColumnType::Binary { length } => format!("binary({length})"),
        ColumnType::VarBinary { length } => format!("varbinary({length})"),
        ColumnType::Blob { tier: t } => tier(*t, "blob"),
        ColumnType::Enum { members: m, .. } => members("enum", m),
        ColumnType::Set { members: m, .. } => members("set", m),
        ColumnType::Json => "json".to_owned(),
        ColumnType::Geometry { kind } => kind.to_ascii_lowercase(),
        ColumnType::Uuid => "uuid".to_owned(),
        ColumnType::Inet4 => "inet4".to_owned(),
        ColumnType::Inet6 => "inet6".to_owned(),
    }
}
