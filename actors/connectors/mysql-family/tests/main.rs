//! The connector against real servers, and against logs that they wrote.
#![allow(clippy::unwrap_used, reason = "tests")]

#[allow(dead_code, reason = "the connector of OceanBase uses the rest")]
mod sink_bed;
#[allow(dead_code, reason = "the connector of OceanBase uses the rest")]
#[path = "sink_bed/values.rs"]
mod values;

#[path = "sink_bed/batches.rs"]
mod batches;
mod binlog_bed;
mod binlog_filter;
mod binlog_fixtures;
mod binlog_fuzz;
mod binlog_outcomes;
mod binlog_restart;
mod binlog_slow_link;
mod binlog_statements;
mod binlog_types;
mod binlog_variants;
mod catalog_tables;
mod charset_tables;
#[path = "sink_bed/conflicts.rs"]
mod conflict_cases;
mod conflicts;
mod connection_errors;
mod connection_pool;
mod filter_bed;
#[path = "sink_bed/joins.rs"]
mod joins;
mod key_ranges;
mod own_writes;
mod precheck_items;
mod row_filters;
mod sink_batches;
mod sink_blocks;
mod sink_contract;
mod sink_round_trips;
mod sink_texts;
mod sink_values;
mod snapshot_chunks;
mod snapshot_consistent;
mod snapshot_equals_log;
mod snapshot_rows;
mod source_contract;
mod source_filters;
mod start_position;
mod start_time;
mod tls_verify;

use sink_bed::MysqlSinkFixture;
