//! Reads indexes from `pg_index`.

use std::collections::BTreeMap;

use oms_core::Failure;
use tokio_postgres::Row;

use crate::connection::Session;

/// An index that queries may use.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    pub(crate) name: String,
    pub(crate) is_primary: bool,
    pub(crate) is_unique: bool,
    pub(crate) is_deferrable: bool,
    pub(crate) is_partial: bool,
    /// Whether `REPLICA IDENTITY USING INDEX` names it.
    pub(crate) is_identity: bool,
    /// `btree`, `gin`, ...
    pub(crate) method: String,
    /// For each part of the key: the column's number, 0 for an expression, and its text.
    pub(crate) parts: Vec<(i16, String)>,
    /// The order of each part.
    pub(crate) orders: Vec<PartOrder>,
    /// The index's CREATE INDEX.
    pub(crate) definition: String,
}

impl Index {
    /// The order of the column with this `attnum`, if it is a part.
    pub(crate) fn order_of(&self, column: i16) -> Option<&PartOrder> {
        let place = self.parts.iter().position(|(number, _)| *number == column)?;
        self.orders.get(place)
    }
}

/// The order in which an index stores one of its parts.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartOrder {
    pub(crate) is_descending: bool,
    pub(crate) has_nulls_first: bool,
    /// Whether the operator class is not the type's default, as `text_pattern_ops`.
    pub(crate) has_other_operators: bool,
    /// The quoted collation, if it is not the column's. The index serves only comparisons that name it.
    pub(crate) collation: Option<String>,
}

impl PartOrder {
    /// Whether the index serves the column's own `<` and `>`.
    pub(crate) fn has_ranges(&self) -> bool {
        !self.has_other_operators && self.collation.is_none()
    }

    /// The COLLATE clause with which the index serves `=`; empty if it needs none.
    pub(crate) fn collate_clause(&self) -> String {
        match &self.collation {
            Some(collation) => format!(" COLLATE {collation}"),
            None => String::new(),
        }
    }
}

/// Bits of `pg_index.indoption`.
const DESCENDING: i16 = 1;
const NULLS_FIRST: i16 = 2;

/// [`PartOrder::collation`] of the part `n`.
const OTHER_COLLATION: &str = "(SELECT quote_ident(s.nspname) || '.' || quote_ident(l.collname) \
    FROM pg_collation l JOIN pg_namespace s ON s.oid = l.collnamespace, pg_attribute a \
    WHERE l.oid = i.indcollation[n - 1] AND a.attrelid = i.indrelid AND a.attnum = i.indkey[n - 1] AND a.attcollation <> l.oid)";

/// [`PartOrder::has_other_operators`] of the part `n`. `varchar_ops` is no default, but shares its family with one.
const OTHER_OPERATORS: &str = "NOT EXISTS (SELECT 1 FROM pg_opclass o JOIN pg_opclass d ON d.opcfamily = o.opcfamily \
    WHERE o.oid = i.indclass[n - 1] AND d.opcdefault)";

fn part_orders(session: &Session, row: &Row) -> Result<Vec<PartOrder>, Failure> {
    let options: Vec<i16> = session.get(row, 11)?;
    let operators: Vec<bool> = session.get(row, 12)?;
    let collations: Vec<Option<String>> = session.get(row, 13)?;

    let parts = options.into_iter().zip(operators).zip(collations);
    let orders = parts.map(|((option, has_other_operators), collation)| PartOrder {
        is_descending: option & DESCENDING != 0,
        has_nulls_first: option & NULLS_FIRST != 0,
        has_other_operators,
        collation,
    });
    Ok(orders.collect())
}

const CONSTRAINT_OID: &str = "coalesce((SELECT min(k.oid) FROM pg_constraint k WHERE k.conindid = c.oid AND k.conrelid = i.indrelid AND k.contype = 'u'), c.oid)";

/// By table, the primary key first, then that of the replica identity, then by age.
pub(super) async fn indexes(session: &Session, tables: &[u32]) -> Result<BTreeMap<u32, Vec<Index>>, Failure> {
    let query = format!(
        "SELECT i.indrelid, c.relname, i.indisprimary, i.indisunique, {deferrable}, i.indpred IS NOT NULL, {identity}, m.amname, \
 ARRAY(SELECT i.indkey[n - 1] FROM generate_series(1, {parts}::int) n), \
 ARRAY(SELECT pg_get_indexdef(i.indexrelid, n, false) FROM generate_series(1, {parts}::int) n), pg_get_indexdef(i.indexrelid), \
 ARRAY(SELECT {option} FROM generate_series(1, {parts}::int) n), \
 ARRAY(SELECT {operators} FROM generate_series(1, {parts}::int) n), \
 ARRAY(SELECT {collation} FROM generate_series(1, {parts}::int) n) \
 FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_am m ON m.oid = c.relam \
 WHERE i.indrelid = ANY ($1::oid[]) AND i.indisvalid ORDER BY 3 DESC, 7 DESC, {age}",
        // REINDEX CONCURRENTLY gives an index another OID, and leaves its constraint's.
        age = session.since(120_000, CONSTRAINT_OID, "c.oid"),
        deferrable = session.since(90_000, "NOT i.indimmediate", "false"),
        identity = session.since(90_400, "i.indisreplident", "false"),
        option = session.since(80_300, "i.indoption[n - 1]", "0::int2"),
        operators = session.since(80_300, OTHER_OPERATORS, "false"),
        collation = session.since(90_100, OTHER_COLLATION, "NULL::text"),
        parts = session.since(110_000, "i.indnkeyatts", "i.indnatts"),
    );
    let mut found: BTreeMap<u32, Vec<Index>> = BTreeMap::new();
    for row in &session.rows(&query, &[&tables]).await? {
        let (columns, texts): (Vec<i16>, Vec<Option<String>>) = (session.get(row, 8)?, session.get(row, 9)?);
        found.entry(session.get(row, 0)?).or_default().push(Index {
            name: session.get(row, 1)?,
            is_primary: session.get(row, 2)?,
            is_unique: session.get(row, 3)?,
            is_deferrable: session.get(row, 4)?,
            is_partial: session.get(row, 5)?,
            is_identity: session.get(row, 6)?,
            method: session.get(row, 7)?,
            parts: columns
                .into_iter()
                .zip(texts.into_iter().map(Option::unwrap_or_default))
                .collect(),
            orders: part_orders(session, row)?,
            definition: session.get::<Option<String>>(row, 10)?.unwrap_or_default(),
        });
    }
    Ok(found)
}
