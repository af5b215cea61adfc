//! Checks that released metrics still exist, also those that only a rare state of a project shows.

use std::collections::BTreeSet;

use super::LATEST;
use crate::docs::root;

/// A line for the type and for each label of every metric, read from the page that is generated from the source.
pub(super) fn metrics() -> BTreeSet<String> {
    let page = std::fs::read_to_string(root().join("node/docs/reference/metrics.md")).unwrap();
    let mut lines = BTreeSet::new();
    for row in page.lines().filter(|row| row.starts_with("| `omsnode_")) {
        let cells: Vec<_> = row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        let (name, kind, labels) = (cells[1], cells[2], cells[3]);
        lines.insert(format!("{name} {kind}"));
        lines.extend(
            labels
                .split_terminator(", ")
                .map(|label| format!("{name} label {label}")),
        );
    }
    lines
}

#[test]
fn every_metric_and_label_is_there() {
    LATEST.assert_kept("metrics.txt", &metrics());
}
