//! Generates random column types and values.

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

/// One of the choices.
pub(super) fn pick<'c>(random: &mut StdRng, choices: &[&'c str]) -> &'c str {
    choices.choose(random).copied().unwrap_or_default()
}

/// Types of which a type may become another without most values being refused.
pub(super) const FAMILIES: [&[&str]; 6] = [
    &[
        "TINYINT",
        "SMALLINT UNSIGNED",
        "MEDIUMINT",
        "INT",
        "INT(5) UNSIGNED ZEROFILL",
        "BIGINT",
        "BIGINT UNSIGNED",
        "BOOLEAN",
        "DECIMAL(8,2)",
        "DECIMAL(30,10)",
        "DOUBLE",
        "FLOAT",
        "REAL",
    ],
    &[
        "CHAR(8)",
        "VARCHAR(4)",
        "VARCHAR(30)",
        "VARCHAR(300)",
        "TINYTEXT",
        "TEXT",
        "LONGTEXT",
    ],
    &["BINARY(4)", "VARBINARY(20)", "BLOB", "BIT(9)"],
    &["DATE", "DATETIME", "DATETIME(3)", "TIMESTAMP", "TIMESTAMP(6)"],
    &["TIME", "TIME(2)", "YEAR", "JSON"],
    &[
        "ENUM('a','b','c')",
        "ENUM('b','a','é','c')",
        "SET('a','b','c')",
        "ENUM('a','b','c','🍣') CHARACTER SET utf8mb4",
    ],
];

const COLLATIONS: [&str; 7] = [
    "latin1_swedish_ci",
    "utf8_general_ci",
    "utf8mb4_general_ci",
    "utf8mb4_bin",
    "utf8mb4_unicode_ci",
    "utf8mb4_unicode_520_ci",
    "gbk_chinese_ci",
];

/// A collation that every source has.
pub(super) fn collation(random: &mut StdRng) -> &'static str {
    pick(random, &COLLATIONS)
}

/// The name of a type without its length and attributes, in upper case.
pub(super) fn base(ty: &str) -> String {
    let end = ty.find(['(', ' ']).unwrap_or(ty.len());
    ty[..end].to_ascii_uppercase()
}

pub(super) fn is_text(ty: &str) -> bool {
    let base = base(ty);
    base.ends_with("CHAR") || base.ends_with("TEXT")
}

pub(super) fn is_time(ty: &str) -> bool {
    matches!(base(ty).as_str(), "DATETIME" | "TIMESTAMP")
}

/// A type; mostly one of the family of `like`, if that is given.
pub(super) fn any_type(random: &mut StdRng, like: Option<&str>) -> String {
    let related = like.and_then(|like| FAMILIES.iter().find(|f| f.iter().any(|t| base(t) == base(like))));
    let family = match related {
        Some(family) if random.random_bool(0.85) => family,
        _ => &FAMILIES[[0, 0, 0, 1, 1, 1, 2, 3, 3, 4, 5][random.random_range(0..11)]],
    };
    let ty = pick(random, family);
    match is_text(ty) && random.random_bool(0.3) {
        true => format!("{ty} COLLATE {}", collation(random)),
        false => ty.to_owned(),
    }
}

/// A literal for a type. Some are beyond it, for sessions that are not strict.
pub(super) fn value(random: &mut StdRng, ty: &str) -> &'static str {
    let choices: &[&str] = match base(ty).as_str() {
        "DECIMAL" | "DOUBLE" | "FLOAT" | "REAL" => {
            &["0", "1.5", "-2.25", "19.90", "0.1", "123456.789", "2.5", "1e-3"]
        }
        "CHAR" | "VARCHAR" | "TINYTEXT" | "TEXT" | "MEDIUMTEXT" | "LONGTEXT" => &[
            "''",
            "'a'",
            "'A'",
            "'b '",
            "'12'",
            "'é'",
            "'数据'",
            "'🍣'",
            "'it''s'",
            r"'a\\b'",
            "'a longer text'",
            "'€'",
        ],
        "BINARY" | "VARBINARY" | "BLOB" | "TINYBLOB" | "MEDIUMBLOB" | "LONGBLOB" => {
            &["''", "X'00'", "X'FF5C27'", "'ab'"]
        }
        "BIT" => &["b'0'", "b'101'", "b'111111111'"],
        "DATE" => &["'2024-02-29'", "'1999-12-31'", "'1000-01-01'", "'9999-12-31'"],
        "DATETIME" | "TIMESTAMP" => &[
            "'2024-03-02 01:00:00'",
            "'2001-09-09 23:59:59.654321'",
            "'1970-01-02 00:00:01'",
            "'2037-12-31 12:00:00.5'",
            "'2024-03-01 20:00:00'",
        ],
        "TIME" => &["'00:00:00'", "'-838:59:59'", "'12:34:56.789'"],
        "YEAR" => &["1901", "2024", "2155"],
        "JSON" => &[
            "'[]'",
            r#"'{"a": 1, "b": [true, null]}'"#,
            "'[0.1, 116.39722900000001]'",
            "JSON_OBJECT('n', 19.90)",
            r#"'"é"'"#,
        ],
        "ENUM" => &["'a'", "'b'", "'c'"],
        "SET" => &["''", "'a'", "'a,c'"],
        _ => &["0", "1", "2", "7", "-1", "100", "127", "70000"],
    };
    pick(random, choices)
}

/// The type and attributes of a column.
pub(super) fn definition(random: &mut StdRng, like: Option<&str>) -> String {
    let ty = any_type(random, like);
    let null = pick(random, &["", "", " NULL", " NOT NULL"]);
    let default = match random.random_range(0..10) {
        0..3 if is_time(&ty) => {
            let fraction = ty.find('(').map_or("", |at| &ty[at..]);
            let again = match random.random_bool(0.5) {
                true => format!(" ON UPDATE CURRENT_TIMESTAMP{fraction}"),
                false => String::new(),
            };
            format!(" DEFAULT CURRENT_TIMESTAMP{fraction}{again}")
        }
        0..5 => format!(" DEFAULT {}", value(random, &ty)),
        _ => String::new(),
    };
    let comment = pick(random, &["", "", "", "", " COMMENT 'größe'", " COMMENT '数据'"]);
    format!("{ty}{null}{default}{comment}")
}
