//! Derives a tenant's address and login name from OCP's listings. Does no I/O.

use std::collections::BTreeMap;

use oms_core::{Failure, codes};
use oms_proto::{
    did_you_mean,
    v1::{OcpCluster, OcpTenant},
};

use super::answers::{Cluster, ProxyCluster, Tenant};

/// A standby cluster is listed by itself, under its primary, or both.
pub(super) fn clusters(listed: &[Cluster], proxies: &[ProxyCluster]) -> Vec<OcpCluster> {
    let standbys = listed.iter().flat_map(|c| c.standby_clusters.iter().flatten());
    let by_id: BTreeMap<u64, &Cluster> = standbys.chain(listed).map(|c| (c.id, c)).collect();
    by_id.into_values().map(|c| cluster(c, proxies)).collect()
}

fn cluster(listed: &Cluster, proxies: &[ProxyCluster]) -> OcpCluster {
    let leads_there = |p: &&ProxyCluster| {
        p.ob_links
            .iter()
            .flatten()
            .any(|l| l.cluster_id == Some(listed.id))
    };
    let proxy = proxies.iter().filter(leads_there).find_map(|p| {
        let host = p.address.as_deref().filter(|address| !address.is_empty())?;
        Some((host, p.port?, p.name.as_str()))
    });
    let servers = listed.root_servers.iter().flatten();
    let leader = servers.min_by_key(|server| server.role.as_deref() != Some("LEADER"));
    let direct = leader.and_then(|server| {
        let (host, _) = server.address.rsplit_once(':')?;
        Some((host.trim_matches(['[', ']']), server.sql_port?, ""))
    });
    let (host, port, proxy) = proxy.or(direct).unwrap_or_default();
    OcpCluster {
        id: listed.id,
        name: listed.name.clone(),
        ob_cluster_id: listed.ob_cluster_id.unwrap_or_default(),
        version: listed.ob_version.clone().unwrap_or_default(),
        status: listed.status.clone().unwrap_or_default(),
        standby: listed.role.as_deref() == Some("STANDBY"),
        host: host.to_owned(),
        port: port.into(),
        proxy: proxy.to_owned(),
    }
}

pub(super) fn tenant(listed: Tenant) -> OcpTenant {
    OcpTenant {
        name: listed.name,
        mode: listed.mode.to_uppercase(),
        status: listed.status.unwrap_or_default(),
        locked: listed.locked.unwrap_or_default(),
        read_only: listed.readonly.unwrap_or_default(),
    }
}

/// The cluster of this id, or else of this name. The name of a primary cluster and its standby clusters means the primary.
pub(crate) fn find_cluster<'c>(all: &'c [OcpCluster], wanted: &str) -> Result<&'c OcpCluster, Failure> {
    if let Some(cluster) = all.iter().find(|c| c.id.to_string() == wanted) {
        return Ok(cluster);
    }
    let mut named: Vec<&OcpCluster> = all.iter().filter(|c| c.name == wanted).collect();
    if named.iter().any(|c| !c.standby) {
        named.retain(|c| !c.standby);
    }
    match named.as_slice() {
        [cluster] => Ok(cluster),
        [] => {
            let hint = did_you_mean(wanted, all.iter().map(|c| c.name.as_str()));
            let message = format!("OCP shows its account no cluster {wanted:?}{hint}");
            Err(Failure::new(codes::api::NOT_FOUND, message))
        }
        _ => {
            let message = format!(
                "several clusters are named {wanted:?}; give the id that `omsnode ocp clusters` shows"
            );
            Err(Failure::new(codes::api::INVALID_ARGUMENT, message))
        }
    }
}

/// The name under which a user of a tenant logs in at the cluster's address.
///
/// # Errors
/// `OMS-OCP-0004` for a tenant that cannot be a data source.
pub(crate) fn account(
    user: &str,
    tenant: &str,
    tenants: &[OcpTenant],
    cluster: &OcpCluster,
) -> Result<String, Failure> {
    let name = &cluster.name;
    let Some(found) = tenants.iter().find(|t| t.name == tenant) else {
        let hint = did_you_mean(tenant, tenants.iter().map(|t| t.name.as_str()));
        let message = format!("OCP shows its account no tenant {tenant:?} of cluster {name:?}{hint}");
        return Err(Failure::new(codes::api::NOT_FOUND, message));
    };
    let unusable = |message: String| Err(Failure::new(codes::ocp::UNUSABLE_TENANT, message));
    if found.mode != "MYSQL" {
        return unusable(format!("tenant {tenant:?} is in mode {:?}", found.mode));
    }
    if found.locked {
        return unusable(format!("tenant {tenant:?} is locked"));
    }
    if cluster.host.is_empty() {
        return unusable(format!("cluster {name:?} has neither a proxy nor a root server"));
    }
    // Only ODP serves several clusters, and takes a name alone for the primary.
    Ok(match (cluster.proxy.is_empty(), cluster.standby) {
        (true, _) => format!("{user}@{tenant}"),
        (false, false) => format!("{user}@{tenant}#{name}"),
        (false, true) => format!("{user}@{tenant}#{name}:{}", cluster.ob_cluster_id),
    })
}
