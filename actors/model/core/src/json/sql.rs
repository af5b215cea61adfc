//! Builds an SQL expression for a JSON document whose text the server would not parse back exactly.

use super::{
    TYPE_MARK,
    syntax::{DOUBLE_DIGITS, JsonNode, JsonNumber, JsonToken, JsonTokens, NodeContent, TypedString},
};

/// The largest power of ten that is a double exactly.
const EXACT_POWER: u64 = 22;
/// Most digits of a DECIMAL, and most after its point.
pub(super) const DECIMAL_DIGITS: (usize, usize) = (65, 30);

/// Properties of a JSON text and of the server that will parse it.
#[derive(Clone, Copy, Debug, Default)]
pub struct JsonParseContext {
    /// The text is that of a text column: a tab in it is no [`TYPE_MARK`].
    pub plain_text: bool,
    /// The server parses every double exactly. MySQL 5.7 and OceanBase multiply the digits by a power of ten, which is exact only
    /// where both are; the same servers read a literal of SQL exactly.
    pub exact_doubles: bool,
}

/// An expression of type JSON whose value is the document with all its digits and types. `None`: the text itself is exact, which
/// takes one pass and no allocation to see, or it is no JSON. `quote` makes a string literal.
pub fn expression(text: &str, parsing: JsonParseContext, quote: &dyn Fn(&str) -> String) -> Option<String> {
    let writer = ExpressionWriter { text, parsing, quote };
    if !JsonTokens::new(text).any(|(at, token)| writer.scalar(at, token).is_some()) {
        return None;
    }
    let root = JsonNode::parse(text)?;
    let sql = writer.node(&root)?;
    Some(match root.content {
        NodeContent::Scalar(_) => format!("CAST({sql} AS JSON)"),
        _ => sql,
    })
}

struct ExpressionWriter<'w> {
    text: &'w str,
    parsing: JsonParseContext,
    quote: &'w dyn Fn(&str) -> String,
}

impl ExpressionWriter<'_> {
    /// `None`: its text is exact.
    fn node(&self, node: &JsonNode<'_>) -> Option<String> {
        match &node.content {
            NodeContent::Scalar(token) => self.scalar(node.span.start, *token),
            NodeContent::Array(items) => Some(format!("JSON_ARRAY({})", self.parts(items.iter())?.join(","))),
            NodeContent::Object(members) => {
                let values = self.parts(members.iter().map(|(_, value)| value))?;
                let mut pairs = Vec::with_capacity(values.len());
                for ((name, _), value) in members.iter().zip(values) {
                    let name: String = serde_json::from_str(name).ok()?;
                    pairs.push(format!("{},{value}", (self.quote)(&name)));
                }
                Some(format!("JSON_OBJECT({})", pairs.join(",")))
            }
        }
    }

    /// The expression of each, unless the texts of all are exact.
    fn parts<'n>(&self, nodes: impl Iterator<Item = &'n JsonNode<'n>>) -> Option<Vec<String>> {
        let parts: Vec<_> = nodes.map(|node| (node, self.node(node))).collect();
        parts.iter().find(|(_, sql)| sql.is_some())?;
        let text = |node: &JsonNode<'_>| self.parsed(self.text.get(node.span.clone()).unwrap_or_default());
        let each = parts
            .into_iter()
            .map(|(node, sql)| sql.unwrap_or_else(|| text(node)));
        Some(each.collect())
    }

    fn parsed(&self, text: &str) -> String {
        format!("CAST({} AS JSON)", (self.quote)(text))
    }

    fn scalar(&self, at: usize, token: JsonToken<'_>) -> Option<String> {
        let marked = !self.parsing.plain_text && self.text.get(..at).is_some_and(|t| t.ends_with(TYPE_MARK));
        match token {
            JsonToken::Number(text) => self.number(&JsonNumber::parse(text)?, marked),
            JsonToken::String(text) if marked => Some(match TypedString::parse(text)? {
                TypedString::Date(date) => format!("CAST('{date}' AS DATE)"),
                TypedString::DateTime(date_time) => format!("CAST('{date_time}' AS DATETIME(6))"),
                TypedString::Time(time) => self.if_printed_as(&format!("CAST('{time}' AS TIME(6))"), text),
                TypedString::Binary(encoded) => {
                    self.if_printed_as(&format!("_binary X'{}'", hexadecimal(encoded)?), text)
                }
            }),
            _ => None,
        }
    }

    fn number(&self, number: &JsonNumber<'_>, marked: bool) -> Option<String> {
        let (text, scale) = (number.text, number.fraction.len());
        let precision = number.whole.len() + scale;
        let fits = precision <= DECIMAL_DIGITS.0 && scale <= DECIMAL_DIGITS.1;
        if fits && number.exponent.is_none() && (marked || number.is_decimal()) {
            return Some(format!("CAST('{text}' AS DECIMAL({precision},{scale}))"));
        }
        if self.parsing.exact_doubles || scale == 0 && number.exponent.is_none() {
            return None;
        }
        let power = i64::from(number.exponent.unwrap_or(0)) - i64::try_from(scale).ok()?;
        if number.digits().count() <= DOUBLE_DIGITS && power.unsigned_abs() <= EXACT_POWER {
            return None;
        }
        let double = text.parse::<f64>().ok().filter(|d| d.is_finite())?;
        Some(format!("{double:e}"))
    }

    /// The typed value where the server prints it as the source does, else the string: OceanBase drops the sign of a TIME, and MySQL
    /// 5.7 prints large ones wrongly.
    fn if_printed_as(&self, typed: &str, text: &str) -> String {
        // OceanBase's CAST to JSON makes another binary type than its JSON_ARRAY.
        let typed = format!("JSON_EXTRACT(JSON_ARRAY({typed}),'$[0]')");
        let printed = (self.quote)(text);
        format!(
            "IF(HEX(CAST({typed} AS CHAR))=HEX({printed}),{typed},{})",
            self.parsed(text)
        )
    }
}

/// The bytes that base 64 stands for, as hexadecimal digits.
fn hexadecimal(encoded: &str) -> Option<String> {
    const BASE64_ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut out, mut bits, mut count) = (String::new(), 0usize, 0);
    for byte in encoded.trim_end_matches('=').split("\\n").flat_map(str::bytes) {
        bits = (bits << 6 | BASE64_ALPHABET.iter().position(|b| *b == byte)?) & 0xffff;
        count += 6;
        if count >= 8 {
            count -= 8;
            out.push_str(&format!("{:02X}", bits >> count & 0xff));
        }
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sql(text: &str, parsing: JsonParseContext) -> Option<String> {
        expression(text, parsing, &|text| format!("'{text}'"))
    }

    #[test]
    fn ordinary_documents_go_as_text() {
        for text in [
            r#"{"a": [1, -2.5, 1.0, 1e20, 18446744073709551615, null], "at": "2024-01-15", "s": "1.50 \" 2.50"}"#,
            "-0.0",
            "[1.50,",
        ] {
            assert_eq!(sql(text, JsonParseContext::default()), None, "{text}");
        }
    }

    #[test]
    fn digits_and_types_are_written_out() {
        for (text, wanted) in [
            ("19.90", "CAST(CAST('19.90' AS DECIMAL(4,2)) AS JSON)"),
            (
                "[\t-0.5, [1]]",
                "JSON_ARRAY(CAST('-0.5' AS DECIMAL(2,1)),CAST('[1]' AS JSON))",
            ),
            (
                "[98765432109876543.21]",
                "JSON_ARRAY(CAST('98765432109876543.21' AS DECIMAL(19,2)))",
            ),
            (
                "[18446744073709551616]",
                "JSON_ARRAY(CAST('18446744073709551616' AS DECIMAL(20,0)))",
            ),
            (
                "[0.30000000000000004, 1e-30]",
                "JSON_ARRAY(3.0000000000000004e-1,1e-30)",
            ),
            (
                "{\"\\u00e9\": \t\"2024-01-15\"}",
                "JSON_OBJECT('é',CAST('2024-01-15' AS DATE))",
            ),
        ] {
            assert_eq!(sql(text, JsonParseContext::default()).as_deref(), Some(wanted));
        }
        assert_eq!(hexadecimal("AP8\\nQYQ==").as_deref(), Some("00FF1061"));
    }

    #[test]
    fn what_is_known_of_text_and_server_counts() {
        let known = JsonParseContext {
            plain_text: true,
            exact_doubles: true,
        };
        assert_eq!(sql("[\t0.5, \t\"2024-01-15\", 0.30000000000000004]", known), None);
        assert!(sql("[0.50]", known).is_some());
    }
}
