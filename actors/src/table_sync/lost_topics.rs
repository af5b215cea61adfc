//! Treats a Kafka topic that was deleted or shortened as the fault of its tables alone.

use oms_core::Failure;
use oms_plan::{mappings, message_options, project_topics, spec_of};
use oms_proto::meta::DestinationState;

use super::{
    TableStates,
    state::{CopyMode, DetachedTable},
};
use crate::{
    Behavior as _, ReportedFact,
    destination::{DestinationGuard, topic_creation::TopicCreation},
};

impl TableStates {
    /// Creates the lost topics, and lists their tables as stale. Those that may be sent without asking wait for their repair.
    /// Says whether a topic was lost.
    pub(crate) async fn restore_topics(&self, guard: &DestinationGuard) -> Result<bool, Failure> {
        let Some(queue) = guard.destination.queue().filter(|_| guard.restores_topics) else {
            return Ok(false);
        };
        let (project, context) = (self.settings.with_project(Clone::clone)?, self.owner()?.0);
        let (spec, (_, losses)) = (spec_of(&project), guard.destination.read_topics(&project).await?);
        let Some(mut options) = message_options(&spec).filter(|_| !losses.is_empty()) else {
            return Ok(false);
        };
        options.existing_topics_only |= !self.settings.plan.creates_tables;
        for table in mappings(&project) {
            let topic = project_topics(&spec, &options, vec![table.clone()])?.pop();
            let Some(loss) = topic.and_then(|published| losses.get(&published.topic)) else {
                continue;
            };
            let (name, reason) = (&table.source, loss.detail().to_owned());
            context
                .reporter
                .facts(ReportedFact::VerificationExpired(reason.clone()))
                .await?;
            self.report_stale([(name.clone(), reason.clone())].into()).await?;
            let creation = TopicCreation::new(queue.clone(), &spec, options.clone(), vec![table.clone()])?;
            let is_parked = self
                .record()
                .tables
                .get(name)
                .is_some_and(DetachedTable::is_parked);
            match creation.run(&context).await {
                _ if is_parked => {}
                Err(failure) => self.park(failure.of_table(name)).await?,
                Ok(_)
                    if self.rebuild_obstacle(&[name.clone()].into()).await?.is_some()
                        || self.settings.merges => {}
                Ok(_) => {
                    let repair = DetachedTable::waiting(
                        table.destination,
                        CopyMode::Repair,
                        reason,
                        context.clock.now_ms(),
                    );
                    self.update(|record| record.resend(name, repair)).await?;
                }
            }
        }
        self.report().await?;
        let (mut topic_ends, _) = guard.destination.read_topics(&project).await?;
        // An empty list would leave the noted ends as they are.
        topic_ends.extend(topic_ends.is_empty().then(Default::default));
        guard
            .report(
                &context,
                DestinationState {
                    topic_ends,
                    ..Default::default()
                },
            )
            .await?;
        Ok(true)
    }
}
