//! JSON documents whose values keep their SQL types.
//!
//! A JSON column of MySQL or OceanBase can hold DECIMAL, DATE, TIME, DATETIME and binary values. The document's text
//! does not distinguish them from doubles and strings, and a server that parses the text turns them into doubles and
//! strings. In a [`crate::Value::Json`], such a value is therefore prefixed with [`TYPE_MARK`], and its format
//! identifies the type. The mark is white space, so the text remains valid JSON, and no server prints it.

mod canonical;
mod double;
mod long_numbers;
mod sql;
mod syntax;

use std::borrow::Cow;

pub use canonical::canonical;
pub use double::double_text;
pub use long_numbers::{has_long_number, replace_long_numbers};
pub use sql::{JsonParseContext, expression};
use syntax::{JsonNode, JsonNumber, JsonToken, JsonTokens, NodeContent, TypedString};

/// Stands before a value of an SQL type.
pub const TYPE_MARK: char = '\t';

/// The text as the server prints it.
#[inline]
pub fn unmarked(text: &str) -> Cow<'_, str> {
    if text.contains(TYPE_MARK) {
        Cow::Owned(text.replace(TYPE_MARK, ""))
    } else {
        Cow::Borrowed(text)
    }
}

/// The text with a mark at each of these ascending offsets.
pub fn marked(text: &str, offsets: impl IntoIterator<Item = usize>) -> String {
    let mut out = String::with_capacity(text.len() + 8);
    let mut done = 0;
    for offset in offsets {
        if let Some(part) = text.get(done..offset) {
            out.push_str(part);
            out.push(TYPE_MARK);
            done = offset;
        }
    }
    out.push_str(text.get(done..).unwrap_or_default());
    out
}

/// A value of a printed document that may be of an SQL type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonTypeCandidate {
    /// Where the value begins in the text.
    pub offset: usize,
    /// The JSON path at which the server can be asked for its type. `None`: its digits show that it is a DECIMAL.
    pub path: Option<String>,
}

/// The values of a printed document that may be of an SQL type, in the order of the text: numbers with a fraction, and strings that
/// look like times or binary values. Whole numbers of 64 bits count as integers.
pub fn candidates(text: &str) -> Vec<JsonTypeCandidate> {
    let mut found = Vec::new();
    if JsonTokens::new(text).any(|(_, token)| is_decimal(token).is_some())
        && let Some(root) = JsonNode::parse(text)
    {
        collect(&root, &mut String::from("$"), true, &mut found);
    }
    found
}

/// `None`: it is of no SQL type. `Some(false)`: only the server knows.
fn is_decimal(token: JsonToken<'_>) -> Option<bool> {
    match token {
        JsonToken::Number(text) => {
            let number = JsonNumber::parse(text)?;
            let certain = number.is_decimal();
            (certain || number.exponent.is_none() && !number.fraction.is_empty()).then_some(certain)
        }
        JsonToken::String(text) => TypedString::parse(text).map(|_| false),
        _ => None,
    }
}

fn collect(node: &JsonNode<'_>, path: &mut String, reachable: bool, found: &mut Vec<JsonTypeCandidate>) {
    let length = path.len();
    match &node.content {
        NodeContent::Scalar(token) => {
            let path = match is_decimal(*token) {
                Some(true) => None,
                Some(false) if reachable => Some(path.clone()),
                _ => return,
            };
            found.push(JsonTypeCandidate {
                offset: node.span.start,
                path,
            });
        }
        NodeContent::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                path.push_str(&format!("[{index}]"));
                collect(item, path, reachable, found);
                path.truncate(length);
            }
        }
        NodeContent::Object(members) => {
            for (name, value) in members {
                path.push('.');
                path.push_str(name);
                // MySQL 5.7 refuses a path with an empty name.
                collect(value, path, reachable && *name != "\"\"", found);
                path.truncate(length);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_that_may_be_typed_are_found_with_their_paths() {
        let text = r#"{"a": [1, 2.5, 2.50, 1e20], "b\"": {"at": "2024-01-15", "s": "1.5"}, "": 0.5}"#;
        let found = candidates(text);
        let paths: Vec<_> = found.iter().map(|c| c.path.as_deref()).collect();
        assert_eq!(paths, [Some(r#"$."a"[1]"#), None, Some(r#"$."b\""."at""#)]);
        let with = marked(text, found.iter().map(|c| c.offset));
        assert!(with.contains("[1, \t2.5, \t2.50, 1e20]") && with.contains("\t\"2024-01-15\""));
        assert_eq!(unmarked(&with), text);
        assert!(candidates(r#"{"n": 18446744073709551615, "s": "x"}"#).is_empty());
    }

    proptest! {
        #[test]
        fn any_text_is_survived(text in r#"[\[\]{}",:\\\t0-9.eé -]{0,30}"#) {
            let _ = marked(&text, candidates(&text).iter().map(|c| c.offset));
            let _ = expression(&text, JsonParseContext::default(), &str::to_owned);
        }
    }
}
