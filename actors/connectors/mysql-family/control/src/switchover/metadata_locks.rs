//! Finds the sessions whose metadata locks would hold up a switchover's DDL at MySQL and MariaDB. A transaction keeps such a lock
//! on every table that it has read.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{LockWait, OpenTransaction};
use oms_core::{Failure, TableName};
use oms_mysql_family::{
    connection::{Endpoint, Side},
    sink::LOOKUP_INDEX,
};
use oms_plan::is_deferred;
use oms_proto::v1::ObjectKind;

use super::{
    SwitchoverServers,
    activation::saved_programs,
    conversion_triggers,
    writer_sessions::{Process, processes},
};
use crate::server::ServerSession;

/// The instrument is off by default before MySQL 8.
const GRANTED_LOCKS: &str = "SELECT t.processlist_id, l.object_schema, l.object_name FROM performance_schema.metadata_locks l \
    JOIN performance_schema.threads t ON t.thread_id = l.owner_thread_id WHERE l.object_type = 'TABLE' AND l.lock_status = 'GRANTED'";
/// `trx_started` is in the system's time zone.
const TRANSACTION_AGES: &str = "SELECT trx_mysql_thread_id, \
    TIMESTAMPDIFF(SECOND, trx_started, CONVERT_TZ(NOW(), @@session.time_zone, 'SYSTEM')) FROM information_schema.innodb_trx";

/// As [`oms_connector::ServerObjects::try_locks`].
pub(super) async fn try_locks(ends: &SwitchoverServers) -> Result<Option<LockWait>, Failure> {
    let at_source = async {
        let mut source = ServerSession::open(&ends.source, Side::Source).await?;
        if !source.has_metadata_locks() || !ends.has_reverse() {
            return Ok(None);
        }
        let tables = altered_at_source(ends, &mut source).await?;
        try_tables(&mut source, tables).await
    };
    let at_destination = async {
        let mut destination = ServerSession::open(&ends.destination, Side::Destination).await?;
        if !destination.has_metadata_locks() {
            return Ok(None);
        }
        let tables = altered_at_destination(ends, &mut destination).await?;
        try_tables(&mut destination, tables).await
    };

    let (at_source, at_destination) = tokio::try_join!(Box::pin(at_source), Box::pin(at_destination))?;
    Ok(at_source.or(at_destination))
}

/// As [`oms_connector::ServerObjects::lock_wait`].
pub(super) async fn lock_wait(ends: &SwitchoverServers) -> Result<Option<LockWait>, Failure> {
    for (endpoint, side) in [
        (&ends.source, Side::Source),
        (&ends.destination, Side::Destination),
    ] {
        if let Some(wait) = Box::pin(lock_wait_at(endpoint, side)).await? {
            return Ok(Some(wait));
        }
    }
    Ok(None)
}

async fn lock_wait_at(endpoint: &Endpoint, side: Side) -> Result<Option<LockWait>, Failure> {
    let mut server = ServerSession::open(endpoint, side).await?;
    if !server.has_metadata_locks() {
        return Ok(None);
    }

    let own_user = server.current_user_name().await?;
    let all = processes(&mut server).await?.unwrap_or_default();
    match all.iter().any(|p| p.user == own_user && p.awaits_metadata_lock()) {
        true => describe(&mut server, BTreeSet::new()).await.map(Some),
        false => Ok(None),
    }
}

/// The tables whose triggers are replaced for reverse replication.
async fn altered_at_source(
    ends: &SwitchoverServers,
    source: &mut ServerSession,
) -> Result<BTreeSet<TableName>, Failure> {
    let saved = saved_programs(ends, "trigger")
        .into_iter()
        .map(|(_, trigger)| trigger);
    let mut tables: BTreeSet<TableName> = saved
        .filter(|trigger| !trigger.database.is_empty())
        .map(|trigger| TableName::new(&trigger.database, &trigger.table))
        .collect();

    let own = Box::pin(conversion_triggers::find(&ends.scope, source)).await?;
    tables.extend(
        own.iter()
            .map(|trigger| TableName::new(&trigger.database, &trigger.table)),
    );
    Ok(tables)
}

/// The tables that get or lose a trigger, a constraint or an index. A counter is raised without DDL if its table is locked.
async fn altered_at_destination(
    ends: &SwitchoverServers,
    destination: &mut ServerSession,
) -> Result<BTreeSet<TableName>, Failure> {
    let renamed: BTreeMap<TableName, TableName> = ends.all_tables().into_iter().collect();
    let deferred = || ends.record.objects.iter().filter(|object| is_deferred(object));
    // A foreign key also locks its parent.
    if deferred().any(|object| object.kind() == ObjectKind::ForeignKey) {
        return Ok(renamed.into_values().collect());
    }

    let mut tables: BTreeSet<TableName> = deferred()
        .map(|object| TableName::new(&object.destination_database, &object.destination_table))
        .collect();
    for (_, trigger) in saved_programs(ends, "trigger") {
        let table = renamed
            .get(&TableName::new(&trigger.database, &trigger.table))
            .cloned();
        tables.insert(table.unwrap_or_else(|| TableName::new(&trigger.destination_database, &trigger.table)));
    }
    let guarded = ends.earlier.iter().filter_map(|item| item.program.as_ref());
    let guarded = guarded.filter(|program| program.kind == "trigger");
    tables.extend(guarded.map(|trigger| TableName::new(&trigger.database, &trigger.table)));

    let databases: BTreeSet<&str> = renamed.values().map(|table| table.database.as_str()).collect();
    for database in databases {
        let query = oms_mysql_family::connection::bound(
            "SELECT DISTINCT table_name FROM information_schema.statistics WHERE index_name = ? AND table_schema = ?",
            &[LOOKUP_INDEX, database],
        );
        let indexed = destination.rows(&query).await?.unwrap_or_default();
        tables.extend(
            indexed
                .concat()
                .into_iter()
                .map(|table| TableName::new(database, table)),
        );
    }

    let own: BTreeSet<TableName> = renamed.values().map(|table| destination.folded(table)).collect();
    tables.retain(|table| own.contains(&destination.folded(table)));
    Ok(tables)
}

/// Renames the tables to their own names. The server takes all exclusive locks, and then refuses that, because the first name is
/// taken. Unlike LOCK TABLES, it needs no privilege that the switchover lacks otherwise.
async fn try_tables(
    server: &mut ServerSession,
    tables: BTreeSet<TableName>,
) -> Result<Option<LockWait>, Failure> {
    if tables.is_empty() {
        return Ok(None);
    }
    let renames: Vec<String> = tables.iter().map(|table| format!("{table} TO {table}")).collect();

    match server
        .execute_unless_locked(&format!("RENAME TABLE {}", renames.join(", ")))
        .await?
    {
        Some(_) => Ok(None),
        None => describe(server, tables).await.map(Some),
    }
}

/// Names the holders of locks on these tables, or on any if there are none.
pub(crate) async fn describe(
    server: &mut ServerSession,
    tables: BTreeSet<TableName>,
) -> Result<LockWait, Failure> {
    let folded: BTreeSet<TableName> = tables.iter().map(|table| server.folded(table)).collect();
    let mut lockers: BTreeSet<String> = BTreeSet::new();
    let mut locked: BTreeSet<TableName> = BTreeSet::new();
    for lock in server.rows(GRANTED_LOCKS).await?.unwrap_or_default() {
        if let [session, database, table] = lock.as_slice()
            && folded.contains(&server.folded(&TableName::new(database, table)))
        {
            lockers.insert(session.clone());
            locked.insert(TableName::new(database, table));
        }
    }

    let transactions = server.rows(TRANSACTION_AGES).await?.unwrap_or_default();
    let ages: BTreeMap<&str, u64> = transactions
        .iter()
        .filter_map(|row| Some((row.first()?.as_str(), row.get(1)?.parse().ok()?)))
        .collect();

    // Without the instrument, it is a session that was in a transaction or a statement for the whole wait.
    let holder = |process: &Process| {
        let session = process.id.to_string();
        let running =
            (process.command == "Query" && !process.awaits_metadata_lock()).then_some(process.seconds);
        let age_seconds = ages.get(session.as_str()).copied().or(running);
        let is_holder = match lockers.is_empty() {
            true => process.is_client() && age_seconds.is_some_and(|age| age > 0),
            false => lockers.contains(&session),
        };

        is_holder.then(|| OpenTransaction {
            session,
            user: process.user.clone(),
            host: process.host.clone(),
            age_seconds,
            ..OpenTransaction::default()
        })
    };
    let all = processes(server).await?.unwrap_or_default();

    Ok(LockWait {
        end: match server.side {
            Side::Source => "source",
            Side::Destination => "destination",
        },
        tables: Vec::from_iter(if locked.is_empty() { tables } else { locked }),
        holders: all.iter().filter_map(holder).collect(),
    })
}
