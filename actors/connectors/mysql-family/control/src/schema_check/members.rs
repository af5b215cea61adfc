//! Compares the labels of ENUM and SET members as an application reads them.
//!
//! Catalogues print characters beyond U+FFFF as `?`, and rows are compared by member number. So where a definition
//! shows a question mark, the label is read from a row of each side.

use oms_core::{ColumnType, Failure, TableName, TableSchema};
use oms_mysql_family::connection::failure;
use oms_schema::ColumnProjection;

use super::ServerSession;

/// Members that one query asks for.
const MEMBERS_PER_QUERY: usize = 200;

fn members(ty: &ColumnType) -> &[String] {
    match ty {
        ColumnType::Enum { members, .. } | ColumnType::Set { members, .. } => members,
        _ => &[],
    }
}

/// The members that have question marks at one side where the other has characters, in words. `wanted` has the destination's names of
/// columns. Reads nothing of a table whose members show no question mark.
pub(super) async fn compare(
    source: &mut ServerSession,
    table: &TableName,
    wanted: &TableSchema,
    destination: &mut ServerSession,
    existing: &TableSchema,
    choice: Option<&ColumnProjection>,
) -> Result<Vec<String>, Failure> {
    let mut found = Vec::new();
    for column in &wanted.columns {
        let Some(other) = existing
            .column_index(&column.name)
            .and_then(|i| existing.columns.get(i))
        else {
            continue;
        };
        let both = members(&column.ty).iter().zip(members(&other.ty)).enumerate();
        let uncertain = both.filter(|(_, (a, b))| a.contains('?') || b.contains('?'));
        let uncertain: Vec<usize> = uncertain.map(|(at, _)| at).collect();
        let mut renamed = choice.into_iter().flat_map(|choice| &choice.renamed);
        let renamed = renamed.find(|(_, to)| to.eq_ignore_ascii_case(&column.name));
        let from = renamed.map_or(column.name.as_str(), |(from, _)| from.as_str());
        for part in uncertain.chunks(MEMBERS_PER_QUERY) {
            let ours = labels(source, table, from, &column.ty, part).await?;
            let theirs = labels(destination, &existing.name, &other.name, &other.ty, part).await?;
            for ((at, a), b) in part.iter().zip(ours).zip(theirs) {
                if let (Some(a), Some(b)) = (a, b)
                    && a.matches('?').count() != b.matches('?').count()
                {
                    let (name, number) = (&column.name, at + 1);
                    found.push(format!(
                        "`{name}`: member {number} is {a:?} at the source and {b:?} at the destination"
                    ));
                }
            }
        }
    }
    Ok(found)
}

/// The labels of the members at these places; `None` for one that no row has.
async fn labels(
    server: &mut ServerSession,
    table: &TableName,
    column: &str,
    ty: &ColumnType,
    places: &[usize],
) -> Result<Vec<Option<String>>, Failure> {
    let name = oms_sql::quote_identifier(column);
    let (number, text) = (
        format!("CAST({name} AS UNSIGNED)"),
        format!("CONVERT({name} USING utf8mb4)"),
    );
    let label = |at: &usize| match ty {
        ColumnType::Set { .. } => {
            let at = (*at).min(63);
            let (bit, up_to) = (1u64 << at, u64::MAX >> (63 - at));
            let label = format!(
                "SUBSTRING_INDEX(SUBSTRING_INDEX({text}, ',', BIT_COUNT({number} & {up_to})), ',', -1)"
            );
            format!("MIN(IF({number} & {bit}, {label}, NULL))")
        }
        _ => format!("MIN(IF({number} = {}, {text}, NULL))", at + 1),
    };
    let list: Vec<String> = places.iter().map(label).collect();
    let row = server
        .conn
        .query_first::<mysql_async::Row, _>(format!("SELECT {} FROM {table}", list.join(", ")))
        .await;
    let row = row.map_err(|e| failure(e, server.side).context(table))?;
    let label = |at| row.as_ref()?.get_opt::<Option<String>, _>(at)?.ok()?;
    Ok((0..places.len()).map(label).collect())
}
