//! Reads constraints from `pg_constraint`.

use oms_core::Failure;

use crate::connection::Session;

/// A check, foreign key or exclusion constraint, or a NOT NULL constraint that is NOT VALID.
#[derive(Clone, Debug)]
pub(crate) struct Constraint {
    /// The constraint's table or domain.
    pub(crate) owner: u32,
    pub(crate) name: String,
    /// `c`, `f`, `x` or `n`.
    pub(crate) kind: u8,
    /// The text that follows ADD CONSTRAINT.
    pub(crate) definition: String,
    pub(crate) columns: Vec<i16>,
    /// For a foreign key: the table and its columns, and the actions by their letters.
    pub(crate) parent: u32,
    pub(crate) parent_columns: Vec<i16>,
    pub(crate) on_update: u8,
    pub(crate) on_delete: u8,
    /// Whether new rows must satisfy it.
    pub(crate) is_enforced: bool,
    /// Whether all rows are known to satisfy it.
    pub(crate) is_validated: bool,
}

impl Constraint {
    pub(crate) fn is_enforced_foreign_key(&self) -> bool {
        self.kind == b'f' && self.is_enforced
    }
}

/// The constraints of these tables and domains, without the copies that partitioning makes.
pub(crate) async fn constraints(
    session: &Session,
    tables: &[u32],
    domains: &[u32],
) -> Result<Vec<Constraint>, Failure> {
    let query = format!(
        "SELECT CASE WHEN conrelid = 0 THEN contypid ELSE conrelid END, conname, contype, pg_get_constraintdef(oid), conkey, \
 confrelid, confkey, confupdtype, confdeltype, {enforced}, {validated} FROM pg_constraint \
 WHERE (conrelid = ANY ($1::oid[]) OR contypid = ANY ($2::oid[])) \
 AND (contype IN ('c', 'f', 'x') OR contype = 'n' AND NOT {validated}) {own} ORDER BY 1, 2",
        enforced = session.since(180_000, "conenforced", "true"),
        validated = session.since(90_100, "convalidated", "true"),
        own = session.since(110_000, "AND conparentid = 0", "")
    );
    let mut found = Vec::new();
    for row in &session.rows(&query, &[&tables, &domains]).await? {
        let letter = |at| session.get::<i8>(row, at).map(i8::cast_unsigned);
        let numbers = |at| {
            session
                .get::<Option<Vec<i16>>>(row, at)
                .map(Option::unwrap_or_default)
        };
        found.push(Constraint {
            owner: session.get(row, 0)?,
            name: session.get(row, 1)?,
            kind: letter(2)?,
            definition: session.get(row, 3)?,
            columns: numbers(4)?,
            parent: session.get(row, 5)?,
            parent_columns: numbers(6)?,
            on_update: letter(7)?,
            on_delete: letter(8)?,
            is_enforced: session.get(row, 9)?,
            is_validated: session.get(row, 10)?,
        });
    }
    Ok(found)
}
