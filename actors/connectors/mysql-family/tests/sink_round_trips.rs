//! Counts the connections and round trips that a start, short reads and a batch with cascades need at a distant MariaDB.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use oms_core::{
    ApplyMode, Cascade, CascadeAction, ClaimToken, ContinuityProof, Epoch, LaneId, LaneState, Row,
    RowBuilder, RowOp, Sink as _, SinkOptions, Source as _, TableName, TablePair, Value, Watermark,
    testing::numbered_position,
};
use oms_mysql_family::{MysqlSource, connection::Endpoint, sink::MysqlSink};
use oms_testbed::{ServerKind, ServerOptions};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use super::{
    sink_bed::{MysqlSinkFixture, endpoint},
    values,
};

const DELAY: Duration = Duration::from_millis(2);

/// Gets no answer, and is sent whenever an idle connection is closed.
const QUIT: [u8; 5] = [1, 0, 0, 0, 1];

#[derive(Default)]
struct TrafficCounts {
    connections: AtomicUsize,
    requests: AtomicUsize,
}

impl TrafficCounts {
    /// Connections and requests since the last call.
    fn take(&self) -> (usize, usize) {
        (
            self.connections.swap(0, Ordering::Relaxed),
            self.requests.swap(0, Ordering::Relaxed),
        )
    }
}

/// Delays each request to the server and counts it. Gives its port.
async fn counting_proxy(server: u16, counts: Arc<TrafficCounts>, tasks: &mut JoinSet<()>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tasks.spawn(async move {
        let mut open = JoinSet::<io::Result<()>>::new();
        while let Ok((mut client, _)) = listener.accept().await {
            let counts = counts.clone();
            counts.connections.fetch_add(1, Ordering::Relaxed);
            open.spawn(async move {
                let mut server = TcpStream::connect(("127.0.0.1", server)).await?;
                client.set_nodelay(true)?;
                let mut is_answered = true;
                loop {
                    let (mut asked, mut answer) = (Vec::with_capacity(1 << 16), Vec::with_capacity(1 << 16));
                    let read = tokio::select! {
                        read = client.read_buf(&mut asked) => read?,
                        read = server.read_buf(&mut answer) => read?,
                    };
                    if read == 0 {
                        return Ok(());
                    }
                    if !asked.is_empty() && is_answered && asked != QUIT {
                        counts.requests.fetch_add(1, Ordering::Relaxed);
                        tokio::time::sleep(DELAY).await;
                    }
                    is_answered = asked.is_empty();
                    server.write_all(&asked).await?;
                    client.write_all(&answer).await?;
                }
            });
        }
    });
    port
}

fn row(id: Value<'_>, parent: i64) -> Option<Row> {
    Some(RowBuilder::build([id, Value::Int(parent)].into_iter()).unwrap())
}

fn change(table: u32, before: Option<Row>, after: Option<Row>) -> RowOp {
    RowOp {
        table,
        mode: ApplyMode::Strict,
        before,
        after,
        origin: None,
        cascades: false,
    }
}

/// The delete of a first row, and its action on the next table.
fn delete(table: u32, id: i64) -> [RowOp; 2] {
    let action = RowOp {
        cascades: true,
        ..change(table + 1, row(Value::Absent, id), None)
    };
    [change(table, row(Value::Int(id), id), None), action]
}

/// Forty inserts, twenty deletes that cascade one level, and one that cascades two.
fn batch(number: i64) -> Vec<RowOp> {
    let mut ops = Vec::new();
    for id in number * 20 + 1..=number * 20 + 20 {
        ops.push(change(1, None, row(Value::Int(1_000 + id), 100)));
        ops.push(change(2, None, row(Value::Int(1_000 + id), 1_000 + id)));
        ops.extend(delete(1, id));
    }
    ops.extend(delete(0, 70 + number));
    ops
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_with_cascades_takes_one_round_trip_as_a_block_and_two_in_steps() {
    let bed = MysqlSinkFixture::start(ServerKind::MariaDb, |at| Arc::new(MysqlSink::new(at))).await;
    let mut client = bed.server.client().await.unwrap();
    client.query_drop("USE sink_contract").await.unwrap();
    let mut pairs: Vec<TablePair> = Vec::new();
    for table in ["t0", "t1", "t2"] {
        let statements = [
            format!("CREATE TABLE {table} (id BIGINT PRIMARY KEY, parent BIGINT, KEY (parent))"),
            format!("INSERT INTO {table} SELECT seq, seq FROM seq_1_to_100"),
        ];
        client.run_all(&statements).await.unwrap();
        let destination = values::load(&bed, &TableName::new("sink_contract", table)).await;
        let mut source = (*destination).clone();
        source.cascades.extend(pairs.last().map(|parent| Cascade {
            name: "k".into(),
            columns: vec!["parent".into()],
            parent: parent.source.name.clone(),
            parent_columns: vec!["id".into()],
            on_delete: Some(CascadeAction::Cascade),
            on_update: None,
        }));
        pairs.push(TablePair::by_name(Arc::new(source), destination).unwrap());
    }
    let (counts, mut tasks) = (Arc::new(TrafficCounts::default()), JoinSet::new());
    let sink = MysqlSink::new(Endpoint {
        port: counting_proxy(bed.server.port(), counts.clone(), &mut tasks).await,
        ..endpoint(&bed.server)
    });
    let token = ClaimToken {
        component: "p_values.incr-sync".parse().unwrap(),
        epoch: Epoch(1),
    };
    let options = SinkOptions {
        tables: Arc::new(pairs),
        lanes: 1,
    };
    let claim = sink.claim(token, options).await.unwrap();
    let mut applier = claim.applier(LaneId(0)).await.unwrap();
    assert!(applier.batch_overhead() >= Some(DELAY));
    let state = LaneState {
        watermark: Watermark {
            applied: 1,
            position: numbered_position(1),
        },
        above: Default::default(),
        newest: ContinuityProof::default(),
    };
    let counted = || counts.take().1;

    counted();
    applier.begin_writing(&batch(0)).await.unwrap();
    applier.commit(&state).await.unwrap();
    assert_eq!(counted(), 2);
    // The first block turns lock waits off.
    for (number, round_trips) in [(1, 2), (2, 1)] {
        assert!(applier.try_at_once(&batch(number), &state).await.unwrap());
        assert_eq!(counted(), round_trips);
    }
    let kept = "(id BETWEEN 61 AND 100 AND id NOT IN (70, 71, 72)) OR id > 1000";
    for table in ["t1", "t2"] {
        let sql = format!("SELECT COUNT(*), SUM({kept}) FROM {table}");
        assert_eq!(
            client.query_strings(&sql).await.unwrap(),
            [["97", "97"]],
            "{table}"
        );
    }
    bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_takes_few_requests_and_short_reads_share_a_connection() {
    let bed = MysqlSinkFixture::start_with(ServerKind::MariaDb, ServerOptions::source(), |at| {
        Arc::new(MysqlSink::new(at))
    })
    .await;
    let mut client = bed.server.client().await.unwrap();
    let (counts, mut tasks) = (Arc::new(TrafficCounts::default()), JoinSet::new());
    let distant = Endpoint {
        port: counting_proxy(bed.server.port(), counts.clone(), &mut tasks).await,
        ..endpoint(&bed.server)
    };
    let sink = MysqlSink::new(distant.clone());
    let source = MysqlSource::new(distant, Default::default());
    let token = ClaimToken {
        component: "p_values.incr-sync".parse().unwrap(),
        epoch: Epoch(1),
    };
    let options = SinkOptions {
        tables: Arc::default(),
        lanes: 1,
    };
    // Creates the hidden tables.
    bed.sink.claim(token.clone(), options.clone()).await.unwrap();

    let begun = Instant::now();
    let claim = sink.claim(token.clone(), options).await.unwrap();
    let of_claim = counts.take();
    claim.applier(LaneId(0)).await.unwrap();
    let of_lane = counts.take();
    for _ in 0..10 {
        claim.checkpoint().await.unwrap();
        sink.applied(&token.component).await.unwrap();
        let records = sink.records(&token.component).unwrap();
        records.read("list", 0, 1).await.unwrap();
        source.current_position().await.unwrap();
    }
    let (of_reads, _) = counts.take();
    // On a slow machine connections are probed or replaced, which takes a second or more.
    let slack = 2 * begun.elapsed().as_secs() as usize;
    assert!(
        of_claim.0 <= 1 + slack && of_claim.1 <= 20 + slack,
        "{of_claim:?}"
    );
    assert!(of_lane.0 <= 1 + slack && of_lane.1 <= 10 + slack, "{of_lane:?}");
    // The lane has taken the claim's session from the pool.
    assert!(of_lane.0 + of_reads <= 2 + slack, "{of_reads}");

    // A connection that has ended fails no read.
    let idle = "SELECT id FROM information_schema.processlist WHERE command = 'Sleep'";
    for row in client.query_strings(idle).await.unwrap() {
        // The session may have ended by itself.
        let _ = client.query_drop(&format!("KILL {}", row[0])).await;
    }
    sink.applied(&token.component).await.unwrap();
    source.current_position().await.unwrap();

    // The address of a former primary may lead to its successor. Both sessions are replaced, and a later login looks again.
    client.query_drop("SET GLOBAL read_only = ON").await.unwrap();
    counts.take();
    for pause in [600, 5_600].map(Duration::from_millis) {
        tokio::time::sleep(pause).await;
        sink.applied(&token.component).await.unwrap();
        source.current_position().await.unwrap();
    }
    assert!(counts.take().0 >= 3);
    bed.finish().await;
}
