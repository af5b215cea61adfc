//! The `--timeout` option of commands that wait.

use std::time::Duration;

use clap::Args;

use crate::{error::CliError, output::duration_ms, watch::duration};

/// The time limit of a command that waits.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct Timeout {
    /// Stop waiting after this time, with exit code 4; the project goes on
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
}

impl Timeout {
    /// Awaits `waiting` within the time limit; the project continues after a timeout.
    pub(crate) async fn limit<T>(
        self,
        project: &str,
        waiting: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        let waiting = Box::pin(waiting);
        let Some(limit) = self.timeout else {
            return waiting.await;
        };
        tokio::time::timeout(limit, waiting).await.unwrap_or_else(|_| {
            let limit = duration_ms(u64::try_from(limit.as_millis()).unwrap_or(u64::MAX));
            Err(CliError::TimedOut(format!(
                "waited {limit} for project {project}, which is not there yet"
            )))
        })
    }
}
