//! Warns about large tables that are copied in one snapshot.

use std::sync::Arc;

use oms_copy::CascadePlanner;
use oms_core::{
    CascadeGraph, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, Source, TableName, TablePair,
    TableSchema, codes, listed,
};

/// Bytes from which one snapshot takes long enough to matter.
const LARGE_BYTES: u64 = 1 << 30;

/// The warning, if there is something to warn of. `reproduces_actions`: the project has incremental synchronization.
/// `writes_rows`: its destination is no queue.
pub(crate) async fn item(
    source: &dyn Source,
    tables: &[TableName],
    reproduces_actions: bool,
    is_same_product: bool,
    writes_rows: bool,
) -> Option<PrecheckItem> {
    // Other items say why tables cannot be read.
    let mut tables = source.load_tables(tables).await.ok()?;
    if !reproduces_actions || source.logs_cascades().await.ok()? {
        tables.iter_mut().for_each(|table| table.cascades.clear());
    }
    let is_large_and_keyless =
        |table: &TableSchema| table.row_key().is_none() && table.estimated_bytes >= LARGE_BYTES;
    let resumes_ranges =
        writes_rows && tables.iter().any(is_large_and_keyless) && has_durable_handles(source).await;
    let found = large_snapshots(tables, is_same_product, resumes_ranges);
    let code = codes::precheck::LONG_SNAPSHOT;
    (!found.is_empty()).then(|| PrecheckItem {
        key: PrecheckKey::DbLongSnapshot,
        side: PrecheckSide::Source,
        status: PrecheckStatus::Warning,
        skippable: true,
        code: Some(code),
        message: format!(
            "copied in one snapshot, and read from the start after an interruption: {}",
            listed(&found)
        ),
        action: code.action().to_owned(),
        read_only: false,
    })
}

/// Whether the copy of a table without a key resumes after an interruption.
async fn has_durable_handles(source: &dyn Source) -> bool {
    match source.open_snapshot().await {
        Ok(mut reader) => reader
            .range_reader()
            .is_some_and(|ranges| ranges.has_durable_handles()),
        Err(_) => false,
    }
}

/// The large snapshots with their sizes and reasons, largest first. The destination's tables are taken to be like the source's.
fn large_snapshots(tables: Vec<TableSchema>, is_same_product: bool, resumes_ranges: bool) -> Vec<String> {
    let pair = |table: Arc<TableSchema>| TablePair::by_name(table.clone(), table).ok();
    let pairs: Vec<TablePair> = tables.into_iter().map(Arc::new).filter_map(pair).collect();
    let (mut found, mut grouped) = (Vec::new(), vec![false; pairs.len()]);
    let planner = CascadePlanner::new(&pairs);
    for group in CascadeGraph::of(&pairs).groups() {
        let group: Vec<usize> = group.into_iter().map(|number| number as usize).collect();
        let members = || group.iter().filter_map(|number| pairs.get(*number));
        let bytes: u64 = members().map(|pair| pair.source.estimated_bytes).sum();
        if bytes >= LARGE_BYTES {
            // In a group that is copied by chunks, only the tables without a key need one snapshot.
            let (is_whole, reason) = match planner.snapshot_reason(&group, is_same_product) {
                Some(reason) => (true, format!("foreign keys cascade, and {reason}")),
                None => (false, "no key, and foreign keys cascade".to_owned()),
            };
            let read = || members().filter(|pair| is_whole || pair.key.is_none());
            let bytes: u64 = read().map(|pair| pair.source.estimated_bytes).sum();
            if bytes >= LARGE_BYTES {
                let names: Vec<String> = read().map(|pair| pair.source.name.to_string()).collect();
                found.push((bytes, names.join(", "), reason));
            }
        }
        for number in &group {
            if let Some(is_grouped) = grouped.get_mut(*number) {
                *is_grouped = true;
            }
        }
    }
    for (pair, is_grouped) in pairs.iter().zip(grouped) {
        let bytes = pair.source.estimated_bytes;
        if !is_grouped && !resumes_ranges && pair.key.is_none() && bytes >= LARGE_BYTES {
            found.push((bytes, pair.source.name.to_string(), "no key".to_owned()));
        }
    }
    found.sort_by_key(|(bytes, _, _)| std::cmp::Reverse(*bytes));
    let describe =
        |(bytes, names, reason): (u64, String, String)| format!("{names} ({} GiB, {reason})", bytes >> 30);
    found.into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use oms_core::{Cascade, CascadeAction, Column, ColumnType, Key, KeyPart};

    use super::*;

    fn table(name: &str, gib: u64, has_key: bool, parent: Option<&str>) -> TableSchema {
        let column = |name: &str| Column {
            name: name.into(),
            ty: ColumnType::Integer {
                bytes: 4,
                unsigned: false,
            },
            nullable: false,
            generated: None,
            invisible: false,
            declared: Default::default(),
        };
        let key = Key {
            name: "PRIMARY".into(),
            primary: true,
            parts: vec![KeyPart {
                column: Some(0),
                prefix: None,
            }],
        };
        let cascade = |parent: &str| Cascade {
            name: "k".into(),
            columns: vec!["parent".into()],
            parent: TableName::new("d", parent),
            parent_columns: vec!["id".into()],
            on_delete: Some(CascadeAction::Cascade),
            on_update: None,
        };
        TableSchema {
            name: TableName::new("d", name),
            engine: "InnoDB".into(),
            columns: vec![column("id"), column("parent")].into(),
            keys: Vec::from_iter(has_key.then_some(key)),
            estimated_rows: 0,
            estimated_bytes: gib << 30,
            cascades: Vec::from_iter(parent.map(cascade)),
        }
    }

    #[test]
    fn only_large_tables_that_need_one_snapshot_are_named() {
        let tables = vec![
            table("root", 9, true, None),
            table("chunked", 9, true, Some("root")),
            table("small", 0, false, None),
            table("log", 2, false, None),
            table("middle", 3, true, Some("root")),
            table("leaf", 1, false, Some("middle")),
            table("tags", 0, false, Some("chunked")),
            table("hub", 1, false, Some("root")),
            table("spoke", 3, true, Some("hub")),
        ];
        let expected = [
            "`d`.`hub`, `d`.`spoke` (4 GiB, foreign keys cascade, and `d`.`hub` has no key and is a parent of `d`.`spoke`)",
            "`d`.`log` (2 GiB, no key)",
            "`d`.`leaf` (1 GiB, no key, and foreign keys cascade)",
        ];
        assert_eq!(large_snapshots(tables.clone(), true, false), expected);
        assert_eq!(large_snapshots(tables, true, true), [expected[0], expected[2]]);
    }
}
