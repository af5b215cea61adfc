//! Reads tables and views from `pg_class`.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, TableName};
use tokio_postgres::types::ToSql;

use crate::connection::Session;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RelationKind {
    Table,
    Partitioned,
    View,
    MaterializedView,
    Foreign,
    /// Greenplum's: its rows are files or the output of a command.
    External,
}

/// `REPLICA IDENTITY`: what is logged of a row before its change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplicaIdentity {
    /// The primary key, if there is one.
    Default,
    Index,
    Full,
    Nothing,
}

/// A table or view.
#[derive(Clone, Debug)]
pub(crate) struct Relation {
    pub(crate) oid: u32,
    pub(crate) name: TableName,
    pub(crate) kind: RelationKind,
    pub(crate) identity: ReplicaIdentity,
    pub(crate) is_logged: bool,
    pub(crate) is_partition: bool,
    /// Whether an extension has created it.
    pub(crate) of_extension: bool,
    /// Whether a table inherits from it, and whether it inherits.
    pub(crate) has_children: bool,
    pub(crate) inherits: bool,
    /// Whether the account has the owner's privileges, and whether it may read.
    pub(crate) is_owned: bool,
    pub(crate) is_readable: bool,
    /// Whether row-level security applies to the account.
    pub(crate) hides_rows: bool,
    /// Changes with TRUNCATE and every rewrite.
    pub(crate) file: u32,
    /// Changes with every ALTER of a column, also one that keeps its type.
    pub(crate) column_version: i64,
    /// Changes when it, or a partition above it, is attached again.
    pub(crate) attachment: i64,
    /// Estimates.
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
    pub(crate) comment: String,
}

impl Relation {
    pub(crate) fn is_table(&self) -> bool {
        matches!(self.kind, RelationKind::Table | RelationKind::Partitioned)
    }
}

/// Greenplum 4 to 6 keeps partitions as inheriting tables, with `relkind` 'r' at every level.
const GREENPLUM_PARTITION: &str = "EXISTS (SELECT 1 FROM pg_partition_rule r WHERE r.parchildrelid = c.oid)";

/// [`Relation::column_version`] and [`Relation::attachment`].
const VERSIONS: &str = "(SELECT coalesce(sum(a.xmin::text::int8), 0)::int8 FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0), \
    (SELECT coalesce(sum(i.xmin::text::int8), 0)::int8 FROM pg_inherits i WHERE i.inhrelid = c.oid AND c.relispartition)";

/// `relkind` as PostgreSQL 10 would give it, and 'x' for an external table.
fn kind(session: &Session) -> String {
    let mut kind = "c.relkind".to_owned();
    if session.lists_partitions {
        kind = format!(
            "CASE WHEN EXISTS (SELECT 1 FROM pg_partition p WHERE p.parrelid = c.oid) OR ({GREENPLUM_PARTITION} \
             AND EXISTS (SELECT 1 FROM pg_inherits i WHERE i.inhparent = c.oid)) THEN 'p'::\"char\" ELSE {kind} END"
        );
    }
    if session.lists_external_tables {
        kind = format!(
            "CASE WHEN EXISTS (SELECT 1 FROM pg_exttable x WHERE x.reloid = c.oid) THEN 'x'::\"char\" ELSE {kind} END"
        );
    }
    kind
}

async fn query(
    session: &Session,
    condition: &str,
    value: &(dyn ToSql + Sync),
) -> Result<Vec<Relation>, Failure> {
    let query = format!(
        "SELECT c.oid, n.nspname, c.relname, {kind}, {identity}, {logged}, {partition}, \
 EXISTS (SELECT 1 FROM pg_depend d WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e'), \
 EXISTS (SELECT 1 FROM pg_inherits i WHERE i.inhparent = c.oid), \
 EXISTS (SELECT 1 FROM pg_inherits i WHERE i.inhrelid = c.oid), \
 pg_has_role(c.relowner, 'USAGE'), has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'), \
 {hides}, c.relfilenode, c.reltuples::int8, c.relpages::int8 * 8192, obj_description(c.oid, 'pg_class'), {versions} \
 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
 WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND {condition} ORDER BY 2, 3",
        kind = kind(session),
        versions = session.since(100_000, VERSIONS, "0::int8, 0::int8"),
        identity = session.since(90_400, "c.relreplident", "'d'::\"char\""),
        logged = session.since(90_100, "c.relpersistence = 'p'", "true"),
        partition = match session.lists_partitions {
            true => GREENPLUM_PARTITION,
            false => session.since(100_000, "c.relispartition", "false"),
        },
        hides = session.since(90_500, "row_security_active(c.oid)", "false"),
    );
    let mut found = Vec::new();
    for row in &session.rows(&query, &[value]).await? {
        // A relation's privileges are NULL if it was dropped during the query.
        if session.get::<Option<bool>>(row, 11)?.is_none() {
            continue;
        }
        let letter = |at| session.get::<i8>(row, at).map(i8::cast_unsigned);
        let flag = |at| {
            session
                .get::<Option<bool>>(row, at)
                .map(Option::unwrap_or_default)
        };
        let estimate = |at| session.get::<i64>(row, at).map(|n| n.max(0).unsigned_abs());
        found.push(Relation {
            oid: session.get(row, 0)?,
            name: TableName::new(session.get::<&str>(row, 1)?, session.get::<&str>(row, 2)?),
            kind: match letter(3)? {
                b'r' => RelationKind::Table,
                b'p' => RelationKind::Partitioned,
                b'v' => RelationKind::View,
                b'm' => RelationKind::MaterializedView,
                b'x' => RelationKind::External,
                _ => RelationKind::Foreign,
            },
            identity: match letter(4)? {
                b'd' => ReplicaIdentity::Default,
                b'i' => ReplicaIdentity::Index,
                b'f' => ReplicaIdentity::Full,
                _ => ReplicaIdentity::Nothing,
            },
            is_logged: flag(5)?,
            is_partition: flag(6)?,
            of_extension: flag(7)?,
            has_children: flag(8)?,
            inherits: flag(9)?,
            is_owned: flag(10)?,
            is_readable: flag(11)?,
            hides_rows: flag(12)?,
            file: session.get(row, 13)?,
            column_version: session.get(row, 17)?,
            attachment: session.get(row, 18)?,
            rows: estimate(14)?,
            bytes: estimate(15)?,
            comment: session.get::<Option<String>>(row, 16)?.unwrap_or_default(),
        });
    }
    Ok(found)
}

/// The relations of these schemas.
pub(crate) async fn relations_in(session: &Session, schemas: &[String]) -> Result<Vec<Relation>, Failure> {
    query(session, "n.nspname::text = ANY ($1::text[])", &schemas).await
}

/// The existing relations among these OIDs.
pub(crate) async fn relations_by_oid(session: &Session, oids: &[u32]) -> Result<Vec<Relation>, Failure> {
    query(session, "c.oid = ANY ($1::oid[])", &oids).await
}

/// The existing relations among these names.
pub(crate) async fn relations_by_name(
    session: &Session,
    names: &[TableName],
) -> Result<BTreeMap<TableName, Relation>, Failure> {
    let tables: Vec<&str> = names.iter().map(|name| name.table.as_str()).collect();
    let wanted: BTreeSet<&TableName> = names.iter().collect();
    let found = query(session, "c.relname::text = ANY ($1::text[])", &tables)
        .await?
        .into_iter();
    Ok(found
        .filter(|r| wanted.contains(&r.name))
        .map(|r| (r.name.clone(), r))
        .collect())
}

/// The tables that inherit directly from a table, or are its direct partitions.
pub(crate) async fn children(session: &Session, table: u32) -> Result<Vec<Relation>, Failure> {
    let condition = "c.oid IN (SELECT inhrelid FROM pg_inherits WHERE inhparent = $1)";
    query(session, condition, &table).await
}

/// The partitions of all levels that hold the rows of a partitioned table.
pub(super) async fn partitions(session: &Session, table: u32) -> Result<Vec<Relation>, Failure> {
    let (mut leaves, mut parents) = (Vec::new(), std::collections::VecDeque::from([(table, 0)]));
    while let Some((parent, attachment)) = parents.pop_front() {
        for mut child in children(session, parent).await? {
            child.attachment += attachment;
            if child.kind == RelationKind::Partitioned {
                parents.push_back((child.oid, child.attachment));
            } else {
                leaves.push(child);
            }
        }
    }
    Ok(leaves)
}
