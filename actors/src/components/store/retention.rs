//! Reports the size of the change log and the source's log retention as the Store's progress.

use std::time::Duration;

use oms_changelog::ChangeLog;
use oms_core::{Failure, LogRetention, Source};
use tokio::time::{Instant, sleep, timeout};

use crate::Context;

/// The interval between two measurements of the change log.
const LOG_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between two queries of the source, and the timeout of each.
const SOURCE_POLL_INTERVAL: Duration = Duration::from_secs(30);
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a query of the source. An error or a timeout yields the default.
async fn query_or_default<T: Default>(
    context: &Context,
    question: impl Future<Output = Result<T, Failure>>,
) -> T {
    let answer = timeout(QUERY_TIMEOUT, question)
        .await
        .unwrap_or_else(|_| Ok(T::default()));
    answer.unwrap_or_else(|failure| {
        tracing::debug!(component = %context.id, "what the source keeps is not known: {failure}");
        T::default()
    })
}

/// Shows the size of the change log, for how long the source could go unread, and how much log it keeps.
pub(crate) async fn publish(context: &Context, source: &dyn Source, log: &dyn ChangeLog) -> ! {
    let (mut due, mut limits, mut reported) = (Instant::now(), LogRetention::default(), None);
    loop {
        if Instant::now() >= due {
            due = Instant::now() + SOURCE_POLL_INTERVAL;
            if let Ok(resume) = log.resume_position() {
                reported = query_or_default(context, source.kept_for(&resume)).await;
            }
            let retained = query_or_default(context, source.retained_bytes()).await;
            limits = query_or_default(context, source.log_retention()).await;
            context
                .progress
                .update(|p| (p.retained_bytes, p.retained_limit_bytes) = (retained, limits.bytes));
        }
        let stats = log.stats();
        let lag_ms = stats
            .last_source_time_us
            .map_or(0, |us| context.clock.now_ms().saturating_sub(us / 1_000));
        let lag = Duration::from_millis(u64::try_from(lag_ms).unwrap_or_default());
        let kept = reported.or(limits.age.map(|age| age.saturating_sub(lag)));
        let kept_ms = kept.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        context
            .progress
            .update(|p| (p.kept_ms, p.change_log_bytes) = (kept_ms, Some(stats.bytes)));
        sleep(LOG_POLL_INTERVAL).await;
    }
}
