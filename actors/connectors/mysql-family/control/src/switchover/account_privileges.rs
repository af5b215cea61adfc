//! Keeps a moved account from having more or fewer privileges than at the source.

use std::collections::BTreeMap;

use oms_core::Failure;
use oms_mysql_family::precheck::{GrantLine, GrantScope, Grants};
use oms_plan::ItemName;
use oms_proto::v1::SwitchoverItem;
use oms_schema::NameMapping;
use oms_sql::quote_identifier;

use super::accounts::{self, Account};
use crate::server::ServerSession;

/// The errors of a REVOKE whose privilege, role, object or account does not exist.
pub(super) const NOTHING_TO_REVOKE: [u16; 11] =
    [1133, 1141, 1146, 1147, 1305, 1403, 1962, 3523, 3530, 5133, 5362];

/// The statements that undo one of [`Account::grants`].
fn revocations(statement: &str, name: &str) -> Vec<String> {
    if statement.starts_with("SET DEFAULT ROLE ") {
        let to = if statement.ends_with(&format!(" FOR {name}")) {
            "FOR"
        } else {
            "TO"
        };
        return vec![format!("SET DEFAULT ROLE NONE {to} {name}")];
    }
    let granted = statement
        .strip_prefix("GRANT ")
        .and_then(|rest| rest.rsplit_once(&format!(" TO {name}")));
    let Some((granted, _)) = granted else {
        return Vec::new();
    };
    let mut all = vec![format!("REVOKE {granted} FROM {name}")];
    if let Some(line) = GrantLine::parse(statement).filter(|line| line.grantable)
        && let Some(on) = granted.strip_prefix(line.privileges.as_str())
    {
        all.push(format!("REVOKE GRANT OPTION{on} FROM {name}"));
    }
    all
}

/// The statements that revoke what was granted `earlier` and is not wanted `now`.
pub(super) fn stale_grants(name: &str, earlier: &[String], now: &[String]) -> Vec<String> {
    let stale = earlier.iter().filter(|statement| !now.contains(statement));
    stale.flat_map(|statement| revocations(statement, name)).collect()
}

/// The revocations that open items have left to the user, by account. Nothing else remembers those grants.
pub(super) fn refused_revocations(items: &[SwitchoverItem]) -> BTreeMap<String, Vec<String>> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for item in items.iter().filter(|item| item.needs_user()) {
        let name = ItemName::parse(&item.name);
        let Some(plain) = name.object.filter(|_| name.kind.is_account()) else {
            continue;
        };
        for statement in item.statement.split_terminator(";\n") {
            if statement.starts_with("REVOKE ") || statement.starts_with("SET DEFAULT ROLE NONE ") {
                all.entry(plain.clone()).or_default().push(statement.to_owned());
            }
        }
    }
    all
}

/// The pattern of a grant that matches only this database.
pub(super) fn exact_pattern(database: &str) -> String {
    database.replace('_', "\\_").replace('%', "\\%")
}

/// Whether MySQL and MariaDB both try the first pattern before the second.
fn precedes(first: &str, second: &str) -> bool {
    let rank = |pattern: &str| {
        let plain = pattern.replace("\\_", "..").replace("\\%", "..");
        (plain.find(['_', '%']).unwrap_or(usize::MAX), !plain.contains('%'))
    };
    let (first, second) = (rank(first), rank(second));
    first != second && first.0 >= second.0 && (first.1 || !second.1)
}

/// The lines of one account as MySQL and MariaDB apply them to the databases that move: of several grants whose patterns match a
/// database, only the most specific counts.
pub(super) fn effective(lines: &[String], renames: &NameMapping) -> Vec<String> {
    let parsed: Vec<GrantLine> = lines.iter().filter_map(|line| GrantLine::parse(line)).collect();
    let is_shadowed = |line: &GrantLine, database: &str| {
        parsed.iter().any(|other| match (&other.scope, &line.scope) {
            (GrantScope::Database(first), GrantScope::Database(second)) => {
                !other.revoked && other.covers(database) && precedes(first, second)
            }
            _ => false,
        })
    };
    let mut all = Vec::new();
    for text in lines {
        let Some(line) = GrantLine::parse(text).filter(|line| !line.revoked) else {
            all.push(text.clone());
            continue;
        };
        let covered = renames.databases.keys().filter(|database| line.covers(database));
        let (shadowed, others): (Vec<&String>, Vec<&String>) =
            covered.partition(|database| is_shadowed(&line, database));
        if shadowed.is_empty() {
            all.push(text.clone());
            continue;
        }
        let option = if line.grantable { " WITH GRANT OPTION" } else { "" };
        for database in others {
            let on = quote_identifier(&exact_pattern(database));
            all.push(format!(
                "GRANT {} ON {on}.* TO `account`{option}",
                line.privileges
            ));
        }
    }
    all
}

/// Makes the statements name each database by one pattern, since the destination too would apply only one of two.
pub(super) fn unify_patterns(statements: &mut [String], renames: &NameMapping) {
    let on = |pattern: &str| format!(" ON {}.* TO ", quote_identifier(pattern));
    for database in renames.databases.keys() {
        let name = renames.database(database);
        let (plain, exact) = (on(&name), on(&exact_pattern(&name)));
        if statements.iter().any(|statement| statement.contains(&plain)) {
            for statement in &mut *statements {
                *statement = statement.replace(&exact, &plain);
            }
        }
    }
}

/// Removes the statements that would add nothing to an account whose SHOW GRANTS has these lines.
pub(super) fn remove_held(statements: &mut Vec<String>, lines: &[String]) {
    let held_roles = accounts::roles(lines);
    let has_roles = accounts::roles(statements)
        .iter()
        .all(|role| held_roles.contains(role));

    statements.retain(|statement| match GrantLine::parse(statement) {
        Some(wanted) => !is_held(&wanted, lines),
        None => !has_roles,
    });
}

fn is_held(wanted: &GrantLine, lines: &[String]) -> bool {
    let may_count = |text: &&String| {
        GrantLine::parse(text).is_some_and(|line| line.grantable || line.revoked || !wanted.grantable)
    };
    let lines: Vec<String> = lines.iter().filter(may_count).cloned().collect();
    let mut parsed = lines.iter().filter_map(|line| GrantLine::parse(line));
    if parsed.any(|line| !line.revoked && line.scope == wanted.scope && line.privileges == wanted.privileges)
    {
        return true;
    }

    let held = Grants::parse(&lines);
    wanted
        .privileges
        .split(", ")
        .all(|privilege| match &wanted.scope {
            GrantScope::Global => held.has_global(privilege),
            GrantScope::Database(pattern) => {
                held.has_on_database(privilege, &pattern.replace("\\_", "_").replace("\\%", "%"))
            }
            GrantScope::Table(table) => held.has_on_table(privilege, table),
            GrantScope::Routine(_, routine) => held.has_on_database(privilege, &routine.database),
        })
}

/// Whether these lines grant a privilege that the wanted ones, which are about the same object, do not.
fn exceeds(lines: &[String], wanted: &[String]) -> bool {
    let wanted: Vec<GrantLine> = wanted.iter().filter_map(|line| GrantLine::parse(line)).collect();
    let mut granted = lines.iter().filter_map(|line| GrantLine::parse(line));
    granted.any(|line| {
        let same = wanted.iter().filter(|other| other.scope == line.scope);
        let held: Vec<&str> = same
            .flat_map(|other| other.privileges.split(','))
            .map(str::trim)
            .collect();
        let is_more = |privilege: &str| privilege != "USAGE" && !held.contains(&privilege);
        !line.revoked
            && !held.is_empty()
            && !held.contains(&"ALL PRIVILEGES")
            && line.privileges.split(',').map(str::trim).any(is_more)
    })
}

/// Whether the destination's role of this name has privileges or roles that the source's has not.
pub(super) async fn is_wider(role: &Account, destination: &mut ServerSession) -> Result<bool, Failure> {
    let Ok(rows) = destination
        .rows(&format!("SHOW GRANTS FOR {}", role.name))
        .await?
    else {
        return Ok(true);
    };
    let (lines, wanted) = (rows.concat(), accounts::scopes(&role.grants));
    let is_foreign = |scope: &GrantScope| !wanted.contains(scope) && !role.scopes.contains(scope);
    Ok(accounts::scopes(&lines).iter().any(is_foreign)
        || exceeds(&lines, &role.grants)
        || accounts::roles(&lines).len() > accounts::roles(&role.grants).len())
}

#[cfg(test)]
mod tests {
    use oms_plan::items;

    use super::*;

    #[test]
    fn only_what_the_account_lacks_is_granted() {
        let held = [
            "GRANT SELECT ON *.* TO `a`@`%`",
            "GRANT INSERT, UPDATE ON `my_shop`.* TO `a`@`%`",
            "GRANT DELETE ON `my_shop`.`t` TO `a`@`%`",
            "GRANT `r`@`%` TO `a`@`%`",
        ];
        let lacking = [
            "GRANT INSERT, DELETE ON `my_shop`.* TO 'a'@'%'",
            "GRANT INSERT ON `my_shop`.* TO 'a'@'%' WITH GRANT OPTION",
        ];
        let covered = [
            r"GRANT SELECT, UPDATE ON `my\_shop`.* TO 'a'@'%'",
            "GRANT INSERT, DELETE ON `my_shop`.`t` TO 'a'@'%'",
            "GRANT 'r'@'%' TO 'a'@'%'",
            "SET DEFAULT ROLE 'r'@'%' TO 'a'@'%'",
        ];
        let mut statements: Vec<String> = covered.iter().chain(&lacking).map(|s| (*s).to_owned()).collect();

        remove_held(&mut statements, &held.map(str::to_owned));

        assert_eq!(statements, lacking);
    }

    #[test]
    fn every_grant_can_be_undone() {
        let name = "'a'@'%'";
        for (granted, revoked) in [
            (
                "GRANT UPDATE (`m`, `n`) ON `d`.`t` TO 'a'@'%' WITH GRANT OPTION",
                "REVOKE UPDATE (`m`, `n`) ON `d`.`t` FROM 'a'@'%'; REVOKE GRANT OPTION ON `d`.`t` FROM 'a'@'%'",
            ),
            (
                "GRANT `r` TO 'a'@'%' WITH ADMIN OPTION",
                "REVOKE `r` FROM 'a'@'%'",
            ),
            (
                "SET DEFAULT ROLE `r` FOR 'a'@'%'",
                "SET DEFAULT ROLE NONE FOR 'a'@'%'",
            ),
        ] {
            assert_eq!(revocations(granted, name).join("; "), revoked);
        }
    }

    fn lines(all: &[&str]) -> Vec<String> {
        all.iter().map(|line| (*line).to_owned()).collect()
    }

    fn renames() -> NameMapping {
        NameMapping {
            databases: ["a_b", "ac"]
                .map(|name| (name.to_owned(), name.to_owned()))
                .into(),
            ..NameMapping::default()
        }
    }

    #[test]
    fn only_the_most_specific_pattern_counts_at_either_end() {
        let specific = r"GRANT SELECT ON `a\_b`.* TO x";
        assert_eq!(
            effective(
                &lines(&["GRANT ALL PRIVILEGES ON `a%`.* TO x", specific]),
                &renames()
            ),
            ["GRANT ALL PRIVILEGES ON `ac`.* TO `account`", specific]
        );
        let mut statements = lines(&[specific, "GRANT INSERT ON `a_b`.* TO x"]);
        unify_patterns(&mut statements, &renames());
        assert_eq!(
            statements,
            ["GRANT SELECT ON `a_b`.* TO x", "GRANT INSERT ON `a_b`.* TO x"]
        );
    }

    #[test]
    fn a_role_with_further_privileges_on_the_same_database_is_wider() {
        let wanted = lines(&["GRANT SELECT ON `d`.* TO r", "GRANT INSERT ON `d`.* TO r"]);
        assert!(!exceeds(&lines(&["GRANT SELECT, INSERT ON `d`.* TO r"]), &wanted));
        assert!(exceeds(&lines(&["GRANT SELECT, DROP ON `d`.* TO r"]), &wanted));
    }

    #[test]
    fn a_refused_revocation_is_remembered() {
        let statements = lines(&["REVOKE DROP ON `d`.* FROM a", "GRANT SELECT ON `d`.* TO a"]);
        let item = items::left(
            "account/a@%".to_owned(),
            String::new(),
            &statements,
            "denied".to_owned(),
        );
        assert_eq!(
            refused_revocations(&[item])["a@%"],
            ["REVOKE DROP ON `d`.* FROM a"]
        );
    }
}
