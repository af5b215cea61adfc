//! The model of Kafka Connect schemas, and its serialization as JSON and Avro.

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::json;

/// A schema of Kafka Connect.
#[derive(Clone, Debug)]
pub(crate) struct Schema {
    pub(crate) kind: SchemaKind,
    optional: bool,
    /// The logical type's name and version.
    name: Option<(String, Option<u32>)>,
    doc: Option<&'static str>,
    parameters: Vec<(&'static str, String)>,
    /// As `JsonConverter` writes it.
    default: Option<String>,
}

/// The type of a Kafka Connect schema.
#[derive(Clone, Debug)]
pub(crate) enum SchemaKind {
    Boolean,
    Int16,
    Int32,
    Int64,
    Float,
    Double,
    Text,
    Bytes,
    Struct(Vec<(String, Schema)>),
    Array(Box<Schema>),
}

impl Schema {
    pub(crate) fn new(kind: SchemaKind) -> Self {
        Self {
            kind,
            optional: false,
            name: None,
            doc: None,
            parameters: Vec::new(),
            default: None,
        }
    }

    /// A schema with a named logical type.
    pub(crate) fn named(kind: SchemaKind, name: impl Into<String>, version: Option<u32>) -> Self {
        Self {
            name: Some((name.into(), version)),
            ..Self::new(kind)
        }
    }

    pub(crate) fn optional(self, optional: bool) -> Self {
        Self { optional, ..self }
    }

    pub(crate) fn without_default(self) -> Self {
        Self {
            default: None,
            ..self
        }
    }

    pub(crate) fn documented(self, doc: &'static str) -> Self {
        Self {
            doc: Some(doc),
            ..self
        }
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.parameters.push((name, value.into()));
        self
    }

    pub(crate) fn or_else(self, default: &'static str) -> Self {
        let mut quoted = Vec::new();
        json::string(default, &mut quoted);
        self.with_default(String::from_utf8_lossy(&quoted))
    }

    /// Sets the default to a JSON value.
    pub(crate) fn with_default(self, json: impl Into<String>) -> Self {
        Self {
            default: Some(json.into()),
            ..self
        }
    }

    /// Appends the default as Avro spells it: bytes are the characters U+0000 to U+00FF, not Base64.
    fn avro_default(&self, default: &str, out: &mut Vec<u8>) {
        match (&self.kind, STANDARD.decode(default.trim_matches('"'))) {
            (SchemaKind::Bytes, Ok(bytes)) => {
                json::string(&bytes.into_iter().map(char::from).collect::<String>(), out);
            }
            _ => json::raw(default, out),
        }
    }

    /// As `JsonConverter` writes it beside a payload.
    pub(crate) fn json(&self, field: Option<&str>, out: &mut Vec<u8>) {
        json::raw("{\"type\":\"", out);
        json::raw(self.kind.name(), out);
        out.push(b'"');
        if let SchemaKind::Struct(fields) = &self.kind {
            json::raw(",\"fields\":[", out);
            for (i, (name, schema)) in fields.iter().enumerate() {
                if i > 0 {
                    out.push(b',');
                }
                schema.json(Some(name), out);
            }
            out.push(b']');
        }
        if let SchemaKind::Array(items) = &self.kind {
            json::raw(",\"items\":", out);
            items.json(None, out);
        }
        json::raw(",\"optional\":", out);
        json::raw(if self.optional { "true" } else { "false" }, out);
        if let Some((name, version)) = &self.name {
            json::raw(",\"name\":", out);
            json::string(name, out);
            if let Some(version) = version {
                json::raw(&format!(",\"version\":{version}"), out);
            }
        }
        if let Some(doc) = self.doc {
            json::raw(",\"doc\":", out);
            json::string(doc, out);
        }
        if !self.parameters.is_empty() {
            json::raw(",\"parameters\":", out);
            self.parameters(out);
        }
        if let Some(default) = &self.default {
            json::raw(",\"default\":", out);
            json::raw(default, out);
        }
        if let Some(field) = field {
            json::raw(",\"field\":", out);
            json::string(field, out);
        }
        out.push(b'}');
    }

    fn parameters(&self, out: &mut Vec<u8>) {
        out.push(b'{');
        for (i, (name, value)) in self.parameters.iter().enumerate() {
            if i > 0 {
                out.push(b',');
            }
            json::string(name, out);
            out.push(b':');
            json::string(value, out);
        }
        out.push(b'}');
    }

    /// As Confluent's `AvroConverter` registers it. A record is written where it is met first, and named from then on:
    /// `known` are those.
    pub(crate) fn avro(&self, known: &mut BTreeSet<String>, out: &mut Vec<u8>) {
        match (self.optional, &self.default) {
            (false, _) => self.avro_type(known, out),
            (true, None) => {
                json::raw("[\"null\",", out);
                self.avro_type(known, out);
                out.push(b']');
            }
            // The first branch is that of the default.
            (true, Some(_)) => {
                out.push(b'[');
                self.avro_type(known, out);
                json::raw(",\"null\"]", out);
            }
        }
    }

    fn avro_type(&self, known: &mut BTreeSet<String>, out: &mut Vec<u8>) {
        if let SchemaKind::Struct(fields) = &self.kind {
            return self.avro_record(fields, known, out);
        }
        if let SchemaKind::Array(items) = &self.kind {
            json::raw("{\"type\":\"array\",\"items\":", out);
            items.avro(known, out);
            self.avro_meaning(out);
            out.push(b'}');
            return;
        }
        let plain = self.name.is_none() && self.parameters.is_empty() && self.default.is_none();
        if plain && !matches!(self.kind, SchemaKind::Int16) {
            out.push(b'"');
            json::raw(self.kind.avro(), out);
            out.push(b'"');
            return;
        }
        json::raw("{\"type\":\"", out);
        json::raw(self.kind.avro(), out);
        out.push(b'"');
        if matches!(self.kind, SchemaKind::Int16) {
            json::raw(",\"connect.type\":\"int16\"", out);
        }
        let decimal = self.name.as_ref().is_some_and(|(name, _)| name == DECIMAL);
        if decimal {
            for (name, value) in &self.parameters {
                let name = if *name == SCALE { SCALE } else { "precision" };
                json::raw(&format!(",\"{name}\":{value}"), out);
            }
        }
        self.avro_meaning(out);
        if decimal {
            json::raw(",\"logicalType\":\"decimal\"", out);
        }
        let name = self.name.as_ref().map_or("", |(name, _)| name.as_str());
        match name.strip_prefix("org.apache.kafka.connect.data.") {
            Some("Date") => json::raw(",\"logicalType\":\"date\"", out),
            Some("Time") => json::raw(",\"logicalType\":\"time-millis\"", out),
            Some("Timestamp") => json::raw(",\"logicalType\":\"timestamp-millis\"", out),
            _ => {}
        }
        out.push(b'}');
    }

    fn avro_record(&self, fields: &[(String, Schema)], known: &mut BTreeSet<String>, out: &mut Vec<u8>) {
        let name = self.name.as_ref().map_or("Record", |(name, _)| name.as_str());
        let full = name.split('.').map(avro_name).collect::<Vec<_>>().join(".");
        if !known.insert(full.clone()) {
            json::string(&full, out);
            return;
        }
        json::raw("{\"type\":\"record\",\"name\":", out);
        match full.rsplit_once('.') {
            Some((space, name)) => {
                json::string(name, out);
                json::raw(",\"namespace\":", out);
                json::string(space, out);
            }
            None => json::string(&full, out),
        }
        json::raw(",\"fields\":[", out);
        for (i, (name, schema)) in fields.iter().enumerate() {
            json::raw(if i > 0 { ",{\"name\":" } else { "{\"name\":" }, out);
            json::string(&avro_name(name), out);
            json::raw(",\"type\":", out);
            schema.avro(known, out);
            match (schema.optional, &schema.default) {
                (_, Some(default)) => {
                    json::raw(",\"default\":", out);
                    schema.avro_default(default, out);
                }
                (true, None) => json::raw(",\"default\":null", out),
                (false, None) => {}
            }
            out.push(b'}');
        }
        out.push(b']');
        self.avro_meaning(out);
        out.push(b'}');
    }

    fn avro_meaning(&self, out: &mut Vec<u8>) {
        if let Some((_, Some(version))) = &self.name {
            json::raw(&format!(",\"connect.version\":{version}"), out);
        }
        if !self.parameters.is_empty() {
            json::raw(",\"connect.parameters\":", out);
            self.parameters(out);
        }
        if let Some(default) = &self.default {
            json::raw(",\"connect.default\":", out);
            self.avro_default(default, out);
        }
        if let Some((name, _)) = &self.name {
            json::raw(",\"connect.name\":", out);
            json::string(name, out);
        }
    }
}

impl SchemaKind {
    fn name(&self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::Int16 => "int16",
            Self::Int32 => "int32",
            Self::Int64 => "int64",
            Self::Float => "float",
            Self::Double => "double",
            Self::Text => "string",
            Self::Bytes => "bytes",
            Self::Struct(_) => "struct",
            Self::Array(_) => "array",
        }
    }

    fn avro(&self) -> &'static str {
        match self {
            Self::Int16 | Self::Int32 => "int",
            Self::Int64 => "long",
            other => other.name(),
        }
    }
}

/// The meaning of exact numbers, and the parameter that holds their digits after the point.
pub(crate) const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
pub(crate) const SCALE: &str = "scale";

/// A name as Avro allows it: letters, digits and `_`, no leading digit.
pub(crate) fn avro_name(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 1);
    if name.starts_with(|c: char| c.is_ascii_digit()) || name.is_empty() {
        out.push('_');
    }
    out.extend(name.chars().map(|c| {
        if c.is_ascii_alphanumeric() || c == '_' {
            c
        } else {
            '_'
        }
    }));
    out
}
