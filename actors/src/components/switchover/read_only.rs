//! Tells the user beforehand what `--set-read-only` would do, and asks before it stops the writers of other databases.

use std::collections::BTreeSet;

use oms_connector::FreezePreview;
use oms_core::{Failure, META_DATABASE, codes, listed};
use oms_plan::items;
use oms_proto::v1::SwitchoverItem;

use crate::switchover_ends::SwitchoverDatabases;

impl SwitchoverDatabases {
    /// The prediction, with only the databases of which the project moves nothing. `None` without `--set-read-only`.
    pub async fn read_only_preview(&self) -> Result<Option<FreezePreview>, Failure> {
        if !self.scope.switchover().is_some_and(|s| s.set_read_only) {
            return Ok(None);
        }
        let mut preview = self.source.write_freeze()?.preview().await?;
        let objects = self
            .scope
            .record
            .selection
            .iter()
            .filter_map(|o| o.source.as_ref());
        let moved: BTreeSet<&String> = objects.map(|name| &name.database).collect();
        preview
            .databases
            .retain(|name| !moved.contains(name) && name != META_DATABASE);
        Ok(Some(preview))
    }

    /// The item for the other databases, if there are any.
    ///
    /// # Errors
    /// `OMS-SWITCH-0004` if the source cannot be set read-only.
    pub(super) async fn check_read_only(&self) -> Result<Option<SwitchoverItem>, Failure> {
        match self.read_only_preview().await? {
            Some(FreezePreview {
                refusal: Some(refusal),
                ..
            }) => Err(Failure::new(codes::switchover::CANNOT_STOP_WRITES, refusal)),
            preview => Ok(preview.as_ref().and_then(other_databases_item)),
        }
    }
}

/// The item that a switchover opens for the databases of a [`SwitchoverDatabases::read_only_preview`].
pub fn other_databases_item(preview: &FreezePreview) -> Option<SwitchoverItem> {
    let what = "accept that their applications can no longer write, or cancel and stop only this project's writers yourself";
    let why = format!(
        "other databases become read-only too, and stay so: {}",
        listed(&preview.databases)
    );
    (!preview.databases.is_empty())
        .then(|| items::left("other-databases".to_owned(), what.to_owned(), &[], why))
}
