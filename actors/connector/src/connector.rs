//! A kind of data source, and one data source of it.

use std::{any::Any, sync::Arc};

use async_trait::async_trait;
use oms_core::{Capabilities, Failure};
use oms_proto::v1::{CaptureMethod, Connection, DataSourceKind, ServerFacts, SourceWrites};

use crate::{
    Credentials, DataSource, DestinationDatabase, GrantRequest, LinkProbe, Queue, Route, SourceDatabase,
};

/// What is known of a kind of data source without connecting.
#[derive(Clone, Copy, Debug)]
pub struct Descriptor {
    /// Its value in the API.
    pub kind: DataSourceKind,
    /// The feature level from which nodes have the connector.
    pub feature_level: u32,
    /// What it can do.
    pub capabilities: Capabilities,
}

/// One kind of data source.
pub trait Connector: Send + Sync {
    /// What is known of the kind.
    fn descriptor(&self) -> &Descriptor;

    /// What is known of a data source that captures in this way; `None`: the kind cannot.
    fn descriptor_with(&self, capture: CaptureMethod) -> Option<&Descriptor> {
        (capture == CaptureMethod::Unspecified).then(|| self.descriptor())
    }

    /// Whether the tenants that OCP lists are data sources of this kind.
    fn is_listed_by_ocp(&self) -> bool {
        false
    }

    /// A data source of this kind. Connects to nothing. The host is not empty and the port is one.
    ///
    /// # Errors
    /// `OMS-API-0001` for settings that this kind cannot have.
    fn open(&self, connection: &Connection, credentials: &Credentials) -> Result<Arc<dyn Database>, Failure>;

    /// The statements with which an administrator gives an existing account all that the request needs, so that no precheck
    /// misses a privilege. Connects to nothing. `None` where privileges are not given by statements.
    fn grants(&self, _request: &GrantRequest) -> Option<Vec<String>> {
        None
    }
}

/// One data source. Holds no connection: every call opens its own, so it may be called from many places at once. A role that is
/// `None` is refused when a project asks for it.
#[async_trait]
pub trait Database: Any + Send + Sync {
    /// Connects, and says what is there.
    ///
    /// # Errors
    /// Those of connecting; `OMS-API-0001` when the server is of another kind.
    async fn probe(&self) -> Result<ServerFacts, Failure>;

    /// A text that is equal for two data sources only if they reach the same tables, under whatever address. It may change
    /// when the server restarts, so it is compared at once and never stored. `None`: this kind cannot tell.
    ///
    /// # Errors
    /// Those of connecting.
    async fn identity(&self) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    /// The best way to capture that the server and the account allow; unspecified for a kind that has no choice. Changes nothing.
    ///
    /// # Errors
    /// Those of connecting, and when the server lacks the way that the data source names.
    async fn best_capture(&self) -> Result<CaptureMethod, Failure> {
        Ok(CaptureMethod::Unspecified)
    }

    /// A connection for measuring the network; `None`: this kind has no statement for it.
    async fn link_probe(&self) -> Result<Option<Box<dyn LinkProbe>>, Failure> {
        Ok(None)
    }

    /// Reading rows and changes.
    fn as_source(&self) -> Option<&dyn SourceDatabase> {
        None
    }

    /// Writing rows.
    fn as_destination(&self) -> Option<&dyn DestinationDatabase> {
        None
    }

    /// Writing messages. There exactly if [`Capabilities::messages`] says so.
    fn as_queue(&self) -> Option<&dyn Queue> {
        None
    }

    /// Stopping writes. There exactly if [`Capabilities::write_freeze`] says so.
    fn write_freeze(&self) -> Option<&dyn WriteFreeze> {
        None
    }

    /// The route between two databases, of which this is one. The source is asked first, then the destination, so a new
    /// connector brings its routes in both directions.
    fn route(&self, _source: &DataSource, _destination: &DataSource) -> Option<Arc<dyn Route>> {
        None
    }
}

/// Stops the writes of applications for a switchover. Every call may be repeated.
#[async_trait]
pub trait WriteFreeze: Send + Sync {
    /// How writes are allowed now. It is recorded before [`WriteFreeze::freeze`].
    async fn current(&self) -> Result<SourceWrites, Failure>;

    /// When this has returned, every committed write is in the log and no application commits another. With `reverse`, this
    /// account can still write.
    ///
    /// # Errors
    /// `OMS-SWITCH-0004` when the account may not, or locks of others prevent it.
    async fn freeze(&self, reverse: bool) -> Result<(), Failure>;

    /// Allows writes as before, and says what was done.
    async fn restore(&self, before: &SourceWrites) -> Result<String, Failure>;
}
