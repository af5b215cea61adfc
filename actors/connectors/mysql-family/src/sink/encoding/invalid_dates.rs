//! Guards against the silent conversion of invalid dates, such as February 30.
//!
//! OceanBase has two formats for DATE and DATETIME. The older counts days, and under `ALLOW_INVALID_DATES` stores February 30 as
//! March 2 without a warning. A column keeps the format with which it was created, whatever the tenant's setting is now.

use std::sync::atomic::{AtomicBool, Ordering};

use oms_core::{CivilDate, ColumnType, Failure, Row, Value};

use super::{
    plan::{ColumnPlan, TablePlan},
    statement::unfit_in,
    value::UnfitValue,
};
use crate::{connection::Flavor, sink::session::Session};

pub(crate) const OLD_FORMAT: UnfitValue = UnfitValue(
    "a date that does not exist, which this column cannot hold. From OceanBase 4.2.5 and 4.3.5.1 on, run ALTER SYSTEM SET \
     _enable_mysql_compatible_dates = true and MODIFY the column to its own type; otherwise correct the date at the source and \
     copy the table again",
);

/// The columns of a table that may have the older format: index into its plan, and whether it was found to have the newer.
#[derive(Debug)]
pub(crate) struct DateColumns(Vec<(usize, AtomicBool)>);

impl DateColumns {
    pub(crate) fn new(columns: &[ColumnPlan], flavor: Flavor) -> Self {
        let dates = columns.iter().enumerate().filter(|(_, column)| {
            flavor == Flavor::OceanBase
                && matches!(*column.to, ColumnType::Date | ColumnType::DateTime { .. })
        });
        Self(dates.map(|(index, _)| (index, AtomicBool::new(false))).collect())
    }
}

/// Checks the dates that a change writes, and those by which it finds its row. The server is asked only about an invalid one.
///
/// # Errors
/// `OMS-DST-0008` for a date that its column would not keep.
pub(crate) async fn check(
    session: &mut Session,
    plan: &TablePlan,
    before: Option<&Row>,
    after: Option<&Row>,
) -> Result<(), Failure> {
    for (index, has_new_format) in &plan.dates.0 {
        let Some(column) = plan
            .columns
            .get(*index)
            .filter(|_| !has_new_format.load(Ordering::Relaxed))
        else {
            continue;
        };
        let before = before.filter(|_| plan.key.as_ref().is_none_or(|key| key.contains(index)));
        let Some(row) = after
            .into_iter()
            .chain(before)
            .find(|row| is_invalid(row.get(column.source)))
        else {
            continue;
        };

        if !Box::pin(keeps_invalid_dates(session, plan, column)).await? {
            return Err(unfit_in(plan, row, column, OLD_FORMAT));
        }
        has_new_format.store(true, Ordering::Relaxed);
    }
    Ok(())
}

/// Whether a value is a date that does not exist. The zero date does not count, since both formats hold it.
pub(crate) fn is_invalid(value: Value<'_>) -> bool {
    let date = match value {
        Value::Date(date) => date,
        Value::DateTime(time) => time.date,
        _ => return false,
    };
    date != CivilDate::default() && !date.exists()
}

/// The catalog shows both formats alike; a query plan names the type to which a compared value is cast.
async fn keeps_invalid_dates(
    session: &mut Session,
    plan: &TablePlan,
    column: &ColumnPlan,
) -> Result<bool, Failure> {
    let sql = [
        b"EXPLAIN SELECT ",
        column.name.as_slice(),
        b"='2021-02-30' FROM ",
        &plan.target,
    ]
    .concat();
    let lines: Vec<String> = session
        .rows(sql)
        .await
        .map_err(|e| e.failure.context(&plan.name))?;
    Ok(lines.iter().any(|line| line.contains("'2021-02-30', MYSQL_DATE")))
}
