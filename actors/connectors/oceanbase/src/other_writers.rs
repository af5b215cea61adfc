//! Finds the tables that others than omsnode have written, at a tenant without a log.
//!
//! Every transaction of a sink changes the fence table, so a commit is omsnode's exactly if a row of the fence has its SCN. Unlike the
//! journal of bidirectional replication, this asks nothing of the writer.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use mysql_async::{Conn, Row, Value, prelude::Queryable as _};
use oms_connector::ForeignWrites;
use oms_core::{ContinuityProof, Failure, Position, ProjectId, ScnPosition, TableName, codes};
use oms_mysql::{
    connection::{Endpoint, Side, failure},
    sink::{FENCE_TABLE, META_DATABASE},
};

use crate::{
    scn,
    source::{HIDDEN, WHOLE_WITH_HIDDEN, quoted, redefined_by_others},
    tenant,
};

/// Rows of a table in which a delete is searched among omsnode's commits, which takes about 35 counts.
const MOST_SEARCHED: u64 = 1_000_000;
/// Deleted rows of a table that are traced to their commits in one poll, and the time after which no further commit is searched.
const MOST_TRACED: usize = 200;
const TRACE_LIMIT: Duration = Duration::from_secs(3);

/// As [`oms_connector::SourceDatabase::written_by_others`].
pub(crate) async fn written(
    endpoint: &Endpoint,
    project: &ProjectId,
    tables: &[TableName],
    since: &Position,
) -> Result<ForeignWrites, Failure> {
    let since = scn::of(since)?;
    let (mut conn, info) = tenant::open(endpoint).await?;
    scn::is_of(since, &info)?;
    let (from, to) = (since.scn, scn::current(&mut conn).await?.max(since.scn));
    let mut search = WriterSearch {
        conn,
        family: project.family().to_owned(),
        own: HashMap::new(),
    };
    // It fails if that SCN is too old, which a table would not tell from its having been renamed.
    search.has_own_commit(from.saturating_sub(1), from).await?;
    // DDL has dropped, renamed or rewritten the table, and with it the SCNs of its rows.
    let rewritten = [
        codes::src::REDEFINED,
        codes::src::LOG_PURGED,
        codes::src::TABLE_MISSING,
    ];
    let mut written = Vec::new();
    for table in tables {
        match search.is_written(table, from, to).await {
            Ok(true) => written.push(table.clone()),
            Err(failure) if !rewritten.contains(&failure.code()) => return Err(failure),
            Ok(false) | Err(_) => {}
        }
    }
    let lower_case = info.lower_case_table_names == 1;
    let redefined = match redefined_by_others(&mut search.conn, (from, to), lower_case, tables).await {
        Err(failure) if failure.is_transient() => return Err(failure),
        found => found,
    };
    tenant::close(search.conn).await;
    let end = ScnPosition {
        scn: to,
        defined: None,
        proof: ContinuityProof::default(),
        ..since.clone()
    };
    Ok(ForeignWrites {
        written,
        redefined,
        until: end.into(),
    })
}

/// A row's values as SQL. Numbers have no quotes: with a string, a BIGINT may be compared as a double.
fn tuple(row: &Row) -> String {
    let mut literals = Vec::new();
    for (at, column) in row.columns_ref().iter().enumerate() {
        literals.push(match row.as_ref(at) {
            Some(Value::Bytes(digits)) if column.column_type().is_numeric_type() => {
                String::from_utf8_lossy(digits).into_owned()
            }
            Some(other) => other.as_sql(false),
            None => "NULL".to_owned(),
        });
    }
    format!("({})", literals.join(", "))
}

struct WriterSearch {
    conn: Conn,
    family: String,
    /// Whether the commit with this SCN is omsnode's.
    own: HashMap<u64, bool>,
}

impl WriterSearch {
    async fn numbers(&mut self, query: String, at: u64) -> Result<Vec<u64>, Failure> {
        let found = self.conn.query(query).await;
        found.map_err(|e| scn::explained(failure(e, Side::Source), at))
    }

    async fn rows(&mut self, query: String, at: u64) -> Result<Vec<Row>, Failure> {
        let found = self.conn.query(query).await;
        found.map_err(|e| scn::explained(failure(e, Side::Source), at))
    }

    /// `filter` is empty, or a WHERE clause on the rows `n`.
    async fn count(&mut self, table: &TableName, filter: &str, at: u64) -> Result<u64, Failure> {
        let query = format!("SELECT {WHOLE_WITH_HIDDEN}COUNT(*) FROM {table} AS OF SNAPSHOT {at} n {filter}");
        Ok(self.numbers(query, at).await?.into_iter().sum())
    }

    /// Whether the project's topology has committed after `from`, up to `to`.
    async fn has_own_commit(&mut self, from: u64, to: u64) -> Result<bool, Failure> {
        let family = &self.family;
        let query = format!(
            "SELECT 1 FROM {META_DATABASE}.{FENCE_TABLE} AS OF SNAPSHOT {to} f WHERE f.component >= '{family}' \
             AND f.component < '{family}~' AND f.ora_rowscn > {from} LIMIT 1"
        );
        match self.numbers(query, to).await {
            // The fence was created later.
            Err(failure) if failure.code() == codes::src::REDEFINED => Ok(false),
            found => found.map(|rows| !rows.is_empty()),
        }
    }

    async fn is_written(&mut self, table: &TableName, from: u64, to: u64) -> Result<bool, Failure> {
        // A snapshot query cannot select `ora_rowscn`.
        let query = format!(
            "SELECT /*+ FULL(n) */ DISTINCT n.ora_rowscn FROM {table} n WHERE n.ora_rowscn > {from} AND n.ora_rowscn <= {to}"
        );
        for commit in self.numbers(query, to).await? {
            let is_own = match self.own.get(&commit).copied() {
                Some(known) => known,
                None => self.has_own_commit(commit.saturating_sub(1), commit).await?,
            };
            self.own.insert(commit, is_own);
            if !is_own && self.is_changed_at(table, commit).await? {
                return Ok(true);
            }
        }
        Box::pin(self.has_lost_rows(table, from, to)).await
    }

    /// A compaction may give rows its SCN without changing them.
    async fn is_changed_at(&mut self, table: &TableName, commit: u64) -> Result<bool, Failure> {
        let before = commit.saturating_sub(1);
        if self.count(table, "", before).await? != self.count(table, "", commit).await? {
            return Ok(true);
        }
        let query = format!(
            "SELECT 1 FROM (SELECT n.* FROM {table} AS OF SNAPSHOT {commit} n WHERE n.ora_rowscn > {before} \
             EXCEPT SELECT o.* FROM {table} AS OF SNAPSHOT {before} o) d LIMIT 1"
        );
        Ok(!self.numbers(query, before).await?.is_empty())
    }

    /// A deleted row leaves no SCN, so its commit is searched by counting rows.
    async fn has_lost_rows(&mut self, table: &TableName, from: u64, to: u64) -> Result<bool, Failure> {
        let rows = self.count(table, "", from).await?;
        let untouched = format!("WHERE n.ora_rowscn <= {from}");
        if self.count(table, &untouched, to).await? == rows {
            return Ok(false);
        }
        // The size of the whole table needs no key.
        if self.count(table, "", to).await? < rows
            && (rows <= MOST_SEARCHED || !self.has_own_commit(from, to).await?)
            && self
                .is_shrunk_by_others(table, "", (from, to), Duration::ZERO)
                .await?
        {
            return Ok(true);
        }
        // The reverse project's inserts hide a delete from that size, but not from a count of the keys that are gone.
        match self.deleted_keys(table, from, to).await? {
            Some(filter) => {
                self.is_shrunk_by_others(table, &filter, (from, to), TRACE_LIMIT)
                    .await
            }
            None => Ok(false),
        }
    }

    /// A filter for the keys that the table has at `from` and lacks at `to`; `None` if there is none.
    async fn deleted_keys(
        &mut self,
        table: &TableName,
        from: u64,
        to: u64,
    ) -> Result<Option<String>, Failure> {
        let parts = self.rows(format!("SHOW INDEX FROM {table}"), to).await?;
        let text = |part: &Row, at: usize| part.get_opt::<String, _>(at).and_then(Result::ok);
        let mut key: Vec<String> = parts
            .iter()
            .filter(|part| text(part, 2).as_deref() == Some("PRIMARY"))
            .filter_map(|part| text(part, 4))
            .map(|column| quoted(&column))
            .collect();
        if key.is_empty() {
            key.push(quoted(HIDDEN));
        }
        let each = |term: fn(&str) -> String, separator: &str| {
            key.iter()
                .map(String::as_str)
                .map(term)
                .collect::<Vec<_>>()
                .join(separator)
        };
        let query = format!(
            "SELECT {WHOLE_WITH_HIDDEN}{} FROM {table} AS OF SNAPSHOT {from} o LEFT JOIN {table} AS OF SNAPSHOT {to} n ON {} \
             WHERE {} LIMIT {MOST_TRACED}",
            each(|column| format!("o.{column}"), ", "),
            each(|column| format!("n.{column} = o.{column}"), " AND "),
            each(|column| format!("n.{column} IS NULL"), " AND "),
        );
        let columns = each(|column| format!("n.{column}"), ", ");
        let deleted: Vec<String> = self.rows(query, from).await?.iter().map(tuple).collect();
        Ok((!deleted.is_empty()).then(|| format!("WHERE ({columns}) IN ({})", deleted.join(", "))))
    }

    /// Bisects the interval for each commit after which fewer rows pass the filter, until one is not omsnode's. It searches one
    /// commit, and more within `limit`. The proof is two counts, so a filter that selects the wrong rows raises no alert.
    async fn is_shrunk_by_others(
        &mut self,
        table: &TableName,
        filter: &str,
        (mut from, end): (u64, u64),
        limit: Duration,
    ) -> Result<bool, Failure> {
        let (began, remaining) = (Instant::now(), self.count(table, filter, end).await?);
        loop {
            let rows = self.count(table, filter, from).await?;
            if rows <= remaining {
                return Ok(false);
            }
            let mut to = end;
            if self.has_own_commit(from, to).await? {
                while to - from > 1 {
                    let middle = from + (to - from) / 2;
                    match self.count(table, filter, middle).await? < rows {
                        true => to = middle,
                        false => from = middle,
                    }
                }
            }
            if !self.has_own_commit(from, to).await? {
                // A partition that is dropped meanwhile leaves the earlier snapshots too, so the earlier count comes last.
                let after = self.count(table, filter, to).await?;
                return Ok(self.count(table, filter, from).await? > after);
            }
            if began.elapsed() >= limit {
                return Ok(false);
            }
            from = to;
        }
    }
}
