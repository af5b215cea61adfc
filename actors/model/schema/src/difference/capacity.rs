//! Decides whether a column type holds all values of another.

use oms_core::ColumnType;

/// Bytes that a TEXT or BLOB of this tier holds.
fn tier_bytes(tier: u8) -> u64 {
    1u64.checked_shl(u32::from(tier) * 8).unwrap_or(u64::MAX) - 1
}

/// Most bytes of a character.
pub(crate) fn character_bytes(charset: &str) -> u64 {
    match charset {
        "utf8mb4" | "utf16" | "utf16le" | "utf32" | "gb18030" | "gb18030_2022" => 4,
        "utf8" | "utf8mb3" | "ujis" | "eucjpms" => 3,
        "gbk" | "gb2312" | "big5" | "sjis" | "cp932" | "euckr" | "ucs2" | "hkscs" | "hkscs31" => 2,
        _ => 1,
    }
}

/// Fewest bytes of a character.
fn least_character_bytes(charset: &str) -> u64 {
    match charset {
        "utf32" => 4,
        "utf16" | "utf16le" | "ucs2" => 2,
        _ => 1,
    }
}

fn holds_charset(from: &str, to: &str) -> bool {
    let unify = |c: &str| {
        if c == "utf8" {
            "utf8mb3".to_owned()
        } else {
            c.to_owned()
        }
    };
    let (from, to) = (unify(from), unify(to));
    let all_of_unicode = matches!(to.as_str(), "utf8mb4" | "utf16" | "utf16le" | "utf32" | "gb18030");
    let basic_plane_only = !matches!(
        from.as_str(),
        "utf8mb4"
            | "utf16"
            | "utf16le"
            | "utf32"
            | "gb18030"
            | "gb18030_2022"
            | "big5"
            | "hkscs"
            | "hkscs31"
            | "binary"
    );
    from == to
        || from != "binary" && all_of_unicode
        || from == "ascii" && to != "swe7"
        || basic_plane_only && matches!(to.as_str(), "utf8mb3" | "ucs2")
}

/// Characters of a type and its character set; `None` for no character type.
fn characters(ty: &ColumnType) -> Option<(u64, &str)> {
    match ty {
        ColumnType::Char { length, charset, .. } | ColumnType::VarChar { length, charset, .. } => {
            Some((u64::from(*length), charset))
        }
        ColumnType::Text { tier, charset, .. } => {
            Some((tier_bytes(*tier) / least_character_bytes(charset), charset))
        }
        ColumnType::Json => Some((tier_bytes(4), "utf8mb4")),
        ColumnType::Uuid => Some((36, "ascii")),
        ColumnType::Inet4 => Some((15, "ascii")),
        ColumnType::Inet6 => Some((39, "ascii")),
        _ => None,
    }
}

/// Whether `to` holds every value of `from`.
pub fn holds(from: &ColumnType, to: &ColumnType) -> bool {
    use ColumnType::*;
    match (from, to) {
        (
            Integer {
                bytes: a,
                unsigned: u,
            },
            Integer {
                bytes: b,
                unsigned: v,
            },
        ) => match (u, v) {
            (false, true) => false,
            (true, false) => b > a,
            _ => b >= a,
        },
        (
            Integer { bytes, unsigned },
            Decimal {
                precision,
                scale,
                unsigned: v,
            },
        ) => {
            let digits = match bytes {
                1 => 3,
                2 => 5,
                3 => {
                    if *unsigned {
                        8
                    } else {
                        7
                    }
                }
                4 => 10,
                _ => {
                    if *unsigned {
                        20
                    } else {
                        19
                    }
                }
            };
            precision.saturating_sub(*scale) >= digits && (*unsigned || !v)
        }
        (
            Decimal {
                precision: p,
                scale: s,
                unsigned: u,
            },
            Decimal {
                precision: q,
                scale: t,
                unsigned: v,
            },
        ) => t >= s && q.saturating_sub(*t) >= p.saturating_sub(*s) && (*u || !v),
        (Float, Float | Double) | (Double, Double) | (Year, Year) | (Date, Date) | (Json, Json) => true,
        (Uuid, Uuid) | (Inet4, Inet4) | (Inet6, Inet6) => true,
        (Bit { bits: a }, Bit { bits: b }) => b >= a,
        (Time { fraction: a }, Time { fraction: b })
        | (DateTime { fraction: a }, DateTime { fraction: b })
        | (Timestamp { fraction: a }, Timestamp { fraction: b }) => b >= a,
        (Binary { length: a }, Binary { length: b }) => a == b,
        (Binary { length: a } | VarBinary { length: a }, VarBinary { length: b }) => b >= a,
        (Binary { length: a } | VarBinary { length: a }, Blob { tier }) => u64::from(*a) <= tier_bytes(*tier),
        (Blob { tier: a }, Blob { tier: b }) => b >= a,
        (Blob { tier }, VarBinary { length }) => tier_bytes(*tier) <= u64::from(*length),
        (Enum { members: a, .. }, Enum { members: b, .. })
        | (Set { members: a, .. }, Set { members: b, .. }) => b.starts_with(a),
        (Geometry { kind: a }, Geometry { kind: b }) => {
            let lower = |kind: &str| {
                kind.to_ascii_lowercase()
                    .replace("geometrycollection", "geomcollection")
            };
            lower(b) == "geometry" || lower(a) == lower(b)
        }
        // Trailing spaces of a VARCHAR or TEXT are cut off by a CHAR.
        (VarChar { .. } | Text { .. }, Char { .. }) => false,
        (_, Char { .. } | VarChar { .. } | Text { .. }) => {
            let (Some((length, charset)), Some((room, other))) = (characters(from), characters(to)) else {
                return false;
            };
            if !holds_charset(charset, other) {
                return false;
            }
            match to {
                Text { tier, .. } => {
                    let same_bytes = character_bytes(charset) >= character_bytes(other)
                        || charset.starts_with("utf8") && other.starts_with("utf8");
                    let needed = match from {
                        Text { tier: source, .. } if same_bytes || charset == "ascii" => tier_bytes(*source),
                        Json => tier_bytes(4),
                        _ => length.saturating_mul(character_bytes(other)),
                    };
                    // No type is larger than the largest.
                    needed <= tier_bytes(*tier) || *tier == 4
                }
                _ => length <= room,
            }
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn varchar(length: u32, charset: &str) -> ColumnType {
        ColumnType::VarChar {
            length,
            charset: charset.into(),
            collation: format!("{charset}_bin"),
        }
    }
    fn text(tier: u8, charset: &str) -> ColumnType {
        ColumnType::Text {
            tier,
            charset: charset.into(),
            collation: format!("{charset}_bin"),
        }
    }
    fn int(bytes: u8, unsigned: bool) -> ColumnType {
        ColumnType::Integer { bytes, unsigned }
    }
    fn decimal(precision: u8, scale: u8) -> ColumnType {
        ColumnType::Decimal {
            precision,
            scale,
            unsigned: false,
        }
    }

    #[test]
    fn what_holds_what() {
        let members = |m: &[&str]| ColumnType::Enum {
            members: m.iter().map(|s| (*s).to_owned()).collect(),
            charset: "utf8mb4".into(),
            collation: "utf8mb4_bin".into(),
        };
        for (from, to, expected) in [
            (int(4, false), int(8, false), true),
            (int(4, true), int(4, false), false),
            (int(4, true), int(8, false), true),
            (int(4, false), int(8, true), false),
            (int(8, true), decimal(20, 0), true),
            (int(8, true), decimal(20, 1), false),
            (decimal(10, 2), decimal(12, 4), true),
            (decimal(10, 2), decimal(11, 4), false),
            (ColumnType::Float, ColumnType::Double, true),
            (ColumnType::Double, ColumnType::Float, false),
            (varchar(10, "latin1"), varchar(10, "utf8mb4"), true),
            (varchar(10, "utf8mb4"), varchar(10, "latin1"), false),
            (varchar(10, "utf8mb4"), varchar(10, "utf8mb3"), false),
            (varchar(10, "utf8mb4"), varchar(9, "utf8mb4"), false),
            (varchar(63, "latin1"), text(1, "utf8mb4"), true),
            (varchar(64, "latin1"), text(1, "utf8mb4"), false),
            (text(2, "latin1"), text(2, "latin1"), true),
            (text(2, "latin1"), text(2, "utf8mb4"), false),
            (text(2, "utf8mb3"), text(2, "utf8mb4"), true),
            (text(2, "latin1"), text(3, "utf8mb4"), true),
            (
                varchar(36, "utf8mb4"),
                ColumnType::Char {
                    length: 36,
                    charset: "utf8mb4".into(),
                    collation: "x".into(),
                },
                false,
            ),
            (ColumnType::Uuid, varchar(36, "utf8mb4"), true),
            (ColumnType::Json, text(4, "utf8mb4"), true),
            (text(4, "utf8mb4"), ColumnType::Json, false),
            (
                ColumnType::Binary { length: 4 },
                ColumnType::Binary { length: 5 },
                false,
            ),
            (
                ColumnType::VarBinary { length: 4 },
                ColumnType::Blob { tier: 1 },
                true,
            ),
            (
                ColumnType::DateTime { fraction: 6 },
                ColumnType::DateTime { fraction: 3 },
                false,
            ),
            (
                ColumnType::Timestamp { fraction: 0 },
                ColumnType::DateTime { fraction: 0 },
                false,
            ),
            (members(&["a", "b"]), members(&["a", "b", "c"]), true),
            (members(&["a", "b"]), members(&["b", "a"]), false),
        ] {
            assert_eq!(holds(&from, &to), expected, "{from:?} into {to:?}");
        }
    }
}
