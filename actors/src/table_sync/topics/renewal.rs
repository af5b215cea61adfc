//! Creates topics again: those that were lost, which is the fault of their tables alone, and those that a rebuild replaces.

use std::collections::BTreeMap;

use oms_core::{Failure, TableNameMapping};
use oms_plan::{mappings, message_options, project_topics, spec_of};
use oms_proto::meta::{DestinationState, ProjectRecord};

use super::TopicKeeper;
use crate::{
    Behavior as _, ReportedFact,
    destination::{DestinationGuard, topic_creation::TopicCreation},
    table_sync::{
        outcome::TopicLoss,
        state::transitions::{CopyMode, DetachedTable},
    },
};

impl TopicKeeper {
    /// Creates the lost topics, and lists their tables as stale. Those that may be sent without asking wait for their repair.
    pub(crate) async fn restore_topics(&self, guard: &DestinationGuard) -> Result<TopicLoss, Failure> {
        let Some(queue) = guard.destination.queue().filter(|_| guard.restores_topics) else {
            return Ok(TopicLoss::NotFound);
        };
        let (project, context) = (self.settings.with_project(Clone::clone)?, self.states.owner()?.0);
        let (spec, (_, losses)) = (spec_of(&project), guard.destination.read_topics(&project).await?);
        let Some(mut options) = message_options(&spec).filter(|_| !losses.is_empty()) else {
            return Ok(TopicLoss::NotFound);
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
            self.forget_message_keys(name).await?;
            self.states
                .stale_topics()
                .report_stale([(name.clone(), reason.clone())].into())
                .await?;
            let creation = TopicCreation::new(queue.clone(), &spec, options.clone(), vec![table.clone()])?;
            let is_parked = self
                .states
                .record()
                .tables
                .get(name)
                .is_some_and(DetachedTable::is_parked);
            match creation.run(&context).await {
                _ if is_parked
                    || self.states.is_rebuilt(name)
                        && !self.states.record().members().any(|(member, _)| member == name) => {}
                Err(failure) => self.policy.park(failure.of_table(name)).await?,
                Ok(_)
                    if self
                        .policy
                        .rebuild_obstacle(&[name.clone()].into())
                        .await?
                        .is_some()
                        || self.settings.merges => {}
                Ok(_) => {
                    let repair = DetachedTable::waiting(
                        table.destination,
                        CopyMode::Repair,
                        reason,
                        context.clock.now_ms(),
                    );
                    self.states.update(|record| record.resend(name, repair)).await?;
                }
            }
        }
        self.states.report().await?;
        self.note_topic_ends(guard, &project).await?;
        Ok(TopicLoss::Handled)
    }

    /// Gives the tables whose rebuild was requested the topics that they need: deleted first if that was asked for, and created
    /// if they are missing. Those tables have left the main stream.
    pub(crate) async fn renew_topics(&self, guard: &DestinationGuard) -> Result<(), Failure> {
        let requested = self.states.record().renewed_topics.clone();
        let Some(queue) = guard.destination.queue().filter(|_| !requested.is_empty()) else {
            return Ok(());
        };
        let project = self.settings.with_project(Clone::clone)?;
        let spec = spec_of(&project);
        let mut options = message_options(&spec).unwrap_or_default();
        options.existing_topics_only |= !self.settings.plan.creates_tables;
        let (context, _) = self.states.owner()?;

        let mut by_topic: BTreeMap<String, Vec<TableNameMapping>> = BTreeMap::new();
        for table in mappings(&project)
            .into_iter()
            .filter(|table| requested.contains_key(&table.source))
        {
            for published in project_topics(&spec, &options, vec![table.clone()])? {
                by_topic.entry(published.topic).or_default().push(table.clone());
            }
        }

        let mut is_any_new = false;
        for (topic, tables) in by_topic {
            let deletes = tables
                .iter()
                .any(|table| requested.get(&table.source) == Some(&true));
            let creation = TopicCreation::new(queue.clone(), &spec, options.clone(), tables.clone())?;

            match creation.renew(&context, &topic, deletes).await {
                Ok(false) => continue,
                Ok(true) => is_any_new = true,
                Err(failure) if failure.is_transient() => return Err(failure),
                // The rebuild meets a missing topic itself, and an old one stays stale.
                Err(failure) => {
                    context
                        .log
                        .error(format!("topic `{topic}` is not created again: {failure}"));
                    continue;
                }
            }
            for table in &tables {
                self.forget_message_keys(&table.source).await?;
            }
        }

        if is_any_new {
            self.note_topic_ends(guard, &project).await?;
        }
        self.states
            .update(|record| record.renewed_topics.clear())
            .await
            .map(drop)
    }

    /// Notes the present ends of all topics, so that the guard takes new topics for no loss.
    async fn note_topic_ends(
        &self,
        guard: &DestinationGuard,
        project: &ProjectRecord,
    ) -> Result<(), Failure> {
        let (context, _) = self.states.owner()?;
        let (mut topic_ends, _) = guard.destination.read_topics(project).await?;
        // An empty list would leave the noted ends as they are.
        topic_ends.extend(topic_ends.is_empty().then(Default::default));

        let state = DestinationState {
            topic_ends,
            ..Default::default()
        };
        guard.report(&context, state).await
    }
}
