//! Declared column attributes, such as defaults, that only message schemas need.

use serde::{Deserialize, Serialize};

use crate::PostgresColumn;

/// The parts of a column's definition that do not affect how its values are read, written or compared.
///
/// All declarations are equal under `==`, so that a changed default does not count as a changed table.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnDeclaration {
    /// The default, unless it is NULL or an expression.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default: Option<ColumnDefault>,
    /// Whether a FLOAT has a scale, as in `FLOAT(7,2)`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub scaled_float: bool,
    /// Whether the column is in a primary key that is checked only after a statement or transaction.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub in_deferrable_key: bool,
    /// PostgreSQL's own type and default, in a project whose messages show them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub postgres: Option<Box<PostgresColumn>>,
}

impl ColumnDeclaration {
    /// Whether the declaration states nothing.
    pub fn is_empty(&self) -> bool {
        self.default.is_none() && !self.scaled_float && !self.in_deferrable_key && self.postgres.is_none()
    }
}

impl PartialEq for ColumnDeclaration {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ColumnDeclaration {}

/// A column's default.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ColumnDefault {
    /// A string or a number, without quotes and escapes.
    Literal(String),
    /// The bytes of a bit or hexadecimal literal, the highest first.
    Bytes(Vec<u8>),
    /// CURRENT_TIMESTAMP.
    Now,
}

impl ColumnDefault {
    /// Parses `b'…'`, `0b…`, `x'…'` or `0x…`.
    pub fn from_bit_literal(literal: &str) -> Option<Self> {
        let literal = literal.to_ascii_lowercase();
        let digits = |letter: char| {
            let quoted = || {
                literal
                    .strip_prefix(letter)?
                    .strip_prefix('\'')?
                    .strip_suffix('\'')
            };
            quoted().or_else(|| literal.strip_prefix('0')?.strip_prefix(letter))
        };
        let (digits, radix, per_byte) = match digits('b') {
            Some(digits) => (digits, 2, 8),
            None => (digits('x')?, 16, 2),
        };
        let byte = |chunk: &[u8]| u8::from_str_radix(std::str::from_utf8(chunk).ok()?, radix).ok();
        let bytes = digits.as_bytes().rchunks(per_byte).rev().map(byte);
        bytes.collect::<Option<_>>().map(Self::Bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::ColumnDefault;

    #[test]
    fn bit_literals_are_bytes() {
        for literal in ["b'100000010'", "0b100000010", "X'0102'", "0x102"] {
            let expected = Some(ColumnDefault::Bytes(vec![1, 2]));
            assert_eq!(ColumnDefault::from_bit_literal(literal), expected, "{literal}");
        }
        for other in ["b'2'", "0xä", "box", "0"] {
            assert_eq!(ColumnDefault::from_bit_literal(other), None, "{other}");
        }
    }
}
