//! Notices that syncs of the data directory hang, also while the node writes nothing else.

use std::{
    io::Write as _,
    path::{Path, PathBuf},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

/// The file that is synced, in the data directory.
pub(crate) const PROBE_FILE: &str = "disk.probe";

const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// A busy disk answers sooner.
const HANG_TIME: Duration = Duration::from_secs(20);

/// The sync that is under way.
#[derive(Debug, Default)]
pub(crate) struct DiskProbe {
    began: Mutex<Option<Instant>>,
}

impl DiskProbe {
    /// How long the present sync has taken so far.
    pub(crate) fn wait(&self) -> Duration {
        self.began.lock().map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Whether the node cannot be relied on to run components.
    pub(crate) fn hangs(&self) -> bool {
        self.wait() >= HANG_TIME
    }

    /// Probes until it is dropped.
    pub(crate) async fn run(&self, data_dir: &Path) {
        loop {
            sleep(PROBE_INTERVAL).await;
            let path = data_dir.join(PROBE_FILE);
            let (done, synced) = tokio::sync::oneshot::channel();
            // The runtime's shutdown would wait for one of its own threads.
            let thread = std::thread::Builder::new().spawn(move || done.send(sync(path)));
            if thread.is_ok() {
                // Errors are reported by the writers that meet them.
                self.time(synced).await;
            }
        }
    }

    async fn time(&self, sync: impl Future) {
        *self.began.lock() = Some(Instant::now());
        let mut sync = std::pin::pin!(sync);
        if timeout(HANG_TIME, &mut sync).await.is_err() {
            tracing::warn!(
                "the data directory's disk has not synced within {} s; other nodes take over, if there are any",
                HANG_TIME.as_secs()
            );
            sync.await;
            tracing::info!("the data directory's disk syncs again");
        }
        *self.began.lock() = None;
    }
}

fn sync(path: PathBuf) -> std::io::Result<()> {
    use std::os::unix::fs::OpenOptionsExt as _;

    let mut options = std::fs::OpenOptions::new();
    let mut file = options
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)?;
    file.write_all(b"\n")?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_disk_hangs_only_while_a_sync_is_overdue() {
        let probe = DiskProbe::default();
        let watching = async {
            let mut seen = Vec::new();
            for seconds in [19, 2, 10] {
                sleep(Duration::from_secs(seconds)).await;
                seen.push(probe.hangs());
            }
            seen
        };
        let ((), seen) = tokio::join!(probe.time(sleep(Duration::from_secs(30))), watching);
        assert_eq!(seen, [false, true, false]);
    }
}
