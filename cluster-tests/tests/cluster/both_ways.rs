//! Tests bidirectional replication between two regions while a node dies in each: every change is applied once.
#![allow(clippy::print_stdout, reason = "tests")]

use std::time::Duration;

use oms_proto::v1::{ComponentState, CreateProjectRequest, ProjectSpec, StepKind, StepState};
use oms_testbed::{
    Bank, BankOptions, Deployment, DeploymentOptions, NodeLocation, ProjectClient, Server, ServerKind,
};
use tokio::time::{Instant, sleep};

const TIMEOUT: Duration = Duration::from_secs(120);
/// For how long nodes die, one after the other, in seconds; at least one in each region does.
const SECONDS: &str = "BOTH_WAYS_SECONDS";

fn bank(database: &str) -> BankOptions {
    BankOptions {
        database: database.to_owned(),
        rate: 50,
        ..BankOptions::default()
    }
}

/// Waits until a transfer that began after this call is at the other end.
async fn crosses(d: &Deployment, bank: &Bank, to: &Server) {
    let (mark, end) = (bank.last_started_transfer(), Instant::now() + TIMEOUT);
    let mut client = to.client().await.unwrap();
    while Bank::max_transfer_number(&mut client, bank.database())
        .await
        .unwrap()
        <= mark
    {
        assert!(
            Instant::now() < end,
            "nothing of {} arrives\n{}\n{}",
            bank.database(),
            d.describe().await,
            d.cluster.logs()
        );
        sleep(Duration::from_millis(20)).await;
    }
}

/// A node of the region that runs something.
async fn busy(d: &Deployment, region: &str) -> u8 {
    let waited = d.cluster.wait("a component in each region", async || {
        let asked = d.cluster.other_than(&[])?;
        for component in d.cluster.components(asked).await? {
            let owner = d.cluster.number_of(component.node, asked).await;
            let running = component.state() == ComponentState::Running;
            if let Some(owner) = owner
                .ok()
                .filter(|n| running && d.cluster.node(*n).place().0 == region)
            {
                return Ok(owner);
            }
        }
        anyhow::bail!("nothing runs in {region}")
    });
    waited.await.unwrap()
}

/// An echo would be a second entry in a table without a key, and go round for ever.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_dies_in_each_region_long() {
    let options = DeploymentOptions {
        destination: ServerKind::MariaDb,
        both_ways: true,
        places: vec![
            NodeLocation::new("north", "a"),
            NodeLocation::new("south", "a"),
            NodeLocation::new("third", "a"),
            NodeLocation::new("north", "b"),
            NodeLocation::new("south", "b"),
        ],
        regions: ("north", "south"),
        ..Default::default()
    };
    let mut d = Deployment::start(options).await.unwrap();
    for database in ["north", "south"] {
        Bank::prepare(&d.source, &bank(database)).await.unwrap();
    }
    d.launch(1, d.spec(&["north", "south"])).await.unwrap();
    d.following().await.unwrap();
    let back = ProjectClient {
        name: "back".to_owned(),
    };
    let spec = ProjectSpec {
        name: back.name.clone(),
        reverse_of: d.project.name.clone(),
        ..Default::default()
    };
    let mut projects = d.cluster.node(1).projects().await.unwrap();
    let request = CreateProjectRequest { spec: Some(spec) };
    projects.create_project(request).await.unwrap();
    back.start(d.cluster.node(1)).await.unwrap().unwrap();
    let follows = [StepState::Monitoring];
    back.wait_step(d.cluster.node(1), StepKind::IncrTransfer, &follows)
        .await
        .unwrap();

    let north = Bank::start(&d.source, &bank("north")).await.unwrap();
    let south = Bank::start(&d.destination, &bank("south")).await.unwrap();
    let seconds = std::env::var(SECONDS).map_or(0, |s| s.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut killed = 0;
    while killed == 0 || Instant::now() < end {
        for region in ["north", "south"] {
            let victim = busy(&d, region).await;
            d.cluster.node_mut(victim).kill().unwrap();
            crosses(&d, &north, &d.destination).await;
            crosses(&d, &south, &d.source).await;
            d.cluster.start(victim, None).await.unwrap();
            d.cluster.settled().await.unwrap();
            killed += 1;
        }
    }
    let totals = [
        ("north", north.stop().await.unwrap()),
        ("south", south.stop().await.unwrap()),
    ];
    for project in [&d.project, &back] {
        project.wait_caught_up(d.cluster.node(1)).await.unwrap();
    }
    for server in [&d.source, &d.destination] {
        let mut client = server.client().await.unwrap();
        for (database, total) in totals {
            Bank::check_invariants(&mut client, database, Some(total))
                .await
                .unwrap();
        }
    }
    for database in ["north", "south"] {
        d.assert_equal(database, &Bank::TABLES).await.unwrap();
    }
    println!("{killed} nodes died; {totals:?} transfers crossed once");
}
