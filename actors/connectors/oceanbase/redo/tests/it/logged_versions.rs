//! The versions of a table's rows in the log, as the texts that a query returns.

use oms_redo::{ColumnValue, LoggedValue, RedoReader, StoredType, TabletId};

/// A row's values as texts. Empty if there is no row.
pub(crate) type Version = Vec<String>;

pub(crate) const UNCHANGED: &str = "(unchanged)";
pub(crate) const MISSING: &str = "(missing)";

/// The old and the new version of each change of a tablet.
pub(crate) async fn read_versions(
    reader: &mut RedoReader,
    until_scn: u64,
    tablet: TabletId,
    types: &[StoredType],
) -> Vec<[Version; 2]> {
    let rank = |changed: TabletId| (changed == tablet).then_some(0);
    let version = |values: Option<Vec<LoggedValue<'_>>>| values.into_iter().flatten().map(text).collect();

    let mut changes = Vec::new();
    while let Some(transaction) = reader.next(until_scn).await.unwrap() {
        for change in transaction.changes(rank).unwrap().unwrap() {
            let change = change.unwrap();
            let images = change.images(types).unwrap();
            changes.push([version(images.old), version(images.new)]);
        }
    }
    changes
}

fn text(value: LoggedValue<'_>) -> String {
    match value {
        LoggedValue::Known(ColumnValue::Null) => "NULL".to_owned(),
        LoggedValue::Known(ColumnValue::Signed(number)) => number.to_string(),
        LoggedValue::Known(ColumnValue::Json(text)) => text,
        LoggedValue::Known(other) => panic!("the table has no {other:?}"),
        LoggedValue::Bytes(bytes) => String::from_utf8(bytes.into_owned()).unwrap(),
        LoggedValue::Unchanged => UNCHANGED.to_owned(),
        LoggedValue::Missing => MISSING.to_owned(),
    }
}
