//! Names what a component without progress waits for, by asking its databases.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_connector::{DataSource, WaitCause, WaitingRequest};
use oms_core::{ComponentKind, Failure};
use oms_proto::v1::{LocalizedText, StepWait};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::{BEHIND_MS, Behavior, Context, Progress, RunCompletion, transaction_names::named};

/// Less than the 30 s after which a lock wait fails, and is begun again.
const REPORT_AFTER: Duration = Duration::from_secs(20);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
const REFRESH_INTERVAL: Duration = Duration::from_secs(8);
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// A statement that has run for less is not what the component waits for, unless it waits for a lock.
const LONG_STATEMENT_SECONDS: u64 = 5;

const END_NAMES: [(&str, &str); 2] = [("source", "源端"), ("destination", "目标端")];

/// Runs a component, and publishes [`Progress::wait`].
pub(crate) struct WaitReporter {
    inner: Arc<dyn Behavior>,
    /// The source and the destination.
    ends: [DataSource; 2],
    /// Outlives a run, because a lock wait that times out begins another.
    last_progress: Mutex<Option<LastProgress>>,
}

#[derive(Clone, Copy)]
struct LastProgress {
    /// Rows, bytes, objects and commits.
    counters: [u64; 4],
    work: Option<u64>,
    at: Instant,
}

impl WaitReporter {
    pub(crate) fn new(inner: Arc<dyn Behavior>, ends: [DataSource; 2]) -> Self {
        Self {
            inner,
            ends,
            last_progress: Mutex::default(),
        }
    }

    async fn report_waits(&self, context: &Context) -> ! {
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let progress = context.progress.read().0;
            let stalled_for = self.stalled_for(context.id.kind(), &progress);

            let wait = match stalled_for >= REPORT_AFTER {
                true => self.describe(context, &progress, stalled_for).await,
                false => None,
            };
            let is_blocked = wait.as_ref().is_some_and(|wait| wait.is_blocked);
            context.progress.update(|p| p.wait = wait.map(Box::new));

            if stalled_for >= REPORT_AFTER {
                // A retry has advanced the work, and it was not a lock that held it up.
                if !is_blocked {
                    self.note_work(&progress);
                }
                self.pause_while_stalled(context, &progress).await;
            }
        }
    }

    /// For how long the component has had work without progress. While it is blocked, retries do not count as progress.
    fn stalled_for(&self, kind: ComponentKind, progress: &Progress) -> Duration {
        let is_blocked = progress.wait.as_ref().is_some_and(|wait| wait.is_blocked);
        let mut last = self.last_progress.lock();
        let unchanged = last.filter(|last| {
            let is_same_work = last.work == progress.work && has_work(kind, progress);
            last.counters == counters(progress) && (is_blocked || is_same_work)
        });

        let last = last.insert(unchanged.unwrap_or_else(|| LastProgress::of(progress)));
        last.at.elapsed()
    }

    fn note_work(&self, progress: &Progress) {
        let mut last = self.last_progress.lock();
        if last.is_some_and(|last| last.work != progress.work) {
            *last = Some(LastProgress::of(progress));
        }
    }

    /// Spares the databases, but lets a wait that has ended vanish soon.
    async fn pause_while_stalled(&self, context: &Context, before: &Progress) {
        let end = Instant::now() + REFRESH_INTERVAL;
        while Instant::now() < end && counters(&context.progress.read().0) == counters(before) {
            sleep(SAMPLE_INTERVAL / 2).await;
        }
    }

    async fn describe(
        &self,
        context: &Context,
        progress: &Progress,
        stalled_for: Duration,
    ) -> Option<StepWait> {
        let [source, destination] = &self.ends;
        let ask = async |end: &DataSource| timeout(QUERY_TIMEOUT, end.waiting_request()).await.ok()?.ok()?;
        // Capture must not depend on the destination.
        let asks_destination = context.id.kind() != ComponentKind::Store;
        let (at_source, at_destination) = tokio::join!(ask(source), async {
            match asks_destination {
                true => ask(destination).await,
                false => None,
            }
        });

        let requests = END_NAMES.into_iter().zip([at_source, at_destination]);
        let longest = requests
            .filter_map(|(end, request)| Some((end, request?)))
            .filter(|(_, request)| is_lock_wait(request) || request.seconds >= LONG_STATEMENT_SECONDS)
            .max_by_key(|(_, request)| (is_lock_wait(request), request.seconds));
        let description = match &longest {
            Some((end, request)) => describe_request(*end, request),
            None if progress.work.is_some() && progress.retrying.is_none() => {
                describe_unseen(&progress.detail)
            }
            None => return None,
        };

        let stalled_ms = i64::try_from(stalled_for.as_millis()).unwrap_or_default();
        Some(StepWait {
            since_ms: context.clock.now_ms() - stalled_ms,
            description: Some(description),
            is_blocked: longest.is_some_and(|(_, request)| is_lock_wait(&request)),
        })
    }
}

impl LastProgress {
    fn of(progress: &Progress) -> Self {
        Self {
            counters: counters(progress),
            work: progress.work,
            at: Instant::now(),
        }
    }
}

fn counters(progress: &Progress) -> [u64; 4] {
    [progress.rows, progress.bytes, progress.objects, progress.commits]
}

/// Long DDL, loads and the creation of a slot are hidden from the watchdog, but are work too.
fn has_work(kind: ComponentKind, progress: &Progress) -> bool {
    let is_never_idle = [
        ComponentKind::SchemaMigration,
        ComponentKind::FullImport,
        ComponentKind::Store,
    ]
    .contains(&kind);
    let is_behind = kind == ComponentKind::IncrSync && progress.lag_ms > Some(BEHIND_MS / 3);
    !progress.held_back && (progress.work.is_some() || is_never_idle || is_behind)
}

fn is_lock_wait(request: &WaitingRequest) -> bool {
    matches!(request.cause, WaitCause::Lock(_))
}

fn describe_request((end, end_zh): (&str, &str), request: &WaitingRequest) -> LocalizedText {
    let WaitingRequest {
        session,
        seconds,
        cause,
    } = request;
    let (en, zh) = match cause {
        WaitCause::Lock(holders) if holders.is_empty() => (
            format!("for a lock at the {end}; the account cannot see who holds it"),
            format!("{end_zh}的锁；当前账号看不到锁的持有者"),
        ),
        WaitCause::Lock(holders) => {
            let one_of = if holders.len() > 1 { "one of " } else { "" };
            let holders = named(holders);
            (
                format!("for a lock at the {end}, held by {one_of}{holders}"),
                format!("{end_zh}的锁，持有者：{holders}"),
            )
        }
        WaitCause::Unknown(older) if older.is_empty() => (
            format!("for a statement that has run at the {end} for {seconds} s in session {session}"),
            format!("{end_zh}会话 {session} 中已运行 {seconds} 秒的语句"),
        ),
        WaitCause::Unknown(older) => {
            let older = named(older);
            (
                format!(
                    "for a statement that has run at the {end} for {seconds} s in session {session}; it may wait for {older}"
                ),
                format!("{end_zh}会话 {session} 中已运行 {seconds} 秒的语句；它可能在等待 {older}"),
            )
        }
    };
    LocalizedText { en, zh }
}

fn describe_unseen(detail: &str) -> LocalizedText {
    let detail = match detail {
        "" => String::new(),
        _ => format!(" ({detail})"),
    };
    LocalizedText {
        en: format!("for an answer{detail}; no database shows a long statement of omsnode"),
        zh: format!("应答{detail}；数据库中没有 omsnode 的长语句"),
    }
}

#[async_trait]
impl Behavior for WaitReporter {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        tokio::select! {
            ended = self.inner.run(context) => ended,
            never = Box::pin(self.report_waits(context)) => match never {},
        }
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.inner.remove(context).await
    }

    fn keeps(&self, context: &Context) -> String {
        self.inner.keeps(context)
    }
}
