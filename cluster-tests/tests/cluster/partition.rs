//! Tests one-way and two-way network partitions between nodes and to the databases: replication continues where it can,
//! and the data stays exact.
#![allow(clippy::print_stdout)]

use std::time::Duration;

use anyhow::ensure;
use oms_testbed::{Auditor, BankOptions, Deployment, DeploymentOptions, LinkEnd};
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The links that are cut from the node that applies.
#[derive(Debug, Clone, Copy)]
enum PartitionKind {
    /// The node can still write, and must not.
    Peers,
    /// The node is alive, and cannot write.
    Databases,
    /// The others do not hear it; it hears them.
    Mute,
    /// The node does not hear the others; they hear it.
    Deaf,
    /// Only the destination cannot be reached.
    Destination,
}

#[tokio::test(flavor = "multi_thread")]
async fn the_owner_is_cut_off() {
    let d = Deployment::start(DeploymentOptions::default()).await.unwrap();
    let bank = d.follow_bank(&BankOptions::default()).await.unwrap();
    let auditor = Auditor::start(&d.destination, bank.database()).await.unwrap();
    for cut in [
        PartitionKind::Peers,
        PartitionKind::Databases,
        PartitionKind::Mute,
        PartitionKind::Deaf,
        PartitionKind::Destination,
    ] {
        let asked = d.cluster.other_than(&[]).unwrap();
        let (owner, before) = d.cluster.owner(asked, "incr-sync").await.unwrap();
        let lan = d.cluster.lan();
        let others = d.cluster.numbers().into_iter().filter(|n| *n != owner);
        let start = Instant::now();
        match cut {
            PartitionKind::Peers => lan.cut_from_peers(owner).unwrap(),
            PartitionKind::Databases => lan.cut_from_databases(owner).unwrap(),
            PartitionKind::Destination => lan.cut_both(LinkEnd::Node(owner), LinkEnd::Destination).unwrap(),
            PartitionKind::Mute => {
                others.for_each(|n| lan.cut(LinkEnd::Node(owner), LinkEnd::Node(n)).unwrap())
            }
            PartitionKind::Deaf => {
                others.for_each(|n| lan.cut(LinkEnd::Node(n), LinkEnd::Node(owner)).unwrap())
            }
        }
        let cluster = &d.cluster;
        let asked = cluster.other_than(&[owner]).unwrap();
        let what = format!("incr-sync elsewhere after {cut:?}");
        let moved = cluster.wait(&what, async || {
            let (now, after) = cluster.owner(asked, "incr-sync").await?;
            ensure!(now != owner && after.epoch > before.epoch, "{after:?}");
            Ok(after.epoch)
        });
        let epoch = moved.await.unwrap();
        let moved = start.elapsed();
        d.flows(&bank, TIMEOUT).await.unwrap();
        let took = start.elapsed();
        println!(
            "{cut:?}: epoch {} to {epoch} after {:.2} s, new rows after {:.2} s",
            before.epoch,
            moved.as_secs_f64(),
            took.as_secs_f64()
        );
        d.cluster.lan().heal().unwrap();
        d.cluster.settled().await.unwrap();
        d.flows(&bank, TIMEOUT).await.unwrap();
    }
    let audit = auditor.stop().await.unwrap();
    assert!(audit.findings.is_empty() && audit.looks > 0, "{audit:?}");
    d.settle_bank(bank, 1).await.unwrap();
}

/// The leader reaches both nodes, so neither is lost.
#[tokio::test(flavor = "multi_thread")]
async fn incr_sync_leaves_a_node_that_cannot_reach_the_change_log_long() {
    let d = Deployment::start(DeploymentOptions::default()).await.unwrap();
    let bank = d.follow_bank(&BankOptions::default()).await.unwrap();
    let cluster = &d.cluster;
    let leader = cluster.leader(1).await.unwrap();
    let captures = cluster.other_than(&[leader]).unwrap();
    let applies = cluster.other_than(&[leader, captures]).unwrap();
    for (kind, number) in [("store", captures), ("incr-sync", applies)] {
        let (owner, component) = cluster.owner(leader, kind).await.unwrap();
        if owner != number {
            let node = cluster.id_of(number, leader).await.unwrap().to_string();
            cluster
                .node(leader)
                .client(&["component", "move", &component.id, &node])
                .unwrap();
        }
    }
    d.flows(&bank, TIMEOUT).await.unwrap();

    cluster
        .lan()
        .cut_both(LinkEnd::Node(captures), LinkEnd::Node(applies))
        .unwrap();
    let moved = cluster.wait("incr-sync elsewhere", async || {
        let (owner, component) = cluster.owner(leader, "incr-sync").await?;
        ensure!(owner != applies, "{component:?}");
        Ok(component.placed_because)
    });
    let because = moved.await.unwrap();
    assert!(because.contains("OMS-API-0009"), "{because}");
    d.flows(&bank, TIMEOUT).await.unwrap();

    cluster.lan().heal().unwrap();
    d.settle_bank(bank, leader).await.unwrap();
}

/// Without a majority nothing is decided, and nothing wrong either: no node writes when its lease is over, and everything goes
/// on after healing.
#[tokio::test(flavor = "multi_thread")]
async fn everybody_is_alone_long() {
    let d = Deployment::start(DeploymentOptions::default()).await.unwrap();
    let bank = d.follow_bank(&BankOptions::default()).await.unwrap();
    let auditor = Auditor::start(&d.destination, bank.database()).await.unwrap();
    let leader = d.cluster.leader(1).await.unwrap();
    let mut projects = d.cluster.node(leader).projects().await.unwrap();
    let request = oms_proto::v1::ProjectRequest {
        project: d.project.name.clone(),
    };
    let mut watch = projects.watch_project(request).await.unwrap().into_inner();
    for node in d.cluster.numbers() {
        d.cluster.lan().cut_from_peers(node).unwrap();
    }

    let watched = async {
        while watch.message().await?.is_some() {}
        Ok::<(), tonic::Status>(())
    };
    let ended = tokio::time::timeout(TIMEOUT, watched).await.unwrap();
    assert_eq!(ended.unwrap_err().code(), tonic::Code::Unavailable);

    // When the last lease is over nothing arrives any more.
    let mut client = d.destination.client().await.unwrap();
    let mut last = (0, Instant::now());
    let start = Instant::now();
    while last.1.elapsed() < Duration::from_secs(2) {
        let highest = oms_testbed::Bank::max_transfer_number(&mut client, bank.database())
            .await
            .unwrap();
        if highest > last.0 {
            last = (highest, Instant::now());
        }
        assert!(
            start.elapsed() < TIMEOUT,
            "rows still arrive\n{}",
            d.cluster.logs()
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    println!(
        "the last row arrived after {:.2} s",
        (last.1 - start).as_secs_f64()
    );
    d.cluster.lan().heal().unwrap();
    d.cluster.settled().await.unwrap();
    let took = d.flows(&bank, TIMEOUT).await.unwrap();
    println!("rows arrive {:.2} s after healing", took.as_secs_f64());
    let audit = auditor.stop().await.unwrap();
    assert!(audit.findings.is_empty() && audit.looks > 0, "{audit:?}");
    d.settle_bank(bank, 1).await.unwrap();
}

/// The node whose links are slow.
#[derive(Debug, Clone, Copy)]
enum NodeRole {
    Applies,
    Captures,
    Leads,
}

/// All links of a node are slow, narrow and stall: the others take its work, or it continues slowly. Rows arrive meanwhile, and
/// nothing is lost.
#[tokio::test(flavor = "multi_thread")]
async fn all_links_of_a_node_are_slow_long() {
    let options = DeploymentOptions {
        wan: true,
        ..DeploymentOptions::default()
    };
    let d = Deployment::start(options).await.unwrap();
    let bank = d.follow_bank(&BankOptions::default()).await.unwrap();
    let auditor = Auditor::start(&d.destination, bank.database()).await.unwrap();
    let (cluster, links) = (&d.cluster, d.cluster.lan().links());
    for role in [NodeRole::Applies, NodeRole::Captures, NodeRole::Leads] {
        let asked = cluster.other_than(&[]).unwrap();
        let victim = match role {
            NodeRole::Applies => cluster.owner(asked, "incr-sync").await.unwrap().0,
            NodeRole::Captures => cluster.owner(asked, "store").await.unwrap().0,
            NodeRole::Leads => cluster.leader(asked).await.unwrap(),
        };
        let peers = cluster.numbers().into_iter().filter(|n| *n != victim);
        let others: Vec<LinkEnd> = peers
            .map(LinkEnd::Node)
            .chain(cluster.lan().databases())
            .collect();
        let victim = LinkEnd::Node(victim);
        links.shape_all(victim, &others, Duration::from_millis(150), 100_000);
        let mut took = Vec::new();
        for other in &others {
            links.cut(victim, *other, true);
            tokio::time::sleep(Duration::from_millis(700)).await;
            links.cut(victim, *other, false);
            took.push(d.flows(&bank, TIMEOUT).await.unwrap().as_secs_f64());
        }
        println!("{role:?}: rows arrived within {took:.2?} s after each stall");
        links.shape_all(victim, &others, Duration::ZERO, 0);
        cluster.settled().await.unwrap();
        let took = d.flows(&bank, TIMEOUT).await.unwrap();
        println!("{role:?}: fast again, a row after {:.2} s", took.as_secs_f64());
    }
    let audit = auditor.stop().await.unwrap();
    assert!(audit.findings.is_empty() && audit.looks > 0, "{audit:?}");
    d.settle_bank(bank, 1).await.unwrap();
}
