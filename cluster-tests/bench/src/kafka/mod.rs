//! Benchmarks publishing a backlog to Kafka topics.

mod backlog;
mod bed;
mod from_oceanbase;
mod performance_tool;
mod straight;

use anyhow::{Context, ensure};
use oms_proto::v1::MessageDialect;

use self::bed::{DATABASE, KafkaFixture};
use super::{
    BenchOptions, BenchResult, BetterDirection, ExternalTool, Measurements, ProcessUse, RoundRobin,
    SampleSummary, UsageMeter,
    arrival::{arriving, until_caught_up},
};

const OMSNODE: &str = "omsnode";
const PEER: &str = "Debezium";
const LIMIT: &str = "rdkafka_performance";
const DIRECT_PUBLISHER: &str = "the shortest way";
const PREPARED_MESSAGES: &str = "the shortest way, messages ready";
const LOG_READ_ONLY: &str = "messages ready, log only read";
const LIBRDKAFKA_ONLY: &str = "librdkafka alone, messages ready";
const RATE: &str = "oltp_write_only";
const MEMORY: &str = "oltp_write_only, memory";
const DEBEZIUM_3: &str = "debezium_3";
/// The target ratio to the peer.
const GOAL_PEER: f64 = 5.0;
const GOAL_MEMORY: f64 = 0.2;
/// Rounds that count for nothing. After five the broker's compiler still has a fifth of the machine.
const WARM_UP: usize = 8;

/// sysbench's `oltp_write_only` makes `rows` row changes while nothing is sent, on four tables of 50,000 rows; then they are
/// brought to four topics of three partitions at one broker with `acks=all`, and what was brought is counted. The broker
/// runs all the time, and rounds that are not counted warm it up. Measured is how fast messages arrive from when the first of them
/// are seen.
///
/// The peer is Debezium in a stand-alone Kafka Connect, reading the same binlog, with its own settings but for messages without schemas, and
/// without tombstones, which omsnode does not write. The limit is librdkafka's own performance tool: one message of the
/// same size again and again, as many times, to one topic with as many partitions.
///
/// `--case debezium_3` is the same contest in that dialect, with schemas in keys and values and LZ4 on both sides. Uncompressed,
/// the schemas of all rounds would fill tens of gigabytes. It has no limit, whose tool would send other bytes.
///
/// `--case rdkafka` leaves Debezium out. Its place has the shortest way from a log to such messages ([`straight::DirectPublisher`]):
/// what it does not reach of the tool's rate is what our decoding and making of messages cost. Another contestant decodes the log, too, but
/// sends messages that lie ready: what it does not reach is not the price of making them. The next only reads the log, as whoever wants its changes
/// must, and decodes no row: what it does not reach is out of reach for any decoder. The last only hands these messages to librdkafka,
/// which sends them to the partitions of their keys: what it does not reach is the price of keys and of sending.
pub async fn kafka(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let beside = options.wants(RATE) || options.wants(MEMORY);
    let mut results = Vec::new();
    if beside || options.wants(LIMIT) {
        results.extend(Box::pin(contest(options, beside, MessageDialect::Oms, progress)).await?);
    }
    if options.wants(DEBEZIUM_3) {
        results.extend(Box::pin(contest(options, true, MessageDialect::Debezium3, progress)).await?);
    }
    let oceanbase_cases = from_oceanbase::CASES.map(|(case, _)| case);
    if oceanbase_cases.iter().any(|case| options.wants(case)) {
        results.extend(Box::pin(from_oceanbase::contest(options, progress)).await?);
    }
    ensure!(
        !results.is_empty(),
        "cases are {RATE:?}, {MEMORY:?}, {DEBEZIUM_3:?}, {LIMIT:?} and {oceanbase_cases:?}"
    );
    Ok(results)
}

/// The contest in one dialect; `beside` says whether Debezium takes part.
async fn contest(
    options: &BenchOptions,
    beside: bool,
    dialect: MessageDialect,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let mut bed = KafkaFixture::start(options.rows, beside, dialect, progress).await?;
    let has_limit = dialect != MessageDialect::Debezium3;
    let warming: &[&'static str] = if has_limit { &[OMSNODE, LIMIT] } else { &[OMSNODE] };
    let contestants: &[&'static str] = if !has_limit {
        &[OMSNODE, PEER]
    } else if beside {
        &[OMSNODE, PEER, LIMIT]
    } else {
        &[
            OMSNODE,
            DIRECT_PUBLISHER,
            PREPARED_MESSAGES,
            LOG_READ_ONLY,
            LIBRDKAFKA_ONLY,
            LIMIT,
        ]
    };
    let (mut figures, mut memory) = (Measurements::new(), Measurements::new());
    let mut used: Vec<ProcessUse> = Vec::new();
    // A cold broker is slow.
    for turn in RoundRobin::new(warming, WARM_UP).turns() {
        let rate = take(turn.name, &mut bed, &mut Vec::new(), progress).await?;
        progress(format!("not counted: {} {rate:.0} messages/s", turn.name));
    }
    for turn in RoundRobin::new(contestants, options.rounds).turns() {
        let rate = take(turn.name, &mut bed, &mut used, progress).await?;
        if let Some(last) = used.iter().rev().find(|u| u.name == turn.name) {
            memory.record(turn, last.rss_mb);
        }
        figures.record(turn, rate);
        progress(format!(
            "round {}: {} {rate:.0} messages/s",
            turn.round, turn.name
        ));
    }
    let seen = bed.committed(&bed.ours()).await?;
    let expected = bed.early + bed.changes * (1 + WARM_UP + options.rounds) as u64;
    ensure!(seen == expected, "{seen} messages instead of {expected}");
    let spread = |figures: &Measurements| figures.spread(OMSNODE).context("no turn");
    let result = |case, unit, better, spread: SampleSummary| {
        BenchResult::new("kafka", case, unit, better, spread, options.rounds)
            .with_processes(used.clone(), &[OMSNODE])
    };
    if !has_limit {
        let rate = result(
            DEBEZIUM_3,
            "messages/s",
            BetterDirection::Higher,
            spread(&figures)?,
        );
        return Ok(vec![rate.against(&figures, OMSNODE, PEER, Some(GOAL_PEER))]);
    }
    let rate = result(RATE, "messages/s", BetterDirection::Higher, spread(&figures)?);
    let rate = rate.within(&figures, OMSNODE, LIMIT, None);
    if !beside {
        for way in [
            DIRECT_PUBLISHER,
            PREPARED_MESSAGES,
            LOG_READ_ONLY,
            LIBRDKAFKA_ONLY,
        ] {
            let possible = figures.ratio(way, LIMIT).context("no turn")?;
            let rate = figures.spread(way).context("no turn")?.median;
            let sure = match figures.ratio_bounds(way, LIMIT) {
                Some((least, most)) => format!(" ({least:.3} to {most:.3} with 95 % certainty)"),
                None => String::new(),
            };
            progress(format!(
                "{way}: {rate:.0} messages/s, {possible:.3} of {LIMIT}{sure}"
            ));
        }
        return Ok(vec![rate.against(&figures, OMSNODE, DIRECT_PUBLISHER, None)]);
    }
    let memory_result = result(MEMORY, "MiB", BetterDirection::Lower, spread(&memory)?);
    Ok(vec![
        rate.against(&figures, OMSNODE, PEER, Some(GOAL_PEER)),
        memory_result.against(&memory, OMSNODE, PEER, Some(GOAL_MEMORY)),
    ])
}

/// One turn; how many messages a second arrived.
async fn take(
    name: &str,
    bed: &mut KafkaFixture,
    used: &mut Vec<ProcessUse>,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<f64> {
    bed.restore().await?;
    match name {
        OMSNODE => ours(bed, used, progress).await,
        PEER => peer(bed, used).await,
        DIRECT_PUBLISHER | PREPARED_MESSAGES | LOG_READ_ONLY => straight(name, bed, used).await,
        LIBRDKAFKA_ONLY => alone(bed, used).await,
        _ => limit(bed, used).await,
    }
}

async fn ours(
    bed: &mut KafkaFixture,
    used: &mut Vec<ProcessUse>,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<f64> {
    let node = bed.node.pid().context("the node runs")?;
    let meter = UsageMeter::start(&[(OMSNODE, node), ("broker with omsnode", bed.broker()?)])?;
    let topics = bed.watch(&bed.ours()).await?;
    let before = topics.offsets().await?;
    bed.project.resume(&bed.node).await?.context("resuming")?;
    let rate = until_caught_up(&topics, before, &bed.project, &bed.node).await?;
    used.extend(meter.stop()?);
    bed.pause().await?;
    // An end takes an offset in each partition that its transaction wrote to.
    let written = topics.offsets().await? - before;
    let ends = written.checked_sub(bed.changes).context("messages are missing")?;
    progress(format!("{ends} ends of transactions in all partitions together"));
    Ok(rate)
}

async fn peer(bed: &mut KafkaFixture, used: &mut Vec<ProcessUse>) -> anyhow::Result<f64> {
    let topics = bed.watch(&bed.theirs()).await?;
    let changes = bed.changes;
    let before = topics.offsets().await?;
    let broker = bed.broker()?;
    let debezium = bed.debezium.as_mut().context("Debezium takes part")?;
    debezium.start()?;
    let meter = UsageMeter::start(&[(PEER, debezium.pid()?), ("broker with Debezium", broker)])?;
    let rate = arriving(&topics, before, changes, || Ok(debezium.pid().map(drop)?)).await?;
    used.extend(meter.stop()?);
    bed.debezium
        .as_mut()
        .context("Debezium takes part")?
        .stop()
        .await?;
    let seen = topics.offsets().await? - before;
    ensure!(
        seen == changes,
        "Debezium wrote {seen} messages for {changes} changes"
    );
    Ok(rate)
}

async fn straight(name: &str, bed: &mut KafkaFixture, used: &mut Vec<ProcessUse>) -> anyhow::Result<f64> {
    let (way, topics) = bed.straight().await?;
    let topics = bed.watch(&topics).await?;
    let before = topics.offsets().await?;
    let broker = UsageMeter::start(&[(
        if name == DIRECT_PUBLISHER {
            "broker with the shortest way"
        } else {
            "broker with ready messages"
        },
        bed.broker()?,
    )])?;
    let own = UsageMeter::own(name)?;
    let arriving = arriving(&topics, before, bed.changes, || Ok(()));
    let sending = async {
        match name {
            PREPARED_MESSAGES => way.run_with(&bed.ready).await,
            LOG_READ_ONLY => way.run_beside_reading(&bed.ready).await,
            _ => way.run().await,
        }
    };
    let (sent, rate) = tokio::try_join!(sending, arriving)?;
    used.extend(own.stop()?);
    used.extend(broker.stop()?);
    ensure!(sent == bed.changes, "{sent} messages for {} changes", bed.changes);
    Ok(rate)
}

async fn alone(bed: &mut KafkaFixture, used: &mut Vec<ProcessUse>) -> anyhow::Result<f64> {
    let (_, topics) = bed.straight().await?;
    let topics = bed.watch(&topics).await?;
    let before = topics.offsets().await?;
    let (kafka, messages) = (bed.client(), bed.ready_alone()?);
    let own = UsageMeter::own(LIBRDKAFKA_ONLY)?;
    let sending = async {
        tokio::task::spawn_blocking(move || kafka.write(&messages))
            .await?
            .map_err(Into::into)
    };
    let ((), rate) = tokio::try_join!(sending, arriving(&topics, before, bed.changes, || Ok(())))?;
    used.extend(own.stop()?);
    Ok(rate)
}

async fn limit(bed: &mut KafkaFixture, used: &mut Vec<ProcessUse>) -> anyhow::Result<f64> {
    let topics = bed.watch(&[KafkaFixture::BASELINE_TOPIC.to_owned()]).await?;
    let before = topics.offsets().await?;
    let meter = UsageMeter::start(&[("broker with rdkafka_performance", bed.broker()?)])?;
    let changes = bed.changes;
    let tool = ExternalTool::new(&bed.performance_tool)
        .args([
            "-P",
            "-a",
            "-1",
            "-t",
            KafkaFixture::BASELINE_TOPIC,
            "-b",
            &bed.bootstrap(),
        ])
        // As omsnode: at the end of a run the last messages wait for others, by the tool's own settings a whole second.
        .args(["-X", "linger.ms=20"])
        .args(["-s", &bed.message_bytes.to_string()])
        .args(["-c", &changes.to_string()]);
    let (run, rate) = tokio::try_join!(tool.run(), arriving(&topics, before, changes, || Ok(())),)?;
    used.push(ProcessUse {
        name: LIMIT.to_owned(),
        ..run.used
    });
    used.extend(meter.stop()?);
    let seen = topics.offsets().await? - before;
    ensure!(seen == changes, "{seen} messages for {changes} in {DATABASE}");
    Ok(rate)
}
