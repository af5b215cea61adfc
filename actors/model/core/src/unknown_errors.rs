//! Decides how long a server's unknown error counts as transient. See `node/docs/design/connections.md`.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// An error is final once it has come this often without progress, and for this long.
const ATTEMPTS: u32 = 24;
const PERIOD: Duration = Duration::from_secs(60);

tokio::task_local! {
    static CURRENT: UnknownErrors;
}

/// The occurrences of one error number since the last progress.
#[derive(Debug)]
struct Series {
    count: u32,
    first: Instant,
    last: Instant,
}

/// The unknown errors of one supervised piece of work. Clones share them.
///
/// Within its [`scope`](Self::scope), [`crate::Failure::is_transient`] is true for an unknown error until its retries are used
/// up, so no caller parks a table or takes a fallback earlier. Outside, as in an API call, such an error is final.
#[derive(Clone, Debug, Default)]
pub struct UnknownErrors(Arc<Mutex<HashMap<String, Series>>>);

impl UnknownErrors {
    /// Runs work in this scope.
    pub fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), work)
    }

    /// [`Self::scope`] for a function.
    pub fn sync_scope<T>(&self, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self.clone(), work)
    }

    /// Passes the caller's scope on to work that will be spawned.
    pub fn inherit<F: Future>(work: F) -> impl Future<Output = F::Output> {
        match CURRENT.try_with(Self::clone) {
            Ok(errors) => futures::future::Either::Left(CURRENT.scope(errors, work)),
            Err(_) => futures::future::Either::Right(work),
        }
    }

    /// Gives all errors of the caller's scope their retries again.
    pub fn note_progress() {
        let _ = CURRENT.try_with(|errors| errors.0.lock().clear());
    }

    /// Whether the caller is in a scope.
    pub(crate) fn is_in_scope() -> bool {
        CURRENT.try_with(|_| ()).is_ok()
    }

    /// Counts an error in the caller's scope, and returns whether it is retried.
    pub(crate) fn admit(number: &str) -> bool {
        CURRENT.try_with(|errors| errors.count(number)).unwrap_or(false)
    }

    fn count(&self, number: &str) -> bool {
        let now = Instant::now();
        let mut all = self.0.lock();
        // The work has gone on without whatever failed.
        all.retain(|_, series| series.count <= ATTEMPTS || now - series.last < PERIOD);

        let series = all.entry(number.to_owned()).or_insert(Series {
            count: 0,
            first: now,
            last: now,
        });
        series.count = series.count.saturating_add(1);
        series.last = now;
        series.count <= ATTEMPTS || now - series.first < PERIOD
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::{Failure, codes};

    fn unknown(number: u16) -> Failure {
        let failure = Failure::new(codes::dst::STATEMENT_FAILED, "");
        failure.with_server_error(number, "").unclassified(true)
    }

    /// The seconds for which an error is transient if it comes at this interval.
    async fn seconds_until_final(number: u16, interval: Duration) -> u64 {
        let begun = Instant::now();
        while unknown(number).is_transient() {
            sleep(interval).await;
        }
        begun.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn callers_see_an_unknown_error_as_final_only_after_its_retries() {
        assert!(!unknown(9999).is_transient(), "nobody would retry it here");

        let work = async {
            let early = unknown(9999);
            assert!(early.is_transient());
            assert_eq!(seconds_until_final(9999, Duration::from_millis(100)).await, 60);
            assert!(early.is_transient(), "a failure keeps its class");
            assert!(unknown(9998).is_transient());

            let spawned = tokio::spawn(UnknownErrors::inherit(async {
                [9999, 9997].map(|number| unknown(number).is_transient())
            }));
            assert_eq!(spawned.await.unwrap(), [false, true]);

            sleep(PERIOD).await;
            assert_eq!(
                seconds_until_final(9999, Duration::from_secs(300)).await,
                24 * 300
            );
            UnknownErrors::note_progress();
            assert!(unknown(9999).is_transient());
        };
        UnknownErrors::default().scope(work).await;
    }
}
