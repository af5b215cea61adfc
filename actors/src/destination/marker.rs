//! Marker records, which show whether a destination still has writes that the checkpoint does not cover: imports,
//! objects added to a running project, and DDL applied by hand.

use bytes::Bytes;
use oms_core::{Claim, ComponentId, ComponentKind, Failure, Position, Record};

use super::{DestinationSink, ProjectDestination};

const RECORD_LIST: &str = "markers";
const PAGE_RECORDS: u32 = 1_000;

/// A marker record. It is never changed or removed before the project is released, so that restored metadata still
/// finds the marker it refers to.
pub(super) struct DestinationMarker {
    pub(super) number: u64,
    /// The end of the source's log when an import had finished.
    pub(super) imported_at: Option<Position>,
}

impl ProjectDestination {
    /// A component's markers from a number on, ascending.
    pub(super) async fn markers(
        &self,
        kind: ComponentKind,
        from: u64,
    ) -> Result<Vec<DestinationMarker>, Failure> {
        let mut markers: Vec<DestinationMarker> = Vec::new();
        let DestinationSink::Database(sink) = &self.target else {
            return Ok(markers);
        };
        let Some(records) = sink.records(&ComponentId::new(self.project.clone(), kind)) else {
            return Ok(markers);
        };
        loop {
            let from = markers.last().map_or(from, |last| last.number.saturating_add(1));
            let page = records.read(RECORD_LIST, from, PAGE_RECORDS).await?;
            markers.extend(page.iter().map(|record| {
                DestinationMarker {
                    number: record.number,
                    imported_at: std::str::from_utf8(&record.content)
                        .ok()
                        .and_then(|text| Position::decode(text).ok()),
                }
            }));
            if page.len() < PAGE_RECORDS as usize {
                return Ok(markers);
            }
        }
    }

    /// Writes a marker under the component's claim and gives its number. Numbers are times, because a counter would go back
    /// with the destination.
    pub(super) async fn write_marker(
        &self,
        kind: ComponentKind,
        claim: &dyn Claim,
        now_ms: i64,
        imported_at: Option<&Position>,
    ) -> Result<u64, Failure> {
        let now = now_ms.unsigned_abs().max(1);
        let later = self.markers(kind, now).await?;
        let number = later.last().map_or(now, |last| last.number.saturating_add(1));
        let record = Record {
            list: RECORD_LIST.to_owned(),
            number,
            content: Bytes::from(imported_at.map(Position::encode).unwrap_or_default()),
        };
        claim.record_writer()?.put(&[record]).await?;
        Ok(number)
    }
}
