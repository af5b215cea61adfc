//! Listens for the signals that end a command.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::error::CliError;

/// Listeners for SIGINT and SIGTERM.
pub(crate) struct ShutdownSignals {
    interrupt: Signal,
    terminate: Signal,
}

fn listen(kind: SignalKind) -> Result<Signal, CliError> {
    signal(kind).map_err(CliError::io("signals"))
}

impl ShutdownSignals {
    pub(crate) fn listen() -> Result<Self, CliError> {
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// A listener for SIGHUP, which a closed terminal sends. While it exists, that signal does not kill the process.
pub(crate) struct Hangup(Option<Signal>);

impl Hangup {
    /// Under `nohup` the signal stays ignored.
    pub(crate) fn listen() -> Result<Self, CliError> {
        match is_hangup_ignored() {
            true => Ok(Self(None)),
            false => listen(SignalKind::hangup()).map(|listener| Self(Some(listener))),
        }
    }

    pub(crate) async fn next(&mut self) {
        match &mut self.0 {
            Some(listener) => {
                listener.recv().await;
            }
            None => std::future::pending().await,
        }
    }
}

/// SIGHUP is the lowest bit of the mask of ignored signals.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));

    mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 == 1)
}
