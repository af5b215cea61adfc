//! Builds the snapshot reader's SELECT statements.

use oms_core::{ChunkRange, Column, ColumnType, Failure, KeyOrder, Row, TableSchema};

use super::{key_column::Direction, key_conditions::conditions_on, table_key::TableKey};
use crate::catalog::quoted;
use crate::connection::{Flavor, ServerAssertion};

/// The server flavor and snapshot SCN for which a query is built.
#[derive(Clone, Copy, Debug)]
pub(super) struct QueryContext {
    /// The server product.
    pub(super) flavor: Flavor,
    /// The system change number at which OceanBase is asked for rows; `None`: as they are now.
    pub(super) as_of: Option<u64>,
    /// Part of the condition of each query for rows or checksums.
    pub(super) server: Option<ServerAssertion>,
}

impl From<Flavor> for QueryContext {
    fn from(flavor: Flavor) -> Self {
        Self {
            flavor,
            as_of: None,
            server: None,
        }
    }
}

/// The table in a FROM clause.
pub(super) fn place(table: &TableSchema, view: QueryContext) -> String {
    match view.as_of {
        Some(scn) => format!("{} AS OF SNAPSHOT {scn}", table.name),
        None => table.name.to_string(),
    }
}

/// The beginning of a statement that reads the table. OceanBase is told what to read when it is asked for an earlier SCN: by
/// itself it may take any index, and one that was made after that SCN is refused with error 1412.
pub(super) fn select(table: &TableSchema, view: QueryContext) -> String {
    if view.as_of.is_none() {
        return "SELECT".to_owned();
    }
    select_with_hint(table)
}

/// The beginning of a statement that reads a range of the key. For a row filter, OceanBase might take another index, and read
/// all matching rows for each chunk.
fn select_range(key: &TableKey<'_>, view: QueryContext) -> String {
    match view.flavor {
        Flavor::OceanBase => select_with_hint(key.table),
        _ if needs_dives(key, view) => "SELECT /*+ SET_VAR(eq_range_index_dive_limit = 0) */".to_owned(),
        _ => select(key.table, view),
    }
}

/// Whether the server must be made to estimate each listed member by a dive into the index. MySQL otherwise assumes the mean
/// number of rows for unused members too, and then prefers to scan the whole index.
fn needs_dives(key: &TableKey<'_>, view: QueryContext) -> bool {
    view.flavor == Flavor::Mysql && key.has_members()
}

/// The WHERE clause of a statement that begins with [`select_range`].
fn range_clause(key: &TableKey<'_>, mut conditions: Vec<String>, view: QueryContext) -> String {
    if needs_dives(key, view) && !conditions.is_empty() {
        // MySQL 8 skips the dives into a forced index unless the statement has a subquery.
        conditions.push("EXISTS (SELECT 1)".to_owned());
    }
    where_clause(conditions, view)
}

/// Names the key's index to OceanBase. Where rows lie in a heap, that of the primary key has the name of its first column.
fn select_with_hint(table: &TableSchema) -> String {
    let name = quoted(&table.name.table);
    let Some(key) = table.row_key() else {
        return format!("SELECT /*+ FULL({name}) */");
    };
    let index = quoted(&key.name);
    let first = key.parts.first().and_then(|part| part.column);
    match first.and_then(|i| table.columns.get(i)).filter(|_| key.primary) {
        Some(column) => {
            let of_heap = quoted(&column.name);
            format!("SELECT /*+ INDEX({name} {index}) INDEX({name} {of_heap}) */")
        }
        None => format!("SELECT /*+ INDEX({name} {index}) */"),
    }
}

/// All columns of the table in its order. ENUM and SET as numbers: their texts are ambiguous (the
/// invalid value and an empty member look alike) and depend on character sets. `+ 0` would make a
/// DOUBLE of them, which does not hold 64 bits.
pub(super) fn select_list(columns: &[&Column], alias: Option<&str>) -> String {
    let each = columns.iter().map(|column| {
        let name = match alias {
            Some(alias) => format!("{alias}.{}", quoted(&column.name)),
            None => quoted(&column.name),
        };
        match column.ty {
            ColumnType::Enum { .. } | ColumnType::Set { .. } => format!("CAST({name} AS UNSIGNED)"),
            _ => name,
        }
    });
    each.collect::<Vec<_>>().join(", ")
}

pub(super) fn all_columns(table: &TableSchema) -> String {
    select_list(&table.columns.iter().collect::<Vec<_>>(), None)
}

/// Old optimizers prefer a full scan as soon as a range looks large; chunks are always ranges.
fn force(key: &TableKey<'_>, flavor: Flavor) -> String {
    match flavor {
        Flavor::Mysql | Flavor::MariaDb => format!(" FORCE INDEX ({})", quoted(&key.index.name)),
        Flavor::OceanBase | Flavor::TiDb => String::new(),
    }
}

/// Index and condition of a chunk; of its rows, those that are wanted.
fn within(
    key: &TableKey<'_>,
    range: &ChunkRange,
    ordered: bool,
    view: QueryContext,
    only: Option<&str>,
) -> Result<String, Failure> {
    let mut conditions = key.within(range)?;
    let mut sql = String::new();
    if !conditions.is_empty() || ordered {
        sql.push_str(&force(key, view.flavor));
    }
    conditions.extend(only.map(str::to_owned));
    Ok(sql + &range_clause(key, conditions, view))
}

/// The WHERE clause for all these conditions and the server's assertion; empty if there are none.
fn where_clause(mut conditions: Vec<String>, view: QueryContext) -> String {
    conditions.extend(view.server.map(|server| server.to_string()));
    match conditions.is_empty() {
        true => String::new(),
        false => format!(" WHERE {}", conditions.join(" AND ")),
    }
}

/// Bytes of long columns above which a row is read alone.
pub(super) const LARGE_ROW_BYTES: u64 = 1 << 20;

/// The rows of a chunk, of large ones without their long values: after the columns comes how many bytes those have.
/// `None`: the table has no columns that could be long.
pub(super) fn chunk_of_small(
    key: &TableKey<'_>,
    range: &ChunkRange,
    view: impl Into<QueryContext>,
    only: Option<&str>,
) -> Result<Option<String>, Failure> {
    let view = view.into();
    let table = key.table;
    let is_long = |c: &&Column| {
        matches!(
            c.ty,
            ColumnType::Blob { tier: 3.. } | ColumnType::Text { tier: 3.., .. }
        )
    };
    let lengths: Vec<String> = table
        .columns
        .iter()
        .filter(is_long)
        .map(|c| format!("IFNULL(LENGTH({}), 0)", quoted(&c.name)))
        .collect();
    if lengths.is_empty() {
        return Ok(None);
    }
    let size = lengths.join(" + ");
    let mut list = Vec::with_capacity(table.columns.len() + 1);
    for column in &table.columns {
        let plain = select_list(&[column], None);
        list.push(match is_long(&column) {
            true => format!("IF({size} > {LARGE_ROW_BYTES}, NULL, {plain})"),
            false => plain,
        });
    }
    let within = within(key, range, false, view, only)?;
    Ok(Some(format!(
        "{} {}, {size} FROM {}{within}",
        select_range(key, view),
        list.join(", "),
        place(table, view)
    )))
}

/// The rows of a chunk.
pub(super) fn chunk(
    key: &TableKey<'_>,
    range: &ChunkRange,
    order: KeyOrder,
    view: impl Into<QueryContext>,
    only: Option<&str>,
) -> Result<String, Failure> {
    let view = view.into();
    let table = key.table;
    let ordered = order == KeyOrder::Ordered;
    let mut sql = format!(
        "{} {} FROM {}",
        select_range(key, view),
        all_columns(table),
        place(table, view)
    );
    sql.push_str(&within(key, range, ordered, view, only)?);
    if ordered {
        sql.push_str(&key.order_by(Direction::Ascending));
    }
    Ok(sql)
}

/// Aggregates over the rows of a chunk, read along the key.
pub(super) fn aggregate(
    key: &TableKey<'_>,
    range: &ChunkRange,
    aggregates: &str,
    view: impl Into<QueryContext>,
) -> Result<String, Failure> {
    let view = view.into();
    let table = key.table;
    let within = within(key, range, true, view, None)?;
    let select = select_range(key, view);
    let place = place(table, view);
    Ok(format!("{select} {aggregates} FROM {place}{within}"))
}

/// Asks the optimizer about the rows of a range; its answer has a column `rows`. `None`: servers of this flavor answer
/// in another form.
pub(super) fn estimate(
    key: &TableKey<'_>,
    range: &ChunkRange,
    view: impl Into<QueryContext>,
) -> Result<Option<String>, Failure> {
    let view = view.into();
    let form = match view.flavor {
        // MySQL 9 draws a tree unless it is told, MySQL 5.5 cannot be told; MariaDB's default differs from no other.
        Flavor::Mysql => " /*!50600 FORMAT=TRADITIONAL */",
        Flavor::MariaDb => "",
        Flavor::OceanBase | Flavor::TiDb => return Ok(None),
    };
    let table = key.table;
    let within = within(key, range, true, view, None)?;
    // MySQL since 8.0 does not dive into an index that is forced, unless rows are grouped.
    let name = &table.name;
    let select = select_range(key, view);
    Ok(Some(format!(
        "EXPLAIN{form} {select} COUNT(*) FROM {name}{within}"
    )))
}

/// A scan of the key's index, to which a LIMIT is appended. It selects the key, and then `expression` if there is one.
pub(super) fn key_scan(
    key: &TableKey<'_>,
    conditions: Vec<String>,
    order: &str,
    expression: Option<&str>,
    view: QueryContext,
) -> String {
    let mut list = select_list(&key.columns(), None);
    if let Some(expression) = expression {
        list.push_str(&format!(", {expression}"));
    }
    format!(
        "{} {list} FROM {}{}{}{order}",
        select_range(key, view),
        place(key.table, view),
        force(key, view.flavor),
        range_clause(key, conditions, view)
    )
}

/// Statements that read the rows with these keys.
pub(super) fn keys(key: &TableKey<'_>, wanted: &[Row], view: QueryContext) -> Result<Vec<String>, Failure> {
    keys_with(key, wanted, view, &all_columns(key.table))
}

/// Like [`keys`], with another select list.
pub(super) fn keys_with(
    key: &TableKey<'_>,
    wanted: &[Row],
    view: QueryContext,
    list: &str,
) -> Result<Vec<String>, Failure> {
    let table = key.table;
    let assertion = view
        .server
        .map(|server| format!("{server} AND "))
        .unwrap_or_default();
    let index = if key.has_ranged_index() {
        force(key, view.flavor)
    } else {
        String::new()
    };
    let head = format!(
        "{} {list} FROM {}{index} WHERE {assertion}",
        select(table, view),
        place(table, view)
    );

    wanted.iter().try_for_each(|row| key.check(row))?;
    let conditions = conditions_on(&key.parts, wanted)?;
    Ok(conditions
        .iter()
        .map(|condition| format!("{head}{condition}"))
        .collect())
}

/// All rows that are wanted.
pub(super) fn all(table: &TableSchema, only: Option<&str>, view: QueryContext) -> String {
    let only = where_clause(Vec::from_iter(only.map(str::to_owned)), view);
    format!(
        "{} {} FROM {}{only}",
        select(table, view),
        all_columns(table),
        place(table, view)
    )
}

#[cfg(test)]
mod tests;
