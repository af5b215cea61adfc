//! Converts arrays from and to JSON.
//!
//! `{{1,2},{3,NULL}}` is `[[1, 2], [3, null]]`. JSON has no lower bounds, so an array that does not begin at 1 is a JSON string
//! that holds PostgreSQL's text of it.

use serde_json::Value as Json;

use super::ArrayElementKind;

/// Appends the JSON of an array's text.
pub(super) fn to_json(mut text: &[u8], element: ArrayElementKind, out: &mut Vec<u8>) -> Option<()> {
    if text.starts_with(b"[") {
        return string(text, out);
    }
    while let Some((&first, rest)) = text.split_first() {
        text = match first {
            b'{' => {
                out.push(b'[');
                rest
            }
            b'}' => {
                out.push(b']');
                rest
            }
            b',' => {
                out.extend_from_slice(b", ");
                rest
            }
            b'"' => {
                let (item, rest) = quoted(rest)?;
                string(&item, out)?;
                rest
            }
            _ => {
                let (item, rest) = text.split_at(text.iter().position(|b| matches!(b, b',' | b'}'))?);
                match (item, element) {
                    (b"NULL", _) => out.extend_from_slice(b"null"),
                    (b"t", ArrayElementKind::Boolean) => out.extend_from_slice(b"true"),
                    (b"f", ArrayElementKind::Boolean) => out.extend_from_slice(b"false"),
                    (_, ArrayElementKind::Integer) => out.extend_from_slice(item),
                    _ => string(item, out)?,
                }
                rest
            }
        };
    }
    Some(())
}

/// An element up to its closing quote, and what follows.
fn quoted(mut text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut item = Vec::new();
    loop {
        match text {
            [b'"', rest @ ..] => return Some((item, rest)),
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => {
                item.push(*byte);
                text = rest;
            }
            [] => return None,
        }
    }
}

fn string(text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    serde_json::to_writer(out, std::str::from_utf8(text).ok()?).ok()
}

/// The text of the array that a document stands for.
pub(super) fn from_json(document: &str) -> Option<String> {
    match serde_json::from_str(document).ok()? {
        Json::String(with_bounds) => Some(with_bounds),
        list @ Json::Array(_) => Some(item(&list)),
        _ => None,
    }
}

fn item(value: &Json) -> String {
    let quote = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    match value {
        Json::Null => "NULL".to_owned(),
        Json::Bool(_) | Json::Number(_) => value.to_string(),
        Json::String(text) => quote(text),
        Json::Object(_) => quote(&value.to_string()),
        Json::Array(items) => format!("{{{}}}", items.iter().map(item).collect::<Vec<_>>().join(",")),
    }
}
