//! Records the states of schema objects in the metadata, several in each command.

use std::{collections::BTreeMap, time::Duration};

use oms_core::Failure;
use oms_meta::MetaCommand;
use oms_proto::{meta::UpsertObjects, v1::SchemaObject};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::decisions::{SchemaObjectKey, key_of};
use crate::{Context, Metadata};

/// Objects of one metadata command: keeps a command far below its limit.
const COMMAND_BYTES: usize = 512 << 10;

/// Noted objects are recorded when there are so many, and after this time at the latest.
const FLUSH_OBJECTS: usize = 64;
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// Collects the states of a run's objects from all of its sessions. A crash loses the unrecorded ones, whose objects the next run
/// finds at the destination.
pub(super) struct ObjectRecorder<'a> {
    metadata: &'a Metadata,
    context: &'a Context,
    /// Locked while it is recorded, so that an object's states arrive in order.
    noted: Mutex<BTreeMap<SchemaObjectKey, SchemaObject>>,
}

impl<'a> ObjectRecorder<'a> {
    pub(super) fn new(metadata: &'a Metadata, context: &'a Context) -> Self {
        Self {
            metadata,
            context,
            noted: Mutex::default(),
        }
    }

    /// Records the objects of a plan that differ from the `recorded` ones. If it `is_whole` and fits into one command, other
    /// objects are forgotten.
    pub(super) async fn record_plan(
        &self,
        objects: &[SchemaObject],
        recorded: &BTreeMap<SchemaObjectKey, &SchemaObject>,
        is_whole: bool,
    ) -> Result<(), Failure> {
        if is_whole && objects.iter().map(size).sum::<usize>() <= COMMAND_BYTES {
            return self.propose(objects.to_vec(), true).await;
        }
        let changed = objects
            .iter()
            .filter(|object| recorded.get(&key_of(object)) != Some(object));
        self.record(changed.cloned().collect()).await
    }

    /// Adds an object's state to the next command.
    pub(super) async fn note(&self, object: &SchemaObject) -> Result<(), Failure> {
        let is_full = {
            let mut noted = self.noted.lock().await;
            noted.insert(key_of(object), object.clone());
            noted.len() >= FLUSH_OBJECTS
        };
        if is_full {
            self.flush().await?;
        }
        Ok(())
    }

    /// Records all that was noted.
    pub(super) async fn flush(&self) -> Result<(), Failure> {
        let mut noted = self.noted.lock().await;
        if !noted.is_empty() {
            self.record(noted.values().cloned().collect()).await?;
            noted.clear();
        }
        Ok(())
    }

    /// Runs `work` to its end, and records what it notes meanwhile, also if it fails.
    pub(super) async fn during(
        &self,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let ended = CancellationToken::new();
        let working = async {
            let outcome = work.await;
            ended.cancel();
            outcome
        };
        let flushing = async {
            while ended
                .run_until_cancelled(tokio::time::sleep(FLUSH_INTERVAL))
                .await
                .is_some()
            {
                // A statement that may take hours is not given up for this. The objects stay noted.
                if let Err(failure) = self.flush().await {
                    tracing::debug!(component = %self.context.id, "objects are not recorded yet: {failure}");
                }
            }
        };

        let (outcome, ()) = tokio::join!(working, flushing);
        self.flush().await?;
        outcome
    }

    /// Sends at least one command, which fails for a former owner.
    async fn record(&self, objects: Vec<SchemaObject>) -> Result<(), Failure> {
        let mut pending = Vec::new();
        let mut bytes = 0;
        for object in objects {
            if bytes > COMMAND_BYTES {
                self.propose(std::mem::take(&mut pending), false).await?;
                bytes = 0;
            }
            bytes += size(&object);
            pending.push(object);
        }
        self.propose(pending, false).await
    }

    async fn propose(&self, objects: Vec<SchemaObject>, replace: bool) -> Result<(), Failure> {
        let command = UpsertObjects {
            project: self.context.id.project().to_string(),
            epoch: self.context.epoch.0,
            objects,
            replace,
        };
        self.metadata.propose(MetaCommand::UpsertObjects(command)).await
    }
}

/// The approximate bytes of an object in a command.
fn size(object: &SchemaObject) -> usize {
    object.source_definition.len() + object.statements.iter().map(String::len).sum::<usize>() + 256
}
