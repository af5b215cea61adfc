//! The entry point of the `omsnode` binary.

use std::process::ExitCode;

/// The data plane makes and drops many small values on several threads, for which glibc's allocator needs more time.
#[cfg(feature = "daemon")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    oms_cli::run(std::env::args_os())
}
