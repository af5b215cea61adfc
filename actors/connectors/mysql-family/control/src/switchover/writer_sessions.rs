//! Lists the sessions of a MySQL-family server whose accounts can write a project's tables.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{ClientSession, SessionListing};
use oms_core::{Failure, TableName};
use oms_mysql_family::{
    connection::{Flavor, failure},
    precheck::{GrantLine, GrantScope, Grants},
};

use super::accounts::{roles, sql_name};
use crate::server::{ServerSession, StatementResult};

/// A routine may write with the privileges of its definer.
const WRITING_PRIVILEGES: [&str; 7] = ["ALL", "INSERT", "UPDATE", "DELETE", "DROP", "ALTER", "EXECUTE"];
/// The names under which servers list their own threads, and clients that have not logged in.
const NO_ACCOUNTS: [&str; 3] = ["system user", "event_scheduler", "unauthenticated user"];

/// A line of the process list.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) id: u64,
    pub(crate) user: String,
    pub(crate) host: String,
    pub(crate) command: String,
    /// The time in its present state.
    pub(crate) seconds: u64,
    state: String,
}

impl Process {
    fn parse(row: &[String]) -> Option<Self> {
        let [id, user, host, _database, command, seconds, rest @ ..] = row else {
            return None;
        };

        Some(Self {
            id: id.parse().unwrap_or_default(),
            user: user.clone(),
            host: host
                .rsplit_once(':')
                .map_or(host.as_str(), |(host, _port)| host)
                .to_owned(),
            command: command.clone(),
            state: rest.first().cloned().unwrap_or_default(),
            // OceanBase has fractions.
            seconds: seconds
                .split('.')
                .next()
                .and_then(|whole| whole.parse().ok())
                .unwrap_or_default(),
        })
    }

    pub(crate) fn awaits_metadata_lock(&self) -> bool {
        self.state.ends_with("metadata lock")
    }

    /// Also the global read lock, backup locks and the table locks of MyISAM.
    pub(crate) fn awaits_server_lock(&self) -> bool {
        self.state.starts_with("Waiting for") && self.state.ends_with(" lock")
    }

    pub(crate) fn is_client(&self) -> bool {
        !NO_ACCOUNTS.contains(&self.user.as_str()) && !self.command.starts_with("Binlog Dump")
    }
}

/// The sessions that the account sees, on all nodes of OceanBase and TiDB.
pub(crate) async fn processes(server: &mut ServerSession) -> StatementResult<Vec<Process>> {
    let select = |view: &str| format!("SELECT id, user, host, db, command, time FROM {view}");
    let statement = match server.info.flavor {
        Flavor::Mysql | Flavor::MariaDb => "SHOW PROCESSLIST".to_owned(),
        Flavor::TiDb => select("information_schema.cluster_processlist"),
        Flavor::OceanBase => return oceanbase_processes(server, select).await,
    };
    query_processes(server, &statement).await
}

/// Runs the query that `select` makes for a view. seekdb has only the view of one node.
pub(crate) async fn oceanbase_processes(
    server: &mut ServerSession,
    select: impl Fn(&str) -> String,
) -> StatementResult<Vec<Process>> {
    match query_processes(server, &select("oceanbase.GV$OB_PROCESSLIST")).await? {
        Err(_) => query_processes(server, &select("oceanbase.V$OB_PROCESSLIST")).await,
        found => Ok(found),
    }
}

async fn query_processes(server: &mut ServerSession, statement: &str) -> StatementResult<Vec<Process>> {
    let rows = server.rows(statement).await?;
    Ok(rows.map(|rows| rows.iter().filter_map(|row| Process::parse(row)).collect()))
}

/// Without PROCESS a process list is not refused, but lacks the sessions of other accounts.
pub(super) async fn sees_other_accounts(server: &mut ServerSession) -> Result<bool, Failure> {
    let grants = Grants::query(&mut server.conn).await;
    Ok(grants.map_err(|e| failure(e, server.side))?.has_global("PROCESS"))
}

/// As [`oms_connector::SourceDatabase::writer_sessions`].
pub(crate) async fn list(
    server: &mut ServerSession,
    tables: &[TableName],
) -> Result<SessionListing, Failure> {
    let flavor = server.info.flavor;
    let hidden = |grant: &str| {
        SessionListing::Hidden(format!(
            "the source's sessions cannot be listed; GRANT {grant} shows them"
        ))
    };

    if !sees_other_accounts(server).await? {
        return Ok(hidden("PROCESS ON *.*"));
    }
    let mut processes = match processes(server).await? {
        Ok(processes) => processes,
        Err(_) if flavor == Flavor::OceanBase => return Ok(hidden("SELECT ON oceanbase.*")),
        Err(_) => return Ok(hidden("PROCESS ON *.*")),
    };
    if matches!(flavor, Flavor::Mysql | Flavor::MariaDb) {
        bound_ages(&mut processes);
    }

    let own_user = server.current_user_name().await?;
    processes.retain(|process| process.is_client() && process.user != own_user);

    let users: BTreeSet<&str> = processes.iter().map(|process| process.user.as_str()).collect();
    let readers = readers(server, &users, tables).await?;
    let writers = processes
        .iter()
        .filter(|process| !readers.contains(process.user.as_str()));
    let sessions = writers.map(|process| ClientSession {
        user: process.user.clone(),
        host: process.host.clone(),
        age_seconds: process.seconds,
    });
    Ok(SessionListing::Listed(sessions.collect()))
}

/// The server shows no age of a session. But ids rise, so a session is at least as old as the state of any later one.
fn bound_ages(processes: &mut [Process]) {
    processes.sort_by_key(|process| std::cmp::Reverse(process.id));

    let mut oldest = 0;
    // The time of a replica's threads is its lag.
    for process in processes
        .iter_mut()
        .filter(|process| process.user != "system user")
    {
        oldest = process.seconds.max(oldest);
        process.seconds = oldest;
    }
}

/// Those of the users that are known to have no account that can write the tables. The session of a dropped account still can.
async fn readers<'u>(
    server: &mut ServerSession,
    users: &BTreeSet<&'u str>,
    tables: &[TableName],
) -> Result<BTreeSet<&'u str>, Failure> {
    let mut readers = BTreeSet::new();
    if users.is_empty() {
        return Ok(readers);
    }

    let mut accounts: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (user, host) in server.accounts().await?.unwrap_or_default() {
        let account = format!("{user}@{host}");
        accounts.entry(user).or_default().push(account);
    }

    for user in users {
        if let Some(accounts) = accounts.remove(*user)
            && let Ok(lines) = grants_with_roles(server, accounts).await?
            && !allows_writes(&lines, tables)
        {
            readers.insert(*user);
        }
    }
    Ok(readers)
}

/// The lines of SHOW GRANTS for these accounts and all their roles.
pub(crate) async fn grants_with_roles(
    server: &mut ServerSession,
    mut accounts: Vec<String>,
) -> StatementResult<Vec<String>> {
    let mut seen = BTreeSet::new();
    let mut all = Vec::new();

    while let Some(account) = accounts.pop() {
        if !seen.insert(account.clone()) {
            continue;
        }
        let lines = match server
            .rows(&format!("SHOW GRANTS FOR {}", sql_name(&account)))
            .await?
        {
            Ok(rows) => rows.concat(),
            Err(refusal) => return Ok(Err(refusal)),
        };
        accounts.extend(roles(&lines).into_iter().map(|(role, _)| role));
        all.extend(lines);
    }
    Ok(Ok(all))
}

fn allows_writes(lines: &[String], tables: &[TableName]) -> bool {
    let writes = |line: &GrantLine| {
        let mut words = line.privileges.split([' ', ',']);
        !line.revoked && words.any(|word| WRITING_PRIVILEGES.contains(&word))
    };

    let mut parsed = lines.iter().filter_map(|line| GrantLine::parse(line));
    parsed.any(|line| writes(&line) && concerns(&line, tables))
}

/// Whether a grant is on one of the tables, or on a routine of their databases. Servers differ in the case of names.
pub(crate) fn concerns(line: &GrantLine, tables: &[TableName]) -> bool {
    let is_same = |a: &str, b: &str| a.eq_ignore_ascii_case(b);

    tables.iter().any(|table| match &line.scope {
        GrantScope::Table(name) => {
            is_same(&name.database, &table.database) && is_same(&name.table, &table.table)
        }
        GrantScope::Routine(_, name) => is_same(&name.database, &table.database),
        GrantScope::Global | GrantScope::Database(_) => {
            line.covers(&table.database) || line.covers(&table.database.to_lowercase())
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_writing_privilege_on_the_tables_makes_a_writer() {
        let tables = [TableName::new("shop", "orders")];

        for (line, expected) in [
            ("GRANT ALL PRIVILEGES ON *.* TO `a`@`%`", true),
            (
                "GRANT SELECT, UPDATE (`note`) ON `shop`.`orders` TO `a`@`%`",
                true,
            ),
            ("GRANT DELETE ON `sh%`.* TO `a`@`%`", true),
            ("GRANT EXECUTE ON PROCEDURE `shop`.`book` TO `a`@`%`", true),
            ("GRANT SELECT, PROCESS, SHOW VIEW ON *.* TO `a`@`%`", false),
            ("GRANT INSERT ON `shop`.`notes` TO `a`@`%`", false),
            ("GRANT ALL PRIVILEGES ON `other`.* TO `a`@`%`", false),
        ] {
            assert_eq!(allows_writes(&[line.to_owned()], &tables), expected, "{line}");
        }
    }

    #[test]
    fn a_busy_session_is_as_old_as_a_later_idle_one() {
        let mut processes: Vec<Process> = [
            "7,app,h:1,,Query,0",
            "9,oms,h:2,,Sleep,40",
            "12,app,h:3,,Sleep,2.5",
        ]
        .iter()
        .filter_map(|line| Process::parse(&line.split(',').map(str::to_owned).collect::<Vec<_>>()))
        .collect();

        bound_ages(&mut processes);

        let ages: Vec<_> = processes.iter().map(|p| (p.id, p.seconds)).collect();
        assert_eq!(ages, [(12, 2), (9, 40), (7, 40)]);
    }
}
