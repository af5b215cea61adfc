//! Applies the source's last schema changes before a switchover's verification.

use oms_connector::{DataSource, DriftAction};
use oms_core::Failure;
use oms_plan::{SwitchoverScope, items};
use oms_proto::v1::SwitchoverItem;

use crate::Context;

/// Applies the keys and defaults that have changed at the source since the comparison before the write stop.
pub(crate) struct LateSchemaChanges {
    source: DataSource,
    destination: DataSource,
    scope: SwitchoverScope,
}

impl LateSchemaChanges {
    /// `None` if the switchover does not compare schemas.
    pub(crate) fn between(
        source: &DataSource,
        destination: &DataSource,
        scope: SwitchoverScope,
    ) -> Option<Self> {
        let compares = scope.switchover().is_some_and(|s| s.compares_schemas);
        compares.then(|| Self {
            source: source.clone(),
            destination: destination.clone(),
            scope,
        })
    }

    /// Returns whether the destination was changed. Changes that cannot be applied are left to the verification.
    pub(crate) async fn apply(&self, context: &Context) -> Result<bool, Failure> {
        let drift = crate::switchover_ends::schema_drift(
            &self.source,
            &self.destination,
            context.id.project(),
            &self.scope,
            DriftAction::BeforeVerification,
        )
        .await?;
        for change in &drift.changes {
            context.log.info(format!("applied at the destination: {change}"));
        }
        let is_open =
            |i: &&SwitchoverItem| i.needs_user() && !items::is_done_by_user(self.scope.items(), &i.name);
        for item in drift.items.iter().filter(is_open) {
            context.log.warn(format!("{}: {}", item.name, item.error));
        }
        Ok(!drift.changes.is_empty())
    }
}
