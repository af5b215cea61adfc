//! Checks whether new columns at an OceanBase destination can store invalid dates, such as February 30.

use mysql_async::Error;
use oms_core::{ColumnType, PrecheckKey, PrecheckSide, TableSchema};

use super::ledger::PrecheckCollector;
use crate::connection::{Conn, is_refusal};

/// Warns if they do not, and the source's tables have dates.
pub(super) async fn check(
    conn: &mut Conn,
    tables: &[TableSchema],
    ledger: &mut PrecheckCollector,
) -> Result<(), Error> {
    let mut columns = tables.iter().flat_map(|table| &table.columns);
    if !columns.any(|column| matches!(column.ty, ColumnType::Date | ColumnType::DateTime { .. })) {
        return Ok(());
    }
    let kept: Option<Option<String>> = match conn
        .query_first("SELECT CAST(CAST('2021-02-30' AS DATE) AS CHAR)")
        .await
    {
        Err(error) if is_refusal(&error) => None,
        answer => answer?,
    };
    if kept.flatten().as_deref() != Some("2021-02-30") {
        ledger.warning(
            PrecheckKey::DbDataType,
            PrecheckSide::Destination,
            "the destination cannot store dates such as 2021-02-30 or 1990-00-00; a row with one stops the project",
            "If the source has such dates, correct them, or run ALTER SYSTEM SET _enable_mysql_compatible_dates = true before the \
             tables are created (OceanBase 4.2.5, 4.3.5.1 and later).",
        );
    }
    Ok(())
}
