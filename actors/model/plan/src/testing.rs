//! Capability sets of data sources, as test fixtures.

use oms_core::{Capabilities, LoopPrevention};

/// A database with a log.
pub(crate) const WITH_LOG: Capabilities = Capabilities {
    product: "MariaDB",
    seek_by_time: true,
    seek_by_position: true,
    shared_log: true,
    ddl_replication: true,
    executes_ddl: true,
    loop_prevention: LoopPrevention::LogMarker,
    replica_lag: true,
    write_freeze: true,
    is_system_database: |name| ["mysql", "sys", "information_schema"].contains(&name.to_lowercase().as_str()),
    ..Capabilities::NONE
};

/// A source that is compared between snapshots.
pub(crate) const WITHOUT_LOG: Capabilities = Capabilities {
    product: "OceanBase",
    net_changes: true,
    as_of_reads: true,
    ddl_replication: true,
    executes_ddl: true,
    loop_prevention: LoopPrevention::Journal,
    ..Capabilities::NONE
};
