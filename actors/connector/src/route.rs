//! What needs both databases of a migration at once.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_core::{Failure, PrecheckItem, PrecheckPlan, TableName};
use oms_plan::SwitchoverScope;
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{ProjectSpec, SchemaObject, SwitchoverAccount, SwitchoverItem},
};

use crate::{ColumnChanges, SchemaCheck};

/// What needs both databases of a migration at once. Its own methods change neither.
#[async_trait]
pub trait Route: Send + Sync {
    /// The prechecks of both ends. `reverse`: the destination's tables are an application's own. A connection that fails is the
    /// failed item `RDB_CONNECT`.
    async fn precheck(&self, plan: &PrecheckPlan, reverse: bool) -> Vec<PrecheckItem>;

    /// Converts the definitions of the selected objects as they are now. An object that cannot be read or converted has its
    /// error, and one that the destination has already is completed.
    async fn plan_schema(
        &self,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
    ) -> Result<SchemaPlan, Failure>;

    /// The triggers of the selected tables, as objects that wait for the switchover.
    async fn triggers(&self, selection: &[SelectedObject]) -> Result<Vec<SchemaObject>, Failure>;

    /// Compares the tables and definitions of a project, for verification.
    fn schema_check(&self, project: &ProjectRecord) -> Arc<dyn SchemaCheck>;

    /// Compares the columns of a project; `None` unless the source has the capability `column_changes`.
    fn column_changes(&self, _project: &ProjectRecord) -> Option<Arc<dyn ColumnChanges>> {
        None
    }

    /// What a switchover moves besides rows.
    fn server_objects(&self, scope: SwitchoverScope) -> Box<dyn ServerObjects>;
}

/// What schema migration would do.
#[derive(Clone, Debug, Default)]
pub struct SchemaPlan {
    /// The objects with their statements, in the order in which they are created.
    pub objects: Vec<SchemaObject>,
    /// The tables that the destination has in their databases.
    pub existing_tables: BTreeSet<TableName>,
}

/// What a switchover moves besides rows: counters, sequences, triggers, stored routines, events and accounts. Every call may be
/// repeated, also by another node. What cannot be done is an item for the user, not an error.
#[async_trait]
pub trait ServerObjects: Send + Sync {
    /// For each end whose account may not see all routines: what is missing, and the GRANT.
    async fn hidden(&self) -> Result<Vec<String>, Failure>;

    /// Predicts the changes to the source's triggers and events, with or without `reverse` replication. Changes nothing.
    async fn preview(&self, _reverse: bool) -> Result<ObjectsPreview, Failure> {
        Ok(ObjectsPreview::default())
    }

    /// Lists what there is to move. Changes nothing.
    async fn list(&self) -> Result<ObjectsReport, Failure>;

    /// Lists it as the user's work, for a switchover that began below feature level 7 and moves nothing itself.
    async fn items_for_user(&self) -> Result<Vec<SwitchoverItem>, Failure> {
        Ok(self.list().await?.items)
    }

    /// Disables the source's events, which could write after writes have stopped.
    async fn pause_events(&self) -> Result<(), Failure>;

    /// Undoes [`ServerObjects::pause_events`]; what was done, in words that continue a sentence.
    async fn resume_events(&self) -> Result<String, Failure>;

    /// Creates them at the destination, once nothing is applied there any more. Events stay disabled.
    async fn create(&self) -> Result<ObjectsReport, Failure>;

    /// Enables the destination's events, and keeps the source's triggers and events from acting on rows that come back.
    async fn activate(&self) -> Result<ObjectsReport, Failure>;
}

/// The predicted effect of a switchover on triggers and events.
#[derive(Clone, Debug, Default)]
pub struct ObjectsPreview {
    /// One line for each object that is changed at the source.
    pub source_changes: Vec<String>,
    /// Why the source would refuse to create its triggers again, with the remedy.
    pub source_refusal: Option<String>,
    /// Why the destination would refuse to create triggers, with the remedy.
    pub destination_refusal: Option<String>,
}

/// What was found or done.
#[derive(Clone, Debug, Default)]
pub struct ObjectsReport {
    /// One line for the user.
    pub summary: String,
    /// What omsnode has done or will do, and what is left to the user.
    pub items: Vec<SwitchoverItem>,
    /// The accounts that have privileges on what moves.
    pub accounts: Vec<SwitchoverAccount>,
}
