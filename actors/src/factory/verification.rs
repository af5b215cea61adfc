//! The verification of a project.

use std::sync::Arc;

use oms_core::Failure;
use oms_meta::verifies_failed;
use oms_plan::{mappings, merged, options::verify, server_charsets, steps_include, transformed};
use oms_proto::v1::{StepKind, VerifyScope};
use oms_verify::Scope;

use super::Assignment;
use crate::{Behavior, FullVerification, FullVerificationSettings};

impl Assignment<'_> {
    pub(super) fn verification(&self) -> Result<Arc<dyn Behavior>, Failure> {
        let project = self.project;
        // What has settled for a switchover applies nothing: nothing is to be waited for.
        let at_rest = self.component.step() == StepKind::TransferAppSwitch && project.settle;
        let stopped = at_rest || verifies_failed(project);
        let synchronized = steps_include(project, StepKind::IncrTransfer) && !stopped;
        let state = self.factory.metadata.state()?;
        let has_reverse = project
            .public
            .as_ref()
            .is_some_and(|p| state.way_back(p).is_some());
        let run = project.verify_run.max(1);
        let of = run.saturating_sub(1);
        let scope = match project.verify_scope() {
            VerifyScope::Unspecified | VerifyScope::All => Scope::All,
            _ if of == 0 => Scope::All,
            VerifyScope::TablesWithDifferences => Scope::TablesWithDifferences { of },
            VerifyScope::Differences => Scope::Differences { of },
        };
        let settings = FullVerificationSettings {
            tables: mappings(project),
            run,
            scope,
            options: verify::config(&self.spec, synchronized || has_reverse),
            charsets: server_charsets(),
            synchronized,
            unordered: merged(project).iter().map(|(first, _)| first.clone()).collect(),
            schema: self.source.route_to(&self.destination)?.schema_check(project),
        };
        let source = self
            .source
            .as_source()?
            .source(self.source_options(&self.id.to_string()))?;
        let (source, _) = transformed(source, project);
        Ok(Arc::new(FullVerification::new(
            source,
            self.destination.sink()?,
            settings,
        )))
    }
}
