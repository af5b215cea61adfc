//! Any bytes decode as messages of TiCDC or fail; they never panic.
#![no_main]

use libfuzzer_sys::fuzz_target;
use oms_core::{LogEvent, Row};

/// The bytes as a message of canal-json; and their first line and the rest as an event of the open protocol, and as its batch.
fn messages(data: &[u8]) -> [(Vec<u8>, Vec<u8>); 3] {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let (key, value) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let framed = |part: &[u8]| [&(part.len() as u64).to_be_bytes(), part].concat();
    let versioned = |keys: &[u8]| [&1u64.to_be_bytes(), keys].concat();
    [
        (Vec::new(), data.to_vec()),
        (versioned(&framed(key)), framed(value)),
        (versioned(key), value.to_vec()),
    ]
}

fuzz_target!(|data: &[u8]| {
    for (key, value) in messages(data) {
        for event in oms_tidb::decode_any(&key, &value).unwrap_or_default() {
            let LogEvent::Row(change) = event else { continue };
            for row in change.before.iter().chain(&change.after) {
                assert_eq!(row.len(), 17);
                assert!(Row::from_bytes(row.as_bytes().clone()).is_ok());
            }
        }
    }
});
