//! Lists the accounts and roles that have privileges on the migrated objects, with the statements that grant the same at the
//! destination. Read-only.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, META_DATABASE, TableName, counted};
use oms_mysql_family::{
    connection::Flavor,
    precheck::{GrantLine, GrantScope, account_name},
};
use oms_plan::ItemKind;
use oms_proto::v1::SwitchoverAccount;
use oms_schema::NameMapping;
use oms_sql::{Token, TokenKind, quote_identifier};

use super::{
    SwitchoverServers,
    account_login::{AccountLogin, Password, tokens},
    account_privileges::{effective, exact_pattern, unify_patterns},
    inventory,
};
use crate::server::{ServerSession, StatementResult};

/// `ER_PARSE_ERROR` and `ER_SYNTAX_ERROR`.
pub(super) const SYNTAX_ERRORS: [u16; 2] = [1064, 1149];
/// The global privileges that can also be granted on a database.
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

/// An account or a role.
pub(super) struct Account {
    /// `user@host` at the source. A role of MariaDB has no host.
    pub(super) plain: String,
    /// The plain name at the destination.
    pub(super) plain_there: String,
    /// The name in statements at the destination.
    pub(super) name: String,
    pub(super) is_role: bool,
    /// Or why it cannot be read.
    pub(super) login: Result<AccountLogin, String>,
    /// The statements that give it its privileges, roles and default roles.
    pub(super) grants: Vec<String>,
    /// Those of them that stand for its global privileges.
    pub(super) global_grants: Vec<String>,
    /// The account's privileges that the destination does not know.
    pub(super) lacking: BTreeSet<String>,
    /// The scopes that it has privileges on at the source.
    pub(super) scopes: Vec<GrantScope>,
}

impl Account {
    pub(super) fn item(&self) -> String {
        ItemKind::Account.item(&self.plain).to_string()
    }
}

/// The accounts, or why they cannot be listed.
pub(super) struct AccountList(pub(super) Result<Vec<Account>, String>);

impl AccountList {
    pub(super) fn to_api_accounts(&self) -> Vec<SwitchoverAccount> {
        let shown = |a: &Account| SwitchoverAccount {
            name: a.name.clone(),
            grants: a.grants.clone(),
        };
        self.0.iter().flatten().map(shown).collect()
    }

    pub(super) fn summary(&self) -> String {
        match &self.0 {
            Ok(all) if all.is_empty() => "no account has privileges on the databases".to_owned(),
            Ok(all) => format!(
                "{} with privileges on the databases",
                counted(all.len(), "account")
            ),
            Err(why) => why.clone(),
        }
    }
}

/// Reads the accounts, but for omsnode's own and those of the server.
pub(super) async fn list(
    ends: &SwitchoverServers,
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<AccountList, Failure> {
    let renames = inventory::renames(ends, destination);
    let own = source.current_user().await?;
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
    let mut all = GrantsByAccount::new();
    for (user, host) in names {
        let plain = format!("{user}@{host}");
        if BUILT_IN.contains(&user.as_str()) || plain == own {
            continue;
        }
        let lines = match source
            .rows(&format!("SHOW GRANTS FOR {}", sql_name(&plain)))
            .await?
        {
            Ok(rows) => rows.concat(),
            Err(refusal) => return Ok(hidden(refusal)),
        };
        // OceanBase applies all grants that match a database.
        let lines = match source.info.flavor {
            Flavor::OceanBase => lines,
            _ => effective(&lines, &renames),
        };
        all.insert(plain, lines);
    }
    let flavor = destination.info.flavor;
    let has_roles = has_syntax(destination, "CREATE ROLE omsnode_probe").await?;
    let moving = privileged_accounts(&all, &renames, flavor);
    let granted: BTreeSet<String> = all
        .values()
        .flat_map(|lines| roles(lines))
        .map(|(role, _)| role)
        .collect();
    let mut defaults = BTreeSet::new();
    if !granted.is_disjoint(&moving) {
        defaults = match default_roles(source, &all).await? {
            Ok(defaults) => defaults,
            Err(refusal) => return Ok(hidden(refusal)),
        };
    }
    let mut listed: Vec<Account> = Vec::new();
    for plain in moving {
        let login = match plain.ends_with('@') {
            true => Ok(AccountLogin::default()),
            false => AccountLogin::read(source, &plain).await?,
        };
        // MySQL's roles are locked accounts without a password.
        let is_role = plain.ends_with('@')
            || login.as_ref().is_ok_and(|login| {
                let has_none = matches!(login.password, Password::Empty | Password::Unset);
                login.locked && has_none && (login.expired || granted.contains(&plain))
            });
        let plain_there = match plain.rsplit_once('@') {
            Some((user, _)) if is_role && flavor == Flavor::MariaDb => format!("{user}@"),
            Some((user, "")) => format!("{user}@%"),
            _ => plain.clone(),
        };
        if has_roles || !is_role {
            listed.push(Account {
                name: sql_name(&plain_there),
                scopes: scopes(lines_of(&all, &plain)),
                plain,
                plain_there,
                is_role,
                login,
                grants: Vec::new(),
                global_grants: Vec::new(),
                lacking: BTreeSet::new(),
            });
        }
    }
    add_grants(&mut listed, &all, &defaults, &renames, flavor);
    drop_unknown_privileges(&mut listed, destination).await?;
    Ok(AccountList(Ok(listed)))
}

/// The lines of SHOW GRANTS by `user@host`.
type GrantsByAccount = BTreeMap<String, Vec<String>>;
/// Accounts with a role that is active when they log in.
type DefaultRoles = BTreeSet<(String, String)>;

fn lines_of<'a>(all: &'a GrantsByAccount, plain: &str) -> &'a [String] {
    all.get(plain).map(Vec::as_slice).unwrap_or_default()
}

pub(super) fn sql_name(plain: &str) -> String {
    plain
        .strip_suffix('@')
        .map_or_else(|| account_name(plain), quote_identifier)
}

/// The scopes that these lines grant privileges on.
pub(super) fn scopes(lines: &[String]) -> Vec<GrantScope> {
    let parsed = lines.iter().filter_map(|line| GrantLine::parse(line));
    parsed
        .filter(|l| !l.revoked && l.privileges != "USAGE")
        .map(|l| l.scope)
        .collect()
}

/// The roles that a line names between this beginning and TO or FOR, as `user@host`.
fn named_roles(line: &str, beginning: &str) -> Vec<String> {
    let rest = line
        .strip_prefix(beginning)
        .filter(|rest| rest.starts_with(['`', '\'']));
    let all = rest.and_then(tokens).unwrap_or_default();
    let end = all
        .iter()
        .position(|t| t.is("TO") || t.is("FOR"))
        .unwrap_or_default();
    let part = |token: Option<&Token<'_>>| match token.map(|t| &t.kind) {
        Some(TokenKind::Identifier(name) | TokenKind::String(name)) => name.clone(),
        _ => String::new(),
    };
    let names = all.get(..end).unwrap_or_default().split(|t| t.is(","));
    names
        .filter(|name| !name.is_empty())
        .map(|name| format!("{}@{}", part(name.first()), part(name.get(2))))
        .collect()
}

/// The roles that these lines grant, each with whether it may be passed on.
pub(super) fn roles(lines: &[String]) -> Vec<(String, bool)> {
    let mut all = Vec::new();
    for line in lines {
        let is_admin = line.ends_with(" WITH ADMIN OPTION");
        all.extend(
            named_roles(line, "GRANT ")
                .into_iter()
                .map(|role| (role, is_admin)),
        );
    }
    all
}

/// The lines of an account and of all roles that it holds, also through others.
fn inherited_grants(all: &GrantsByAccount, plain: &str) -> Vec<String> {
    let (mut seen, mut open, mut lines) = (BTreeSet::new(), vec![plain.to_owned()], Vec::new());
    while let Some(next) = open.pop() {
        let own = lines_of(all, &next);
        if seen.insert(next) {
            open.extend(roles(own).into_iter().map(|(role, _)| role));
            lines.extend_from_slice(own);
        }
    }
    lines
}

/// The accounts with privileges on migrated objects, directly or through roles.
fn privileged_accounts(all: &GrantsByAccount, renames: &NameMapping, flavor: Flavor) -> BTreeSet<String> {
    let has_any = |plain: &&String| !grants(&inherited_grants(all, plain), renames, "", flavor).is_empty();
    all.keys().filter(has_any).cloned().collect()
}

async fn default_roles(source: &mut ServerSession, all: &GrantsByAccount) -> StatementResult<DefaultRoles> {
    let mut defaults = DefaultRoles::new();
    let activates_all = source.value("SELECT @@activate_all_roles_on_login", 0).await?;
    let activates_all = matches!(activates_all.as_deref(), Ok("1" | "ON"));
    for (plain, lines) in all {
        let mut active: Vec<String> = lines
            .iter()
            .flat_map(|line| named_roles(line, "SET DEFAULT ROLE "))
            .collect();
        if activates_all {
            active.extend(roles(lines).into_iter().map(|(role, _)| role));
        }
        defaults.extend(active.into_iter().map(|role| (plain.clone(), role)));
    }
    if source.is_mariadb() {
        return Ok(Ok(defaults));
    }
    let rows = source.rows("SELECT * FROM mysql.default_roles").await?;
    Ok(rows.map(|rows| {
        for row in rows {
            if let [host, user, role_host, role] = row.as_slice() {
                defaults.insert((format!("{user}@{host}"), format!("{role}@{role_host}")));
            }
        }
        defaults
    }))
}

/// Fills in [`Account::grants`]. An account gets the privileges themselves of a role that the destination cannot have or activate.
fn add_grants(
    listed: &mut [Account],
    all: &GrantsByAccount,
    defaults: &DefaultRoles,
    renames: &NameMapping,
    flavor: Flavor,
) {
    let moved_roles = listed.iter().filter(|a| a.is_role);
    let names: BTreeMap<String, String> = moved_roles.map(|a| (a.plain.clone(), a.name.clone())).collect();
    for account in listed {
        let (own, name) = (lines_of(all, &account.plain), &account.name);
        let mut statements = grants(own, renames, name, flavor);
        let mut active: Vec<&str> = Vec::new();
        for (role, is_admin) in roles(own) {
            let is_default = defaults.contains(&(account.plain.clone(), role.clone()));
            // MariaDB activates one role at a time.
            let is_spare = is_default && flavor == Flavor::MariaDb && !active.is_empty();
            match names.get(&role) {
                Some(role) if !is_spare => {
                    let option = if is_admin { " WITH ADMIN OPTION" } else { "" };
                    statements.push(format!("GRANT {role} TO {name}{option}"));
                    active.extend(is_default.then_some(role.as_str()));
                }
                _ => statements.extend(grants(&inherited_grants(all, &role), renames, name, flavor)),
            }
        }
        if !active.is_empty() {
            let to = if flavor == Flavor::MariaDb { "FOR" } else { "TO" };
            statements.push(format!("SET DEFAULT ROLE {} {to} {name}", active.join(", ")));
        }
        unify_patterns(&mut statements, renames);
        account.grants = statements;

        let is_global =
            |line: &&String| GrantLine::parse(line).is_some_and(|line| line.scope == GrantScope::Global);
        let global: Vec<String> = own.iter().filter(is_global).cloned().collect();
        account.global_grants = grants(&global, renames, name, flavor);
    }
}

/// Whether the server's grammar has a statement, which is not executed.
async fn has_syntax(server: &mut ServerSession, statement: &str) -> Result<bool, Failure> {
    let error = server.prepare_error(statement).await?;
    Ok(!error.is_some_and(|code| SYNTAX_ERRORS.contains(&code)))
}

/// Whether the server knows a privilege.
pub(super) async fn has_privilege(server: &mut ServerSession, privilege: &str) -> Result<bool, Failure> {
    let grant = format!("GRANT {privilege} ON {META_DATABASE}.* TO omsnode_probe");
    has_syntax(server, &grant).await
}

/// Takes the privileges out of the statements that the destination's grammar lacks. What they allow there either does not exist
/// or is open to everybody; [`super::routine_security`] reports the latter for EXECUTE.
async fn drop_unknown_privileges(
    listed: &mut [Account],
    destination: &mut ServerSession,
) -> Result<(), Failure> {
    let mut known: BTreeMap<String, bool> = BTreeMap::new();
    for account in listed {
        for statement in std::mem::take(&mut account.grants) {
            let Some(line) = GrantLine::parse(&statement) else {
                account.grants.push(statement);
                continue;
            };
            let privileges: Vec<String> = line.privileges.split(", ").map(str::to_owned).collect();
            let mut kept: Vec<String> = Vec::new();
            for privilege in privileges {
                // The others are parts of a list of columns.
                let is_name = privilege.bytes().all(|b| b.is_ascii_uppercase() || b == b' ');
                if is_name && !known.contains_key(&privilege) {
                    known.insert(privilege.clone(), has_privilege(destination, &privilege).await?);
                }
                if known.get(&privilege) == Some(&false) {
                    account.lacking.insert(privilege);
                } else {
                    kept.push(privilege);
                }
            }
            if !kept.is_empty() {
                account
                    .grants
                    .push(statement.replacen(&line.privileges, &kept.join(", "), 1));
            }
        }
    }
    Ok(())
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
            GrantScope::Table(table) if renames.tables.contains_key(table) => {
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
                name = exact_pattern(&name);
            }
            add(
                privileges().filter(holds).collect(),
                format!("{}.*", quote_identifier(&name)),
            );
        }
    }
    statements
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: &str = "*B69027D44F6E5EDC07F1AEAD1477967B16F28227";

    #[test]
    fn only_privileges_on_what_moves_are_granted() {
        let renames = NameMapping {
            databases: [("a_b".to_owned(), "c_d".to_owned())].into(),
            tables: [(TableName::new("a_b", "t"), TableName::new("c_d", "u"))].into(),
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
    fn roles_move_as_far_as_the_destination_activates_them() {
        let renames = NameMapping {
            databases: [("d".to_owned(), "d".to_owned())].into(),
            ..NameMapping::default()
        };
        let all: GrantsByAccount = [
            ("app@%", "GRANT `other`@`%`,`r`@`%`,`w`@`%` TO `app`@`%`"),
            ("other@%", "GRANT SELECT ON `other`.* TO `other`@`%`"),
            ("r@%", "GRANT SELECT ON `d`.* TO `r`@`%`"),
            ("w@%", "GRANT INSERT ON `d`.* TO `w`@`%`"),
        ]
        .map(|(plain, line)| (plain.to_owned(), vec![line.to_owned()]))
        .into();
        let moving = privileged_accounts(&all, &renames, Flavor::MariaDb);
        assert_eq!(Vec::from_iter(&moving), ["app@%", "r@%", "w@%"]);
        let defaults: DefaultRoles = ["r@%", "w@%"]
            .map(|role| ("app@%".to_owned(), role.to_owned()))
            .into();
        let of_app = |flavor| {
            let account = |plain: &String| Account {
                plain: plain.clone(),
                plain_there: plain.clone(),
                name: plain.replace("@%", ""),
                is_role: plain != "app@%",
                login: Ok(AccountLogin::default()),
                grants: Vec::new(),
                global_grants: Vec::new(),
                lacking: BTreeSet::new(),
                scopes: Vec::new(),
            };
            let mut listed: Vec<Account> = moving.iter().map(account).collect();
            add_grants(&mut listed, &all, &defaults, &renames, flavor);
            listed.remove(0).grants
        };
        assert_eq!(
            of_app(Flavor::OceanBase),
            ["GRANT r TO app", "GRANT w TO app", "SET DEFAULT ROLE r, w TO app"]
        );
        assert_eq!(
            of_app(Flavor::MariaDb),
            [
                "GRANT r TO app",
                "GRANT INSERT ON `d`.* TO app",
                "SET DEFAULT ROLE r FOR app"
            ]
        );
    }
}
