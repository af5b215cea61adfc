//! Sends the upserts and deletes that make a topic fold to its table again.

use std::{hash::RandomState, path::Path, sync::Arc};

use oms_codec::DeleteMode;
use oms_core::{
    ChunkRange, ChunkReceipt, ClaimToken, ExistingRows, Failure, LaneId, Sink as _, SinkOptions, Source,
    TablePair, Throttle,
};
use oms_verify::{ReadThrottle, VerifyOptions};

use super::{
    comparison::{ComparisonInput, TableScan, TopicComparison},
    decoder::SchemaCache,
    deletes::{DeleteSender, StaleMessage, StaleMessages},
    fingerprint::TableFingerprints,
    identity_filter::IdentityFilter,
};
use crate::TopicSink;

/// Differences after which the deletes that have gathered are sent.
const MAX_HELD_DIFFERENCES: usize = 1_000_000;

/// One table of a repair, and the limits of that.
pub struct TopicRepair<'a> {
    /// The source, with the project's filters.
    pub source: &'a dyn Source,
    /// The table, which has a key.
    pub pair: &'a TablePair,
    /// The token of the claims under which messages are sent.
    pub token: &'a ClaimToken,
    /// The directory of temporary files.
    pub spill_dir: &'a Path,
    /// Limits the reads of both sides.
    pub reads: &'a ReadThrottle,
    /// Limits the rows that are sent.
    pub writes: &'a Throttle,
    /// Rows that are missing or differ are left to a copy.
    pub only_deletes: bool,
}

/// The result of a repair.
#[derive(Clone, Copy, Debug)]
pub struct RepairOutcome {
    /// The rows and deletes that were sent.
    pub sent: u64,
    /// No stale row can be left: all messages were there and could be read, and their rows can be deleted.
    pub is_complete: bool,
    /// Rows that exist have messages under former keys, which only a new topic corrects.
    pub has_former_keys: bool,
    /// A consumer that applies DDL messages may have rows that came from another table, and those get no deletes.
    pub has_moved_rows: bool,
}

impl TopicSink {
    /// Compares a table that has a key with its topic, and sends what differs. It may be repeated. A row that the source has
    /// gets no delete.
    ///
    /// Nothing else may send messages about the table meanwhile, and its changes since before the call must be sent afterwards.
    ///
    /// # Errors
    /// Those of the source and the queue; `OMS-VERIFY-0013` if the topic cannot be compared.
    pub async fn repair(&self, repair: &TopicRepair<'_>) -> Result<RepairOutcome, Failure> {
        let TopicRepair {
            source,
            pair,
            token,
            spill_dir,
            reads,
            ..
        } = *repair;
        let hasher = RandomState::new();
        let input = ComparisonInput {
            sink: self,
            source: Some(source),
            tables: std::slice::from_ref(pair),
            barrier: None,
            throttle: reads,
            hasher: &hasher,
            spill_dir,
            memory_bytes: VerifyOptions::default().memory_bytes,
        };
        let mut comparison = TopicComparison::new(&input)?;
        Box::pin(comparison.read(&input)).await?;
        if let Some(failure) = comparison
            .tables
            .iter_mut()
            .find_map(|table| table.failure.take())
        {
            return Err(failure);
        }
        let flat = self.publication.settings.flat();
        let sends_deletes = flat.is_none_or(|flat| flat.deletes != DeleteMode::Drop);
        let mut is_complete = !comparison.has_expired_messages
            && comparison.tables.iter().all(|table| table.unreadable.is_empty());
        let mut sent = 0;
        let mut is_done = false;
        let mut has_former_keys = false;
        let mut missing = IdentityFilter::new();
        while !is_done {
            let mut stale = StaleMessages::new();
            let mut count = 0;
            while !is_done && count < MAX_HELD_DIFFERENCES {
                let rows = comparison.next_differences().await?;
                is_done = rows.is_none();
                for row in rows.unwrap_or_default() {
                    has_former_keys |= row.is_scattered();
                    if row.source_count() > 0 {
                        if !repair.only_deletes {
                            missing.insert(row.identity);
                        }
                        continue;
                    }

                    // Verification reports the rows that cannot be deleted.
                    if comparison
                        .tables
                        .iter()
                        .any(|table| table.undeletable(&row).is_some())
                    {
                        is_complete = false;
                        continue;
                    }

                    count += 1;
                    for (place, has_own_key) in row.live_messages() {
                        let offsets = stale.entry(place.partition).or_default();
                        offsets.insert(place.offset, StaleMessage { has_own_key, rows: 1 });
                    }
                }
            }
            // Deletes come first: a stale row may hold a value that is unique at the consumer.
            if sends_deletes && !stale.is_empty() {
                sent += Box::pin(self.send_deletes(pair, token, &stale)).await?;
            }
        }

        // One scan finds all rows. To send one that is equal does no harm.
        if let Some(table) = comparison.tables.first().filter(|_| !missing.is_empty()) {
            sent += Box::pin(self.send_rows(repair, &table.fingerprints, &missing)).await?;
        }
        Ok(RepairOutcome {
            sent,
            is_complete,
            has_former_keys,
            has_moved_rows: comparison.tables.iter().any(|table| table.has_moved_rows),
        })
    }

    /// Sends the source's rows of these identities as snapshot rows.
    async fn send_rows(
        &self,
        repair: &TopicRepair<'_>,
        fingerprints: &TableFingerprints,
        missing: &IdentityFilter,
    ) -> Result<u64, Failure> {
        let TopicRepair {
            source,
            pair,
            token,
            reads,
            writes,
            ..
        } = *repair;
        let options = SinkOptions {
            tables: Arc::new(vec![pair.clone()]),
            lanes: 1,
        };
        let claim = self.claim(token.clone(), options).await?;
        let mut writer = claim.chunk_writer().await?;
        let receipt = ChunkReceipt {
            table: pair.source.name.clone(),
            number: 0,
            range: ChunkRange::default(),
            rows: 0,
            bytes: 0,
            snapshot: None,
        };
        let (mut schemas, mut sent) = (SchemaCache::new(&self.publication), 0);
        let mut scan = TableScan::open(source, pair.source.clone()).await?;
        while let Some(batch) = scan.next_batch().await? {
            reads.took(batch.rows.len() as u64, batch.bytes).await;
            let mut rows = Vec::new();
            for row in batch.rows {
                if missing.contains(fingerprints.of_row(&row, &mut schemas)?.identity) {
                    rows.push(row);
                }
            }
            if !rows.is_empty() {
                writes
                    .pass(rows.len() as u64, rows.iter().map(|row| row.size() as u64).sum())
                    .await;
                writer.begin(0, ExistingRows::Replace).await?;
                writer.write(&rows).await?;
                writer.commit(&receipt).await?;
                sent += rows.len() as u64;
            }
        }
        drop(writer);
        // The receipt stands for no chunk of an import.
        claim.clear_table(0).await?;
        Ok(sent)
    }

    /// Sends a delete after each of these messages, under a new claim.
    async fn send_deletes(
        &self,
        pair: &TablePair,
        token: &ClaimToken,
        stale: &StaleMessages,
    ) -> Result<u64, Failure> {
        let lanes = self.publication.import_lanes.max(1) + 1;
        let claim = self.queue.claim(token.clone(), lanes).await?;
        let deletes = DeleteSender {
            queue: &self.queue,
            publication: &self.publication,
            clock: &self.clock,
            run: format!("{}.{}.{}", token.component, token.epoch, claim.number()),
        };
        deletes.send(&mut *claim.producer(LaneId(0))?, pair, stale).await
    }
}
