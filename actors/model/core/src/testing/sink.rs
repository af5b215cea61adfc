//! The contract of [`Sink`], checked against a real destination.
//!
//! Each function checks one promise and panics where it is broken. All of them, in order, are
//! [`run_all`]. They use tables of [`TableShape`] in a database of their own, which the caller makes.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;

use super::{
    TableShape,
    records::{self, RecordFixture},
    sink_setup::{ComponentSetup, DATABASE, apply, insert, plain, refused_with, sorted, state},
};
use crate::{
    ClaimToken, ComponentId, Epoch, ExistingRows, Failure, LaneId, RecordReader, RecordWriter, Row, Sink,
    SinkOptions, TableName, codes,
};

pub use super::sink_rows::{
    existing_rows_are_kept_and_counted, order_is_kept_where_unique_values_wander,
    receipts_and_rows_commit_together, replays_in_safe_mode_converge, rows_without_a_key_are_exact,
    strict_mode_is_exact,
};

/// The time limit of a claim while an owner of a lower epoch is frozen. Failover has 10 seconds, and needs some of them
/// to notice the loss.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit of a claim that no other claim blocks.
const FREE_CLAIM_TIMEOUT: Duration = Duration::from_secs(4);

/// The fixture of the sink contract suite: the sink and direct access to its database.
#[async_trait]
pub trait SinkFixture: Send + Sync {
    /// The sink under test.
    fn sink(&self) -> Arc<dyn Sink>;

    /// Creates an empty table of the given shape, replacing any existing one.
    async fn create_table(&self, name: &TableName, shape: TableShape);

    /// All rows of such a table, sorted by their bytes.
    async fn rows(&self, name: &TableName) -> Vec<Row>;

    /// Returns a client of the same destination that can be frozen.
    async fn freezer(&self) -> Box<dyn FreezableClient>;
}

/// Simulates a process that uses the sink and then freezes: its connections stay open, but it sends nothing more.
#[async_trait]
pub trait FreezableClient: Send + Sync {
    /// The sink as this process uses it.
    fn sink(&self) -> Arc<dyn Sink>;

    /// Freezes the process after this many more requests to the server, counted over all its connections.
    fn freeze_after(&self, requests: u64);

    /// Waits until the process is frozen.
    async fn frozen(&self);
}

/// Runs every check but [`a_claim_ends_what_stands_still_anywhere`], which takes most of a minute.
pub async fn run_all(bed: &dyn SinkFixture) {
    run_without_ddl(bed).await;
    definitions_are_kept_from_former_owners(bed).await;
}

/// Runs the suite for a sink without a [`crate::DdlExecutor`].
pub async fn run_without_ddl(bed: &dyn SinkFixture) {
    newer_claims_fence_older_ones(bed).await;
    a_claim_waits_for_an_open_transaction(bed).await;
    a_claim_ends_a_stopped_owner(bed).await;
    checkpoints_join_lanes_and_survive_resizing(bed).await;
    an_unknown_commit_is_settled_by_claiming(bed).await;
    receipts_and_rows_commit_together(bed).await;
    existing_rows_are_kept_and_counted(bed).await;
    strict_mode_is_exact(bed).await;
    order_is_kept_where_unique_values_wander(bed).await;
    rows_without_a_key_are_exact(bed).await;
    replays_in_safe_mode_converge(bed).await;
    clearing_is_fenced(bed).await;
    rows_that_are_read_back_can_be_deleted(bed).await;
    forgetting_removes_everything(bed).await;
    what_is_applied_can_be_read_without_claiming(bed).await;
    records::run_all(&SinkRecords(bed.sink())).await;
}

/// A later claim, of the same epoch or a higher one, fences; a lower epoch cannot claim.
pub async fn newer_claims_fence_older_ones(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "fences", TableShape::Keyed).await;
    let first = setup.claim(3, 2).await;
    let mut old = first.applier(LaneId(0)).await.expect("applier");
    let mut old_writer = first.chunk_writer().await.expect("writer");
    old.begin().await.expect("begin");
    old.write(&[insert(&plain(1))]).await.expect("write");
    old.commit(&state(1, &[])).await.expect("commit");

    let again = setup.claim(3, 2).await;
    assert!(again.number() > first.number());
    refused_with(old.begin().await, codes::apply::FENCED);
    refused_with(
        old_writer.begin(0, ExistingRows::Replace).await,
        codes::apply::FENCED,
    );
    refused_with(first.applier(LaneId(1)).await.map(drop), codes::apply::FENCED);
    refused_with(first.chunk_writer().await.map(drop), codes::apply::FENCED);
    refused_with(first.checkpoint().await.map(drop), codes::apply::FENCED);
    apply(again.as_ref(), &[insert(&plain(2))], 2)
        .await
        .expect("the newer claim writes");

    let mut same_epoch = again.applier(LaneId(0)).await.expect("applier");
    let newest = setup.claim(4, 2).await;
    refused_with(same_epoch.begin().await, codes::apply::FENCED);
    refused_with(setup.try_claim(3, 2).await.map(drop), codes::apply::FENCED);
    apply(newest.as_ref(), &[insert(&plain(3))], 3)
        .await
        .expect("a refused claim changes nothing");
    assert_eq!(
        bed.rows(&setup.table()).await,
        sorted([plain(1), plain(2), plain(3)])
    );
}

/// A transaction that is open when somebody claims ends first; what it committed is in the
/// checkpoint that the new owner reads.
pub async fn a_claim_waits_for_an_open_transaction(bed: &dyn SinkFixture) {
    let setup = Arc::new(ComponentSetup::new(bed, "waits", TableShape::Keyed).await);
    let first = setup.claim(1, 1).await;
    let mut applier = first.applier(LaneId(0)).await.expect("applier");
    applier.begin().await.expect("begin");
    applier.write(&[insert(&plain(1))]).await.expect("write");
    let claiming = tokio::spawn({
        let setup = setup.clone();
        async move { setup.claim(2, 1).await }
    });
    // Long enough that the claim has reached the lock in most runs; either order must be right.
    tokio::time::sleep(Duration::from_millis(300)).await;
    let committed = applier.commit(&state(7, &[])).await;
    let second = claiming.await.expect("the claim ends");
    let checkpoint = second.checkpoint().await.expect("checkpoint");
    match committed {
        Ok(()) => {
            assert_eq!(checkpoint.map(|c| c.watermark.applied), Some(7));
            assert_eq!(bed.rows(&setup.table()).await, [plain(1)]);
        }
        Err(_) => {
            assert_eq!(checkpoint, None);
            assert!(bed.rows(&setup.table()).await.is_empty());
        }
    }
    assert!(applier.begin().await.is_err(), "the former owner is fenced");
}

/// An owner that stopped in the middle of a transaction does not hold up its successor for ever, and when it resumes it
/// can no longer commit.
pub async fn a_claim_ends_a_stopped_owner(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "stopped", TableShape::Keyed).await;
    let first = setup.claim(1, 2).await;
    let mut applier = first.applier(LaneId(1)).await.expect("applier");
    applier.begin().await.expect("begin");
    applier.write(&[insert(&plain(1))]).await.expect("write");
    let start = Instant::now();
    let second = setup.claim(2, 2).await;
    let took = start.elapsed();
    assert!(
        took < FREE_CLAIM_TIMEOUT,
        "a claim of a higher epoch waited {took:?} for a lower one"
    );
    assert_eq!(second.checkpoint().await.expect("checkpoint"), None);
    apply(second.as_ref(), &[insert(&plain(1)), insert(&plain(2))], 1)
        .await
        .expect("the successor writes");
    assert!(
        applier.write(&[insert(&plain(3))]).await.is_err() || applier.commit(&state(9, &[])).await.is_err()
    );
    assert_eq!(bed.rows(&setup.table()).await, sorted([plain(1), plain(2)]));
    let mark = second
        .checkpoint()
        .await
        .expect("checkpoint")
        .expect("one was written")
        .watermark;
    assert_eq!(mark.applied, 1);
}

/// Wherever a former owner was frozen, the next claim succeeds soon, and the former owner is fenced.
pub async fn a_claim_ends_what_stands_still_anywhere(bed: &dyn SinkFixture) {
    #[derive(Clone, Copy, Debug)]
    enum OwnerPhase {
        Claiming,
        Initializing,
        OpeningAWriter,
    }
    for phase in [
        OwnerPhase::Claiming,
        OwnerPhase::Initializing,
        OwnerPhase::OpeningAWriter,
    ] {
        for requests in 0.. {
            let setup = ComponentSetup::new(bed, "frozen", TableShape::Keyed).await;
            let freezer = bed.freezer().await;
            let former = ComponentSetup {
                sink: freezer.sink(),
                component: setup.component.clone(),
                pairs: setup.pairs.clone(),
            };
            let claim = match phase {
                OwnerPhase::Claiming => None,
                OwnerPhase::Initializing | OwnerPhase::OpeningAWriter => Some(former.claim(1, 2).await),
            };
            freezer.freeze_after(requests);
            let mut work = tokio::spawn(async move {
                match (phase, claim) {
                    (OwnerPhase::Initializing, Some(claim)) => claim.initialize(&state(0, &[])).await,
                    (OwnerPhase::OpeningAWriter, Some(claim)) => claim.chunk_writer().await.map(drop),
                    _ => former.try_claim(1, 2).await.map(drop),
                }
            });
            let ended = tokio::select! {
                ended = &mut work => Some(ended.expect("no panic")),
                () = freezer.frozen() => None,
            };
            if let Some(ended) = ended {
                ended.expect("it was not frozen");
                // The freezer has seen the work: a transaction takes at least three requests.
                assert!(requests >= 3, "{phase:?} takes more requests than {requests}");
                break;
            }
            let claimed = tokio::time::timeout(TAKEOVER_TIMEOUT, setup.try_claim(2, 2)).await;
            let claim = claimed
                .unwrap_or_else(|_| panic!("{phase:?}: still waiting, frozen after {requests} requests"))
                .unwrap_or_else(|e| panic!("{phase:?}, frozen after {requests} requests: {e}"));
            apply(claim.as_ref(), &[insert(&plain(1))], 1)
                .await
                .expect("the next owner writes");
            refused_with(setup.try_claim(1, 2).await.map(drop), codes::apply::FENCED);
            work.abort();
        }
    }
}

/// The checkpoint is the union of all lanes that ever were.
pub async fn checkpoints_join_lanes_and_survive_resizing(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "lanes", TableShape::Keyed).await;
    let claim = setup.claim(1, 3).await;
    assert_eq!(claim.checkpoint().await.expect("checkpoint"), None);
    claim.initialize(&state(0, &[])).await.expect("initialize");
    assert!(
        claim.initialize(&state(5, &[])).await.is_err(),
        "a checkpoint is never overwritten"
    );
    assert_eq!(
        claim
            .checkpoint()
            .await
            .expect("checkpoint")
            .map(|c| c.watermark.applied),
        Some(0)
    );
    for (lane, watermark, above) in [(0u32, 2u64, vec![4u64]), (1, 3, vec![9]), (2, 0, vec![6])] {
        let mut applier = claim.applier(LaneId(lane)).await.expect("applier");
        applier.begin().await.expect("begin");
        applier.commit(&state(watermark, &above)).await.expect("commit");
    }
    assert!(claim.applier(LaneId(3)).await.is_err(), "there are three lanes");
    for lanes in [1, 5] {
        let resized = setup.claim(1, lanes).await;
        let checkpoint = resized
            .checkpoint()
            .await
            .expect("checkpoint")
            .expect("one was written");
        assert_eq!(checkpoint.watermark, state(3, &[]).watermark);
        assert_eq!(checkpoint.above.ranges(), [(4, 4), (6, 6), (9, 9)]);
        resized.applier(LaneId(lanes - 1)).await.expect("the last lane");
    }
    let mut rolled_back = setup.claim(1, 1).await.applier(LaneId(0)).await.expect("applier");
    rolled_back.begin().await.expect("begin");
    rolled_back.write(&[insert(&plain(1))]).await.expect("write");
    rolled_back.rollback().await.expect("rollback");
    assert!(bed.rows(&setup.table()).await.is_empty());
    rolled_back
        .begin()
        .await
        .expect("an applier is usable after a rollback");
    rolled_back.commit(&state(10, &[])).await.expect("commit");
}

/// The next claim's checkpoint shows whether an interrupted commit happened, and agrees with the rows.
pub async fn an_unknown_commit_is_settled_by_claiming(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "unknown", TableShape::Keyless).await;
    let mut committed = 0u64;
    for round in 0..12u64 {
        let claim = setup.claim(1, 1).await;
        let mut applier = claim.applier(LaneId(0)).await.expect("applier");
        applier.begin().await.expect("begin");
        applier.write(&[insert(&plain(1))]).await.expect("write");
        let patience = Duration::from_micros(round * 150);
        let after = state(committed + 1, &[]);
        let told = tokio::time::timeout(patience, applier.commit(&after)).await;
        drop(applier);
        let applied = setup.claim(1, 1).await.checkpoint().await.expect("checkpoint");
        let applied = applied.map_or(0, |c| c.watermark.applied);
        if let Ok(result) = told {
            result.expect("a commit that was not cut off");
            assert_eq!(applied, committed + 1);
        }
        assert_eq!(
            bed.rows(&setup.table()).await.len() as u64,
            applied,
            "rows and position agree"
        );
        committed = applied;
    }
}

/// Clearing removes rows and receipts, and a former owner cannot do it.
pub async fn clearing_is_fenced(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "clears", TableShape::Keyless).await;
    let claim = setup.claim(1, 1).await;
    let rows: Vec<Row> = (0..12_000).map(plain).collect();
    let mut writer = claim.chunk_writer().await.expect("writer");
    writer.begin(0, ExistingRows::Replace).await.expect("begin");
    for part in rows.chunks(4_000) {
        writer.write(part).await.expect("write");
    }
    writer.commit(&setup.receipt(0, &rows)).await.expect("commit");
    assert!(setup.sink.has_rows(&setup.table()).await.expect("has_rows"));
    let newer = setup.claim(2, 1).await;
    refused_with(claim.clear_table(0).await, codes::apply::FENCED);
    assert_eq!(bed.rows(&setup.table()).await.len(), 12_000);
    newer.clear_table(0).await.expect("clear");
    assert!(!setup.sink.has_rows(&setup.table()).await.expect("has_rows"));
    let source = &setup.pairs[0].source.name;
    assert!(newer.receipts(source, 0, 10).await.expect("receipts").is_empty());
    newer.clear_table(0).await.expect("clearing what is clear");
}

/// A row that the sink's reader has returned deletes exactly one equal row, but not for a former owner.
pub async fn rows_that_are_read_back_can_be_deleted(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "deletes", TableShape::Keyless).await;
    let claim = setup.claim(1, 1).await;
    let rows = [1, 1, 1, 2, 3].map(plain);
    let mut writer = claim.chunk_writer().await.expect("writer");
    writer.begin(0, ExistingRows::Replace).await.expect("begin");
    writer.write(&rows).await.expect("write");
    writer.commit(&setup.receipt(0, &rows)).await.expect("commit");
    let mut reader = setup.sink.open_snapshot().await.expect("reader");
    let table = setup.pairs[0].destination.clone();
    reader.read_all(table).await.expect("read_all");
    let mut found = Vec::new();
    while let Some(batch) = reader.next_batch(1 << 20).await.expect("next_batch") {
        found.extend(batch.rows);
    }
    let (newer, stale) = (setup.claim(2, 1).await, &sorted(found)[1..4]);
    refused_with(claim.delete_rows(0, stale).await, codes::apply::FENCED);
    newer.delete_rows(0, stale).await.expect("delete");
    assert_eq!(bed.rows(&setup.table()).await, sorted([plain(1), plain(3)]));
    refused_with(newer.delete_rows(0, &stale[2..]).await, codes::apply::ROW_MISSING);
}

/// After forgetting, nothing is known of the component, and its claims are void.
pub async fn forgetting_removes_everything(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "forgets", TableShape::Keyed).await;
    let claim = setup.claim(5, 1).await;
    let mut applier = claim.applier(LaneId(0)).await.expect("applier");
    applier.begin().await.expect("begin");
    applier.commit(&state(3, &[])).await.expect("commit");
    setup.sink.forget(&setup.component).await.expect("forget");
    setup.sink.forget(&setup.component).await.expect("forget twice");
    refused_with(applier.begin().await, codes::apply::FENCED);
    let fresh = setup.claim(1, 1).await;
    assert_eq!(fresh.checkpoint().await.expect("checkpoint"), None);
    let missing = [TableName::new(DATABASE, "not_there"), setup.table()];
    let loaded = setup.sink.load_tables(&missing).await.expect("load");
    assert_eq!(
        loaded.iter().map(Option::is_some).collect::<Vec<_>>(),
        [false, true]
    );
}

/// DDL statements run under the latest claim only, and under one definer at a time.
pub async fn definitions_are_kept_from_former_owners(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "definitions", TableShape::Keyed).await;
    let name = |table: &str| TableName::new(DATABASE, table);
    let create = |table: &str| format!("CREATE TABLE {} (id INT PRIMARY KEY)", name(table));
    let exists = async |table: &str| {
        let found = setup.sink.load_tables(&[name(table)]).await.expect("look");
        found.into_iter().next().flatten().is_some()
    };
    let first = setup.claim(1, 0).await;
    let settings = ["SET SESSION no_such_setting_anywhere = 1"];
    let mut former = first.definer(&settings).await.expect("a definer");
    former.execute(&create("defined_1")).await.expect("create");
    assert!(exists("defined_1").await);
    let refused = former.execute(&create("defined_1")).await.expect_err("it exists");
    assert!(!refused.is_fenced() && !refused.is_transient(), "{refused}");
    former
        .execute(&create("defined_2"))
        .await
        .expect("go on after an error");

    let second = setup.claim(2, 0).await;
    let fenced = former
        .execute(&create("defined_3"))
        .await
        .expect_err("a newer claim");
    assert!(fenced.is_fenced(), "{fenced}");
    assert!(!exists("defined_3").await);
    let fenced = first.definer(&[]).await.err().expect("a newer claim");
    assert!(fenced.is_fenced(), "{fenced}");

    // The former owner still holds the lock and does nothing: it is ended.
    let mut latest = second.definer(&[]).await.expect("a definer");
    latest.execute(&create("defined_4")).await.expect("create");
    assert!(former.execute(&create("defined_5")).await.is_err());
    assert!(!exists("defined_5").await);
    latest.close().await;
    // A DDL session that was dropped, as by a process that ended, is in nobody's way.
    drop(second.definer(&[]).await.expect("a definer"));
    let mut again = second.definer(&[]).await.expect("a definer");
    again.settle(&[DATABASE]).await.expect("nothing is under way");
    for table in ["defined_1", "defined_2", "defined_4"] {
        let drop = format!("DROP TABLE {}", name(table));
        again.execute(&drop).await.expect("drop");
    }
    again.close().await;
}

/// Anybody can read the committed checkpoint, and reading it fences nobody.
pub async fn what_is_applied_can_be_read_without_claiming(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "reads", TableShape::Keyed).await;
    let applied = async || setup.sink.applied(&setup.component).await.expect("applied");
    assert_eq!(applied().await, None);
    let claim = setup.claim(1, 2).await;
    assert_eq!(applied().await, None);
    let mut applier = claim.applier(LaneId(1)).await.expect("applier");
    applier.begin().await.expect("begin");
    assert_eq!(applied().await, None, "nothing is committed");
    applier.commit(&state(4, &[6])).await.expect("commit");
    let seen = applied().await.expect("a checkpoint");
    assert_eq!(seen.watermark, state(4, &[]).watermark);
    assert_eq!(seen.above.ranges(), [(6, 6)]);
    applier.begin().await.expect("the owner is not fenced");
}

/// The records that a sink keeps.
struct SinkRecords(Arc<dyn Sink>);

#[async_trait]
impl RecordFixture for SinkRecords {
    async fn claim(&self, component: &ComponentId, epoch: Epoch) -> Result<Arc<dyn RecordWriter>, Failure> {
        let token = ClaimToken {
            component: component.clone(),
            epoch,
        };
        let options = SinkOptions {
            tables: Arc::default(),
            lanes: 0,
        };
        self.0.claim(token, options).await?.record_writer()
    }

    fn reader(&self, component: &ComponentId) -> Arc<dyn RecordReader> {
        self.0.records(component).expect("the sink keeps records")
    }

    async fn forget(&self, component: &ComponentId) {
        self.0.forget(component).await.expect("forget");
    }
}
