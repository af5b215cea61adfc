//! What differs between the servers of the family.

use std::sync::Arc;

use oms_connector::{Connector, SinkSettings, SourceOptions};
use oms_core::{Failure, Sink, Source};
use oms_mysql::{
    catalog::Database,
    connection::{Endpoint, Flavor},
};
use oms_plan::MessageOrigin;

/// A kind of server that speaks MySQL's protocol and SQL.
pub trait FamilyMember: Connector {
    /// What such a server calls itself.
    fn flavor(&self) -> Flavor;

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
