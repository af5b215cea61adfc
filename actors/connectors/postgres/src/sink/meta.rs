//! omsnode's metadata tables at a destination. Their format is persistent: add columns with defaults, and change none.

use oms_core::{Epoch, Failure, ProjectId};

use crate::{capture::slot::Slot, connection::Session, sql};

/// A row for each component (lane -1) with the latest claim, one for each lane with what it has applied, and commit counters.
pub(super) const FENCE: &str = "omsnode_meta.fence";
/// Changed first by every transaction, so that readers of the log know whose it is.
pub(super) const MARKER: &str = "omsnode_meta.marker";
pub(super) const RECEIPT: &str = "omsnode_meta.receipt";
pub(super) const RECORD: &str = "omsnode_meta.record";

/// The advisory lock under which the tables are created and published.
const SETUP: &str = "SELECT pg_advisory_xact_lock(1869443950, 0)";

/// Whether the tables are there. One transaction creates all.
pub(super) async fn exists(session: &Session) -> Result<bool, Failure> {
    let query = "SELECT 1 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
        WHERE n.nspname = 'omsnode_meta' AND c.relname = 'marker'";
    Ok(session.texts(query).await? == ["1"])
}

pub(super) async fn create(session: &Session) -> Result<(), Failure> {
    if exists(session).await? {
        return Ok(());
    }
    // CREATE SCHEMA IF NOT EXISTS needs the privilege also where an administrator has created it.
    let statements = format!(
        "{SETUP}; \
         DO $$ BEGIN IF NOT EXISTS (SELECT 1 FROM pg_namespace WHERE nspname = 'omsnode_meta') THEN CREATE SCHEMA omsnode_meta; END IF; END $$; \
         CREATE TABLE IF NOT EXISTS {FENCE} (component text, lane int8, epoch int8, claim int8, state text, PRIMARY KEY (component, lane)); \
         CREATE TABLE IF NOT EXISTS {RECEIPT} (component text, table_schema text, table_name text, number int8, after bytea, \
           through bytea, row_count int8 NOT NULL, byte_count int8 NOT NULL, snapshot text, \
           PRIMARY KEY (component, table_schema, table_name, number)); \
         CREATE TABLE IF NOT EXISTS {RECORD} (component text, list text COLLATE \"C\", number numeric(20), content bytea NOT NULL, \
           PRIMARY KEY (component, list, number)); \
         CREATE TABLE IF NOT EXISTS {MARKER} (component text, process int4, PRIMARY KEY (component, process))"
    );
    session
        .execute(&statements)
        .await
        .map_err(|failure| failure.context("creating the schema omsnode_meta"))
}

/// As [`oms_connector::DestinationDatabase::drop_hidden_tables`].
pub(crate) async fn drop_if_unused(session: &Session) -> Result<(), Failure> {
    if !exists(session).await? {
        return Ok(());
    }

    // The removal of another component may drop the tables while this one waits for the lock.
    let statements = format!(
        "SET TRANSACTION READ WRITE; SET LOCAL lock_timeout = '2s'; {SETUP}; DO $$ BEGIN \
         IF to_regclass('{FENCE}') IS NULL THEN RETURN; END IF; \
         IF NOT EXISTS (SELECT FROM {FENCE} WHERE lane <> -1 OR epoch <> {} UNION ALL SELECT FROM {RECEIPT} UNION ALL SELECT FROM {RECORD}) \
         THEN DROP TABLE {FENCE}, {RECEIPT}, {RECORD}, {MARKER}; DROP SCHEMA omsnode_meta; END IF; END $$",
        Epoch::ENDED
    );
    session.execute(&statements).await
}

/// The publications of the project's family that lack the marker.
async fn unmarked_publications(session: &Session, project: &ProjectId) -> Result<Vec<String>, Failure> {
    let query = "SELECT p.pubname::text FROM pg_publication p WHERE left(p.pubname, length($1::text)) = $1::text \
        AND NOT EXISTS (SELECT 1 FROM pg_publication_rel r WHERE r.prpubid = p.oid AND r.prrelid = 'omsnode_meta.marker'::regclass)";
    let rows = session.rows(query, &[&Slot::family_prefix(project)]).await?;
    rows.iter().map(|row| session.get(row, 0)).collect()
}

/// Whether every capture of the project's family is sent the marker.
pub(crate) async fn has_marker(session: &Session, project: &ProjectId) -> Result<bool, Failure> {
    Ok(exists(session).await? && unmarked_publications(session, project).await?.is_empty())
}

/// Adds the marker, if there is one, to the publications of the project's family.
///
/// Called after the marker is created and after a publication is, so whichever comes second finds the other.
pub(crate) async fn publish_marker(session: &Session, project: &ProjectId) -> Result<(), Failure> {
    if !exists(session).await? {
        return Ok(());
    }
    for publication in unmarked_publications(session, project).await? {
        let statement = format!(
            "SET TRANSACTION READ WRITE; {SETUP}; ALTER PUBLICATION {} ADD TABLE {MARKER}",
            sql::identifier(&publication)
        );
        // Another component may have added it meanwhile.
        if let Err(failure) = session.execute(&statement).await
            && unmarked_publications(session, project)
                .await?
                .contains(&publication)
        {
            return Err(failure.context("publishing the marker that prevents loops"));
        }
    }
    Ok(())
}
