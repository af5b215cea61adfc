//! Encodes messages as TiCDC's documentation describes them. It shares no code with the decoders.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};

use super::{
    cluster::{Change, Column, Event, Row, Table},
    profile::AS_TEXT,
};

/// Rows above this size are sent by their keys.
pub(super) const LARGE: usize = 100_000;

/// Key and value of a message of Kafka.
pub(super) type Message = (Vec<u8>, Vec<u8>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// The open protocol; large rows with `handle-key-only`.
    Open,
    /// The Open Protocol without old values, the default of TiCDC 4.0.
    OpenWithoutOldValues,
    /// canal-json with the extension and `only-output-updated-columns`; large rows with `claim-check`.
    Canal,
}

impl Format {
    pub(super) fn mark(self, tso: u64) -> Message {
        match self {
            Self::Canal => canal(json!({"type": "TIDB_WATERMARK", "_tidb": {"watermarkTs": tso}})),
            _ => batch([(json!({"ts": tso, "t": 3}), None)]),
        }
    }

    /// The messages of these events, in order.
    pub(super) fn messages(self, events: &[&Event]) -> Vec<Message> {
        match self {
            Self::Canal => events.iter().map(|event| canal_event(event)).collect(),
            _ => {
                let open = |event: &&Event| open_event(event, self == Self::Open);
                events
                    .chunks(4)
                    .map(|some| batch(some.iter().map(open)))
                    .collect()
            }
        }
    }
}

fn is_large(images: [&Option<Row>; 2]) -> bool {
    let values = images.into_iter().flatten().flatten().flatten();
    values.map(Vec::len).sum::<usize>() > LARGE
}

fn image(table: &Table, row: &Row, key_only: bool, cell: impl Fn(&Column, Option<&[u8]>) -> Value) -> Value {
    let cells = table
        .columns
        .iter()
        .zip(row)
        .filter(|(column, _)| column.is_key || !key_only);
    Value::Object(
        cells
            .map(|(c, value)| (c.name.clone(), cell(c, value.as_deref())))
            .collect(),
    )
}

/// Go's JSON replaces what is not UTF-8.
fn as_text(value: &[u8]) -> String {
    String::from_utf8_lossy(&value[AS_TEXT.len()..]).into_owned()
}

fn is_binary(column: &Column) -> bool {
    column.data_type.ends_with("binary") || column.data_type.ends_with("blob")
}

fn batch(events: impl IntoIterator<Item = (Value, Option<Value>)>) -> Message {
    let (mut keys, mut values) = (1u64.to_be_bytes().to_vec(), Vec::new());
    for (key, value) in events {
        let value = value.map(|value| value.to_string()).unwrap_or_default();
        for (out, text) in [(&mut keys, key.to_string()), (&mut values, value)] {
            out.extend((text.len() as u64).to_be_bytes());
            out.extend_from_slice(text.as_bytes());
        }
    }
    (keys, values)
}

fn open_event(event: &Event, old_values: bool) -> (Value, Option<Value>) {
    let mut key = json!({"ts": event.tso, "scm": event.table.database, "tbl": event.table.name, "t": 1});
    let (before, after) = match &event.change {
        Change::Ddl(statement) => {
            key["t"] = 2.into();
            return (key, Some(json!({"q": statement, "t": 5})));
        }
        Change::Row { before, after } => (before, after),
    };
    let large = is_large([before, after]);
    if large {
        key["ohk"] = true.into();
    }
    let image = |row, key_only| image(&event.table, row, key_only, open_cell);
    let value = match (before, after) {
        (Some(before), Some(after)) if old_values => {
            json!({"u": image(after, large), "p": image(before, large)})
        }
        (_, Some(after)) => json!({"u": image(after, large)}),
        (before, None) => json!({"d": image(before.as_ref().unwrap(), large || !old_values)}),
    };
    (key, Some(value))
}

fn open_cell(column: &Column, value: Option<&[u8]>) -> Value {
    let codes = "tinyint 1 smallint 2 int 3 float 4 double 5 timestamp 7 bigint 8 mediumint 9 date 10 time 11 datetime 12 year 13 \
                 varchar 15 varbinary 15 bit 16 json 245 decimal 246 enum 247 set 248 mediumtext 250 mediumblob 250 text 252 \
                 blob 252 char 254 binary 254";
    let code = codes
        .split(' ')
        .skip_while(|word| *word != column.data_type)
        .nth(1);
    let code: u8 = code.unwrap().parse().unwrap();
    let value = value.map(|bytes| match code {
        _ if bytes.starts_with(AS_TEXT) => Value::from(as_text(bytes)),
        1..=5 | 8 | 9 | 13 | 16 | 247 | 248 => serde_json::from_slice(bytes).unwrap(),
        249..=252 => STANDARD.encode(bytes).into(),
        _ if is_binary(column) => {
            let escaped = |byte: &u8| match byte {
                b'\n' => r"\n".to_owned(),
                b'"' | b'\\' => format!("\\{}", char::from(*byte)),
                b' '..=b'~' => char::from(*byte).to_string(),
                _ => format!("\\x{byte:02x}"),
            };
            bytes.iter().map(escaped).collect::<String>().into()
        }
        _ => Value::from(std::str::from_utf8(bytes).unwrap()),
    });
    let flags = u8::from(is_binary(column)) | if column.is_key { 2 | 8 } else { 64 };
    json!({"t": code, "f": flags, "v": value})
}

fn canal(fields: Value) -> Message {
    let mut message = json!({
        "id": 0, "database": "", "table": "", "pkNames": null, "isDdl": false, "es": 0,
        // The time of sending, which differs between replays.
        "ts": rand::random::<u32>(),
        "sql": "", "sqlType": null, "mysqlType": null, "data": null, "old": null,
    });
    message
        .as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    (Vec::new(), message.to_string().into_bytes())
}

fn canal_event(event: &Event) -> Message {
    let table = &*event.table;
    let mut fields =
        json!({"database": table.database, "table": table.name, "_tidb": {"commitTs": event.tso}});
    let (before, after) = match &event.change {
        Change::Ddl(statement) => {
            (fields["isDdl"], fields["type"], fields["sql"]) =
                (true.into(), "ALTER".into(), statement.as_str().into());
            return canal(fields);
        }
        Change::Row { before, after } => (before, after),
    };
    let large = is_large([before, after]);
    if large {
        fields["_tidb"]["claimCheckLocation"] = "file:///nowhere/1.json".into();
    }
    let cell = |column: &Column, value: Option<&[u8]>| {
        Value::from(value.map(|bytes| match is_binary(column) {
            _ if bytes.starts_with(AS_TEXT) => as_text(bytes),
            true => bytes.iter().copied().map(char::from).collect(),
            false => String::from_utf8(bytes.to_vec()).unwrap(),
        }))
    };
    let image = |row| image(table, row, large, cell);
    let types = table
        .columns
        .iter()
        .map(|c| (c.name.clone(), c.data_type.as_str().into()));
    fields["mysqlType"] = Map::from_iter(types).into();
    fields["pkNames"] = table
        .columns
        .iter()
        .filter(|c| c.is_key)
        .map(|c| c.name.as_str())
        .collect();
    let (kind, data) = match (before, after) {
        (Some(before), Some(after)) => {
            let (mut old, data) = (image(before), image(after));
            old.as_object_mut()
                .unwrap()
                .retain(|name, value| data[name] != *value);
            fields["old"] = json!([old]);
            ("UPDATE", data)
        }
        (None, Some(after)) => ("INSERT", image(after)),
        (before, None) => ("DELETE", image(before.as_ref().unwrap())),
    };
    (fields["type"], fields["data"]) = (kind.into(), json!([data]));
    canal(fields)
}
