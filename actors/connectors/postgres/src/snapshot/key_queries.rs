//! Finds the ends of a table and of its chunks by index scans.
//!
//! One scan gives key order only for one run of columns, among the keys that are equal before it. So the keys after `(1, 5)`
//! in an index `(a, b DESC)` are scanned as `a = 1 AND b > 5`, and if those are too few, as `a > 1`. Most keys are one run.

use oms_core::{Failure, Row};

use super::{
    PostgresSnapshotReader,
    query::{SelectStatement, TableQuery},
    rows::CopyRows,
    table_key::Direction,
};

impl PostgresSnapshotReader {
    /// Implements [`oms_core::SnapshotReader::chunk_end`].
    pub(super) async fn scan_to_chunk_end(
        &self,
        query: &TableQuery,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let key = &query.key;
        for run in key.runs()?.into_iter().rev() {
            let mut conditions = Vec::new();
            if let Some(after) = after {
                conditions = key.equal_in(0..run.start, after)?;
                conditions.push(key.compare(run.clone(), ">", after)?);
            } else if run.start > 0 {
                continue;
            }

            let order = key.order_by(run.clone(), Direction::Ascending);
            let found = self
                .one_key(query.key_at(&conditions, &order, rows.saturating_sub(1)))
                .await?;
            if found.is_some() {
                return self.first_key(query, found, run.end, Direction::Ascending).await;
            }
        }
        Ok(None)
    }

    /// The first key in a direction among those that equal `found` in the first `columns` columns, or among all without `found`.
    pub(super) async fn first_key(
        &self,
        query: &TableQuery,
        mut found: Option<Row>,
        columns: usize,
        direction: Direction,
    ) -> Result<Option<Row>, Failure> {
        let key = &query.key;
        for run in key.runs()? {
            if run.start < columns {
                continue;
            }
            let conditions = match &found {
                Some(found) => key.equal_in(0..run.start, found)?,
                None => Vec::new(),
            };

            let statement = query.key_at(&conditions, &key.order_by(run, direction), 0);
            match self.one_key(statement).await? {
                Some(first) => found = Some(first),
                None => break,
            }
        }
        Ok(found)
    }

    async fn one_key(&self, statement: SelectStatement) -> Result<Option<Row>, Failure> {
        let mut rows = CopyRows::start(&self.session, statement).await?;
        let batch = rows.next_batch(usize::MAX).await?;
        Ok(batch.and_then(|batch| batch.rows.into_iter().next()))
    }
}
