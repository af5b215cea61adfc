//! The GRANT statements for the accounts of a project.

use oms_connector::{AccountRole, GrantRequest};
use oms_mysql_family::{
    connection::Flavor,
    precheck::{NEWER_OCEANBASE_PRIVILEGES, account_name},
};
use oms_sql::quote_identifier;

/// The statements that give the account what the prechecks ask for. One text serves all versions of a flavor.
///
/// A client ends a script at its first error, so what only some servers accept comes last, oldest first.
pub fn grants(flavor: Flavor, request: &GrantRequest) -> Vec<String> {
    let (mut own, others) = privileges(flavor, request);
    let moves_programs = request.switches_over || request.role == AccountRole::Site;
    let mut newer = NEWER_OCEANBASE_PRIVILEGES.to_vec();
    newer.retain(|(privilege, _)| flavor == Flavor::OceanBase && own.contains(privilege));
    own.retain(|privilege| newer.iter().all(|(other, _)| other != privilege));
    // An account that needs them all needs every privilege on a database, and every release accepts that form.
    if newer.len() == NEWER_OCEANBASE_PRIVILEGES.len() {
        own = vec!["ALL PRIVILEGES"];
        newer.clear();
    }

    let account = account_name(&request.account);
    let grant = |privileges: &str, scope: &str| format!("GRANT {privileges} ON {scope} TO {account}");
    let scopes: Vec<String> = request
        .databases
        .iter()
        .map(|database| format!("{}.*", quote_identifier(database)))
        .collect();
    let mut statements = Vec::new();
    for scope in &scopes {
        statements.push(format!("{};", grant(&own.join(", "), scope)));
    }
    for (privileges, scope) in others {
        statements.push(format!("{};", grant(privileges, scope)));
    }
    if moves_programs {
        statements.extend(for_stored_programs(flavor, &account));
    }
    if request.switches_over {
        statements.extend(for_options(flavor, request, &account, &scopes));
    }
    // A managed service refuses it, and has a parameter instead.
    if moves_programs && flavor != Flavor::OceanBase {
        statements.push("SET GLOBAL log_bin_trust_function_creators = ON;".to_owned());
    }
    if !newer.is_empty() {
        statements.push(comment(
            "A release that refuses one of these needs neither it nor those after it:",
        ));
    }
    for (privilege, [first, second]) in newer {
        for scope in &scopes {
            let statement = grant(privilege, scope);
            statements.push(format!("{statement} /* from {first} and {second} */;"));
        }
    }

    statements
}

/// The privileges on each of the project's databases, and the others with their scopes.
fn privileges(
    flavor: Flavor,
    request: &GrantRequest,
) -> (Vec<&'static str>, Vec<(&'static str, &'static str)>) {
    // Reverse replication exchanges the roles, and replicates DDL.
    // So does a site of a group, which also gets the other sites' programs.
    let is_site = request.role == AccountRole::Site;
    let (steps, switches) = (request.steps, request.switches_over || is_site);
    let is_destination = request.role != AccountRole::Source;
    let mut own = vec!["SELECT"];
    let mut others = Vec::new();
    if is_destination || switches {
        own.extend(["INSERT", "UPDATE", "DELETE"]);
        if steps.schema || request.replicates_ddl || switches {
            own.extend([
                "CREATE",
                "ALTER",
                "INDEX",
                "DROP",
                "REFERENCES",
                "CREATE VIEW",
                "SHOW VIEW",
            ]);
            // For the stored functions that views call.
            own.push("CREATE ROUTINE");
        }
        // The precheck of schema migration and DDL replication rehearses on a scratch table there.
        let on_checkpoints = match is_destination && (steps.schema || request.replicates_ddl || switches) {
            // A foreign key is rehearsed too, and only some releases know the name of REFERENCES.
            true if flavor == Flavor::OceanBase => "ALL PRIVILEGES",
            true => "SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, INDEX, DROP",
            false => "SELECT, INSERT, UPDATE, DELETE, CREATE, DROP",
        };
        others.push((on_checkpoints, "`omsnode_meta`.*"));
    } else {
        own.push("SHOW VIEW");
    }
    let is_captured = switches || (!is_destination && steps.incremental);
    if is_captured && flavor != Flavor::OceanBase {
        others.push(("REPLICATION SLAVE, REPLICATION CLIENT", "*.*"));
    }
    // A former replica cannot be told from a stopped one without it.
    if is_captured && flavor == Flavor::MariaDb {
        others.push(("/*!100509 SLAVE MONITOR, */ USAGE", "*.*"));
    }
    // PROCESS shows open transactions, and so who holds a lock. Without GTIDs, MySQL's snapshots are placed in the log by them.
    let names_blockers = is_destination && flavor != Flavor::TiDb;
    if switches || names_blockers || (is_captured && flavor == Flavor::Mysql) {
        others.push(("PROCESS", "*.*"));
    }
    // An assessment reads the application's statements there.
    if request.switches_over
        && request.role == AccountRole::Source
        && matches!(flavor, Flavor::Mysql | Flavor::MariaDb)
    {
        others.push(("SELECT", "`performance_schema`.*"));
    }
    // Servers hide triggers, events and routines from accounts without these.
    own.push("TRIGGER");
    // Not all releases of OceanBase have EVENT, and only a switchover cannot do without it.
    if flavor != Flavor::OceanBase || switches {
        own.push("EVENT");
    }
    if flavor == Flavor::OceanBase || switches {
        own.push("EXECUTE");
    }
    if switches {
        own.push("ALTER ROUTINE");
    }
    // Writes wait while a trigger is replaced.
    if is_site && flavor != Flavor::OceanBase {
        own.push("LOCK TABLES");
    }
    match flavor {
        Flavor::OceanBase => others.push(("SELECT", "`oceanbase`.*")),
        Flavor::MariaDb => others.push(("SELECT", "`mysql`.`proc`")),
        Flavor::Mysql | Flavor::TiDb => {
            // MySQL keeps routines in `mysql.proc` before 8.0, and has SHOW_ROUTINE from 8.0.20.
            others.push(("/*!80020 SHOW_ROUTINE, */ USAGE", "*.*"));
            if switches {
                others.push(("/*!80000 XA_RECOVER_ADMIN, */ USAGE", "*.*"));
            }
        }
    }
    (own, others)
}

/// The grants that let a switchover create triggers, routines and events, and keep their definers.
fn for_stored_programs(flavor: Flavor, account: &str) -> Vec<String> {
    let mut lines = vec!["-- To move triggers, routines and events with their definers:".to_owned()];
    if flavor != Flavor::OceanBase {
        lines.push(format!("GRANT SELECT ON `mysql`.* TO {account};"));
    }
    match flavor {
        // Only global SELECT shows the body of another account's routine, which switching back reads.
        Flavor::OceanBase => lines.push(format!("GRANT SELECT, SUPER ON *.* TO {account};")),
        Flavor::MariaDb => lines.extend([
            format!("GRANT /*!100502 SET USER, */ USAGE ON *.* TO {account};"),
            comment(&format!("Before 10.5.2: GRANT SUPER ON *.* TO {account};")),
        ]),
        // The privilege has had three names, and a versioned comment cannot say "before".
        Flavor::Mysql | Flavor::TiDb => lines.extend([
            format!(
                "SET @statement = CONCAT('GRANT ', CASE WHEN VERSION() LIKE '5.%' THEN 'SUPER' \
                 WHEN VERSION() REGEXP '^8[.][01][.]' THEN 'SET_USER_ID' ELSE 'SET_ANY_DEFINER' END, ' ON *.* TO {}');",
                account.replace('\\', "\\\\").replace('\'', "''")
            ),
            "PREPARE definers FROM @statement;".to_owned(),
            "EXECUTE definers;".to_owned(),
            format!("GRANT /*!80016 SYSTEM_USER, */ USAGE ON *.* TO {account};"),
        ]),
    }
    lines
}

/// The grants that a switchover's options need; as comments for an option that is not requested.
fn for_options(flavor: Flavor, request: &GrantRequest, account: &str, scopes: &[String]) -> Vec<String> {
    let read_only = match flavor {
        Flavor::OceanBase => None,
        Flavor::MariaDb => Some(("READ_ONLY ADMIN", "100502", "10.5.2")),
        Flavor::Mysql | Flavor::TiDb => Some(("SYSTEM_VARIABLES_ADMIN, CONNECTION_ADMIN", "80000", "8.0")),
    };
    let line = |is_requested: bool, statement: String| {
        if is_requested {
            statement
        } else {
            comment(&statement)
        }
    };
    let mut lines = Vec::new();
    if let Some((privileges, version, since)) = read_only {
        lines.push(comment(&format!(
            "Only for --set-read-only (before {since} it needs SUPER):"
        )));
        lines.push(line(
            request.sets_read_only,
            format!("GRANT /*!{version} {privileges}, */ SHOW DATABASES ON *.* TO {account};"),
        ));
    }
    lines.push(comment("Only for --move-accounts:"));
    lines.push(line(
        request.moves_accounts,
        format!("GRANT CREATE USER ON *.* TO {account};"),
    ));
    for scope in scopes {
        lines.push(line(
            request.moves_accounts,
            format!("GRANT ALL PRIVILEGES ON {scope} TO {account} WITH GRANT OPTION;"),
        ));
    }
    lines
}

/// A line break in a name must not end the comment.
fn comment(text: &str) -> String {
    format!("-- {}", text.replace(['\n', '\r'], " "))
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::Steps;

    use super::*;

    fn request(role: AccountRole) -> GrantRequest {
        GrantRequest {
            role,
            account: "o'ms@10.%".into(),
            databases: vec!["a`b".into()],
            steps: Steps {
                full: true,
                ..Steps::default()
            },
            replicates_ddl: false,
            switches_over: false,
            sets_read_only: false,
            moves_accounts: false,
        }
    }

    #[test]
    fn names_stay_text_and_steps_that_are_left_out_need_nothing() {
        assert_eq!(
            grants(Flavor::MariaDb, &request(AccountRole::Source)),
            [
                "GRANT SELECT, SHOW VIEW, TRIGGER, EVENT ON `a``b`.* TO 'o''ms'@'10.%';",
                "GRANT SELECT ON `mysql`.`proc` TO 'o''ms'@'10.%';"
            ]
        );
        let writer = grants(Flavor::Mysql, &request(AccountRole::Destination));
        assert!(writer[0].starts_with("GRANT SELECT, INSERT, UPDATE, DELETE, TRIGGER, EVENT ON"));
    }

    #[test]
    fn a_site_reads_writes_and_replaces_triggers() {
        let script = grants(Flavor::MariaDb, &request(AccountRole::Site)).join("\n");
        for needed in [
            "REPLICATION SLAVE",
            "SLAVE MONITOR",
            "DELETE",
            "TRIGGER",
            "LOCK TABLES",
            "SET USER",
        ] {
            assert!(script.contains(needed), "{needed}: {script}");
        }
        assert!(!script.contains("--set-read-only"), "{script}");
    }

    fn for_switchover(flavor: Flavor, database: &str) -> Vec<String> {
        let request = GrantRequest {
            databases: vec![database.to_owned()],
            switches_over: true,
            ..request(AccountRole::Source)
        };
        grants(flavor, &request)
    }

    #[test]
    fn newer_privileges_of_oceanbase_come_last_and_alone() {
        let request = GrantRequest {
            replicates_ddl: true,
            ..request(AccountRole::Destination)
        };
        let mut needed = NEWER_OCEANBASE_PRIVILEGES.to_vec();
        needed.retain(|(privilege, _)| !["ALTER ROUTINE", "EVENT"].contains(privilege));

        let statements = grants(Flavor::OceanBase, &request);
        let (older, newer) = statements.split_at(statements.len() - needed.len());
        assert!(older.last().unwrap().starts_with("--"), "{older:#?}");
        for (statement, (privilege, [release, _])) in newer.iter().zip(needed) {
            let is_alone = statement.starts_with(&format!("GRANT {privilege} ON `a``b`.*"));
            assert!(is_alone && statement.contains(release), "{statement}");
            assert!(older.iter().all(|other| !other.contains(privilege)), "{older:#?}");
        }
    }

    #[test]
    fn a_switchover_names_no_privilege_that_a_release_of_oceanbase_lacks() {
        let script = for_switchover(Flavor::OceanBase, "shop").join("\n");
        assert!(script.starts_with("GRANT ALL PRIVILEGES ON `shop`.*"), "{script}");
        for (privilege, _) in NEWER_OCEANBASE_PRIVILEGES {
            assert!(!script.contains(privilege), "{script}");
        }
    }

    #[test]
    fn names_stay_text_in_comments_and_prepared_statements() {
        let lines = for_switchover(Flavor::Mysql, "a\nb");
        let mut comments = lines.iter().filter(|line| line.starts_with("--"));
        assert!(comments.all(|line| !line.contains('\n')), "{lines:#?}");
        let quoted = " TO ''o''''ms''@''10.%''');";
        assert!(lines.iter().any(|line| line.ends_with(quoted)), "{lines:#?}");
    }
}
