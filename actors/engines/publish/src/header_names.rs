//! Interns the header names from a spec, because messages need static strings.

use std::collections::BTreeSet;

use parking_lot::Mutex;

/// Each name is allocated once and kept. A spec has few of them, and short ones.
static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());

pub(crate) fn interned(name: &str) -> &'static str {
    let mut names = NAMES.lock();
    if let Some(known) = names.get(name).copied() {
        return known;
    }
    let kept: &'static str = name.to_owned().leak();
    names.insert(kept);
    kept
}
