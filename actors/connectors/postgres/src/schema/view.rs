//! Translates views. Those that cannot be translated are listed with the reason, and not created.

use std::collections::BTreeMap;

use oms_core::{Failure, TableName, codes};
use oms_schema::{ConversionNote, Loss, ObjectError};

use super::{
    SelectedTables,
    expression::{self, Caveat, ExpressionColumns, TranslatedView, ViewEnvironment},
    notes::ConversionNotes,
};
use crate::{
    catalog::{Attribute, Relation, RelationKind, Table},
    connection::Session,
    types::COLLATION,
};

/// A view as the source's catalogue describes it.
struct SourceView {
    text: String,
    /// The OIDs of the tables and views that it reads.
    reads: Vec<u32>,
    names: Vec<String>,
    sorts_by_code_point: bool,
    concatenations: BTreeMap<TableName, String>,
}

/// The separator of a transition function that joins texts and skips NULL, as applications defined it before `string_agg`.
fn separator(body: &str) -> Option<String> {
    let (before, rest) = body.split_once('\'')?;
    let (separator, behind) = rest.split_once('\'')?;
    let compact = |text: &str| {
        text.to_lowercase()
            .replace(|c: char| c.is_whitespace() || c == ';', "")
    };
    let joins = compact(before) == "selectcasewhen$2isnullthen$1when$1isnullthen$2else$1||"
        && compact(behind) == "||$2end";
    joins.then(|| separator.to_owned())
}

async fn read(session: &Session, view: &Relation) -> Result<SourceView, Failure> {
    const VIEW_DEPENDENCIES: &str = "pg_rewrite r JOIN pg_depend d ON d.objid = r.oid AND d.classid = 'pg_rewrite'::regclass AND r.ev_class = $1::oid";
    // 100, 950 and 951 are the collations default, C and POSIX.
    let other_collation = format!(
        "EXISTS (SELECT 1 FROM {VIEW_DEPENDENCIES} JOIN pg_attribute a ON a.attrelid = d.refobjid AND a.attnum = d.refobjsubid \
 WHERE d.refclassid = 'pg_class'::regclass AND a.attcollation NOT IN (0, 100, 950, 951))"
    );
    let query = format!(
        "SELECT pg_get_viewdef($1::oid), \
 ARRAY(SELECT DISTINCT d.refobjid FROM {VIEW_DEPENDENCIES} WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid <> $1::oid), \
 ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = $1::oid AND attnum > 0 ORDER BY attnum), \
 {locale} IN ('C', 'POSIX', 'C.UTF-8', 'C.utf8') AND {provider} AND pg_encoding_to_char(encoding) = 'UTF8' AND NOT {other} \
 FROM pg_database WHERE datname = current_database()",
        locale = session.since(80_400, "datcollate", "current_setting('lc_collate')"),
        provider = session.since(150_000, "datlocprovider <> 'i'", "true"),
        other = session.since(90_100, &other_collation, "false"),
    );
    let rows = session.rows(&query, &[&view.oid]).await?;
    let row = rows
        .first()
        .ok_or_else(|| Failure::new(codes::src::TABLE_MISSING, view.name.to_string()))?;
    let query = format!(
        "SELECT n.nspname, p.proname, t.prosrc FROM {VIEW_DEPENDENCIES} JOIN pg_proc p ON p.oid = d.refobjid \
 JOIN pg_namespace n ON n.oid = p.pronamespace JOIN pg_aggregate a ON a.aggfnoid::oid = p.oid JOIN pg_proc t ON t.oid = a.aggtransfn::oid \
 WHERE d.refclassid = 'pg_proc'::regclass AND p.pronargs = 1 AND a.aggfinalfn::oid = 0 AND a.agginitval IS NULL"
    );
    let mut concatenations = BTreeMap::new();
    for aggregate in &session.rows(&query, &[&view.oid]).await? {
        if let Some(separator) = separator(session.get::<&str>(aggregate, 2)?) {
            let name = TableName::new(
                session.get::<&str>(aggregate, 0)?,
                session.get::<&str>(aggregate, 1)?,
            );
            concatenations.insert(name, separator);
        }
    }
    Ok(SourceView {
        text: session
            .get::<Option<&str>>(row, 0)?
            .unwrap_or_default()
            .trim()
            .to_owned(),
        reads: session.get(row, 1)?,
        names: session.get(row, 2)?,
        sorts_by_code_point: session.get(row, 3)?,
        concatenations,
    })
}

/// The columns of a table, if the destination has all its rows under the same names.
fn table_columns(selected: &SelectedTables<'_>, table: &Table) -> Option<ExpressionColumns> {
    // At the destination a parent lacks its children's rows, and chosen columns have other names.
    let has_own_rows_only = table.relation.kind == RelationKind::Partitioned || !table.relation.has_children;
    let has_all_columns = selected
        .options
        .columns
        .iter()
        .all(|(name, _)| name != table.name());
    let arrives = |column: &&Attribute| column.generated.is_none() || selected.options.keeps_behaviour;
    (has_own_rows_only && has_all_columns)
        .then(|| ExpressionColumns::from_attributes(table.columns.iter().filter(arrives)))
}

/// Translates a view after the selected views that it reads. An error names the construct that is refused.
fn translate_query(
    selected: &SelectedTables<'_>,
    sources: &BTreeMap<u32, SourceView>,
    source: &SourceView,
    inner_views: &mut BTreeMap<u32, Option<ExpressionColumns>>,
) -> Result<TranslatedView, String> {
    let mut environment = ViewEnvironment {
        relations: BTreeMap::new(),
        concatenations: source.concatenations.clone(),
        sorts_by_code_point: source.sorts_by_code_point,
        collation: [COLLATION, "utf8mb4_nopad_bin", "utf8mb4_bin"]
            .into_iter()
            .find(|name| selected.destination.collations.contains(*name)),
    };
    for oid in &source.reads {
        if let Some(table) = selected.tables.get(oid) {
            environment
                .relations
                .extend(table_columns(selected, table).map(|columns| (table.name().clone(), columns)));
        } else if let Some((view, inner)) = selected.views.get(oid).zip(sources.get(oid)) {
            if !inner_views.contains_key(oid) {
                // Views that read each other in a circle find this entry and are refused.
                inner_views.insert(*oid, None);
                let translated = translate_query(selected, sources, inner, inner_views);
                inner_views.insert(*oid, translated.ok().map(|view| view.columns));
            }
            let columns = inner_views.get(oid).cloned().flatten();
            environment
                .relations
                .extend(columns.map(|columns| (view.name.clone(), columns)));
        }
    }
    expression::view(&source.text, &source.names, &environment)
}

pub(super) async fn translate(
    session: &Session,
    selected: &SelectedTables<'_>,
    view: &Relation,
) -> Result<(Result<String, ObjectError>, Vec<ConversionNote>), Failure> {
    /// Bounds the recursion through views on views.
    const MAX_INNER_VIEWS: usize = 200;
    let source = read(session, view).await?;
    let (mut sources, mut wanted) = (BTreeMap::<u32, SourceView>::new(), source.reads.clone());
    while let Some(oid) = wanted.pop() {
        let is_new = !sources.contains_key(&oid) && sources.len() < MAX_INNER_VIEWS;
        if is_new && let Some(inner) = selected.views.get(&oid) {
            let inner = read(session, inner).await?;
            wanted.extend_from_slice(&inner.reads);
            sources.insert(oid, inner);
        }
    }
    let translated = if view.kind == RelationKind::View {
        translate_query(selected, &sources, &source, &mut BTreeMap::new()).map_err(|construct| {
            format!("view that cannot be translated because of {construct}; create it by hand")
        })
    } else {
        Err("materialized view; create a view or table by hand".to_owned())
    };
    let mut notes = ConversionNotes::default();
    let definition = match translated {
        Ok(translated) => {
            notes.changed("view", "query", &source.text, &translated.query);
            if !translated.caveats.is_empty() {
                let caveats: Vec<&str> = translated
                    .caveats
                    .iter()
                    .map(|caveat| caveat.description())
                    .collect();
                let (what, from, to) = (
                    format!("result; {}", caveats.join("; ")),
                    "PostgreSQL's",
                    "the destination's",
                );
                if translated
                    .caveats
                    .iter()
                    .all(|caveat| *caveat == Caveat::Quotient)
                {
                    notes.changed("view", &what, from, to);
                } else {
                    notes.loses(Loss::ViewResult, "view", &what, from, to);
                }
            }
            Ok(format!("CREATE VIEW {} AS {}", view.name, translated.query))
        }
        Err(what) => {
            notes.loses(Loss::View, "view", &what, &source.text, "");
            Err(ObjectError::new(codes::schema::CONSTRUCT_NOT_SUPPORTED, what))
        }
    };
    Ok((definition, notes.0))
}

#[cfg(test)]
mod tests {
    use super::separator;

    #[test]
    fn an_aggregate_that_joins_texts_is_recognized_by_its_body() {
        let body = "\nSELECT CASE\n  WHEN $2 IS NULL THEN $1\n  WHEN $1 IS NULL THEN $2\n  ELSE $1 || ', ' || $2\nEND\n";
        assert_eq!(separator(body).as_deref(), Some(", "));
        assert_eq!(separator("SELECT $1 || ', ' || $2"), None);
    }
}
