//! The names of staging tables and of the tables that they replace, both in the hidden database.

use oms_core::ComponentId;

const STAGING: &str = "load";
const REPLACED: &str = "old";

/// One load of one table under one claim. No name is used twice.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LoadName {
    /// As [`component_digest`].
    pub(super) component: String,
    /// Epoch and claim number.
    pub(super) owner: (u64, u64),
    pub(super) table: u32,
}

/// Stands for a component in names, which have 64 characters at most.
pub(super) fn component_digest(component: &ComponentId) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, component.to_string().as_bytes());
    hex::encode(digest.as_ref().get(..8).unwrap_or_default())
}

/// The condition on the pending checkpoints of a component's loads. They are stored under the name of their staging table.
pub(super) fn pending_receipts(digest: &str) -> String {
    // '`' is the byte after '_'.
    format!("component>'{STAGING}_{digest}_' AND component<'{STAGING}_{digest}`'")
}

impl LoadName {
    /// Reads the name of a staging table or of a replaced one.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let mut parts = name.split('_').skip(1);
        let load = Self {
            component: parts.next()?.to_owned(),
            owner: (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?),
            table: parts.next()?.parse().ok()?,
        };
        (name == load.staging() || name == load.replaced()).then_some(load)
    }

    pub(super) fn staging(&self) -> String {
        self.with(STAGING)
    }

    pub(super) fn replaced(&self) -> String {
        self.with(REPLACED)
    }

    fn with(&self, kind: &str) -> String {
        let (epoch, claim) = self.owner;
        format!("{kind}_{}_{epoch}_{claim}_{}", self.component, self.table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_loads_are_read() {
        let load = LoadName {
            component: component_digest(&"p_one.full-import".parse().unwrap()),
            owner: (12, 3),
            table: 7,
        };
        assert_eq!(LoadName::parse(&load.staging()).as_ref(), Some(&load));
        assert_eq!(LoadName::parse(&load.replaced()).as_ref(), Some(&load));
        for other in [
            "fence_v1",
            "copy_ab_1_2_3",
            "load_ab_1_2_3_saved",
            "load_ab_01_2_3",
        ] {
            assert_eq!(LoadName::parse(other), None, "{other}");
        }
    }
}
