//! Migrates the accounts that have privileges on the migrated objects. Password hashes go from one server to the other
//! and nowhere else.

use std::collections::BTreeMap;

use oms_core::{Failure, TableName};
use oms_mysql::{
    connection::Flavor,
    precheck::{GrantLine, GrantScope, account_name},
};
use oms_plan::items;
use oms_proto::v1::{SwitchoverAccount, SwitchoverItem};
use oms_schema::NameMapping;
use oms_sql::quote_identifier;

use super::{SwitchoverServers, inventory};
use crate::server::ServerSession;

/// Of the privileges on everything, those that can be granted on a database.
const ON_DATABASES: [&str; 19] = [
    "ALL PRIVILEGES",
    "SELECT",
    "INSERT",
    "UPDATE",
    "DELETE",
    "CREATE",
    "DROP",
    "REFERENCES",
    "INDEX",
    "ALTER",
    "CREATE TEMPORARY TABLES",
    "LOCK TABLES",
    "EXECUTE",
    "CREATE VIEW",
    "SHOW VIEW",
    "CREATE ROUTINE",
    "ALTER ROUTINE",
    "EVENT",
    "TRIGGER",
];
/// Accounts that servers have for themselves.
const BUILT_IN: [&str; 9] = [
    "root",
    "mysql",
    "mysql.sys",
    "mysql.session",
    "mysql.infoschema",
    "mariadb.sys",
    "debian-sys-maint",
    "PUBLIC",
    "",
];

struct Account {
    /// `user@host`.
    plain: String,
    grants: Vec<String>,
    /// It is a role of MariaDB, or has its privileges by a role.
    has_roles: bool,
}

impl Account {
    fn item(&self) -> String {
        format!("account/{}", self.plain)
    }
}

/// The accounts, or why they cannot be listed.
pub(super) struct AccountList(Result<Vec<Account>, String>);

impl AccountList {
    pub(super) fn shown(&self) -> Vec<SwitchoverAccount> {
        let shown = |a: &Account| SwitchoverAccount {
            name: account_name(&a.plain),
            grants: a.grants.clone(),
        };
        self.0.iter().flatten().map(shown).collect()
    }

    pub(super) fn words(&self) -> String {
        match &self.0 {
            Ok(all) => format!("{} accounts have privileges on what moves", all.len()),
            Err(why) => why.clone(),
        }
    }
}

/// Reads the accounts, but for omsnode's own and those of the server.
pub(super) async fn list(
    ends: &SwitchoverServers,
    source: &mut ServerSession,
    destination: &ServerSession,
) -> Result<AccountList, Failure> {
    let renames = inventory::renames(ends, destination);
    let own = source
        .value("SELECT CURRENT_USER()", 0)
        .await?
        .unwrap_or_default();
    let hidden = |refusal| {
        let grant = format!("GRANT SELECT ON `mysql`.* TO {}", account_name(&own));
        AccountList(Err(format!(
            "accounts cannot be listed ({refusal}); at the source: {grant}"
        )))
    };
    let names = match source.accounts().await? {
        Ok(names) => names,
        Err(refusal) => return Ok(hidden(refusal)),
    };
    let mut all = Vec::new();
    for (user, host) in names {
        let plain = format!("{user}@{host}");
        if BUILT_IN.contains(&user.as_str()) || plain == own {
            continue;
        }
        let is_role = host.is_empty();
        let name = if is_role {
            quote_identifier(&user)
        } else {
            account_name(&plain)
        };
        let lines = match source.rows(&format!("SHOW GRANTS FOR {name}")).await? {
            Ok(rows) => rows.concat(),
            Err(refusal) => return Ok(hidden(refusal)),
        };
        let account = Account {
            grants: grants(&lines, &renames, &name, destination.info.flavor),
            has_roles: is_role,
            plain,
        };
        all.push((account, lines));
    }
    // Who holds a role that has such privileges has them, too.
    let holders = all.iter().filter(|(a, _)| !a.grants.is_empty());
    let roles: Vec<String> = holders
        .filter_map(|(a, _)| Some(quote_identifier(a.plain.rsplit_once('@')?.0)))
        .collect();
    let mut listed = Vec::new();
    for (mut account, lines) in all {
        let grants_role = |line: &String| {
            let granted = line
                .strip_prefix("GRANT `")
                .and_then(|_| line.rsplit_once(" TO "));
            granted.is_some_and(|(list, _)| roles.iter().any(|role| list.contains(role)))
        };
        for line in lines.into_iter().filter(grants_role) {
            account.has_roles = true;
            account.grants.push(line);
        }
        if !account.grants.is_empty() {
            listed.push(account);
        }
    }
    Ok(AccountList(Ok(listed)))
}

/// The statements that grant at the destination what these lines grant on the objects that move, and no more.
fn grants(lines: &[String], renames: &NameMapping, account: &str, flavor: Flavor) -> Vec<String> {
    let (revoked, granted): (Vec<_>, Vec<_>) = lines
        .iter()
        .filter_map(|l| GrantLine::parse(l))
        .partition(|l| l.revoked);
    let mut statements = Vec::new();
    for line in &granted {
        let option = if line.grantable { " WITH GRANT OPTION" } else { "" };
        let mut add = |privileges: Vec<&str>, scope: String| {
            // Only MariaDB knows the second.
            let known = |p: &&str| *p != "USAGE" && (flavor == Flavor::MariaDb || *p != "DELETE HISTORY");
            let list = privileges
                .into_iter()
                .filter(known)
                .collect::<Vec<_>>()
                .join(", ");
            if !list.is_empty() {
                statements.push(format!("GRANT {list} ON {scope} TO {account}{option}"));
            }
        };
        let privileges = || line.privileges.split(", ");
        match &line.scope {
            GrantScope::Table(table) if renames.tables.iter().any(|(from, _)| from == table) => {
                add(privileges().collect(), renames.table(table).to_string());
            }
            GrantScope::Routine(kind, routine) if renames.databases.contains_key(&routine.database) => {
                let name = TableName::new(renames.database(&routine.database), &routine.table);
                add(privileges().collect(), format!("{kind} {name}"));
            }
            _ => {}
        }
        for database in renames.databases.keys().filter(|d| line.covers(d)) {
            let holds = |p: &&str| {
                let takes =
                    |r: &GrantLine| r.covers(database) && r.privileges.split(", ").any(|taken| taken == *p);
                line.scope != GrantScope::Global || (ON_DATABASES.contains(p) && !revoked.iter().any(takes))
            };
            // In a grant these two stand for any characters.
            let mut name = renames.database(database);
            if line.scope != GrantScope::Database(database.clone()) && flavor != Flavor::OceanBase {
                name = name.replace('_', "\\_").replace('%', "\\%");
            }
            add(
                privileges().filter(holds).collect(),
                format!("{}.*", quote_identifier(&name)),
            );
        }
    }
    statements
}

/// The statement that creates an account at another kind of server; `None` unless its password is one that all kinds take.
fn portable(created: &str, account: &str, flavor: Flavor) -> Option<String> {
    let is_hash = |t: &&str| {
        t.len() == 41
            && t.strip_prefix('*')
                .is_some_and(|h| h.bytes().all(|b| b.is_ascii_hexdigit()))
    };
    let hash = created.split('\'').find(is_hash)?.to_uppercase();
    let mut statement = match flavor {
        Flavor::Mysql => format!("CREATE USER {account} IDENTIFIED WITH mysql_native_password AS '{hash}'"),
        _ => format!("CREATE USER {account} IDENTIFIED BY PASSWORD '{hash}'"),
    };
    // What restricts the account goes with it, or the account does not go.
    let created = created.to_uppercase();
    if ["SUBJECT '", "ISSUER '", "CIPHER '"]
        .iter()
        .any(|c| created.contains(c))
    {
        return None;
    }
    for clause in [" REQUIRE SSL", " REQUIRE X509", " ACCOUNT LOCK"] {
        if created.contains(clause) {
            statement.push_str(clause);
        }
    }
    Some(statement)
}

/// The result of creating each account, by the name of its switchover item.
pub(super) type AccountCreationResults = BTreeMap<String, Result<(), String>>;

/// Creates the accounts, without privileges. One that the destination has keeps its password.
pub(super) async fn create(
    ends: &SwitchoverServers,
    listed: &AccountList,
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<AccountCreationResults, Failure> {
    // Hashes of MySQL 8 are bytes. Other servers do not know the setting.
    source
        .execute("SET SESSION print_identified_with_as_hex = ON")
        .await?
        .ok();
    let there = destination.accounts().await?.unwrap_or_default();
    let mut created = AccountCreationResults::new();
    for account in listed.0.iter().flatten() {
        if items::is_done_by_user(ends.items(), &account.item()) {
            continue;
        }
        let exists = there
            .iter()
            .any(|(user, host)| format!("{user}@{host}") == account.plain);
        let outcome = match (account.has_roles, exists) {
            (true, _) => Err("roles are not moved".to_owned()),
            (false, true) => Ok(()),
            (false, false) => create_user(&account_name(&account.plain), source, destination).await?,
        };
        created.insert(account.item(), outcome);
    }
    Ok(created)
}

/// Grants the accounts their privileges, once the routines that these may name are there.
pub(super) async fn grant(
    listed: &AccountList,
    mut created: AccountCreationResults,
    destination: &mut ServerSession,
) -> Result<Vec<SwitchoverItem>, Failure> {
    let mut all = Vec::new();
    if let Err(why) = &listed.0 {
        let what = "create the accounts of applications at the destination".to_owned();
        all.push(items::left("accounts".to_owned(), what, &[], why.clone()));
    }
    for account in listed.0.iter().flatten() {
        let outcome = match created.remove(&account.item()) {
            None => continue,
            Some(Ok(())) => destination
                .execute_all(&account.grants)
                .await?
                .map_err(|r| r.to_string()),
            Some(refused) => refused,
        };
        all.push(match outcome {
            Ok(()) => items::done(
                account.item(),
                "the destination has it, with its privileges".to_owned(),
            ),
            Err(error) => {
                let what = "create the account at the destination, and grant its privileges".to_owned();
                items::left(account.item(), what, &account.grants, error)
            }
        });
    }
    Ok(all)
}

async fn create_user(
    account: &str,
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<Result<(), String>, Failure> {
    let created = match source.value(&format!("SHOW CREATE USER {account}"), 0).await? {
        Ok(created) => created,
        Err(refusal) => return Ok(Err(refusal.to_string())),
    };
    let flavor = destination.info.flavor;
    let same_kind = source.info.flavor == flavor;
    let Some(statement) = (if same_kind {
        Some(created)
    } else {
        portable(&created, account, flavor)
    }) else {
        return Ok(Err(format!(
            "{} does not take its way of logging in",
            flavor.name()
        )));
    };
    // The server's message may quote the hash.
    let words =
        |code| format!("the destination refuses CREATE USER with the source's password hash: error {code}");
    Ok(destination
        .execute(&statement)
        .await?
        .map_err(|refusal| words(refusal.code)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: &str = "*B69027D44F6E5EDC07F1AEAD1477967B16F28227";

    #[test]
    fn only_privileges_on_what_moves_are_granted() {
        let renames = NameMapping {
            databases: [("a_b".to_owned(), "c_d".to_owned())].into(),
            tables: vec![(TableName::new("a_b", "t"), TableName::new("c_d", "u"))],
            lower_case: false,
        };
        let lines = [
            &format!("GRANT SELECT, INSERT, SUPER ON *.* TO `x`@`%` IDENTIFIED BY PASSWORD '{HASH}'"),
            "REVOKE INSERT ON `a_b`.* FROM `x`@`%`",
            "GRANT DELETE, DELETE HISTORY ON `a_b`.* TO `x`@`%` WITH GRANT OPTION",
            "GRANT UPDATE (`m`, `n`) ON `a_b`.`t` TO `x`@`%`",
            "GRANT UPDATE ON `a_b`.`stays` TO `x`@`%`",
            "GRANT ALL PRIVILEGES ON `other`.* TO `x`@`%`",
            "GRANT EXECUTE ON FUNCTION `a_b`.`f` TO `x`@`%`",
        ];
        assert_eq!(
            grants(&lines.map(str::to_owned), &renames, "x", Flavor::Mysql),
            [
                r"GRANT SELECT ON `c\_d`.* TO x",
                "GRANT DELETE ON `c_d`.* TO x WITH GRANT OPTION",
                "GRANT UPDATE (`m`, `n`) ON `c_d`.`u` TO x",
                "GRANT EXECUTE ON FUNCTION `c_d`.`f` TO x",
            ]
        );
    }

    #[test]
    fn an_account_goes_to_another_kind_of_server_with_its_restrictions_or_not_at_all() {
        let native = format!(
            "CREATE USER x IDENTIFIED WITH 'mysql_native_password' AS '{HASH}' REQUIRE SSL ACCOUNT LOCK"
        );
        assert_eq!(
            portable(&native, "x", Flavor::MariaDb),
            Some(format!(
                "CREATE USER x IDENTIFIED BY PASSWORD '{HASH}' REQUIRE SSL ACCOUNT LOCK"
            ))
        );
        let other = "CREATE USER x IDENTIFIED WITH 'caching_sha2_password' AS 0x2441";
        assert_eq!(portable(other, "x", Flavor::OceanBase), None);
    }
}
