//! Reads tables with their columns and keys from the catalogue.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{
    Column, ColumnDeclaration, Failure, GeneratedKind, Key, KeyPart, PostgresColumn, TableName, TableSchema,
    codes,
};

use super::{
    Index, PartOrder, Relation, RelationKind, ReplicaIdentity,
    indexes::indexes,
    relations::partitions,
    relations_by_name,
    types::{ResolvedType, TypeCatalog},
};
use crate::connection::{Session, concurrent_ddl};

/// A column.
#[derive(Clone, Debug)]
pub(crate) struct Attribute {
    /// `attnum`, which no other column of the table ever has.
    pub(crate) number: i16,
    pub(crate) name: String,
    pub(crate) type_oid: u32,
    pub(crate) modifier: i32,
    /// The column's type as the table's definition says it.
    pub(crate) declared: String,
    pub(crate) ty: ResolvedType,
    pub(crate) not_null: bool,
    /// The column's or its domain's default, or a generated column's expression.
    pub(crate) default: Option<String>,
    pub(crate) is_identity: bool,
    pub(crate) generated: Option<GeneratedKind>,
    /// The column's text in rows that are older than the column, if the table was not rewritten for that.
    pub(crate) missing: Option<String>,
    /// Whether values with different bytes may be equal: `citext`, or a nondeterministic collation.
    pub(crate) folds: bool,
    pub(crate) comment: String,
    /// Set for a project that keeps PostgreSQL's own types.
    pub(crate) declaration: Option<Box<PostgresColumn>>,
}

impl Attribute {
    /// The value in rows that existed when the column was added. `None`: it is unknown.
    pub(crate) fn in_older_rows(&self) -> Option<Option<&str>> {
        // The server keeps `DEFAULT NULL` if it needs a cast.
        let is_cast_null = |text: &str| text.starts_with("NULL::");
        let is_null = self.default.as_deref().is_none_or(is_cast_null) && !self.is_identity;
        self.missing.as_deref().map(Some).or(is_null.then_some(None))
    }
}

/// A table, or the columns of a view.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) relation: Relation,
    pub(crate) columns: Vec<Attribute>,
    pub(crate) indexes: Vec<Index>,
    /// The relations that hold its rows: its partitions, or itself.
    pub(crate) leaves: Vec<Relation>,
}

impl Table {
    pub(crate) fn name(&self) -> &TableName {
        &self.relation.name
    }

    /// The place of the column with this `attnum`.
    pub(crate) fn column_index(&self, number: i16) -> Option<usize> {
        self.columns.iter().position(|column| column.number == number)
    }

    /// The places of an index's columns if it is a key at both ends: unique over all rows after every change of one row, and
    /// of logged columns that the destination can have in a key.
    pub(crate) fn key_columns(&self, index: &Index) -> Option<Vec<usize>> {
        if !index.is_unique || index.is_deferrable || index.is_partial || index.method != "btree" {
            return None;
        }
        let usable = |at: &usize| {
            self.columns
                .get(*at)
                .is_some_and(|c| c.ty.kind.identifies() && c.generated.is_none())
        };
        index
            .parts
            .iter()
            .map(|(number, _)| self.column_index(*number).filter(usable))
            .collect()
    }

    fn keys(&self) -> impl Iterator<Item = (&Index, Vec<usize>)> {
        self.indexes
            .iter()
            .filter_map(|index| Some((index, self.key_columns(index)?)))
    }

    /// The index of [`TableSchema::row_key`].
    pub(crate) fn row_key(&self) -> Option<&Index> {
        let not_null = |at: &usize| self.columns.get(*at).is_some_and(|column| column.not_null);
        self.keys()
            .find(|(_, columns)| columns.iter().all(not_null))
            .map(|(index, _)| index)
    }

    /// The order of each of these columns (by `attnum`) in a unique index over just them. An index in the columns' own order is
    /// preferred. `None` if there is no such index.
    pub(crate) fn key_orders(&self, columns: &[i16]) -> Option<Vec<PartOrder>> {
        let candidates = self.indexes.iter().filter(|index| {
            index.is_unique
                && !index.is_partial
                && index.method == "btree"
                && index.parts.len() == columns.len()
        });
        let orders = candidates.filter_map(|index| {
            columns
                .iter()
                .map(|number| index.order_of(*number).cloned())
                .collect::<Option<Vec<_>>>()
        });
        orders.min_by_key(|orders| !orders.iter().all(PartOrder::has_ranges))
    }

    /// Whether the table has a generated column that is not stored.
    pub(crate) fn has_virtual_columns(&self) -> bool {
        let is_virtual = |column: &Attribute| column.generated == Some(GeneratedKind::Virtual);
        self.columns.iter().any(is_virtual)
    }

    /// Whether updates and deletes of a leaf are logged with what finds the row.
    pub(crate) fn is_identified(&self, leaf: &Relation) -> bool {
        match (leaf.identity, self.row_key()) {
            (ReplicaIdentity::Full, _) => true,
            (ReplicaIdentity::Default, Some(key)) => key.is_primary,
            (ReplicaIdentity::Index, Some(key)) => key.is_identity && leaf.oid == self.relation.oid,
            _ => false,
        }
    }

    /// Converts the table to omsnode's [`TableSchema`].
    pub(crate) fn schema(&self) -> TableSchema {
        let deferrable_key = self
            .indexes
            .iter()
            .find(|index| index.is_primary && index.is_deferrable);
        let deferrable_parts = deferrable_key
            .map(|index| index.parts.as_slice())
            .unwrap_or_default();
        let column = |column: &Attribute| Column {
            name: column.name.clone(),
            ty: column.ty.kind.column_type(),
            nullable: !column.not_null,
            generated: column.generated,
            invisible: false,
            declared: ColumnDeclaration {
                in_deferrable_key: deferrable_parts
                    .iter()
                    .any(|(number, _)| *number == column.number),
                postgres: column.declaration.clone(),
                ..ColumnDeclaration::default()
            },
        };
        // Changes are ordered by the old values of every key that is listed, so only keys are listed of which these are logged.
        // A later partition does not inherit REPLICA IDENTITY FULL.
        let logs_all = self.relation.kind != RelationKind::Partitioned
            && self
                .leaves
                .iter()
                .all(|leaf| leaf.identity == ReplicaIdentity::Full);
        let row_key = self.row_key().map(|index| &index.name);
        let keys = self
            .keys()
            .filter(|(index, _)| logs_all || Some(&index.name) == row_key)
            .map(|(index, columns)| Key {
                name: if index.is_primary {
                    "PRIMARY".to_owned()
                } else {
                    index.name.clone()
                },
                primary: index.is_primary,
                parts: columns
                    .into_iter()
                    .map(|at| KeyPart {
                        column: Some(at),
                        prefix: None,
                    })
                    .collect(),
            });
        TableSchema {
            name: self.name().clone(),
            engine: "PostgreSQL".to_owned(),
            columns: self.columns.iter().map(column).collect(),
            keys: keys.collect(),
            estimated_rows: self.leaves.iter().map(|leaf| leaf.rows).sum(),
            estimated_bytes: self.leaves.iter().map(|leaf| leaf.bytes).sum(),
            cascades: Vec::new(),
        }
    }

    /// The FROM target that reads its own rows, without those of inheriting tables.
    pub(crate) fn own_rows(&self) -> String {
        let only = if self.relation.kind == RelationKind::Partitioned {
            ""
        } else {
            "ONLY "
        };
        format!("{only}{}", crate::sql::table(self.name()))
    }
}

/// The tables in the order asked for.
///
/// # Errors
/// `OMS-SRC-0011` names every one that does not exist.
pub(crate) async fn load(session: &Session, names: &[TableName]) -> Result<Vec<Table>, Failure> {
    let found = relations_by_name(session, names).await?;
    let table = |name: &TableName| found.get(name).filter(|relation| relation.is_table());
    let missing: Vec<String> = names
        .iter()
        .filter(|name| table(name).is_none())
        .map(ToString::to_string)
        .collect();
    if !missing.is_empty() {
        return Err(Failure::new(codes::src::TABLE_MISSING, missing.join(", ")));
    }
    load_relations(session, names.iter().filter_map(table).cloned().collect()).await
}

/// Completes relations, in their order.
///
/// # Errors
/// A transient one if a relation is dropped meanwhile. It would seem to have lost its columns or its keys.
pub(crate) async fn load_relations(
    session: &Session,
    relations: Vec<Relation>,
) -> Result<Vec<Table>, Failure> {
    let oids: Vec<u32> = relations.iter().map(|relation| relation.oid).collect();
    let (columns, indexes) = (attributes(session, &oids).await?, indexes(session, &oids).await?);
    let mut tables = Vec::with_capacity(relations.len());
    for relation in relations {
        tables.push(Table {
            columns: columns.get(&relation.oid).cloned().unwrap_or_default(),
            indexes: indexes.get(&relation.oid).cloned().unwrap_or_default(),
            leaves: match relation.kind {
                RelationKind::Partitioned => partitions(session, relation.oid).await?,
                _ => vec![relation.clone()],
            },
            relation,
        });
    }
    let mut left: BTreeSet<u32> = oids.iter().copied().collect();
    for row in &session
        .rows("SELECT oid FROM pg_class WHERE oid = ANY ($1::oid[])", &[&oids])
        .await?
    {
        left.remove(&session.get(row, 0)?);
    }
    match tables.iter().find(|table| left.contains(&table.relation.oid)) {
        Some(dropped) => Err(concurrent_ddl(
            session.side,
            &format!("{} is gone", dropped.name()),
        )),
        None => Ok(tables),
    }
}

/// The value of the column `a` in rows that are older than it. Of a partitioned table, only its partitions have it.
const MISSING_VALUE: &str = "CASE WHEN a.atthasmissing THEN array_to_string(a.attmissingval, '') WHEN EXISTS (SELECT 1 FROM pg_partitioned_table p WHERE p.partrelid = a.attrelid) THEN (\
    WITH RECURSIVE below (oid) AS (SELECT a.attrelid UNION ALL SELECT i.inhrelid FROM pg_inherits i JOIN below b ON i.inhparent = b.oid) \
    SELECT array_to_string(m.attmissingval, '') FROM below b JOIN pg_attribute m ON m.attrelid = b.oid AND m.attname = a.attname AND m.atthasmissing \
    ORDER BY m.attrelid LIMIT 1) END";

/// Whether the column `a` holds no NULL. `attnotnull` is also set by a constraint that is NOT VALID.
const VALIDATED_NOT_NULL: &str = "a.attnotnull AND NOT EXISTS (SELECT 1 FROM pg_constraint k \
    WHERE k.conrelid = a.attrelid AND k.contype = 'n' AND k.conkey[1] = a.attnum AND NOT k.convalidated)";

async fn attributes(session: &Session, tables: &[u32]) -> Result<BTreeMap<u32, Vec<Attribute>>, Failure> {
    let query = format!(
"SELECT a.attrelid, a.attnum, a.attname, a.atttypid, a.atttypmod, format_type(a.atttypid, a.atttypmod), {not_null}, \
 pg_get_expr(d.adbin, d.adrelid), {identity}, {generated}, {missing}, {folds}, col_description(a.attrelid, a.attnum) \
 FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum \
 WHERE a.attrelid = ANY ($1::oid[]) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY 1, 2",
not_null = session.since(180_000, VALIDATED_NOT_NULL, "a.attnotnull"),
identity = session.since(100_000, "a.attidentity <> ''", "false"),
generated = session.since(120_000, "a.attgenerated::text", "''::text"),
missing = session.since(110_000, MISSING_VALUE, "NULL::text"),
folds = session.since(120_000, "EXISTS (SELECT 1 FROM pg_collation c WHERE c.oid = a.attcollation AND NOT c.collisdeterministic)", "false"),
);
    let rows = session.rows(&query, &[&tables]).await?;
    let types = rows
        .iter()
        .map(|row| session.get(row, 3))
        .collect::<Result<_, _>>()?;
    let types = TypeCatalog::load(session, types).await?;
    let mut found: BTreeMap<u32, Vec<Attribute>> = BTreeMap::new();
    for row in &rows {
        let (type_oid, modifier) = (session.get(row, 3)?, session.get(row, 4)?);
        let dropped = || concurrent_ddl(session.side, "a type is gone");
        let ty = types.resolve(type_oid, modifier).ok_or_else(dropped)?;
        found.entry(session.get(row, 0)?).or_default().push(Attribute {
            number: session.get(row, 1)?,
            name: session.get(row, 2)?,
            type_oid,
            modifier,
            declared: session.get(row, 5)?,
            not_null: session.get(row, 6)? || ty.not_null,
            default: session
                .get::<Option<String>>(row, 7)?
                .or_else(|| ty.default.clone()),
            is_identity: session.get(row, 8)?,
            generated: match session.get(row, 9)? {
                "" => None,
                "s" => Some(GeneratedKind::Stored),
                _ => Some(GeneratedKind::Virtual),
            },
            missing: session.get(row, 10)?,
            folds: session.get(row, 11)? || ty.name == "citext",
            comment: session.get::<Option<String>>(row, 12)?.unwrap_or_default(),
            declaration: None,
            ty,
        });
    }
    Ok(found)
}
