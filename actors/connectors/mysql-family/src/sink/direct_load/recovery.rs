//! Ends loads: drops their staging tables, and completes those that were swapped in.
//!
//! The server orders the DROP of a staging table and the RENAME that swaps it in, and no staging name is used twice. So after
//! the DROP, the swap has either happened or never will, and the replaced table exists exactly if it has. A fenced
//! transaction then turns the pending checkpoints into the table's own, or deletes them. The replaced table is dropped last,
//! so an interrupted recovery reaches the same decision again; it is kept if another writer has put rows into it. See
//! `node/docs/design/direct-load.md`.

use std::{collections::BTreeSet, time::Duration};

use oms_core::{ComponentId, Failure, TableName, codes};

use super::{
    MysqlDirectLoader, eligibility,
    names::{LoadName, component_digest, pending_receipts},
};
use crate::sink::{encoding::literal, session::Session};

/// Bounds the wait for a table that a load still locks. `ob_query_timeout` does not.
const TABLE_LOCK_TIMEOUT: Duration = Duration::from_secs(120);

/// The component's staging tables and replaced tables.
async fn tables(session: &mut Session, digest: &str) -> Result<BTreeSet<String>, Failure> {
    let mut sql = b"SHOW TABLES FROM ".to_vec();
    literal::identifier(&mut sql, session.meta().database());
    sql.extend_from_slice(format!(" LIKE '%{digest}%'").as_bytes());
    let names: Vec<(String,)> = match session.rows(sql).await {
        // Nothing was ever written here.
        Err(error) if error.number == Some(1049) => Vec::new(),
        other => other?,
    };
    Ok(names.into_iter().map(|(name,)| name).collect())
}

/// The component's loads that have left a table or pending checkpoints.
async fn loads(session: &mut Session, digest: &str) -> Result<BTreeSet<LoadName>, Failure> {
    // Checkpoints are visible at once, also at a server of the cluster that does not list a new table yet.
    let sql = format!(
        "SELECT DISTINCT component FROM {} WHERE {}",
        session.meta().receipt(),
        pending_receipts(digest)
    );
    let pending: Vec<(String,)> = match session.rows(sql).await {
        Err(error) if error.is_missing_table() => Vec::new(),
        other => other?,
    };

    let mut names = tables(session, digest).await?;
    names.extend(pending.into_iter().map(|(name,)| name));
    let loads = names.iter().filter_map(|name| LoadName::parse(name));
    Ok(loads.filter(|load| load.component == digest).collect())
}

/// Drops a staging table. Its swap has happened by then, or never will.
async fn drop_staging(session: &mut Session, load: &LoadName) -> Result<(), Failure> {
    // A load that waits for rows locks the table, and holds threads that the next load needs.
    let loading = format!(
        "SELECT id FROM information_schema.processlist WHERE INSTR(info,'LOAD DATA')=1 AND INSTR(info,'`{}`')>0",
        load.staging()
    );
    for (connection,) in session.rows::<(u64,)>(loading).await? {
        match session.run(format!("KILL {connection}").as_bytes()).await {
            // The session ended by itself.
            Err(error) if error.number == Some(1094) => {}
            other => {
                other?;
            }
        }
    }

    let staging = TableName::new(session.meta().database(), load.staging());
    let sql = format!("DROP TABLE IF EXISTS {staging}");
    let dropped = tokio::time::timeout(TABLE_LOCK_TIMEOUT, session.run(sql.as_bytes())).await;
    dropped.map_err(|_| {
        let text = format!(
            "a load still locks {staging}; KILL its session at the server, or stop the node that began it"
        );
        Failure::new(codes::dst::TRANSIENT, text)
    })??;
    Ok(())
}

/// Drops the table that a load has replaced, or returns its name if it holds rows.
async fn drop_replaced(session: &mut Session, load: &LoadName) -> Result<Option<TableName>, Failure> {
    let replaced = TableName::new(session.meta().database(), load.replaced());
    if eligibility::has_rows(session, &replaced).await? {
        return Ok(Some(replaced));
    }
    session
        .run(format!("DROP TABLE IF EXISTS {replaced}").as_bytes())
        .await?;
    Ok(None)
}

async fn was_swapped(session: &mut Session, load: &LoadName) -> Result<bool, Failure> {
    Ok(tables(session, &load.component).await?.contains(&load.replaced()))
}

fn discard_receipts(session: &Session, load: &LoadName) -> String {
    format!(
        "DELETE FROM {} WHERE component='{}'",
        session.meta().receipt(),
        load.staging()
    )
}

/// As [`MysqlDirectLoader::recover`].
pub(super) async fn recover(
    loader: &MysqlDirectLoader,
    session: &mut Session,
) -> Result<Vec<TableName>, Failure> {
    let mut kept = Vec::new();
    for load in loads(session, &component_digest(&loader.holder.component)).await? {
        // A former owner must not end the loads of its successor.
        if load.owner > loader.owner() {
            continue;
        }

        // The DROP comes first: until then, a former owner could still swap the table in.
        drop_staging(session, &load).await?;
        let swapped = was_swapped(session, &load).await?;
        let statement = if swapped {
            format!(
                "UPDATE {} SET component={} WHERE component='{}'",
                session.meta().receipt(),
                loader.holder.component_literal(),
                load.staging()
            )
        } else {
            discard_receipts(session, &load)
        };
        loader.fenced(session, &[statement.into_bytes()]).await?;

        // The replaced table goes last, because it is the evidence of the swap.
        if swapped {
            kept.extend(drop_replaced(session, &load).await?);
        }
    }
    Ok(kept)
}

/// Removes what the loads of a component have left, except replaced tables that hold rows.
pub(in crate::sink) async fn forget(session: &mut Session, component: &ComponentId) -> Result<(), Failure> {
    for load in loads(session, &component_digest(component)).await? {
        drop_staging(session, &load).await?;
        let discard = discard_receipts(session, &load);
        session.run(discard.as_bytes()).await?;
        if was_swapped(session, &load).await?
            && let Some(table) = drop_replaced(session, &load).await?
        {
            tracing::warn!(%table, "a table that direct load replaced is kept, because it holds rows");
        }
    }
    Ok(())
}
