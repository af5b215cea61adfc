//! Asks the server for checksums of chunks and rows.

use async_trait::async_trait;
use mysql_async::Error;
use oms_core::{ChunkDigest, ChunkDigester, ChunkRange, DigestColumn, Failure, Row, RowDigest, TableSchema};

use super::{MysqlSnapshotReader, QueryContext, key_queries::first};
use crate::snapshot::{digest, wire_row::build};

impl MysqlSnapshotReader {
    /// Makes the connection free, and tries whether its server digests as it should, if that is not known.
    async fn can_digest(&mut self) -> Result<bool, Failure> {
        self.stop_reading().await?;
        self.conn().await?;
        if let Some(able) = self.digests {
            return Ok(able);
        }
        let flavor = self.flavor;
        let able = digest::is_right(self.conn().await?, flavor).await;
        let able = able.map_err(|e| self.fail(e))?;
        self.digests = Some(able);
        Ok(able)
    }

    /// Checksums are of the present rows.
    fn present(&self) -> QueryContext {
        QueryContext {
            as_of: None,
            ..self.view()
        }
    }

    async fn hash_queries(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<digest::ChunkHashQueries>, Failure> {
        let mut key = self.key_for_rows(table).await?;
        self.add_layout(&mut key).await?;
        digest::ChunkHashQueries::new(&key, range, columns, self.present())
    }

    /// Interprets the answer to a digest query. A server that refuses the statement may still give the rows; if not, reading them reports the cause.
    fn digest_result<T>(
        &self,
        found: Result<Option<T>, Error>,
        table: &TableSchema,
    ) -> Result<Option<T>, Failure> {
        match found {
            Err(Error::Server(e)) => {
                tracing::debug!(errno = e.code, table = %table.name, "a chunk got no checksum");
                Ok(None)
            }
            other => other.map_err(|e| self.fail(e).context(&table.name)),
        }
    }
}

#[async_trait]
impl ChunkDigester for MysqlSnapshotReader {
    async fn digest_chunk(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<ChunkDigest>, Failure> {
        if !self.can_digest().await? {
            return Ok(None);
        }
        let Some(rows) = self.hash_queries(table, range, columns).await? else {
            return Ok(None);
        };
        // A dropped call may have changed what the connection keeps.
        self.digested = None;
        let found = digest::ask(self.conn().await?, rows.together()).await;
        self.digested = found.is_ok().then_some(rows);
        self.digest_result(found, table)
    }

    async fn digest_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<Vec<RowDigest>>, Failure> {
        if !self.can_digest().await? {
            return Ok(None);
        }
        let Some(rows) = self.hash_queries(table, range, columns).await? else {
            return Ok(None);
        };
        let last = self.digested.clone();
        let found = digest::ask_each(self.conn().await?, &rows, last.as_ref()).await;
        self.digest_result(found, table)
    }

    async fn digested_key(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
        columns: &[DigestColumn],
    ) -> Result<Option<(Row, RowDigest)>, Failure> {
        if !self.can_digest().await? {
            return Ok(None);
        }
        let key = self.key_for_bounds(table).await?;
        if key.has_mixed_directions() || !key.is_fully_ranged() {
            // The server would sort or scan the rest of the table.
            return Ok(None);
        }

        let Some(sql) = digest::key_after(&key, after, rows, columns, self.flavor)? else {
            return Ok(None);
        };
        let found = first(self.conn().await?, sql).await;
        let Some(wire) = self.digest_result(found, table)? else {
            return Ok(None);
        };
        let digest = wire.get_opt::<Vec<u8>, _>(key.parts.len()).and_then(Result::ok);
        let Some(mut digest) = digest.and_then(|digits| RowDigest::try_from(digits).ok()) else {
            return Ok(None);
        };
        digest.make_ascii_lowercase();
        let key = build(&mut self.builder, key.columns().into_iter(), &wire, 1, self.side)?;
        Ok(Some((key, digest)))
    }
}
