//! Repairs the topics of a batch's tables.

use oms_core::{Failure, TablePair};
use oms_publish::TopicRepair;

use super::{fill::BatchFill, pace::Pace, state::CopyMode, worker::TableWorker};
use crate::plural::counted;

impl TableWorker {
    /// To a queue: sends the rows that differ. The main stream has sent these tables' changes up to the batch's start and no
    /// others, and the later ones follow the repair, so the last message of each key is its latest.
    pub(super) async fn repair_topics(
        &mut self,
        fill: &BatchFill,
        pairs: &[TablePair],
    ) -> Result<(), Failure> {
        let states = self.states.clone();
        let Some((topics, spill_dir)) = &states.settings.topics else {
            return Ok(());
        };
        for pair in pairs {
            let name = &pair.source.name;
            let table = self.record.tables.get(name);
            let is_due =
                table.is_some_and(|table| table.mode == CopyMode::Repair && table.next_copy.is_none());
            if !is_due || self.repaired.contains(name) {
                continue;
            }
            let (token, pace) = (&states.settings.token(self.context.epoch), Pace::new());
            let repair = TopicRepair {
                source: &*fill.batch.source,
                pair,
                token,
                spill_dir,
                reads: &pace.reads,
                writes: &pace.writes,
            };
            let sent = pace.run(fill, Box::pin(topics.repair(&repair))).await;
            let sent = sent.map_err(|failure| failure.of_table(name))?;
            let message = format!("the topic of {name} is repaired by {}", counted(sent, "change"));
            self.context.log.info(message);
            self.repaired.insert(name.clone());
        }
        Ok(())
    }
}
