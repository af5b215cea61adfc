//! Tunes the allocator and the MySQL driver's buffer pool so that the daemon releases unused memory promptly.

use std::{env, os::unix::process::CommandExt as _, process::Command};

/// Names and values of mimalloc, which reads them when the first byte is allocated, before `main`, and of the MySQL driver, which has no
/// other place for them.
const SETTINGS: [(&str, &str); 6] = [
    // What is larger is taken from the system each time, and given back at once. The zstd context that gRPC makes for each message
    // of a remote change log is just below it.
    ("MIMALLOC_ARENA_MAX_OBJECT_SIZE", "4M"),
    // Large pages make it half as much again, and nothing faster.
    ("MIMALLOC_ALLOW_THP", "0"),
    // Milliseconds until what is free goes back to the system. Meanwhile each new thread takes such memory for pages of its own, of
    // which it uses little: with the usual second a hundred projects need half as much again.
    ("MIMALLOC_PURGE_DELAY", "10"),
    // Slow-path allocations after which a thread releases its pages that other threads have emptied. With the default of 10,000,
    // each thread of the blocking pool keeps about 5 MiB of them.
    ("MIMALLOC_GENERIC_COLLECT", "1000"),
    // Buffers of packets that the driver keeps for the next ones, and the bytes of each. By itself it may keep half a GiB.
    ("MYSQL_ASYNC_BUFFER_POOL_CAP", "16"),
    ("MYSQL_ASYNC_BUFFER_SIZE_CAP", "1048576"),
];

/// Makes the allocator release unused memory promptly (`node/docs/design/memory-and-limits.md`).
///
/// Re-executes the process with the settings, under the same PID and before it has read or opened anything. A setting that the user
/// has overridden is respected. If the executable cannot be found, the process continues unchanged.
pub(crate) fn reexec_with_allocator_settings() {
    if SETTINGS.iter().any(|(name, _)| env::var_os(name).is_some()) {
        return;
    }
    let mut arguments = env::args_os();
    let (Ok(program), Some(name)) = (env::current_exe(), arguments.next()) else {
        return;
    };
    // Only returns when it fails.
    let _ = Command::new(program)
        .arg0(name)
        .args(arguments)
        .envs(SETTINGS)
        .exec();
}
