//! Repeats prechecks that lost a connection.

use std::time::Duration;

use oms_core::{Backoff, PrecheckItem, PrecheckStatus, codes};

const MAX_RETRIES: u32 = 3;
/// A login that fails only after this long has timed out.
const SLOW_LOGIN: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(1));

/// The operating system's texts for a server that is down, which is reported at once. Its code is also that of a lost connection.
const SERVER_DOWN_PHRASES: [&str; 2] = ["connection refused", "timed out"];

/// Counts the retries of one check.
#[derive(Default)]
pub(crate) struct PrecheckRetries(u32);

impl PrecheckRetries {
    /// Whether the check that gave these items is to run again. If so, returns after the back-off.
    pub(crate) async fn should_repeat(&mut self, items: &[PrecheckItem], took: Duration) -> bool {
        let has_timed_out = |item: &PrecheckItem| took > SLOW_LOGIN && item.key.ends_with("_CONNECT");
        let lost = items
            .iter()
            .find(|item| lost_connection(item) && !has_timed_out(item));
        let Some(item) = lost.filter(|_| self.0 < MAX_RETRIES) else {
            return false;
        };
        tracing::warn!(key = item.key, "{}; repeating the precheck", item.message);
        tokio::time::sleep(BACKOFF.pause(self.0)).await;
        self.0 += 1;
        true
    }
}

fn lost_connection(item: &PrecheckItem) -> bool {
    let message = item.message.to_ascii_lowercase();

    let is_unreachable = [codes::src::UNREACHABLE, codes::dst::UNREACHABLE]
        .into_iter()
        .any(|code| item.code == Some(code));
    item.status != PrecheckStatus::Passed
        && is_unreachable
        && !SERVER_DOWN_PHRASES.into_iter().any(|text| message.contains(text))
}

#[cfg(test)]
mod tests {
    use oms_core::{Failure, PrecheckSide};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_lost_connection_is_retried_and_not_forever() {
        use codes::{dst, src};
        for (code, detail, expected) in [
            (dst::UNREACHABLE, "Connection reset by peer (os error 104)", 3),
            (src::UNREACHABLE, "the connection was closed", 3),
            (src::UNREACHABLE, "the connection broke", 3),
            (src::UNREACHABLE, "the connection broke: Connection refused", 0),
            (dst::UNREACHABLE, "db:3306: connection refused", 0),
            (dst::UNREACHABLE, "db:3306: timed out", 0),
            (dst::ACCESS_DENIED, "the account is closed", 0),
        ] {
            let failure = Failure::new(code, detail);
            let items = [PrecheckItem::failed(
                "RDB_CONNECT",
                PrecheckSide::Both,
                &failure,
                "",
            )];
            let mut retries = PrecheckRetries::default();
            while retries.should_repeat(&items, Duration::ZERO).await {}
            assert_eq!(retries.0, expected, "{detail}");
        }
    }
}
