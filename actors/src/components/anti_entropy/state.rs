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

    pub(super) fn is_distrusted(&self, data_source: &str) -> bool {
        let mut sites = self.current.sites.iter();
        sites.any(|site| site.distrusted && site.data_source == data_source)
    }

    pub(super) fn set_distrusted(&mut self, data_source: &str, distrusted: bool) {
        for site in &mut self.current.sites {
            if site.data_source == data_source {
                site.distrusted = distrusted;
            }
        }
    }

    /// Trusts the sites whose writes a restarted capture has newly left out. A scan would otherwise delete those rows.
    pub(super) fn note_skipped_writes(&mut self, plan: &AntiEntropyPlan) {
        for (index, site) in plan.sites.iter().enumerate() {
            let links = plan
                .links
                .iter()
                .filter(|link| link.source == index && link.has_skipped_writes);
            let starts: Vec<String> = links.map(|link| link.capture_start.clone()).collect();
            let mut known = self.current.sites.iter_mut();
            if let Some(known) = known.find(|known| known.data_source == site.data_source) {
                known.distrusted &= starts.iter().all(|start| known.capture_restarts.contains(start));
                known.capture_restarts = starts;
            }
        }
    }

    /// Asks every server when it started, and distrusts those that have restarted. Returns whether any has.
    pub(super) async fn check_servers(
        &mut self,
        metadata: &dyn MetadataStore,
        context: &Context,
        plan: &AntiEntropyPlan,
    ) -> Result<bool, Failure> {
        let (state, before) = (metadata.state()?, self.current.restarts);
        for site in &plan.sites {
            let database = metadata.data_source(&state, &site.data_source)?;
            let started_at = database.started_at().await?.unwrap_or_default();
            if note_start(&mut self.current, &site.data_source, started_at) {
                context.log.warn(format!(
                    "the server of {} has restarted and may have lost commits; all tables are scanned",
                    site.name
                ));
            }
        }
        self.report(metadata, context).await?;
        Ok(self.current.restarts != before)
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
    state.restarts += u64::from(has_restarted);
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
        assert_eq!((state.restarts, distrusted), (1, vec![true, false]));
    }
}
