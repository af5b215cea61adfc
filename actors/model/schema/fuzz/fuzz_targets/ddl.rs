//! Fuzzes the DDL parser: any text parses or yields an error message, and never causes a panic.
#![no_main]

#[path = "../any_ddl.rs"]
mod any_ddl;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    any_ddl::read(text);
});
