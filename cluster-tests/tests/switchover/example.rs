//! `deploy/examples/switchover` is run as a user would.
#![allow(clippy::print_stdout, reason = "tests")]

use std::path::Path;
use std::process::{Command, Stdio};

use oms_testbed::OmsNode;

use crate::wording::{EXAMPLE_BALANCED, SWITCHOVER_DONE};

/// The script itself compares both ends, and fails if an order was lost or doubled.
#[test]
fn the_drill_switches_there_and_back_long() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("drill");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples/switchover");
    let output = Command::new(script)
        .arg("--dir")
        .arg(&dir)
        .args(["--seconds", "2"])
        .env("OMSNODE_BIN", OmsNode::binary().unwrap())
        // The daemon takes every variable with this prefix for a setting.
        .env_remove("OMSNODE_TESTBED_DIR")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    println!("{said}");
    let log = std::fs::read_to_string(dir.join("omsnode.log")).unwrap_or_default();
    let end: Vec<&str> = log.lines().rev().take(30).collect();
    assert!(
        output.status.success(),
        "{}\n{}",
        String::from_utf8_lossy(&output.stderr),
        end.into_iter().rev().collect::<Vec<_>>().join("\n")
    );
    assert!(said.contains(EXAMPLE_BALANCED));
    assert_eq!(said.matches(SWITCHOVER_DONE).count(), 2 + 2);
    assert!(!dir.exists());
}
