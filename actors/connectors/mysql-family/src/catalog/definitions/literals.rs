//! Locates the literals in the output of `SHOW CREATE TABLE`, so that they can be replaced.

use std::ops::Range;

/// The role of a literal in its column definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LiteralRole {
    /// A member of an ENUM or SET, numbered from 0.
    Member { column: String, set: bool, at: usize },
    /// The default of a column of characters, or of bytes.
    Default { column: String, bytes: bool },
    /// Anything else: a comment, a part of an expression.
    Other,
}

/// A quoted string or hexadecimal literal in DDL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DdlLiteral {
    pub(super) span: Range<usize>,
    pub(super) role: LiteralRole,
    /// The literal's value; `None`: it is hexadecimal.
    pub(super) value: Option<Vec<u8>>,
}

/// Decodes what stands between the quote at `start` and its partner, and gives the place after that.
fn quoted(text: &[u8], start: usize, quote: u8) -> (Vec<u8>, usize) {
    let (mut value, mut at) = (Vec::new(), start + 1);
    while let Some(&byte) = text.get(at) {
        let next = text.get(at + 1).copied();
        if byte == quote && next != Some(quote) {
            break;
        }
        let escaped = byte == quote || (byte == b'\\' && quote == b'\'');
        value.push(match next.filter(|_| escaped) {
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b'0') => 0,
            Some(b'Z') => 0x1a,
            Some(other) => other,
            None => byte,
        });
        at += 1 + usize::from(escaped);
    }
    (value, (at + 1).min(text.len()))
}

/// The column whose definition is being read.
struct Column {
    name: String,
    /// The first word after the name.
    ty: Option<String>,
    /// Members so far; `None` when their list has ended.
    members: Option<usize>,
}

impl Column {
    fn role(&mut self, depth: usize, after_default: bool) -> LiteralRole {
        let column = self.name.clone();
        match (self.ty.as_deref().unwrap_or_default(), depth, &mut self.members) {
            (ty @ ("enum" | "set"), 2, Some(count)) => {
                *count += 1;
                LiteralRole::Member {
                    column,
                    set: ty == "set",
                    at: *count - 1,
                }
            }
            (ty @ ("char" | "varchar" | "enum" | "set" | "binary" | "varbinary"), 1, _) if after_default => {
                LiteralRole::Default {
                    column,
                    bytes: ty.ends_with("binary"),
                }
            }
            _ => LiteralRole::Other,
        }
    }
}

/// All literals, in order. The text need not be UTF-8.
pub(super) fn find(text: &[u8]) -> Vec<DdlLiteral> {
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    let mut found = Vec::new();
    let mut column: Option<Column> = None;
    let (mut at, mut depth) = (0, 0usize);
    let (mut begins_element, mut after_default) = (false, false);
    while let Some(&byte) = text.get(at) {
        let start = at;
        at += 1;
        if byte.is_ascii_whitespace() {
            continue;
        }
        let (first, default) = (
            std::mem::take(&mut begins_element),
            std::mem::take(&mut after_default),
        );
        let mut literal = None;
        match byte {
            b'(' => {
                depth += 1;
                begins_element = depth == 1;
            }
            b')' => {
                depth = depth.saturating_sub(1);
                if let Some(column) = &mut column {
                    column.members = None;
                }
            }
            b',' if depth == 1 => (column, begins_element) = (None, true),
            b'`' => {
                let name;
                (name, at) = quoted(text, start, byte);
                if first {
                    column = Some(Column {
                        name: String::from_utf8_lossy(&name).into_owned(),
                        ty: None,
                        members: Some(0),
                    });
                }
            }
            b'\'' => {
                let value;
                (value, at) = quoted(text, start, byte);
                literal = Some(Some(value));
            }
            b'x' if text.get(at) == Some(&b'\'') => {
                at = quoted(text, at, b'\'').1;
                literal = Some(None);
            }
            _ if is_word(&byte) => {
                at += text.iter().skip(at).take_while(|b| is_word(b)).count();
                let word = text.get(start..at).unwrap_or_default();
                after_default = word == b"DEFAULT";
                if word.starts_with(b"0x") {
                    literal = Some(None);
                } else if let Some(column) = &mut column {
                    column
                        .ty
                        .get_or_insert_with(|| String::from_utf8_lossy(word).into_owned());
                }
            }
            _ => {}
        }
        if depth == 0 {
            column = None;
        }
        if let Some(value) = literal {
            found.push(DdlLiteral {
                span: start..at,
                role: column
                    .as_mut()
                    .map_or(LiteralRole::Other, |c| c.role(depth, default)),
                value,
            });
        }
    }
    found
}

/// A text as servers print it.
pub(super) fn of_text(text: &str) -> String {
    let escaped = text
        .replace('\\', "\\\\")
        .replace('\'', "''")
        .replace('\0', "\\0")
        .replace('\n', "\\n")
        .replace('\r', "\\r");
    format!("'{escaped}'")
}

/// Bytes in a form that no character set changes.
pub(super) fn of_bytes(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if text.is_ascii() => of_text(text),
        _ => bytes
            .iter()
            .fold(" 0x".to_owned(), |digits, byte| format!("{digits}{byte:02X}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_and_defaults_are_told_from_other_literals() {
        let text =
            b"CREATE TABLE `t('` (\n  `e``` enum('it''s','?') DEFAULT 0xF09F918E COMMENT 'DEFAULT',\n  \
            `b` varbinary(4) DEFAULT '\xff\\0',\n  `g` char(3) DEFAULT (concat('?','a')),\n  \
            KEY `k` (`b`) COMMENT '?'\n) DEFAULT CHARSET=binary COMMENT='?'";
        let found: Vec<_> = find(text).into_iter().map(|l| (l.role, l.value)).collect();
        let member = |at| LiteralRole::Member {
            column: "e`".into(),
            set: false,
            at,
        };
        let default = |column: &str, bytes| LiteralRole::Default {
            column: column.into(),
            bytes,
        };
        assert_eq!(
            found[..5],
            [
                (member(0), Some(b"it's".to_vec())),
                (member(1), Some(b"?".to_vec())),
                (default("e`", false), None),
                (LiteralRole::Other, Some(b"DEFAULT".to_vec())),
                (default("b", true), Some(vec![0xff, 0])),
            ]
        );
        assert_eq!(found.len(), 9);
        assert!(found[5..].iter().all(|(role, _)| *role == LiteralRole::Other));
    }
}
