//! Builds the metadata that the dialect `debezium_3` sends besides rows: context headers, heartbeats and transaction
//! boundaries.

use std::{
    fmt::Write as _,
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
};

use bytes::Bytes;
use oms_codec::{
    MessageSettings, MetadataEncoder, MetadataMessage, SnapshotMarker, SourceMetadata, TransactionOrder,
    murmur2,
};
use oms_core::{DdlAnnouncement, EventCoordinates, Failure, Message, Position, TopicPlan};

use crate::{
    TopicSink,
    composer::{file, offset},
    topic_claim::existing_topic,
};

#[derive(Debug)]
struct MetadataTopic {
    name: Arc<str>,
    partitions: u32,
    encoder: MetadataEncoder,
}

impl MetadataTopic {
    async fn open(sink: &TopicSink, plan: &TopicPlan, mut encoder: MetadataEncoder) -> Result<Self, Failure> {
        let name = plan.name.as_str();
        let creation = sink.envelope.creates_topics.then(|| plan.clone());
        let partitions = existing_topic(&*sink.queue, name, creation, "heartbeats or transactions").await?;
        if let (Some(registry), Some((key, value))) = (&sink.publication.registry, encoder.avro_schemas()) {
            let key = registry.register(&format!("{name}-key"), key).await?;
            let value = registry.register(&format!("{name}-value"), value).await?;
            encoder.set_registered(key, value);
        }
        Ok(Self {
            name: name.into(),
            partitions: partitions.max(1),
            encoder,
        })
    }

    fn message(&self, content: &MetadataMessage<'_>, time_ms: i64) -> Message {
        let (key, value) = self.encoder.encode(content, time_ms);
        Message {
            topic: self.name.clone(),
            partition: match content {
                MetadataMessage::Heartbeat => 0,
                _ => (murmur2(&key) & 0x7fff_ffff) % self.partitions,
            },
            key: key.into(),
            value: Some(value.into()),
            headers: Vec::new(),
        }
    }
}

/// The parts of Debezium's messages that are the same for all tables of a claim.
#[derive(Debug)]
pub(crate) struct DebeziumEnvelope {
    /// The headers of every change event and tombstone.
    pub(crate) headers: [(&'static str, Bytes); 4],
    maria_db: bool,
    has_transactions: bool,
    snapshot_position: Option<Position>,
    heartbeats: Option<MetadataTopic>,
    transactions: Option<MetadataTopic>,
}

impl DebeziumEnvelope {
    /// Without its topics. `None` for other dialects.
    pub(crate) fn new(settings: &MessageSettings) -> Option<Self> {
        settings.is_debezium_3().then(|| Self {
            headers: [
                (
                    "__debezium.context.connectorLogicalName",
                    Bytes::from(settings.server.clone()),
                ),
                ("__debezium.context.taskId", Bytes::from_static(b"0")),
                (
                    "__debezium.context.connectorName",
                    Bytes::from_static(settings.connector().as_bytes()),
                ),
                ("__debezium.context.runId", Bytes::from(run_id(0))),
            ],
            maria_db: settings.maria_db,
            has_transactions: settings.debezium.transaction_metadata,
            snapshot_position: None,
            heartbeats: None,
            transactions: None,
        })
    }

    /// Finds or creates its topics, and registers their schemas.
    pub(crate) async fn open(&mut self, sink: &TopicSink) -> Result<(), Failure> {
        let (options, settings) = (&sink.envelope, &sink.publication.settings);
        let [.., (_, run)] = &mut self.headers;
        *run = Bytes::from(run_id((sink.clock)()));
        self.snapshot_position.clone_from(&options.snapshot_position);
        if let Some(plan) = &options.heartbeats {
            let encoder = MetadataEncoder::of_heartbeats(settings);
            self.heartbeats = Some(MetadataTopic::open(sink, plan, encoder).await?);
        }
        if let Some(plan) = &options.transactions {
            let encoder = MetadataEncoder::of_transactions(settings);
            self.transactions = Some(MetadataTopic::open(sink, plan, encoder).await?);
        }
        Ok(())
    }

    pub(crate) fn has_transactions(&self) -> bool {
        self.has_transactions
    }

    pub(crate) fn heartbeat(&self, now_ms: i64) -> Option<Message> {
        Some(
            self.heartbeats
                .as_ref()?
                .message(&MetadataMessage::Heartbeat, now_ms),
        )
    }

    pub(crate) fn boundary(&self, content: &MetadataMessage<'_>, time_ms: i64) -> Option<Message> {
        Some(self.transactions.as_ref()?.message(content, time_ms))
    }

    /// The first transaction after the snapshot has none.
    pub(crate) fn previous_commit(&self, event: Option<&EventCoordinates>) -> Option<u64> {
        let start = self.snapshot_position.as_ref().map(offset);
        event?.previous_commit.filter(|lsn| Some(*lsn) != start)
    }

    pub(crate) fn snapshot_row(&self, snapshot: SnapshotMarker, now_ms: i64) -> SourceMetadata<'_> {
        let position = self.snapshot_position.as_ref();
        SourceMetadata {
            time_us: now_ms.saturating_mul(1_000),
            snapshot,
            file: position.and_then(file).unwrap_or_default(),
            offset: position.map_or(0, offset),
            ..SourceMetadata::default()
        }
    }

    /// Returns the metadata of a truncate event, and the boundaries of its transaction. `id` is room for that transaction's id.
    pub(crate) fn truncation<'a>(
        &self,
        announcement: &'a DdlAnnouncement,
        table: &str,
        id: &'a mut String,
    ) -> (SourceMetadata<'a>, Vec<Message>) {
        let event = announcement.coordinates.as_deref();
        let position = &announcement.position;
        let mut source = SourceMetadata {
            time_us: announcement.source_time_us,
            event,
            file: file(position).unwrap_or_default(),
            offset: offset(position),
            previous_commit: self.previous_commit(event),
            ..SourceMetadata::default()
        };
        let mut boundaries = Vec::new();
        let Some(event) = event else {
            return (source, boundaries);
        };
        let (is_postgres, time_ms) = (event.xid.is_some(), event.time_us.div_euclid(1_000));
        // The binlog connectors time statements in milliseconds.
        source.time_us = if is_postgres {
            event.time_us
        } else {
            time_ms * 1_000
        };
        (source.offset, source.gtid) = (event.offset, event.gtid.as_deref());
        // MySQL logs a statement without BEGIN. MariaDB's GTID event counts as one, and no commit follows.
        if self.has_transactions && (is_postgres || self.maria_db) {
            let named = |lsn: u64| {
                let mut name = String::new();
                write_transaction_id(event, event.gtid.as_deref(), "", lsn, &mut name);
                name
            };
            let (first, last) = (named(event.begin_offset), named(offset(position)));
            boundaries.extend(self.boundary(&MetadataMessage::Begin { id: &first }, time_ms));
            if is_postgres {
                let tables = [(table, 1)];
                boundaries.extend(self.boundary(
                    &MetadataMessage::End {
                        id: &last,
                        tables: &tables,
                    },
                    time_ms,
                ));
            }
            *id = named(event.offset);
            source.order = Some(TransactionOrder {
                id: id.as_str(),
                total: 1,
                in_table: 1,
            });
        }
        (source, boundaries)
    }
}

/// Appends Debezium's id of an event's transaction, which may take the binlog's file or an LSN.
pub(crate) fn write_transaction_id(
    event: &EventCoordinates,
    gtid: Option<&str>,
    file: &str,
    lsn: u64,
    out: &mut String,
) {
    // Writing to a string cannot fail.
    let _ = match (event.xid, gtid) {
        (Some(xid), _) => write!(out, "{xid}:{lsn}"),
        (None, Some(gtid)) => out.write_str(gtid),
        (None, None) => write!(out, "file={file},pos={}", event.begin_offset),
    };
}

/// A UUID of version 7: the time, then random bits.
fn run_id(now_ms: i64) -> String {
    let (high, low) = (RandomState::new().hash_one(0), RandomState::new().hash_one(1));
    format!(
        "{:08x}-{:04x}-7{:03x}-{:04x}-{:012x}",
        (now_ms >> 16) & 0xffff_ffff,
        now_ms & 0xffff,
        high & 0xfff,
        ((high >> 12) & 0x3fff) | 0x8000,
        low & 0xffff_ffff_ffff
    )
}

#[cfg(test)]
mod tests;
