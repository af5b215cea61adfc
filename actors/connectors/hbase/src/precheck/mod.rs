//! The prechecks of HBase as a source.

pub(crate) mod destination_precheck;

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{
    Failure, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, TableName, codes, listed,
};

use crate::{
    connection::{
        cluster::{Cluster, Endpoint, RangeScan},
        wire::messages::ClusterStatus,
    },
    family::Family,
};

const SIDE: PrecheckSide = PrecheckSide::Source;
/// The table that HBase creates when visibility labels are turned on.
const LABELS_TABLE: &str = "hbase:labels";

/// The items, and the families that were found.
pub(crate) async fn source(endpoint: &Endpoint, plan: &PrecheckPlan) -> (Vec<PrecheckItem>, Vec<Family>) {
    let cluster = Cluster::new(endpoint);
    let status = match cluster.status().await {
        Ok(status) => status,
        Err(failure) => {
            let action = "The node must reach ZooKeeper, the master and every region server, by the host names that HBase uses.";
            return (
                vec![PrecheckItem::failed(
                    PrecheckKey::RdbConnect,
                    SIDE,
                    &failure,
                    action,
                )],
                Vec::new(),
            );
        }
    };
    let connected = format!("HBase answers; region servers: {}", status.servers.len());
    let mut items = vec![
        PrecheckItem::passed(PrecheckKey::RdbConnect, SIDE, connected),
        version(&status),
    ];
    let names: Vec<TableName> = plan.tables.iter().map(|(table, _)| table.clone()).collect();
    let families = match cluster.families(&names).await {
        Ok(families) => families,
        Err(failure) => {
            items.push(PrecheckItem::failed(
                PrecheckKey::RdbTableExist,
                SIDE,
                &failure,
                "Select column families that exist.",
            ));
            return (items, Vec::new());
        }
    };
    items.push(PrecheckItem::passed(
        PrecheckKey::RdbTableExist,
        SIDE,
        format!("column families: {}", families.len()),
    ));
    items.push(readable(&cluster, &families).await);
    if plan.steps.full {
        items.extend(visibility_labels(cluster.has_table(LABELS_TABLE).await));
    }
    if plan.steps.incr {
        // From 2.0 on replication cannot be turned off.
        if status.major_version() < 2 {
            items.push(replication(&cluster).await);
        }
        items.extend([scope(&families), check_wal_durability(&families)]);
    }
    (items, families)
}

/// An item that has failed for what was found, not for an error.
fn failed_item(key: PrecheckKey, found: String, action: &str) -> PrecheckItem {
    PrecheckItem {
        status: PrecheckStatus::Failed,
        action: action.to_owned(),
        ..PrecheckItem::passed(key, SIDE, found)
    }
}

fn version(status: &ClusterStatus) -> PrecheckItem {
    let version = &status.version.text;
    if matches!(status.major_version(), 1 | 2) && !version.starts_with("1.0") && !version.starts_with("1.1.")
    {
        return PrecheckItem::passed(PrecheckKey::DbVersion, SIDE, format!("HBase {version}"));
    }
    failed_item(
        PrecheckKey::DbVersion,
        format!("HBase {version} is not supported"),
        "Migrate from HBase 1.2 to 2.6.",
    )
}

async fn readable(cluster: &Arc<Cluster>, families: &[Family]) -> PrecheckItem {
    const KEY: PrecheckKey = PrecheckKey::DbAccountFullReadPrivilege;
    for family in families {
        let mut scan = RangeScan::new(cluster.clone(), family.clone(), 1, None, None).keys_only();
        if let Err(failure) = scan.next().await {
            let action = format!(
                "Enable the table, and in HBase's shell: grant '{}', 'RWA'",
                cluster.endpoint.user
            );
            return PrecheckItem::failed(KEY, SIDE, &failure, &action);
        }
        scan.close().await;
    }
    PrecheckItem::passed(KEY, SIDE, "every family can be scanned")
}

/// Fails if cells may have labels. Scans do not show them, so full import could not stop at one.
fn visibility_labels(has_labels_table: Result<bool, Failure>) -> Option<PrecheckItem> {
    const KEY: PrecheckKey = PrecheckKey::HbaseFamilyOptions;
    let item = match has_labels_table {
        Ok(false) => return None,
        Ok(true) => PrecheckItem {
            code: Some(codes::hbase::CELL_TAGS),
            ..failed_item(
                KEY,
                format!(
                    "the cluster has visibility labels ({LABELS_TABLE}), and every reader would see the imported cells"
                ),
                "Make sure that omsnode's user has every label, or it misses cells. If they may move without their labels, run \
                 `omsnode project set PROJECT hbase.drop_cell_tags=true` and resume.",
            )
        },
        Err(failure) => PrecheckItem::failed(KEY, SIDE, &failure, failure.code().action()),
    };
    Some(item.skippable())
}

async fn replication(cluster: &Cluster) -> PrecheckItem {
    const KEY: PrecheckKey = PrecheckKey::DbIncrLog;
    let peers = async {
        cluster
            .zookeeper()
            .await?
            .get(&cluster.znode("replication/peers"))
            .await
    };
    match peers.await {
        Ok(Some(_)) => PrecheckItem::passed(KEY, SIDE, "HBase replicates"),
        Ok(None) => {
            let found = "ZooKeeper has no znode for replication peers".to_owned();
            failed_item(KEY, found, "Set hbase.replication to true, and restart HBase.")
        }
        Err(failure) => {
            PrecheckItem::failed(KEY, SIDE, &failure, "Let omsnode read and write HBase's znodes.")
        }
    }
}

fn scope(families: &[Family]) -> PrecheckItem {
    const KEY: PrecheckKey = PrecheckKey::HbaseReplicationScope;
    let lacking: Vec<&Family> = families.iter().filter(|family| !family.is_replicated).collect();
    if lacking.is_empty() {
        return PrecheckItem::passed(KEY, SIDE, "every family has REPLICATION_SCOPE 1");
    }
    let names: Vec<String> = lacking.iter().map(|family| family.name.to_string()).collect();
    let alter = |family: &&Family| {
        let name = String::from_utf8_lossy(&family.family).replace('\'', "\\'");
        format!(
            "alter '{}', {{NAME => '{name}', REPLICATION_SCOPE => 1}}",
            family.table
        )
    };
    let commands: Vec<String> = lacking.iter().map(alter).collect();
    let found = format!("no edits are replicated of {}", listed(&names));
    failed_item(KEY, found, &format!("In HBase's shell: {}", listed(&commands)))
}

/// Checks for families that bypass the WAL, whose edits are never replicated.
fn check_wal_durability(families: &[Family]) -> PrecheckItem {
    const KEY: PrecheckKey = PrecheckKey::HbaseFamilyOptions;
    let tables: BTreeSet<String> = families
        .iter()
        .filter(|f| f.skips_log)
        .map(|f| f.table.clone())
        .collect();
    if tables.is_empty() {
        return PrecheckItem {
            status: PrecheckStatus::Warning,
            action: "Do without these while the project runs. Verification finds what they have changed."
                .to_owned(),
            ..PrecheckItem::passed(
                KEY,
                SIDE,
                "HBase does not replicate bulk loads, truncate, restored snapshots and writes with SKIP_WAL",
            )
        };
    }
    let message = format!("DURABILITY is SKIP_WAL for {}", listed(&Vec::from_iter(tables)));
    let action = "In HBase's shell: alter 'TABLE', DURABILITY => 'SYNC_WAL'";
    failed_item(KEY, message, action).skippable()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cluster_that_is_known_to_have_no_labels_passes() {
        let status = |answer| visibility_labels(answer).map(|item| item.status);
        let no_answer = Failure::new(codes::src::UNREACHABLE, "no answer");

        assert_eq!(status(Ok(false)), None);
        assert_eq!(status(Ok(true)), Some(PrecheckStatus::Failed));
        assert_eq!(status(Err(no_answer)), Some(PrecheckStatus::Failed));
    }
}
