//! Reads the configuration of a connector or a worker, and records which settings were translated.

use std::collections::BTreeMap;

use serde::Deserialize as _;
use serde_json::Value;

use super::{SettingDifference, TakeoverError};
use crate::text_file;

/// Settings that the REST API and Strimzi keep outside of `config`, with their JSON pointers.
const OUTER_SETTINGS: [(&str, &str); 4] = [
    ("name", "/name"),
    ("name", "/metadata/name"),
    ("connector.class", "/spec/class"),
    ("bootstrap.servers", "/spec/bootstrapServers"),
];

/// The settings that are not translated yet. It has no `Debug`, because it holds passwords.
pub(crate) struct ConnectorSettings {
    values: BTreeMap<String, String>,
    differences: Vec<SettingDifference>,
}

impl ConnectorSettings {
    /// Parses Java properties, the JSON of Kafka Connect's REST API, or a Strimzi resource. Errors quote nothing of the file.
    pub(crate) fn parse(bytes: &[u8], file: &str) -> Result<Self, TakeoverError> {
        let failed = |words: String| TakeoverError(format!("{file}: {words}"));
        // Java reads properties as ISO 8859-1.
        let text = match text_file::decode(bytes) {
            Ok(text) => text.into_owned(),
            Err(_) => bytes.iter().copied().map(char::from).collect(),
        };
        let values = if text.trim_start().starts_with('{') {
            serde_json::from_str::<Value>(&text)
                .map_err(|error| format!("line {} is not valid JSON", error.line()))
                .and_then(|document| of_document(&document))
        } else if text.lines().any(|line| line.starts_with("spec:")) {
            of_yaml(&text)
        } else {
            of_properties(&text)
        };
        Ok(Self {
            values: values.map_err(failed)?,
            differences: Vec::new(),
        })
    }

    /// Takes a setting out. An empty one counts as absent, and so does one that a config provider holds.
    pub(super) fn take_known(&mut self, name: &str) -> Option<String> {
        self.take(name).ok().flatten()
    }

    /// Takes a setting out. An empty one counts as absent.
    pub(super) fn take(&mut self, name: &str) -> Result<Option<String>, TakeoverError> {
        match self.values.remove(name) {
            Some(value) if is_provided(&value) => Err(TakeoverError(format!(
                "`{name}` comes from a config provider; write its value into the file"
            ))),
            value => Ok(value
                .map(|value| value.trim().to_owned())
                .filter(|value| !value.is_empty())),
        }
    }

    /// Takes a setting that has one of several values, in any case.
    pub(super) fn choice<T: Copy>(
        &mut self,
        name: &str,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, TakeoverError> {
        let Some(value) = self.take(name)? else {
            return Ok(None);
        };
        let found = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(&value));
        found.map(|(_, choice)| Some(*choice)).ok_or_else(|| {
            let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
            TakeoverError(format!("`{name}` is not one of {}", words.join(", ")))
        })
    }

    pub(super) fn flag(&mut self, name: &str) -> Result<Option<bool>, TakeoverError> {
        self.choice(name, &[("true", true), ("false", false)])
    }

    /// Takes a number. A negative one, which asks for a default, is 0.
    pub(super) fn number(&mut self, name: &str) -> Result<u32, TakeoverError> {
        let value = self.take(name)?.map_or(Ok(0), |text| text.parse::<i64>());
        let value = value.ok().and_then(|value| u32::try_from(value.max(0)).ok());
        value.ok_or_else(|| TakeoverError(format!("`{name}` is not a number up to {}", u32::MAX)))
    }

    /// The names of the remaining settings that begin with `prefix`.
    pub(super) fn names(&self, prefix: &str) -> Vec<String> {
        let names = self.values.keys().filter(|name| name.starts_with(prefix));
        names.cloned().collect()
    }

    /// Drops the settings that begin with `prefix`.
    pub(super) fn discard(&mut self, prefix: &str) {
        self.values.retain(|name, _| !name.starts_with(prefix));
    }

    /// Records that a setting is not honoured.
    pub(super) fn differs(&mut self, setting: &str, effect: impl Into<String>) {
        self.differences.push(SettingDifference {
            setting: setting.to_owned(),
            effect: effect.into(),
        });
    }

    pub(super) fn into_differences(mut self) -> Vec<SettingDifference> {
        self.differences.sort_by(|a, b| a.setting.cmp(&b.setting));
        self.differences
    }
}

/// Whether a value has a reference such as `${file:/path:key}`.
fn is_provided(value: &str) -> bool {
    let mut references = value.split("${").skip(1).filter_map(|rest| rest.split_once('}'));
    references.any(|(reference, _)| reference.contains(':'))
}

fn of_yaml(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut resources = Vec::new();
    for document in yaml_serde::Deserializer::from_str(text) {
        let document = Value::deserialize(document).map_err(|error| match error.location() {
            Some(at) => format!("line {} is not valid YAML", at.line()),
            None => "it is not valid YAML".to_owned(),
        })?;
        if document.get("spec").is_some() {
            resources.push(document);
        }
    }
    match resources.as_slice() {
        [resource] => of_document(resource),
        _ => Err(format!(
            "it has {} resources; put the one that is meant into a file of its own",
            resources.len()
        )),
    }
}

fn of_document(document: &Value) -> Result<BTreeMap<String, String>, String> {
    let config = match document.get("spec") {
        Some(spec) => spec.get("config"),
        None => document.get("config").or(Some(document)),
    };
    let config = config
        .and_then(Value::as_object)
        .ok_or_else(|| "it has no `config` with settings".to_owned())?;
    let mut values = BTreeMap::new();
    for (name, value) in config {
        let text = match value {
            Value::Null => continue,
            Value::String(text) => text.clone(),
            Value::Bool(_) | Value::Number(_) => value.to_string(),
            Value::Array(_) | Value::Object(_) => {
                return Err(format!("`{name}` is not a text, a number or a boolean"));
            }
        };
        values.insert(name.clone(), text);
    }
    for (name, pointer) in OUTER_SETTINGS {
        if let Some(text) = document.pointer(pointer).and_then(Value::as_str) {
            values.insert(name.to_owned(), text.to_owned());
        }
    }
    Ok(values)
}

/// Parses the format of `java.util.Properties`.
fn of_properties(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut values = BTreeMap::new();
    let mut lines = text.lines().map(str::trim_start).enumerate();
    while let Some((number, first)) = lines.next() {
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut line = first.to_owned();
        while !(line.len() - line.trim_end_matches('\\').len()).is_multiple_of(2) {
            line.pop();
            line.push_str(lines.next().map_or("", |(_, next)| next));
        }
        let mut is_escaped = false;
        let end = line.find(|c: char| {
            let ends = !is_escaped && (c == '=' || c == ':' || c.is_whitespace());
            is_escaped = !is_escaped && c == '\\';
            ends
        });
        let (name, rest) = line.split_at(end.unwrap_or(line.len()));
        let rest = rest.trim_start();
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start();
        let (name, value) = unescaped(name)
            .zip(unescaped(value))
            .ok_or_else(|| format!("line {} has a malformed \\u escape", number + 1))?;
        values.insert(name, value);
    }
    Ok(values)
}

fn unescaped(text: &str) -> Option<String> {
    let (mut units, mut chars) = (Vec::new(), text.chars());
    while let Some(c) = chars.next() {
        let c = match c {
            '\\' => match chars.next()? {
                'u' => {
                    let digits: String = chars.by_ref().take(4).collect();
                    units.push(u16::from_str_radix(&digits, 16).ok()?);
                    continue;
                }
                't' => '\t',
                'n' => '\n',
                'r' => '\r',
                'f' => '\x0c',
                other => other,
            },
            other => other,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}
