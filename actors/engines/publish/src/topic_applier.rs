//! Publishes one apply worker's changes to their topics.

use async_trait::async_trait;
use oms_core::{Applier, Failure, LaneState, MessageProducer, RowOp};

use crate::composer::MessageComposer;

pub(crate) struct TopicApplier {
    pub(crate) producer: Box<dyn MessageProducer>,
    pub(crate) composer: MessageComposer,
    /// A change held back until it is known whether it ends its transaction, for formats that mark that.
    pub(crate) held: Option<RowOp>,
}

impl TopicApplier {
    /// While the queue takes one portion of messages the next is composed.
    async fn send(&mut self, ops: &[RowOp], following: Option<&RowOp>) -> Result<(), Failure> {
        let Self {
            producer, composer, ..
        } = self;
        let context = composer.context();
        let mut rest = ops;
        let mut composed = Vec::new();
        loop {
            let write = async {
                if composed.is_empty() {
                    return Ok(());
                }
                context
                    .write(std::mem::take(&mut composed), &mut **producer)
                    .await
            };
            let compose = async {
                if rest.is_empty() {
                    return Ok((Vec::new(), 0));
                }
                composer.changes(rest, following)
            };
            let (written, next) = tokio::join!(biased; write, compose);
            written.map_err(|failure| composer.with_table(failure))?;
            let (messages, done) = next?;
            if done == 0 {
                return Ok(());
            }
            composed = messages;
            rest = rest.get(done..).unwrap_or_default();
        }
    }
}

#[async_trait]
impl Applier for TopicApplier {
    async fn begin(&mut self) -> Result<(), Failure> {
        self.held = None;
        self.composer.forget();
        self.producer.begin().await
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        if !self.composer.marks_last() {
            return self.send(ops, None).await;
        }
        let Some((last, front)) = ops.split_last() else {
            return Ok(());
        };
        if let Some(held) = self.held.take() {
            self.send(&[held], ops.first()).await?;
        }
        self.send(front, Some(last)).await?;
        self.held = Some(last.clone());
        Ok(())
    }

    async fn tell_time(&mut self, source_time_us: i64) -> Result<(), Failure> {
        let messages = self.composer.heartbeats(source_time_us)?;
        let written = self.producer.write(messages).await;
        written.map_err(|failure| self.composer.with_table(failure))
    }

    /// A transaction of the queue ends where one of the source does, so what is held is the last of its own.
    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        if let Some(held) = self.held.take() {
            self.send(&[held], None).await?;
        }
        let boundaries = self.composer.end_transaction(state);
        if !boundaries.is_empty() {
            let written = self.producer.write(boundaries).await;
            written.map_err(|failure| self.composer.with_table(failure))?;
        }
        let committed = self.producer.commit(state).await;
        committed.map_err(|failure| self.composer.with_table(failure))
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.held = None;
        self.producer.rollback().await
    }
}
