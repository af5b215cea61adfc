//! Translates views that select from joined tables, with WHERE and GROUP BY. Others are listed and not created.

use oms_core::{Failure, TableName, codes};
use oms_schema::{ConversionNote, ObjectError};
use oms_sql::quote_identifier;

use super::{
    Selected,
    expression::{ExpressionColumns, ExpressionTranslator},
    notes::ConversionNotes,
};
use crate::{
    catalog::{Relation, RelationKind, Table},
    connection::Session,
};

pub(super) async fn translate(
    session: &Session,
    selected: &Selected<'_>,
    view: &Relation,
) -> Result<(Result<String, ObjectError>, Vec<ConversionNote>), Failure> {
    let query = "SELECT pg_get_viewdef($1::oid), ARRAY(SELECT DISTINCT d.refobjid FROM pg_rewrite r JOIN pg_depend d ON d.objid = r.oid \
 WHERE r.ev_class = $1::oid AND d.classid = 'pg_rewrite'::regclass AND d.refclassid = 'pg_class'::regclass AND d.refobjid <> $1::oid), \
 ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = $1::oid AND attnum > 0 ORDER BY attnum)";
    let rows = session.rows(query, &[&view.oid]).await?;
    let row = rows
        .first()
        .ok_or_else(|| Failure::new(codes::src::TABLE_MISSING, view.name.to_string()))?;
    let text = session.get::<Option<&str>>(row, 0)?.unwrap_or_default().trim();
    let (reads, names): (Vec<u32>, Vec<String>) = (session.get(row, 1)?, session.get(row, 2)?);
    // At the destination a parent lacks its children's rows, and chosen columns have other names.
    let is_whole = |table: &&Table| {
        let has_own_rows_only =
            table.relation.kind == RelationKind::Partitioned || !table.relation.has_children;
        has_own_rows_only
            && selected
                .options
                .columns
                .iter()
                .all(|(name, _)| name != table.name())
    };
    let tables: Option<Vec<&Table>> = reads
        .iter()
        .map(|oid| selected.tables.get(oid).filter(is_whole))
        .collect();
    let translated = tables
        .filter(|_| view.kind == RelationKind::View)
        .and_then(|tables| {
            let columns = ExpressionColumns::of(
                tables
                    .iter()
                    .flat_map(|table| &table.columns)
                    .filter(|column| column.generated.is_none()),
            );
            select(&mut ExpressionTranslator::new(text, &columns)?, &names)
        });
    let mut notes = ConversionNotes::default();
    let definition = match translated {
        Some(query) => {
            notes.changed("view", "query", text, &query);
            Ok(format!("CREATE VIEW {} AS {query}", view.name))
        }
        None => {
            let what = if view.kind == RelationKind::View {
                "view that cannot be translated; create it by hand"
            } else {
                "materialized view; create a view or table by hand"
            };
            notes.lost("view", what, text);
            Err(ObjectError::new(codes::schema::CONSTRUCT_NOT_SUPPORTED, what))
        }
    };
    Ok((definition, notes.0))
}

fn select(from: &mut ExpressionTranslator<'_>, names: &[String]) -> Option<String> {
    from.tokens.expect("SELECT")?;
    let mut columns = Vec::new();
    for name in names {
        let (sql, _) = from.expression()?;
        if from.tokens.take("AS") {
            from.tokens.name()?;
        }
        from.tokens.take(",");
        columns.push(format!("{sql} AS {}", quote_identifier(name)));
    }
    from.tokens.expect("FROM")?;
    let mut sql = format!("SELECT {} FROM {}", columns.join(", "), source(from)?);
    while from.tokens.take(",") {
        sql = format!("{sql}, {}", source(from)?);
    }
    if from.tokens.take("WHERE") {
        sql = format!("{sql} WHERE {}", from.expression()?.0);
    }
    if from.tokens.take("GROUP BY") {
        sql = format!("{sql} GROUP BY {}", from.expression()?.0);
        while from.tokens.take(",") {
            sql = format!("{sql}, {}", from.expression()?.0);
        }
    }
    from.tokens.expect(";").map(|()| sql)
}

/// A table with its alias, or a join in parentheses.
fn source(from: &mut ExpressionTranslator<'_>) -> Option<String> {
    if from.tokens.take("(") {
        let left = from.nested(source)?;
        let join = ["JOIN", "LEFT JOIN", "RIGHT JOIN"]
            .into_iter()
            .find(|join| from.tokens.take(join))?;
        let right = from.nested(source)?;
        from.tokens.expect("ON")?;
        let (condition, _) = from.expression()?;
        return from
            .tokens
            .expect(")")
            .map(|()| format!("({left} {join} {right} ON {condition})"));
    }
    let schema = from.tokens.name()?;
    from.tokens.expect(".")?;
    let table = from.tokens.name()?;
    // Always with an alias, so that the columns need not change when the table is renamed.
    let alias = from.tokens.name().unwrap_or_else(|| table.clone());
    Some(format!(
        "{} {}",
        TableName::new(schema, table),
        quote_identifier(&alias)
    ))
}
