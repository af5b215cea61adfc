//! Detects lost writes by comparing a destination with the progress recorded in the metadata.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{ApplyCheckpoint, ComponentId, ComponentKind, Failure, Position, TableName, codes};
use oms_meta::direction_ended;
use oms_plan::{facts, mappings, message_options, position, project_topics, spec_of, topics};
use oms_proto::meta::{ProjectRecord, TopicEnd};

use super::{DestinationSink, ProjectDestination};

fn lost(detail: impl Into<String>) -> Failure {
    Failure::new(codes::apply::DESTINATION_REWOUND, detail)
}

pub(super) fn is_lost(failure: &Failure) -> bool {
    failure.code() == codes::apply::DESTINATION_REWOUND
}

/// The position that incremental synchronization last noted as durable.
pub(super) fn noted_position(record: &ProjectRecord) -> Result<Option<Position>, Failure> {
    position(
        facts(record, ComponentKind::IncrSync)
            .map(|f| f.applied)
            .as_deref(),
    )
}

/// The project's topics, sorted. One whose tables are parked because it is missing is left out: their rebuild fills its successor.
fn topics_of(record: &ProjectRecord) -> Result<Vec<String>, Failure> {
    let spec = spec_of(record);
    let Some(options) = message_options(&spec) else {
        return Ok(Vec::new());
    };
    let states = record.public.iter().flat_map(|project| &project.table_states);
    let without_topic: BTreeSet<TableName> = states
        .filter(|status| {
            status
                .error
                .as_ref()
                .is_some_and(|e| e.code == codes::message::TOPIC_MISSING.as_str())
        })
        .filter_map(|status| status.table.as_ref())
        .map(|name| TableName::new(&name.database, &name.table))
        .collect();

    let mut tables = project_topics(&spec, &options, mappings(record))?;
    tables.retain(|table| !without_topic.contains(&table.source));
    Ok(topics(&options, &tables).into_keys().map(str::to_owned).collect())
}

/// The tables whose messages go to a topic.
pub(crate) fn tables_of_topic(record: &ProjectRecord, topic: &str) -> Result<BTreeSet<TableName>, Failure> {
    let spec = spec_of(record);
    let tables = project_topics(
        &spec,
        &message_options(&spec).unwrap_or_default(),
        mappings(record),
    )?;
    Ok(tables
        .into_iter()
        .filter(|table| table.topic == topic)
        .map(|table| table.source)
        .collect())
}

/// Whether the last statement that was confirmed as applied by hand ends after `at`.
pub(super) fn precedes_manual_ddl(record: &ProjectRecord, at: &Position) -> Result<bool, Failure> {
    let last = record.stops.as_ref().and_then(|stops| stops.applied_ddl.last());
    Ok(position(last.map(|ddl| ddl.position.as_str()))?.is_some_and(|end| *at < end))
}

/// Refuses a replay from `at` that would pass changes which came to the destination in another way.
fn check_replay(record: &ProjectRecord, at: &Position) -> Result<(), Failure> {
    let copies = record.joined.iter().map(|j| (&j.position, "tables were copied"));
    let by_hand = record.stops.iter().flat_map(|stops| &stops.applied_ddl);
    for (encoded, event) in copies.chain(by_hand.map(|ddl| (&ddl.position, "DDL was applied by hand"))) {
        if let Some(later) = position(Some(encoded))?.filter(|later| at < later) {
            return Err(lost(format!(
                "its checkpoint went back to {at}, before {event} at {later}"
            )));
        }
    }
    Ok(())
}

/// Arguments that say what is expected must have been read before the destination is. A loss is `OMS-APPLY-0016`.
impl ProjectDestination {
    /// Whether the destination now has everything up to `target`, which incremental synchronization says it has applied.
    /// With [`crate::Progress::committed`] of that time, the checkpoint needs not have reached `target` yet.
    ///
    /// # Errors
    /// When the destination cannot be read.
    pub async fn holds(
        &self,
        record: &ProjectRecord,
        target: &Position,
        committed: Option<&ApplyCheckpoint>,
    ) -> Result<bool, Failure> {
        let reached = |found: ApplyCheckpoint| {
            found.watermark.position >= *target || committed.is_some_and(|c| found.covers(c))
        };
        if !self.checkpoint().await?.is_some_and(reached) {
            return Ok(false);
        }
        match self.check_evidence(record).await {
            Err(failure) if is_lost(&failure) || failure.code() == codes::message::TOPIC_MISSING => Ok(false),
            checked => checked.map(|()| true),
        }
    }

    /// Lets a switchover act only on a destination that is complete, and not once more after it was done.
    ///
    /// # Errors
    /// Also a transient one until a restored destination is replayed, and those of [`Self::refuse_ended`].
    pub(crate) async fn check_switchover(&self, record: &ProjectRecord) -> Result<(), Failure> {
        // At once, because writes may be stopped. Their errors keep this order.
        let (ended, evidence, found) = tokio::join!(
            self.refuse_ended(record),
            self.check_evidence(record),
            self.checkpoint()
        );
        ended.and(evidence)?;
        match self.rewind(record, None, found?.as_ref())? {
            Some(rewind) if direction_ended(record) => Err(lost(format!(
                "{rewind}, and the project applies nothing any more; restore a later state and retry"
            ))),
            Some(rewind) => Err(Failure::new(codes::dst::TRANSIENT, rewind)),
            None => Ok(()),
        }
    }

    pub(super) async fn checkpoint(&self) -> Result<Option<ApplyCheckpoint>, Failure> {
        let component = ComponentId::new(self.project.clone(), ComponentKind::IncrSync);
        match &self.target {
            DestinationSink::Database(sink) => sink.applied(&component).await,
            DestinationSink::Queue(queue) => queue.applied(&component).await,
        }
    }

    /// Describes how the checkpoint went back, if it did and a replay makes up for that.
    pub(super) fn rewind(
        &self,
        record: &ProjectRecord,
        committed: Option<&ApplyCheckpoint>,
        found: Option<&ApplyCheckpoint>,
    ) -> Result<Option<String>, Failure> {
        let own = committed.map(|c| c.watermark.position.clone());
        let Some(expected) = own.or(noted_position(record)?) else {
            return Ok(None);
        };
        let accepted = record.destination.as_ref().is_some_and(|d| d.accepted);
        let Some(found) = found else {
            let gone = format!("the destination's checkpoint, last at {expected}, is gone");
            return match accepted || self.forgets_checkpoints {
                true => Ok(Some(gone)),
                false => Err(lost(gone)),
            };
        };
        let at = &found.watermark.position;
        if !committed.map_or(*at < expected, |committed| !found.covers(committed)) {
            return Ok(None);
        }
        // The topics' offsets show whether a queue has lost more than its checkpoint.
        if !accepted && !self.is_queue() {
            check_replay(record, at)?;
        }
        Ok(Some(format!("the destination went back to {at}")))
    }

    /// Checks the markers of a database, or the topics of a queue.
    pub(super) async fn check_evidence(&self, record: &ProjectRecord) -> Result<(), Failure> {
        let Some(known) = &record.destination else {
            return Ok(());
        };
        let markers = [
            (
                ComponentKind::FullImport,
                known.import_marker,
                "the last copy of its tables",
            ),
            (
                ComponentKind::IncrSync,
                known.join_marker,
                "objects were added or DDL was applied by hand",
            ),
        ];
        for (kind, number, event) in markers {
            if number != 0
                && self
                    .markers(kind, number)
                    .await?
                    .first()
                    .is_none_or(|m| m.number != number)
            {
                return Err(lost(format!(
                    "its hidden tables are gone, or went back to before {event}"
                )));
            }
        }
        if !known.topic_ends.is_empty() {
            self.topic_ends(record).await?;
        }
        Ok(())
    }

    /// Refuses to apply changes over a recopy that restored metadata does not know, unless the checkpoint has passed it.
    pub(super) async fn check_later_copy(
        &self,
        record: &ProjectRecord,
        found: Option<&ApplyCheckpoint>,
    ) -> Result<(), Failure> {
        let known = record.destination.as_ref().map_or(0, |d| d.import_marker);
        if known == 0 {
            return Ok(());
        }
        let Some(last) = self
            .markers(ComponentKind::FullImport, known.saturating_add(1))
            .await?
            .pop()
        else {
            return Ok(());
        };
        match last.imported_at.zip(found) {
            Some((end, found)) if found.watermark.position >= end => Ok(()),
            _ => Err(lost(
                "a recopy that began after the backup of the metadata has not finished",
            )),
        }
    }

    /// [`Self::read_topics`], if no topic has lost messages.
    pub(super) async fn topic_ends(&self, record: &ProjectRecord) -> Result<Vec<TopicEnd>, Failure> {
        let (ends, losses) = self.read_topics(record).await?;
        losses.into_values().next().map_or(Ok(ends), Err)
    }

    /// Reads the ends of the project's topics. Those that cannot be seen stay as they were noted.
    /// Also returns the topics that have lost messages.
    pub(crate) async fn read_topics(
        &self,
        record: &ProjectRecord,
    ) -> Result<(Vec<TopicEnd>, BTreeMap<String, Failure>), Failure> {
        let DestinationSink::Queue(queue) = &self.target else {
            return Ok(Default::default());
        };
        let topics = topics_of(record)?;
        let (mut ends, mut losses) = (BTreeMap::new(), BTreeMap::new());
        for end in record.destination.iter().flat_map(|d| &d.topic_ends) {
            if topics.binary_search(&end.topic).is_ok() {
                ends.insert((end.topic.clone(), end.broker.clone()), end.offset);
            }
        }
        for (topic, by_broker) in queue.all_end_offsets(topics).await? {
            // Where partitions belong to brokers, the topic's may just be away.
            if by_broker.is_empty() && ends.remove(&(topic.clone(), String::new())).is_some() {
                losses.insert(
                    topic.clone(),
                    Failure::new(
                        codes::message::TOPIC_MISSING,
                        format!("topic `{topic}` was deleted"),
                    ),
                );
            }
            for (broker, offset) in by_broker {
                if let Some(before) = ends
                    .insert((topic.clone(), broker), offset)
                    .filter(|before| *before > offset)
                {
                    losses.insert(topic.clone(), lost(format!("topic `{topic}` was created again or truncated: its end offsets add up to {offset}, and did to {before}"
                    )));
                }
            }
        }
        Ok((
            ends.into_iter()
                .map(|((topic, broker), offset)| TopicEnd {
                    topic,
                    broker,
                    offset,
                })
                .collect(),
            losses,
        ))
    }
}
