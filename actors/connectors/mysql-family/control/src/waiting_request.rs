//! Finds the statement of omsnode's account that a MySQL-family server keeps waiting, and the sessions that may cause that.

use std::collections::BTreeSet;

use oms_connector::{OpenTransaction, WaitCause, WaitingRequest};
use oms_core::Failure;
use oms_mysql_family::connection::Flavor;

use crate::{
    server::ServerSession,
    switchover::{
        metadata_locks, open_transactions,
        writer_sessions::{Process, oceanbase_processes, processes},
    },
};

/// The views that pair waiters and holders differ in every release, and need further privileges in MySQL 8.
const ROW_LOCKS: &str = "SELECT trx_mysql_thread_id, trx_state, \
    TIMESTAMPDIFF(SECOND, trx_started, CONVERT_TZ(NOW(), @@session.time_zone, 'SYSTEM')) \
    FROM information_schema.innodb_trx WHERE trx_rows_locked > 0 OR trx_rows_modified > 0 OR trx_state = 'LOCK WAIT'";

/// OceanBase's errors for a locked table and a locked row, after which it tries a statement again.
const LOCK_CONFLICTS: &str = "-6003, -6005";

/// As [`oms_connector::Database::waiting_request`].
pub(crate) async fn find(server: &mut ServerSession) -> Result<Option<WaitingRequest>, Failure> {
    let own_user = server.current_user_name().await?;
    if server.info.flavor == Flavor::OceanBase
        && let Some(blocked) = oceanbase_lock_wait(server, &own_user).await?
    {
        return Ok(Some(blocked));
    }

    let all = processes(server).await?.unwrap_or_default();
    let mut running: Vec<&Process> = all
        .iter()
        .filter(|process| process.user == own_user && process.seconds > 0)
        .filter(|process| ["Query", "Execute", "Bulk_execute"].contains(&process.command.as_str()))
        .collect();
    running.sort_by_key(|process| std::cmp::Reverse(process.seconds));
    let Some(longest) = running.first() else {
        return Ok(None);
    };

    if let Some(waiter) = running.iter().find(|process| process.awaits_server_lock()) {
        let holders = metadata_locks::describe(server, BTreeSet::new()).await?.holders;
        return Ok(Some(request(
            waiter,
            WaitCause::Lock(older_than(waiter, holders)),
        )));
    }

    if server.has_metadata_locks() {
        let transactions = server.rows(ROW_LOCKS).await?.unwrap_or_default();
        if let Some(blocked) = row_lock_wait(&running, &all, &transactions) {
            return Ok(Some(blocked));
        }
    }

    let writers = older_writers(server, longest).await?;
    Ok(Some(request(longest, WaitCause::Unknown(writers))))
}

/// Each retry resets a statement's `time` in the process list, so a lock wait never looks long there.
async fn oceanbase_lock_wait(
    server: &mut ServerSession,
    own_user: &str,
) -> Result<Option<WaitingRequest>, Failure> {
    let select = |view: &str| {
        format!(
            "SELECT id, user, host, db, command, total_time FROM {view} WHERE retry_info IN ({LOCK_CONFLICTS})"
        )
    };
    let waiters = oceanbase_processes(server, select).await?.unwrap_or_default();

    let own = waiters.iter().filter(|waiter| waiter.user == own_user);
    let Some(longest) = own.max_by_key(|waiter| waiter.seconds) else {
        return Ok(None);
    };

    let holders = older_writers(server, longest).await?;
    Ok(Some(request(longest, WaitCause::Lock(holders))))
}

/// The transactions of other sessions that had written before the statement began.
async fn older_writers(
    server: &mut ServerSession,
    waiter: &Process,
) -> Result<Vec<OpenTransaction>, Failure> {
    let mut writers = open_transactions::of_server(server).await?;
    writers.retain(|writer| writer.session != waiter.id.to_string());
    for writer in &mut writers {
        writer.other_database = None;
    }
    Ok(older_than(waiter, writers))
}

/// `transactions` are the rows of [`ROW_LOCKS`].
fn row_lock_wait(
    running: &[&Process],
    all: &[Process],
    transactions: &[Vec<String>],
) -> Option<WaitingRequest> {
    let mut waiters = BTreeSet::new();
    let mut holders = Vec::new();
    for transaction in transactions {
        let [session, state, age] = transaction.as_slice() else {
            continue;
        };
        if state == "LOCK WAIT" {
            waiters.insert(session.as_str());
            continue;
        }

        let process = all.iter().find(|process| process.id.to_string() == *session);
        holders.push(OpenTransaction {
            session: session.clone(),
            user: process.map(|process| process.user.clone()).unwrap_or_default(),
            host: process.map(|process| process.host.clone()).unwrap_or_default(),
            age_seconds: age.parse().ok(),
            ..OpenTransaction::default()
        });
    }

    let waiter = running
        .iter()
        .find(|process| waiters.contains(process.id.to_string().as_str()))?;
    Some(request(waiter, WaitCause::Lock(older_than(waiter, holders))))
}

/// A transaction that began after the statement cannot have held it up all the time.
fn older_than(waiter: &Process, mut transactions: Vec<OpenTransaction>) -> Vec<OpenTransaction> {
    transactions.retain(|transaction| {
        transaction
            .age_seconds
            .is_none_or(|age| age + 1 >= waiter.seconds)
    });
    transactions
}

fn request(process: &Process, cause: WaitCause) -> WaitingRequest {
    WaitingRequest {
        session: process.id.to_string(),
        seconds: process.seconds,
        cause,
    }
}
