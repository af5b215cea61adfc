//! Fuzz target for the spec parser: any input yields a spec or an error message, never a panic.
#![no_main]

#[path = "../any_spec.rs"]
mod any_spec;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    any_spec::read(data);
});
