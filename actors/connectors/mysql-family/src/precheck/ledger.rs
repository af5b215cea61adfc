//! Collects the results of precheck items.

use oms_core::{ErrorCode, Failure, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus};

/// At most this many names are listed in one message.
const MAX_LISTED_NAMES: usize = 20;

/// Accumulates the results of precheck items.
#[derive(Debug, Default)]
pub(super) struct PrecheckCollector {
    items: Vec<PrecheckItem>,
}

impl PrecheckCollector {
    pub(super) fn passed(&mut self, key: PrecheckKey, side: PrecheckSide, message: impl Into<String>) {
        self.push(PrecheckItem::passed(key, side, message));
    }

    pub(super) fn warning(
        &mut self,
        key: PrecheckKey,
        side: PrecheckSide,
        message: impl Into<String>,
        action: &str,
    ) {
        self.push(PrecheckItem::warning(key, side, message, action));
    }

    pub(super) fn failed(
        &mut self,
        key: PrecheckKey,
        side: PrecheckSide,
        code: ErrorCode,
        message: impl Into<String>,
        action: &str,
    ) {
        self.push(PrecheckItem {
            status: PrecheckStatus::Failed,
            code: Some(code),
            ..PrecheckItem::warning(key, side, message, action)
        });
    }

    pub(super) fn failed_skippable(
        &mut self,
        key: PrecheckKey,
        side: PrecheckSide,
        code: Option<ErrorCode>,
        message: impl Into<String>,
        action: &str,
    ) {
        self.push(PrecheckItem {
            status: PrecheckStatus::Failed,
            code,
            ..PrecheckItem::warning(key, side, message, action).skippable()
        });
    }

    pub(super) fn not_checked(&mut self, key: PrecheckKey, side: PrecheckSide, message: impl Into<String>) {
        self.push(PrecheckItem {
            status: PrecheckStatus::NotChecked,
            ..PrecheckItem::passed(key, side, message)
        });
    }

    /// The item fails as the failure says.
    pub(super) fn failure(&mut self, key: PrecheckKey, side: PrecheckSide, failure: &Failure) {
        let code = failure.code();
        self.failed(
            key,
            side,
            code,
            format!("{}: {}", code.title(), failure.detail()),
            code.action(),
        );
    }

    /// Passes when nothing is listed.
    pub(super) fn none_of(
        &mut self,
        key: PrecheckKey,
        side: PrecheckSide,
        code: ErrorCode,
        found: &[String],
        what: &str,
        action: &str,
    ) {
        if found.is_empty() {
            self.passed(key, side, format!("no {what}"));
        } else {
            self.failed(key, side, code, format!("{what}: {}", listed(found)), action);
        }
    }

    pub(super) fn push(&mut self, item: PrecheckItem) {
        self.items.push(item);
    }

    /// Notes whether the last item failed only because the server is read-only.
    pub(super) fn set_read_only(&mut self, read_only: bool) {
        if let Some(item) = self.items.last_mut() {
            item.read_only = read_only;
        }
    }

    pub(super) fn into_items(self) -> Vec<PrecheckItem> {
        self.items
    }

    // The methods above all call this one.
}

/// The first names, and how many more there are.
pub(super) fn listed(names: &[String]) -> String {
    let shown: Vec<&str> = names.iter().take(MAX_LISTED_NAMES).map(String::as_str).collect();
    let rest = names.len().saturating_sub(MAX_LISTED_NAMES);
    if rest == 0 {
        shown.join(", ")
    } else {
        format!("{} and {rest} more", shown.join(", "))
    }
}
