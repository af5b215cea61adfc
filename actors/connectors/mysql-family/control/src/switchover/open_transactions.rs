//! Lists the open writing transactions of a server of the MySQL family.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{OpenTransaction, OpenTransactions};
use oms_core::{Failure, TableName};
use oms_mysql_family::{
    connection::{Flavor, transaction_list_failure},
    replicas::multi_primary_cluster,
};

use super::writer_sessions::sees_other_accounts;
use crate::server::{ServerSession, StatementResult};

/// The columns of the queries: the transaction, its session, user, host, default database, and age in seconds.
type TransactionRows = Vec<Vec<String>>;

/// `trx_started` is in the system's time zone. A prepared XA transaction may have no session.
const INNODB_QUERY: &str = "SELECT t.trx_id, t.trx_mysql_thread_id, p.user, p.host, p.db, \
    TIMESTAMPDIFF(SECOND, t.trx_started, CONVERT_TZ(NOW(), @@session.time_zone, 'SYSTEM')) \
    FROM information_schema.innodb_trx t LEFT JOIN information_schema.processlist p ON p.id = t.trx_mysql_thread_id \
    WHERE t.trx_rows_modified > 0 OR t.trx_state = 'LOCK WAIT'";
/// A transaction holds a metadata lock on each table that it has used. The instrument is off by default before MySQL 8.
const LOCKED_TABLES: &str = "SELECT t.processlist_id, l.object_schema, l.object_name FROM performance_schema.metadata_locks l \
    JOIN performance_schema.threads t ON t.thread_id = l.owner_thread_id \
    WHERE l.object_type = 'TABLE' AND l.lock_type NOT IN ('SHARED', 'SHARED_HIGH_PRIO', 'SHARED_READ')";
const TIDB_QUERY: &str = "SELECT t.id, t.session_id, t.user, p.host, t.db, TIMESTAMPDIFF(SECOND, t.start_time, NOW()) \
    FROM information_schema.cluster_tidb_trx t LEFT JOIN information_schema.cluster_processlist p \
    ON p.id = t.session_id AND p.instance = t.instance WHERE t.mem_buffer_keys > 0 OR t.state = 'LockWaiting'";

/// As [`oms_connector::SourceDatabase::open_transactions`].
pub(crate) async fn list(
    server: &mut ServerSession,
    tables: &[TableName],
) -> Result<OpenTransactions, Failure> {
    let (found, grant) = match server.info.flavor {
        Flavor::Mysql | Flavor::MariaDb => (of_innodb(server).await?, "PROCESS ON *.*"),
        Flavor::TiDb => (of_tidb(server).await?, "PROCESS ON *.*"),
        Flavor::OceanBase => (of_oceanbase(server).await?, "SELECT ON oceanbase.*"),
    };
    let rows = match found {
        Ok(rows) => rows,
        Err(refusal) => {
            return Ok(OpenTransactions::Hidden(format!(
                "whether the source has open transactions is not known; GRANT {grant} shows them ({refusal})"
            )));
        }
    };
    let locks = match server.info.flavor {
        Flavor::Mysql | Flavor::MariaDb if !rows.is_empty() => {
            server.rows(LOCKED_TABLES).await?.unwrap_or_default()
        }
        _ => Vec::new(),
    };
    let writers = possible_writers(&rows, &locks, tables);
    if writers.is_empty() && server.info.flavor == Flavor::OceanBase && !sees_other_accounts(server).await? {
        return Ok(OpenTransactions::Hidden(
            "whether other accounts have open transactions at the source is not known; GRANT PROCESS ON *.* shows them".to_owned(),
        ));
    }
    if writers.is_empty()
        && matches!(server.info.flavor, Flavor::Mysql | Flavor::MariaDb)
        && let Some(cluster) = multi_primary_cluster(&mut server.conn).await?
    {
        return Ok(OpenTransactions::Hidden(format!(
            "whether other nodes of the {cluster} cluster have open transactions is not known; stop the writers at all of them"
        )));
    }
    Ok(OpenTransactions::Listed(writers))
}

/// The transactions that have written anything. Empty if the account does not see them.
pub(crate) async fn of_server(server: &mut ServerSession) -> Result<Vec<OpenTransaction>, Failure> {
    let found = match server.info.flavor {
        Flavor::Mysql | Flavor::MariaDb => of_innodb(server).await?,
        Flavor::TiDb => of_tidb(server).await?,
        Flavor::OceanBase => of_oceanbase(server).await?,
    };
    Ok(possible_writers(&found.unwrap_or_default(), &[], &[]))
}

async fn of_innodb(server: &mut ServerSession) -> StatementResult<TransactionRows> {
    let mut rows = match server.rows(INNODB_QUERY).await? {
        Ok(rows) if rows.is_empty() => return Ok(Ok(rows)),
        Ok(rows) => rows,
        Err(refusal) => match transaction_list_failure(refusal.code) {
            Some(failure) => return Err(failure),
            None => return Ok(Err(refusal)),
        },
    };
    // Prepared transactions that still have their session look like any other, so they are recognized by their number.
    if server
        .rows("XA RECOVER")
        .await?
        .is_ok_and(|prepared| prepared.len() >= rows.len())
    {
        rows.clear();
    }
    rows.retain(|row| cell(row, 1) != "0");
    Ok(Ok(rows))
}

async fn of_tidb(server: &mut ServerSession) -> StatementResult<TransactionRows> {
    // Without PROCESS this is refused, while the list would just lack the transactions of others.
    if let Err(refusal) = server
        .execute("SELECT 1 FROM information_schema.deadlocks LIMIT 1")
        .await?
    {
        return Ok(Err(refusal));
    }
    server.rows(TIDB_QUERY).await
}

/// seekdb has only the views of one node.
async fn of_oceanbase(server: &mut ServerSession) -> StatementResult<TransactionRows> {
    match of_oceanbase_views(server, "GV").await? {
        Err(_) => of_oceanbase_views(server, "V").await,
        found => Ok(found),
    }
}

/// Readers have a transaction, too. Only writers have table locks, which take longer to list.
async fn of_oceanbase_views(server: &mut ServerSession, prefix: &str) -> StatementResult<TransactionRows> {
    let sessions = format!(
        "SELECT trans_id, id, user, host, NULLIF(db, 'NULL') FROM oceanbase.{prefix}$OB_PROCESSLIST WHERE trans_id > 0"
    );
    let sessions = match server.rows(&sessions).await? {
        Ok(rows) if !rows.is_empty() => rows,
        other => return Ok(other),
    };
    let locks = format!(
        "SELECT trans_id, FLOOR(MAX(ctime) / 1000000) FROM oceanbase.{prefix}$OB_LOCKS \
         WHERE type = 'TM' AND lmode <> 'RS' GROUP BY trans_id"
    );
    Ok(server.rows(&locks).await?.map(|locks| {
        let with_age = |mut session: Vec<String>| {
            let lock = locks.iter().find(|lock| cell(lock, 0) == cell(&session, 0))?;
            session.push(cell(lock, 1).to_owned());
            Some(session)
        };
        sessions.into_iter().filter_map(with_age).collect()
    }))
}

fn cell(row: &[String], at: usize) -> &str {
    row.get(at).map_or("", String::as_str)
}

/// The transactions that may have written the tables. `locks` has session, database and table. Servers differ in the case of names.
fn possible_writers(
    rows: &[Vec<String>],
    locks: &[Vec<String>],
    tables: &[TableName],
) -> Vec<OpenTransaction> {
    let folded = |database: &str, table: &str| (database.to_lowercase(), table.to_lowercase());
    let tables: BTreeSet<(String, String)> = tables.iter().map(|t| folded(&t.database, &t.table)).collect();
    let databases: BTreeSet<&str> = tables.iter().map(|(database, _)| database.as_str()).collect();
    let mut locks_one: BTreeMap<&str, bool> = BTreeMap::new();
    for lock in locks {
        *locks_one.entry(cell(lock, 0)).or_default() |=
            tables.contains(&folded(cell(lock, 1), cell(lock, 2)));
    }
    let mut all = Vec::new();
    for row in rows {
        let (known, database) = (locks_one.get(cell(row, 1)).copied(), cell(row, 4));
        if known == Some(false) {
            continue;
        }
        let is_other =
            known.is_none() && !database.is_empty() && !databases.contains(database.to_lowercase().as_str());
        all.push(OpenTransaction {
            id: cell(row, 0).to_owned(),
            session: cell(row, 1).to_owned(),
            user: cell(row, 2).to_owned(),
            host: cell(row, 3).to_owned(),
            age_seconds: cell(row, 5).parse().ok(),
            other_database: is_other.then(|| database.to_owned()),
        });
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(lines: &[&str]) -> TransactionRows {
        lines
            .iter()
            .map(|line| line.split(',').map(str::to_owned).collect())
            .collect()
    }

    #[test]
    fn locks_decide_before_the_default_database() {
        let open = rows(&[
            "1,10,u,h,other,5",
            "2,11,u,h,shop,5",
            "3,12,u,h,other,5",
            "4,13,u,h,,",
            "5,14,u,h,SHOP,1",
        ]);
        let locks = rows(&["10,other,t", "10,Shop,Orders", "11,shop,notes"]);
        let found = possible_writers(&open, &locks, &[TableName::new("shop", "orders")]);
        let found: Vec<_> = found
            .iter()
            .map(|t| (t.session.as_str(), t.other_database.as_deref(), t.age_seconds))
            .collect();
        let expected = [
            ("10", None, Some(5)),
            ("12", Some("other"), Some(5)),
            ("13", None, None),
            ("14", None, Some(1)),
        ];
        assert_eq!(found, expected);
    }
}
