//! Resolves the tables that a user names for a partial verification.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, TableName, codes};
use oms_plan::{mappings, merged};
use oms_proto::{meta::ProjectRecord, v1::ObjectName};

/// The named tables without repetitions, never none. Merged tables are compared as one, under the name of the first.
pub(super) fn compared_tables(
    record: &ProjectRecord,
    named: &[ObjectName],
) -> Result<Vec<ObjectName>, Failure> {
    if named.is_empty() {
        return Err(Failure::new(
            codes::api::INVALID_ARGUMENT,
            "name the tables to verify",
        ));
    }

    let groups = merged(record);
    let mut compared_as = BTreeMap::new();
    for mapping in mappings(record) {
        let members = groups
            .members(&mapping.source)
            .unwrap_or(std::slice::from_ref(&mapping.source));
        compared_as.extend(
            members
                .iter()
                .map(|member| (member.clone(), mapping.source.clone())),
        );
    }

    let mut tables = BTreeSet::new();
    for name in named {
        let name = TableName::new(&name.database, &name.table);
        let Some(table) = compared_as.get(&name) else {
            let message = format!("{name} is not a table of this project; give its name at the source");
            return Err(Failure::new(codes::api::NOT_FOUND, message));
        };
        tables.insert(table.clone());
    }

    Ok(tables
        .into_iter()
        .map(|name| ObjectName {
            database: name.database,
            table: name.table,
        })
        .collect())
}
