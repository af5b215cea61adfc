//! The record in which a capture lists a statement's possible indirect writes, beyond the tables that it names.

use bytes::Bytes;
use oms_core::TableName;
use serde::{Deserialize, Serialize};

use crate::capture::event::{
    error::EventError,
    event_header::{EventHeader, FLAG_IGNORABLE},
    event_kind,
};

/// The tables that a statement's triggers, views and stored routines may write. It is stored in change logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct IndirectWrites {
    /// Tables, each with the object that writes it.
    pub(crate) tables: Vec<(TableName, String)>,
    /// Databases of which any table may be written, each with the reason.
    pub(crate) databases: Vec<(String, String)>,
    /// Why any table at all may be written.
    pub(crate) anything: Option<String>,
}

impl IndirectWrites {
    /// The type of its event. Servers' own events of this type never become records, and older versions pass it over.
    pub(crate) const KIND: u8 = event_kind::IGNORABLE;

    pub(crate) fn event(&self, timestamp: u32) -> Bytes {
        let body = serde_json::to_vec(self).unwrap_or_default();
        EventHeader::synthetic_event(Self::KIND, timestamp, FLAG_IGNORABLE, &body)
    }

    pub(crate) fn parse(body: &[u8]) -> Result<Self, EventError> {
        serde_json::from_slice(body).map_err(|_| EventError::corrupt("the note of a statement's effects"))
    }
}
