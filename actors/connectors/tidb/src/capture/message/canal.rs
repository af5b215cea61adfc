//! Parses TiCDC's canal-json messages with the TiDB extension: one event in each message.

use std::collections::BTreeMap;

use jiff::tz::TimeZone;
use oms_core::TableName;
use serde::Deserialize;

use super::{
    Event, EventBody, ParseError, RowEvent, RowImage, TableFilter, full_before_image, text_default, time_zone,
};

type Values = BTreeMap<String, Option<String>>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Message {
    #[serde(default)]
    database: String,
    #[serde(default)]
    table: String,
    pk_names: Option<Vec<String>>,
    is_ddl: bool,
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    sql: String,
    mysql_type: Option<BTreeMap<String, String>>,
    data: Option<Vec<Values>>,
    old: Option<Vec<Values>>,
    #[serde(rename = "_tidb")]
    extension: Option<Extension>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Extension {
    commit_ts: Option<u64>,
    watermark_ts: Option<u64>,
    #[serde(default)]
    only_handle_key: bool,
    #[serde(default)]
    claim_check_location: String,
}

pub(super) fn event(value: &[u8], zone: &TimeZone, wanted: TableFilter<'_>) -> Result<Event, ParseError> {
    const NO_TIME: ParseError = "a message of canal-json has no commit time";
    let mut message: Message = serde_json::from_slice(value).map_err(|_| {
        "the message is neither of the open protocol nor of canal-json, or large-message-handle-compression has packed it"
    })?;
    let extension = message.extension.take().ok_or(
        "a message of canal-json lacks the TiDB extension: the changefeed needs enable-tidb-extension=true",
    )?;
    if message.kind == "TIDB_WATERMARK" {
        let (tso, body) = (extension.watermark_ts.ok_or(NO_TIME)?, EventBody::Resolved);
        return Ok(Event { tso, body });
    }
    let tso = extension.commit_ts.ok_or(NO_TIME)?;
    let table = TableName::new(message.database.clone(), message.table.clone());
    let body = match message.is_ddl {
        true => EventBody::Ddl {
            table,
            statement: message.sql,
        },
        false if !wanted(&table) => EventBody::Row(RowEvent::without_images(table)),
        false => {
            let key_only = extension.only_handle_key || !extension.claim_check_location.is_empty();
            EventBody::Row(row(message, key_only, zone)?)
        }
    };
    Ok(Event { tso, body })
}

fn row(message: Message, key_only: bool, zone: &TimeZone) -> Result<RowEvent, ParseError> {
    let types = message.mysql_type.unwrap_or_default();
    let mut is_incomplete = key_only;
    let mut read = |rows: Option<Vec<Values>>| {
        let [values] = <[Values; 1]>::try_from(rows.unwrap_or_default())
            .map_err(|_| "a change of canal-json does not hold exactly one row")?;
        image(values, &types, zone, &mut is_incomplete)
    };
    let data = read(message.data)?;
    let (before, after) = match message.kind.as_str() {
        "INSERT" => (None, Some(data)),
        "DELETE" => (Some(data), None),
        "UPDATE" => (Some(full_before_image(read(message.old)?, &data)), Some(data)),
        _ => return Err("a message of canal-json is of an unknown type"),
    };
    let may_move = match (&before, &after, message.pk_names.filter(|key| !key.is_empty())) {
        (Some(before), Some(after), Some(key)) => key.iter().any(|name| before.get(name) != after.get(name)),
        // A unique key is not named.
        (Some(_), Some(_), None) => true,
        _ => false,
    };
    Ok(RowEvent {
        table: TableName::new(message.database, message.table),
        before,
        after,
        may_move,
        as_sent: Default::default(),
        is_incomplete,
    })
}

fn image(
    values: Values,
    types: &BTreeMap<String, String>,
    zone: &TimeZone,
    is_incomplete: &mut bool,
) -> Result<RowImage, ParseError> {
    let mut image = RowImage::new();
    for (name, value) in values {
        let ty = types.get(&name).ok_or("a column of canal-json has no type")?;
        // With content-compatible, lengths and members follow the name.
        let ty = ty.split(['(', ' ']).next().unwrap_or_default();
        let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
        let value = match value {
            None => None,
            Some(text) if ty.ends_with("blob") || ty.ends_with("binary") => {
                let bytes: Result<Vec<u8>, _> = text.chars().map(u8::try_from).collect();
                Some(bytes.map_err(|_| "a binary string of canal-json is not ISO 8859-1")?)
            }
            Some(text) if ty == "timestamp" => match time_zone::to_utc(&text, zone)? {
                Some(utc) => Some(utc.into_bytes()),
                None => {
                    *is_incomplete = true;
                    continue;
                }
            },
            Some(text) if matches!(ty, "enum" | "set") && !is_digits(&text) => {
                Some(text_default::label(&text))
            }
            Some(text) if ty == "bit" && !is_digits(&text) => match text_default::bits(&text) {
                Some(number) => Some(number),
                None => {
                    *is_incomplete = true;
                    continue;
                }
            },
            Some(text) => Some(text.into_bytes()),
        };
        image.insert(name, value);
    }
    Ok(image)
}
