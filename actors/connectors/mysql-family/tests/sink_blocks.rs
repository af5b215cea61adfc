//! Tests transactions that are sent to MariaDB as one compound statement: they commit whole or have no effect.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use oms_core::{
    Applier, Claim, ContinuityProof, LaneId, LaneState, Row, RowOp, TableName, Watermark, codes,
    testing::{TableShape, numbered_position, sink::SinkFixture},
};
use oms_mysql_family::{connection::Endpoint, sink::MysqlSink};
use oms_testbed::{Client, ServerKind};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use super::{
    sink_bed::{MysqlSinkFixture, endpoint},
    values::{self, change},
};

/// An applier that writes to a table with a key, and a second session at the same server.
struct ApplierFixture {
    bed: MysqlSinkFixture,
    table: TableName,
    claim: Arc<dyn Claim>,
    applier: Box<dyn Applier>,
    other: Client,
}

async fn bed() -> MysqlSinkFixture {
    MysqlSinkFixture::start(ServerKind::MariaDb, |at| Arc::new(MysqlSink::new(at))).await
}

fn state(applied: u64) -> LaneState {
    let position = numbered_position(applied);
    LaneState {
        watermark: Watermark { applied, position },
        above: Default::default(),
        newest: ContinuityProof::default(),
    }
}

fn row(id: i64, text: &'static str) -> Row {
    TableShape::row(id, Some(id), Some(text))
}

fn insert(id: i64) -> RowOp {
    change(None, Some(&row(id, "a")))
}

fn update(id: i64) -> RowOp {
    change(Some(&row(id, "a")), Some(&row(id, "b")))
}

impl ApplierFixture {
    /// Starts after transaction 1, which has inserted row 1 at once.
    async fn start(bed: MysqlSinkFixture) -> Self {
        let (table, claim) = values::narrow(&bed, TableShape::Keyed).await;
        let mut applier = claim.applier(LaneId(0)).await.unwrap();
        assert!(applier.try_at_once(&[insert(1)], &state(1)).await.unwrap());
        let other = bed.server.client().await.unwrap();
        let lane = Self {
            bed,
            table,
            claim,
            applier,
            other,
        };
        lane.shows(1, &[row(1, "a")]).await;
        lane
    }

    async fn shows(&self, applied: u64, rows: &[Row]) {
        let checkpoint = self.claim.checkpoint().await.unwrap().unwrap();
        assert_eq!(checkpoint.watermark.applied, applied);
        assert!(self.bed.rows(&self.table).await == rows, "other rows");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_steps_would_refuse_leaves_nothing() {
    let mut lane = ApplierFixture::start(bed().await).await;
    // Altered without the sink's knowledge: it cuts blanks with a mere note.
    let shorter = format!("ALTER TABLE {} MODIFY t VARCHAR(2)", lane.table);
    lane.other.query_drop(&shorter).await.unwrap();
    let cut = change(Some(&row(1, "a")), Some(&row(1, "ab ")));
    let cases = [
        (update(9), codes::apply::ROW_MISSING),
        (change(Some(&row(9, "a")), None), codes::apply::ROW_MISSING),
        (insert(1), codes::apply::ROW_EXISTS),
        (cut, codes::dst::VALUE_NOT_REPRESENTABLE),
    ];
    for (wrong, code) in cases {
        let mut applier = lane.claim.applier(LaneId(0)).await.unwrap();
        let ops = [insert(2), wrong, insert(3)];
        assert!(!applier.try_at_once(&ops, &state(2)).await.unwrap(), "{code}");
        lane.shows(1, &[row(1, "a")]).await;
        let failure = applier.begin_writing(&ops).await.unwrap_err();
        assert_eq!(failure.code(), code, "{failure}");
    }
    lane.bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_steps_wait_for_locks() {
    let mut lane = ApplierFixture::start(bed().await).await;
    let (row_lock, table_lock) = (
        format!("BEGIN;SELECT * FROM {} FOR UPDATE", lane.table),
        format!("LOCK TABLES {} READ", lane.table),
    );
    for lock in [row_lock, table_lock, "FLUSH TABLES WITH READ LOCK".to_owned()] {
        lane.other.query_drop(&lock).await.unwrap();
        let ops = [insert(2), update(1)];
        let begun = Instant::now();
        assert!(
            !lane.applier.try_at_once(&ops, &state(2)).await.unwrap(),
            "{lock}"
        );
        assert!(begun.elapsed() < Duration::from_secs(20), "it waited: {lock}");
        let mut steps = lane.applier.begin_writing(&ops);
        let early = tokio::time::timeout(Duration::from_millis(1_500), &mut steps).await;
        assert!(early.is_err(), "{lock}: {early:?}");
        lane.other.run_all(&["ROLLBACK", "UNLOCK TABLES"]).await.unwrap();
        steps.await.unwrap();
        lane.applier.rollback().await.unwrap();
        lane.shows(1, &[row(1, "a")]).await;
    }
    assert!(lane.applier.try_at_once(&[update(1)], &state(2)).await.unwrap());
    lane.shows(2, &[row(1, "b")]).await;
    lane.bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_owner_writes_nothing() {
    let mut lane = ApplierFixture::start(bed().await).await;
    let mut second = lane.claim.applier(LaneId(0)).await.unwrap();
    for (ousting, applier) in [
        (
            "UPDATE omsnode_meta.fence_v1 SET claim = claim + 1",
            &mut lane.applier,
        ),
        ("DELETE FROM omsnode_meta.fence_v1", &mut second),
    ] {
        lane.other.query_drop(ousting).await.unwrap();
        let failure = applier.try_at_once(&[insert(2)], &state(2)).await.unwrap_err();
        assert_eq!(failure.code(), codes::apply::FENCED, "{failure}");
        assert!(lane.bed.rows(&lane.table).await == [row(1, "a")]);
    }
    lane.bed.finish().await;
}

/// Passes everything on, but answers a block that names row 7777 with the error of an interrupted query, after the server has
/// executed it. Gives its port.
async fn misleading_proxy(server: u16, tasks: &mut JoinSet<()>) -> u16 {
    const ERROR: &[u8] = b"\x09\0\0\x01\xff\x25\x05#70100";
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tasks.spawn(async move {
        let mut open = JoinSet::<io::Result<()>>::new();
        while let Ok((mut client, _)) = listener.accept().await {
            open.spawn(async move {
                let mut server = TcpStream::connect(("127.0.0.1", server)).await?;
                let mut mislead = false;
                loop {
                    let (mut asked, mut answer) = (Vec::with_capacity(1 << 16), Vec::with_capacity(1 << 16));
                    let read = tokio::select! {
                        read = client.read_buf(&mut asked) => read?,
                        read = server.read_buf(&mut answer) => read?,
                    };
                    if read == 0 {
                        return Ok(());
                    }
                    mislead |= asked.ends_with(b"COMMIT;END") && asked.windows(6).any(|w| w == b"(7777,");
                    server.write_all(&asked).await?;
                    let replace = !answer.is_empty() && std::mem::take(&mut mislead);
                    client.write_all(if replace { ERROR } else { &answer }).await?;
                }
            });
        }
    });
    port
}

/// Doing it again in steps would double the rows of a table without a key.
#[tokio::test(flavor = "multi_thread")]
async fn an_error_behind_the_commit_is_not_taken_for_a_refusal() {
    let mut bed = bed().await;
    let mut tasks = JoinSet::new();
    let port = misleading_proxy(bed.server.port(), &mut tasks).await;
    bed.sink = Arc::new(MysqlSink::new(Endpoint {
        port,
        ..endpoint(&bed.server)
    }));
    let mut lane = ApplierFixture::start(bed).await;
    let tried = lane.applier.try_at_once(&[insert(7777)], &state(2)).await;
    assert_eq!(tried.unwrap_err().code(), codes::apply::COMMIT_UNKNOWN);
    let mut rows = [row(1, "a"), row(7777, "a")];
    rows.sort_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
    lane.shows(2, &rows).await;
    lane.bed.finish().await;
}

/// Each value is inserted, set and looked for, in a table without a key.
#[tokio::test(flavor = "multi_thread")]
async fn values_arrive_as_in_steps() {
    let bed = bed().await;
    let (mut at_once, mut in_steps) = (0, 0);
    for sample in values::common().into_iter().chain(values::charsets()) {
        let sample = [sample];
        let (table, pair) = values::table(&bed, "typed", &sample, "").await;
        let claim = values::claim(&bed, pair).await;
        let mut applier = claim.applier(LaneId(0)).await.unwrap();
        let rows = values::rows(&sample);
        let images: Vec<_> = [None]
            .into_iter()
            .chain(rows.iter().map(Some))
            .chain([None])
            .collect();
        for pair in images.windows(2) {
            let ops = [change(pair[0], pair[1])];
            if applier.try_at_once(&ops, &state(1)).await.unwrap() {
                at_once += 1;
            } else {
                in_steps += 1;
                applier.begin_writing(&ops).await.unwrap();
                applier.commit(&state(1)).await.unwrap();
            }
            assert!(bed.rows(&table).await.iter().eq(pair[1]), "{}", sample[0].ty);
        }
    }
    // Long values, and the empty one of an ENUM, need statements of their own.
    assert!(
        in_steps > 0 && at_once > in_steps * 10,
        "{at_once} and {in_steps}"
    );
    bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_commit_fences_every_writer_of_the_claim() {
    let mut lane = ApplierFixture::start(bed().await).await;
    let mut idle = lane.claim.chunk_writer().await.unwrap();
    assert!(lane.applier.try_at_once(&[insert(2)], &state(2)).await.unwrap());
    // No restore is faster than this.
    let restore = [
        "DO SLEEP(0.1)",
        "UPDATE omsnode_meta.fence_v1 SET turn = turn - 1 WHERE lane = 0",
    ];
    lane.other.run_all(&restore).await.unwrap();
    let refusals = [
        lane.applier.try_at_once(&[insert(3)], &state(3)).await.err(),
        idle.begin(0, oms_core::ExistingRows::Replace).await.err(),
        lane.claim.applier(LaneId(0)).await.err(),
    ];
    assert_eq!(
        refusals.map(|failure| failure.map(|f| f.code())),
        [Some(codes::apply::FENCED); 3]
    );
    lane.bed.finish().await;
}
