//! Reads and writes the records that a component stores at the destination.

use std::ops::Range;

use async_trait::async_trait;
use oms_core::{ComponentId, Failure, Record, RecordReader, RecordWriter};
use tokio::sync::Mutex;

use super::{
    fence::ClaimHolder,
    impossible,
    meta::{self, RECORD},
    statements::counts,
    writing_session,
};
use crate::{
    connection::{Endpoint, Session},
    sql,
};

/// Records that one transaction removes at most.
const MAX_REMOVED_RECORDS: u64 = 1_000;

/// A connection that is kept between calls. One that a call does not give back, because it failed or was dropped, is closed.
#[derive(derive_more::Debug)]
#[debug("{:?}", self.endpoint)]
struct CachedSession {
    endpoint: Endpoint,
    session: Mutex<Option<Session>>,
}

impl CachedSession {
    fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            session: Mutex::default(),
        }
    }

    async fn with<T>(&self, work: impl AsyncFnOnce(&Session) -> Result<T, Failure>) -> Result<T, Failure> {
        let mut kept = self.session.lock().await;
        let session = match kept.take() {
            Some(session) if !session.is_closed() => session,
            _ => writing_session(&self.endpoint).await?,
        };
        let done = work(&session).await?;
        *kept = Some(session);
        Ok(done)
    }
}

#[derive(Debug)]
pub(super) struct PostgresRecordReader {
    endpoint: Endpoint,
    component: ComponentId,
}

impl PostgresRecordReader {
    pub(super) fn new(endpoint: Endpoint, component: ComponentId) -> Self {
        Self { endpoint, component }
    }

    async fn select(
        &self,
        session: &Session,
        list: &str,
        from: u64,
        limit: u32,
    ) -> Result<Vec<Record>, Failure> {
        if !meta::exists(session).await? {
            return Ok(Vec::new());
        }
        let query = format!(
            "SELECT r.number::text, content FROM {RECORD} r WHERE component = $1 AND list = $2 AND r.number >= {from} ORDER BY r.number LIMIT {limit}"
        );
        let rows = session
            .rows(&query, &[&self.component.to_string(), &list])
            .await?;
        let records = rows.iter().map(|row| {
            Ok(Record {
                list: list.to_owned(),
                number: session
                    .get::<&str>(row, 0)?
                    .parse()
                    .map_err(|_| impossible(format!("a record of {list} has no number")))?,
                content: session.get::<Vec<u8>>(row, 1)?.into(),
            })
        });
        records.collect()
    }
}

#[async_trait]
impl RecordReader for PostgresRecordReader {
    async fn read(&self, list: &str, from: u64, limit: u32) -> Result<Vec<Record>, Failure> {
        self.select(&writing_session(&self.endpoint).await?, list, from, limit)
            .await
    }
}

#[derive(Debug)]
pub(super) struct PostgresRecordWriter {
    connection: CachedSession,
    holder: ClaimHolder,
}

impl PostgresRecordWriter {
    pub(super) fn new(endpoint: Endpoint, holder: ClaimHolder) -> Self {
        Self {
            connection: CachedSession::new(endpoint),
            holder,
        }
    }

    /// Executes statements in a fenced transaction, and gives the rows that they found.
    async fn transaction(&self, statements: &str) -> Result<u64, Failure> {
        let work = async |session: &Session| {
            self.holder.begin(session).await?;
            let rows = counts(session, statements).await?.iter().sum();
            self.holder.commit(session, "").await.map(|()| rows)
        };
        self.connection.with(work).await
    }

    async fn remove(&self, condition: &str) -> Result<(), Failure> {
        let component = self.holder.component();
        let delete = format!(
            "DELETE FROM {RECORD} WHERE ctid = ANY (ARRAY(SELECT ctid FROM {RECORD} WHERE component = {component} AND {condition} \
             ORDER BY list, number LIMIT {MAX_REMOVED_RECORDS}))"
        );
        while self.transaction(&delete).await? == MAX_REMOVED_RECORDS {}
        Ok(())
    }
}

#[async_trait]
impl RecordWriter for PostgresRecordWriter {
    async fn put(&self, records: &[Record]) -> Result<(), Failure> {
        let upsert = |Record {
                          list,
                          number,
                          content,
                      }: &Record| {
            format!(
                "INSERT INTO {RECORD} VALUES ({}, {}, {number}, decode('{}', 'hex')) \
                 ON CONFLICT (component, list, number) DO UPDATE SET content = excluded.content;",
                self.holder.component(),
                sql::string(list),
                hex::encode(content)
            )
        };
        self.transaction(&records.iter().map(upsert).collect::<String>())
            .await
            .map(drop)
    }

    async fn remove_range(&self, list: &str, numbers: Range<u64>) -> Result<(), Failure> {
        self.remove(&format!(
            "list = {} AND number >= {} AND number < {}",
            sql::string(list),
            numbers.start,
            numbers.end
        ))
        .await
    }

    async fn remove_lists(&self, group: &str) -> Result<(), Failure> {
        // `0` follows `/`.
        let (first, beyond) = (
            sql::string(&format!("{group}/")),
            sql::string(&format!("{group}0")),
        );
        self.remove(&format!("list >= {first} AND list < {beyond}")).await
    }
}
