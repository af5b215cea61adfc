//! Reads the sequences of the given schemas, and the columns that use them.

use oms_core::{Failure, TableName};
use oms_plan::ItemKind;

use crate::{connection::Session, sql};

pub(super) struct Sequence {
    pub(super) name: TableName,
    pub(super) increment: i64,
    /// The number that it gives next; sessions may hold earlier ones in their caches.
    pub(super) next: i128,
    /// Tables and their columns whose default or identity it is.
    pub(super) columns: Vec<(TableName, String)>,
}

impl Sequence {
    pub(super) fn item_name(&self) -> String {
        ItemKind::Sequence
            .item_in(&self.name.database, &self.name.table)
            .to_string()
    }
}

/// The sequences that are in the schemas, or that a table in them uses.
pub(super) async fn sequences(session: &Session, schemas: &[String]) -> Result<Vec<Sequence>, Failure> {
    let query = "SELECT sn.nspname::text, s.relname::text, q.seqincrement, n.nspname::text, c.relname::text, a.attname::text \
        FROM pg_sequence q JOIN pg_class s ON s.oid = q.seqrelid JOIN pg_namespace sn ON sn.oid = s.relnamespace LEFT JOIN ( \
          SELECT d.refobjid, f.adrelid, f.adnum::int4 FROM pg_depend d JOIN pg_attrdef f ON f.oid = d.objid \
          WHERE d.classid = 'pg_attrdef'::regclass AND d.refclassid = 'pg_class'::regclass \
          UNION SELECT objid, refobjid, refobjsubid FROM pg_depend \
          WHERE classid = 'pg_class'::regclass AND refclassid = 'pg_class'::regclass AND deptype = 'i' \
        ) AS u (sequence, relation, number) ON u.sequence = s.oid \
        LEFT JOIN pg_class c ON c.oid = u.relation LEFT JOIN pg_namespace n ON n.oid = c.relnamespace \
        LEFT JOIN pg_attribute a ON a.attrelid = u.relation AND a.attnum = u.number \
        WHERE sn.nspname::text = ANY ($1::text[]) OR n.nspname::text = ANY ($1::text[]) ORDER BY 1, 2";
    let mut all: Vec<Sequence> = Vec::new();
    for row in &session.rows(query, &[&schemas]).await? {
        let name = TableName::new(session.get::<&str>(row, 0)?, session.get::<&str>(row, 1)?);
        if all.last().is_none_or(|last| last.name != name) {
            let increment: i64 = session.get(row, 2)?;
            let state = session
                .rows(
                    &format!("SELECT last_value, is_called FROM {}", sql::table(&name)),
                    &[],
                )
                .await?;
            let mut next = 0;
            for row in &state {
                let step = if session.get(row, 1)? { increment } else { 0 };
                next = i128::from(session.get::<i64>(row, 0)?) + i128::from(step);
            }
            all.push(Sequence {
                name,
                increment,
                next,
                columns: Vec::new(),
            });
        }
        let text = |at| session.get::<Option<&str>>(row, at);
        if let (Some(last), Some(schema), Some(table), Some(column)) =
            (all.last_mut(), text(3)?, text(4)?, text(5)?)
        {
            last.columns
                .push((TableName::new(schema, table), column.to_owned()));
        }
    }
    Ok(all)
}
