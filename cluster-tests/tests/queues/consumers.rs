//! Tests that third-party consumers parse our messages.

use std::{path::Path, process::Command};

/// Deserializers of Flink, Canal's message class, and Kafka Connect with Debezium's transformation read the golden messages and find the
/// rows, kinds of change and exact numbers that were written.
#[test]
fn others_understand_every_message() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("consumers/run");
    let output = Command::new(script).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    let wrong = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}{wrong}");
    for reader in ["messages understood\n", "messages understood by Kafka Connect\n"] {
        assert!(said.contains(reader), "{said}{wrong}");
    }
}
