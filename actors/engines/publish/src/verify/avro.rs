//! Reads Debezium's Avro messages as JSON, by the schema with which they were written.

use std::collections::HashMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use oms_codec::FlatSettings;
use serde_json::{Value, json};

use super::json_object::quoted;

/// The zero byte and the schema's id.
const HEAD_BYTES: usize = 5;
/// How deep values may nest.
const MAX_DEPTH: u32 = 32;

/// The id of a message's schema.
pub(super) fn schema_id(message: &[u8]) -> Option<u32> {
    let [0, id @ ..] = *message.first_chunk::<HEAD_BYTES>()? else {
        return None;
    };
    Some(u32::from_be_bytes(id))
}

/// The Avro schema of an envelope or a flat row.
#[derive(Debug)]
pub(super) struct AvroSchema {
    root: Value,
    /// Types that are defined once and named from then on.
    named: HashMap<String, Value>,
    /// The fields of a row, in order.
    pub(super) columns: Vec<String>,
    /// The columns' logical types, as a schema of Kafka Connect.
    connect: String,
}

fn collect_named(schema: &Value, namespace: &str, named: &mut HashMap<String, Value>) {
    for branch in schema.as_array().into_iter().flatten() {
        collect_named(branch, namespace, named);
    }
    let namespace = schema["namespace"].as_str().unwrap_or(namespace);
    if let Some(name) = schema["name"].as_str() {
        named.insert(format!("{namespace}.{name}"), schema.clone());
        named.entry(name.to_owned()).or_insert_with(|| schema.clone());
    }
    for field in schema["fields"].as_array().into_iter().flatten() {
        collect_named(&field["type"], namespace, named);
    }
    for inner in ["items", "values"]
        .into_iter()
        .filter_map(|name| schema.get(name))
    {
        collect_named(inner, namespace, named);
    }
}

/// The type of an optional value when it is there.
fn present(schema: &Value) -> &Value {
    let mut branches = schema.as_array().into_iter().flatten();
    branches
        .find(|branch| branch.as_str() != Some("null"))
        .unwrap_or(schema)
}

fn take<'a>(input: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (taken, rest) = (*input).split_at_checked(length)?;
    *input = rest;
    Some(taken)
}

fn long(input: &mut &[u8]) -> Option<i64> {
    let mut value = 0u64;
    for shift in (0..64).step_by(7) {
        let byte = *take(input, 1)?.first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((value >> 1) as i64 ^ -((value & 1) as i64));
        }
    }
    None
}

fn bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(long(input)?).ok()?;
    take(input, length)
}

impl AvroSchema {
    /// `None` unless the text is such a schema.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let root: Value = serde_json::from_str(text).ok()?;
        let mut named = HashMap::new();
        collect_named(&root, "", &mut named);
        let (mut columns, mut fields) = (Vec::new(), Vec::new());
        let row = match root["name"].as_str() {
            // A flat message is its row.
            Some("Value") => &root,
            _ => present(&root["fields"][0]["type"]),
        };
        for field in row["fields"].as_array()? {
            let (name, ty) = (field["name"].as_str()?, present(&field["type"]));
            columns.push(name.to_owned());
            fields.push(
                json!({"field": name, "name": ty["connect.name"], "parameters": ty["connect.parameters"]}),
            );
        }
        let connect = json!({"fields": [{"fields": fields}]}).to_string();
        Some(Self {
            root,
            named,
            columns,
            connect,
        })
    }

    /// The message as Kafka Connect's `JsonConverter` would frame it. `None` if it does not fit the schema.
    pub(super) fn json(&self, message: &[u8]) -> Option<String> {
        let mut input = message.get(HEAD_BYTES..)?;
        let mut out = format!("{{\"schema\":{},\"payload\":", self.connect);
        self.value(&self.root, &mut input, &mut out, MAX_DEPTH)?;
        out.push('}');
        input.is_empty().then_some(out)
    }

    /// The message that deletes the row which `message` inserts or updates.
    pub(super) fn deletion(&self, message: &[u8], flat: Option<&FlatSettings>) -> Option<Vec<u8>> {
        let (head, mut input) = message.split_at_checked(HEAD_BYTES)?;
        let mut out = head.to_vec();
        for field in self.root["fields"].as_array()? {
            let start = input;
            self.value(&field["type"], &mut input, &mut String::new(), MAX_DEPTH)?;
            let written = start.get(..start.len() - input.len())?;
            match field["name"].as_str()? {
                // The second branch of a union, and a string with its length.
                FlatSettings::DELETED_FIELD if flat.is_some() => out.extend(b"\x02\x08true"),
                name if flat.is_some_and(|flat| flat.operation_fields().any(|field| field == name)) => {
                    out.extend(b"\x02\x02d")
                }
                _ if flat.is_some() => out.extend(written),
                // Both images are unions of null and one record type, and `before` comes first.
                "before" => {}
                "after" => out.extend(written.iter().chain(&[0u8])),
                "op" => out.extend([2, b'd']),
                _ => out.extend(written),
            }
        }
        Some(out)
    }

    fn value(&self, schema: &Value, input: &mut &[u8], out: &mut String, depth: u32) -> Option<()> {
        let depth = depth.checked_sub(1)?;
        if let Some(branches) = schema.as_array() {
            let branch = branches.get(usize::try_from(long(input)?).ok()?)?;
            return self.value(branch, input, out, depth);
        }
        let text = match schema.as_str().or_else(|| schema["type"].as_str())? {
            "null" => "null".to_owned(),
            "boolean" => (*take(input, 1)?.first()? != 0).to_string(),
            "int" | "long" | "enum" => long(input)?.to_string(),
            // As strings, because JSON has no NaN.
            "float" => quoted(&f32::from_le_bytes(take(input, 4)?.try_into().ok()?).to_string()),
            "double" => quoted(&f64::from_le_bytes(take(input, 8)?.try_into().ok()?).to_string()),
            "string" => quoted(std::str::from_utf8(bytes(input)?).ok()?),
            "bytes" => quoted(&STANDARD.encode(bytes(input)?)),
            "record" => {
                out.push('{');
                for (i, field) in schema["fields"].as_array()?.iter().enumerate() {
                    out.push_str(if i > 0 { "," } else { "" });
                    out.push_str(&quoted(field["name"].as_str()?));
                    out.push(':');
                    self.value(&field["type"], input, out, depth)?;
                }
                "}".to_owned()
            }
            "array" | "map" => return self.items(schema, input, out, depth),
            name => return self.value(self.named.get(name)?, input, out, depth),
        };
        out.push_str(&text);
        Some(())
    }

    /// An array, or a map as an array of its keys and values.
    fn items(&self, schema: &Value, input: &mut &[u8], out: &mut String, depth: u32) -> Option<()> {
        out.push('[');
        let start = out.len();
        loop {
            let count = usize::try_from(long(input)?)
                .ok()
                .filter(|count| *count <= input.len())?;
            if count == 0 {
                out.push(']');
                return Some(());
            }
            for _ in 0..count {
                if out.len() > start {
                    out.push(',');
                }
                let item = match schema.get("values") {
                    Some(values) => {
                        out.push_str(&quoted(std::str::from_utf8(bytes(input)?).ok()?));
                        out.push(',');
                        values
                    }
                    None => &schema["items"],
                };
                self.value(item, input, out, depth)?;
            }
        }
    }
}
