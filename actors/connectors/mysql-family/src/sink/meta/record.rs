//! Reads and writes the records that components store in the destination's hidden database.

use std::{ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{ComponentId, Epoch, Failure, Record, RecordReader, RecordWriter};
use tokio::{sync::Mutex, time::Instant};

use super::fence::{COMPONENT_ROW, ClaimHolder, Fence, TransactionPrelude, component_literal};
use crate::{
    connection::ServerInfo,
    sink::{
        claim::WriterRow,
        encoding::literal,
        session::{Session, SinkContext, StatementOutcome},
    },
};

/// A connection that was idle for longer is replaced, since a proxy or firewall may have closed it.
const MAX_IDLE_TIME: Duration = Duration::from_secs(20);

/// Length in bytes at which a statement takes no further record.
const STATEMENT_BYTES: usize = 256 << 10;

/// Records that one transaction removes at most.
const REMOVE_ROWS: u64 = 500;

fn name_literal(value: &str) -> String {
    let mut out = Vec::new();
    literal::bytes(&mut out, value.as_bytes());
    // Names of lists and components are ASCII, so this never replaces anything.
    String::from_utf8_lossy(&out).into_owned()
}

/// As [`oms_core::Sink::records_of_ended`]. The small fence table gives the prefixes of the records' key.
pub(crate) async fn read_of_ended(session: &mut Session, list: &str) -> Result<Vec<Bytes>, Failure> {
    let sql = format!(
        "SELECT r.content FROM {} f JOIN {} r ON r.component=f.component AND r.list_name={} \
         WHERE f.lane={COMPONENT_ROW} AND f.epoch={}",
        session.meta().fence(),
        session.meta().record(),
        name_literal(list),
        Epoch::ENDED,
    );

    match session.rows::<(Vec<u8>,)>(sql).await {
        Ok(found) => Ok(found.into_iter().map(|(content,)| Bytes::from(content)).collect()),
        // Nothing was ever written here.
        Err(error) if error.is_missing_table() => Ok(Vec::new()),
        Err(error) => Err(error.failure.context("reading records")),
    }
}

/// Reads the records of a component.
#[derive(Debug)]
pub(crate) struct MysqlRecordReader {
    shared: Arc<SinkContext>,
    component: ComponentId,
}

impl MysqlRecordReader {
    pub(crate) fn new(shared: Arc<SinkContext>, component: ComponentId) -> Self {
        Self { shared, component }
    }
}

#[async_trait]
impl RecordReader for MysqlRecordReader {
    async fn read(&self, list: &str, from: u64, limit: u32) -> Result<Vec<Record>, Failure> {
        let mut session = Session::open(&self.shared).await?;
        let sql = format!(
            "SELECT item, content FROM {} WHERE component={} AND list_name={} AND item>={from} ORDER BY item \
             LIMIT {limit}",
            session.meta().record(),
            component_literal(&self.component),
            name_literal(list),
        );
        let found: Vec<(u64, Vec<u8>)> = match session.rows(sql).await {
            Ok(found) => found,
            // Nothing was ever written here.
            Err(error) if error.is_missing_table() => Vec::new(),
            Err(error) => return Err(error.failure.context("reading records")),
        };

        let record = |(number, content)| Record {
            list: list.to_owned(),
            number,
            content: Bytes::from(content),
        };
        Ok(found.into_iter().map(record).collect())
    }
}

/// Writes the records of a component, on a connection that it keeps while it is used.
#[derive(Debug)]
pub(crate) struct MysqlRecordWriter {
    shared: Arc<SinkContext>,
    server: Arc<ServerInfo>,
    holder: Arc<ClaimHolder>,
    row: WriterRow,
    open: Mutex<Option<FencedSession>>,
}

#[derive(Debug)]
struct FencedSession {
    session: Session,
    fence: Fence,
    used: Instant,
}

impl MysqlRecordWriter {
    pub(crate) fn new(
        shared: Arc<SinkContext>,
        server: Arc<ServerInfo>,
        holder: Arc<ClaimHolder>,
        row: WriterRow,
    ) -> Self {
        Self {
            shared,
            server,
            holder,
            row,
            open: Mutex::new(None),
        }
    }

    async fn connect(&self) -> Result<FencedSession, Failure> {
        let mut session = Session::open_known(&self.shared, &self.server)
            .await?
            .with_deadline();
        let fence = Fence::open(&mut session, &self.holder, self.row.lane()).await?;
        Ok(FencedSession {
            session,
            fence,
            used: Instant::now(),
        })
    }

    /// Executes the statements in one fenced transaction. Returns the number of rows that the last one affected.
    async fn transact(&self, statements: &[Vec<u8>]) -> Result<u64, Failure> {
        let mut slot = self.open.lock().await;
        // The session is taken out while in use, so an error or a cancelled call drops it, and the server rolls back.
        let mut open = match slot.take().filter(|open| open.used.elapsed() < MAX_IDLE_TIME) {
            Some(open) => open,
            None => self.connect().await?,
        };

        let FencedSession { session, fence, .. } = &mut open;
        let mut prelude = Some(fence.prelude(session).await?);
        let mut affected = 0;
        for statement in statements {
            let outcomes = match prelude.take() {
                Some(prelude) => run_after_prelude(session, &prelude, statement).await,
                None => session.run_all(statement, 1).await.map_err(Failure::from),
            };
            affected = outcomes
                .map_err(|failure| failure.context("writing records"))?
                .last()
                .map_or(0, |last| last.affected);
        }

        fence.commit(session, None, &[]).await?;
        open.used = Instant::now();
        *slot = Some(open);
        Ok(affected)
    }

    async fn remove(&self, condition: &str) -> Result<(), Failure> {
        let sql = format!(
            "DELETE FROM {} WHERE component={} AND {condition} ORDER BY list_name, item LIMIT {REMOVE_ROWS}",
            self.shared.meta.record(),
            self.holder.component_literal(),
        );
        let sql = [sql.into_bytes()];
        while self.transact(&sql).await? >= REMOVE_ROWS {}
        Ok(())
    }
}

/// Executes the first statement of a transaction in one packet with its prelude, and checks the fence.
async fn run_after_prelude(
    session: &mut Session,
    prelude: &TransactionPrelude,
    statement: &[u8],
) -> Result<Vec<StatementOutcome>, Failure> {
    let packet = [prelude.sql(), statement].concat();
    let result = session.run_all(&packet, TransactionPrelude::STATEMENTS + 1).await;
    let outcomes = result.map_err(|error| prelude.refusal(&error).unwrap_or(error.failure))?;
    prelude.verify(&outcomes)?;
    Ok(outcomes)
}

#[async_trait]
impl RecordWriter for MysqlRecordWriter {
    async fn put(&self, records: &[Record]) -> Result<(), Failure> {
        let component = self.holder.component_literal();
        let mut statements: Vec<Vec<u8>> = Vec::new();
        for record in records {
            let sql = match statements.last_mut() {
                Some(last) if last.len() + record.content.len() < STATEMENT_BYTES => {
                    last.push(b',');
                    last
                }
                _ => {
                    let table = self.shared.meta.record();
                    let columns = "component, list_name, item, epoch, content";
                    statements.push(format!("REPLACE INTO {table} ({columns}) VALUES ").into_bytes());
                    let Some(new) = statements.last_mut() else {
                        continue;
                    };
                    new
                }
            };

            let start = format!(
                "({component},{},{},{},",
                name_literal(&record.list),
                record.number,
                self.holder.epoch
            );
            sql.extend_from_slice(start.as_bytes());
            literal::bytes(sql, &record.content);
            sql.push(b')');
        }

        if !statements.is_empty() {
            self.transact(&statements).await?;
        }
        Ok(())
    }

    async fn remove_range(&self, list: &str, numbers: Range<u64>) -> Result<(), Failure> {
        self.remove(&format!(
            "list_name={} AND item>={} AND item<{}",
            name_literal(list),
            numbers.start,
            numbers.end
        ))
        .await
    }

    async fn remove_lists(&self, group: &str) -> Result<(), Failure> {
        // All names that begin with `<group>/`: '0' is the byte after '/'.
        let first = format!("{group}/");
        let beyond = format!("{group}0");
        self.remove(&format!(
            "list_name>={} AND list_name<{}",
            name_literal(&first),
            name_literal(&beyond)
        ))
        .await
    }
}
