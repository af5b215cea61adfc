//! Deserializes YAML or JSON guided by the spec's protobuf descriptors, and normalizes field names and values.

use std::fmt;

use oms_proto::DESCRIPTORS;
use prost_reflect::{DescriptorPool, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use serde::de::{self, DeserializeSeed, Deserializer, Error as _, Unexpected, Visitor};
use serde_json::{Map, Value};

use super::selections;

/// Other names of fields.
const ALIASES: [(&str, &str); 1] = [("bidirectional", "both_ways")];

/// Lists that mean "all" when they are absent, so that one whose entries are commented out must not pass for absent.
const ALL_IF_ABSENT: [&str; 2] = ["tables", "columns"];

/// The refusal of such a list.
pub(super) const EMPTY_LIST: &str = "the list has no entries; name some, or leave the line out to have all";

/// The kind of value expected at a position in the file. A value that is equivalent to its absence is read as
/// `Value::Null`.
#[derive(Clone)]
pub(super) enum ExpectedValue {
    Group(MessageDescriptor),
    /// An entry of a list of groups: its fields, or only its name.
    Entry(MessageDescriptor),
    /// The value of a merge key, `<<`: a group or a list of groups.
    Merged(MessageDescriptor),
    List(FieldDescriptor),
    Text,
    Truth,
    Number(u64),
    Choice(EnumDescriptor),
    /// A time as people write it, or in protobuf JSON's milliseconds.
    Time {
        milliseconds: bool,
    },
}

impl ExpectedValue {
    pub(super) fn of_message(name: &str) -> Option<Self> {
        static POOL: std::sync::OnceLock<Option<DescriptorPool>> = std::sync::OnceLock::new();
        let pool = POOL.get_or_init(|| DescriptorPool::decode(DESCRIPTORS).ok());
        pool.as_ref()?.get_message_by_name(name).map(Self::Group)
    }

    /// The shape of one value of a field that the file calls `key`.
    fn of_value(field: &FieldDescriptor, key: &str) -> Self {
        match field.kind() {
            Kind::Message(message) if field.is_list() => Self::Entry(message),
            Kind::Message(message) => Self::Group(message),
            Kind::Enum(choices) => Self::Choice(choices),
            Kind::Bool => Self::Truth,
            Kind::Uint32 => Self::Number(u32::MAX.into()),
            Kind::Uint64 => Self::Number(u64::MAX),
            Kind::Int64 => Self::Time {
                milliseconds: key != field.name(),
            },
            _ => Self::Text,
        }
    }
}

impl<'de> DeserializeSeed<'de> for ExpectedValue {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        match self {
            // Read as a text, YAML's `null` would be a name.
            Self::Text => reader.deserialize_option(self),
            _ => reader.deserialize_any(self),
        }
    }
}

impl<'de> Visitor<'de> for ExpectedValue {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(_) | Self::Entry(_) | Self::Merged(_) => f.write_str("fields and their values"),
            Self::List(_) => f.write_str("a sequence"),
            Self::Text | Self::Choice(_) => f.write_str("a string"),
            Self::Truth => f.write_str("true or false"),
            Self::Number(most) => write!(f, "a whole number from 0 to {most}"),
            Self::Time { .. } => f.write_str("a time"),
        }
    }

    /// Keeps the characters of `007` and `1.10`, which are names here and no numbers.
    fn visit_some<D: Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        reader.deserialize_str(self)
    }

    fn visit_none<E: de::Error>(self) -> Result<Value, E> {
        self.visit_unit()
    }

    fn visit_unit<E: de::Error>(self) -> Result<Value, E> {
        match &self {
            Self::List(field) if ALL_IF_ABSENT.contains(&field.name()) => Err(E::custom(EMPTY_LIST)),
            Self::List(_) | Self::Group(_) => Ok(Value::Null),
            _ => Err(E::invalid_type(Unexpected::Unit, &self)),
        }
    }

    fn visit_bool<E: de::Error>(self, truth: bool) -> Result<Value, E> {
        match self {
            Self::Truth => Ok(truth.into()),
            _ => Err(E::invalid_type(Unexpected::Bool(truth), &self)),
        }
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Value, E> {
        match self {
            Self::Number(most) if number <= most => Ok(number.into()),
            Self::Number(_) => Err(E::invalid_value(Unexpected::Unsigned(number), &self)),
            Self::Time { .. } => self.visit_str(&number.to_string()),
            _ => Err(E::invalid_type(Unexpected::Unsigned(number), &self)),
        }
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Value, E> {
        match self {
            Self::Time { .. } => self.visit_str(&number.to_string()),
            _ => Err(E::invalid_type(Unexpected::Signed(number), &self)),
        }
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        let read = match &self {
            Self::Text | Self::Time { milliseconds: false } => Some(text.into()),
            Self::Time { milliseconds: true } => {
                let at = text
                    .parse()
                    .ok()
                    .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
                Some(at.map_or_else(|| text.to_owned(), |at| at.to_string()).into())
            }
            Self::Choice(choices) => return choice(choices, text),
            Self::Truth => match text.to_ascii_lowercase().as_str() {
                "true" | "yes" | "on" => Some(true.into()),
                "false" | "no" | "off" => Some(false.into()),
                _ => None,
            },
            Self::Number(_) => match text.replace('_', "").parse() {
                Ok(number) => return self.visit_u64(number),
                Err(_) => None,
            },
            Self::Entry(message) => message
                .get_field_by_name("name")
                .map(|_| serde_json::json!({ "name": text })),
            Self::Group(_) | Self::Merged(_) | Self::List(_) => None,
        };
        read.ok_or_else(|| E::invalid_type(Unexpected::Str(text), &self))
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        match self {
            Self::List(field) => {
                let (entry, mut list) = (Self::of_value(&field, field.name()), Vec::new());
                while let Some(item) = items.next_element_seed(entry.clone())? {
                    list.push(item);
                }
                Ok(list.into())
            }
            Self::Merged(_) => {
                let mut fields = Map::new();
                while let Some(group) = items.next_element_seed(self.clone())? {
                    merge(&mut fields, group);
                }
                Ok(fields.into())
            }
            _ => Err(A::Error::invalid_type(Unexpected::Seq, &self)),
        }
    }

    fn visit_map<A: de::MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let (Self::Group(message) | Self::Entry(message) | Self::Merged(message)) = &self else {
            return Err(A::Error::invalid_type(Unexpected::Map, &self));
        };
        let (mut fields, mut merged) = (Map::new(), Map::new());
        while let Some(key) = entries.next_key_seed(FieldKey(message, &fields))? {
            match key {
                Some((name, shape)) => {
                    fields.insert(name, entries.next_value_seed(shape)?);
                }
                None => merge(
                    &mut merged,
                    entries.next_value_seed(Self::Merged(message.clone()))?,
                ),
            }
        }
        merge(&mut fields, merged.into());
        fields.retain(|_, value| !value.is_null());
        if !matches!(self, Self::Merged(_)) {
            selections::complete(message, &mut fields).map_err(A::Error::custom)?;
        }
        Ok(fields.into())
    }
}

/// Adds the fields of a group that are not there yet.
fn merge(fields: &mut Map<String, Value>, group: Value) {
    if let Value::Object(group) = group {
        for (name, value) in group {
            fields.entry(name).or_insert(value);
        }
    }
}

/// The short name of a value that is written so or as in the `.proto` file, in any case.
fn choice<E: de::Error>(choices: &EnumDescriptor, text: &str) -> Result<Value, E> {
    let default = choices.default_value();
    if default.name().eq_ignore_ascii_case(text) {
        return Ok(Value::Null);
    }
    let prefix = default.name().trim_end_matches("UNSPECIFIED").to_lowercase();
    let short = |name: &str| {
        let name = name.to_lowercase();
        name.strip_prefix(&prefix).unwrap_or(&name).to_owned()
    };
    let names: Vec<String> = choices
        .values()
        .skip(1)
        .map(|value| short(value.name()))
        .collect();
    if names.contains(&short(text)) {
        Ok(short(text).into())
    } else {
        Err(unknown("value", text, &names))
    }
}

fn unknown<E: de::Error>(what: &str, text: &str, names: &[String]) -> E {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    let allowed = match quoted.len() {
        0..=2 => quoted.join(" or "),
        _ => format!("one of {}", quoted.join(", ")),
    };
    E::custom(format!("unknown {what} `{text}`, expected {allowed}"))
}

/// Deserializes a mapping key, given the message's descriptor and the fields read so far. Gives the field's name and
/// shape, or nothing for a merge key.
struct FieldKey<'a>(&'a MessageDescriptor, &'a Map<String, Value>);

impl<'de> DeserializeSeed<'de> for FieldKey<'_> {
    type Value = Option<(String, ExpectedValue)>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Self::Value, D::Error> {
        reader.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldKey<'_> {
    type Value = Option<(String, ExpectedValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<Self::Value, E> {
        let Self(message, seen) = self;
        if key == "<<" {
            return Ok(None);
        }
        let alias = ALIASES.iter().find(|(alias, _)| *alias == key);
        let field = message
            .get_field_by_name(alias.map_or(key, |(_, name)| name))
            .or_else(|| message.get_field_by_json_name(key));
        let Some(field) = field else {
            let names: Vec<String> = message.fields().map(|field| field.name().to_owned()).collect();
            return Err(unknown("field", key, &names));
        };
        let name = field.name().to_owned();
        if seen.contains_key(&name) {
            return Err(E::custom(format!("duplicate field `{name}`")));
        }
        let shape = if field.is_list() {
            ExpectedValue::List(field)
        } else {
            ExpectedValue::of_value(&field, key)
        };
        Ok(Some((name, shape)))
    }
}
