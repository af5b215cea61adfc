//! Pauses an import when the destination's load signals show overload (`node/docs/design/back-pressure.md`).

use std::time::Duration;

use oms_core::{Failure, Memstore, PressureGauge, ReplicaLag};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::ImportTuning;

/// Time between two readings.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of one reading.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// OMS, too, suspends writes while less than a fifth is free.
const FULL_PERCENT: u64 = 80;

/// Whether back pressure holds the import.
#[derive(Debug, Default, PartialEq, Eq)]
enum PressureState {
    /// Nothing was read yet.
    #[default]
    Unread,
    Released,
    /// The reason, as shown to the user.
    Applied(String),
}

/// Controls whether new chunks may start. None starts before [`BackPressure::operate`] has first checked the signals.
#[derive(Debug, Default)]
pub struct BackPressure {
    state: watch::Sender<PressureState>,
}

impl BackPressure {
    /// Waits until a chunk may begin. The caller must have no transaction at the destination.
    pub async fn released(&self) {
        // Never an error: this holds the sender.
        let _ = self
            .state
            .subscribe()
            .wait_for(|state| *state == PressureState::Released)
            .await;
    }

    /// The reason why the import is paused, if it is.
    pub fn reason(&self) -> Option<String> {
        match &*self.state.borrow() {
            PressureState::Applied(reason) => Some(reason.clone()),
            PressureState::Unread | PressureState::Released => None,
        }
    }

    /// Follows the gauge until dropped.
    pub async fn operate(
        &self,
        gauge: Option<Box<dyn PressureGauge>>,
        tuning: watch::Receiver<ImportTuning>,
    ) -> ! {
        let Some(mut gauge) = gauge else {
            self.state.send_replace(PressureState::Released);
            std::future::pending().await
        };
        let mut readable = true;
        loop {
            let mut reason = None;
            if readable {
                match timeout(READ_TIMEOUT, gauge.memstores()).await {
                    Ok(Ok(memstores)) => reason = memstores.iter().find_map(full_memstore_reason),
                    Ok(Err(failure)) if !failure.is_transient() => {
                        tracing::warn!("import goes on without watching the memstore: {failure}");
                        readable = false;
                    }
                    // If the destination is gone, the workers report it.
                    Ok(Err(_)) | Err(_) => {}
                }
            }
            let most = tuning.borrow().replica_lag;
            if let (None, Some(most)) = (&reason, most) {
                let why = match timeout(READ_TIMEOUT, gauge.replicas()).await {
                    Ok(replicas) => replica_lag_reason(replicas, most),
                    Err(_) => Some("the destination or a replica of it does not answer".to_owned()),
                };
                reason =
                    why.map(|why| format!("{why}; set full.max_replica_lag_seconds=0 to go on regardless"));
            }
            self.state
                .send_replace(reason.map_or(PressureState::Released, PressureState::Applied));
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn full_memstore_reason(memstore: &Memstore) -> Option<String> {
    let percent = memstore.used.saturating_mul(100).checked_div(memstore.limit)?;
    // A memstore that is not being flushed does not shrink by waiting.
    (percent >= FULL_PERCENT && memstore.used > memstore.flush_at)
        .then(|| format!("the destination's memstore is {percent} % full"))
}

/// Describes a replica whose lag is too large or unknown.
fn replica_lag_reason(replicas: Result<Vec<ReplicaLag>, Failure>, most: Duration) -> Option<String> {
    match replicas {
        Err(failure) => Some(format!("the lag of replicas cannot be read: {failure}")),
        Ok(replicas) if replicas.is_empty() => Some("the destination lists no replica".to_owned()),
        Ok(replicas) => replicas.iter().find_map(|ReplicaLag { address, lag }| match lag {
            None => Some(format!("replica {address} does not apply changes")),
            Some(lag) => (*lag > most).then(|| format!("replica {address} lags {} s", lag.as_secs())),
        }),
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use oms_core::codes;

    use super::*;

    /// Gives these readings of a memstore and then an empty one; of replicas it never answers.
    struct Script(Vec<Result<u64, Failure>>);

    #[async_trait]
    impl PressureGauge for Script {
        async fn memstores(&mut self) -> Result<Vec<Memstore>, Failure> {
            let used = if self.0.is_empty() { 0 } else { self.0.remove(0)? };
            Ok(vec![memstore(0, 20), memstore(used, 20)])
        }

        async fn replicas(&mut self) -> Result<Vec<ReplicaLag>, Failure> {
            std::future::pending().await
        }
    }

    fn memstore(used: u64, flush_at: u64) -> Memstore {
        Memstore {
            used,
            flush_at,
            limit: 100,
        }
    }

    /// Whether a chunk may begin, after each reading.
    async fn released(readings: Vec<Result<u64, Failure>>, replica_lag: Option<Duration>) -> Vec<bool> {
        let (back_pressure, count) = (BackPressure::default(), readings.len());
        let tuning = watch::Sender::new(ImportTuning {
            replica_lag,
            ..ImportTuning::default()
        });
        let looks = async {
            let mut seen = Vec::new();
            sleep(POLL_INTERVAL / 2).await;
            for _ in 0..count {
                seen.push(timeout(Duration::ZERO, back_pressure.released()).await.is_ok());
                sleep(POLL_INTERVAL).await;
            }
            seen
        };
        tokio::select! {
            never = back_pressure.operate(Some(Box::new(Script(readings))), tuning.subscribe()) => match never {},
            seen = looks => seen,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_fullest_memstore_holds_back_until_it_is_flushed() {
        assert_eq!(
            released(vec![Ok(95), Ok(79), Ok(80), Ok(3)], None).await,
            [false, true, false, true]
        );
        assert_eq!(
            full_memstore_reason(&memstore(85, 90)),
            None,
            "it would never be flushed"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_memstore_that_cannot_be_read_stops_nothing() {
        let after_error = |code| released(vec![Err(Failure::new(code, "")), Ok(95)], None);
        assert_eq!(after_error(codes::dst::TRANSIENT).await, [true, false]);
        assert_eq!(after_error(codes::dst::STATEMENT_FAILED).await, [true, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn replicas_that_never_answer_hold_back() {
        let empty = (0..30).map(|_| Ok(0)).collect();
        assert_eq!(released(empty, Some(POLL_INTERVAL)).await, [false; 30]);
    }

    #[test]
    fn every_replica_must_be_known_to_be_within_the_bound() {
        let most = Duration::from_secs(5);
        let of = |lags: &[Option<u64>]| {
            let replica = |lag: &Option<u64>| ReplicaLag {
                address: "r:1".to_owned(),
                lag: lag.map(Duration::from_secs),
            };
            replica_lag_reason(Ok(lags.iter().map(replica).collect()), most)
        };
        assert_eq!(of(&[Some(0), Some(5)]), None);
        assert_eq!(of(&[Some(0), Some(6)]).as_deref(), Some("replica r:1 lags 6 s"));
        assert!(of(&[Some(0), None]).is_some() && of(&[]).is_some());
        assert!(replica_lag_reason(Err(Failure::new(codes::dst::TRANSIENT, "")), most).is_some());
    }
}
