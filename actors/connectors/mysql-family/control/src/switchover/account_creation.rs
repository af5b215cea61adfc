//! Creates accounts and roles at the destination, and keeps them in line with the source. Password hashes go from one server to the
//! other and nowhere else.
//!
//! An account gets no privilege before it has its lock, its expiry and its TLS requirements.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::Failure;
use oms_mysql_family::{
    connection::Flavor,
    precheck::{GrantLine, GrantScope, account_name},
};
use oms_plan::{ItemKind, items};
use oms_proto::v1::SwitchoverItem;
use oms_sql::quote_identifier;

use super::{
    SwitchoverServers,
    account_login::{AccountLogin, Password},
    account_privileges::{NOTHING_TO_REVOKE, is_wider, refused_revocations, remove_held, stale_grants},
    accounts::{Account, AccountList, SYNTAX_ERRORS},
    creation::CreationStage,
    scratch::ScratchSession,
    writer_sessions::grants_with_roles,
};
use crate::server::ServerSession;

/// Creation marks: omsnode has created the account and set the source's password, has only created it, or has found it there.
pub(super) const WITH_PASSWORD: &str = "password";
const CREATED_MARK: &str = "account";
const FOUND_MARK: &str = "privileges";

/// No client has this host.
const SCRATCH_ACCOUNT: &str = "_omsnode_probe@omsnode.invalid";
/// Nobody is granted this role.
const SCRATCH_ROLE: &str = "_omsnode_probe_role";

/// Something that is left to the user.
struct AccountProblem {
    reason: String,
    /// The statements that resolve it at the destination; none if it can only be accepted.
    statements: Vec<String>,
}

/// The migration state of one account.
#[derive(Default)]
struct AccountProgress {
    /// Empty: the destination does not have it.
    mark: &'static str,
    /// The destination did not have it when this attempt began.
    is_new: bool,
    /// Privileges would give it more access than it has at the source.
    is_withheld: bool,
    problems: Vec<AccountProblem>,
}

impl AccountProgress {
    fn problem(&mut self, reason: String, statements: Vec<String>) {
        self.problems.push(AccountProblem { reason, statements });
    }

    fn withhold(&mut self, reason: String, statements: Vec<String>) {
        self.is_withheld = true;
        self.problem(reason, statements);
    }

    fn lacks_password(&mut self, name: &str, login: &AccountLogin) {
        let reason = match login.expired {
            true => "its password has expired",
            false => "the destination cannot take its password hash or authentication plugin",
        };
        self.problem(
            format!("{reason}, so nobody can log in until you set a password"),
            vec![format!("ALTER USER {name} IDENTIFIED BY '<password>'")],
        );
    }
}

/// The clauses of ALTER USER without which an account would have more access than at the source.
fn restrictions(wanted: &AccountLogin, there: &AccountLogin, has_its_password: bool) -> Vec<String> {
    let mut clauses: Vec<String> =
        Vec::from_iter(wanted.require.clone().filter(|_| wanted.require != there.require));
    if wanted.expired && !there.expired && has_its_password {
        clauses.push("PASSWORD EXPIRE".to_owned());
    }
    if wanted.locked && !there.locked {
        clauses.push("ACCOUNT LOCK".to_owned());
    }
    clauses
}

fn is_on_routine(statement: &str) -> bool {
    GrantLine::parse(statement).is_some_and(|line| matches!(line.scope, GrantScope::Routine(..)))
}

/// Executes each statement; one that is refused is left to the user.
async fn grant_all(
    destination: &mut ServerSession,
    statements: &[String],
    progress: &mut AccountProgress,
) -> Result<(), Failure> {
    for statement in statements {
        if let Err(refusal) = destination.execute(statement).await? {
            progress.problem(refusal.to_string(), vec![statement.clone()]);
        }
    }
    Ok(())
}

/// Executes revocations; one that is refused is left to the user.
async fn revoke(
    destination: &mut ServerSession,
    statements: Vec<String>,
    progress: &mut AccountProgress,
) -> Result<(), Failure> {
    for statement in statements {
        if let Err(refusal) = destination.execute(&statement).await?
            && !NOTHING_TO_REVOKE.contains(&refusal.code)
        {
            progress.problem(
                format!("a privilege was revoked at the source: {refusal}"),
                vec![statement],
            );
        }
    }
    Ok(())
}

/// Tries on the scratch role the statement that would create this one.
async fn rehearse_role(
    destination: &mut ServerSession,
    scratch: &mut ScratchSession,
    role: &Account,
    progress: &mut AccountProgress,
) -> Result<(), Failure> {
    let removal = format!("DROP ROLE {SCRATCH_ROLE}");
    scratch.clear(&removal).await?.ok();
    scratch.begin(&removal);
    let created = destination
        .execute(&format!("CREATE ROLE {SCRATCH_ROLE}"))
        .await?;
    scratch.end(created.is_ok()).await?;

    if let Err(refusal) = created {
        progress.withhold(refusal.to_string(), vec![format!("CREATE ROLE {}", role.name)]);
    }
    Ok(())
}

fn manual_item(name: String, problems: &[AccountProblem]) -> SwitchoverItem {
    let statements: Vec<String> = problems.iter().flat_map(|p| p.statements.clone()).collect();
    let reasons: BTreeSet<&str> = problems.iter().map(|p| p.reason.as_str()).collect();
    let what = match statements.is_empty() {
        true => "accept that the account is less restricted at the destination",
        false => "complete the account at the destination",
    };
    items::left(
        name,
        what.to_owned(),
        &statements,
        Vec::from_iter(reasons).join("; "),
    )
}

/// Moves accounts in two steps, between which the routines are created that they define and have privileges on.
pub(super) struct AccountMover<'a> {
    ends: &'a SwitchoverServers,
    stage: CreationStage,
    listed: &'a AccountList,
    source: Flavor,
    /// By the name of the item.
    progress: BTreeMap<String, AccountProgress>,
    /// Roles that the destination has with further privileges, which their members would gain.
    wider_roles: Vec<&'a str>,
}

impl<'a> AccountMover<'a> {
    pub(super) fn new(
        ends: &'a SwitchoverServers,
        stage: CreationStage,
        listed: &'a AccountList,
        source: Flavor,
    ) -> Self {
        Self {
            ends,
            stage,
            listed,
            source,
            progress: BTreeMap::new(),
            wider_roles: Vec::new(),
        }
    }

    fn accounts(&self) -> &'a [Account] {
        self.listed.0.as_deref().unwrap_or_default()
    }

    /// Creates the accounts and roles, without privileges. One that the destination had keeps its password.
    pub(super) async fn create(
        &mut self,
        destination: &mut ServerSession,
        scratch: &mut ScratchSession,
    ) -> Result<(), Failure> {
        let ends = self.ends;
        let there = destination.accounts().await?.unwrap_or_default();
        let there: BTreeSet<String> = there
            .into_iter()
            .map(|(user, host)| format!("{user}@{host}"))
            .collect();
        // OceanBase 4.2.1 has no IF EXISTS here.
        let removal = format!("DROP USER {}", account_name(SCRATCH_ACCOUNT));
        if self.stage != CreationStage::Rehearsal && there.contains(SCRATCH_ACCOUNT) {
            scratch.clear(&removal).await?.ok();
        }
        // After a switchover, the roles of both ends are the same ones.
        let is_reverse = ends.is_reverse();
        for account in self.accounts() {
            let known = ends.creation_mark(&account.item());
            if known.is_empty() && items::is_done_by_user(ends.items(), &account.item()) {
                continue;
            }
            let mark = match known {
                _ if !there.contains(&account.plain_there) => "",
                WITH_PASSWORD => WITH_PASSWORD,
                CREATED_MARK => CREATED_MARK,
                _ => FOUND_MARK,
            };
            if account.is_role && mark == FOUND_MARK && !is_reverse && is_wider(account, destination).await? {
                self.wider_roles.push(&account.name);
            }
            let mut progress = AccountProgress {
                mark,
                is_new: mark.is_empty(),
                ..AccountProgress::default()
            };
            match &account.login {
                Err(why) => progress.withhold(
                    format!("the source does not show how it logs in: {why}"),
                    Vec::new(),
                ),
                Ok(login) if self.stage == CreationStage::Rehearsal => {
                    if account.is_role && mark.is_empty() {
                        rehearse_role(destination, scratch, account, &mut progress).await?;
                    }
                    scratch.clear(&removal).await?.ok();
                    scratch.begin(&removal);
                    let exists = Box::pin(self.rehearse(destination, account, login, &mut progress)).await?;
                    scratch.end(exists).await?;
                }
                Ok(_) if account.is_role && mark.is_empty() => {
                    let create = format!("CREATE ROLE {}", account.name);
                    match destination.execute(&create).await? {
                        Ok(()) => progress.mark = CREATED_MARK,
                        Err(refusal) => progress.withhold(refusal.to_string(), vec![create]),
                    }
                }
                Ok(_) if account.is_role => {}
                Ok(login) => {
                    self.ensure_account(destination, &account.plain_there, login, &mut progress)
                        .await?
                }
            }
            self.progress.insert(account.item(), progress);
        }
        Ok(())
    }

    /// Tries on the scratch account what would be done to this one. Whether the scratch account was created.
    async fn rehearse(
        &self,
        destination: &mut ServerSession,
        account: &Account,
        login: &AccountLogin,
        progress: &mut AccountProgress,
    ) -> Result<bool, Failure> {
        let (exists, scratch) = (!progress.mark.is_empty(), account_name(SCRATCH_ACCOUNT));
        let mut tried = AccountProgress::default();
        if exists || account.is_role {
            self.create_user(destination, &scratch, &AccountLogin::default(), &mut tried)
                .await?;
        } else {
            self.ensure_account(destination, SCRATCH_ACCOUNT, login, &mut tried)
                .await?;
        }
        let is_created = !tried.mark.is_empty();
        if is_created && !tried.is_withheld {
            // Routines and roles are not there yet.
            let on_tables = account
                .grants
                .iter()
                .filter(|s| GrantLine::parse(s).is_some() && !is_on_routine(s));
            let (from, to) = (format!(" TO {}", account.name), format!(" TO {scratch}"));
            let statements: Vec<String> = on_tables.map(|s| s.replace(&from, &to)).collect();
            grant_all(destination, &statements, &mut tried).await?;
        }
        if is_created || !exists {
            progress.is_withheld |= tried.is_withheld;
            for AccountProblem { reason, statements } in tried.problems {
                let statements = statements
                    .iter()
                    .map(|s| s.replace(&scratch, &account.name))
                    .collect();
                progress.problem(reason, statements);
            }
        }
        if exists && !account.is_role {
            let there = AccountLogin::read(destination, &account.plain_there).await?;
            if there.is_ok_and(|there| there.password == Password::Unset && !login.locked) {
                progress.lacks_password(&account.name, login);
            }
        }
        Ok(is_created)
    }

    /// The clauses that give an account the source's password, and then those that let nobody in, each with its creation mark.
    fn passwords(&self, login: &AccountLogin, to: Flavor) -> Vec<(String, &'static str)> {
        // OceanBase would still accept an expired password.
        let moves = login.password != Password::Unset && !(login.expired && to == Flavor::OceanBase);
        let own = login
            .password
            .clauses(self.source, to)
            .into_iter()
            .filter(|_| moves);
        let unset = Password::Unset.clauses(to, to).into_iter();
        own.map(|clause| (clause, WITH_PASSWORD))
            .chain(unset.map(|clause| (clause, CREATED_MARK)))
            .collect()
    }

    async fn create_user(
        &self,
        destination: &mut ServerSession,
        name: &str,
        login: &AccountLogin,
        progress: &mut AccountProgress,
    ) -> Result<(), Failure> {
        let mut code = 0;
        for (clause, mark) in self.passwords(login, destination.info.flavor) {
            match destination
                .execute(&format!("CREATE USER {name} {clause}"))
                .await?
            {
                Ok(()) => {
                    progress.mark = mark;
                    return Ok(());
                }
                // The server's message may quote the hash.
                Err(refusal) => code = refusal.code,
            }
        }
        let mut statements = vec![format!("CREATE USER {name} IDENTIFIED BY '<password>'")];
        let clauses = restrictions(login, &AccountLogin::default(), false);
        statements.extend(clauses.iter().map(|clause| format!("ALTER USER {name} {clause}")));
        progress.withhold(
            format!("the destination refuses CREATE USER with error {code}"),
            statements,
        );
        Ok(())
    }

    /// Replaces the password of an account that omsnode has created; by none if the source's cannot move any more.
    async fn set_password(
        &self,
        destination: &mut ServerSession,
        name: &str,
        login: &AccountLogin,
        progress: &mut AccountProgress,
    ) -> Result<(), Failure> {
        let flavor = destination.info.flavor;
        // omsnode's account has GRANT OPTION only on the project's databases.
        let tables = self.ends.all_tables();
        let scope = tables
            .first()
            .map_or_else(|| "*".to_owned(), |(_, to)| quote_identifier(&to.database));

        let mut code = 0;
        for (clause, mark) in self.passwords(login, flavor) {
            // OceanBase's ALTER USER takes no hash, and its GRANT ignores an empty password.
            let is_empty = mark == WITH_PASSWORD && login.password == Password::Empty;
            let statement = match flavor {
                Flavor::OceanBase if !is_empty => format!("GRANT USAGE ON {scope}.* TO {name} {clause}"),
                _ => format!("ALTER USER {name} {clause}"),
            };
            match destination.execute(&statement).await? {
                Ok(()) => {
                    progress.mark = mark;
                    return Ok(());
                }
                // The server's message may quote the hash.
                Err(refusal) => code = refusal.code,
            }
        }
        progress.problem(
            format!("its password has changed at the source, and the destination refuses the change with error {code}"),
            vec![format!("ALTER USER {name} IDENTIFIED BY '<password>'")],
        );
        Ok(())
    }

    /// Creates the account `user@host` unless `progress` has a mark, and restricts it as at the source.
    async fn ensure_account(
        &self,
        destination: &mut ServerSession,
        plain: &str,
        wanted: &AccountLogin,
        progress: &mut AccountProgress,
    ) -> Result<(), Failure> {
        let name = account_name(plain);
        let is_new = progress.mark.is_empty();
        if is_new {
            self.create_user(destination, &name, wanted, progress).await?;
            if progress.is_withheld {
                return Ok(());
            }
        }
        let mut there = AccountLogin::read(destination, plain).await?;
        let can_move = self
            .passwords(wanted, destination.info.flavor)
            .iter()
            .any(|(_, mark)| *mark == WITH_PASSWORD);
        let is_outdated = there.as_ref().is_ok_and(|there| match progress.mark {
            WITH_PASSWORD => there.password != wanted.password || !can_move,
            CREATED_MARK => there.password == Password::Unset && can_move,
            _ => false,
        });
        if is_outdated && !is_new {
            self.set_password(destination, &name, wanted, progress).await?;
            there = AccountLogin::read(destination, plain).await?;
        }
        let there = match there {
            Ok(there) => there,
            Err(why) => {
                progress.withhold(
                    format!("the destination does not show how it logs in: {why}"),
                    Vec::new(),
                );
                return Ok(());
            }
        };
        let is_own = progress.mark != FOUND_MARK;
        let alter = |clause: &str| format!("ALTER USER {name} {clause}");
        let has_its_password = progress.mark == WITH_PASSWORD || there.password == wanted.password;
        let mut clauses = restrictions(wanted, &there, has_its_password);
        // An interrupted attempt has left no mark, and is recognized by the password.
        if !is_own && !has_its_password && there.password != Password::Unset {
            if !clauses.is_empty() {
                let reason = "it is locked or needs TLS at the source, and the destination has one of this name with another password";
                progress.withhold(
                    reason.to_owned(),
                    clauses.iter().map(|clause| alter(clause)).collect(),
                );
            }
            return Ok(());
        }
        if is_own && there.require.is_some() && wanted.require.is_none() {
            clauses.push("REQUIRE NONE".to_owned());
        }
        if is_own && there.locked && !wanted.locked {
            clauses.push("ACCOUNT UNLOCK".to_owned());
        }
        let essential = clauses.len();
        clauses.extend(
            wanted
                .limits
                .iter()
                .filter(|limit| !there.limits.contains(limit))
                .cloned(),
        );
        if is_own && self.source == destination.info.flavor {
            clauses.extend(
                wanted
                    .settings
                    .iter()
                    .filter(|s| !there.settings.contains(s))
                    .cloned(),
            );
        }
        for (at, clause) in clauses.iter().enumerate() {
            let Err(refusal) = destination.execute(&alter(clause)).await? else {
                continue;
            };
            progress.is_withheld |= at < essential;
            match SYNTAX_ERRORS.contains(&refusal.code) {
                true => progress.problem(format!("the destination has no `{clause}`"), Vec::new()),
                false => progress.problem(refusal.to_string(), vec![alter(clause)]),
            }
        }
        // Nobody can log in to a locked account at the source either.
        if there.password == Password::Unset && !wanted.locked {
            progress.lacks_password(&name, wanted);
        }
        Ok(())
    }

    /// Grants and revokes, and returns the items.
    pub(super) async fn grant(
        mut self,
        destination: &mut ServerSession,
    ) -> Result<Vec<SwitchoverItem>, Failure> {
        let (ends, accounts) = (self.ends, self.accounts());
        if let Err(why) = &self.listed.0 {
            let what = "create the accounts of applications at the destination".to_owned();
            return Ok(vec![items::left(
                items::ACCOUNTS.to_owned(),
                what,
                &[],
                why.clone(),
            )]);
        }
        let mut all = Vec::new();
        for account in accounts {
            if let Some(mut progress) = self.progress.remove(&account.item()) {
                self.grant_to(destination, account, &mut progress).await?;
                all.extend(self.item(account, progress));
            }
        }
        if self.stage == CreationStage::Rehearsal {
            return Ok(all);
        }
        // Revoke the grants of accounts that are no longer migrated.
        let mut due = refused_revocations(ends.items());
        due.retain(|plain, _| accounts.iter().all(|a| a.plain != *plain));
        for former in ends.moved_accounts() {
            if accounts.iter().all(|a| a.name != former.name) {
                let plain = former.name.replace(['\'', '`'], "");
                due.entry(plain)
                    .or_default()
                    .extend(stale_grants(&former.name, &former.grants, &[]));
            }
        }
        for (plain, statements) in due {
            let mut progress = AccountProgress::default();
            revoke(destination, statements, &mut progress).await?;
            if !progress.problems.is_empty() {
                all.push(manual_item(
                    ItemKind::ChangedAccount.item(&plain).to_string(),
                    &progress.problems,
                ));
            }
        }
        Ok(all)
    }

    async fn grant_to(
        &self,
        destination: &mut ServerSession,
        account: &Account,
        progress: &mut AccountProgress,
    ) -> Result<(), Failure> {
        let moved = self.ends.moved_accounts().iter().find(|a| a.name == account.name);
        let earlier = moved.map(|a| a.grants.as_slice()).unwrap_or_default();
        let mut due = refused_revocations(self.ends.items())
            .remove(&account.plain)
            .unwrap_or_default();
        due.extend(stale_grants(&account.name, earlier, &account.grants));
        let revokes = !due.is_empty();
        if self.stage != CreationStage::Rehearsal {
            revoke(destination, due, progress).await?;
        }
        if progress.is_withheld {
            progress.problem("it was given no privileges".to_owned(), account.grants.clone());
            return Ok(());
        }
        let (wider, mut statements): (Vec<String>, Vec<String>) =
            account.grants.iter().cloned().partition(|statement| {
                let (granted, _) = statement.rsplit_once(account.name.as_str()).unwrap_or_default();
                GrantLine::parse(statement).is_none()
                    && self.wider_roles.iter().any(|role| granted.contains(role))
            });
        if !wider.is_empty() {
            let reason = "the destination has one of its roles with more privileges than the source";
            progress.problem(reason.to_owned(), wider);
        }
        if self.stage == CreationStage::Rehearsal {
            return Ok(());
        }
        let item = account.item();
        let known = self.ends.items().iter().find(|i| i.name == item);
        let is_granted = known.is_some_and(|i| !i.creation_mark.is_empty() && i.error.is_empty());
        if is_granted && !progress.is_new && !revokes && earlier == account.grants.as_slice() {
            // A routine that was replaced has lost its grants.
            statements.retain(|statement| is_on_routine(statement));
        }
        if progress.mark == FOUND_MARK && self.ends.is_reverse() {
            // omsnode need not be allowed to grant what the old database's account has. Global privileges belong to one server.
            let held = grants_with_roles(destination, vec![account.plain_there.clone()]).await?;
            let held = [held.unwrap_or_default(), account.global_grants.clone()].concat();
            remove_held(&mut statements, &held);
        }
        grant_all(destination, &statements, progress).await
    }

    fn item(&self, account: &Account, mut progress: AccountProgress) -> Option<SwitchoverItem> {
        let name = account.item();
        if items::is_done_by_user(self.ends.items(), &name) {
            // The user has answered for what the item said, and for no more.
            let item = self.ends.items().iter().find(|i| i.name == name)?;
            progress
                .problems
                .retain(|problem| !item.error.contains(&problem.reason));
            return (!progress.problems.is_empty())
                .then(|| manual_item(format!("changed-{name}"), &progress.problems));
        }
        let mut what = match self.stage {
            CreationStage::Rehearsal => "the destination accepts it".to_owned(),
            CreationStage::Early | CreationStage::Final => {
                "the destination has it, with its privileges".to_owned()
            }
        };
        if !account.lacking.is_empty() {
            let lacking = Vec::from_iter(account.lacking.iter().cloned());
            what.push_str(&format!(
                ", but for {}, which it does not know",
                lacking.join(", ")
            ));
        }
        let item = match progress.problems.is_empty() {
            true => self.stage.item(name, what),
            false => manual_item(name, &progress.problems),
        };
        let mark = if self.stage == CreationStage::Rehearsal {
            ""
        } else {
            progress.mark
        };
        Some(SwitchoverItem {
            creation_mark: mark.to_owned(),
            ..item
        })
    }
}
