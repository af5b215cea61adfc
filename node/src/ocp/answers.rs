//! The JSON responses of OCP's API, limited to the fields in use. OCP releases differ in the fields they omit or set to
//! null.

use serde::Deserialize;

/// The response to OCP's `info` request.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InfoResponse {
    pub(super) build_version: String,
}

/// The response to a list request.
#[derive(Deserialize)]
pub(super) struct ListResponse<T> {
    pub(super) data: Page<T>,
}

#[derive(Deserialize)]
pub(super) struct Page<T> {
    pub(super) contents: Vec<T>,
    pub(super) page: Option<Paging>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Paging {
    /// The documents spell it both ways.
    #[serde(alias = "totalPage")]
    pub(super) total_pages: u32,
}

/// The success flag and the error of any response.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ResponseStatus {
    pub(super) successful: Option<bool>,
    pub(super) error: Option<ResponseError>,
    pub(super) trace_id: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct ResponseError {
    pub(super) message: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Cluster {
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) ob_cluster_id: Option<u64>,
    pub(super) ob_version: Option<String>,
    pub(super) status: Option<String>,
    #[serde(rename = "type")]
    pub(super) role: Option<String>,
    pub(super) root_servers: Option<Vec<RootServer>>,
    pub(super) standby_clusters: Option<Vec<Cluster>>,
}

#[derive(Deserialize)]
pub(super) struct RootServer {
    /// With the port for RPC.
    pub(super) address: String,
    pub(super) role: Option<String>,
    #[serde(alias = "sqlPort")]
    pub(super) sql_port: Option<u16>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ProxyCluster {
    pub(super) name: String,
    pub(super) address: Option<String>,
    pub(super) port: Option<u16>,
    pub(super) ob_links: Option<Vec<ClusterReference>>,
}

/// A proxy cluster's reference to an OceanBase cluster.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ClusterReference {
    pub(super) cluster_id: Option<u64>,
}

#[derive(Deserialize)]
pub(super) struct Tenant {
    pub(super) name: String,
    pub(super) mode: String,
    pub(super) status: Option<String>,
    pub(super) locked: Option<bool>,
    pub(super) readonly: Option<bool>,
}
