//! Reports the size of the change log and the source's log retention as the Store's progress.

use std::{convert::Infallible, time::Duration};

use oms_changelog::ChangeLog;
use oms_core::{Failure, LogRetention, Source};
use tokio::time::{Instant, sleep, timeout};

use crate::Context;

/// Between two looks at the change log.
const LOOK: Duration = Duration::from_secs(5);
/// Between two questions to the source, and how long each may take.
const ASK: Duration = Duration::from_secs(30);
const ANSWER: Duration = Duration::from_secs(5);

/// What the source cannot tell stops nothing.
async fn asked<T: Default>(context: &Context, question: impl Future<Output = Result<T, Failure>>) -> T {
    let answer = timeout(ANSWER, question)
        .await
        .unwrap_or_else(|_| Ok(T::default()));
    answer.unwrap_or_else(|failure| {
        tracing::debug!(component = %context.id, "what the source keeps is not known: {failure}");
        T::default()
    })
}

/// Shows the size of the change log, for how long the source could go unread, and how much log it keeps.
pub(super) async fn publish(context: &Context, source: &dyn Source, log: &dyn ChangeLog) -> Infallible {
    let (mut due, mut limits, mut told) = (Instant::now(), LogRetention::default(), None);
    loop {
        if Instant::now() >= due {
            due = Instant::now() + ASK;
            if let Ok(resume) = log.resume_position() {
                told = asked(context, source.kept_for(&resume)).await;
            }
            let retained = asked(context, source.retained_bytes()).await;
            limits = asked(context, source.log_retention()).await;
            context
                .progress
                .update(|p| (p.retained_bytes, p.retained_limit_bytes) = (retained, limits.bytes));
        }
        let stats = log.stats();
        let behind_ms = stats
            .last_source_time_us
            .map_or(0, |us| context.clock.now_ms().saturating_sub(us / 1_000));
        let behind = Duration::from_millis(u64::try_from(behind_ms).unwrap_or_default());
        let kept = told.or(limits.age.map(|age| age.saturating_sub(behind)));
        let kept_ms = kept.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        context
            .progress
            .update(|p| (p.kept_ms, p.change_log_bytes) = (kept_ms, Some(stats.bytes)));
        sleep(LOOK).await;
    }
}
