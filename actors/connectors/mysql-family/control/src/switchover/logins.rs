//! Finds the accounts of applications that could not log in at the destination, or could not use its tables. Read-only.

use std::collections::BTreeSet;

use oms_core::{Failure, TableName};
use oms_mysql_family::precheck::{GrantLine, GrantScope, account_name};
use oms_plan::{ItemKind, items};
use oms_proto::v1::SwitchoverItem;

use super::{
    SwitchoverServers,
    account_creation::WITH_PASSWORD,
    account_login::{AccountLogin, Password},
    accounts::{Account, AccountList},
    writer_sessions::{concerns, grants_with_roles, processes},
};
use crate::server::ServerSession;

/// Why an account could not work at the destination.
struct LoginProblem {
    reason: String,
    /// What would fix it at the destination.
    statements: Vec<String>,
}

/// One check of all accounts.
struct LoginCheck<'a> {
    /// `--move-accounts` creates the missing accounts and their privileges, or has items of its own.
    moves_accounts: bool,
    source: &'a mut ServerSession,
    destination: &'a mut ServerSession,
    /// The destination's accounts, as `user@host`.
    existing: BTreeSet<String>,
    /// The users that have a session at the source.
    connected: BTreeSet<String>,
    tables: Vec<TableName>,
}

/// The items that hold up traffic.
pub(super) async fn items(
    ends: &SwitchoverServers,
    listed: &AccountList,
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<Vec<SwitchoverItem>, Failure> {
    let moves_accounts = ends.switchover().is_some_and(|s| s.move_accounts);
    let unknown = |why: String| Vec::from_iter((!moves_accounts).then(|| items::unknown_logins(why)));
    let accounts = match &listed.0 {
        Ok(accounts) if accounts.is_empty() => return Ok(Vec::new()),
        Ok(accounts) => accounts,
        Err(why) => return Ok(unknown(why.clone())),
    };
    let existing = match destination.accounts().await? {
        Ok(existing) => existing,
        Err(refusal) => {
            let own = account_name(&destination.current_user().await?);
            let why = format!(
                "the destination hides its accounts ({refusal}); there: GRANT SELECT ON `mysql`.* TO {own}"
            );
            return Ok(unknown(why));
        }
    };

    let connected = processes(source).await?.unwrap_or_default();
    let mut check = LoginCheck {
        moves_accounts,
        source,
        destination,
        existing: existing
            .into_iter()
            .map(|(user, host)| format!("{user}@{host}"))
            .collect(),
        connected: connected.into_iter().map(|process| process.user).collect(),
        tables: ends.all_tables().into_iter().map(|(_, to)| to).collect(),
    };
    let mut all = Vec::new();
    for account in accounts.iter().filter(|account| !account.is_role) {
        // A password that omsnode has set follows the source's.
        let is_moved = moves_accounts && ends.creation_mark(&account.item()) == WITH_PASSWORD;
        if !is_moved && let Some(problem) = Box::pin(check.problem(account)).await? {
            let name = ItemKind::Login.item(&account.plain).to_string();
            all.push(items::failing_login(name, &problem.statements, problem.reason));
        }
    }
    Ok(all)
}

impl LoginCheck<'_> {
    async fn problem(&mut self, account: &Account) -> Result<Option<LoginProblem>, Failure> {
        let login = account.login.clone().ok();
        if login
            .as_ref()
            .is_some_and(|login| login.locked || login.password == Password::Unset)
        {
            return Ok(None);
        }

        let user = account.plain.rsplit_once('@').map_or("", |(user, _)| user);
        let candidates = [account.plain_there.clone(), format!("{user}@%")];
        let Some(there) = candidates.into_iter().find(|name| self.existing.contains(name)) else {
            return Ok((!self.moves_accounts).then(|| self.missing(account)));
        };
        let name = account_name(&there);
        let problem = |reason: &str, statement: String| {
            Some(LoginProblem {
                reason: reason.to_owned(),
                statements: vec![statement],
            })
        };

        if let Ok(found) = AccountLogin::read(self.destination, &there).await? {
            let set_password = format!("ALTER USER {name} IDENTIFIED BY '<password>'");
            if found.locked {
                return Ok(problem(
                    "it is locked at the destination",
                    format!("ALTER USER {name} ACCOUNT UNLOCK"),
                ));
            }
            if found.password == Password::Unset && !self.moves_accounts {
                return Ok(problem("it has no password at the destination", set_password));
            }
            // The accounts of administrators and tools have global privileges, and often a password for each server.
            let is_application = self.connected.contains(user) || account.global_grants.is_empty();
            if is_application && login.is_some_and(|login| differ(&login.password, &found.password)) {
                return Ok(problem(
                    "it has another password at the destination",
                    set_password,
                ));
            }
        }

        if self.moves_accounts || !self.lacks_privileges(there).await? {
            return Ok(None);
        }
        Ok(Some(LoginProblem {
            reason: "it has no privilege on the tables at the destination; --move-accounts grants them"
                .to_owned(),
            statements: account.grants.clone(),
        }))
    }

    fn missing(&self, account: &Account) -> LoginProblem {
        let from = self.source.info.flavor;
        let to = self.destination.info.flavor;
        let can_move_password = account
            .login
            .as_ref()
            .is_ok_and(|login| !login.password.clauses(from, to).is_empty());
        let remedy = match can_move_password {
            true => "--move-accounts creates it",
            false => {
                "--move-accounts creates it, but its password hash cannot move, so you must set the password with ALTER USER"
            }
        };

        let create = format!("CREATE USER {} IDENTIFIED BY '<password>'", account.name);
        LoginProblem {
            reason: format!("the destination lacks this account; {remedy}"),
            statements: [vec![create], account.grants.clone()].concat(),
        }
    }

    async fn lacks_privileges(&mut self, account: String) -> Result<bool, Failure> {
        let Ok(lines) = grants_with_roles(self.destination, vec![account]).await? else {
            return Ok(false);
        };
        let in_databases = |line: &GrantLine| match &line.scope {
            // It may be a view.
            GrantScope::Table(name) => self
                .tables
                .iter()
                .any(|table| table.database.eq_ignore_ascii_case(&name.database)),
            _ => concerns(line, &self.tables),
        };

        let mut parsed = lines.iter().filter_map(|line| GrantLine::parse(line));
        Ok(!parsed.any(|line| !line.revoked && line.privileges != "USAGE" && in_databases(&line)))
    }
}

/// Whether two passwords are known to differ. Salted hashes differ also for one password.
fn differ(a: &Password, b: &Password) -> bool {
    let is_unsalted = |password: &Password| matches!(password, Password::Empty | Password::Native(_));

    is_unsalted(a) && is_unsalted(b) && a != b
}
