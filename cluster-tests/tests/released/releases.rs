//! The released commits and their fixtures.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// A released commit.
#[derive(Clone, Copy)]
pub(super) struct Release {
    commit: &'static str,
    pub(super) level: u32,
    /// The first of the ports that its stored data sources and nodes have. They are below those that the testbed leases.
    pub(super) first_port: u16,
}

pub(super) const LEVEL_6: Release = Release {
    commit: "5e7202d",
    level: 6,
    first_port: 20_981,
};
pub(super) const LEVEL_7: Release = Release {
    commit: "1d0a36c",
    level: 7,
    first_port: 20_971,
};
pub(super) const LEVEL_8: Release = Release {
    commit: "dea35ad8",
    level: 8,
    first_port: 20_951,
};
pub(super) const LEVEL_9: Release = Release {
    commit: "ea154d82",
    level: 9,
    first_port: 20_931,
};
pub(super) const LEVEL_10: Release = Release {
    commit: "762d1db9",
    level: 10,
    first_port: 20_911,
};
pub(super) const LEVEL_11: Release = Release {
    commit: "e4c94f80",
    level: 11,
    first_port: 20_891,
};
/// The release whose interfaces must still be served, and whose fixtures the ignored tests write.
pub(super) const LATEST: Release = LEVEL_11;

impl Release {
    pub(super) fn fixture(self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/released/fixtures")
            .join(self.commit)
            .join(name)
    }

    pub(super) fn lines(self, name: &str) -> BTreeSet<String> {
        let text = std::fs::read_to_string(self.fixture(name)).unwrap();
        assert!(text.lines().count() > 50, "{name} is nearly empty");
        text.lines().map(str::to_owned).collect()
    }

    /// Writes a fixture that does not exist yet.
    pub(super) fn save(self, name: &str, lines: BTreeSet<String>) {
        assert!(
            !self.fixture(name).exists(),
            "the fixtures of a release are never changed"
        );
        let text: String = lines.into_iter().map(|line| line + "\n").collect();
        std::fs::create_dir_all(self.fixture("")).unwrap();
        std::fs::write(self.fixture(name), text).unwrap();
    }

    /// Fails with the lines of a fixture that are not among `now`.
    pub(super) fn assert_kept(self, name: &str, now: &BTreeSet<String>) {
        let lost: Vec<_> = self.lines(name).difference(now).cloned().collect();
        assert!(
            lost.is_empty(),
            "release {} had, and this version lacks:\n{}",
            self.commit,
            lost.join("\n")
        );
    }
}
