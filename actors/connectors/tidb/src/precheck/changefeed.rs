//! Checks that the changefeed is running and uses a supported protocol.

use std::time::{Duration, Instant};

use oms_core::{Failure, PrecheckItem, PrecheckKey, PrecheckPlan, codes};
use oms_kafka::TopicMessage;

use super::{SIDE, skippable_failure};
use crate::{
    capture::{
        changefeed::{self, Changefeed, blocking},
        message::{self, EventBody, Protocol},
    },
    tso,
};

const KEY: PrecheckKey = PrecheckKey::DbChangefeed;
/// Messages at the end of each partition that are read.
const TAIL_MESSAGES: i64 = 16;
/// How long marks are waited for. TiCDC sends one every second.
const RESOLVED_MARK_TIMEOUT: Duration = Duration::from_secs(10);
/// Seconds by which the resolved marks may lag.
const MAX_LAG_SECONDS: i64 = 60;

/// The resolved marks and the protocol at the end of the topic.
struct TopicTail {
    /// The highest mark of each partition.
    marks: Vec<Option<u64>>,
    protocol: Option<Protocol>,
}

pub(super) async fn item(changefeed: Option<&Changefeed>, plan: &PrecheckPlan, now: u64) -> PrecheckItem {
    let failed = |e: Failure| PrecheckItem::failed(KEY, SIDE, &e, e.code().action());
    let Some(changefeed) = changefeed else {
        let missing = changefeed::not_configured();
        let action = format!(
            "{} To copy and verify only, leave out the incremental step: `omsnode migrate --no-incremental`.",
            missing.code().action()
        );
        return PrecheckItem::failed(KEY, SIDE, &missing, &action);
    };
    let TopicTail { marks, protocol } = match read_tail(changefeed).await {
        Ok(seen) => seen,
        Err(e) if e.code() == codes::tidb::FOREIGN_MESSAGE => {
            let action = "Create the changefeed on a topic of its own, with protocol=open-protocol, or with protocol=canal-json \
                          and enable-tidb-extension=true.";
            return PrecheckItem::failed(KEY, SIDE, &e, action);
        }
        Err(e) => return failed(e),
    };
    let topic = changefeed.topic.name();
    let silent = |detail| failed(Failure::new(codes::tidb::CHANGEFEED_SILENT, detail)).skippable();
    if let Some(partition) = marks.iter().position(Option::is_none) {
        return silent(format!(
            "partition {partition} of topic `{topic}` has no resolved mark"
        ));
    }
    let lowest = marks.iter().flatten().min().copied().unwrap_or_default();
    let lag = (tso::micros(now) - tso::micros(lowest)) / 1_000_000;
    if lag > MAX_LAG_SECONDS {
        return silent(format!(
            "the resolved marks of topic `{topic}` are {lag} s behind"
        ));
    }
    let name = match protocol {
        Some(Protocol::Open) => "the open protocol",
        _ => "canal-json",
    };
    let message = format!(
        "all {} partitions of topic `{topic}` have recent marks in {name}; the changefeed's filter cannot be seen, and must \
         include every selected table",
        marks.len()
    );
    match protocol == Some(Protocol::Open) && !plan.needs_old_rows.is_empty() {
        true => skippable_failure(
            KEY,
            format!(
                "{message}; row filters and messages need old values, which the open protocol may leave out"
            ),
            "Without them an update is taken for an insert. Use protocol=canal-json with enable-tidb-extension=true. Or make sure \
             that neither enable-old-value nor output-old-value is off, and add DB_CHANGEFEED to `precheck.skip`.",
        ),
        false => PrecheckItem::passed(KEY, SIDE, message),
    }
}

async fn read_tail(changefeed: &Changefeed) -> Result<TopicTail, Failure> {
    let watermarks = changefeed.watermarks().await?;
    let (topic, zone) = (changefeed.topic.clone(), changefeed.zone.clone());
    blocking(move || {
        let mut next: Vec<i64> = watermarks
            .iter()
            .map(|(low, high)| *low.max(&(high - TAIL_MESSAGES)))
            .collect();
        let mut seen = TopicTail {
            marks: vec![None; next.len()],
            protocol: None,
        };
        let reader = topic.reader()?;
        reader.start(&next)?;
        let end = Instant::now() + RESOLVED_MARK_TIMEOUT;
        while Instant::now() < end {
            let is_read = next.iter().zip(&watermarks).all(|(next, (_, high))| next >= high);
            if is_read && seen.marks.iter().all(Option::is_some) {
                break;
            }
            let take = |m: TopicMessage<'_>| {
                let place = || {
                    format!(
                        "topic `{}`, partition {}, offset {}",
                        topic.name(),
                        m.partition,
                        m.offset
                    )
                };
                let events = message::events(m.key, m.value, &zone).map_err(|e| e.context(place()))?;
                let marks = events
                    .iter()
                    .filter(|e| e.body == EventBody::Resolved)
                    .map(|e| e.tso);
                if let (Some(mark), Some(next)) = (seen.marks.get_mut(m.partition), next.get_mut(m.partition))
                {
                    (*mark, *next) = (marks.max().max(*mark), m.offset + 1);
                }
                seen.protocol = Some(Protocol::from_key(m.key));
                Ok::<_, Failure>(())
            };
            reader.poll(Duration::from_millis(100), take)?.transpose()?;
        }
        Ok(seen)
    })
    .await
}
