//! Stores apply workers' states and the component's notes as journal entries.

use std::collections::BTreeMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use oms_core::{ApplyCheckpoint, Failure, LaneId, LaneState, codes};

/// The name prefix of the entries that hold a lane's state.
const LANE_PREFIX: &str = "lane/";
/// The name prefix of the entries that are notes.
const NOTE_PREFIX: &str = "note/";

/// The entry of a lane's state.
pub fn lane_entry(lane: LaneId, state: &LaneState) -> Result<(String, Option<String>), Failure> {
    let text = serde_json::to_string(state)
        .map_err(|e| Failure::new(codes::apply::INTERNAL, "writing a lane's state").with_source(e))?;
    Ok((format!("{LANE_PREFIX}{}", lane.0), Some(text)))
}

/// The entry of a note.
pub fn note_entry(name: &str, note: Option<&Bytes>) -> (String, Option<String>) {
    (
        format!("{NOTE_PREFIX}{name}"),
        note.map(|n| BASE64_STANDARD.encode(n)),
    )
}

/// Reads the apply checkpoint from journal entries.
pub fn checkpoint(entries: &BTreeMap<String, String>) -> Result<Option<ApplyCheckpoint>, Failure> {
    let lanes = entries
        .iter()
        .filter(|(name, _)| name.starts_with(LANE_PREFIX))
        .map(|(_, text)| serde_json::from_str::<LaneState>(text))
        .collect::<Result<Vec<_>, _>>()
        .map_err(|e| Failure::new(codes::apply::INTERNAL, "reading a lane's state").with_source(e))?;
    Ok(ApplyCheckpoint::from_lanes(lanes))
}

/// The notes among entries.
pub fn notes(entries: &BTreeMap<String, String>) -> Result<BTreeMap<String, Bytes>, Failure> {
    entries
        .iter()
        .filter_map(|(name, text)| Some((name.strip_prefix(NOTE_PREFIX)?, text)))
        .map(|(name, text)| {
            let note = BASE64_STANDARD
                .decode(text)
                .map_err(|e| Failure::new(codes::apply::INTERNAL, "reading a note").with_source(e))?;
            Ok((name.to_owned(), Bytes::from(note)))
        })
        .collect()
}
