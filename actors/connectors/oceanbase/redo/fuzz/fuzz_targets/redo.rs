//! Any bytes decode as OceanBase's redo log or fail; they never panic.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    oms_redo::decode_any(data);
});
