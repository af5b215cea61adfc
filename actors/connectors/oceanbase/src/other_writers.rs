//! Finds the tables that others than omsnode have written, at a tenant without a log.
//!
//! Every transaction of a sink changes the fence table, so a commit is omsnode's exactly if a row of the fence has its SCN. Unlike the
//! journal of bidirectional replication, this asks nothing of the writer or of the tables' keys.

use std::collections::HashMap;

use mysql_async::{Conn, prelude::Queryable as _};
use oms_connector::ForeignWrites;
use oms_core::{ContinuityProof, Failure, Position, ProjectId, ScnPosition, TableName, codes};
use oms_mysql::{
    connection::{Endpoint, Side, failure},
    sink::{FENCE_TABLE, META_DATABASE},
};

use crate::{scn, source::redefined_by_others, tenant};

/// Rows of a table in which a delete is searched among omsnode's commits, which takes about 35 counts.
const MOST_SEARCHED: u64 = 1_000_000;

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

    async fn count(&mut self, table: &TableName, at: u64) -> Result<u64, Failure> {
        let query = format!("SELECT /*+ FULL(n) */ COUNT(*) FROM {table} AS OF SNAPSHOT {at} n");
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
        self.has_lost_rows(table, from, to).await
    }

    /// A compaction may give rows its SCN without changing them.
    async fn is_changed_at(&mut self, table: &TableName, commit: u64) -> Result<bool, Failure> {
        let before = commit.saturating_sub(1);
        if self.count(table, before).await? != self.count(table, commit).await? {
            return Ok(true);
        }
        let query = format!(
            "SELECT 1 FROM (SELECT n.* FROM {table} AS OF SNAPSHOT {commit} n WHERE n.ora_rowscn > {before} \
             EXCEPT SELECT o.* FROM {table} AS OF SNAPSHOT {before} o) d LIMIT 1"
        );
        Ok(!self.numbers(query, before).await?.is_empty())
    }

    /// A deleted row leaves no SCN. If the table has fewer rows, this bisects the interval for a part in which it shrinks and
    /// omsnode has not committed.
    async fn has_lost_rows(
        &mut self,
        table: &TableName,
        mut from: u64,
        mut to: u64,
    ) -> Result<bool, Failure> {
        let rows = self.count(table, from).await?;
        if self.count(table, to).await? >= rows {
            return Ok(false);
        }
        while self.has_own_commit(from, to).await? {
            if to - from <= 1 || rows > MOST_SEARCHED {
                return Ok(false);
            }
            let middle = from + (to - from) / 2;
            match self.count(table, middle).await? < rows {
                true => to = middle,
                false => from = middle,
            }
        }
        Ok(true)
    }
}
