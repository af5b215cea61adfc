//! Lists the objects of schemas for selection and preview.

use std::collections::BTreeMap;

use oms_connector::Routine;
use oms_core::{CatalogObject, Failure, ObjectType, TableName};

use super::{
    RelationKind,
    relations::{partitions, relations_in},
};
use crate::connection::Session;

/// The tables and views of the schemas that exist. Partitions are part of their table, and an extension's objects its own.
pub(crate) async fn objects(
    session: &Session,
    schemas: &[String],
) -> Result<BTreeMap<String, Vec<CatalogObject>>, Failure> {
    let mut found = BTreeMap::new();
    for row in &session
        .rows(
            "SELECT nspname FROM pg_namespace WHERE nspname::text = ANY ($1::text[])",
            &[&schemas],
        )
        .await?
    {
        found.insert(session.get::<String>(row, 0)?, Vec::new());
    }
    for relation in relations_in(session, schemas).await? {
        if relation.is_partition || relation.of_extension {
            continue;
        }
        let is_partitioned = relation.kind == RelationKind::Partitioned;
        let leaves = match is_partitioned {
            true => partitions(session, relation.oid).await?,
            false => vec![relation.clone()],
        };
        found
            .entry(relation.name.database.clone())
            .or_default()
            .push(CatalogObject {
                object_type: match relation.kind {
                    RelationKind::Table | RelationKind::Partitioned => ObjectType::Table,
                    RelationKind::View | RelationKind::MaterializedView => ObjectType::View,
                    RelationKind::Foreign => ObjectType::Other("FOREIGN TABLE".to_owned()),
                    RelationKind::External => ObjectType::Other("GREENPLUM EXTERNAL TABLE".to_owned()),
                },
                name: relation.name,
                engine: String::new(),
                estimated_rows: leaves.iter().map(|leaf| leaf.rows).sum(),
                estimated_bytes: leaves.iter().map(|leaf| leaf.bytes).sum(),
                collation: String::new(),
                options: if is_partitioned { "partitioned" } else { "" }.to_owned(),
                comment: relation.comment,
            });
    }
    Ok(found)
}

/// A trigger that a user has created.
pub(crate) struct Trigger {
    pub(crate) table: TableName,
    pub(crate) name: String,
    pub(crate) definition: String,
}

pub(crate) async fn triggers(session: &Session, schemas: &[String]) -> Result<Vec<Trigger>, Failure> {
    let query = format!(
        "SELECT n.nspname, c.relname, t.tgname, pg_get_triggerdef(t.oid) FROM pg_trigger t JOIN pg_class c ON c.oid = t.tgrelid \
 JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname::text = ANY ($1::text[]) AND NOT {} ORDER BY 1, 2, 3",
        session.since(90_000, "t.tgisinternal", "t.tgisconstraint")
    );
    let trigger = |row| {
        Ok(Trigger {
            table: TableName::new(session.get::<&str>(row, 0)?, session.get::<&str>(row, 1)?),
            name: session.get(row, 2)?,
            definition: session.get(row, 3)?,
        })
    };
    session
        .rows(&query, &[&schemas])
        .await?
        .iter()
        .map(trigger)
        .collect()
}

/// The triggers, functions and procedures, without those of extensions.
pub(crate) async fn routines(session: &Session, schemas: &[String]) -> Result<Vec<Routine>, Failure> {
    let query = format!(
        "SELECT n.nspname, p.proname::text || '(' || oidvectortypes(p.proargtypes) || ')', {} \
 FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace WHERE n.nspname::text = ANY ($1::text[]) AND NOT EXISTS \
 (SELECT 1 FROM pg_depend d WHERE d.classid = 'pg_proc'::regclass AND d.objid = p.oid AND d.deptype IN ('e', 'i')) ORDER BY 1, 2",
        session.since(110_000, "p.prokind = 'p'", "false")
    );
    let mut found = Vec::new();
    for row in &session.rows(&query, &[&schemas]).await? {
        let kind = if session.get(row, 2)? {
            "procedure"
        } else {
            "function"
        };
        found.push(Routine {
            kind: kind.to_owned(),
            database: session.get(row, 0)?,
            name: session.get(row, 1)?,
        });
    }
    let of_tables = triggers(session, schemas).await?.into_iter();
    found.extend(of_tables.map(|t| Routine {
        kind: "trigger".to_owned(),
        database: t.table.database,
        name: format!("{} on {}", t.name, t.table.table),
    }));
    Ok(found)
}
