//! Measures the latency and throughput of the network link to a data source.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use oms_core::Failure;

/// Bytes sent to measure the rate; within the smallest usual `max_allowed_packet`.
const PROBE_BYTES: usize = 1_000_000;
/// The maximum attempts per measurement, as far as they begin within `PROBE_TIME_LIMIT`. The best one counts.
const MAX_ATTEMPTS: usize = 5;
const PROBE_TIME_LIMIT: Duration = Duration::from_millis(500);

/// A connection for measuring the network. Its statements must put negligible load on the server.
#[async_trait]
pub trait LinkProbe: Send {
    /// Makes one round trip that sends about `up` bytes to the server and receives about `down` bytes.
    async fn exchange(&mut self, up: usize, down: usize) -> Result<(), Failure>;
}

/// The speed of one direction of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkSpeed {
    /// Without a payload.
    pub round_trip: Duration,
    /// The throughput that is available beside the link's other traffic.
    pub bytes_per_second: u64,
}

impl LinkSpeed {
    /// Measures the way to the server if `upload`, else that from it.
    ///
    /// # Errors
    /// Those of the probe.
    pub async fn measure(probe: &mut dyn LinkProbe, upload: bool) -> Result<Self, Failure> {
        let round_trip = fastest(probe, (0, 0)).await?;
        let loaded = fastest(
            probe,
            if upload {
                (PROBE_BYTES, 0)
            } else {
                (0, PROBE_BYTES)
            },
        )
        .await?;
        let micros = loaded.saturating_sub(round_trip).as_micros().max(1);
        Ok(Self {
            round_trip,
            bytes_per_second: u64::try_from(PROBE_BYTES as u128 * 1_000_000 / micros).unwrap_or(u64::MAX),
        })
    }
}

async fn fastest(probe: &mut dyn LinkProbe, (up, down): (usize, usize)) -> Result<Duration, Failure> {
    let (first, mut best) = (Instant::now(), Duration::MAX);
    for _ in 0..MAX_ATTEMPTS {
        let begun = Instant::now();
        probe.exchange(up, down).await?;
        best = best.min(begun.elapsed());
        if first.elapsed() > PROBE_TIME_LIMIT {
            break;
        }
    }
    Ok(best)
}
