//! Notices when a table's rows get other message keys, which leaves its Kafka topic with the former ones.

use std::collections::BTreeMap;

use oms_core::{Failure, Record, TableName, TablePair};
use oms_plan::{DestinationKind, server_id};

use crate::table_sync::TableStates;

/// The list of records with the key layout of each table.
const KEY_LAYOUTS_LIST: &str = "key-layouts";
/// Records of one transaction.
const RECORDS_AT_ONCE: usize = 1_000;

/// The number of a table's record.
fn record_number(name: &TableName) -> u64 {
    let half = |salt: u8| u64::from(server_id(&format!("{salt}{name}")));
    half(0) << 32 | half(1)
}

impl TableStates {
    /// Compares the key layouts of a run's tables with the stored ones, before it sends a message.
    pub(crate) async fn check_message_keys(&self, pairs: &[TablePair]) -> Result<(), Failure> {
        let settings = &self.settings;
        let (context, claim) = self.owner()?;
        let is_kafka = settings.plan.destination == DestinationKind::Kafka;
        let Some(topics) = settings.topics.as_ref().filter(|_| is_kafka) else {
            return Ok(());
        };
        let Some(records) = settings.sink.records(&context.id) else {
            return Ok(());
        };

        let stored = records.read(KEY_LAYOUTS_LIST, 0, u32::MAX).await?;
        let stored: BTreeMap<u64, Record> =
            stored.into_iter().map(|record| (record.number, record)).collect();

        let mut changed = Vec::new();
        for pair in pairs {
            let name = &pair.source.name;
            let Some(layout) = topics.key_layout(pair) else {
                continue;
            };
            let present = Record {
                list: KEY_LAYOUTS_LIST.to_owned(),
                number: record_number(name),
                content: layout.to_string().into(),
            };

            match stored.get(&present.number) {
                Some(former) if *former == present => continue,
                Some(_) if topics.keys_decide(pair).await? => {
                    let reason = "its key has changed, and earlier messages keep the former one";
                    self.report_former_keys(name, reason).await?;
                }
                _ => {}
            }
            changed.push(present);
        }

        for records in changed.chunks(RECORDS_AT_ONCE) {
            claim.record_writer()?.put(records).await?;
        }
        Ok(())
    }

    /// Forgets the key layout of a table whose topic is new.
    pub(crate) async fn forget_message_keys(&self, name: &TableName) -> Result<(), Failure> {
        let (_, claim) = self.owner()?;
        let number = record_number(name);

        claim
            .record_writer()?
            .remove_range(KEY_LAYOUTS_LIST, number..number + 1)
            .await?;
        self.forget_former_keys(name).await
    }
}
