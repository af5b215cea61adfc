//! Switchover of server objects: accounts, counters, stored routines, triggers and events.

mod account_creation;
mod account_login;
mod account_privileges;
mod accounts;
mod activation;
pub(crate) mod behaviour;
pub(crate) mod conversion_triggers;
pub(crate) mod counters;
mod creation;
pub(crate) mod definers;
pub(crate) mod handover;
pub(crate) mod inventory;
mod kept;
mod listing;
mod logins;
pub(crate) mod metadata_locks;
pub(crate) mod open_transactions;
mod routine_security;
mod saved;
pub(crate) mod scratch;
pub(crate) mod triggers;
mod write_freeze;
pub(crate) mod writer_sessions;

use std::ops::Deref;

use async_trait::async_trait;
use oms_connector::{LockWait, ObjectsPreview, ObjectsReport, ServerObjects};
use oms_core::Failure;
use oms_mysql_family::connection::{Endpoint, Side};
use oms_plan::SwitchoverScope;
use oms_proto::{meta::KeptObjects, v1::Handover};

use crate::server::ServerSession;

/// The source and destination of a switchover, and its scope.
pub(crate) struct SwitchoverServers {
    pub(crate) source: Endpoint,
    pub(crate) destination: Endpoint,
    pub(crate) scope: SwitchoverScope,
}

impl SwitchoverServers {
    /// A session at the source and one at the destination. They are opened at once, because writes may be stopped.
    async fn sessions(&self) -> Result<(ServerSession, ServerSession), Failure> {
        let (source, destination) = tokio::join!(
            Box::pin(ServerSession::open(&self.source, Side::Source)),
            Box::pin(ServerSession::open(&self.destination, Side::Destination))
        );
        Ok((source?, destination?))
    }
}

impl Deref for SwitchoverServers {
    type Target = SwitchoverScope;

    fn deref(&self) -> &SwitchoverScope {
        &self.scope
    }
}

#[async_trait]
impl ServerObjects for SwitchoverServers {
    async fn hidden(&self) -> Result<Vec<String>, Failure> {
        listing::hidden_programs(self).await
    }

    async fn preview(&self, reverse: bool) -> Result<ObjectsPreview, Failure> {
        listing::preview(self, reverse, listing::SourceTest::Statement).await
    }

    async fn preview_read_only(&self) -> Result<ObjectsPreview, Failure> {
        listing::preview(self, true, listing::SourceTest::Grants).await
    }

    async fn list(&self) -> Result<ObjectsReport, Failure> {
        listing::list(self, creation::CreationStage::Rehearsal).await
    }

    async fn prepare(&self) -> Result<ObjectsReport, Failure> {
        listing::list(self, creation::CreationStage::Early).await
    }

    async fn pause_events(&self) -> Result<(), Failure> {
        activation::pause_events(self).await
    }

    async fn resume_events(&self) -> Result<String, Failure> {
        activation::resume_events(self).await
    }

    async fn try_locks(&self) -> Result<Option<LockWait>, Failure> {
        metadata_locks::try_locks(self).await
    }

    async fn lock_wait(&self) -> Result<Option<LockWait>, Failure> {
        metadata_locks::lock_wait(self).await
    }

    async fn create(&self) -> Result<ObjectsReport, Failure> {
        creation::create(self).await
    }

    async fn activate(&self) -> Result<ObjectsReport, Failure> {
        activation::activate(self).await
    }

    async fn hand_over(&self) -> Result<Handover, Failure> {
        handover::hand_over(self).await
    }

    async fn keep(&self) -> Result<KeptObjects, Failure> {
        kept::read(self).await
    }

    async fn create_kept(&self, kept: &KeptObjects) -> Result<ObjectsReport, Failure> {
        kept::create(self, kept).await
    }

    async fn activate_kept(&self) -> Result<ObjectsReport, Failure> {
        kept::activate(self).await
    }
}
