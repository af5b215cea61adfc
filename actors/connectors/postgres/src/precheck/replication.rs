//! Prechecks that changes can be captured without harm to the application.

use oms_core::{Failure, GeneratedKind, PrecheckItem, PrecheckKey, PrecheckPlan, codes, listed};

use super::{DestinationKind, SIDE, failed, none_of, side_effects, warning};
use crate::{
    capture::slot::{identity_statement, server_problem, unidentified, unpublishable},
    catalog::Table,
    connection::{Endpoint, ReplicationConnection, Session},
    grants::RDS_ROLE,
    sql,
};

/// The project's own slot and connection, and one more for the snapshots of tables without a key.
const REQUIRED_SLOTS: i64 = 2;

pub(super) async fn check(
    session: &Session,
    endpoint: &Endpoint,
    plan: &PrecheckPlan,
    tables: &[Table],
    target: DestinationKind,
    items: &mut Vec<PrecheckItem>,
) -> Result<(), Failure> {
    if let Some(problem) = server_problem(session).await? {
        items.push(failed(PrecheckKey::DbIncrLog, &problem));
        return Ok(());
    }
    items.push(slots(session).await?);
    items.push(privileges(session, endpoint, tables).await?);
    items.push(identities(plan, tables));
    let refused: Vec<String> = tables.iter().filter_map(unpublishable).collect();
    items.push(none_of(
        PrecheckKey::DbEngine,
        codes::src::NO_LOGICAL_DECODING,
        &refused,
        "tables that cannot be published",
        "Change them, or leave them out.",
    ));
    if target == DestinationKind::Messages {
        items.push(generated_columns(session, plan, tables));
    }
    items.push(long_transactions(session).await?);
    items.push(side_effects::synchronous_standby(session).await?);
    items.push(side_effects::key_changes(session).await?);
    Ok(())
}

async fn slots(session: &Session) -> Result<PrecheckItem, Failure> {
    let query = format!(
        "SELECT least(current_setting('max_replication_slots')::int - (SELECT count(*) FROM pg_replication_slots), \
 current_setting('max_wal_senders')::int - (SELECT count(*) FROM pg_stat_replication)), {}",
        session.since(130_000, "current_setting('max_slot_wal_keep_size')", "'-1'")
    );
    let [free, kept] = session.texts(&query).await?;
    Ok(if free.parse::<i64>().unwrap_or_default() < REQUIRED_SLOTS {
        let failure = Failure::new(
            codes::src::NO_LOGICAL_DECODING,
            format!("{free} replication slots and WAL senders are free, and {REQUIRED_SLOTS} are needed"),
        );
        PrecheckItem::failed(
            PrecheckKey::DbIncrLog,
            SIDE,
            &failure,
            "Raise max_replication_slots and max_wal_senders and restart the server, or drop unused slots.",
        )
    } else if kept == "-1" {
        PrecheckItem::passed(
            PrecheckKey::DbIncrLog,
            SIDE,
            "wal_level is logical; the slot will keep WAL without a limit until it is applied or the project is released",
        )
    } else {
        PrecheckItem::passed(
            PrecheckKey::DbIncrLog,
            SIDE,
            format!(
                "wal_level is logical; the slot will be lost if the destination falls more than {kept} behind (max_slot_wal_keep_size)"
            ),
        )
    })
}

async fn privileges(
    session: &Session,
    endpoint: &Endpoint,
    tables: &[Table],
) -> Result<PrecheckItem, Failure> {
    let role = sql::identifier(&endpoint.user);
    let (mut missing, mut statements) = (Vec::new(), Vec::new());
    // Tried, because managed services grant it by roles of their own, and pg_hba.conf may refuse it.
    if let Err(failure) = ReplicationConnection::open(endpoint, session.version).await {
        if failure.is_transient() && !failure.is_connection_limit() {
            return Err(failure);
        }
        missing.push(format!("a replication connection ({})", failure.detail()));
        statements.push(match session.rows(RDS_ROLE, &[]).await?.is_empty() {
            true => format!("ALTER ROLE {role} REPLICATION;"),
            false => format!("GRANT rds_replication TO {role};"),
        });
    }
    if session
        .texts("SELECT has_database_privilege(current_database(), 'CREATE')")
        .await?
        != ["t"]
    {
        missing.push("creating a publication".to_owned());
        statements.push(format!(
            "GRANT CREATE ON DATABASE {} TO {role};",
            sql::identifier(&endpoint.database)
        ));
    }
    let relations = tables
        .iter()
        .flat_map(|table| table.leaves.iter().chain([&table.relation]));
    let foreign: Vec<u32> = relations
        .filter(|relation| !relation.is_owned)
        .map(|relation| relation.oid)
        .collect();
    for row in &session
        .rows(
            "SELECT DISTINCT pg_get_userbyid(relowner) FROM pg_class WHERE oid = ANY ($1::oid[])",
            &[&foreign],
        )
        .await?
    {
        let owner = sql::identifier(session.get(row, 0)?);
        missing.push(format!("publishing the tables of {owner}"));
        statements.push(format!("GRANT {owner} TO {role};"));
    }
    let action = format!("Run at the source: {}", statements.join(" "));
    Ok(none_of(
        PrecheckKey::DbAccountIncrReadPrivilege,
        codes::src::PRIVILEGE_MISSING,
        &missing,
        "missing privileges",
        &action,
    ))
}

fn identities(plan: &PrecheckPlan, tables: &[Table]) -> PrecheckItem {
    const KEY: PrecheckKey = PrecheckKey::DbReplicaIdentity;
    let (mut lacking, mut statements, mut key_only) = (Vec::new(), Vec::new(), Vec::new());
    let mut will_be_set = plan.sets_replica_identity;
    for table in tables {
        let needs_old_rows = plan.needs_old_rows.exceeds_key(&table.schema());
        let needed: Vec<String> = unidentified(table, needs_old_rows)
            .map(identity_statement)
            .collect();
        if needed.is_empty() {
            key_only.extend(unidentified(table, true).next().map(|_| table.name().to_string()));
            continue;
        }
        let why = match table.row_key() {
            None => "it has no usable key",
            Some(_) if needs_old_rows => "a filter, a conflict rule or its messages need the old row",
            Some(_) => "its key is not its replica identity",
        };
        // Under REPLICA IDENTITY FULL its updates would fail.
        will_be_set &= !table.has_virtual_columns();
        lacking.push(format!("{} ({why})", table.name()));
        statements.extend(needed);
    }
    if will_be_set && !lacking.is_empty() {
        let message = format!(
            "tables that get REPLICA IDENTITY FULL until the release: {}",
            listed(&lacking)
        );
        return warning(
            KEY,
            message,
            "Each takes a short exclusive lock, and logs whole old rows meanwhile.",
        );
    }
    if lacking.is_empty() && plan.needs_old_rows.for_messages && !key_only.is_empty() {
        let message = format!(
            "tables whose messages have only the key of the old row: {}",
            listed(&key_only)
        );
        return warning(
            KEY,
            message,
            "If consumers need old values, give them REPLICA IDENTITY FULL.",
        );
    }
    let action = format!(
        "Set `incremental.set_replica_identity` (migrate --set-replica-identity), or run these at the source; each takes a short \
         exclusive lock: {}",
        statements.join(" ")
    );
    none_of(
        KEY,
        codes::src::REPLICA_IDENTITY,
        &lacking,
        "tables that need REPLICA IDENTITY FULL",
        &action,
    )
}

/// A destination computes them; messages would lack them.
fn generated_columns(session: &Session, plan: &PrecheckPlan, tables: &[Table]) -> PrecheckItem {
    let is_logged = |kept: GeneratedKind| kept == GeneratedKind::Stored && session.version >= 180_000;
    let mut found = Vec::new();
    for table in tables.iter().filter_map(|table| (plan.seen)(table.schema()).ok()) {
        let unlogged = table
            .columns
            .iter()
            .filter(|column| column.generated.is_some_and(|kept| !is_logged(kept)));
        found.extend(unlogged.map(|column| format!("{}.`{}`", table.name, column.name)));
    }
    none_of(
        PrecheckKey::DbGeneratedKey,
        codes::src::TYPE_NOT_SUPPORTED,
        &found,
        "generated columns that are not logged",
        "Leave them out with `omit_columns`.",
    )
}

async fn long_transactions(session: &Session) -> Result<PrecheckItem, Failure> {
    let query = "SELECT 'process ' || pid FROM pg_stat_activity WHERE backend_xid IS NOT NULL AND xact_start < now() - interval '1 minute' \
 UNION ALL SELECT 'prepared transaction ' || quote_literal(gid) FROM pg_prepared_xacts WHERE prepared < now() - interval '1 minute'";
    let old: Vec<String> = session
        .rows(query, &[])
        .await?
        .iter()
        .map(|row| session.get(row, 0))
        .collect::<Result<_, _>>()?;
    Ok(match old.is_empty() {
        true => PrecheckItem::passed(
            PrecheckKey::DbLongTransaction,
            SIDE,
            "the account sees no writing transaction that is older than a minute",
        ),
        false => warning(
            PrecheckKey::DbLongTransaction,
            format!(
                "transactions that have been open for more than a minute: {}",
                listed(&old)
            ),
            "Capture begins only when they have ended.",
        ),
    })
}
