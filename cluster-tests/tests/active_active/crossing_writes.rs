//! Bidirectional replication between OceanBase servers without a rule: writes that cross stop it, and no row is lost.

use std::{collections::BTreeSet, time::Duration};

use oms_proto::v1::{ListComponentsRequest, ProjectSpec, ProjectState, StepKind, StepState};
use oms_testbed::{Client, OmsNode, ProjectClient, Scenario, ServerKind, ServerOptions};

use super::cycles::{assert_cycle, incremental, register_alias};

/// A database and the project that reads it.
struct Site<'a> {
    node: &'a OmsNode,
    client: Client,
    project: ProjectClient,
}

impl Site<'_> {
    /// Executes a statement and waits until a polling cycle that began after it is captured.
    async fn write(&mut self, sql: &str) {
        self.client.query_drop(sql).await.unwrap();
        let mut components = self.node.components().await.unwrap();
        let mut positions = BTreeSet::new();
        let captured = async {
            while positions.len() < 3 {
                let project = self.project.name.clone();
                let all = components
                    .list_components(ListComponentsRequest { project })
                    .await;
                let store = all
                    .unwrap()
                    .into_inner()
                    .components
                    .into_iter()
                    .find(|c| c.kind == "store");
                positions.extend(store.unwrap().progress.map(|p| p.position));
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(120), captured)
            .await
            .expect(sql);
    }

    async fn rows(&mut self) -> String {
        let rows = self
            .client
            .query_strings("SELECT CONCAT(id, login) FROM shop.people ORDER BY id");
        rows.await.unwrap().concat().join(" ")
    }

    async fn pause(&self) {
        self.project.pause(self.node).await.unwrap().unwrap();
        let paused = self
            .project
            .wait(self.node, "the pause", |p| p.state() == ProjectState::Suspend);
        paused.await.unwrap();
    }

    fn resume(&self, options: &[&str]) {
        let arguments = [&["project", "resume", self.project.name.as_str()], options].concat();
        self.node.client(&arguments).unwrap();
    }

    async fn stops_with(&self, code: &str) {
        let (found, message) = self.project.wait_failed(self.node).await.unwrap();
        assert_eq!(found, code, "{message}");
    }

    async fn catches_up(&self) {
        self.project.wait_caught_up(self.node).await.unwrap();
    }
}

/// Each site writes before it hears of the other.
async fn cross(a: &mut Site<'_>, at_a: &str, b: &mut Site<'_>, at_b: &str) {
    tokio::join!(a.pause(), b.pause());
    tokio::join!(a.write(at_a), b.write(at_b));
    a.resume(&[]);
    b.resume(&[]);
}

async fn both_have(a: &mut Site<'_>, b: &mut Site<'_>, rows: &str) {
    // The second time for what may have come back.
    for _ in 0..2 {
        tokio::join!(a.catches_up(), b.catches_up());
    }
    assert_eq!([a.rows().await, b.rows().await], [rows, rows]);
}

async fn one_unique_value(a: &mut Site<'_>, b: &mut Site<'_>) {
    cross(
        a,
        "INSERT INTO shop.people VALUES (1, 'ann')",
        b,
        "INSERT INTO shop.people VALUES (2, 'ann')",
    )
    .await;
    for site in [&*a, &*b] {
        site.stops_with("OMS-APPLY-0002").await;
        site.resume(&["--safe-mode"]);
        site.stops_with("OMS-APPLY-0002").await;
    }
    assert_eq!([a.rows().await, b.rows().await], ["1ann", "2ann"]);
    tokio::join!(
        a.write("UPDATE shop.people SET login = 'a'"),
        b.write("DELETE FROM shop.people")
    );
    a.resume(&[]);
    b.resume(&[]);
    both_have(a, b, "1a").await;
}

async fn one_key(a: &mut Site<'_>, b: &mut Site<'_>) {
    cross(
        a,
        "INSERT INTO shop.people VALUES (3, 'x')",
        b,
        "INSERT INTO shop.people VALUES (3, 'y')",
    )
    .await;
    tokio::join!(a.stops_with("OMS-APPLY-0002"), b.stops_with("OMS-APPLY-0002"));
    assert_eq!([a.rows().await, b.rows().await], ["1a 3x", "1a 3y"]);
    b.resume(&["--safe-mode"]);
    b.catches_up().await;
    a.write("UPDATE shop.people SET login = 'x' WHERE id = 3").await;
    a.resume(&["--safe-mode"]);
    both_have(a, b, "1a 3x").await;
}

async fn update_and_delete(a: &mut Site<'_>, b: &mut Site<'_>) {
    cross(
        a,
        "UPDATE shop.people SET login = 'z' WHERE id = 3",
        b,
        "DELETE FROM shop.people WHERE id = 3",
    )
    .await;
    a.stops_with("OMS-APPLY-0001").await;
    b.catches_up().await;
    a.write("INSERT INTO shop.people VALUES (3, 'z')").await;
    a.resume(&["--safe-mode"]);
    both_have(a, b, "1a 3z").await;
}

/// Both directions stop at the statement, and the rows that were written meanwhile arrive without a copy.
async fn ddl_is_confirmed(a: &mut Site<'_>, b: &mut Site<'_>) {
    for (client, id) in [(&mut a.client, 4), (&mut b.client, 5)] {
        let statements = [
            "ALTER TABLE shop.people ADD n INT",
            &format!("INSERT INTO shop.people VALUES ({id}, 'n{id}', {id})"),
        ];
        client.run_all(&statements).await.unwrap();
    }

    for site in [&*a, &*b] {
        site.stops_with("OMS-APPLY-0003").await;
        site.resume(&["--ddl-applied", "--yes"]);
    }
    both_have(a, b, "3z 4n4 5n5").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oceanbase_stops_and_goes_on_long() {
    let (kind, options) = (ServerKind::SeekDb, ServerOptions::destination);
    let scenario = Scenario::start_with(kind, options(), kind, options())
        .await
        .unwrap();
    let node = &scenario.node;
    let mut a = Site {
        node,
        client: scenario.source.client().await.unwrap(),
        project: scenario.project.clone(),
    };
    let mut b = Site {
        node,
        client: scenario.destination.client().await.unwrap(),
        project: ProjectClient { name: "back".into() },
    };
    let grant = format!(
        "GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'",
        scenario.source.oms_user()
    );
    let table = "CREATE TABLE shop.people (id INT PRIMARY KEY, login VARCHAR(20) UNIQUE)";
    a.client
        .run_all(&[&grant, "CREATE DATABASE shop", table])
        .await
        .unwrap();
    b.client.query_drop(&grant).await.unwrap();
    let mut spec = scenario.spec(&["shop"]);
    // The server folds the name, so the directions spell it differently.
    spec.databases[0].rename_to = "Shop".into();
    spec.incremental.get_or_insert_default().both_ways = true;
    scenario.launch(spec).await.unwrap();
    a.project
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();

    register_alias(node, "alias", &scenario.source).await;
    assert_cycle(node.launch(incremental("plain", "dst", "alias", "shop")).await);
    let reverse = ProjectSpec {
        name: b.project.name.clone(),
        reverse_of: a.project.name.clone(),
        ..ProjectSpec::default()
    };
    node.launch(reverse).await.unwrap();
    b.project
        .wait_step(node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await
        .unwrap();

    Box::pin(one_unique_value(&mut a, &mut b)).await;
    Box::pin(one_key(&mut a, &mut b)).await;
    Box::pin(update_and_delete(&mut a, &mut b)).await;
    a.client
        .query_drop("DELETE FROM shop.people WHERE id = 1")
        .await
        .unwrap();
    Box::pin(both_have(&mut a, &mut b, "3z")).await;
    Box::pin(ddl_is_confirmed(&mut a, &mut b)).await;
}
