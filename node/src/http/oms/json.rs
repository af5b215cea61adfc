//! A parsed request body that borrows its strings. `serde_json::Value` takes several times the memory.

use std::{borrow::Cow, fmt};

use serde::{
    Deserialize, Deserializer,
    de::{Error, MapAccess, SeqAccess, Visitor},
};

/// A JSON value. Numbers and booleans are text, because OMS's clients send them in either form.
pub(super) enum JsonValue<'t> {
    Null,
    Text(Cow<'t, str>),
    List(Box<[JsonValue<'t>]>),
    /// Without the fields that are null.
    Object(Box<[(Cow<'t, str>, JsonValue<'t>)]>),
}

impl<'t> Deserialize<'t> for JsonValue<'t> {
    fn deserialize<D: Deserializer<'t>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

fn owned<'t, E>(value: impl ToString) -> Result<JsonValue<'t>, E> {
    Ok(JsonValue::Text(Cow::Owned(value.to_string())))
}

impl<'t> Visitor<'t> for JsonVisitor {
    type Value = JsonValue<'t>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(JsonValue::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Self::Value, E> {
        owned(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Self::Value, E> {
        owned(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Self::Value, E> {
        owned(value)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Self::Value, E> {
        owned(serde_json::Value::from(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Self::Value, E> {
        owned(value)
    }

    fn visit_borrowed_str<E: Error>(self, value: &'t str) -> Result<Self::Value, E> {
        Ok(JsonValue::Text(Cow::Borrowed(value)))
    }

    fn visit_seq<A: SeqAccess<'t>>(self, mut access: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = access.next_element::<JsonValue<'t>>()? {
            items.push(item);
        }
        Ok(JsonValue::List(items.into_boxed_slice()))
    }

    fn visit_map<A: MapAccess<'t>>(self, mut access: A) -> Result<Self::Value, A::Error> {
        let mut fields = Vec::new();
        while let Some((key, value)) = access.next_entry::<JsonValue<'t>, JsonValue<'t>>()? {
            match (key, value) {
                (_, JsonValue::Null) => {}
                (JsonValue::Text(key), value) => fields.push((key, value)),
                _ => return Err(A::Error::custom("a key is not a string")),
            }
        }
        Ok(JsonValue::Object(fields.into_boxed_slice()))
    }
}
