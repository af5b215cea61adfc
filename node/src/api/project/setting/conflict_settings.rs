//! Changes the conflict rules of a project, and with them those of its reverse project.

use oms_core::{Capabilities, Failure, codes};
use oms_meta::{MetaCommand, MetaState, SettingEffect};
use oms_plan::{
    options::conflicts::{check_rule_tables, reversed_conflicts},
    spec_of,
};
use oms_proto::{
    meta::{ProjectRecord, SetProject},
    v1::{ConflictOptions, ProjectSpec},
};
use oms_types::ComponentKind;

use crate::api::project::{ProjectApi, public};

/// The components that read the rules when they start.
pub(super) const RESTARTED_COMPONENTS: [ComponentKind; 2] =
    [ComponentKind::IncrSync, ComponentKind::AntiEntropy];

/// Checks that the project's rules may become those of `new`.
pub(crate) fn check(
    state: &MetaState,
    record: &ProjectRecord,
    new: &ProjectSpec,
    (source, destination): (&Capabilities, &Capabilities),
) -> Result<(), Failure> {
    let project = public(record)?;
    let needs_logs = new
        .conflicts
        .as_ref()
        .is_some_and(ConflictOptions::needs_transactions);
    let obstacle = if !project.group.is_empty() {
        "the project is a link of a group; change the rules in the group's spec"
    } else if !project.reverse_of.is_empty() && state.opposite_project(&project).is_some() {
        "set them in the forward project, which passes them on"
    } else if needs_logs && (source.has_only_net_changes() || destination.has_only_net_changes()) {
        "`last_writer` and `counters` need the log of every site, and one is polled; set `capture: redo` there"
    } else if !SettingEffect::AtOnce.allows(project.state()) {
        "options do not change in the project's present state"
    } else {
        return check_rule_tables(new, &record.selection);
    };
    Err(Failure::new(
        codes::api::WRONG_STATE,
        format!("conflicts: {obstacle}"),
    ))
}

impl ProjectApi {
    /// Gives the project's reverse project, if it has one, the rules that match `new`.
    ///
    /// This call precedes the project's own change, so that a call that fails between the two can be repeated.
    pub(super) async fn set_reverse_rules(
        &self,
        state: &MetaState,
        record: &ProjectRecord,
        new: &ProjectSpec,
    ) -> Result<(), Failure> {
        let project = public(record)?;
        let Some(back) = state.opposite_project(&project) else {
            return Ok(());
        };
        let (reverse, mut spec) = (public(back)?, spec_of(back));
        let rules = new.conflicts.as_ref();
        let rules = rules.map(|rules| reversed_conflicts(rules, &record.selection));
        if spec.conflicts == rules {
            return Ok(());
        }
        spec.conflicts = rules;
        let body = MetaCommand::SetProject(SetProject {
            id: reverse.id,
            expected_version: reverse.version,
            spec: Some(spec),
            restart: RESTARTED_COMPONENTS
                .iter()
                .map(|kind| kind.as_str().to_owned())
                .collect(),
        });
        let proposed = self.0.metadata.propose(body).await;
        proposed
            .map(drop)
            .map_err(|failure| failure.context("the reverse project"))
    }
}
