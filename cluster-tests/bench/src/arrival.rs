//! Measures the rate at which messages arrive in topics.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use oms_core::MessageSink as _;
use oms_kafka::{BareKafka, KafkaSettings, KafkaSink, Watermarks};
use oms_testbed::{OmsNode, ProjectClient};

/// How often brokers and processes are looked at.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long one turn may take.
const TIMEOUT: Duration = Duration::from_secs(280);

/// Where topics end.
pub(crate) struct TopicEndWatcher(Arc<Watermarks>);

impl TopicEndWatcher {
    /// Waits until the broker lists the topics. It does so a moment after their creation, and an unlisted one would count as empty.
    pub(crate) async fn connect(bootstrap: &str, topics: &[String]) -> anyhow::Result<Self> {
        let settings = KafkaSettings::new(bootstrap.to_owned());
        let broker = KafkaSink::new(settings.clone());
        let deadline = Instant::now() + TIMEOUT;
        for topic in topics {
            while broker.partitions(topic).await?.is_none() {
                ensure!(Instant::now() < deadline, "the broker does not list {topic}");
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }

        let kafka = BareKafka::new(settings);
        let topics = topics.to_vec();
        let marks = tokio::task::spawn_blocking(move || {
            let names: Vec<&str> = topics.iter().map(String::as_str).collect();
            kafka.watch(&names)
        });
        Ok(Self(Arc::new(marks.await??)))
    }

    pub(crate) async fn offsets(&self) -> anyhow::Result<u64> {
        let marks = self.0.clone();
        Ok(tokio::task::spawn_blocking(move || marks.sum()).await??)
    }
}

/// Messages a second from those that are seen first to the last before a project has caught up.
pub(crate) async fn until_caught_up(
    topics: &TopicEndWatcher,
    before: u64,
    project: &ProjectClient,
    node: &OmsNode,
) -> anyhow::Result<f64> {
    let deadline = Instant::now() + TIMEOUT;
    let first = loop {
        let now = topics.offsets().await?;
        if now > before {
            break now;
        }
        ensure!(Instant::now() < deadline, "nothing is sent");
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let begun = Instant::now();
    // The project says a little later that it has caught up.
    let (mut sent, mut last) = (first, begun);
    let caught_up = project.wait_caught_up(node);
    tokio::pin!(caught_up);
    let mut ended = false;
    while !ended {
        tokio::select! {
            done = &mut caught_up => {
                done?;
                ended = true;
            }
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
        let now = topics.offsets().await?;
        if now != sent {
            (sent, last) = (now, Instant::now());
        }
    }
    Ok(pace(first - before, sent - before, last.duration_since(begun)))
}

/// Messages a second from those that are seen first to the last of so many, while who sends them is well.
pub(crate) async fn arriving(
    topics: &TopicEndWatcher,
    before: u64,
    changes: u64,
    mut well: impl FnMut() -> anyhow::Result<()>,
) -> anyhow::Result<f64> {
    let deadline = Instant::now() + TIMEOUT;
    let mut begun = None;
    loop {
        well()?;
        let now = topics.offsets().await? - before;
        if now > 0 {
            let (first, since) = *begun.get_or_insert_with(|| (now, Instant::now()));
            if now >= changes {
                return Ok(pace(first, now, since.elapsed()));
            }
        }
        ensure!(
            Instant::now() < deadline,
            "this takes too long: ask for fewer rows"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Messages a second, where `first` were there at the first look and `all` after such a time. Where the first look shows all
/// of them, they took as long as a look at most.
fn pace(first: u64, all: u64, time: Duration) -> f64 {
    if all > first {
        (all - first) as f64 / time.as_secs_f64()
    } else {
        all as f64 / POLL_INTERVAL.as_secs_f64()
    }
}
