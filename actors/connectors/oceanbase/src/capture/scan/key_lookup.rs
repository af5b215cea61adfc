//! Turns the keys that the redo log names into the subscopes that a cycle reads.
//!
//! A key that is decoded wrongly would find no row, and its change would be lost. So the rows that the log says exist at the
//! start or at the end are counted first. If one is missing, or a key does not fit the table's row key, the scope is scanned
//! instead.

use std::collections::BTreeMap;

use oms_core::{
    CapturedTables, CivilDate, CivilDateTime, Column, ColumnType, Duration, Failure, Row, RowBuilder, Value,
};
use oms_mysql_family::{
    connection::{Conn, Flavor, Side, failure, is_refusal},
    snapshot::key_conditions,
};
use oms_redo::{ColumnValue, RowOperation, TabletId};

use super::{replicated_writes::canonical_key, snapshot_diff::count};
use crate::{
    capture::{
        redo::{LoggedChanges, LoggedKey, ScanReason},
        tenant::{
            layout::{self, TableStorage},
            queries::{DiffScope, ScnInterval},
        },
    },
    row_identity::hidden_key_column,
};

/// Where a scope's rows are stored.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScopeStorage {
    table_id: u64,
    /// Empty if the log cannot tell whether the scope has changed.
    pub(crate) tablets: Vec<TabletId>,
    /// The columns by which the rows are stored, once they are needed. A heap table's are not those of its primary key.
    row_key: Option<Vec<Column>>,
}

/// How a cycle finds the changes of a scope.
#[derive(Debug)]
pub(crate) enum ScopePlan {
    /// The log names no key.
    Idle,
    /// These subscopes have all changes.
    Keys(Vec<DiffScope>),
    Scan(ScanReason),
}

/// What the log's changes of one key say about its row.
#[derive(Debug)]
struct KeyHistory {
    key: Row,
    /// Inserts less deletes.
    balance: i64,
    is_only_updated: bool,
}

impl KeyHistory {
    /// Whether the log shows that the row exists at the end of the cycle.
    fn exists_at_end(&self) -> bool {
        self.balance > 0 || self.is_only_updated
    }

    /// Whether the log shows that the row existed at the start of the cycle, and was deleted.
    fn is_deleted(&self) -> bool {
        self.balance < 0
    }
}

impl ScopeStorage {
    pub(crate) fn of(scope: &DiffScope, storage: Option<&TableStorage>) -> Self {
        let Some((storage, table_id)) =
            storage.and_then(|storage| Some((storage, layout::table_id(storage)?)))
        else {
            return Self::default();
        };
        Self {
            table_id,
            tablets: layout::tablets(storage, scope.partition_name.as_deref()),
            row_key: None,
        }
    }

    pub(crate) fn table_id(&self) -> u64 {
        self.table_id
    }

    /// Whether the scope is still stored like this.
    pub(crate) async fn is_current(&self, conn: &mut Conn, scope: &DiffScope) -> Result<bool, Failure> {
        let name = &scope.table.name;
        let stored = layout::storage(conn, &CapturedTables::these(vec![name.clone()]), None).await?;
        Ok(Self::of(scope, stored.get(name)).tablets == self.tablets)
    }

    /// Plans the scope's part of a cycle. Its storage must be the same at both SCNs.
    ///
    /// # Errors
    /// Transient ones. If the server refuses a lookup, the plan is a scan, which names the cause if it is refused too.
    pub(crate) async fn plan(
        &mut self,
        conn: &mut Conn,
        scope: &DiffScope,
        changes: &LoggedChanges,
        interval: ScnInterval,
    ) -> Result<ScopePlan, Failure> {
        let not_found = || ScopePlan::Scan(ScanReason::KeysNotFound(scope.table.name.clone()));
        if self.tablets.is_empty() {
            return Ok(not_found());
        }

        let mut keys = Vec::new();
        for tablet_changes in self.tablets.iter().filter_map(|tablet| changes.get(tablet)) {
            match tablet_changes {
                Ok(logged) => keys.extend(logged),
                Err(reason) => return Ok(ScopePlan::Scan(reason.clone())),
            }
        }
        if keys.is_empty() {
            return Ok(ScopePlan::Idle);
        }

        if self.row_key.is_none() {
            self.row_key = read_row_key(conn, scope, self.table_id).await?;
        }
        let Some(columns) = &self.row_key else {
            return Ok(not_found());
        };
        let Some(histories) = histories(columns, &keys) else {
            return Ok(not_found());
        };

        match find_rows(conn, scope, columns, &histories, interval).await {
            Ok(Some(subscopes)) => Ok(ScopePlan::Keys(subscopes)),
            Ok(None) => Ok(not_found()),
            Err(failure) if failure.is_transient() => Err(failure),
            Err(failure) => {
                // The server's text may quote a key.
                tracing::debug!(table = %scope.table.name, code = %failure.code(), "a lookup by the log's keys is refused");
                Ok(not_found())
            }
        }
    }
}

/// Reads the columns by which the rows are stored. `None` if the query is refused, or names a column that the scope lacks.
async fn read_row_key(
    conn: &mut Conn,
    scope: &DiffScope,
    table_id: u64,
) -> Result<Option<Vec<Column>>, Failure> {
    let query = format!(
        "SELECT column_name FROM oceanbase.__all_column WHERE table_id = {table_id} AND rowkey_position > 0 ORDER BY rowkey_position"
    );
    let names: Vec<String> = match conn.query(query).await {
        Ok(names) => names,
        Err(error) if is_refusal(&error) => return Ok(None),
        Err(error) => return Err(failure(error, Side::Source).context(&scope.table.name)),
    };

    let hidden = hidden_key_column();
    let columns = names.iter().map(|name| {
        let mut known = scope.table.columns.iter().chain([&hidden]);
        known.find(|column| column.name == *name).cloned()
    });
    Ok(columns.collect())
}

/// The history of each key. `None` if one does not fit the columns.
fn histories(columns: &[Column], keys: &[&LoggedKey]) -> Option<Vec<KeyHistory>> {
    let mut found: BTreeMap<Vec<u8>, KeyHistory> = BTreeMap::new();
    for logged in keys {
        if logged.key.len() != columns.len() {
            return None;
        }
        let values = columns
            .iter()
            .zip(&*logged.key)
            .map(|(column, value)| value_of(column, value));
        let values: Vec<Value<'_>> = values.collect::<Option<_>>()?;

        let history = found
            .entry(canonical_key(values.iter().copied()))
            .or_insert(KeyHistory {
                key: RowBuilder::build(values.into_iter()).ok()?,
                balance: 0,
                is_only_updated: true,
            });
        match logged.operation {
            RowOperation::Insert => history.balance += 1,
            RowOperation::Delete => history.balance -= 1,
            RowOperation::Update => continue,
        }
        history.is_only_updated = false;
    }
    Some(found.into_values().collect())
}

/// Converts a value of the redo log. `None` for NULL, and for an ENUM number that is out of range.
pub(crate) fn value_of<'v>(column: &Column, value: &'v ColumnValue) -> Option<Value<'v>> {
    Some(match *value {
        ColumnValue::Null => return None,
        ColumnValue::Signed(number) => Value::Int(number),
        ColumnValue::Unsigned(number) => Value::UInt(number),
        ColumnValue::Float(number) => Value::Float(number),
        ColumnValue::Double(number) => Value::Double(number),
        ColumnValue::Decimal(ref digits) => Value::Decimal(digits),
        ColumnValue::Date { year, month, day } => Value::Date(CivilDate { year, month, day }),
        ColumnValue::DateTime {
            year,
            month,
            day,
            hour,
            minute,
            second,
            microsecond,
        } => Value::DateTime(CivilDateTime {
            date: CivilDate { year, month, day },
            hour,
            minute,
            second,
            micros: microsecond,
        }),
        ColumnValue::Timestamp { micros } => Value::Timestamp(micros),
        ColumnValue::ZeroTimestamp => Value::Timestamp(0),
        ColumnValue::Time { micros } => Value::Time(Duration(micros)),
        ColumnValue::Year(year) => Value::Year(year),
        ColumnValue::Bytes(ref bytes) => value_of_bytes(column, bytes),
        ColumnValue::Json(ref text) => Value::Json(text),
        ColumnValue::Bit(bits) => Value::Bit(bits),
        ColumnValue::Enum(number) => Value::Enum(number.try_into().ok()?),
        ColumnValue::Set(bits) => Value::Set(bits),
    })
}

/// Converts a string or geometry of the redo log.
pub(crate) fn value_of_bytes<'v>(column: &Column, bytes: &'v [u8]) -> Value<'v> {
    match &column.ty {
        ColumnType::Geometry { .. } => Value::Geometry(bytes),
        ty if ty.charset().is_some() => Value::Text(bytes),
        _ => Value::Bytes(bytes),
    }
}

/// The subscopes that read these keys. `None` if a row is missing that must be there at one of the SCNs.
async fn find_rows(
    conn: &mut Conn,
    scope: &DiffScope,
    columns: &[Column],
    histories: &[KeyHistory],
    interval: ScnInterval,
) -> Result<Option<Vec<DiffScope>>, Failure> {
    let columns: Vec<&Column> = columns.iter().collect();
    let at_end = subscopes_for(scope, &columns, histories, KeyHistory::exists_at_end)?;
    let at_start = subscopes_for(scope, &columns, histories, KeyHistory::is_deleted)?;

    for ((subscopes, expected), scn) in [(at_end, interval.to), (at_start, interval.from)] {
        let mut found = 0;
        for subscope in &subscopes {
            found += count(conn, subscope, subscope.count_after(scn), scn).await?;
        }
        // More may be found, because a hidden key may have a row in each partition.
        if found < expected {
            return Ok(None);
        }
    }

    let (subscopes, _) = subscopes_for(scope, &columns, histories, |_| true)?;
    Ok(Some(subscopes))
}

/// The subscopes that read the wanted keys, and the number of those keys.
fn subscopes_for(
    scope: &DiffScope,
    columns: &[&Column],
    histories: &[KeyHistory],
    is_wanted: fn(&KeyHistory) -> bool,
) -> Result<(Vec<DiffScope>, u64), Failure> {
    let wanted = histories.iter().filter(|history| is_wanted(history));
    let keys: Vec<Row> = wanted.map(|history| history.key.clone()).collect();
    let conditions = key_conditions(columns, &keys, Flavor::OceanBase)?;

    let subscopes = conditions.iter().map(|keys| scope.restricted_to(keys)).collect();
    Ok((subscopes, keys.len() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged(operation: RowOperation, key: ColumnValue) -> LoggedKey {
        LoggedKey {
            scn: 1,
            operation,
            key: [key].into(),
        }
    }

    #[test]
    fn the_changes_of_a_key_say_where_its_row_must_be() {
        use RowOperation::{Delete, Insert, Update};
        let changes = [
            (Insert, 1),
            (Update, 1),
            (Update, 2),
            (Update, 3),
            (Delete, 3),
            (Delete, 4),
            (Insert, 4),
        ];
        let keys = changes.map(|(operation, id)| logged(operation, ColumnValue::Unsigned(id)));

        let found = histories(&[hidden_key_column()], &keys.each_ref()).unwrap();
        let found: Vec<_> = found
            .iter()
            .map(|key| (key.balance, key.is_only_updated))
            .collect();
        assert_eq!(found, [(1, false), (0, true), (-1, false), (0, false)]);
    }

    #[test]
    fn a_key_that_does_not_fit_the_columns_is_refused() {
        let null = logged(RowOperation::Insert, ColumnValue::Null);
        assert!(histories(&[hidden_key_column()], &[&null]).is_none());

        let short = logged(RowOperation::Insert, ColumnValue::Signed(1));
        assert!(histories(&[hidden_key_column(), hidden_key_column()], &[&short]).is_none());
    }
}
