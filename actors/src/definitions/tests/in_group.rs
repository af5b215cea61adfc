//! Tests DDL in a replication group: a link executes the DDL site's statements, and the links from its destination only track them.

use std::time::Duration;

use oms_core::{AppliedSet, RecordReader, TablePair};

use super::*;
use crate::definitions::{GroupSites, LinkHistory, SchemaHistoryReader};

#[derive(Default)]
struct FakeSites {
    is_ddl_site: bool,
    has_journal: bool,
    /// The link that writes to this link's source, which logs no comments.
    incoming: Option<Arc<FakeDatabases>>,
    /// The link from this link's destination to its source.
    opposite: Option<Arc<FakeDatabases>>,
    /// Two sites have the same AUTO_INCREMENT settings.
    collide: bool,
}

#[async_trait]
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

    fn histories_at_source(&self) -> Result<Vec<LinkHistory>, Failure> {
        let records = |world: &Arc<FakeDatabases>| ("east".to_owned(), world.records.reader(&component()));
        Ok(self.incoming.iter().map(records).collect())
    }

    fn has_journal(&self) -> Result<bool, Failure> {
        Ok(self.has_journal)
    }

    fn opposite_history(&self) -> Result<Option<Arc<dyn RecordReader>>, Failure> {
        Ok(self
            .opposite
            .as_ref()
            .map(|world| world.records.reader(&component())))
    }

    async fn check_generated_keys(&self, _: Vec<TableName>) -> Result<(), Failure> {
        match self.collide {
            true => Err(Failure::new(codes::apply::KEYS_MAY_COLLIDE, "east and west")),
            false => Ok(()),
        }
    }
}

fn link(log: Vec<(u64, &'static str)>, is_ddl_site: bool) -> Arc<FakeDatabases> {
    let sites = FakeSites {
        is_ddl_site,
        ..FakeSites::default()
    };
    link_among(log, sites)
}

fn link_among(log: Vec<(u64, &'static str)>, sites: FakeSites) -> Arc<FakeDatabases> {
    let mut link = GroupLink::new("g".into(), "site".into(), Box::new(sites));
    link.statement_timeout = Duration::ZERO;
    let world = FakeDatabases::new(log);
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

async fn pairs(world: &Arc<FakeDatabases>) -> Result<Arc<Vec<TablePair>>, Failure> {
    let replicator = Box::pin(world.open()).await?;
    Box::pin(replicator.pairs_at(&FakeLog(world.clone()), &at(0))).await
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
    lookahead.read(&log, &from, &to, &facts, |_| true).await.unwrap();
    *group.lookahead.lock() = lookahead;
    let pairs = pairs(&world).await.unwrap();
    assert_eq!(pairs.len(), 1);
    assert_eq!(pairs[0].columns.len(), 2);
    let column = pairs[0].destination.column_index("n").unwrap();
    assert_eq!(pairs[0].filled, [oms_core::FilledColumn { column, value: None }]);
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
    let replicator = Box::pin(world.open()).await.unwrap();
    assert_eq!(
        Vec::from_iter(
            replicator
                .tables_among(&replicator.take_added_or_removed().unwrap())
                .into_keys()
        ),
        [TableName::new("d", "joined")]
    );
}

#[tokio::test]
async fn a_group_link_passes_the_notice_of_unseen_writes() {
    for is_ddl_site in [true, false] {
        let world = link(
            vec![(20, "/* omsnode_unseen_writes */ ALTER TABLE a FORCE")],
            is_ddl_site,
        );
        world.follow().await.unwrap();
        assert_eq!(world.states().await, [EntryState::Passed]);
        assert!(world.executed.lock().is_empty());
    }
}

#[tokio::test]
async fn a_group_with_a_polled_site_stops_at_a_table_without_a_key() {
    let sites = FakeSites {
        is_ddl_site: true,
        has_journal: true,
        ..FakeSites::default()
    };
    let log = vec![
        (20, "CREATE TABLE n (id INT)"),
        (40, "CREATE TABLE m (id INT PRIMARY KEY)"),
    ];
    let world = link_among(log, sites);
    let failure = world.follow().await.unwrap_err();
    let code = codes::apply::DDL_WITHOUT_JOURNAL_KEY.as_str();
    assert!(failure.detail().contains(code), "{failure}");
    assert!(world.executed.lock().is_empty());
    world.decisions.lock().push(DdlDecision {
        number: 1,
        decided_at_ms: 1,
        statements: Vec::new(),
    });
    world.follow().await.unwrap();
    assert!(world.tables().contains(&TableName::new("d", "m")));
}

#[tokio::test]
async fn a_group_link_finds_a_lost_mark_in_the_history_of_another() {
    let incoming = link(vec![(20, "RENAME TABLE a TO c")], true);
    incoming.follow().await.unwrap();
    let history = SchemaHistoryReader::new(incoming.records.reader(&component()));
    let executed = history.entries(1, 1).await.unwrap().remove(0);
    let sites = FakeSites {
        is_ddl_site: false,
        has_journal: true,
        incoming: Some(incoming),
        ..FakeSites::default()
    };
    let outgoing = GroupLink::new("g".into(), "west".into(), Box::new(sites));
    for (statement, later_ms, position) in [
        ("RENAME TABLE `d`.`a` TO `d`.`c`", 0, Some(at(20))),
        ("RENAME TABLE `d`.`c` TO `d`.`a`", 0, None),
        ("RENAME TABLE `d`.`a` TO `d`.`c`", 3_600_000, None),
    ] {
        let mut logged = executed.clone();
        statement.clone_into(&mut logged.statement);
        logged.source_time_us = (executed.started_at_ms + later_ms) * 1_000;
        let mark = outgoing.lost_mark(&logged).await.unwrap();
        assert_eq!(mark.map(|mark| mark.position), position, "{statement}");
    }
}

#[tokio::test]
async fn a_group_link_stops_before_ddl_that_adds_auto_increment_if_sites_collide() {
    for (statement, adds_it) in [
        ("CREATE TABLE n (id INT AUTO_INCREMENT PRIMARY KEY)", true),
        ("CREATE TABLE n (id SERIAL)", true),
        ("ALTER TABLE b MODIFY id INT AUTO_INCREMENT", true),
        ("CREATE TABLE n (id INT PRIMARY KEY)", false),
        ("CREATE TABLE tmp1 (id INT AUTO_INCREMENT PRIMARY KEY)", false),
    ] {
        let sites = FakeSites {
            is_ddl_site: true,
            collide: true,
            ..FakeSites::default()
        };
        let world = link_among(vec![(20, statement)], sites);

        let code = world.follow().await.err().map(|failure| failure.code());
        assert_eq!(
            code,
            adds_it.then_some(codes::apply::KEYS_MAY_COLLIDE),
            "{statement}"
        );
        assert!(!adds_it || world.executed.lock().is_empty());
    }
}

#[tokio::test]
async fn a_group_link_adopts_rows_only_after_the_same_create_at_its_destination() {
    const CREATE: &str = "CREATE TABLE own (id INT PRIMARY KEY)";
    for at_destination in [CREATE, "CREATE TABLE own (id BIGINT PRIMARY KEY)"] {
        let opposite = link(vec![(20, at_destination)], false);
        opposite.follow().await.unwrap_err();
        let sites = FakeSites {
            is_ddl_site: true,
            opposite: Some(opposite),
            ..FakeSites::default()
        };
        let world = link_among(vec![(20, CREATE)], sites);
        world.add_own_table();

        if at_destination == CREATE {
            world.follow().await.unwrap();
        } else {
            world.assert_name_is_taken().await;
        }
    }
}

#[tokio::test]
async fn a_sites_own_table_is_replicated_once_another_link_has_adopted_or_replaced_it() {
    const CREATE: &str = "CREATE TABLE own (id INT PRIMARY KEY)";
    const MAKE_ROOM: &str = "RENAME TABLE own TO tmp_saved";

    for way_out in ["empty", "skip", "rename"] {
        let incoming = link(vec![(20, CREATE)], true);
        incoming.add_own_table();
        let tables_at_start = incoming.destination.lock().clone();
        incoming.assert_name_is_taken().await;

        let mut log = Vec::new();
        match way_out {
            "empty" => incoming.filled.lock().clear(),
            "skip" => incoming.skip(1),
            _ => {
                incoming.run_at_destination(MAKE_ROOM);
                log.push((199, MAKE_ROOM));
            }
        }
        incoming.follow().await.unwrap();
        let mut executed = incoming.executed.lock().clone();
        executed.retain(|sql| !sql.starts_with("SET"));
        log.extend((200..).zip(executed.into_iter().map(|sql| &*sql.leak())));

        let outgoing = link(log, false);
        *outgoing.source.lock() = tables_at_start;
        *outgoing.applied.lock() = checkpoint(100);
        outgoing.run_at_destination(CREATE);
        outgoing.follow().await.unwrap();

        let pairs = pairs(&outgoing).await.unwrap();
        let names: Vec<&str> = pairs.iter().map(|pair| &*pair.source.name.table).collect();
        assert_eq!(names, ["a", "b", "own"], "{way_out}");
    }
}
