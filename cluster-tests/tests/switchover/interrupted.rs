//! Switchovers that meet a failure, a pause, an early confirmation or a forced release.

use oms_proto::v1::{Project, ProjectState, SwitchStepKind as K, SwitchStepState as S, SwitchoverState};
use oms_testbed::{ProjectClient, Scenario, ServerKind::MariaDb, ServerOptions};

use crate::usage::{
    stop_advice::{ends, sql},
    stops::create,
};

const START: &str = "project switchover start p --no-reverse test --set-read-only --ask-before-stop";
const CONFIRM: &str = "project switchover confirm p writes-stopped";

async fn until(scenario: &Scenario, what: &str, reached: impl Fn(&Project) -> bool) -> Project {
    let (project, began) = (ProjectClient { name: "p".to_owned() }, std::time::Instant::now());
    loop {
        let now = project.get(&scenario.node).await.unwrap();
        if reached(&now) {
            return now;
        }
        assert!(began.elapsed().as_secs() < 120, "{what}: {now:#?}");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

async fn reaches(scenario: &Scenario, kind: K, state: S) -> Project {
    until(scenario, kind.name(), |p| {
        p.switchovers
            .last()
            .unwrap()
            .steps
            .iter()
            .any(|s| (s.kind(), s.state()) == (kind, state))
    })
    .await
}

async fn is_read_only(scenario: &Scenario) -> bool {
    let mut source = scenario.source.client().await.unwrap();
    source.query_strings("SELECT @@read_only + 0").await.unwrap() == [["1"]]
}

async fn cancel(scenario: &Scenario, state: ProjectState) {
    assert!(is_read_only(scenario).await);
    ends(0, scenario, "project switchover cancel p");
    let project = until(scenario, "cancelled", |p| {
        p.switchovers.last().unwrap().state() == SwitchoverState::Canceled
    })
    .await;
    assert_eq!((project.state(), is_read_only(scenario).await), (state, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_proof_expires_and_the_source_is_freed_in_every_state() {
    let logged = || ServerOptions::source().gtid(true);
    let scenario = Scenario::start_with(MariaDb, logged(), MariaDb, logged())
        .await
        .unwrap();
    let (source, destination) = (&scenario.source, &scenario.destination);
    sql(
        source,
        &[
            "GRANT READ_ONLY ADMIN ON *.* TO 'oms'@'%'",
            "CREATE DATABASE d",
            "CREATE TABLE d.orders (id INT PRIMARY KEY, state VARCHAR(9))",
            "INSERT INTO d.orders VALUES (1, 'open'), (2, 'opened'), (3, 'closed')",
        ],
    )
    .await;
    sql(destination, &["GRANT ALL ON *.* TO 'oms'@'%'"]).await;
    assert_eq!(
        create(&scenario, "databases: [d]", " --start --until verified").0,
        0
    );
    let failed = || until(&scenario, "failure", |p| p.state() == ProjectState::Failed);

    // A refused row voids the preparation, which then finds a difference that no log shows.
    ends(0, &scenario, START);
    reaches(&scenario, K::WritesStopped, S::NeedsUser).await;
    sql(
        destination,
        &["SET sql_log_bin = 0", "DELETE FROM d.orders WHERE id < 3"],
    )
    .await;
    sql(source, &["UPDATE d.orders SET state = 'paid' WHERE id = 1"]).await;
    assert_eq!(failed().await.verification, None);
    ends(0, &scenario, "project resume p --safe-mode");
    reaches(&scenario, K::Prepared, S::Failed).await;
    assert!(!is_read_only(&scenario).await);

    // The lock keeps `prepared` running while the confirmation comes.
    let mut other = destination.client().await.unwrap();
    other
        .run_all(&[
            "LOCK TABLES d.orders WRITE",
            "INSERT INTO d.orders VALUES (2, 'opened')",
        ])
        .await
        .unwrap();
    ends(0, &scenario, "project switchover retry p");
    ends(0, &scenario, CONFIRM);
    reaches(&scenario, K::Prepared, S::Running).await;
    assert!(!is_read_only(&scenario).await);
    // A prepared XA transaction keeps the switchover from its end.
    let mut xa = source.client().await.unwrap();
    xa.run_all(&[
        "XA START 'x'",
        "INSERT INTO d.orders VALUES (8, 'xa')",
        "XA END 'x'",
        "XA PREPARE 'x'",
    ])
    .await
    .unwrap();
    other.query_drop("UNLOCK TABLES").await.unwrap();
    let project = reaches(&scenario, K::ForwardStopped, S::Failed).await;
    assert!(project.verification.unwrap().consistent && project.verification_expiry.is_none());
    ends(0, &scenario, "project pause p");
    cancel(&scenario, ProjectState::Suspend).await;
    xa.query_drop("XA ROLLBACK 'x'").await.unwrap();
    ends(0, &scenario, "project resume p");

    // The last insert of the source meets a foreign row during the drain.
    for id in [10, 11] {
        ends(0, &scenario, &format!("{START} --max-lag 120"));
        reaches(&scenario, K::WritesStopped, S::NeedsUser).await;
        let insert = format!("INSERT INTO d.orders VALUES ({id}, 'last')");
        other.run_all(&["BEGIN", insert.as_str()]).await.unwrap();
        sql(source, &[&insert]).await;
        ends(0, &scenario, CONFIRM);
        reaches(&scenario, K::Drained, S::Running).await;
        other.query_drop("COMMIT").await.unwrap();
        failed().await;
        assert!(ends(0, &scenario, "project switchover show p").contains("OMS-APPLY-0002"));
        if id == 10 {
            cancel(&scenario, ProjectState::Failed).await;
            ends(
                0,
                &scenario,
                "project resume p --safe-mode --until verified --timeout 2m",
            );
        }
    }

    // A refused cancellation says so, and a forced release completes it.
    sql(source, &["REVOKE READ_ONLY ADMIN, SUPER ON *.* FROM 'oms'@'%'"]).await;
    ends(0, &scenario, "project switchover cancel p");
    assert!(ends(1, &scenario, "project switchover show p --watch --timeout 2m").contains("OMS-SWITCH-0004"));
    sql(source, &["GRANT READ_ONLY ADMIN ON *.* TO 'oms'@'%'"]).await;
    assert!(is_read_only(&scenario).await);
    ends(0, &scenario, "project release p --force --yes");
    until(&scenario, "release", |p| p.state() == ProjectState::Released).await;
    assert!(!is_read_only(&scenario).await);
}
