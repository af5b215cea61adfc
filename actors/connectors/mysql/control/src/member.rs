//! What differs between the servers of the family.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::{Descriptor, SinkSettings, SourceOptions};
use oms_core::{Failure, PrecheckItem, PrecheckPlan, Sink, Source};
use oms_mysql::{
    catalog::Database,
    connection::{Endpoint, Flavor},
};
use oms_plan::MessageOrigin;
use oms_proto::v1::CaptureMethod;

/// A kind of server that speaks MySQL's protocol and SQL.
#[async_trait]
pub trait FamilyMember: Send + Sync {
    /// What is known of the data source.
    fn descriptor(&self) -> &Descriptor;

    /// What such a server calls itself.
    fn flavor(&self) -> Flavor;

    /// As [`oms_connector::Database::best_capture`].
    async fn best_capture(&self, _endpoint: &Endpoint) -> Result<CaptureMethod, Failure> {
        Ok(CaptureMethod::Unspecified)
    }

    /// The prechecks of incremental synchronization, of a source without a binary log of its own. Changes nothing.
    async fn precheck_capture(&self, _endpoint: &Endpoint, _plan: &PrecheckPlan) -> Vec<PrecheckItem> {
        Vec::new()
    }

    /// As [`oms_connector::SourceDatabase::source`]. There is a `standby` only if the kind may name one and it is to be read.
    fn source(
        &self,
        endpoint: Endpoint,
        standby: Option<Endpoint>,
        options: SourceOptions,
    ) -> Result<Arc<dyn Source>, Failure>;

    /// As [`oms_connector::DestinationDatabase::sink`].
    fn sink(&self, endpoint: Endpoint, settings: SinkSettings) -> Arc<dyn Sink>;

    /// How messages name this server.
    fn message_origin(&self, endpoint: &Endpoint) -> MessageOrigin;
}

/// Whether a database of this name belongs to a server of the family.
pub fn is_system_database(name: &str) -> bool {
    Database::is_system(name)
}
