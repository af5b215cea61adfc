//! The result of one precheck item.

use oms_types::ErrorCode;

use crate::{Failure, PrecheckKey};

/// The side of the project that a precheck item concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PrecheckSide {
    /// The source.
    Source,
    /// The destination.
    Destination,
    /// Both, compared with each other.
    Both,
}

impl PrecheckSide {
    /// The side's name for people and messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Source => "Source",
            Self::Destination => "Destination",
            Self::Both => "Both",
        }
    }
}

/// The outcome of a precheck item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PrecheckStatus {
    /// As it should be.
    Passed,
    /// Worth knowing; does not hold anything up.
    Warning,
    /// Must be fixed, or skipped where the item allows it.
    Failed,
    /// Not checked, because it does not apply or something it needs failed.
    NotChecked,
}

/// One item of a precheck.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrecheckItem {
    /// With the side it names the item.
    pub key: PrecheckKey,
    /// Which end it is about.
    pub side: PrecheckSide,
    /// The result of the check.
    pub status: PrecheckStatus,
    /// Whether a project may start although it failed, if its user says so by name.
    pub skippable: bool,
    /// The code that a component would stop with, where one would.
    pub code: Option<ErrorCode>,
    /// The finding. Names objects; no row values, no secrets.
    pub message: String,
    /// The remedy; empty when passed.
    pub action: String,
    /// The item failed only because the server is read-only, which a switchover may have caused.
    pub read_only: bool,
}

impl PrecheckItem {
    /// An item that has passed.
    pub fn passed(key: PrecheckKey, side: PrecheckSide, message: impl Into<String>) -> Self {
        Self {
            key,
            side,
            status: PrecheckStatus::Passed,
            skippable: false,
            read_only: false,
            code: None,
            message: message.into(),
            action: String::new(),
        }
    }

    /// An item that holds nothing up.
    pub fn warning(key: PrecheckKey, side: PrecheckSide, message: impl Into<String>, action: &str) -> Self {
        Self {
            status: PrecheckStatus::Warning,
            action: action.to_owned(),
            ..Self::passed(key, side, message)
        }
    }

    /// An item that an error has kept from being checked.
    pub fn unchecked(key: PrecheckKey, side: PrecheckSide, failure: &Failure, action: &str) -> Self {
        Self {
            status: PrecheckStatus::NotChecked,
            ..Self::failed(key, side, failure, action)
        }
    }

    /// An item that has failed and cannot be skipped.
    pub fn failed(key: PrecheckKey, side: PrecheckSide, failure: &Failure, action: &str) -> Self {
        Self {
            key,
            side,
            status: PrecheckStatus::Failed,
            skippable: false,
            read_only: false,
            code: Some(failure.code()),
            message: failure.text(),
            action: action.to_owned(),
        }
    }

    /// The item `DB_DURABILITY`, given name, value and safe value of each setting by which a crash loses commits.
    pub fn durability(side: PrecheckSide, settings: &[(&str, &str, &str)]) -> Self {
        let passed = Self::passed(PrecheckKey::DbDurability, side, "each commit is synced to disk");
        if settings.is_empty() {
            return passed;
        }
        let (found, safe): (Vec<String>, Vec<String>) = settings
            .iter()
            .map(|(name, value, safe)| (format!("{name}={value}"), format!("{name}={safe}")))
            .unzip();
        Self {
            status: PrecheckStatus::Warning,
            message: format!(
                "with {}, a crash can lose commits that the other end keeps",
                found.join(" and ")
            ),
            action: format!(
                "Set {}, or run `omsnode project verify` after each crash of this server.",
                safe.join(" and ")
            ),
            ..passed
        }
    }

    /// Allows the user to skip the item.
    #[must_use]
    pub fn skippable(self) -> Self {
        Self {
            skippable: true,
            ..self
        }
    }

    /// Whether the item holds up the start when the items named in `skipped` are skipped.
    pub fn blocks(&self, skipped: &[String]) -> bool {
        self.status == PrecheckStatus::Failed
            && !(self.skippable && skipped.iter().any(|s| self.key.matches(s)))
    }
}

/// The first names, and how many more there are.
pub fn listed(names: &[String]) -> String {
    const MAX_LISTED_NAMES: usize = 10;
    let shown: Vec<&str> = names.iter().take(MAX_LISTED_NAMES).map(String::as_str).collect();
    match names.len().saturating_sub(MAX_LISTED_NAMES) {
        0 => shown.join("; "),
        rest => format!("{} and {rest} more", shown.join("; ")),
    }
}

/// Whether these items leave no doubt that the databases answer, so that further checks make sense.
pub fn are_connected(items: &[PrecheckItem]) -> bool {
    !items
        .iter()
        .any(|i| i.key == PrecheckKey::RdbConnect && i.status == PrecheckStatus::Failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failed_items_block_and_only_skippable_ones_can_be_skipped() {
        let item = |status, skippable| PrecheckItem {
            key: PrecheckKey::DbTimeSync,
            side: PrecheckSide::Source,
            status,
            skippable,
            code: None,
            message: String::new(),
            action: String::new(),
            read_only: false,
        };
        let skip = ["db_time_sync".to_owned()];
        assert!(item(PrecheckStatus::Failed, true).blocks(&[]));
        assert!(!item(PrecheckStatus::Failed, true).blocks(&skip));
        assert!(item(PrecheckStatus::Failed, false).blocks(&skip));
        for status in [
            PrecheckStatus::Passed,
            PrecheckStatus::Warning,
            PrecheckStatus::NotChecked,
        ] {
            assert!(!item(status, false).blocks(&[]));
        }
    }
}
