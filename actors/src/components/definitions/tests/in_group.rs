//! A link executes the DDL site's statements, and the links from its destination only track them.

use std::time::Duration;

use oms_core::{AppliedSet, TablePair};

use super::*;
use crate::components::definitions::GroupSites;

struct FakeSites {
    is_ddl_site: bool,
}

impl GroupSites for FakeSites {
    fn other_ddl_site(&self) -> Result<Option<String>, Failure> {
        Ok((!self.is_ddl_site).then(|| "east".to_owned()))
    }

    fn link_from(&self, _: &str) -> Result<Option<(ComponentId, String)>, Failure> {
        Ok(Some((component(), "east to north".to_owned())))
    }

    fn tables(&self) -> Result<BTreeSet<TableName>, Failure> {
        Ok(BTreeSet::from([TableName::new("d", "joined")]))
    }
}

fn link(log: Vec<(u64, &'static str)>, is_ddl_site: bool) -> Arc<World> {
    let mut link = GroupLink::new("g".into(), "site".into(), Box::new(FakeSites { is_ddl_site }));
    link.patience = Duration::ZERO;
    let world = World::new(log);
    *world.group.lock() = Some(Arc::new(link));
    world
}

/// The log of a site to which the DDL site's link has replicated these statements.
async fn replicated(statements: &[(u64, &'static str)]) -> (Vec<(u64, &'static str)>, SchemaTracker) {
    let world = link(statements.to_vec(), true);
    world.follow().await.unwrap();
    let logged = |sql: &String| -> &'static str {
        match sql.find("DROP TABLE") {
            Some(start) => sql[start..].to_owned().leak(),
            None => format!("/* omsnode_ddl_00 */ {sql}").leak(),
        }
    };
    let mut executed = world.executed.lock().clone();
    executed.retain(|sql| !sql.starts_with("SET"));
    let log = (200..).zip(executed.iter().map(logged)).collect();
    let tables = world.destination.lock().clone();
    (log, tables)
}

fn checkpoint(offset: u64) -> Option<ApplyCheckpoint> {
    Some(ApplyCheckpoint {
        watermark: Watermark {
            applied: 0,
            position: at(offset),
        },
        above: AppliedSet::default(),
        newest: ContinuityProof::default(),
    })
}

async fn pairs(world: &Arc<World>) -> Result<Arc<Vec<TablePair>>, Failure> {
    let follower = Box::pin(world.open()).await?;
    Box::pin(follower.pairs_at(&FakeLog(world.clone()), &at(0))).await
}

#[tokio::test]
async fn a_group_link_tracks_replicated_ddl_once_its_destination_has_it() {
    let (log, tables) = Box::pin(replicated(&LOG)).await;
    let world = link(log, false);
    *world.applied.lock() = checkpoint(19);
    let failure = world.follow().await.unwrap_err();
    assert_eq!(failure.code(), codes::apply::DDL_AWAITED);

    *world.applied.lock() = checkpoint(100);
    *world.destination.lock() = tables;
    world.follow().await.unwrap();
    assert!(world.executed.lock().is_empty());
    let pairs = pairs(&world).await.unwrap();
    let names: Vec<TableName> = pairs.iter().map(|pair| pair.source.name.clone()).collect();
    assert_eq!(names, world.tables());
    assert!(
        pairs
            .iter()
            .all(|pair| pair.columns.len() == pair.destination.columns.len())
    );
}

#[tokio::test]
async fn a_group_link_finds_the_ddl_of_its_destination_later_in_its_log() {
    let statements = [
        (
            20,
            "ALTER TABLE a CHANGE v w VARCHAR(40), ADD n INT NOT NULL, ADD m INT NOT NULL DEFAULT 1",
        ),
        (30, "DROP TABLE b"),
    ];
    let (log, tables) = Box::pin(replicated(&statements)).await;
    let world = link(log, false);
    let group = world.group.lock().clone().unwrap();
    pairs(&world).await.unwrap();
    *world.destination.lock() = tables;
    let (sink, failure) = (
        FakeSink(world.clone()),
        Failure::new(codes::dst::COLUMN_MISSING, "v"),
    );
    assert!(group.is_outdated(&sink, &failure).await.unwrap());
    assert!(!group.is_outdated(&sink, &failure).await.unwrap());
    assert_eq!(pairs(&world).await.unwrap_err().code(), codes::apply::DDL_AWAITED);

    let mut lookahead = group.lookahead.lock().clone();
    let facts = FakePorts(world.clone()).facts().await.unwrap();
    let (log, from, to) = (FakeLog(world.clone()), at(0), at(500));
    lookahead
        .read(&log, (&from, &to), &facts, |_| true)
        .await
        .unwrap();
    *group.lookahead.lock() = lookahead;
    let pairs = pairs(&world).await.unwrap();
    assert_eq!(pairs.len(), 1);
    assert_eq!(pairs[0].columns.len(), 2);
    assert_eq!(pairs[0].filled, [pairs[0].destination.column_index("n").unwrap()]);
}

#[tokio::test]
async fn a_group_link_stops_at_ddl_from_another_site_until_it_is_skipped() {
    for statement in [
        "ALTER TABLE a ADD c INT",
        "DROP TABLE b",
        "TRUNCATE a",
        "CREATE TABLE n (id INT PRIMARY KEY)",
    ] {
        let world = link(vec![(20, "CREATE TABLE tmp1 (id INT)"), (30, statement)], false);
        let failure = world.follow().await.unwrap_err();
        assert_eq!(failure.code(), codes::apply::DDL_AT_OTHER_SITE, "{statement}");
        assert!(failure.detail().contains("east"), "{failure}");
        world.decisions.lock().push(DdlDecision {
            number: 2,
            decided_at_ms: 1,
            statements: Vec::new(),
        });
        world.follow().await.unwrap();
        assert_eq!(world.states().await, [EntryState::Passed, EntryState::Skipped]);
        assert!(world.executed.lock().is_empty());
        // New columns and tables are awaited, not left out.
        let is_awaited = pairs(&world)
            .await
            .is_err_and(|failure| failure.code() == codes::apply::DDL_AWAITED);
        assert_eq!(is_awaited, statement.contains("INT"), "{statement}");
    }
}

#[tokio::test]
async fn a_group_link_takes_up_tables_that_the_group_gained_before_its_start() {
    let world = link(Vec::new(), false);
    let tables = [
        "CREATE TABLE joined (id INT PRIMARY KEY)",
        "CREATE TABLE private (id INT PRIMARY KEY)",
    ];
    *world.source.lock() = database("d", &tables);
    let follower = Box::pin(world.open()).await.unwrap();
    assert_eq!(
        Vec::from_iter(follower.tables().into_keys()),
        [TableName::new("d", "joined")]
    );
}
