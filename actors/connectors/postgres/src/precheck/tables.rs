//! Prechecks that the selected tables exist and are readable.

use std::collections::BTreeSet;

use oms_core::{Failure, PrecheckItem, PrecheckKey, PrecheckPlan, TableName, codes, listed};

use super::{SIDE, none_of, warning};
use crate::{
    catalog::{self, Relation, RelationKind, Table},
    connection::{Endpoint, Session},
    sql,
};

/// Gives those that are tables.
pub(super) async fn check(
    session: &Session,
    endpoint: &Endpoint,
    plan: &PrecheckPlan,
    items: &mut Vec<PrecheckItem>,
) -> Result<Vec<Table>, Failure> {
    let names: Vec<TableName> = plan
        .tables
        .iter()
        .chain(&plan.views)
        .map(|(name, _)| name.clone())
        .collect();
    let found = catalog::relations_by_name(session, &names).await?;
    let missing: Vec<String> = names
        .iter()
        .filter(|name| !found.contains_key(name))
        .map(ToString::to_string)
        .collect();
    let code = codes::src::TABLE_MISSING;
    items.push(none_of(
        PrecheckKey::RdbTableExist,
        code,
        &missing,
        "missing objects",
        code.action(),
    ));

    let selected = plan
        .tables
        .iter()
        .filter_map(|(name, _)| found.get(name).cloned());
    let (relations, others): (Vec<Relation>, Vec<Relation>) =
        selected.partition(|relation| relation.is_table() && !relation.is_partition);
    let others: Vec<String> = others.iter().map(|relation| relation.name.to_string()).collect();
    let left_behind = unselected_children(session, &relations).await?;
    if !others.is_empty() || left_behind.is_none() {
        items.push(none_of(
            PrecheckKey::DbTableType,
            codes::src::TYPE_NOT_SUPPORTED,
            &others,
            "foreign tables, views or partitions among the tables",
            "Leave them out; a partitioned table moves as a whole.",
        ));
    }
    items.extend(left_behind);

    let role = sql::identifier(&endpoint.user);
    let (mut unreadable, mut statements) = (Vec::new(), BTreeSet::new());
    for relation in &relations {
        let schema = sql::identifier(&relation.name.database);
        if !relation.is_readable && session.version < 90_000 {
            // Greenplum 4 and 5 have no ON ALL TABLES.
            unreadable.push(relation.name.to_string());
            let table = sql::table(&relation.name);
            statements.insert(format!(
                "GRANT USAGE ON SCHEMA {schema} TO {role}; GRANT SELECT ON {table} TO {role};"
            ));
        } else if !relation.is_readable {
            unreadable.push(relation.name.to_string());
            statements.insert(format!("GRANT USAGE ON SCHEMA {schema} TO {role}; GRANT SELECT ON ALL TABLES IN SCHEMA {schema} TO {role};"));
        } else if relation.hides_rows {
            unreadable.push(format!("{} (row-level security)", relation.name));
            statements.insert(format!("ALTER ROLE {role} BYPASSRLS;"));
        }
    }
    let action = format!("Run at the source: {}", Vec::from_iter(statements).join(" "));
    items.push(none_of(
        PrecheckKey::DbAccountFullReadPrivilege,
        codes::src::PRIVILEGE_MISSING,
        &unreadable,
        "tables that the account may not read whole",
        &action,
    ));

    let tables = session
        .values
        .convert(catalog::load_relations(session, relations).await?)?;
    let keyless: Vec<String> = tables
        .iter()
        .filter(|table| table.row_key().is_none())
        .map(|table| table.name().to_string())
        .collect();
    items.push(match keyless.is_empty() {
true => PrecheckItem::passed(PrecheckKey::DbUkIndex, SIDE, "every table has a key"),
false => warning(PrecheckKey::DbUkIndex, format!("tables without a usable key: {}", listed(&keyless)),
"They are read in one consistent snapshot, and from the start after an interruption. A key makes them faster."),
});
    Ok(tables)
}

/// Fails for tables that inherit from a selected one and are not selected. Queries of the parent show their rows, but it moves
/// with its own only.
async fn unselected_children(
    session: &Session,
    selected: &[Relation],
) -> Result<Option<PrecheckItem>, Failure> {
    let selected_oids: BTreeSet<u32> = selected.iter().map(|table| table.oid).collect();
    let mut unselected = Vec::new();
    for parent in selected {
        if parent.kind != RelationKind::Table || !parent.has_children {
            continue;
        }
        for child in catalog::children(session, parent.oid).await? {
            if !selected_oids.contains(&child.oid) {
                unselected.push(format!("{} (of {})", child.name, parent.name));
            }
        }
    }
    if unselected.is_empty() {
        return Ok(None);
    }

    let item = none_of(
        PrecheckKey::DbTableType,
        codes::src::TYPE_NOT_SUPPORTED,
        &unselected,
        "inheriting tables that are not selected, whose rows would not move with their parent",
        "Select them too, or leave out the parent. Copy a hypertable of TimescaleDB into a plain table, and select that. \
         To move only the parent's own rows, add DB_TABLE_TYPE to `precheck.skip`.",
    );
    Ok(Some(item.skippable()))
}
