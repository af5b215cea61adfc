//! Checks that every table has a usable key, and that the cluster does not compare text keys by their bytes.

use oms_core::{Failure, PrecheckItem, PrecheckKey, TableSchema, codes, listed};
use oms_mysql_family::connection::Conn;

use super::{SIDE, setting, skippable_failure};

/// TiCDC leaves out tables without a key; where it is forced to send them, replays cannot be distinguished from equal rows.
pub(super) fn check_usable_keys(tables: &[TableSchema]) -> Option<PrecheckItem> {
    let keyless = tables.iter().filter(|table| table.row_key().is_none());
    let names: Vec<String> = keyless.map(|table| table.name.to_string()).collect();
    let message = format!(
        "the changes of tables without a primary or NOT NULL unique key cannot be captured: {}",
        listed(&names)
    );
    let action = "Give them a key, or leave them out and copy them with a project without incremental synchronization.";
    let failure = Failure::new(codes::import::KEY_NOT_USABLE, message);
    (!names.is_empty()).then(|| PrecheckItem::failed(PrecheckKey::DbUkIndex, SIDE, &failure, action))
}

/// A cluster without the new collation framework compares bytes, whatever collation a column names.
pub(super) async fn collations(
    conn: &mut Conn,
    tables: &[TableSchema],
) -> Result<Option<PrecheckItem>, Failure> {
    let has_text_key = |table: &&TableSchema| {
        let parts = table.keys.iter().flat_map(|key| &key.parts);
        let mut columns = parts.filter_map(|part| table.columns.get(part.column?));
        columns.any(|column| column.ty.collation().is_some())
    };
    let names: Vec<String> = tables
        .iter()
        .filter(has_text_key)
        .map(|t| t.name.to_string())
        .collect();
    let told = setting(conn, "new_collation_enabled").await?;
    let what = match told.map(|text| text.eq_ignore_ascii_case("true")) {
        _ if names.is_empty() => return Ok(None),
        Some(true) => return Ok(None),
        Some(false) => "the cluster compares text by its bytes",
        None => "without SELECT ON mysql.tidb it is not known whether the cluster compares text by its bytes",
    };
    let message = format!(
        "{what}; keys that differ only in case or trailing spaces would be one key at the destination: {}",
        listed(&names)
    );
    let action = "Make sure that there are no such keys, or create these tables at the destination with a NO PAD binary collation. \
         Then add DB_CHARSET to `precheck.skip`.";
    Ok(Some(skippable_failure(PrecheckKey::DbCharset, message, action)))
}
