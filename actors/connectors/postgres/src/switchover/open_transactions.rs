//! Lists the open transactions that have written, or that keep omsnode waiting.

use oms_connector::{OpenTransaction, WaitCause, WaitingRequest};
use oms_core::{Failure, TableName};
use tokio_postgres::Row;

use crate::connection::Session;

/// Every account sees all locks. It sees the address and the age of other accounts' sessions only with `pg_read_all_stats`.
const QUERY: &str = "WITH RECURSIVE moved (oid) AS ( \
      SELECT c.oid FROM unnest($1::text[], $2::text[]) AS t (schema, name) JOIN pg_namespace n ON n.nspname::text = t.schema \
      JOIN pg_class c ON c.relnamespace = n.oid AND c.relname::text = t.name \
      UNION SELECT i.inhrelid FROM pg_inherits i JOIN moved m ON m.oid = i.inhparent) \
    SELECT DISTINCT l.virtualtransaction, l.pid::text, coalesce(a.usename::text, ''), coalesce(host(a.client_addr), ''), \
      extract(epoch FROM now() - a.xact_start)::int8 \
    FROM pg_locks l JOIN pg_stat_activity a ON a.pid = l.pid \
    WHERE l.locktype = 'relation' AND l.mode IN ('RowExclusiveLock', 'AccessExclusiveLock') \
      AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database()) \
      AND l.relation IN (SELECT oid FROM moved) AND a.usename IS NOT NULL";

/// Returns the columns of [`QUERY`].
const WRITERS: &str = "SELECT backend_xid::text, pid::text, coalesce(usename::text, ''), coalesce(host(client_addr), ''), \
      extract(epoch FROM now() - xact_start)::int8 FROM pg_stat_activity WHERE backend_xid IS NOT NULL AND datname = current_database() \
    UNION ALL SELECT transaction::text, '(prepared transaction ' || quote_literal(gid) || ')', coalesce(owner::text, ''), '', \
      extract(epoch FROM now() - prepared)::int8 FROM pg_prepared_xacts WHERE database = current_database()";

/// The first `server_version_num` with `pg_blocking_pids`.
const FIRST_WITH_BLOCKERS: u32 = 90_600;

/// The statements of omsnode's sessions but for WAL streams, those that wait for a lock first.
const RUNNING: &str = "SELECT pid, extract(epoch FROM now() - query_start)::int8, coalesce(wait_event_type = 'Lock', false) \
    FROM pg_stat_activity WHERE application_name = 'omsnode' AND usename = session_user AND datname = current_database() \
      AND state = 'active' AND pid <> pg_backend_pid() AND query NOT LIKE 'START_REPLICATION%' AND query_start IS NOT NULL \
    ORDER BY 3 DESC, 2 DESC LIMIT 1";

/// Returns the columns of [`QUERY`]. A prepared transaction has the process id 0.
const BLOCKERS: &str = "SELECT '', pid::text, coalesce(usename::text, ''), coalesce(host(client_addr), ''), \
      extract(epoch FROM now() - xact_start)::int8 FROM pg_stat_activity WHERE pid = ANY (pg_blocking_pids($1)) \
    UNION ALL SELECT transaction::text, '(prepared transaction ' || quote_literal(gid) || ')', coalesce(owner::text, ''), '', \
      extract(epoch FROM now() - prepared)::int8 FROM pg_prepared_xacts WHERE 0 = ANY (pg_blocking_pids($1))";

/// As [`oms_connector::Database::waiting_request`]. The creation of a slot waits for open transactions by their locks.
pub(crate) async fn waiting_request(session: &Session) -> Result<Option<WaitingRequest>, Failure> {
    if session.version < FIRST_WITH_BLOCKERS {
        return Ok(None);
    }
    let Some(running) = session.rows(RUNNING, &[]).await?.pop() else {
        return Ok(None);
    };

    let process: i32 = session.get(&running, 0)?;
    let cause = match session.get(&running, 2)? {
        true => WaitCause::Lock(read(session, &session.rows(BLOCKERS, &[&process]).await?)?),
        false => WaitCause::Unknown(Vec::new()),
    };
    Ok(Some(WaitingRequest {
        session: process.to_string(),
        seconds: session.get::<i64>(&running, 1)?.max(0).unsigned_abs(),
        cause,
    }))
}

/// The transactions that hold or await a writer's lock on the tables or their partitions.
pub(crate) async fn list(session: &Session, tables: &[TableName]) -> Result<Vec<OpenTransaction>, Failure> {
    let schemas: Vec<&str> = tables.iter().map(|table| table.database.as_str()).collect();
    let names: Vec<&str> = tables.iter().map(|table| table.table.as_str()).collect();
    read(session, &session.rows(QUERY, &[&schemas, &names]).await?)
}

/// The transactions that have written anything in the session's database.
pub(crate) async fn of_database(session: &Session) -> Result<Vec<OpenTransaction>, Failure> {
    read(session, &session.rows(WRITERS, &[]).await?)
}

fn read(session: &Session, rows: &[Row]) -> Result<Vec<OpenTransaction>, Failure> {
    let mut all = Vec::new();
    for row in rows {
        all.push(OpenTransaction {
            id: session.get(row, 0)?,
            session: session.get(row, 1)?,
            user: session.get(row, 2)?,
            host: session.get(row, 3)?,
            age_seconds: session
                .get::<Option<i64>>(row, 4)?
                .map(|age| age.max(0).unsigned_abs()),
            other_database: None,
        });
    }
    Ok(all)
}
