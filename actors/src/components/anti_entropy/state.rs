//! The part of anti-entropy's state that is kept in the metadata, where no site can lose it.

use oms_core::Failure;
use oms_meta::{MetaCommand, MetaState};
use oms_proto::meta::{AntiEntropySite, AntiEntropyState, ComponentFacts, ReportComponent};

use super::plan::AntiEntropyPlan;
use crate::{Context, MetadataStore};

/// The state, and what of it the metadata has.
pub(super) struct ReportedState {
    pub(super) current: AntiEntropyState,
    reported: AntiEntropyState,
}

impl ReportedState {
    /// `state` must include the last report.
    pub(super) fn from_metadata(state: &MetaState, context: &Context) -> Self {
        let reported = state.anti_entropy_state(context.id.project().as_str());
        let reported = reported.cloned().unwrap_or_default();
        Self {
            current: reported.clone(),
            reported,
        }
    }

    /// Reports the state if it has changed.
    pub(super) async fn report(
        &mut self,
        metadata: &dyn MetadataStore,
        context: &Context,
    ) -> Result<(), Failure> {
        if self.current == self.reported {
            return Ok(());
        }
        let report = ReportComponent {
            project: context.id.project().to_string(),
            kind: context.id.kind().as_str().to_owned(),
            epoch: context.epoch.0,
            facts: Some(ComponentFacts {
                anti_entropy: Some(Box::new(self.current.clone())),
                ..Default::default()
            }),
            ..Default::default()
        };
        metadata.propose(MetaCommand::ReportComponent(report)).await?;
        self.reported.clone_from(&self.current);
        Ok(())
    }

    /// Asks every server when it started, and marks those that have restarted.
    pub(super) async fn check_servers(
        &mut self,
        metadata: &dyn MetadataStore,
        context: &Context,
        plan: &AntiEntropyPlan,
    ) -> Result<(), Failure> {
        let state = metadata.state()?;
        for site in &plan.sites {
            let database = metadata.data_source(&state, site)?;
            if note_start(
                &mut self.current,
                site,
                database.started_at().await?.unwrap_or_default(),
            ) {
                context.log.warn(format!(
                    "the server of {} has restarted and may have lost commits; all tables are verified",
                    database.record.name
                ));
            }
        }
        self.report(metadata, context).await
    }
}

/// Returns whether the site has restarted. `started_at` is 0 if the server does not report it.
fn note_start(state: &mut AntiEntropyState, data_source: &str, started_at: i64) -> bool {
    let Some(site) = state
        .sites
        .iter_mut()
        .find(|site| site.data_source == data_source)
    else {
        state.sites.push(AntiEntropySite {
            data_source: data_source.to_owned(),
            started_at,
            ..Default::default()
        });
        return false;
    };
    if started_at == 0 {
        return false;
    }
    let before = std::mem::replace(&mut site.started_at, started_at);
    let has_restarted = before != 0 && before != started_at;
    site.distrusted |= has_restarted;
    has_restarted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_start_time_is_a_restart() {
        let mut state = AntiEntropyState::default();
        for started_at in [0, 100, 0, 100] {
            assert!(!note_start(&mut state, "a", started_at));
        }
        assert!(!note_start(&mut state, "b", 50));
        assert!(note_start(&mut state, "a", 90) && !note_start(&mut state, "a", 90));
        let distrusted: Vec<bool> = state.sites.iter().map(|site| site.distrusted).collect();
        assert_eq!(distrusted, [true, false]);
    }
}
