//! The life-cycle test's settings for servers of the MySQL family.

use oms_testbed::{ServerKind, ServerOptions};

/// Options that make snapshots and restarts cheap.
pub(super) fn small(kind: ServerKind, options: ServerOptions) -> ServerOptions {
    if kind.is_oceanbase() {
        return options;
    }

    // A frozen process must have no write in flight.
    let options = options
        .set("innodb_use_native_aio", "0")
        .set("innodb_buffer_pool_size", "32M");
    match kind.dialect() {
        ServerKind::MariaDb => options
            .set("innodb_log_file_size", "8M")
            .set("key_buffer_size", "1M")
            .set("aria_pagecache_buffer_size", "2M"),
        _ => options,
    }
}
