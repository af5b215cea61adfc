//! The destination role of a database.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Collator, Failure, Sink, SqlDialect, TableName, ValueRules};
use oms_proto::v1::SchemaObject;

use crate::{Route, Site, TableRebuilder};

/// Options for writing to a destination.
#[derive(Clone, Debug, Default)]
pub struct SinkSettings {
    /// A reverse project may run at the same time: a destination whose loop prevention is a journal keeps it.
    pub bidirectional: bool,
    /// Safe mode overwrites only the row with the same key; another row with one of its unique values is `OMS-APPLY-0002`.
    /// For bidirectional replication of net changes, where that row was written at the destination and nothing brings it back.
    pub protects_other_rows: bool,
    /// The same for these tables alone, whose DML filter keeps rows that the source has changed or deleted.
    pub with_kept_rows: oms_core::TableSet,
    /// A transaction holds net changes, whose order is valid only for the source's own unique keys.
    pub net_changes: bool,
    /// Tables without a key may get an index by which changed rows are found ([`Sink::drop_lookup_indexes`]).
    pub lookup_indexes: bool,
    /// The source's collations, by which the actions of foreign keys find their rows.
    pub collator: Option<Arc<dyn Collator>>,
}

/// The destination role of a database.
#[async_trait]
pub trait DestinationDatabase: Send + Sync {
    /// Creates the writer of rows. Does not connect yet.
    fn sink(&self, settings: SinkSettings) -> Arc<dyn Sink>;

    /// Returns the destination's SQL dialect.
    fn dialect(&self) -> Arc<dyn SqlDialect>;

    /// Opens a connection that creates the objects of a schema migration.
    async fn schema_session(&self) -> Result<Box<dyn SchemaSession>, Failure>;

    /// Returns the table rebuilder, which uses the route's schema plan, or `None` if tables cannot be replaced here.
    fn rebuilder(&self, _route: Arc<dyn Route>) -> Option<Arc<dyn TableRebuilder>> {
        None
    }

    /// Returns its role as a site of a replication group, if it can be one.
    fn site(&self) -> Option<&dyn Site> {
        None
    }

    /// Waits until no DDL of a disconnected client is still running on these tables, so that the keys and constraints
    /// in the catalog are final. Cancel safe.
    async fn wait_for_ddl(
        &self,
        _tables: &[TableName],
        _tell: &(dyn Fn(DdlWait) + Sync),
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Returns the rules by which the sink refuses values, or `None` if they are known only by writing. Read-only.
    async fn value_rules(&self) -> Result<Option<Box<dyn ValueRules>>, Failure> {
        Ok(None)
    }

    /// Drops omsnode's hidden tables, unless they hold anything but the end records of projects. Idempotent.
    async fn drop_hidden_tables(&self) -> Result<(), Failure>;

    /// Describes a session that blocks all DDL, if one is visible. Called while a statement is taking long.
    async fn blocking_session(&self) -> Option<Failure> {
        None
    }
}

/// A notice for the user, given once, from a wait for running DDL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DdlWait {
    /// The wait is for DDL on this table.
    Running(TableName),
    /// Running DDL cannot be seen, so nothing is waited for; why, and what to do.
    Hidden(String),
}

/// A connection that creates schema objects at the destination.
#[async_trait]
pub trait SchemaSession: Send {
    /// Executes the object's statements. An error may leave the session's settings changed, so the caller must then
    /// open a new session.
    async fn create(&mut self, object: &SchemaObject) -> Result<(), CreateError>;

    /// Whether the existing view of this name is the one that the statements of `view` would create.
    async fn has_view(&mut self, view: &SchemaObject) -> Result<bool, Failure>;
}

/// Why an object was not created.
#[derive(Debug)]
pub enum CreateError {
    /// There is one of this name by now.
    Exists(Failure),
    /// Anything else.
    Other(Failure),
}
