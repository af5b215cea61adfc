//! Queries the HBase master for cluster status, namespaces and column families.

use std::{collections::BTreeMap, net::IpAddr};

use oms_core::{Failure, TableName, codes};
use prost::Message;

use super::Cluster;
use crate::{
    connection::wire::{
        RpcService,
        messages::{
            ClusterStatus, ClusterStatusResponse, LiveServer, NamespacesResponse, ServerName, ServerZnode,
            TableDescriptorsRequest, TableDescriptorsResponse, Text,
        },
    },
    family::Family,
};

impl Cluster {
    pub(crate) async fn id(&self) -> Result<String, Failure> {
        let path = self.znode("hbaseid");
        let id: Option<Text> = self.zookeeper().await?.message(&path).await?;
        id.map(|id| id.text)
            .ok_or_else(|| Failure::new(codes::hbase::NO_CLUSTER, format!("there is no znode {path}")))
    }

    /// `host:port` of the server that a znode names.
    pub(super) async fn server_of(&self, znode: &str) -> Result<String, Failure> {
        let found: Option<ServerZnode> = self.zookeeper().await?.message(&self.znode(znode)).await?;
        if let Some(found) = found {
            return Ok(found.server.address());
        }
        self.id().await?;
        Err(Failure::new(
            codes::src::UNREACHABLE,
            format!("HBase has no {znode} now"),
        ))
    }

    pub(crate) async fn ask_master<A: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<A, Failure> {
        self.call(
            &self.server_of("master").await?,
            RpcService::Master,
            method,
            request,
        )
        .await
    }

    /// This machine's address in the cluster's network.
    pub(crate) async fn local_ip(&self) -> Result<IpAddr, Failure> {
        let connection = self
            .connection(&self.server_of("master").await?, RpcService::Master)
            .await?;
        Ok(connection.local_ip)
    }

    pub(crate) async fn status(&self) -> Result<ClusterStatus, Failure> {
        let answer: ClusterStatusResponse = self.ask_master("GetClusterStatus", &()).await?;
        Ok(answer.status)
    }

    pub(crate) async fn namespaces(&self) -> Result<Vec<String>, Failure> {
        let answer: NamespacesResponse = self.ask_master("ListNamespaceDescriptors", &()).await?;
        Ok(answer.namespaces.into_iter().map(|n| n.name).collect())
    }

    /// The families of all tables that the user may see.
    pub(crate) async fn all_families(&self) -> Result<BTreeMap<TableName, Family>, Failure> {
        self.table_descriptors(TableDescriptorsRequest::default()).await
    }

    /// These families, in the order asked for.
    ///
    /// # Errors
    /// `OMS-SRC-0011` names those that do not exist.
    pub(crate) async fn families(&self, names: &[TableName]) -> Result<Vec<Family>, Failure> {
        let mut tables: Vec<_> = names.iter().map(Family::table_of).collect();
        tables.dedup();
        let found = self
            .table_descriptors(TableDescriptorsRequest { names: tables })
            .await?;
        let missing: Vec<String> = names
            .iter()
            .filter(|n| !found.contains_key(n))
            .map(ToString::to_string)
            .collect();
        if !missing.is_empty() {
            return Err(Failure::new(codes::src::TABLE_MISSING, missing.join(", ")));
        }
        Ok(names.iter().filter_map(|name| found.get(name).cloned()).collect())
    }

    async fn table_descriptors(
        &self,
        request: TableDescriptorsRequest,
    ) -> Result<BTreeMap<TableName, Family>, Failure> {
        let answer: TableDescriptorsResponse = self.ask_master("GetTableDescriptors", &request).await?;
        let families = answer.tables.iter().flat_map(Family::all_of);
        Ok(families.map(|family| (family.name.clone(), family)).collect())
    }
}

impl ClusterStatus {
    /// The first number of the version; 0 if it has none.
    pub(crate) fn major_version(&self) -> u32 {
        self.version
            .text
            .split('.')
            .next()
            .and_then(|n| n.parse().ok())
            .unwrap_or_default()
    }
}

impl LiveServer {
    /// A server opens the log that is replicated with its first region other than that of `hbase:meta`.
    pub(crate) fn has_log(&self) -> bool {
        self.load
            .regions
            .iter()
            .any(|load| !load.region.name.starts_with(b"hbase:meta,"))
    }
}

impl ServerName {
    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// The server's name in ZooKeeper.
    pub(crate) fn znode(&self) -> String {
        format!("{},{},{}", self.host, self.port, self.start_code)
    }
}
