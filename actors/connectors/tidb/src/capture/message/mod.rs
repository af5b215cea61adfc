//! Parses TiCDC messages into protocol-independent events.

mod canal;
mod go_string;
mod open;
#[cfg(test)]
mod tests;
mod text_default;
mod time_zone;

use std::collections::BTreeMap;

use jiff::tz::TimeZone;
use oms_core::{Failure, TableName, codes};

pub(crate) use go_string::unescape;
pub(crate) use text_default::LABEL;
pub(crate) use time_zone::parse_zone;

/// The values of a row by column name: numbers, dates and times as text, TIMESTAMP in UTC, ENUM, SET and BIT as numbers, text as
/// UTF-8, binary strings as they are. `None` is NULL. ENUM and SET may also be labels after [`LABEL`].
pub(crate) type RowImage = BTreeMap<String, Option<Vec<u8>>>;

/// An event parsed from a message, with its commit time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) tso: u64,
    pub(crate) body: EventBody,
}

/// The content of an event: a resolved mark, DDL or a row change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EventBody {
    /// The partition has everything that was committed before.
    Resolved,
    /// A DDL statement. The table's name is empty in one about a database.
    Ddl {
        table: TableName,
        statement: String,
    },
    Row(RowEvent),
}

/// The net change of one row by one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RowEvent {
    pub(crate) table: TableName,
    /// A delete's before image may hold the key alone. Without old values an update has none.
    pub(crate) before: Option<RowImage>,
    pub(crate) after: Option<RowImage>,
    /// For each of the two images, the strings of the open protocol that contain a backslash, as they were sent. It begins an
    /// escape only in a binary column. The message's flag for that may be stale, so the table's definition decides.
    pub(crate) as_sent: [RowImage; 2],
    /// An update that may have changed the row's key.
    pub(crate) may_move: bool,
    /// The images lack values, which TiDB must be asked for.
    pub(crate) is_incomplete: bool,
}

impl RowEvent {
    /// A change whose values are not needed.
    fn without_images(table: TableName) -> Self {
        Self {
            table,
            before: None,
            after: None,
            as_sent: Default::default(),
            may_move: false,
            is_incomplete: false,
        }
    }
}

/// Decides whether the rows of a table are needed.
pub(crate) type TableFilter<'f> = &'f dyn Fn(&TableName) -> bool;

/// The protocols that can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Open,
    CanalJson,
}

impl Protocol {
    /// The only one that a message with this key can be of.
    pub(crate) fn from_key(key: &[u8]) -> Self {
        match key.starts_with(&open::VERSION) {
            true => Self::Open,
            false => Self::CanalJson,
        }
    }
}

/// The events of one Kafka message. `zone` is TiCDC's.
///
/// # Errors
/// `OMS-TIDB-0001` for whatever is not understood. It never quotes the message.
pub(crate) fn events(key: &[u8], value: &[u8], zone: &TimeZone) -> Result<Vec<Event>, Failure> {
    events_of(key, value, zone, &|_| true)
}

/// As [`events`], but rows of tables that are not wanted have no images: their values are not parsed, so they cannot fail.
pub(crate) fn events_of(
    key: &[u8],
    value: &[u8],
    zone: &TimeZone,
    wanted: TableFilter<'_>,
) -> Result<Vec<Event>, Failure> {
    let read = match Protocol::from_key(key) {
        Protocol::Open => open::events(key, value, zone, wanted),
        Protocol::CanalJson => canal::event(value, zone, wanted).map(|event| vec![event]),
    };
    read.map_err(|message| Failure::new(codes::tidb::FOREIGN_MESSAGE, message))
}

/// Why a message cannot be read.
type ParseError = &'static str;

/// The image before an update, of which the message may hold only the columns that changed.
fn full_before_image(changed: RowImage, after: &RowImage) -> RowImage {
    let mut before = after.clone();
    before.extend(changed);
    before
}
