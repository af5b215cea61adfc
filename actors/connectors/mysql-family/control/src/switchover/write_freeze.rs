//! Checks, freezes and unfreezes writes on a server.

use std::time::Duration;

use async_trait::async_trait;
use mysql_async::Error;
use oms_connector::{FreezePreview, WriteFreeze};
use oms_core::{Failure, codes};
use oms_mysql_family::{
    connection::{Conn, Side, connect, failure, is_refusal},
    replicas::{is_running_replica, multi_primary_cluster},
};
use oms_proto::v1::SourceWrites;

use crate::{database::MysqlFamilyDatabase, server::ServerSession, user_databases};

/// How long a setting may wait for transactions and locks of others.
const LOCK_WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// `ER_OPTION_PREVENTS_STATEMENT`.
const READ_ONLY: u16 = 1290;
/// `ER_UNKNOWN_SYSTEM_VARIABLE`.
const UNKNOWN_VARIABLE: u16 = 1193;
/// `ER_SPECIFIC_ACCESS_DENIED_ERROR`.
const PRIVILEGE_MISSING: u16 = 1227;
const ER_LOCK_WAIT_TIMEOUT: u16 = 1205;
/// `ER_PARSE_ERROR`.
const SYNTAX_ERROR: u16 = 1064;

#[async_trait]
impl WriteFreeze for MysqlFamilyDatabase {
    async fn preview(&self) -> Result<FreezePreview, Failure> {
        let mut server = ServerSession::open(&self.endpoint, Side::Source).await?;
        Ok(FreezePreview {
            effect: "the whole server is set read-only, including databases that omsnode's account cannot see; accounts with SUPER, \
                READ_ONLY ADMIN or CONNECTION_ADMIN may still write",
            databases: user_databases(&mut server.catalog()).await?,
            refusal: refusal(&mut server.conn).await?,
        })
    }

    async fn check_writable(&self) -> Result<(), Failure> {
        let mut conn = connect(&self.endpoint, Side::Source).await?;
        match variable(&mut conn, "read_only").await? {
            Some(true) => may_write(&mut conn).await,
            _ => Ok(()),
        }
    }

    async fn current(&self) -> Result<SourceWrites, Failure> {
        read(&mut connect(&self.endpoint, Side::Source).await?).await
    }

    async fn freeze(&self, reverse: bool, max_wait: Duration) -> Result<(), Failure> {
        let mut conn = connect(&self.endpoint, Side::Source).await?;
        if let Some(refusal) = refusal(&mut conn).await? {
            return Err(Failure::new(codes::switchover::CANNOT_STOP_WRITES, refusal));
        }
        let has_super = read(&mut conn).await?.super_read_only.is_some();
        let lock_wait = max_wait.min(LOCK_WAIT_TIMEOUT);
        set(&mut conn, "read_only", true, lock_wait).await?;
        if reverse {
            return may_write(&mut conn).await;
        }
        if has_super {
            set(&mut conn, "super_read_only", true, lock_wait).await?;
        }
        Ok(())
    }

    async fn restore(&self, before: &SourceWrites) -> Result<String, Failure> {
        let mut conn = connect(&self.endpoint, Side::Source).await?;
        let mut descriptions = Vec::new();
        // Off in this order: the one switches the other on.
        if let Some(on) = before.super_read_only {
            set(&mut conn, "super_read_only", on, LOCK_WAIT_TIMEOUT).await?;
            descriptions.push(format!("super_read_only is {}", on_or_off(on)));
        }
        if !before.read_only {
            set(&mut conn, "read_only", false, LOCK_WAIT_TIMEOUT).await?;
        }
        descriptions.push(format!("read_only is {}", on_or_off(before.read_only)));
        Ok(descriptions.join(" and "))
    }
}

/// As [`FreezePreview::refusal`].
async fn refusal(conn: &mut Conn) -> Result<Option<String>, Failure> {
    let reason = if let Some(cluster) = multi_primary_cluster(conn).await? {
        format!("read_only would stop only one node of this {cluster} cluster;")
    } else if is_running_replica(conn).await? {
        "the source is a running replica, and read_only would not stop the writers of its primary;".to_owned()
    } else {
        // The server checks the privilege before it refuses the value.
        match conn.query_drop("SET GLOBAL read_only = 'omsnode'").await {
            Err(Error::Server(e)) if e.code == PRIVILEGE_MISSING => format!(
                "the account may not SET GLOBAL read_only ({} {}); grant that, or",
                e.code, e.message
            ),
            Ok(()) | Err(Error::Server(_)) => return Ok(None),
            Err(e) => return Err(failure(e, Side::Source)),
        }
    };
    Ok(Some(format!(
        "{reason} stop the writers yourself, in a switchover without --set-read-only"
    )))
}

async fn read(conn: &mut Conn) -> Result<SourceWrites, Failure> {
    let read_only = variable(conn, "read_only").await?.unwrap_or_default();
    Ok(SourceWrites {
        read_only,
        super_read_only: variable(conn, "super_read_only").await?,
    })
}

/// A global variable that is on or off; `None` where the server does not know it.
async fn variable(conn: &mut Conn, name: &str) -> Result<Option<bool>, Failure> {
    // MariaDB has more values than on and off in later versions; only OFF and 0 mean that writes are allowed.
    match conn
        .query_first::<String, _>(format!("SELECT CAST(@@GLOBAL.{name} AS CHAR)"))
        .await
    {
        Ok(value) => Ok(Some(!matches!(value.as_deref(), None | Some("0" | "OFF")))),
        Err(Error::Server(e)) if e.code == UNKNOWN_VARIABLE => Ok(None),
        Err(e) => Err(failure(e, Side::Source)),
    }
}

/// Whether this account writes although the server is read-only. Both servers say so when a transaction that writes begins.
async fn may_write(conn: &mut Conn) -> Result<(), Failure> {
    match conn.query_drop("START TRANSACTION READ WRITE").await {
        Ok(()) => conn
            .query_drop("ROLLBACK")
            .await
            .map_err(|e| failure(e, Side::Source)),
        // MySQL 5.5, where who may set read_only may also write.
        Err(Error::Server(e)) if e.code == SYNTAX_ERROR => Ok(()),
        Err(Error::Server(e)) if e.code == READ_ONLY => Err(Failure::new(
            codes::switchover::CANNOT_STOP_WRITES,
            "the source is read-only now, also for the account by which changes are to come back: grant it READ_ONLY ADMIN \
             (MariaDB), CONNECTION_ADMIN (MySQL) or SUPER. Where a managed service allows none of them, lock the applications' \
             accounts instead of setting read_only",
        )),
        Err(e) => Err(failure(e, Side::Source)),
    }
}

fn on_or_off(on: bool) -> &'static str {
    if on { "ON" } else { "OFF" }
}

async fn set(conn: &mut Conn, name: &str, on: bool, lock_wait: Duration) -> Result<(), Failure> {
    // Servers count whole seconds, from one.
    let seconds = lock_wait.as_millis().div_ceil(1_000).max(1);
    let wait = format!("SET SESSION lock_wait_timeout = {seconds}");
    conn.query_drop(wait)
        .await
        .map_err(|e| failure(e, Side::Source))?;
    let statement = format!("SET GLOBAL {name} = {}", on_or_off(on));
    let refused = |why: String| {
        Failure::new(
            codes::switchover::CANNOT_STOP_WRITES,
            format!("{statement}: {why}"),
        )
    };
    match tokio::time::timeout(2 * LOCK_WAIT_TIMEOUT, conn.query_drop(statement.as_str())).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(Error::Server(e)))
            if e.code == ER_LOCK_WAIT_TIMEOUT || is_refusal(&Error::Server(e.clone())) =>
        {
            Err(refused(format!("{} {}", e.code, e.message)))
        }
        Ok(Err(e)) => Err(failure(e, Side::Source)),
        Err(_) => Err(refused("it waits for transactions or locks of others".to_owned())),
    }
}
