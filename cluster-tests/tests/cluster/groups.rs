//! Tests a replication group in two regions with a third voter when one region loses its node and its database.

use oms_proto::v1::HealthState;
use oms_testbed::{Deployment, DeploymentOptions, NodeLocation};

use crate::{
    active_active::{
        group_bed::GroupClient,
        group_workload::{
            COUNTERS, CommittedWrites, SiteWriter, advance, assert_equal, create_shop, replicates,
        },
    },
    ddl::table_states::until,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_region_is_lost_and_returns_long() {
    let options = DeploymentOptions {
        both_ways: true,
        places: vec![
            NodeLocation::new("east", "a"),
            NodeLocation::new("west", "a"),
            NodeLocation::witness("third", "a"),
        ],
        regions: ("east", "west"),
        ..Default::default()
    };
    let mut d = Box::pin(Deployment::start(options)).await.unwrap();
    create_shop(&d.source).await;
    let shop = GroupClient::new(d.cluster.node(2));
    shop.apply("src, dst", COUNTERS);
    let (east, west) = (
        SiteWriter::start(&d.source, 0).await,
        SiteWriter::start(&d.destination, 1).await,
    );
    advance(&[&east, &west], 50).await;

    let mut history = CommittedWrites::default();
    history.stop(east).await;
    d.cluster.vanish(1).unwrap();
    d.source.kill().unwrap();
    until("outage reported", async || {
        let health = shop.group().and_then(|group| group.health);
        health.is_some_and(|health| health.state() != HealthState::Healthy)
    })
    .await;
    advance(&[&west], 100).await;

    Box::pin(d.source.restart()).await.unwrap();
    let east = SiteWriter::start(&d.source, 0).await;
    Box::pin(d.cluster.revive(1)).await.unwrap();
    Box::pin(d.cluster.settled()).await.unwrap();
    replicates(&d.destination, &d.source).await;
    replicates(&d.source, &d.destination).await;
    history.stop(east).await;
    history.stop(west).await;
    shop.wait();
    assert_equal(&[&d.source, &d.destination]).await;
    history.assert_counted(&d.source, COUNTERS).await;
    history.assert_nothing_undone(&d.source).await;
    history.assert_losses_listed(&d.source, &shop.conflicts()).await;
}
