//! Compatibility with each release: its stored data opens, its projects continue, and its interfaces are still served.
//!
//! `fixtures/COMMIT` holds what that commit's binary wrote and printed; [`record`] made it. It is never changed: a new release gets a
//! folder of its own.

mod api;
mod cluster;
mod command_line;
mod databases;
mod http;
mod record;
mod routes;
mod servers;
mod stored;
mod topics;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// A released commit.
#[derive(Clone, Copy)]
struct Release {
    commit: &'static str,
    level: u32,
    /// The first of the ports that its stored data sources and nodes have. They are below those that the testbed leases.
    first_port: u16,
}

const LEVEL_6: Release = Release {
    commit: "5e7202d",
    level: 6,
    first_port: 20_981,
};
const LEVEL_7: Release = Release {
    commit: "1d0a36c",
    level: 7,
    first_port: 20_971,
};
const LEVEL_8: Release = Release {
    commit: "dea35ad8",
    level: 8,
    first_port: 20_951,
};
const RELEASES: [Release; 3] = [LEVEL_6, LEVEL_7, LEVEL_8];

impl Release {
    fn fixture(self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/released/fixtures")
            .join(self.commit)
            .join(name)
    }

    fn lines(self, name: &str) -> BTreeSet<String> {
        let text = std::fs::read_to_string(self.fixture(name)).unwrap();
        assert!(text.lines().count() > 50, "{name} is nearly empty");
        text.lines().map(str::to_owned).collect()
    }

    /// Fails with the lines of a fixture that are not among `now`.
    fn assert_kept(self, name: &str, now: &BTreeSet<String>) {
        let lost: Vec<_> = self.lines(name).difference(now).cloned().collect();
        assert!(
            lost.is_empty(),
            "release {} had, and this version lacks:\n{}",
            self.commit,
            lost.join("\n")
        );
    }
}

/// [`Release::assert_kept`] of every release.
fn assert_kept(name: &str, now: &BTreeSet<String>) {
    for release in RELEASES {
        release.assert_kept(name, now);
    }
}
