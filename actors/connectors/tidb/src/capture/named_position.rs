//! Finds the position of a TSO that a user has named (`start_position`).

use oms_core::{Failure, TsoPosition, codes};

use super::{changefeed::Changefeed, continuity};
use crate::tso;

/// By how much the clocks of TiCDC and of the cluster may differ.
const CLOCK_SKEW_MS: i64 = 5_000;

/// The position at the TSO, with each partition at its oldest message. `now` is the cluster's present TSO.
///
/// Capture proves that a topic which has all its messages began in time. Of a partition that has lost some, the oldest one must
/// have been written before the TSO: no change is written before it commits.
pub(crate) async fn find(changefeed: &Changefeed, text: &str, now: u64) -> Result<TsoPosition, Failure> {
    let at = text
        .trim()
        .parse::<u64>()
        .ok()
        .filter(|at| (1..=now).contains(at));
    let at = at.ok_or_else(|| {
        let detail = format!("start_position: {text:?} is no TSO up to the present one, {now}");
        Failure::new(codes::api::INVALID_ARGUMENT, detail)
    })?;
    let (topic, watermarks) = (changefeed.topic.name(), changefeed.watermarks().await?);
    for (partition, (low, high)) in watermarks.iter().enumerate().filter(|(_, (low, _))| *low > 0) {
        let written_ms = match low < high {
            true => continuity::read(changefeed, partition, *low, |message| message.time_ms).await?,
            false => None,
        };
        if written_ms.is_none_or(|ms| ms.saturating_add(CLOCK_SKEW_MS) > tso::micros(at) / 1_000) {
            let detail = format!(
                "partition {partition} of topic `{topic}` no longer has the messages from before TSO {at}"
            );
            return Err(Failure::new(codes::src::LOG_PURGED, detail));
        }
    }
    Ok(TsoPosition {
        tso: at,
        topic: topic.to_owned(),
        offsets: watermarks.into_iter().map(|(low, _)| low).collect(),
        ..TsoPosition::default()
    })
}
