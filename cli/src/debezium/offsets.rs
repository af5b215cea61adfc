//! Finds a connector's offset in the forms in which Kafka Connect stores and shows offsets.

use serde_json::{Map, Value};

use super::TakeoverError;
use crate::text_file;

/// The members of an offset, as the connector wrote them.
pub(super) type StoredOffset = Map<String, Value>;

/// The start of Java's serialization of a `HashMap`, which is a stand-alone worker's offset file.
const JAVA_MAP: &[u8] = b"\xac\xed\x00\x05sr\x00\x11java.util.HashMap";
/// Bytes from there to the number of entries: the class's fields, their values and the number of buckets.
const JAVA_MAP_FIELDS: usize = 52;
/// Bytes of the class description of `byte[]`, and of a reference to it.
const JAVA_ARRAY_CLASS: usize = 17;
const JAVA_REFERENCE: usize = 4;

/// The longest answer of the REST API, which has one offset. A parsed document takes ten times its size.
const MAX_ANSWER_BYTES: usize = 8 << 20;

/// An offset with its key. `Value::Null` is a deleted offset.
struct OffsetRecord {
    connector: Option<String>,
    partition: Value,
    offset: Value,
}

impl OffsetRecord {
    /// `key` is `["NAME", PARTITION]`. Workers before Kafka 2.0 may have put both into an envelope.
    fn keyed(key: &Value, offset: &Value) -> Option<Self> {
        let key = key.get("payload").unwrap_or(key);
        Some(Self {
            connector: Some(key.get(0)?.as_str()?.to_owned()),
            partition: key.get(1)?.clone(),
            offset: offset.get("payload").unwrap_or(offset).clone(),
        })
    }
}

/// The latest offset of the connector with this name and topic prefix.
pub(super) fn find(bytes: &[u8], name: Option<&str>, prefix: &str) -> Result<StoredOffset, TakeoverError> {
    let (mut last, mut is_ambiguous) = (None::<OffsetRecord>, false);
    let keep_last = |record: OffsetRecord| {
        if record.partition.get("server").and_then(Value::as_str) == Some(prefix)
            && name.zip(record.connector.as_deref()).is_none_or(|(a, b)| a == b)
        {
            is_ambiguous |= last
                .as_ref()
                .is_some_and(|last| last.connector != record.connector);
            last = Some(record);
        }
    };
    read_records(bytes, keep_last).map_err(|message| TakeoverError(format!("the offsets: {message}")))?;
    let Some(last) = last else {
        return Err(TakeoverError(format!(
            "the offsets have none of {} with the topic prefix {prefix:?}",
            name.map_or_else(
                || "a connector".to_owned(),
                |name| format!("the connector {name:?}")
            )
        )));
    };
    if is_ambiguous {
        return Err(TakeoverError(format!(
            "several connectors have offsets with the topic prefix {prefix:?}; add `name` to the configuration"
        )));
    }
    match last.offset {
        Value::Object(offset) => Ok(offset),
        _ => Err(TakeoverError("the connector's offset was deleted".to_owned())),
    }
}

fn read_records(bytes: &[u8], mut visit: impl FnMut(OffsetRecord)) -> Result<(), String> {
    if let Some(rest) = bytes.strip_prefix(JAVA_MAP) {
        return of_offset_file(rest, visit).ok_or_else(|| "the worker's offset file is damaged".to_owned());
    }
    let text = text_file::decode(bytes).map_err(|at| format!("line {} is not UTF-8 text", at.line))?;
    if text.len() <= MAX_ANSWER_BYTES
        && let Ok(document) = serde_json::from_str::<Value>(&text)
        && let Some(offsets) = document.get("offsets").and_then(Value::as_array)
    {
        let record = |entry: &Value| OffsetRecord {
            connector: None,
            partition: entry["partition"].clone(),
            offset: entry["offset"].clone(),
        };
        offsets.iter().map(record).for_each(visit);
        return Ok(());
    }
    for (number, line) in text.lines().map(str::trim).enumerate() {
        // The console consumer and kcat end with such lines.
        if line.is_empty() || line.starts_with("Processed a total of") || line.starts_with("% Reached end") {
            continue;
        }
        visit(of_dump_line(line).ok_or_else(|| {
            format!(
                "line {} is not a key and a value of the offsets topic, and the file is not the answer to GET /connectors/NAME/offsets",
                number + 1
            )
        })?);
    }
    Ok(())
}

/// Parses a key, a separator and a value, or a line of `kcat -J`.
fn of_dump_line(line: &str) -> Option<OffsetRecord> {
    let line = line
        .get(line.find(['[', '{'])?..)
        .filter(|line| line.len() <= MAX_ANSWER_BYTES)?;
    let mut values = serde_json::Deserializer::from_str(line).into_iter::<Value>();
    let first = values.next()?.ok()?;
    let (key, value) = match first.get("key").and_then(Value::as_str) {
        Some(key) => (
            serde_json::from_str::<Value>(key).ok()?,
            first.get("payload")?.as_str().unwrap_or_default(),
        ),
        None => (first.clone(), line.get(values.byte_offset()..)?),
    };
    let value = value.trim_start_matches(|c: char| c != '{' && !c.is_alphanumeric());
    let offset = match value {
        "" | "NULL" => Value::Null,
        value => serde_json::from_str(value).ok()?,
    };
    OffsetRecord::keyed(&key, &offset)
}

fn of_offset_file(mut rest: &[u8], mut visit: impl FnMut(OffsetRecord)) -> Option<()> {
    advance(&mut rest, JAVA_MAP_FIELDS)?;
    for _ in 0..java_length(&mut rest)? {
        let (key, offset) = (java_json(&mut rest)?, java_json(&mut rest)?);
        visit(OffsetRecord::keyed(&key, &offset)?);
    }
    (rest == b"x").then_some(())
}

/// Reads a `byte[]` that holds JSON, or a null.
fn java_json(rest: &mut &[u8]) -> Option<Value> {
    match advance(rest, 1)? {
        b"p" => return Some(Value::Null),
        b"u" => {}
        _ => return None,
    }
    let class = match advance(rest, 1)? {
        b"r" => JAVA_ARRAY_CLASS,
        b"q" => JAVA_REFERENCE,
        _ => return None,
    };
    advance(rest, class)?;
    let length = java_length(rest)?;
    serde_json::from_slice(advance(rest, length)?).ok()
}

fn java_length(rest: &mut &[u8]) -> Option<usize> {
    let bytes: [u8; 4] = advance(rest, 4)?.try_into().ok()?;
    usize::try_from(u32::from_be_bytes(bytes)).ok()
}

fn advance<'a>(rest: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, after) = rest.split_at_checked(count)?;
    *rest = after;
    Some(taken)
}
