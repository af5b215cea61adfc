//! A message queue as a destination.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use oms_core::{Failure, MessageSink, PrecheckItem, SchemaRegistry, TableNameMapping, codes};
use oms_proto::v1::{Connection, ProjectSpec};

/// A message queue as a destination. Every spec passed in has been validated and contains this queue's section.
#[async_trait]
pub trait Queue: Send + Sync {
    /// Creates the writer of a project's messages. Does not connect yet.
    fn sink(&self, spec: &ProjectSpec) -> Arc<dyn MessageSink>;

    /// Returns the schema registry that the spec names, if any.
    ///
    /// # Errors
    /// If its address is invalid.
    fn schema_registry(&self, _spec: &ProjectSpec) -> Result<Option<Arc<dyn SchemaRegistry>>, Failure> {
        Ok(None)
    }

    /// Whether the brokers delete a checkpoint that has not been renewed for a long time.
    fn may_forget_checkpoints(&self) -> bool {
        false
    }

    /// Returns whether each of these topics is compacted, leaving out those that do not exist or do not show their policy.
    /// Empty if the queue compacts nothing.
    async fn compaction(&self, _topics: &BTreeSet<String>) -> Result<BTreeMap<String, bool>, Failure> {
        Ok(BTreeMap::new())
    }

    /// Runs the prechecks of the queue and of these tables' topics. Read-only.
    async fn precheck(&self, spec: &ProjectSpec, tables: Vec<TableNameMapping>) -> Vec<PrecheckItem>;
}

/// `host:port` of each server that the connection's `host` lists; `what` names one in errors.
///
/// # Errors
/// `OMS-API-0001` for an entry that is no address.
pub fn server_list(connection: &Connection, what: &str) -> Result<Vec<String>, Failure> {
    let address = |server: &str| {
        let (host, port) = server.rsplit_once(':').unwrap_or((server, "1"));
        let is_port = port.parse::<u16>().is_ok_and(|p| p != 0);
        if host.trim().is_empty() || host.trim().contains(char::is_whitespace) || !is_port {
            let detail = format!("{server:?} is not `host` or `host:port` of {what}");
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, detail));
        }
        Ok(match server.contains(':') {
            true => server.trim().to_owned(),
            false => format!("{}:{}", server.trim(), connection.port),
        })
    };
    connection.host.split(',').map(address).collect()
}
