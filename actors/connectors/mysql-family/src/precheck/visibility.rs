//! Checks that an account sees all triggers, routines and events. Servers silently omit those that it may not see.

use std::collections::BTreeSet;

use mysql_async::Error;
use oms_core::{Failure, PrecheckKey, PrecheckPlan, PrecheckSide, TableName};

use super::{grants::Grants, ledger::PrecheckCollector, privileges::account_name};
use crate::{
    catalog::quoted,
    connection::{Conn, Flavor, ServerInfo, Side, failure, is_refusal},
};

/// `ER_UNKNOWN_TABLE` and `ER_NO_SUCH_TABLE`.
const NO_TABLE: [u16; 2] = [1109, 1146];

/// A kind of stored program that may exist in a database but is invisible to the account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HiddenPrograms {
    /// `triggers`, `routines` or `events`.
    pub kind: &'static str,
    /// The privilege that shows them, with its scope.
    pub privilege: String,
    /// The statement that grants it.
    pub grant: String,
}

impl HiddenPrograms {
    /// All of them in words, and the statements that grant what is missing.
    pub fn message_and_grants(all: &[Self]) -> (String, String) {
        let joined = |of: fn(&Self) -> &str, between: &str| {
            let distinct: BTreeSet<&str> = all.iter().map(of).collect();
            distinct.into_iter().rev().collect::<Vec<_>>().join(between)
        };
        let message = format!(
            "missing privileges {}: the account cannot see whether there are {}",
            joined(|h| &h.privilege, ", "),
            joined(|h| h.kind, ", ")
        );
        (message, joined(|h| &h.grant, " "))
    }
}

/// Finds which triggers on `tables`, and which routines and events of their databases, may be hidden from the account.
///
/// # Errors
/// When the server does not answer.
pub async fn hidden_programs(
    conn: &mut Conn,
    info: &ServerInfo,
    tables: &[TableName],
    side: Side,
) -> Result<Vec<HiddenPrograms>, Failure> {
    find(conn, info, tables).await.map_err(|e| failure(e, side))
}

async fn find(
    conn: &mut Conn,
    info: &ServerInfo,
    tables: &[TableName],
) -> Result<Vec<HiddenPrograms>, Error> {
    // TiDB has no triggers, routines or events.
    if info.flavor == Flavor::TiDb {
        return Ok(Vec::new());
    }
    let grants = Grants::query(conn).await?.with_implicit(info);

    let account = account_name(&conn.current_user().await?);
    let has_events = match conn
        .query_constant::<u8>("SELECT 1 FROM information_schema.events LIMIT 0")
        .await
    {
        Err(Error::Server(e)) if NO_TABLE.contains(&e.code) => false,
        other => other.map(|_| true)?,
    };
    let reads_all_routines = match info.flavor {
        Flavor::OceanBase => false,
        Flavor::Mysql if !info.version.starts_with("5.") => {
            grants.has_global("SELECT") || grants.has_global("SHOW_ROUTINE")
        }
        _ => grants.has_on_table("SELECT", &TableName::new("mysql", "proc")),
    };
    let stored = |name: &TableName| match info.lower_case_table_names {
        0 => name.clone(),
        _ => TableName::new(name.database.to_lowercase(), name.table.to_lowercase()),
    };
    let tables: Vec<TableName> = tables.iter().map(stored).collect();
    let databases: BTreeSet<&str> = tables.iter().map(|t| t.database.as_str()).collect();
    let mut hidden = Vec::new();
    for database in databases {
        let mut add = |kind, privilege: String| {
            hidden.push(HiddenPrograms {
                kind,
                grant: format!("GRANT {privilege} TO {account};"),
                privilege,
            });
        };
        let scope = format!("{}.*", quoted(database));
        let mut here = tables.iter().filter(|t| t.database == database);
        if !here.all(|t| grants.has_on_table("TRIGGER", t)) {
            add("triggers", format!("TRIGGER ON {scope}"));
        }
        let lists_routines = ["EXECUTE", "ALTER ROUTINE", "CREATE ROUTINE"]
            .iter()
            .any(|p| grants.has_on_database(p, database));
        if !reads_all_routines && !lists_routines {
            let privilege = match info.flavor {
                Flavor::OceanBase => format!("EXECUTE ON {scope}"),
                Flavor::Mysql if !info.version.starts_with("5.") => "SHOW_ROUTINE ON *.*".to_owned(),
                _ => "SELECT ON `mysql`.`proc`".to_owned(),
            };
            add("routines", privilege);
        }
        if has_events && !grants.has_on_database("EVENT", database) && !has_no_events(conn, database).await? {
            add("events", format!("EVENT ON {scope}"));
        }
    }
    Ok(hidden)
}

/// MariaDB and MySQL 5.7 keep events in a table, where SELECT is enough to prove that there are none.
async fn has_no_events(conn: &mut Conn, database: &str) -> Result<bool, Error> {
    let query = "SELECT COUNT(*) FROM mysql.event WHERE db = ?";
    match conn.exec_first::<u64, _, _>(query, (database,)).await {
        Ok(count) => Ok(count == Some(0)),
        Err(error) if is_refusal(&error) => Ok(false),
        Err(e) => Err(e),
    }
}

/// Adds the item about one end.
pub(super) async fn check(
    conn: &mut Conn,
    info: &ServerInfo,
    plan: &PrecheckPlan,
    side: Side,
    ledger: &mut PrecheckCollector,
) {
    let (place, tables, consequence): (_, Vec<TableName>, _) = match side {
        Side::Source => (
            PrecheckSide::Source,
            plan.tables.iter().map(|(s, _)| s.clone()).collect(),
            "A switchover moves them, and does not begin without these privileges.",
        ),
        Side::Destination => (
            PrecheckSide::Destination,
            plan.tables.iter().map(|(_, d)| d.clone()).collect(),
            "A trigger or an event there would change the rows that are written.",
        ),
    };
    match hidden_programs(conn, info, &tables, side).await {
        Ok(hidden) if hidden.is_empty() => {
            ledger.passed(
                PrecheckKey::DbAccountProgramPrivilege,
                place,
                "the account sees triggers, routines and events",
            );
        }
        Ok(hidden) => {
            let (message, grants) = HiddenPrograms::message_and_grants(&hidden);
            ledger.warning(
                PrecheckKey::DbAccountProgramPrivilege,
                place,
                message,
                &format!("{consequence} Run: {grants}"),
            );
        }
        Err(e) => ledger.not_checked(PrecheckKey::DbAccountProgramPrivilege, place, e.detail()),
    }
}
