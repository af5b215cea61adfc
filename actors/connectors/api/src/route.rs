//! Operations that need both the source and the destination: prechecks, schema planning and switchover objects.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_core::{Failure, PrecheckItem, PrecheckPlan, TableName};
use oms_plan::SwitchoverScope;
use oms_proto::{
    meta::{KeptObjects, ProjectRecord, SelectedObject},
    v1::{Handover, ProjectSpec, SchemaObject, SwitchoverAccount, SwitchoverItem},
};

use crate::{ApplicationCheck, DriftAction, DriftReport, OpenTransaction, SchemaCheck};

/// The operations that need both the source and the destination of a migration. Of its own methods, only
/// [`Route::schema_drift`] modifies an object of the user.
#[async_trait]
pub trait Route: Send + Sync {
    /// Runs the prechecks of both databases. With `reverse`, the destination's tables belong to an application. A
    /// connection failure is reported as the failed item `RDB_CONNECT`.
    async fn precheck(&self, plan: &PrecheckPlan, reverse: bool) -> Vec<PrecheckItem>;

    /// Converts the current definitions of the selected objects. An object that cannot be read or converted carries its
    /// error, and one that already exists at the destination is marked as completed.
    async fn plan_schema(
        &self,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
    ) -> Result<SchemaPlan, Failure>;

    /// Like [`Route::plan_schema`], but first probes the destination for the release-dependent constructs that the plan uses. This and all
    /// later plans avoid the unsupported ones. Scratch objects are removed, and no project replicates or verifies
    /// them.
    ///
    /// For a project that replicates DDL it probes for all such constructs. Without schema migration, the plan is empty.
    ///
    /// The precheck item is `None` if there was nothing to try, and passes only if everything was tried.
    async fn rehearse_schema(
        &self,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
    ) -> Result<(SchemaPlan, Option<PrecheckItem>), Failure> {
        Ok((self.plan_schema(spec, selection).await?, None))
    }

    /// Returns the triggers of the selected tables, as objects that are deferred until the switchover.
    async fn triggers(&self, selection: &[SelectedObject]) -> Result<Vec<SchemaObject>, Failure>;

    /// Returns the comparison of a project's tables and their definitions, for verification.
    fn schema_check(&self, project: &ProjectRecord) -> Arc<dyn SchemaCheck>;

    /// Returns the checks of the application, or `None` if the two databases do not speak the same SQL.
    fn application(&self) -> Option<&dyn ApplicationCheck> {
        None
    }

    /// Compares views, keys, checks and defaults, and applies the source's changes as far as `action` allows. The user's changes
    /// at the destination are kept. Idempotent. Anything refused, lost or unreadable is reported as an item. The default is for sources
    /// without such objects.
    ///
    /// # Errors
    /// Transient ones only.
    async fn schema_drift(
        &self,
        _scope: &SwitchoverScope,
        _action: DriftAction,
    ) -> Result<DriftReport, Failure> {
        Ok(DriftReport::default())
    }

    /// Returns the handler of the objects other than rows that a switchover moves.
    fn server_objects(&self, scope: SwitchoverScope) -> Box<dyn ServerObjects>;
}

/// The objects that schema migration would create, and the tables that exist already.
#[derive(Clone, Debug, Default)]
pub struct SchemaPlan {
    /// The objects with their statements, in the order in which they are created.
    pub objects: Vec<SchemaObject>,
    /// The tables that the destination has in their databases.
    pub existing_tables: BTreeSet<TableName>,
}

/// Moves the objects other than rows at a switchover: counters, sequences, triggers, stored routines, events and
/// accounts. Every call is safe to repeat, also from another node. Work that cannot be done is returned as an item for
/// the user, not as an error.
#[async_trait]
pub trait ServerObjects: Send + Sync {
    /// For each database whose account may be unable to see all routines, returns what is missing and the GRANT that
    /// fixes it.
    async fn hidden(&self) -> Result<Vec<String>, Failure>;

    /// Predicts the changes to the source's triggers and events, with or without `reverse` replication. Changes nothing, but
    /// may test a privilege with a statement that always fails.
    async fn preview(&self, _reverse: bool) -> Result<ObjectsPreview, Failure> {
        Ok(ObjectsPreview::default())
    }

    /// As [`ServerObjects::preview`] with reverse replication, but sends the source only queries. Its refusal is then not certain.
    async fn preview_read_only(&self) -> Result<ObjectsPreview, Failure> {
        Ok(ObjectsPreview::default())
    }

    /// Lists the objects to move, and predicts which are left to the user. May try them on scratch objects at the destination,
    /// and leaves nothing changed.
    async fn list(&self) -> Result<ObjectsReport, Failure>;

    /// Like [`ServerObjects::list`], but also creates the objects that have no effect while changes are still applied. Their
    /// items stay open: [`ServerObjects::create`] brings them up to date.
    async fn prepare(&self) -> Result<ObjectsReport, Failure> {
        self.list().await
    }

    /// Disables the source's events, which could write after writes have stopped.
    async fn pause_events(&self) -> Result<(), Failure>;

    /// Undoes [`ServerObjects::pause_events`]. Returns what was done, as a phrase that continues a sentence.
    async fn resume_events(&self) -> Result<String, Failure>;

    /// Tries, for about a second, to lock the tables that the rest of the switchover alters at either end, and keeps no lock.
    /// `None`: nobody is in the way, or the databases' DDL waits for no reader. Other users of these tables wait meanwhile.
    async fn try_locks(&self) -> Result<Option<LockWait>, Failure> {
        Ok(None)
    }

    /// Returns the lock that a statement of omsnode is waiting for now, if any. Read-only.
    async fn lock_wait(&self) -> Result<Option<LockWait>, Failure> {
        Ok(None)
    }

    /// Creates the objects at the destination. Called once no more changes are applied there. Events stay disabled.
    async fn create(&self) -> Result<ObjectsReport, Failure>;

    /// Enables the destination's events, and prevents the source's triggers and events from acting on rows that are
    /// replicated back.
    async fn activate(&self) -> Result<ObjectsReport, Failure>;

    /// Does the part of [`ServerObjects::create`] that applications need if they move without a switchover: it raises the
    /// destination's counters and sequences. Changes may still be applied, and the source is only read.
    async fn hand_over(&self) -> Result<Handover, Failure>;

    /// Reads the input of [`ServerObjects::create_kept`] while the source is available. Read-only. The caller adds the time and the constraints.
    async fn keep(&self) -> Result<KeptObjects, Failure>;

    /// Like [`ServerObjects::create`], but from the saved objects, of which there may be none. Does not use the source. The caller adds `kept.items`.
    async fn create_kept(&self, kept: &KeptObjects) -> Result<ObjectsReport, Failure>;

    /// Runs the destination's part of [`ServerObjects::activate`]. Does not use the source.
    async fn activate_kept(&self) -> Result<ObjectsReport, Failure>;
}

/// A wait for the locks of tables.
#[derive(Clone, Debug)]
pub struct LockWait {
    /// `source` or `destination`.
    pub end: &'static str,
    /// The tables, of which at least one is locked. Empty if they are not known.
    pub tables: Vec<TableName>,
    /// The sessions that hold the locks or, where the server does not show that, that may hold them.
    pub holders: Vec<OpenTransaction>,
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

/// The result of listing, creating or activating [`ServerObjects`].
#[derive(Clone, Debug, Default)]
pub struct ObjectsReport {
    /// One line for the user.
    pub summary: String,
    /// The completed and planned actions, and those left to the user.
    pub items: Vec<SwitchoverItem>,
    /// The accounts that have privileges on what moves.
    pub accounts: Vec<SwitchoverAccount>,
}
