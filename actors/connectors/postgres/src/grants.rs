//! The statements that grant an account the privileges that a project needs.

use oms_connector::{AccountRole, GrantRequest};

use crate::{
    capture::key_guard,
    sink::replica_role_statement,
    sql::{dollar_quoted, identifier, string},
};

/// Returns a row on Amazon RDS and Aurora, where this role replaces the attribute REPLICATION.
pub(crate) const RDS_ROLE: &str = "SELECT 1 FROM pg_roles WHERE rolname = 'rds_replication'";

/// To be run by a superuser, or the administrator of a managed service, in the database that moves.
/// The request's databases are its schemas.
pub(crate) fn grants(request: &GrantRequest) -> Option<Vec<String>> {
    let role = identifier(&request.account);
    Some(match request.role {
        _ if request.switches_over => {
            let mut statements = for_reading(request, &role);
            let mut writing = for_writing(request, &role);
            writing.retain(|statement| !statements.contains(statement));
            statements.extend(writing);
            statements
        }
        AccountRole::Source => for_reading(request, &role),
        AccountRole::Destination => for_writing(request, &role),
        AccountRole::Site => return None,
    })
}

fn for_reading(request: &GrantRequest, role: &str) -> Vec<String> {
    let mut statements = Vec::new();
    for schema in request.databases.iter().map(|name| identifier(name)) {
        statements.push(format!("GRANT USAGE ON SCHEMA {schema} TO {role};"));
        statements.push(format!(
            "GRANT SELECT ON ALL TABLES IN SCHEMA {schema} TO {role};"
        ));
        statements.push(format!(
            "GRANT SELECT ON ALL SEQUENCES IN SCHEMA {schema} TO {role};"
        ));
    }
    if request.steps.incremental || request.switches_over {
        // A server that was restored from RDS has the role, too, where it allows nothing. Only such a server has a superuser.
        let body = format!(
            "BEGIN IF EXISTS ({RDS_ROLE}) THEN GRANT rds_replication TO {role}; END IF; \
 IF NOT EXISTS ({RDS_ROLE}) OR (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) \
 THEN ALTER ROLE {role} REPLICATION; END IF; END"
        );
        statements.push(format!("DO {};", dollar_quoted(&body)));
        let (name, schemas) = (
            string(&request.account),
            request
                .databases
                .iter()
                .map(|name| string(name))
                .collect::<Vec<_>>()
                .join(", "),
        );
        // Only a table's owner may publish it, and only the server knows the owners and the database's name.
        let body = format!(
            "DECLARE owner text; BEGIN EXECUTE format('GRANT CREATE ON DATABASE %I TO %I', current_database(), {name}); \
 FOR owner IN SELECT DISTINCT tableowner FROM pg_tables WHERE schemaname IN ({schemas}) \
 AND NOT pg_has_role({name}, tableowner, 'USAGE') LOOP EXECUTE format('GRANT %I TO %I', owner, {name}); END LOOP; END"
        );
        statements.push(
            "-- Only owners may publish tables: this makes the account a member of the roles that own them."
                .to_owned(),
        );
        statements.push(format!("DO {};", dollar_quoted(&body)));
        statements.push(format!(
            "-- Optional: an event trigger that keeps a published table writable when its key is dropped. DROP SCHEMA {} CASCADE removes it.",
            key_guard::NAME
        ));
        statements.push(key_guard::statement());
    }
    statements
}

/// For reverse replication, and for the switchovers around it.
fn for_writing(request: &GrantRequest, role: &str) -> Vec<String> {
    let mut statements = Vec::new();
    for schema in request.databases.iter().map(|name| identifier(name)) {
        statements.push(format!("GRANT USAGE ON SCHEMA {schema} TO {role};"));
        statements.push(format!(
            "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {schema} TO {role};"
        ));
        statements.push(format!(
            "GRANT SELECT, UPDATE ON ALL SEQUENCES IN SCHEMA {schema} TO {role};"
        ));
    }
    let body = format!(
        "BEGIN EXECUTE format('GRANT CREATE, TEMPORARY ON DATABASE %I TO %I', current_database(), {}); END",
        string(&request.account)
    );
    statements.push(format!("DO {};", string(&body)));
    statements.push(
        "-- Triggers and foreign keys then do not act in the account's sessions: no application may use it."
            .to_owned(),
    );
    statements.push(replica_role_statement(&request.account));
    statements
}
