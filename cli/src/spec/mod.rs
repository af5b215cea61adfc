//! Parses the spec file of a project or a group (YAML or JSON).

mod anchors;
mod limits;
mod print;
mod selections;
mod shape;
#[cfg(test)]
mod tests;

use std::{cell::Cell, fmt};

use oms_proto::{
    nearest,
    v1::{GroupSpec, ProjectSpec},
};
use serde::{
    Deserializer,
    de::{DeserializeOwned, DeserializeSeed},
};
use serde_json::Value;

use self::{limits::LimitChecker, shape::ExpectedValue};
use crate::text_file;

pub(crate) use print::{print_spec, with_explicit_selections, with_explicit_switches};

/// Larger files are no spec files.
const MAX_BYTES: usize = 16 << 20;

/// An error in a spec file, with its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpecError {
    /// The file, as the user named it.
    pub file: String,
    /// Line and column from 1, where known.
    pub place: Option<(usize, usize)>,
    /// The field, for example `databases[0].name`; empty: the file as a whole.
    pub field: String,
    /// The error message, with the names or values that are allowed.
    pub message: String,
    /// The likely intended name or value.
    pub hint: Option<String>,
}

impl fmt::Display for SpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.file)?;
        if let Some((line, column)) = self.place {
            write!(f, "{line}:{column}:")?;
        }
        if !self.field.is_empty() {
            write!(f, " {}:", self.field)?;
        }
        write!(f, " {}", self.message)?;
        if let Some(hint) = &self.hint {
            write!(f, " ({hint})")?;
        }
        Ok(())
    }
}

impl std::error::Error for SpecError {}

/// Reads a spec from YAML or JSON. `name` decides by its extension which one it is and appears in
/// errors; with another extension, a file that begins with `{` is JSON.
///
/// Fields that do not exist, fields that appear twice, values of a wrong type and files with several
/// documents are refused. What a spec must contain is checked by the daemon.
///
/// # Errors
/// The first mistake, with line, column and field as far as they are known.
pub fn parse_spec(bytes: &[u8], name: &str) -> Result<ProjectSpec, SpecError> {
    parse_message(bytes, name, "oms.v1.ProjectSpec")
}

/// Reads a group's spec as [`parse_spec`] reads a project's.
///
/// # Errors
/// The first mistake, with line, column and field as far as they are known.
pub fn parse_group_spec(bytes: &[u8], name: &str) -> Result<GroupSpec, SpecError> {
    parse_message(bytes, name, "oms.v1.GroupSpec")
}

fn parse_message<T: DeserializeOwned>(bytes: &[u8], name: &str, message_name: &str) -> Result<T, SpecError> {
    let whole = |message: &str| SpecError {
        file: name.to_owned(),
        place: None,
        field: String::new(),
        message: message.to_owned(),
        hint: None,
    };
    if bytes.len() > MAX_BYTES {
        return Err(whole("the file is larger than 16 MiB, which no spec file is"));
    }
    let text = text_file::decode(bytes).map_err(|at| SpecError {
        place: Some((at.line, at.column)),
        hint: Some("save it with the encoding UTF-8".to_owned()),
        ..whole("the file is not UTF-8 text")
    })?;
    let text = text.as_ref();
    if text
        .lines()
        .all(|line| line.trim().is_empty() || line.trim_start().starts_with('#'))
    {
        return Err(whole("the file is empty"));
    }
    let shape = ExpectedValue::of_message(message_name)
        .ok_or_else(|| whole("this program does not know the fields of a spec"))?;
    let fields = if is_json(text, name) {
        parse_json(text, name, shape)
    } else {
        parse_yaml(text, name, shape)
    }?;
    let fields = selections::with_explicit_index_step(fields);
    serde_path_to_error::deserialize(selections::with_implied_verification(fields))
        .map_err(|error| spec_error(name, None, error.path().to_string(), &error.inner().to_string()))
}

fn is_json(text: &str, name: &str) -> bool {
    let lower = name.to_lowercase();
    if lower.ends_with(".json") {
        true
    } else if lower.ends_with(".yaml") || lower.ends_with(".yml") {
        false
    } else {
        text.trim_start().starts_with('{')
    }
}

fn parse_json(text_of_file: &str, name: &str, shape: ExpectedValue) -> Result<Value, SpecError> {
    let mut reader = serde_json::Deserializer::from_str(text_of_file);
    read(shape, &mut reader)
        .and_then(|spec| match reader.end() {
            Ok(()) => Ok(spec),
            Err(error) => Err((String::new(), error)),
        })
        .map_err(|(field, error)| {
            let (line, column) = (error.line(), error.column());
            let text = error.to_string();
            let message = text
                .strip_suffix(&format!(" at line {line} column {column}"))
                .unwrap_or(&text);
            spec_error(name, error_position(text_of_file, line, column), field, message)
        })
}

/// The line and column of a parse error. The parser counts the end of a line as column 0 of the next.
fn error_position(text: &str, line: usize, column: usize) -> Option<(usize, usize)> {
    match (line, column) {
        (0, _) => None,
        (1, 0) => Some((1, 1)),
        (_, 0) => {
            let ended = text.split('\n').nth(line - 2).unwrap_or_default();
            Some((line - 1, ended.len() + 1))
        }
        place => Some(place),
    }
}

fn parse_yaml(text: &str, name: &str, shape: ExpectedValue) -> Result<Value, SpecError> {
    if let Some((place, message)) = limits::open_brackets(text) {
        return Err(spec_error(name, Some(place), String::new(), &message));
    }
    let renamed = anchors::with_unique_names(text);
    // If that fails, reading the original text usually finds the cause and its position.
    let text = renamed.as_deref().unwrap_or(text);
    let reader = || yaml_serde::Deserializer::from_str(text);
    let fields = read(LimitChecker::new(&Cell::default()), reader())
        .and_then(|()| read(shape, reader()))
        .map_err(|(field, error)| yaml_mistake(text, name, field, &error))?;
    match &renamed {
        Ok(_) => Ok(fields),
        Err(error) => Err(yaml_mistake(text, name, String::new(), error)),
    }
}

fn yaml_mistake(text: &str, name: &str, field: String, error: &yaml_serde::Error) -> SpecError {
    let mut place = error.location().map(|at| (at.line(), at.column()));
    let rendered = error.to_string();
    let mut message = rendered.as_str();
    if let Some((line, column)) = place {
        let suffix = format!(" at line {line} column {column}");
        message = message.strip_suffix(&suffix).unwrap_or(message);
    }
    if let Some((path, rest)) = message.split_once(": ")
        && !path.is_empty()
        && field.starts_with(path)
    {
        message = rest;
    }
    // The parser places a missing value at the beginning of its group.
    if message.contains("unit value") || message == shape::EMPTY_LIST {
        place = empty_key_position(text, field.rsplit('.').next().unwrap_or_default()).or(place);
    }
    let line = place.and_then(|(line, _)| text.lines().nth(line.saturating_sub(1)));
    let has_tab = line.is_some_and(|line| line.trim_start_matches(' ').starts_with('\t'));
    if has_tab && message.starts_with("found ") {
        message = "the line is indented with a tab, which YAML does not allow: indent with spaces";
    }
    spec_error(name, place, field, message)
}

/// Reads with the path of the field at which it fails.
fn read<'de, S: DeserializeSeed<'de>, D: Deserializer<'de>>(
    seed: S,
    reader: D,
) -> Result<S::Value, (String, D::Error)> {
    let mut track = serde_path_to_error::Track::new();
    let result = seed.deserialize(serde_path_to_error::Deserializer::new(reader, &mut track));
    result.map_err(|error| {
        let path = track.path().to_string();
        (path.trim_end_matches('?').trim_end_matches('.').to_owned(), error)
    })
}

/// The position of a key without a value, if there is only one such line.
fn empty_key_position(text: &str, key: &str) -> Option<(usize, usize)> {
    let mut places = text.lines().enumerate().filter_map(|(i, line)| {
        let at = line.find(key)?;
        let before = line.get(..at)?;
        let rest = line.get(at + key.len()..)?.trim_start().strip_prefix(':')?;
        let value = rest.split('#').next().unwrap_or_default().trim();
        let alone = before.trim_matches([' ', '-']).is_empty()
            && matches!(value, "" | "~" | "null" | "Null" | "NULL");
        alone.then_some((i + 1, at + 1))
    });
    let first = places.next()?;
    places.next().is_none().then_some(first)
}

/// Rewrites a parser's message as a [`SpecError`].
fn spec_error(file: &str, place: Option<(usize, usize)>, field: String, message: &str) -> SpecError {
    let (found, wanted) = message.rsplit_once("expected ").unwrap_or((message, ""));
    let mut hint = None;
    if message.starts_with("unknown field") || message.starts_with("unknown value") {
        let quoted: Vec<&str> = message.split('`').skip(1).step_by(2).collect();
        if let [wrong, allowed @ ..] = quoted.as_slice() {
            hint = nearest(wrong, allowed.iter().copied()).map(|name| format!("did you mean `{name}`?"));
        }
    } else if message.starts_with("invalid type") {
        if message.contains("unit value") || message.contains(": null") {
            hint = Some("the value is missing".to_owned());
        } else if wanted == "a string" && !found.contains("map") && !found.contains("sequence") {
            hint = Some("put the value between quotes".to_owned());
        } else if wanted == "a sequence" {
            hint = Some("a list is wanted: `[…]`, or lines that begin with `- `".to_owned());
        }
    }
    let words = if message.contains("more than one document") {
        "the file holds several documents (`---`); a spec file holds one project".to_owned()
    } else {
        message.to_owned()
    };
    let message = words.replace("unit value", "nothing");
    SpecError {
        file: file.to_owned(),
        place,
        field,
        message,
        hint,
    }
}
