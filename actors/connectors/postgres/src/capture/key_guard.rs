//! An event trigger that keeps a published table writable when the application drops its key.
//!
//! PostgreSQL refuses UPDATE and DELETE of a published table without a replica identity. The catalogue watch cannot help a
//! transaction that drops the key and then updates, so the trigger sets `REPLICA IDENTITY FULL` within that transaction.

use oms_core::Failure;

use crate::{connection::Session, sql::dollar_quoted};

/// The name of the trigger and of its function's schema. The administrator owns both, because the function runs in everybody's DDL.
pub(crate) const NAME: &str = "omsnode_key_guard";

/// The function runs with the rights of the statement's author, touches only tables that the statement has locked, and
/// never fails it.
const FUNCTION: &str = "DECLARE t regclass; BEGIN \
    IF current_setting('omsnode.in_key_guard', true) = 'on' THEN RETURN; END IF; \
    PERFORM set_config('omsnode.in_key_guard', 'on', true); \
    FOR t IN WITH RECURSIVE published (id) AS (\
    SELECT r.prrelid FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE p.pubname ~ '^omsnode_' \
    UNION SELECT c.oid FROM published JOIN pg_inherits i ON i.inhparent = id JOIN pg_class c ON c.oid = i.inhrelid AND c.relispartition) \
    SELECT c.oid FROM published JOIN pg_class c ON c.oid = id WHERE c.relkind = 'r' AND c.relreplident <> 'f' \
    AND NOT EXISTS (SELECT 1 FROM pg_index i WHERE i.indrelid = c.oid AND i.indisvalid AND i.indimmediate \
    AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END) \
    AND c.oid IN (SELECT relation FROM pg_locks WHERE pid = pg_backend_pid() AND mode = 'AccessExclusiveLock') \
    LOOP EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', t); \
    RAISE NOTICE 'omsnode publishes %, which has no key now: REPLICA IDENTITY FULL is set', t; END LOOP; \
    PERFORM set_config('omsnode.in_key_guard', 'off', true); \
    EXCEPTION WHEN OTHERS THEN RAISE WARNING 'omsnode_key_guard: %', SQLERRM; END";

/// Creates the trigger unless it exists. Where the administrator may not, it only warns.
pub(crate) fn statement() -> String {
    let body = format!(
        "BEGIN IF NOT EXISTS (SELECT 1 FROM pg_event_trigger WHERE evtname = '{NAME}') AND to_regclass('pg_catalog.pg_publication') IS NOT NULL THEN \
         CREATE SCHEMA {NAME}; CREATE FUNCTION {NAME}.keep_replica_identity() RETURNS event_trigger LANGUAGE plpgsql \
         SET search_path = pg_catalog, pg_temp AS $function$ {FUNCTION} $function$; \
         CREATE EVENT TRIGGER {NAME} ON ddl_command_end WHEN TAG IN ('ALTER TABLE', 'DROP INDEX') \
         EXECUTE PROCEDURE {NAME}.keep_replica_identity(); END IF; \
         EXCEPTION WHEN insufficient_privilege OR duplicate_schema THEN RAISE WARNING '{NAME} was not created: %', SQLERRM; END"
    );
    format!("DO {};", dollar_quoted(&body))
}

/// Whether the database has the trigger, and it fires for applications.
pub(crate) async fn is_enabled(session: &Session) -> Result<bool, Failure> {
    let query = "SELECT 1 FROM pg_event_trigger WHERE evtname::text = $1 AND evtenabled IN ('O', 'A')";
    Ok(!session.rows(query, &[&NAME]).await?.is_empty())
}
