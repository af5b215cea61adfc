//! The HBase client: caches connections and region locations, and retries calls while regions move.

mod gets;
mod master;
mod range_scan;
mod regions;
mod scanner;
mod visibility;
mod zookeeper;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use oms_core::{Backoff, Failure};
use parking_lot::Mutex;
use prost::Message;

use self::regions::Region;
pub(crate) use self::{
    gets::{MultiGetReader, RowSelection},
    range_scan::RangeScan,
    zookeeper::{ZooKeeper, with_magic},
};
use super::wire::{Connection, RpcService};

/// Idle connections that are kept, and for how long: servers close them after two minutes.
const IDLE_POOL_LIMITS: (usize, Duration) = (16, Duration::from_secs(20));
/// For how long a region is looked for while it splits or moves.
const REGION_RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// The ZooKeeper address of a cluster, and the user to connect as.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// `host:port` of each ZooKeeper server.
    pub(crate) quorum: Vec<String>,
    /// HBase's znode.
    pub(crate) parent: String,
    pub(crate) user: String,
}

/// A cluster client. Connects on demand, and caches its ZooKeeper session, idle connections and region locations.
pub(crate) struct Cluster {
    pub(crate) endpoint: Endpoint,
    session: tokio::sync::Mutex<Option<ZooKeeper>>,
    idle: Mutex<Vec<(Connection, Instant)>>,
    /// By table.
    regions: Mutex<HashMap<String, Arc<[Region]>>>,
}

impl Cluster {
    pub(crate) fn new(endpoint: &Endpoint) -> Arc<Self> {
        Arc::new(Self {
            endpoint: endpoint.clone(),
            session: tokio::sync::Mutex::default(),
            idle: Mutex::default(),
            regions: Mutex::default(),
        })
    }

    /// A session that has not ended.
    pub(crate) async fn zookeeper(&self) -> Result<ZooKeeper, Failure> {
        let mut session = self.session.lock().await;
        match session.as_ref().filter(|session| session.is_open()) {
            Some(open) => Ok(open.clone()),
            None => Ok(session
                .insert(ZooKeeper::connect(&self.endpoint.quorum).await?)
                .clone()),
        }
    }

    /// The path of one of HBase's own znodes.
    pub(crate) fn znode(&self, name: &str) -> String {
        format!("{}/{name}", self.endpoint.parent)
    }

    async fn connection(&self, address: &str, service: RpcService) -> Result<Connection, Failure> {
        let kept = {
            let mut idle = self.idle.lock();
            idle.retain(|(_, since)| since.elapsed() < IDLE_POOL_LIMITS.1);
            let fits = idle
                .iter()
                .rposition(|(c, _)| c.address == address && c.service == service);
            fits.map(|at| idle.remove(at).0)
        };
        match kept {
            Some(connection) => Ok(connection),
            None => Connection::open(address, service, &self.endpoint.user).await,
        }
    }

    fn return_to_pool(&self, connection: Connection) {
        let mut idle = self.idle.lock();
        if connection.is_idle() && idle.len() < IDLE_POOL_LIMITS.0 {
            idle.push((connection, Instant::now()));
        }
    }

    /// A call whose answer has no cells.
    pub(crate) async fn call<A: Message + Default>(
        &self,
        address: &str,
        service: RpcService,
        method: &str,
        request: &impl Message,
    ) -> Result<A, Failure> {
        let mut connection = self.connection(address, service).await?;
        let answer = connection.call(method, request).await?;
        self.return_to_pool(connection);
        Ok(answer)
    }
}

/// Failures in a row of calls to a table's regions.
#[derive(Default)]
struct RegionRetries {
    first: Option<Instant>,
    count: u32,
}

impl RegionRetries {
    /// Drops the table's cached regions and waits. Returns the failure if it is permanent or has lasted too long.
    async fn back_off(&mut self, failure: Failure, cluster: &Cluster, table: &str) -> Result<(), Failure> {
        cluster.regions.lock().remove(table);
        if !failure.is_transient()
            || self.first.get_or_insert_with(Instant::now).elapsed() > REGION_RETRY_TIMEOUT
        {
            return Err(failure.context(format_args!("table {table}")));
        }
        tracing::debug!(table, "trying again: {failure}");
        tokio::time::sleep(BACKOFF.pause(self.count)).await;
        self.count += 1;
        Ok(())
    }
}
