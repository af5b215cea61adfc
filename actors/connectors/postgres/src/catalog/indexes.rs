//! Reads indexes from `pg_index`.

use std::collections::BTreeMap;

use oms_core::Failure;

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
    /// The index's CREATE INDEX.
    pub(crate) definition: String,
}

const CONSTRAINT_OID: &str = "coalesce((SELECT min(k.oid) FROM pg_constraint k WHERE k.conindid = c.oid AND k.conrelid = i.indrelid AND k.contype = 'u'), c.oid)";

/// By table, the primary key first, then that of the replica identity, then by age.
pub(super) async fn indexes(session: &Session, tables: &[u32]) -> Result<BTreeMap<u32, Vec<Index>>, Failure> {
    let query = format!(
        "SELECT i.indrelid, c.relname, i.indisprimary, i.indisunique, {deferrable}, i.indpred IS NOT NULL, {identity}, m.amname, \
 ARRAY(SELECT i.indkey[n - 1] FROM generate_series(1, {parts}::int) n), \
 ARRAY(SELECT pg_get_indexdef(i.indexrelid, n, false) FROM generate_series(1, {parts}::int) n), pg_get_indexdef(i.indexrelid) \
 FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_am m ON m.oid = c.relam \
 WHERE i.indrelid = ANY ($1::oid[]) AND i.indisvalid ORDER BY 3 DESC, 7 DESC, {age}",
        // REINDEX CONCURRENTLY gives an index another OID, and leaves its constraint's.
        age = session.since(120_000, CONSTRAINT_OID, "c.oid"),
        deferrable = session.since(90_000, "NOT i.indimmediate", "false"),
        identity = session.since(90_400, "i.indisreplident", "false"),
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
            definition: session.get::<Option<String>>(row, 10)?.unwrap_or_default(),
        });
    }
    Ok(found)
}
