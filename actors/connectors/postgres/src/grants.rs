//! The statements that grant an account the privileges that a project needs.

use oms_connector::{AccountRole, GrantRequest};

use crate::{
    sink::replica_role_statement,
    sql::{identifier, string},
};

/// To be run by a superuser in the database that moves. The request's databases are its schemas.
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
        statements.push(format!("ALTER ROLE {role} REPLICATION;"));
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
        let mut tag = "$do$".to_owned();
        while body.contains(&tag) {
            tag.insert(1, '_');
        }
        statements.push(
            "-- Only owners may publish tables: this makes the account a member of the roles that own them."
                .to_owned(),
        );
        statements.push(format!("DO {tag} {body} {tag};"));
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
        "BEGIN EXECUTE format('GRANT CREATE ON DATABASE %I TO %I', current_database(), {}); END",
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
