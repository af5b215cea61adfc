//! TiCDC's open protocol: a batch of events, with their keys in the message's key and their values in its value.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use jiff::tz::TimeZone;
use oms_core::TableName;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{
    Event, EventBody, ParseError, RowEvent, RowImage, TableFilter, full_before_image, go_string,
    text_default, time_zone,
};

/// The prefix of every key.
pub(super) const VERSION: [u8; 8] = 1u64.to_be_bytes();

/// VARCHAR and CHAR, which stand for VARBINARY and BINARY too.
const STRING_CODES: [u8; 3] = [15, 253, 254];

const BINARY_FLAG: u64 = 1;
/// The flags of the chosen key, the primary key and unique keys.
const KEY_FLAGS: u64 = 2 | 8 | 16;

const NOT_JSON: ParseError = "the value of an event of the open protocol is not its JSON; a changefeed with \
                              large-message-handle-compression cannot be read";

#[derive(Debug, Deserialize)]
pub(super) struct Key {
    pub(super) ts: u64,
    #[serde(rename = "t")]
    pub(super) kind: u8,
    #[serde(default, rename = "scm")]
    database: String,
    #[serde(default, rename = "tbl")]
    pub(super) table: String,
    #[serde(default, rename = "ohk")]
    only_handle_key: bool,
    #[serde(default, rename = "ccl")]
    claim_check_location: String,
}

type Columns<'m> = BTreeMap<String, Column<'m>>;

#[derive(Deserialize)]
struct RowValue<'m> {
    #[serde(borrow, rename = "u")]
    new: Option<Columns<'m>>,
    #[serde(borrow, rename = "p")]
    old: Option<Columns<'m>>,
    #[serde(borrow, rename = "d")]
    deleted: Option<Columns<'m>>,
}

#[derive(Deserialize)]
struct Column<'m> {
    #[serde(rename = "t")]
    code: u8,
    #[serde(rename = "f")]
    flags: Option<u64>,
    /// Raw, so that no number is rounded on the way.
    #[serde(borrow, rename = "v")]
    value: &'m RawValue,
}

#[derive(Deserialize)]
struct DdlValue {
    #[serde(rename = "q")]
    statement: String,
}

/// The events of a batch.
pub(super) fn events(
    key: &[u8],
    value: &[u8],
    zone: &TimeZone,
    wanted: TableFilter<'_>,
) -> Result<Vec<Event>, ParseError> {
    let event = |(key, value): (Key, &[u8])| {
        let table = TableName::new(key.database, key.table);
        let body = match key.kind {
            1 if !wanted(&table) => EventBody::Row(RowEvent::without_images(table)),
            1 => {
                let key_only = key.only_handle_key || !key.claim_check_location.is_empty();
                EventBody::Row(row(table, value, key_only, zone)?)
            }
            2 => {
                let DdlValue { statement } = serde_json::from_slice(value).map_err(|_| NOT_JSON)?;
                EventBody::Ddl { table, statement }
            }
            3 => EventBody::Resolved,
            _ => return Err("an event of the open protocol is of an unknown type"),
        };
        Ok(Event { tso: key.ts, body })
    };
    batch(key, value)?.into_iter().map(event).collect()
}

/// The keys of a batch, each with its value.
pub(super) fn batch<'m>(key: &[u8], mut value: &'m [u8]) -> Result<Vec<(Key, &'m [u8])>, ParseError> {
    const MISMATCHED_BATCH: ParseError = "the keys and values of a batch of the open protocol do not match";
    let mut keys = key.strip_prefix(&VERSION).ok_or(MISMATCHED_BATCH)?;
    let mut all = Vec::new();
    while !keys.is_empty() {
        let key = serde_json::from_slice(frame(&mut keys).ok_or(MISMATCHED_BATCH)?);
        let key = key.map_err(|_| "the key of an event of the open protocol is not its JSON")?;
        all.push((key, frame(&mut value).ok_or(MISMATCHED_BATCH)?));
    }
    value.is_empty().then_some(all).ok_or(MISMATCHED_BATCH)
}

fn frame<'m>(rest: &mut &'m [u8]) -> Option<&'m [u8]> {
    let (length, behind) = rest.split_first_chunk()?;
    let (frame, behind) = behind.split_at_checked(u64::from_be_bytes(*length).try_into().ok()?)?;
    *rest = behind;
    Some(frame)
}

pub(super) fn row(
    table: TableName,
    value: &[u8],
    key_only: bool,
    zone: &TimeZone,
) -> Result<RowEvent, ParseError> {
    let RowValue { new, old, deleted } = serde_json::from_slice(value).map_err(|_| NOT_JSON)?;
    let as_sent = [
        with_backslash(new.iter().filter(|_| old.is_some()).chain(&old).chain(&deleted)),
        with_backslash(&new),
    ];

    let mut is_incomplete = key_only;
    let mut read = |columns: &Columns<'_>| image(columns, zone, &mut is_incomplete);
    let (before, after, may_move) = match (new, old, deleted) {
        (None, None, Some(deleted)) => (Some(read(&deleted)?), None, false),
        (Some(new), None, None) => (None, Some(read(&new)?), false),
        (Some(new), Some(old), None) => {
            let after = read(&new)?;
            let before = full_before_image(read(&old)?, &after);
            let mut keys = new
                .iter()
                .filter(|(_, c)| c.flags.is_some_and(|f| f & KEY_FLAGS != 0));
            let may_move = keys.any(|(name, _)| before.get(name) != after.get(name));
            (Some(before), Some(after), may_move)
        }
        _ => return Err("a row of the open protocol is neither written nor deleted"),
    };
    Ok(RowEvent {
        table,
        before,
        after,
        as_sent,
        may_move,
        is_incomplete,
    })
}

/// The strings that contain a backslash. Later columns replace earlier ones of the same name.
fn with_backslash<'c, 'm: 'c>(parts: impl IntoIterator<Item = &'c Columns<'m>>) -> RowImage {
    let mut strings = RowImage::new();
    for (name, column) in parts.into_iter().flatten() {
        let raw = column.value.get();
        let text = (STRING_CODES.contains(&column.code) && raw.contains('\\'))
            .then(|| serde_json::from_str::<String>(raw).ok())
            .flatten();

        match text.filter(|text| text.contains('\\')) {
            Some(text) => strings.insert(name.clone(), Some(text.into_bytes())),
            None => strings.remove(name),
        };
    }
    strings
}

fn image(columns: &Columns<'_>, zone: &TimeZone, is_incomplete: &mut bool) -> Result<RowImage, ParseError> {
    const WRONG_TYPE: ParseError = "a value of the open protocol is not of its column's type";
    let mut image = RowImage::new();
    for (name, column) in columns {
        let flags = column
            .flags
            .ok_or("a row has no column flags, as from TiCDC before 4.0.5: upgrade TiCDC")?;
        let raw = column.value.get();
        let text = || serde_json::from_str::<String>(raw).map_err(|_| WRONG_TYPE);
        let value = match column.code {
            _ if raw == "null" => None,
            // Integers, FLOAT, DOUBLE, YEAR, BIT, ENUM and SET.
            1..=5 | 8 | 9 | 13 | 16 | 247 | 248 if text_default::is_number(raw) => {
                Some(raw.as_bytes().to_vec())
            }
            1..=5 | 8 | 9 | 13 => {
                let quoted = text()?;
                Some(
                    text_default::is_number(&quoted)
                        .then(|| quoted.into_bytes())
                        .ok_or(WRONG_TYPE)?,
                )
            }
            247 | 248 => Some(text_default::label(&text()?)),
            16 => match text_default::bits(&text()?) {
                Some(number) => Some(number),
                None => {
                    *is_incomplete = true;
                    continue;
                }
            },
            7 => match time_zone::to_utc(&text()?, zone)? {
                Some(utc) => Some(utc.into_bytes()),
                None => {
                    *is_incomplete = true;
                    continue;
                }
            },
            // A first reading, which `RowEvent::as_sent` overrides.
            code if STRING_CODES.contains(&code) && flags & BINARY_FLAG != 0 => {
                let text = text()?;
                Some(go_string::unescape(&text).unwrap_or_else(|| text.into_bytes()))
            }
            // Dates, times, characters, VECTOR, JSON and DECIMAL.
            10..=12 | 14 | 15 | 253 | 254 | 225 | 245 | 246 => Some(text()?.into_bytes()),
            249..=252 => Some(STANDARD.decode(text()?).map_err(|_| WRONG_TYPE)?),
            _ => return Err("a column of the open protocol is of an unknown type"),
        };
        image.insert(name.clone(), value);
    }
    Ok(image)
}
