//! The connector against real servers, and against logs that they wrote: one program for all of it, because each takes its time to
//! build.

#[allow(dead_code, reason = "the connector of OceanBase uses the rest")]
mod sink_bed;
#[allow(dead_code, reason = "the connector of OceanBase uses the rest")]
#[path = "sink_bed/values.rs"]
mod values;

#[allow(clippy::unwrap_used, reason = "tests")]
mod binlog_bed;
mod binlog_fixtures;
mod binlog_fuzz;
#[allow(clippy::unwrap_used, reason = "tests")]
mod binlog_outcomes;
mod binlog_restart;
#[allow(clippy::unwrap_used, reason = "tests")]
mod binlog_statements;
mod binlog_types;
mod binlog_variants;
mod catalog_tables;
mod charset_tables;
#[allow(clippy::unwrap_used, reason = "tests")]
#[path = "sink_bed/conflicts.rs"]
mod conflict_cases;
mod conflicts;
mod connection_errors;
mod own_writes;
mod precheck_items;
mod row_filters;
#[allow(clippy::unwrap_used, reason = "tests")]
mod sink_blocks;
mod sink_contract;
mod sink_texts;
mod sink_values;
mod snapshot_chunks;
mod snapshot_consistent;
mod snapshot_equals_log;
mod snapshot_rows;
mod source_contract;
mod start_position;
mod start_time;
mod tls_verify;

use sink_bed::Bed;

/// A file that is not named above would never run.
#[test]
#[allow(clippy::unwrap_used, reason = "tests")]
fn every_file_runs() {
    let here = include_str!("servers.rs");
    for entry in std::fs::read_dir(env!("CARGO_MANIFEST_DIR")).unwrap() {
        let file = entry.unwrap().file_name().into_string().unwrap();
        if let Some(name) = file.strip_suffix(".rs").filter(|name| *name != "servers") {
            assert!(here.contains(&format!("\nmod {name};\n")), "{file}");
        }
    }
}
