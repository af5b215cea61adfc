//! Canonicalizes JSON documents, so that equal documents have equal bytes.
//!
//! Servers print one document in several ways: spaces, order of members, `2.50` or `2.5`, escapes.
//! Members are sorted and of a repeated one the last counts (as MySQL 8 stores it); numbers are
//! compared as exact decimals, not as floats, because JSON columns may hold DECIMALs.

use std::{collections::BTreeMap, io::Write as _};

use super::syntax::{JsonNode, JsonNumber, JsonToken, NodeContent};

/// The canonical form; `None` when the text is no JSON document. With `scales`, `2.50` is not `2.5`: a JSON column prints such
/// zeros only of a DECIMAL, and an application reads them.
pub fn canonical(text: &str, scales: bool) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    put_value(&mut out, text, &JsonNode::parse(text)?, scales)?;
    Some(out)
}

fn put_value(out: &mut Vec<u8>, text: &str, node: &JsonNode<'_>, scales: bool) -> Option<()> {
    match &node.content {
        NodeContent::Scalar(JsonToken::String(quoted)) => put_string(out, &unquoted(quoted)?),
        NodeContent::Scalar(JsonToken::Number(number)) => {
            put_number(out, &JsonNumber::parse(number)?, scales)?
        }
        NodeContent::Scalar(_) => out.push(match text.get(node.span.clone())? {
            "true" => b't',
            "false" => b'f',
            "null" => b'n',
            _ => return None,
        }),
        NodeContent::Array(items) => {
            out.push(b'[');
            for item in items {
                put_value(out, text, item, scales)?;
            }
            out.push(b']');
        }
        NodeContent::Object(members) => {
            let mut sorted = BTreeMap::new();
            for (name, value) in members {
                sorted.insert(unquoted(name)?, value);
            }
            out.push(b'{');
            for (name, value) in sorted {
                put_string(out, &name);
                put_value(out, text, value, scales)?;
            }
            out.push(b'}');
        }
    }
    Some(())
}

fn unquoted(quoted: &str) -> Option<String> {
    serde_json::from_str(quoted).ok()
}

/// `0.<digits> * 10^exponent` without leading or trailing zeros.
fn put_number(out: &mut Vec<u8>, number: &JsonNumber<'_>, scales: bool) -> Option<()> {
    let digits: String = number.digits().map(char::from).collect();
    out.push(b'#');
    if !digits.is_empty() {
        let exponent =
            i64::from(number.exponent.unwrap_or(0)) + digits.len() as i64 - number.fraction.len() as i64;
        let sign = if number.text.starts_with('-') { '-' } else { '+' };
        write!(out, "{sign}{}e{exponent}", digits.trim_end_matches('0')).ok()?;
    }
    // Servers differ in whether a whole double is `1.0` or `1`.
    if scales && number.fraction.len() > 1 && number.fraction.ends_with('0') {
        write!(out, "s{}", number.fraction.len()).ok()?;
    }
    out.push(b';');
    Some(())
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    out.extend_from_slice(&(text.len() as u64).to_le_bytes());
    out.extend_from_slice(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    fn canonical(text: &str) -> Option<Vec<u8>> {
        super::canonical(text, false)
    }

    #[test]
    fn the_scale_of_a_decimal_counts_between_json_columns() {
        let form = |text| super::canonical(text, true).unwrap();
        assert_ne!(form("[19.90]"), form("[19.9]"));
        assert_ne!(form("19.90"), form("19.900"));
        assert_eq!(form("[\t19.90, 1.0]"), form("[19.90, 1]"));
    }

    fn same(a: &str, b: &str) -> bool {
        let (a, b) = (canonical(a), canonical(b));
        a.is_some() && a == b
    }

    #[test]
    fn prints_of_one_document_are_equal() {
        assert!(same(
            r#"{"b": 1, "a": [true, null]}"#,
            "{ \"a\":[true,null],\n\"b\":1.0 }"
        ));
        assert!(same("2.50", "25e-1"));
        assert!(same("0", "-0.0e5"));
        assert!(same(r#""\u00e9\ud83d\udca9\/""#, "\"é💩/\""));
        assert!(same(r#"{"a":1,"a":2}"#, r#"{"a":2}"#));
        assert!(same("100", "1E2"));
    }

    #[test]
    fn different_documents_differ() {
        for (a, b) in [
            ("1", "-1"),
            ("1", "\"1\""),
            ("[1,2]", "[2,1]"),
            ("[[]]", "[]"),
            ("null", "\"null\""),
            ("1.00000000000000000001", "1"),
            ("9007199254740993", "9007199254740992"),
            ("{\"a\":{}}", "{\"a\":[]}"),
            ("[12,3]", "[1,23]"),
            ("10", "1"),
        ] {
            assert!(canonical(a).is_some() && canonical(b).is_some());
            assert!(!same(a, b), "{a} {b}");
        }
    }

    #[test]
    fn what_is_no_json_has_no_form() {
        for text in [
            "",
            "{",
            "[1,]",
            "tru",
            "1 2",
            "\"\\x\"",
            "01x",
            "\"\\ud800\"",
            "1.",
            "-",
            "{1:2}",
            "\"a\nb\"",
        ] {
            assert_eq!(canonical(text), None, "{text}");
        }
        assert_eq!(canonical(&"[".repeat(100_000)), None);
    }

    proptest! {
        #[test]
        fn any_text_is_survived(text in ".{0,60}") {
            let _ = canonical(&text);
        }

        #[test]
        fn integers_compare_exactly(a in any::<i64>(), b in any::<i64>()) {
            prop_assert_eq!(same(&a.to_string(), &format!("{b}.0")), a == b);
        }
    }
}
