//! The topic to which TiCDC writes.

use std::sync::Arc;

use jiff::tz::TimeZone;
use oms_connector::Credentials;
use oms_core::{Failure, TsoPosition, codes};
use oms_kafka::{Topic, TopicReader};
use oms_proto::v1::Connection;
use tokio::sync::Mutex;

use super::message::parse_zone;

/// A changefeed's topic, and the time zone in which it prints.
#[derive(Clone, Debug)]
pub(crate) struct Changefeed {
    pub(crate) topic: Topic,
    pub(crate) zone: TimeZone,
    /// Kept between questions: a position is asked for often, and a client takes long to open and to close.
    asking: Arc<Mutex<Option<TopicReader>>>,
}

impl Changefeed {
    /// The changefeed that a connection names, if any. Connects to nothing.
    ///
    /// # Errors
    /// `OMS-API-0001` for settings that are missing or wrong.
    pub(crate) fn from_connection(
        connection: &Connection,
        credentials: &Credentials,
    ) -> Result<Option<Self>, Failure> {
        let invalid = |detail: String| Failure::new(codes::api::INVALID_ARGUMENT, detail);
        let (topic, zone) = (&connection.changefeed_topic, &connection.changefeed_time_zone);
        let login = match (&credentials.changefeed, topic.is_empty(), zone.is_empty()) {
            (None, true, true) => return Ok(None),
            // Opened for a question that needs only SQL.
            (None, false, false) if !connection.changefeed_kafka.is_empty() => return Ok(None),
            (Some(login), false, false) => login,
            _ => {
                let detail = "a changefeed needs all of --changefeed-kafka, --changefeed-topic and --changefeed-time-zone";
                return Err(invalid(detail.to_owned()));
            }
        };
        Ok(Some(Self {
            topic: Topic::new(login, topic).map_err(|e| e.context("changefeed_kafka, changefeed_topic"))?,
            zone: parse_zone(zone).ok_or_else(|| {
                invalid(format!(
                    "changefeed_time_zone: {zone:?} is neither an offset such as +08:00 nor a zone in this node's tzdata"
                ))
            })?,
            asking: Arc::default(),
        }))
    }

    /// For each partition its oldest offset and its end.
    ///
    /// # Errors
    /// `OMS-TIDB-0002` when the topic does not exist; those of the brokers.
    pub(crate) async fn watermarks(&self) -> Result<Vec<(i64, i64)>, Failure> {
        let (mut asking, topic) = (self.asking.clone().lock_owned().await, self.topic.clone());
        let asked = blocking(move || {
            // A reader that fails is not used again: its login may have expired.
            let reader = asking.take().map_or_else(|| topic.reader(), Ok)?;
            let found = reader.watermarks()?;
            *asking = Some(reader);
            Ok(found)
        });
        asked.await.map_err(|failure| match failure.code() {
            code if code == codes::src::TABLE_MISSING => Failure::new(
                codes::tidb::NO_CHANGEFEED,
                format!("topic `{}` does not exist", self.topic.name()),
            ),
            _ => failure,
        })
    }

    /// Where each partition is read from to get the changes after a position. A partition or a topic that the position does not
    /// know is read from its first message.
    ///
    /// # Errors
    /// `OMS-SRC-0008` when the topic no longer has these messages; as [`Changefeed::watermarks`].
    pub(crate) async fn offsets_after(&self, from: &TsoPosition) -> Result<Vec<i64>, Failure> {
        let (name, watermarks) = (self.topic.name(), self.watermarks().await?);
        let mut offsets = match from.topic == name {
            true => from.offsets.clone(),
            false => Vec::new(),
        };
        offsets.resize(watermarks.len().max(offsets.len()), 0);
        for (partition, offset) in offsets.iter().enumerate() {
            let what = match watermarks.get(partition) {
                Some((low, high)) if (low..=high).contains(&offset) => continue,
                Some((low, _)) if offset < low => format!("begins at offset {low}"),
                _ => "ends earlier: it was created again".to_owned(),
            };
            let message = format!(
                "the changes after {from} begin at offset {offset} of partition {partition}, but topic `{name}` {what}"
            );
            return Err(Failure::new(codes::src::LOG_PURGED, message));
        }
        Ok(offsets)
    }
}

impl Drop for Changefeed {
    fn drop(&mut self) {
        // Closing a client blocks.
        let reader = Arc::get_mut(&mut self.asking).and_then(|asking| asking.get_mut().take());
        if let (Some(reader), Ok(runtime)) = (reader, tokio::runtime::Handle::try_current()) {
            runtime.spawn_blocking(move || drop(reader));
        }
    }
}

/// Runs calls of the Kafka client.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let broke = |e| Failure::new(codes::src::TRANSIENT, "a call to Kafka broke off").with_source(e);
    tokio::task::spawn_blocking(work).await.map_err(broke)?
}

/// The failure of a data source without a changefeed.
pub(crate) fn not_configured() -> Failure {
    Failure::new(
        codes::tidb::NO_CHANGEFEED,
        "the data source names no Kafka data source and topic",
    )
}
