//! Requirements that the server and tables must meet before anything is published. Both the precheck and the Store
//! check them.

use oms_core::{Failure, codes};

use crate::{
    capture::wal::FIRST_WITH_CAPTURE,
    catalog::{Relation, RelationKind, ReplicaIdentity, Table},
    connection::Session,
    sql,
};

/// Why the server cannot stream changes, and what to do.
pub(crate) async fn server_problem(session: &Session) -> Result<Option<Failure>, Failure> {
    let problem = |detail: &str| Ok(Some(Failure::new(codes::src::NO_LOGICAL_DECODING, detail)));
    if session.is_greenplum() || session.version < FIRST_WITH_CAPTURE {
        return problem(
            "changes are captured from PostgreSQL 10 and later, and not from Greenplum; stop the writers and leave out the step `incremental` (migrate --no-incremental)",
        );
    }
    let [level, is_standby] = session
        .texts("SELECT current_setting('wal_level'), pg_is_in_recovery()")
        .await?;
    if is_standby == "t" {
        problem("the server is a standby; name the primary in the data source")
    } else if level != "logical" {
        problem(&format!(
            "wal_level is {level}; run ALTER SYSTEM SET wal_level = logical; and restart the server (on RDS and Aurora set rds.logical_replication = 1 instead, on Cloud SQL cloudsql.logical_decoding = on)"
        ))
    } else if session
        .texts(&format!("SELECT {}", crate::capture::wal::may_read_positions()))
        .await?
        != ["t"]
    {
        problem(&format!(
            "the account may not read WAL positions; grant it EXECUTE on {}",
            crate::capture::wal::FUNCTIONS.join(", ")
        ))
    } else {
        Ok(None)
    }
}

/// The leaves of a table whose replica identity does not suffice.
pub(crate) fn unidentified(table: &Table, needs_old_rows: bool) -> impl Iterator<Item = &Relation> {
    table.leaves.iter().filter(move |leaf| match needs_old_rows {
        true => leaf.identity != ReplicaIdentity::Full,
        false => !table.is_identified(leaf),
    })
}

/// The statement that gives any table a sufficient replica identity.
pub(crate) fn identity_statement(leaf: &Relation) -> String {
    format!("ALTER TABLE {} REPLICA IDENTITY FULL;", sql::table(&leaf.name))
}

/// Why a table cannot be published whatever its replica identity.
pub(crate) fn unpublishable(table: &Table) -> Option<String> {
    let is_virtual = table.has_virtual_columns();
    let needs_full = unidentified(table, false).next().is_some();
    table.leaves.iter().find_map(|leaf| {
let name = sql::table(&leaf.name);
if leaf.kind != RelationKind::Table {
Some(format!("{name} is a foreign table"))
} else if !leaf.is_logged {
Some(format!("{name} is unlogged (ALTER TABLE {name} SET LOGGED;)"))
} else if is_virtual && (needs_full || leaf.identity == ReplicaIdentity::Full) {
Some(format!("{name} has a virtual generated column, so its updates would fail if it were published with REPLICA IDENTITY FULL"))
} else {
None
}
})
}
