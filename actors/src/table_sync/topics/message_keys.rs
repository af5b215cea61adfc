//! Notices when a table's rows get other message keys, which leaves its Kafka topic with the former ones.
//!
//! Whoever sends a table's first message stores its key layout before: full import, a copy set, or the main stream.

use std::{collections::BTreeMap, time::Duration};

use oms_core::{Claim, ComponentId, ComponentKind, Failure, Record, TableName, TablePair};
use oms_plan::{DestinationKind, server_id};
use oms_publish::TopicSink;

use super::TopicKeeper;
use crate::table_sync::{
    copy::fill::{CopySetFill, CopySetTables},
    settings::TableSyncSettings,
    state::record::{CopySet, TableStateRecord},
};

/// The list of records with the key layout of each table.
const KEY_LAYOUTS_LIST: &str = "key-layouts";
/// The content of a table's record while its topic is new. It hides full import's record.
const NO_LAYOUT: &str = "none";
/// Records of one transaction.
const RECORDS_AT_ONCE: usize = 1_000;
/// How long the main stream waits for the definitions of a copy set.
const DEFINITIONS_TIMEOUT: Duration = Duration::from_secs(10);

fn layout_record(name: &TableName, content: String) -> Record {
    let half = |salt: u8| u64::from(server_id(&format!("{salt}{name}")));
    Record {
        list: KEY_LAYOUTS_LIST.to_owned(),
        number: half(0) << 32 | half(1),
        content: content.into(),
    }
}

/// The tables that have a message key, each with the record of its present layout.
fn present_layouts<'p>(topics: &TopicSink, pairs: &'p [TablePair]) -> Vec<(&'p TablePair, Record)> {
    let mut layouts = Vec::new();
    for pair in pairs {
        if let Some(layout) = topics.key_layout(pair) {
            layouts.push((pair, layout_record(&pair.source.name, layout.to_string())));
        }
    }
    layouts
}

/// A component's records, by their numbers.
async fn stored_layouts(
    settings: &TableSyncSettings,
    component: &ComponentId,
) -> Result<BTreeMap<u64, Record>, Failure> {
    let Some(records) = settings.sink.records(component) else {
        return Ok(BTreeMap::new());
    };

    let stored = records.read(KEY_LAYOUTS_LIST, 0, u32::MAX).await?;
    Ok(stored.into_iter().map(|record| (record.number, record)).collect())
}

async fn store_layouts(claim: &dyn Claim, layouts: &[Record]) -> Result<(), Failure> {
    for records in layouts.chunks(RECORDS_AT_ONCE) {
        claim.record_writer()?.put(records).await?;
    }
    Ok(())
}

impl CopySetFill {
    /// For full import: stores the key layouts of its first attempt, which incremental synchronization compares with.
    pub(crate) async fn store_first_keys(
        &self,
        topics: &TopicSink,
        pairs: &[TablePair],
    ) -> Result<(), Failure> {
        let stored = stored_layouts(&self.settings, &self.context.id).await?;
        let missing: Vec<Record> = present_layouts(topics, pairs)
            .into_iter()
            .map(|(_, record)| record)
            .filter(|record| !stored.contains_key(&record.number))
            .collect();

        if missing.is_empty() {
            return Ok(());
        }
        store_layouts(&*self.claim(Default::default()).await?, &missing).await
    }
}

impl TopicKeeper {
    fn kafka_topics(&self) -> Option<&TopicSink> {
        let is_kafka = self.settings.plan.destination == DestinationKind::Kafka;
        self.settings.topics.as_deref().filter(|_| is_kafka)
    }

    /// Compares the key layouts of these tables with the stored ones, before a message is sent.
    pub(crate) async fn check_message_keys(&self, pairs: &[TablePair]) -> Result<(), Failure> {
        let Some(topics) = self.kafka_topics() else {
            return Ok(());
        };
        let (context, claim) = self.states.owner()?;

        let own = stored_layouts(&self.settings, &context.id).await?;
        let mut changed = present_layouts(topics, pairs);
        changed.retain(|(_, present)| own.get(&present.number) != Some(present));
        if changed.is_empty() {
            return Ok(());
        }

        let import = ComponentId::new(self.settings.project.clone(), ComponentKind::FullImport);
        let mut former = stored_layouts(&self.settings, &import).await?;
        former.extend(own);

        for (pair, present) in &changed {
            let had_other_keys = former
                .get(&present.number)
                .is_some_and(|former| former != present && former.content != NO_LAYOUT.as_bytes());
            if had_other_keys && topics.keys_decide(pair).await? {
                let reason = "its key has changed, and earlier messages keep the former one";
                self.states
                    .stale_topics()
                    .report_former_keys(&pair.source.name, reason)
                    .await?;
            }
        }

        let changed: Vec<Record> = changed.into_iter().map(|(_, record)| record).collect();
        store_layouts(&*claim, &changed).await
    }

    /// [`Self::check_message_keys`] for a copy set whose worker is about to begin.
    pub(crate) async fn check_copy_set_keys(
        &self,
        record: &TableStateRecord,
        copy_set: &CopySet,
    ) -> Result<(), Failure> {
        if self.kafka_topics().is_none() {
            return Ok(());
        }
        let fill = CopySetFill {
            settings: self.settings.clone(),
            context: self.states.owner()?.0,
            copy_set: CopySetTables::from_record(&self.settings, record, copy_set, &copy_set.from)?,
        };

        // The worker deals with unreadable definitions, and the main stream must go on while the source is down.
        let reading = tokio::time::timeout(DEFINITIONS_TIMEOUT, fill.pairs_of(|_| true));
        if let Ok(Ok(pairs)) = reading.await {
            return self.check_message_keys(&pairs).await;
        }

        fill.context.log.warn(format!(
            "the definitions of copy set {} could not be read, so its message keys are checked only when its copy ends; \
             if a key changes before then, run `omsnode project verify`",
            copy_set.number
        ));
        Ok(())
    }

    /// Forgets the key layout of a table whose topic is new.
    pub(crate) async fn forget_message_keys(&self, name: &TableName) -> Result<(), Failure> {
        let (_, claim) = self.states.owner()?;

        store_layouts(&*claim, &[layout_record(name, NO_LAYOUT.to_owned())]).await?;
        self.states.stale_topics().forget_former_keys(name).await
    }
}
