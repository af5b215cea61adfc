//! The GRANT statements for the accounts of a project.

use oms_connector::{AccountRole, GrantRequest};
use oms_mysql::{connection::Flavor, precheck::account_name};
use oms_sql::quote_identifier;

/// The statements that give the account what the prechecks ask for. One text serves all versions of a flavor.
pub fn grants(flavor: Flavor, request: &GrantRequest) -> Vec<String> {
    let steps = request.steps;

    let mut own = vec!["SELECT"];
    let mut others: Vec<(&str, &str)> = Vec::new();
    match request.role {
        AccountRole::Source => {
            own.push("SHOW VIEW");
            if steps.incremental && flavor != Flavor::OceanBase {
                others.push(("REPLICATION SLAVE, REPLICATION CLIENT", "*.*"));
            }
            // Without GTIDs, the position of a snapshot is found by the list of open transactions.
            if steps.incremental && flavor == Flavor::Mysql {
                others.push(("PROCESS", "*.*"));
            }
        }
        AccountRole::Destination => {
            own.extend(["INSERT", "UPDATE", "DELETE"]);
            if steps.schema || request.replicates_ddl {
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
            others.push(("SELECT, INSERT, UPDATE, DELETE, CREATE", "`omsnode_meta`.*"));
        }
    }
    // Servers hide triggers, events and routines from accounts without these.
    own.push("TRIGGER");
    match flavor {
        Flavor::OceanBase => {
            own.push("EXECUTE");
            others.push(("SELECT", "`oceanbase`.*"));
        }
        Flavor::MariaDb => {
            own.push("EVENT");
            others.push(("SELECT", "`mysql`.`proc`"));
        }
        Flavor::Mysql | Flavor::TiDb => {
            own.push("EVENT");
            // MySQL keeps routines in `mysql.proc` before 8.0, and has SHOW_ROUTINE from 8.0.20.
            others.push(("/*!80020 SHOW_ROUTINE, */ USAGE", "*.*"));
        }
    }
    let account = account_name(&request.account);
    let statement = |privileges: &str, scope: &str| format!("GRANT {privileges} ON {scope} TO {account};");
    let databases = request.databases.iter();
    databases
        .map(|database| statement(&own.join(", "), &format!("{}.*", quote_identifier(database))))
        .chain(
            others
                .iter()
                .map(|(privileges, scope)| statement(privileges, scope)),
        )
        .collect()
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
}
