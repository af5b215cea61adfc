//! The promises to users of the last release: what it stored opens and carries on, and what it served is still served.
//!
//! `fixtures/5e7202d` is what that commit's binary wrote and printed; [`record`] made it. It is never changed: a new release gets a
//! folder of its own.

mod api;
mod command_line;
mod databases;
mod record;
mod stored;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/released/fixtures/5e7202d")
        .join(name)
}

/// Fails with the lines of a fixture that are not among `now`.
fn assert_kept(name: &str, now: &BTreeSet<String>) {
    let released = std::fs::read_to_string(fixture(name)).unwrap();
    assert!(released.lines().count() > 50, "{name} is nearly empty");
    let lost: Vec<_> = released.lines().filter(|line| !now.contains(*line)).collect();
    assert!(
        lost.is_empty(),
        "the release had, and this version lacks:\n{}",
        lost.join("\n")
    );
}
