//! Finds the tables that clients other than omsnode have written, at a tenant without the Binlog Service.
//!
//! Every transaction of a sink changes the fence table, so a commit is omsnode's exactly if a row of the fence has its SCN.
//! Unlike the journal of bidirectional replication, this asks nothing of the writer. The SCNs of a table's commits come from
//! the capture's loop, and in its gaps from the rows' `ora_rowscn`. A deleted row leaves no SCN, so its commit is then found by a
//! binary search over snapshots. A table whose deletes cannot be traced in time is reported as untraced, not as unchanged.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use mysql_async::{Row, Value};
use oms_connector::ForeignWrites;
use oms_core::{ContinuityProof, Failure, Position, ProjectId, ScnPosition, TableName, codes};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Conn, Endpoint, Flavor, Side, failure},
    sink::{FENCE_TABLE, META_DATABASE},
};

use super::captured_writes::{CapturedWrites, TableWrites};
use crate::{
    RedoLogAccess,
    capture::tenant::{
        ddl_history::redefined_by_others,
        queries::{FULL_SCAN_WITH_HIDDEN_KEY, count_by_scn, quoted},
    },
    connection,
    row_identity::RowIdentity,
    scn,
};

/// Deleted rows whose keys are listed at a time.
const MAX_TRACED_ROWS: usize = 500;
/// The time in which the deletes of a table or partition must be traced. A commit takes about 35 point queries.
const TRACE_LIMIT: Duration = Duration::from_secs(10);

/// The origin of some row changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChangeOrigin {
    /// omsnode, or nobody.
    Own,
    Other,
    Unknown,
}

/// As [`oms_connector::SourceDatabase::written_by_others`].
pub(crate) async fn find_foreign_writes(
    endpoint: &Endpoint,
    redo_log: &RedoLogAccess,
    project: &ProjectId,
    tables: &[TableName],
    since: &Position,
) -> Result<ForeignWrites, Failure> {
    let start = scn::from_position(since)?;
    let (mut conn, info) = connection::open(endpoint).await?;
    scn::check_same_server(start, &info)?;

    let from = start.scn;
    let present = scn::current(&mut conn).await?.max(from);
    let mut search = WriterSearch {
        conn,
        family: project.family().to_owned(),
        own_commits: HashMap::new(),
    };
    search.check_retained(from).await?;

    let captured = Box::pin(CapturedWrites::read(endpoint, redo_log, tables, since, present)).await?;
    let to = captured.until;

    let mut written = Vec::new();
    let mut untraced = Vec::new();
    for table in tables {
        let Some(writes) = captured.tables.get(table) else {
            continue;
        };
        match Box::pin(search.origin_of_writes(table, writes, to)).await {
            Ok(ChangeOrigin::Own) => {}
            Ok(ChangeOrigin::Other) => written.push(table.clone()),
            Ok(ChangeOrigin::Unknown) => untraced.push(table.clone()),
            Err(failure) if !is_rewritten(&failure) => return Err(failure),
            // The start may have expired during the search.
            Err(_) => search.check_retained(from).await?,
        }
    }

    let lower_case = info.lower_case_table_names == 1;
    let redefined = match redefined_by_others(&mut search.conn, from, to, lower_case, tables).await {
        Err(failure) if failure.is_transient() => return Err(failure),
        found => found,
    };

    let end = ScnPosition {
        scn: to,
        defined: None,
        proof: ContinuityProof::default(),
        ..start.clone()
    };
    Ok(ForeignWrites {
        written,
        untraced,
        redefined,
        until: end.into(),
    })
}

/// Whether a failure means that DDL has dropped, renamed or rewritten the table, and with it the SCNs of its rows.
fn is_rewritten(failure: &Failure) -> bool {
    use codes::src::{LOG_PURGED, REDEFINED, TABLE_MISSING};
    [REDEFINED, LOG_PURGED, TABLE_MISSING].contains(&failure.code())
}

/// A row's values as SQL. Numbers have no quotes: with a string, a BIGINT may be compared as a double.
fn sql_tuple(row: &Row) -> String {
    let mut literals = Vec::new();
    for (index, column) in row.columns_ref().iter().enumerate() {
        literals.push(match row.as_ref(index) {
            Some(Value::Bytes(digits)) if column.column_type().is_numeric_type() => {
                String::from_utf8_lossy(digits).into_owned()
            }
            Some(other) => other.as_sql(false),
            None => "NULL".to_owned(),
        });
    }
    format!("({})", literals.join(", "))
}

/// Finds out whose commits have changed tables.
struct WriterSearch {
    conn: Conn,
    family: String,
    /// Whether the commit with this SCN is omsnode's.
    own_commits: HashMap<u64, bool>,
}

impl WriterSearch {
    async fn query_numbers(&mut self, query: String, as_of: u64) -> Result<Vec<u64>, Failure> {
        let found = self.conn.query(query).await;
        found.map_err(|error| scn::explain_refusal(failure(error, Side::Source), as_of))
    }

    async fn rows(&mut self, query: String, as_of: u64) -> Result<Vec<Row>, Failure> {
        let found = self.conn.query(query).await;
        found.map_err(|error| scn::explain_refusal(failure(error, Side::Source), as_of))
    }

    /// `table` is a quoted name, perhaps with a PARTITION clause. `filter` is empty, or a WHERE clause on the rows `n`.
    async fn count(&mut self, table: &str, filter: &str, as_of: u64) -> Result<u64, Failure> {
        let query = format!(
            "SELECT {FULL_SCAN_WITH_HIDDEN_KEY}COUNT(*) FROM {table} AS OF SNAPSHOT {as_of} n {filter}"
        );
        Ok(self.query_numbers(query, as_of).await?.into_iter().sum())
    }

    /// Whether the project's topology has committed after `from`, up to `to`.
    async fn has_own_commit(&mut self, from: u64, to: u64) -> Result<bool, Failure> {
        let family = &self.family;
        let query = format!(
            "SELECT 1 FROM {META_DATABASE}.{FENCE_TABLE} AS OF SNAPSHOT {to} f WHERE f.component >= '{family}' \
             AND f.component < '{family}~' AND f.ora_rowscn > {from} LIMIT 1"
        );
        match self.query_numbers(query, to).await {
            // The fence was created later.
            Err(failure) if failure.code() == codes::src::REDEFINED => Ok(false),
            found => found.map(|rows| !rows.is_empty()),
        }
    }

    /// Fails if an SCN is too old to be read. A table's query could not distinguish that from a rename.
    async fn check_retained(&mut self, scn: u64) -> Result<(), Failure> {
        self.has_own_commit(scn.saturating_sub(1), scn).await.map(drop)
    }

    async fn is_own_commit(&mut self, commit: u64) -> Result<bool, Failure> {
        if let Some(known) = self.own_commits.get(&commit) {
            return Ok(*known);
        }
        let is_own = self.has_own_commit(commit.saturating_sub(1), commit).await?;
        self.own_commits.insert(commit, is_own);
        Ok(is_own)
    }

    /// The origin of a table's writes up to `to`.
    async fn origin_of_writes(
        &mut self,
        table: &TableName,
        writes: &TableWrites,
        to: u64,
    ) -> Result<ChangeOrigin, Failure> {
        for commit in &writes.commits {
            if !self.is_own_commit(*commit).await? {
                return Ok(ChangeOrigin::Other);
            }
        }

        match writes.scan_after {
            Some(from) => Box::pin(self.origin_by_scan(table, from, to)).await,
            None => Ok(ChangeOrigin::Own),
        }
    }

    /// Finds the origin of a table's changes by scans.
    async fn origin_by_scan(
        &mut self,
        table: &TableName,
        from: u64,
        to: u64,
    ) -> Result<ChangeOrigin, Failure> {
        // A snapshot query cannot select `ora_rowscn`.
        let query = format!(
            "SELECT /*+ FULL(n) */ DISTINCT n.ora_rowscn FROM {table} n WHERE n.ora_rowscn > {from} AND n.ora_rowscn <= {to}"
        );
        for commit in self.query_numbers(query, to).await? {
            if !self.is_own_commit(commit).await? && self.is_changed_at(&table.to_string(), commit).await? {
                return Ok(ChangeOrigin::Other);
            }
        }
        Box::pin(self.origin_of_deletes(table, from, to)).await
    }

    /// Whether a commit has changed the table's rows. A compaction may give rows its SCN without changing them.
    async fn is_changed_at(&mut self, table: &str, commit: u64) -> Result<bool, Failure> {
        let before = commit.saturating_sub(1);
        if self.count(table, "", before).await? != self.count(table, "", commit).await? {
            return Ok(true);
        }
        let query = format!(
            "SELECT 1 FROM (SELECT n.* FROM {table} AS OF SNAPSHOT {commit} n WHERE n.ora_rowscn > {before} \
             EXCEPT SELECT o.* FROM {table} AS OF SNAPSHOT {before} o) d LIMIT 1"
        );
        Ok(!self.query_numbers(query, before).await?.is_empty())
    }

    /// Finds the origin of deletes. A deleted row leaves no SCN, so its commit is searched by counting rows.
    async fn origin_of_deletes(
        &mut self,
        table: &TableName,
        from: u64,
        to: u64,
    ) -> Result<ChangeOrigin, Failure> {
        let whole = table.to_string();
        let rows = self.count(&whole, "", from).await?;
        let untouched = count_by_scn(&whole, to, &format!("n.ora_rowscn <= {from}"));
        if self.query_numbers(untouched, to).await? == [rows] {
            return Ok(ChangeOrigin::Own);
        }

        let key = self.identity(table).await?;
        let mut partitions = Vec::new();
        if key.is_hidden() {
            // Each partition numbers its rows by itself.
            partitions = self.partitions(table, to).await?;
        }
        if partitions.is_empty() {
            partitions.push(whole);
        }

        for partition in partitions {
            match Box::pin(self.trace_deletes(&partition, &key, (from, to))).await? {
                ChangeOrigin::Own => {}
                found => return Ok(found),
            }
        }
        Ok(ChangeOrigin::Own)
    }

    /// The primary key, or else the hidden one. Another unique key may be younger than the rows.
    async fn identity(&mut self, table: &TableName) -> Result<RowIdentity, Failure> {
        let mut catalog = Catalog::new(&mut self.conn, Flavor::OceanBase, Side::Source);
        let Some(schema) = catalog.load_tables(std::slice::from_ref(table)).await?.pop() else {
            return Err(Failure::new(codes::src::TABLE_MISSING, table.to_string()));
        };

        RowIdentity::new(&schema, schema.keys.iter().find(|key| key.primary))
    }

    /// The table's name with the PARTITION clause of each of its smallest partitions.
    async fn partitions(&mut self, table: &TableName, as_of: u64) -> Result<Vec<String>, Failure> {
        let [database, name] =
            [&table.database, &table.table].map(|name| Value::from(name.as_str()).as_sql(false));
        let query = format!(
            "SELECT IFNULL(subpartition_name, partition_name) FROM information_schema.partitions \
             WHERE table_schema = {database} AND table_name = {name} AND partition_name IS NOT NULL"
        );
        let rows = self.rows(query, as_of).await?;
        let names = rows.iter().filter_map(|row| row.get_opt::<String, _>(0)?.ok());
        Ok(names
            .map(|name| format!("{table} PARTITION ({})", quoted(&name)))
            .collect())
    }

    /// Up to [`MAX_TRACED_ROWS`] of the keys that the table has at `from` and lacks at `to`, as SQL.
    async fn deleted_keys(
        &mut self,
        table: &str,
        key: &RowIdentity,
        from: u64,
        to: u64,
    ) -> Result<Vec<String>, Failure> {
        let query = format!(
            "SELECT {FULL_SCAN_WITH_HIDDEN_KEY}{} FROM {table} AS OF SNAPSHOT {from} o LEFT JOIN {table} AS OF SNAPSHOT {to} n ON {} \
             WHERE {} LIMIT {MAX_TRACED_ROWS}",
            key.printable_values("o").join(", "),
            key.equality("n", "o"),
            key.absence("n"),
        );
        Ok(self.rows(query, from).await?.iter().map(sql_tuple).collect())
    }

    /// Searches for the commit of every delete in the interval, until one is not omsnode's. The proof of that is two
    /// differing counts without a commit of omsnode between them, so a filter that selects the wrong rows raises no alert.
    async fn trace_deletes(
        &mut self,
        table: &str,
        key: &RowIdentity,
        interval: (u64, u64),
    ) -> Result<ChangeOrigin, Failure> {
        let columns = key.printable_values("n").join(", ");
        let mut intervals = vec![interval];
        let mut deadline = None;

        while let Some((mut from, end)) = intervals.pop() {
            let deleted = self.deleted_keys(table, key, from, end).await?;
            // The limit starts after the first scan, so that a large table without deletes does not exceed it.
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + TRACE_LIMIT);
            if Instant::now() >= deadline {
                return Ok(ChangeOrigin::Unknown);
            }
            if deleted.is_empty() {
                continue;
            }

            let filter = format!("WHERE ({columns}) IN ({})", deleted.join(", "));
            let rows_at_end = self.count(table, &filter, end).await?;
            let mut rows_at_start = self.count(table, &filter, from).await?;
            if rows_at_start < rows_at_end + deleted.len() as u64 {
                return Ok(ChangeOrigin::Unknown);
            }

            // Keys beyond the list were deleted by the commits that are found, or between them.
            let has_more = deleted.len() >= MAX_TRACED_ROWS;
            while rows_at_start > rows_at_end {
                if Instant::now() >= deadline {
                    return Ok(ChangeOrigin::Unknown);
                }

                let (before, commit) = self.bisect(table, &filter, rows_at_start, from, end).await?;
                let after = self.count(table, &filter, commit).await?;
                if !self.has_own_commit(before, commit).await? {
                    // A partition that is dropped meanwhile leaves the earlier snapshots too, so the earlier count comes last.
                    let is_confirmed = self.count(table, &filter, before).await? > after;
                    return Ok(if is_confirmed {
                        ChangeOrigin::Other
                    } else {
                        ChangeOrigin::Unknown
                    });
                }

                if has_more && from < before {
                    intervals.push((from, before));
                }
                from = commit;
                rows_at_start = after;
            }

            if has_more && from < end {
                intervals.push((from, end));
            }
        }
        Ok(ChangeOrigin::Own)
    }

    /// Narrows the interval to one SCN at which fewer rows than `rows_at_start` pass the filter. An interval without a
    /// commit of omsnode is returned as it is.
    async fn bisect(
        &mut self,
        table: &str,
        filter: &str,
        rows_at_start: u64,
        mut from: u64,
        mut to: u64,
    ) -> Result<(u64, u64), Failure> {
        if self.has_own_commit(from, to).await? {
            while to - from > 1 {
                let middle = from + (to - from) / 2;
                if self.count(table, filter, middle).await? < rows_at_start {
                    to = middle;
                } else {
                    from = middle;
                }
            }
        }
        Ok((from, to))
    }
}
