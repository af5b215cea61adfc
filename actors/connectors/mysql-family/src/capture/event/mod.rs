//! Parses the events of a binary log.

pub(super) mod checksum;
pub(super) mod compressed;
pub(super) mod error;
pub(super) mod event_header;
pub(super) mod event_kind;
pub(super) mod format_description;
pub(super) mod gtid_event;
pub(super) mod payload;
pub(super) mod query_event;
pub(super) mod rows_event;
pub(super) mod table_map;
