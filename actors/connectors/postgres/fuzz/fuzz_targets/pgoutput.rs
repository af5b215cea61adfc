//! Any bytes decode as changes of pgoutput or fail; they never panic.
#![no_main]

use libfuzzer_sys::fuzz_target;
use oms_core::{LogEvent, Row};

/// The bytes as the frames of a record, and as the values of an insert with `|` between them.
fn payloads(data: &[u8]) -> [Vec<u8>; 2] {
    let mut insert = b"\0\0\0\x01N\0\x14".to_vec();
    for value in data.split(|byte| *byte == b'|').cycle().take(20) {
        insert.extend([&b"t"[..], &(value.len() as u32).to_be_bytes(), value].concat());
    }
    [
        data.to_vec(),
        [&b"I"[..], &(insert.len() as u32).to_be_bytes(), &insert].concat(),
    ]
}

fuzz_target!(|data: &[u8]| {
    for payload in payloads(data) {
        for event in oms_postgres::decode_any(&payload).unwrap_or_default() {
            let LogEvent::Row(change) = event else { continue };
            for row in change.before.iter().chain(&change.after) {
                assert_eq!(row.len(), 20);
                assert!(Row::from_bytes(row.as_bytes().clone()).is_ok());
            }
        }
    }
});
