//! The `hbase` section of a spec, and the options that an HBase source does not allow.

use oms_core::Capabilities;
use oms_proto::v1::{OnExistingRows, ProjectSpec};

/// The placeholder for the table's name in `hbase.create_table`.
pub const TABLE_PLACEHOLDER: &str = "${table}";

pub(crate) fn check(spec: &ProjectSpec, problems: &mut Vec<String>) {
    let Some(options) = &spec.hbase else { return };
    if !options.create_table.is_empty() && !options.create_table.contains(TABLE_PLACEHOLDER) {
        problems.push(format!(
            "hbase.create_table: write {TABLE_PLACEHOLDER} where the table's name belongs"
        ));
    }
    if u16::try_from(options.receiver_port).is_err() {
        problems.push("hbase.receiver_port: 0 to 65535".to_owned());
    }
    if i32::try_from(options.max_versions).is_err() {
        problems.push(format!("hbase.max_versions: at most {}; 0 means all", i32::MAX));
    }
}

/// A change replaces a range of keys, so it must reach the destination whole, and nobody else may have rows there.
pub(crate) fn against_ends(
    spec: &ProjectSpec,
    source: &Capabilities,
    destination: &Capabilities,
) -> Option<String> {
    let product = source.product;
    if !source.cells {
        return spec
            .hbase
            .as_ref()
            .map(|_| format!("hbase: the source is {product}; leave the section out"));
    }
    let keeps_rows = spec.full.unwrap_or_default().on_existing_rows() == OnExistingRows::Ignore;
    let refused = [
        (
            destination.messages.is_some(),
            "destination: cells cannot be sent as messages",
        ),
        (
            oms_meta::chooses_rows_or_columns(spec),
            "tables: cells move without filters, `dml` and mappings of columns",
        ),
        (
            spec.merge_tables,
            "merge_tables: each column family needs a table of its own",
        ),
        (
            spec.conflicts.is_some(),
            "conflicts: the source's cells always win",
        ),
        (
            keeps_rows,
            "full.on_existing_rows: changes would delete the rows that were there",
        ),
    ];
    let (_, why) = refused.into_iter().find(|(is, _)| *is)?;
    Some(format!("{why}; that is not possible from {product}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn what_would_break_a_range_is_refused() {
        let cells = Capabilities {
            cells: true,
            ..Capabilities::NONE
        };
        let told = |text: &str, source| {
            against_ends(&yaml_serde::from_str(text).unwrap(), source, &Capabilities::NONE)
        };
        assert_eq!(told("hbase: {max_versions: 1}", &cells), None);
        assert_eq!(told("incremental: {lanes: 2}", &cells), None);
        assert!(told("hbase: {max_versions: 1}", &Capabilities::NONE).is_some());
        for options in [
            "databases: [{name: d, tables: [{name: t, filter: 'T < 0'}]}]",
            "databases: [{name: d, tables: [{name: t, omit_columns: [V]}]}]",
            "databases: [{name: d, tables: [{name: t, dml: {insert: true}}]}]",
            "incremental: {dml: {insert: true}}",
            "merge_tables: true",
            "conflicts: {winner: source}",
            "full: {on_existing_rows: ignore}",
        ] {
            assert!(told(options, &cells).is_some(), "{options}");
        }
    }
}
