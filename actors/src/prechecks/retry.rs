//! Repeats prechecks that lost a connection.

use std::time::Duration;

use oms_core::{Backoff, PrecheckItem, PrecheckStatus, codes};

const MAX_RETRIES: u32 = 3;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(1));

/// Texts of the system, the drivers and the servers for a lost connection. Its error code is also that of a server that is down.
const LOST_CONNECTION_PHRASES: [&str; 12] = [
    "connection reset",
    "connection closed",
    "connection broke",
    "connection was killed",
    "lost connection",
    "terminating connection",
    "broken pipe",
    "it broke",
    "is closed",
    "was closed",
    "early eof",
    "unexpected end of file",
];
/// Causes that are reported at once, whatever text surrounds them.
const SERVER_DOWN_PHRASES: [&str; 2] = ["connection refused", "timed out"];

/// Counts the retries of one check.
#[derive(Default)]
pub(crate) struct PrecheckRetries(u32);

impl PrecheckRetries {
    /// Whether the check that gave these items is to run again. If so, returns after the back-off.
    pub(crate) async fn should_repeat(&mut self, items: &[PrecheckItem]) -> bool {
        let lost = items.iter().find(|item| lost_connection(item));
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
    // An item that was not checked has the error's text without its code.
    let is_unreachable = [codes::src::UNREACHABLE, codes::dst::UNREACHABLE]
        .into_iter()
        .any(|code| item.code == Some(code) || message.contains(code.title()));
    item.status != PrecheckStatus::Passed
        && is_unreachable
        && LOST_CONNECTION_PHRASES
            .into_iter()
            .any(|text| message.contains(text))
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
            while retries.should_repeat(&items).await {}
            assert_eq!(retries.0, expected, "{detail}");
        }
    }
}
