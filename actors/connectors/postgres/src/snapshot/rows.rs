//! Parses the rows of a COPY in text format.

use std::pin::Pin;

use futures::StreamExt as _;
use oms_core::{Failure, Row, RowBatch, RowBuilder, TableName, Value, codes};
use oms_session::{activity::Activity, limit::SilenceLimit};
use tokio::time::Instant;
use tokio_postgres::CopyOutStream;

use super::query::SelectStatement;
use crate::{
    connection::{Session, Side, failure},
    types::{Substitution, TypeKind},
};

pub(super) struct CopyRows {
    /// Each message is one row. `None` at the end.
    stream: Option<Pin<Box<CopyOutStream>>>,
    began: Instant,
    server_limit: SilenceLimit,
    activity: Activity,
    side: Side,
    table: TableName,
    kinds: Vec<(TypeKind, Substitution)>,
    builder: RowBuilder,
    unescaped: Vec<u8>,
    scratch: Vec<u8>,
}

impl CopyRows {
    pub(super) async fn start(session: &Session, select: SelectStatement) -> Result<Self, Failure> {
        let started = session
            .client()
            .copy_out(&format!("COPY ({}) TO STDOUT", select.sql))
            .await;
        let stream = started.map_err(|e| failure(e, session.side).context(&select.table))?;
        Ok(Self {
            stream: Some(Box::pin(stream)),
            began: Instant::now(),
            server_limit: session.server_limit.clone(),
            activity: session.activity.clone(),
            side: session.side,
            table: select.table,
            kinds: select.kinds,
            builder: RowBuilder::new(),
            unescaped: Vec::new(),
            scratch: Vec::new(),
        })
    }

    pub(super) fn has_ended(&self) -> bool {
        self.stream.is_none()
    }

    /// As [`oms_core::SnapshotReader::next_batch`].
    pub(super) async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        let took = self.began.elapsed();
        self.server_limit.note_work(took);

        let mut batch = RowBatch::default();
        while batch.rows.is_empty() || batch.bytes < max_bytes as u64 {
            let Some(stream) = &mut self.stream else { break };
            let Some(line) = stream.next().await else {
                self.stream = None;
                break;
            };
            if line.as_ref().is_err_and(|error| error.as_db_error().is_none()) {
                let arrived_for = self
                    .activity
                    .last()
                    .map(|last| last.saturating_duration_since(self.began));
                self.server_limit
                    .note_interrupted(took.max(arrived_for.unwrap_or_default()));
            }
            let line = line.map_err(|e| failure(e, self.side).context(&self.table))?;
            let malformed =
                || Failure::new(codes::src::STATEMENT_FAILED, "COPY sent a row with other columns");
            let row = self.row(&line).ok_or_else(|| malformed().context(&self.table))?;
            batch.bytes += row.size() as u64;
            batch.rows.push(row);
        }
        Ok((!batch.rows.is_empty()).then_some(batch))
    }

    fn row(&mut self, mut line: &[u8]) -> Option<Row> {
        self.builder.begin(self.kinds.len().try_into().ok()?);
        line.ends_with(b"\n").then_some(())?;
        for (kind, substitution) in &self.kinds {
            let first = memchr::memchr3(b'\t', b'\n', b'\\', line)?;
            let is_escaped = line.get(first) == Some(&b'\\');
            let end = if is_escaped {
                memchr::memchr2(b'\t', b'\n', line)?
            } else {
                first
            };
            match line.get(..end)? {
                b"\\N" => self.builder.push(Value::Null),
                field if is_escaped => {
                    unescape(field, &mut self.unescaped)?;
                    substitution.push(&mut self.builder, kind, &self.unescaped, &mut self.scratch);
                }
                field => substitution.push(&mut self.builder, kind, field, &mut self.scratch),
            }
            line = line.get(end + 1..)?;
        }
        (line.is_empty() || self.kinds.is_empty()).then_some(())?;
        self.builder.finish().ok()
    }
}

/// COPY TO writes no octal or hexadecimal escapes.
fn unescape(mut field: &[u8], out: &mut Vec<u8>) -> Option<()> {
    out.clear();
    while let Some(at) = memchr::memchr(b'\\', field) {
        out.extend_from_slice(field.get(..at)?);
        out.push(match field.get(at + 1)? {
            b'b' => 8,
            b't' => 9,
            b'n' => 10,
            b'v' => 11,
            b'f' => 12,
            b'r' => 13,
            b'\\' => b'\\',
            _ => return None,
        });
        field = field.get(at + 2..)?;
    }
    out.extend_from_slice(field);
    Some(())
}
