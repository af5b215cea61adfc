//! Repeats prechecks that have met a passing error.

use std::time::Duration;

use oms_core::{
    Backoff, PrecheckItem, PrecheckStatus,
    codes::{dst, src},
};

/// The retries for one error: of a server that is busy, for about half a minute; of a lost connection; of a login that has
/// timed out; of an error that may be permanent.
const BUSY_RETRIES: u32 = 30;
const LOST_RETRIES: u32 = 10;
const SLOW_LOGIN_RETRIES: u32 = 2;
const UNKNOWN_RETRIES: u32 = 10;
/// The retries for all errors together.
const MAX_RETRIES: u32 = 40;
/// A login that fails only after this long has timed out.
const SLOW_LOGIN: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(1));

/// The operating system's texts for a server that is down, which is reported at once. Its code is also that of a lost connection.
const SERVER_DOWN_PHRASES: [&str; 2] = ["connection refused", "timed out"];
/// How the connectors quote a server's error, which may be an unknown one that passes.
const SERVER_ERROR_PHRASES: [&str; 2] = ["error ", "sqlstate "];

/// Counts the retries of one check.
#[derive(Default)]
pub(crate) struct PrecheckRetries {
    total: u32,
    /// The last error, and its retries so far.
    last: (String, u32),
}

impl PrecheckRetries {
    /// Whether the check that gave these items is to run again. If so, returns after the back-off.
    pub(crate) async fn should_repeat(&mut self, items: &[PrecheckItem], took: Duration) -> bool {
        let Some(item) = items.iter().find(|item| allowed_retries(item, took) > 0) else {
            return false;
        };
        if self.last.0 != item.message {
            self.last = (item.message.clone(), 0);
        }
        if self.last.1 >= allowed_retries(item, took) || self.total >= MAX_RETRIES {
            return false;
        }

        tracing::warn!(key = %item.key, "{}; repeating the precheck", item.message);
        tokio::time::sleep(BACKOFF.pause(self.last.1)).await;
        self.last.1 += 1;
        self.total += 1;
        true
    }
}

/// Runs a single check until it meets no passing error, or has no retries left.
pub(crate) async fn repeat_item<F: Future<Output = PrecheckItem>>(check: impl Fn() -> F) -> PrecheckItem {
    let mut retries = PrecheckRetries::default();
    loop {
        let item = check().await;
        if !retries
            .should_repeat(std::slice::from_ref(&item), Duration::ZERO)
            .await
        {
            return item;
        }
    }
}

fn allowed_retries(item: &PrecheckItem, took: Duration) -> u32 {
    let Some(code) = item.code.filter(|_| item.status != PrecheckStatus::Passed) else {
        return 0;
    };
    let message = item.message.to_ascii_lowercase();
    let is_down = SERVER_DOWN_PHRASES.iter().any(|text| message.contains(text));
    let is_from_server = SERVER_ERROR_PHRASES.iter().any(|text| message.contains(text));

    if [src::TRANSIENT, dst::TRANSIENT].contains(&code) {
        BUSY_RETRIES
    } else if [src::UNREACHABLE, dst::UNREACHABLE].contains(&code) && !is_down {
        match took > SLOW_LOGIN && item.key.is_connect() {
            true => SLOW_LOGIN_RETRIES,
            false => LOST_RETRIES,
        }
    } else if [src::STATEMENT_FAILED, dst::STATEMENT_FAILED].contains(&code) && is_from_server {
        UNKNOWN_RETRIES
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{Failure, PrecheckKey, PrecheckSide};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_error_that_may_pass_is_retried_and_not_forever() {
        for (code, detail, expected) in [
            (dst::UNREACHABLE, "Connection reset by peer (os error 104)", 10),
            (src::UNREACHABLE, "the connection was closed", 10),
            (src::UNREACHABLE, "the connection broke", 10),
            (src::UNREACHABLE, "the connection broke: Connection refused", 0),
            (dst::UNREACHABLE, "db:3306: connection refused", 0),
            (dst::UNREACHABLE, "db:3306: timed out", 0),
            (dst::TRANSIENT, "error 4225 (HY000)", 30),
            (dst::STATEMENT_FAILED, "error 9999 (HY000)", 10),
            (dst::STATEMENT_FAILED, "the destination is read-only", 0),
            (dst::ACCESS_DENIED, "the account is closed", 0),
        ] {
            let failure = Failure::new(code, detail);
            let items = [PrecheckItem::failed(
                PrecheckKey::RdbConnect,
                PrecheckSide::Both,
                &failure,
                "",
            )];
            let mut retries = PrecheckRetries::default();
            while retries.should_repeat(&items, Duration::ZERO).await {}
            assert_eq!(retries.total, expected, "{detail}");
        }
    }
}
