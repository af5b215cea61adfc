//! A database as a destination.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Collator, Failure, Sink, SqlDialect, TableName};
use oms_proto::v1::SchemaObject;

/// How a destination is written.
#[derive(Clone, Debug, Default)]
pub struct SinkSettings {
    /// A reverse project may run at the same time: a destination whose loop prevention is a journal keeps it.
    pub bidirectional: bool,
    /// Safe mode overwrites only the row with the same key; another row with one of its unique values is `OMS-APPLY-0002`.
    /// For bidirectional replication of net changes, where that row was written at the destination and nothing brings it back.
    pub protects_other_rows: bool,
    /// Tables without a key may get an index by which changed rows are found ([`Sink::drop_lookup_indexes`]).
    pub lookup_indexes: bool,
    /// The source's collations, by which the actions of foreign keys find their rows.
    pub collator: Option<Arc<dyn Collator>>,
}

/// A database as a destination.
#[async_trait]
pub trait DestinationDatabase: Send + Sync {
    /// Writes rows. Connects to nothing yet.
    fn sink(&self, settings: SinkSettings) -> Arc<dyn Sink>;

    /// Its SQL.
    fn dialect(&self) -> Arc<dyn SqlDialect>;

    /// A connection that creates the objects of a schema migration.
    async fn schema_session(&self) -> Result<Box<dyn SchemaSession>, Failure>;

    /// Returns when no DDL on these tables still runs for a client that is gone, so that the keys and constraints that the
    /// catalogue shows will stay. Cancel safe.
    async fn wait_for_ddl(
        &self,
        _tables: &[TableName],
        _tell: &(dyn Fn(DdlWait) + Sync),
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// A session that keeps all DDL waiting, if one can be seen. Asked while a statement takes long.
    async fn blocking_session(&self) -> Option<Failure> {
        None
    }
}

/// What a wait for DDL tells the user, once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DdlWait {
    /// It waits for DDL on this table.
    Running(TableName),
    /// Running DDL cannot be seen, so nothing is waited for; why, and what to do.
    Hidden(String),
}

/// A connection that creates objects.
#[async_trait]
pub trait SchemaSession: Send {
    /// Executes the object's statements. After an error the session's settings may be changed: open another.
    async fn create(&mut self, object: &SchemaObject) -> Result<(), CreateError>;

    /// Whether the view that exists under this name is the one that its statements would create.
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
