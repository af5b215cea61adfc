//! A JSON object whose members keep their order and their exact text.

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

/// Names and JSON texts of members. Numbers never pass through a float.
#[derive(Clone, Debug, Default)]
pub(super) struct JsonObject<'a>(pub(super) Vec<(String, &'a str)>);

struct MemberVisitor;

impl<'de> Visitor<'de> for MemberVisitor {
    type Value = JsonObject<'de>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some((name, value)) = map.next_entry::<String, &'de RawValue>()? {
            members.push((name, value.get()));
        }
        Ok(JsonObject(members))
    }
}

impl<'de> Deserialize<'de> for JsonObject<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(MemberVisitor)
    }
}

impl<'a> JsonObject<'a> {
    /// `None` unless the text is an object.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// The JSON text of a member.
    pub(super) fn get(&self, name: &str) -> Option<&'a str> {
        self.0
            .iter()
            .find(|member| member.0 == name)
            .map(|member| member.1)
    }

    /// A member that is a string.
    pub(super) fn string(&self, name: &str) -> Option<String> {
        serde_json::from_str(self.get(name)?).ok()
    }

    /// A member that is an object, or an array of one object.
    pub(super) fn object(&self, name: &str) -> Option<Self> {
        let text = self.get(name)?;
        let element = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        Self::parse(element.unwrap_or(text))
    }

    /// Replaces or appends a member.
    pub(super) fn set(&mut self, name: &str, value: &'a str) {
        match self.0.iter_mut().find(|member| member.0 == name) {
            Some(member) => member.1 = value,
            None => self.0.push((name.to_owned(), value)),
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.0.retain(|member| member.0 != name);
    }

    /// A copy with the members of `other` in place of its own.
    pub(super) fn with(&self, other: &Self) -> Self {
        let mut merged = self.clone();
        for (name, value) in &other.0 {
            merged.set(name, value);
        }
        merged
    }

    /// The object's compact JSON text.
    pub(super) fn text(&self) -> String {
        let members = self
            .0
            .iter()
            .map(|(name, value)| format!("{}:{value}", quoted(name)));
        format!("{{{}}}", members.collect::<Vec<_>>().join(","))
    }
}

/// A text as a JSON string.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
