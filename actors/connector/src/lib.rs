//! What a connector implements, and the registry of connectors. `node/docs/design/adding-a-connector.md` is the guide.
//!
//! A [`Connector`] stands for one kind of data source and opens a [`Database`], which has the roles that the kind can play:
//! [`SourceDatabase`], [`DestinationDatabase`], [`Queue`]. What needs both ends at once is a [`Route`]. Everything else in
//! omsnode holds a [`DataSource`], and asks it for a role or for its capabilities.

mod address;
mod column_changes;
mod connector;
mod credentials;
mod data_source;
mod ddl_ports;
mod destination;
mod grants;
mod link;
mod queue;
mod registry;
mod route;
mod schema_check;
mod source;

pub use address::Address;
pub use column_changes::{ColumnChange, ColumnChanges, ColumnPlan};
pub use connector::{Connector, Database, Descriptor, WriteFreeze};
pub use credentials::{Credentials, Login};
pub use data_source::DataSource;
pub use ddl_ports::{DdlPorts, SchemaReader, SourceDefinitions, SourceFacts, ZoneFacts};
pub use destination::{CreateError, DdlWait, DestinationDatabase, SchemaSession, SinkSettings};
pub use grants::{AccountRole, GrantRequest};
pub use link::{LinkProbe, LinkSpeed};
pub use queue::{Queue, server_list};
pub use registry::Registry;
pub use route::{ObjectsPreview, ObjectsReport, Route, SchemaPlan, ServerObjects};
pub use schema_check::{SchemaCheck, SchemaFindings};
pub use source::{Catalog, PreparedTransactions, Routine, SourceDatabase, SourceOptions};
