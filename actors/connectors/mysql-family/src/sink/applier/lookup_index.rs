//! A temporary index for finding rows in a table without a key.
//!
//! The index is added at the first update or delete in a table that is not small, so insert-only tables get none. It
//! affects only speed: where it cannot be added, rows are found by table scans.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use mysql_async::Row as ServerRow;
use oms_core::{ColumnType, Failure, RowOp, TableName};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    connection::{Flavor, ServerInfo},
    sink::{
        encoding::{
            literal,
            plan::{ColumnPlan, TablePlan, TablePlans},
        },
        session::{Session, SinkContext, SqlError},
    },
};

/// The name of the index, by which it is found again and by which readers of the destination's log skip its DDL.
pub const LOOKUP_INDEX: &str = "omsnode_row_lookup";

/// Tables with fewer rows are scanned.
const MIN_ROWS: u64 = 1_000;
/// A table is checked again after so many changes while it has no index, and after this time in any case.
const RECHECK_AFTER_CHANGES: u64 = 200;
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How long a refusal is remembered.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(3_600);
/// Rows from which the columns with the most distinct values are chosen, and the most of these columns.
const SAMPLE_ROWS: u32 = 10_000;
const MAX_COLUMNS: usize = 6;
/// Bytes of a key that InnoDB takes, and that every engine and page size takes; and of one of its columns.
const KEY_BYTES: [u32; 2] = [3_000, 750];
const COLUMN_BYTES: u32 = 764;
/// Characters or bytes of a column that OceanBase indexes. A prefix would add a hidden column to the table there.
const OCEANBASE_LENGTH: u32 = 600;
/// Tables that a query names.
const TABLES_PER_QUERY: usize = 100;

const DUPLICATE_NAME: u16 = 1061;
const KEY_TOO_LONG: u16 = 1071;
const NO_SUCH_INDEX: u16 = 1091;

/// The time at which adding each table's index may be retried. Outlives claims, because an attempt may have cost a
/// transaction.
pub(crate) type IndexRetryTimes = Arc<Mutex<HashMap<TableName, Instant>>>;

/// The known state of one table's lookup index.
#[derive(Debug, Default)]
pub(crate) struct LookupIndex {
    exists: AtomicBool,
    /// The table was last seen large and without any index.
    was_unindexed: AtomicBool,
    last_check: Mutex<LastCheck>,
}

/// The last check of whether a table has or needs the index.
#[derive(Debug, Default)]
struct LastCheck {
    time: Option<Instant>,
    changes_since: u64,
}

impl LookupIndex {
    pub(crate) fn exists(&self) -> bool {
        self.exists.load(Ordering::Relaxed)
    }

    /// Whether each search scans a large table.
    pub(crate) fn needs_scans(&self) -> bool {
        !self.exists() && self.was_unindexed.load(Ordering::Relaxed)
    }

    /// Whether the table was checked. A later claim must check again: the index may have been dropped.
    pub(crate) fn is_known(&self) -> bool {
        self.last_check.lock().time.is_some()
    }

    /// Counts changes, and returns whether the table must be checked before them.
    fn is_due(&self, changes: &TableChanges, may_add: bool) -> bool {
        let mut last = self.last_check.lock();
        last.changes_since += changes.all;

        let is_old = last.time.is_none_or(|time| time.elapsed() > RECHECK_INTERVAL);
        let is_due = changes.finds_rows
            && (is_old || may_add && !self.exists() && last.changes_since >= RECHECK_AFTER_CHANGES);
        if is_due {
            last.time = Some(Instant::now());
            last.changes_since = 0;
        }
        is_due
    }
}

#[derive(Default)]
struct TableChanges {
    all: u64,
    finds_rows: bool,
}

/// Adds the indexes that one applier's changes need, where the sink may.
#[derive(Debug)]
pub(crate) struct LookupIndexer {
    shared: Arc<SinkContext>,
    server: Arc<ServerInfo>,
    /// Rows that the open transaction has inserted, by table.
    inserted: HashMap<u32, u64>,
}

impl LookupIndexer {
    pub(crate) fn new(shared: &Arc<SinkContext>, server: &Arc<ServerInfo>) -> Self {
        Self {
            shared: shared.clone(),
            server: server.clone(),
            inserted: HashMap::new(),
        }
    }

    pub(crate) fn begin(&mut self) {
        self.inserted.clear();
    }

    /// The tables that want an index before these changes. Asked over another connection, since a table that a transaction has
    /// read takes no DDL until it ends.
    pub(crate) async fn wanted<'p>(
        &mut self,
        plans: &'p TablePlans,
        ops: &[RowOp],
    ) -> Result<Vec<&'p TablePlan>, Failure> {
        let mut keyless: BTreeMap<u32, TableChanges> = BTreeMap::new();
        for op in ops.iter().filter(|op| !op.cascades) {
            if plans.get(op.table)?.key.is_none() {
                let changes = keyless.entry(op.table).or_default();
                changes.all += 1;
                changes.finds_rows |= op.before.is_some();
                *self.inserted.entry(op.table).or_default() += u64::from(op.before.is_none());
            }
        }

        let mut wanted = Vec::new();
        for (table, changes) in keyless {
            let plan = plans.get(table)?;
            let may_add = self.may_add(&plan.name);
            if !plan.lookup.is_due(&changes, may_add) {
                continue;
            }

            let mut session = Session::open_known(&self.shared, &self.server).await?;
            let uncommitted_rows = self.inserted.get(&table).copied().unwrap_or_default();
            match lacks_index(&mut session, plan, uncommitted_rows).await {
                Ok(lacks) => wanted.extend((lacks && may_add).then_some(plan)),
                Err(error) => self.handle_error(plan, error)?,
            }
        }
        Ok(wanted)
    }

    /// Adds the index, or says in the log why not. No transaction of ours may have written the table.
    pub(crate) async fn add(&self, plan: &TablePlan) -> Result<(), Failure> {
        let mut session = Session::open_known(&self.shared, &self.server).await?;
        match create(&mut session, plan).await {
            Ok(true) => {
                plan.lookup.exists.store(true, Ordering::Relaxed);
                tracing::info!(table = %plan.name, "the table has no key: it has the index {LOOKUP_INDEX} until the switchover");
            }
            Ok(false) => {
                self.postpone(plan, REFUSAL_LIFETIME);
                tracing::warn!(table = %plan.name, "the table has no key and no column for an index: changes may scan it");
            }
            Err(error) => self.handle_error(plan, error)?,
        }
        Ok(())
    }

    fn may_add(&self, table: &TableName) -> bool {
        let refusals = self.shared.lookup_indexes.as_ref();
        refusals.is_some_and(|all| all.lock().get(table).is_none_or(|until| *until <= Instant::now()))
    }

    fn postpone(&self, plan: &TablePlan, time: Duration) {
        if let Some(refusals) = &self.shared.lookup_indexes {
            refusals.lock().insert(plan.name.clone(), Instant::now() + time);
        }
    }

    /// Handles an error: a refusal costs time only; a lost connection is an error.
    fn handle_error(&self, plan: &TablePlan, error: SqlError) -> Result<(), Failure> {
        if error.number.is_none() {
            return Err(error.failure);
        }
        self.postpone(
            plan,
            if error.failure.is_transient() {
                RECHECK_INTERVAL
            } else {
                REFUSAL_LIFETIME
            },
        );

        let table = &plan.name;
        let why = error.failure;
        tracing::warn!(%table, "the table has no key and gets no index, which needs the INDEX privilege; changes scan it: {why}");
        Ok(())
    }
}

/// Whether a table is large and has no lookup index. Records in the plan what it finds.
async fn lacks_index(
    session: &mut Session,
    plan: &TablePlan,
    uncommitted_rows: u64,
) -> Result<bool, SqlError> {
    let table = String::from_utf8_lossy(&plan.target);
    let parts: Vec<ServerRow> = session.rows(format!("SHOW INDEX FROM {table}")).await?;
    let is_ours = |part: &ServerRow| {
        part.get_opt::<String, _>(2)
            .is_some_and(|name| name.is_ok_and(|n| n == LOOKUP_INDEX))
    };
    let exists = parts.iter().any(is_ours);
    plan.lookup.exists.store(exists, Ordering::Relaxed);
    if exists {
        return Ok(false);
    }

    let count = format!("SELECT COUNT(*) FROM (SELECT 1 FROM {table} LIMIT {MIN_ROWS}) AS s");
    let rows: Vec<(u64,)> = session.rows(count).await?;
    let is_large = rows
        .first()
        .map_or(0, |row| row.0)
        .saturating_add(uncommitted_rows)
        >= MIN_ROWS;
    plan.lookup
        .was_unindexed
        .store(is_large && parts.is_empty(), Ordering::Relaxed);
    Ok(is_large)
}

/// How a column can be part of the index.
#[derive(Clone, Copy)]
enum IndexPart {
    Whole,
    /// A string of at most so many characters, each of at most so many bytes.
    String {
        length: u32,
        width: u32,
    },
}

fn index_part(column: &ColumnPlan, flavor: Flavor) -> Option<IndexPart> {
    let (length, width) = match &*column.to {
        ColumnType::Char { length, .. } | ColumnType::VarChar { length, .. } => (*length, 4),
        ColumnType::Binary { length } | ColumnType::VarBinary { length } => (*length, 1),
        ColumnType::Text { .. } => (u32::MAX, 4),
        ColumnType::Blob { .. } => (u32::MAX, 1),
        // Rows are not found by a comparison of the column itself.
        ColumnType::Enum { .. }
        | ColumnType::Set { .. }
        | ColumnType::Bit { .. }
        | ColumnType::Json
        | ColumnType::Geometry { .. } => return None,
        _ => return Some(IndexPart::Whole),
    };
    match flavor {
        _ if length == 0 => None,
        Flavor::OceanBase => (length <= OCEANBASE_LENGTH).then_some(IndexPart::Whole),
        _ => Some(IndexPart::String { length, width }),
    }
}

/// The columns of the index, those with the most distinct values first.
async fn choose_columns<'p>(
    session: &mut Session,
    plan: &'p TablePlan,
) -> Result<Vec<(&'p ColumnPlan, IndexPart)>, SqlError> {
    let flavor = session.server.flavor;
    let usable: Vec<_> = plan
        .columns
        .iter()
        .filter_map(|column| Some((column, index_part(column, flavor)?)))
        .collect();
    if usable.is_empty() {
        return Ok(usable);
    }

    let mut ranked = rank_by_distinct_values(session, plan, usable).await?;

    // A foreign key would adopt an index that begins with its column, and InnoDB would drop the one it made for that key.
    let referring = referring_columns(session, &plan.name).await?;
    let is_free = |(column, _): &(&ColumnPlan, IndexPart)| {
        !referring
            .iter()
            .any(|(name,)| name.to_lowercase() == column.label.to_lowercase())
    };
    let Some(first) = ranked.iter().position(is_free) else {
        return Ok(Vec::new());
    };

    let first = ranked.remove(first);
    ranked.insert(0, first);
    ranked.truncate(MAX_COLUMNS);
    Ok(ranked)
}

/// Sorts columns by their number of distinct values in a sample of the table, the highest first.
async fn rank_by_distinct_values<'p>(
    session: &mut Session,
    plan: &TablePlan,
    columns: Vec<(&'p ColumnPlan, IndexPart)>,
) -> Result<Vec<(&'p ColumnPlan, IndexPart)>, SqlError> {
    let mut counts = Vec::new();
    let mut values = Vec::new();
    for (number, (column, part)) in columns.iter().enumerate() {
        let name = String::from_utf8_lossy(&column.name);
        counts.push(format!("COUNT(DISTINCT c{number})"));
        values.push(match part {
            IndexPart::Whole => format!("{name} AS c{number}"),
            IndexPart::String { .. } => format!("CRC32(LEFT({name}, 120)) AS c{number}"),
        });
    }

    let counts = counts.join(",");
    let values = values.join(",");
    let table = String::from_utf8_lossy(&plan.target);
    let sample = format!("SELECT {counts} FROM (SELECT {values} FROM {table} LIMIT {SAMPLE_ROWS}) AS s");
    let rows: Vec<ServerRow> = session.rows(sample).await?;

    let distinct = |number: usize| rows.first().and_then(|row| row.get_opt::<u64, _>(number)?.ok());
    let mut ranked: Vec<_> = columns.into_iter().enumerate().collect();
    ranked.sort_by_key(|(number, _)| std::cmp::Reverse(distinct(*number)));
    Ok(ranked.into_iter().map(|(_, column)| column).collect())
}

async fn referring_columns(session: &mut Session, table: &TableName) -> Result<Vec<(String,)>, SqlError> {
    let mut sql = b"SELECT column_name FROM information_schema.key_column_usage WHERE referenced_table_name IS NOT NULL AND table_schema=".to_vec();
    literal::text(&mut sql, table.database.as_bytes());
    sql.extend_from_slice(b" AND table_name=");
    literal::text(&mut sql, table.table.as_bytes());
    session.rows(sql).await
}

/// Creates the index, with shorter prefixes if the server finds its key too long. `false`: no column can be indexed.
async fn create(session: &mut Session, plan: &TablePlan) -> Result<bool, SqlError> {
    let columns = choose_columns(session, plan).await?;
    if columns.is_empty() {
        return Ok(false);
    }
    if session.server.flavor != Flavor::OceanBase {
        // Readers of the table queue behind DDL that waits.
        session.run(b"SET SESSION lock_wait_timeout = 5").await?;
    }

    let table = String::from_utf8_lossy(&plan.target);
    let mut created = Ok(true);
    for key_bytes in KEY_BYTES {
        let listed = column_list(&columns, key_bytes);
        let sql = format!("CREATE INDEX {LOOKUP_INDEX} ON {table} ({listed})");
        created = match session.run(sql.as_bytes()).await {
            Err(error) if error.number != Some(DUPLICATE_NAME) => Err(error),
            _ => Ok(true),
        };
        if !created
            .as_ref()
            .is_err_and(|error| error.number == Some(KEY_TOO_LONG))
        {
            break;
        }
    }
    created
}

/// The column list of the index, with prefixes of strings that keep the key within `key_bytes`.
fn column_list(columns: &[(&ColumnPlan, IndexPart)], key_bytes: u32) -> String {
    let strings = columns
        .iter()
        .filter(|(_, part)| matches!(part, IndexPart::String { .. }))
        .count();
    // 32 bytes hold a value of any other type.
    let shared = key_bytes.saturating_sub(32 * u32::try_from(columns.len() - strings).unwrap_or_default());
    let bytes = (shared / u32::try_from(strings.max(1)).unwrap_or(1)).min(COLUMN_BYTES);

    let listed = columns.iter().map(|(column, part)| {
        let name = String::from_utf8_lossy(&column.name);
        match *part {
            IndexPart::String { length, width } if length > bytes / width => {
                format!("{name}({})", bytes / width)
            }
            _ => name.into_owned(),
        }
    });
    listed.collect::<Vec<_>>().join(",")
}

/// Drops the index of those tables that have one, and returns how many did.
pub(crate) async fn drop_all(session: &mut Session, tables: &[TableName]) -> Result<usize, Failure> {
    let mut by_database: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for table in tables {
        by_database.entry(&table.database).or_default().push(&table.table);
    }

    let mut dropped = 0;
    for (database, names) in by_database {
        for name in &indexed_tables(session, database, &names).await? {
            let mut sql = format!("DROP INDEX {LOOKUP_INDEX} ON ").into_bytes();
            literal::identifier(&mut sql, database);
            sql.push(b'.');
            literal::identifier(&mut sql, name);
            match session.run(&sql).await {
                Ok(_) => dropped += 1,
                Err(error) if error.number == Some(NO_SUCH_INDEX) => {}
                Err(error) => {
                    let table = TableName::new(database, name);
                    return Err(error
                        .failure
                        .context(format!("dropping the index {LOOKUP_INDEX} of {table}")));
                }
            }
        }
    }
    Ok(dropped)
}

/// Those of a database's tables that have the index, under the names that the server stores.
async fn indexed_tables(
    session: &mut Session,
    database: &str,
    names: &[&str],
) -> Result<Vec<String>, SqlError> {
    let mut sql = format!("SELECT DISTINCT table_name FROM information_schema.statistics WHERE index_name='{LOOKUP_INDEX}' AND table_schema=").into_bytes();
    literal::text(&mut sql, database.as_bytes());
    if names.len() <= TABLES_PER_QUERY {
        for (number, name) in names.iter().enumerate() {
            sql.extend_from_slice(if number == 0 {
                b" AND table_name IN ("
            } else {
                b","
            });
            literal::text(&mut sql, name.as_bytes());
        }
        sql.push(b')');
    }
    let indexed: Vec<(String,)> = session.rows(sql).await?;

    let ignores_case = session.server.lower_case_table_names != 0;
    let stored = |name: &str| {
        if ignores_case {
            name.to_lowercase()
        } else {
            name.to_owned()
        }
    };
    Ok(indexed
        .into_iter()
        .map(|(found,)| found)
        .filter(|found| names.iter().any(|name| stored(name) == stored(found)))
        .collect())
}
