//! Lists the sessions whose roles can write a project's tables.

use oms_connector::ClientSession;
use oms_core::{Failure, TableName};

use crate::connection::Session;

/// Every account sees the roles of all sessions. It sees their addresses and ages only with `pg_read_all_stats`.
const QUERY: &str = "SELECT a.usename::text, coalesce(host(a.client_addr), ''), \
      coalesce(extract(epoch FROM now() - a.backend_start)::int8, 0) \
    FROM pg_stat_activity a WHERE a.datname = current_database() AND a.usename IS NOT NULL \
      AND NOT (a.usename = current_user AND a.application_name = 'omsnode') AND a.pid NOT IN (SELECT pid FROM pg_stat_replication) \
      AND EXISTS (SELECT 1 FROM unnest($1::text[], $2::text[]) AS t (schema, name) JOIN pg_namespace n ON n.nspname::text = t.schema \
        JOIN pg_class c ON c.relnamespace = n.oid AND c.relname::text = t.name \
        JOIN pg_roles r ON pg_has_role(a.usesysid, r.oid, 'MEMBER') \
        WHERE has_table_privilege(r.oid, c.oid, 'DELETE, TRUNCATE') OR has_any_column_privilege(r.oid, c.oid, 'INSERT, UPDATE'))";

/// As [`oms_connector::SourceDatabase::writer_sessions`].
pub(crate) async fn list(session: &Session, tables: &[TableName]) -> Result<Vec<ClientSession>, Failure> {
    let schemas: Vec<&str> = tables.iter().map(|table| table.database.as_str()).collect();
    let names: Vec<&str> = tables.iter().map(|table| table.table.as_str()).collect();

    let mut all = Vec::new();
    for row in &session.rows(QUERY, &[&schemas, &names]).await? {
        all.push(ClientSession {
            user: session.get(row, 0)?,
            host: session.get(row, 1)?,
            age_seconds: session.get::<i64>(row, 2)?.max(0).unsigned_abs(),
        });
    }
    Ok(all)
}
