//! Builds the snapshot reader's SELECT statements.

use oms_core::{ChunkRange, Column, ColumnType, Failure, KeyOrder, Row, TableSchema, Value, codes};

use super::literal;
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
/// itself it may take any index, and one that was made after that SCN is refused with error 1412. Where rows lie in a heap, the
/// index of the primary key has the name of its first column.
pub(super) fn select(table: &TableSchema, view: QueryContext) -> String {
    if view.as_of.is_none() {
        return "SELECT".to_owned();
    }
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

/// Rows whose keys are named in one statement.
const KEYS_PER_STATEMENT: usize = 200;
/// Bytes of such a statement.
const KEY_BYTES_PER_STATEMENT: usize = 1 << 19;

/// The key of a table as far as chunks need it.
struct KeyColumns<'t> {
    name: &'t str,
    columns: Vec<&'t Column>,
}

fn key(table: &TableSchema) -> Result<KeyColumns<'_>, Failure> {
    let unusable =
        |reason: &str| Failure::new(codes::import::KEY_NOT_USABLE, reason.to_owned()).context(&table.name);
    let key = table.row_key().ok_or_else(|| unusable("the table has no key"))?;
    let columns: Vec<&Column> = key
        .parts
        .iter()
        .filter_map(|part| part.column.and_then(|i| table.columns.get(i)))
        .collect();
    let bad = columns
        .iter()
        .find(|c| matches!(c.ty, ColumnType::Json | ColumnType::Geometry { .. }));
    match bad {
        Some(column) => Err(unusable(&format!(
            "key {} has column {} whose order is not reliable",
            quoted(&key.name),
            quoted(&column.name)
        ))),
        None => Ok(KeyColumns {
            name: &key.name,
            columns,
        }),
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

fn order_by(key: &KeyColumns<'_>) -> String {
    let names: Vec<_> = key.columns.iter().map(|c| quoted(&c.name)).collect();
    format!(" ORDER BY {}", names.join(", "))
}

/// Old optimizers prefer a full scan as soon as a range looks large; chunks are always ranges.
fn force(key: &KeyColumns<'_>, flavor: Flavor) -> String {
    match flavor {
        Flavor::Mysql | Flavor::MariaDb => format!(" FORCE INDEX ({})", quoted(key.name)),
        Flavor::OceanBase | Flavor::TiDb => String::new(),
    }
}

/// `key > bound` (or `<`, with `last_equal` also equality in the last column), without row
/// constructors, for which MySQL 5.6 uses no index:
/// `a >= 1 AND (a > 1 OR (a = 1 AND (b > 2)))`.
fn beyond(key: &KeyColumns<'_>, bound: &Row, operator: char, last_equal: bool) -> Result<String, Failure> {
    if bound.len() != key.columns.len() || bound.is_empty() {
        return Err(Failure::new(
            codes::import::KEY_NOT_USABLE,
            format!(
                "a bound has {} values for {} key columns",
                bound.len(),
                key.columns.len()
            ),
        ));
    }
    let mut literals = Vec::with_capacity(key.columns.len());
    for (column, value) in key.columns.iter().zip(bound.iter()) {
        let mut text = String::new();
        literal::push(&mut text, column, value)?;
        literals.push((literal::operand(column, value), text));
    }
    let mut condition = String::new();
    for (name, value) in literals.iter().rev() {
        condition = if condition.is_empty() {
            let equal = if last_equal { "=" } else { "" };
            format!("{name} {operator}{equal} {value}")
        } else {
            format!(
                "{name} {operator}= {value} AND ({name} {operator} {value} OR ({name} = {value} AND ({condition})))"
            )
        };
    }
    Ok(condition)
}

/// The range of a key of one integer as one condition. Servers ask it again of each row that they find by index, and one takes 3 % less of a
/// digest than two.
fn between(key: &KeyColumns<'_>, range: &ChunkRange) -> Option<String> {
    let ([column], Some(after), Some(through)) = (key.columns.as_slice(), &range.after, &range.through)
    else {
        return None;
    };
    let (first, last) = match (after.get(0), through.get(0)) {
        (Value::Int(after), Value::Int(through)) => (after.checked_add(1)?.to_string(), through.to_string()),
        (Value::UInt(after), Value::UInt(through)) => {
            (after.checked_add(1)?.to_string(), through.to_string())
        }
        _ => return None,
    };
    let is_integer =
        matches!(column.ty, ColumnType::Integer { .. }) && after.len() == 1 && through.len() == 1;
    is_integer.then(|| format!("({} BETWEEN {first} AND {last})", quoted(&column.name)))
}

/// Index and condition of a chunk; of its rows, those that are wanted.
fn within(
    key: &KeyColumns<'_>,
    range: &ChunkRange,
    ordered: bool,
    view: QueryContext,
    only: Option<&str>,
) -> Result<String, Failure> {
    let mut conditions = Vec::new();
    if let Some(condition) = between(key, range) {
        conditions.push(condition);
    } else {
        if let Some(after) = &range.after {
            conditions.push(format!("({})", beyond(key, after, '>', false)?));
        }
        if let Some(through) = &range.through {
            conditions.push(format!("({})", beyond(key, through, '<', true)?));
        }
    }
    let mut sql = String::new();
    if !conditions.is_empty() || ordered {
        sql.push_str(&force(key, view.flavor));
    }
    conditions.extend(only.map(str::to_owned));
    Ok(sql + &where_clause(conditions, view))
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
    table: &TableSchema,
    range: &ChunkRange,
    view: impl Into<QueryContext>,
    only: Option<&str>,
) -> Result<Option<String>, Failure> {
    let view = view.into();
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
    let key = key(table)?;
    let within = within(&key, range, false, view, only)?;
    Ok(Some(format!(
        "{} {}, {size} FROM {}{within}",
        select(table, view),
        list.join(", "),
        place(table, view)
    )))
}

/// The rows of a chunk.
pub(super) fn chunk(
    table: &TableSchema,
    range: &ChunkRange,
    order: KeyOrder,
    view: impl Into<QueryContext>,
    only: Option<&str>,
) -> Result<String, Failure> {
    let view = view.into();
    let key = key(table)?;
    let ordered = order == KeyOrder::Ordered;
    let mut sql = format!(
        "{} {} FROM {}",
        select(table, view),
        all_columns(table),
        place(table, view)
    );
    sql.push_str(&within(&key, range, ordered, view, only)?);
    if ordered {
        sql.push_str(&order_by(&key));
    }
    Ok(sql)
}

/// The order of the key, for an aggregate.
pub(super) fn key_order(table: &TableSchema) -> Result<String, Failure> {
    Ok(order_by(&key(table)?))
}

/// Aggregates over the rows of a chunk, read along the key.
pub(super) fn aggregate(
    table: &TableSchema,
    range: &ChunkRange,
    aggregates: &str,
    view: impl Into<QueryContext>,
) -> Result<String, Failure> {
    let view = view.into();
    let key = key(table)?;
    let within = within(&key, range, true, view, None)?;
    let (select, place) = (select(table, view), place(table, view));
    Ok(format!("{select} {aggregates} FROM {place}{within}"))
}

/// The least or the greatest key, and the columns that are selected.
pub(super) fn key_at(
    table: &TableSchema,
    end: KeyEnd,
    view: impl Into<QueryContext>,
) -> Result<(String, Vec<&Column>), Failure> {
    let view = view.into();
    let key = key(table)?;
    let descending = match end {
        KeyEnd::Least => "",
        KeyEnd::Greatest => " DESC",
    };
    let order: Vec<_> = key
        .columns
        .iter()
        .map(|c| format!("{}{descending}", quoted(&c.name)))
        .collect();
    let sql = format!(
        "{} {} FROM {}{}{} ORDER BY {} LIMIT 1",
        select(table, view),
        select_list(&key.columns, None),
        place(table, view),
        force(&key, view.flavor),
        where_clause(Vec::new(), view),
        order.join(", ")
    );
    Ok((sql, key.columns))
}

/// An end of an index.
#[derive(Clone, Copy, Debug)]
pub(super) enum KeyEnd {
    Least,
    Greatest,
}

/// Asks the optimizer about the rows of a range; its answer has a column `rows`. `None`: servers of this flavor answer
/// in another form.
pub(super) fn estimate(
    table: &TableSchema,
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
    let key = key(table)?;
    let within = within(&key, range, true, view, None)?;
    // MySQL since 8.0 does not dive into an index that is forced, unless rows are grouped.
    let name = &table.name;
    Ok(Some(format!("EXPLAIN{form} SELECT COUNT(*) FROM {name}{within}")))
}

/// The queries that find the keys nearest to a guessed key.
#[derive(Debug)]
pub(super) struct NearestKeyQueries<'t> {
    /// For the least key not less than the guess, and for the greatest one less than it.
    pub(super) statements: [String; 2],
    /// The selected columns.
    pub(super) columns: Vec<&'t Column>,
}

/// A key strictly between two others, near a guess. Each statement is one dive into the index.
pub(super) fn key_near<'t>(
    table: &'t TableSchema,
    after: &Row,
    before: &Row,
    guess: &Row,
    view: impl Into<QueryContext>,
) -> Result<NearestKeyQueries<'t>, Failure> {
    let view = view.into();
    let key = key(table)?;
    // A guess may be the beginning of a key.
    let beginning = KeyColumns {
        name: key.name,
        columns: key.columns.iter().take(guess.len()).copied().collect(),
    };
    let after = beyond(&key, after, '>', false)?;
    let before = beyond(&key, before, '<', false)?;
    let statement = |guess: String, direction: &str| {
        let order: Vec<_> = key
            .columns
            .iter()
            .map(|c| format!("{}{direction}", quoted(&c.name)))
            .collect();
        format!(
            "{} {} FROM {}{} WHERE ({after}) AND ({before}) AND ({guess}) ORDER BY {} LIMIT 1",
            select(table, view),
            select_list(&key.columns, None),
            place(table, view),
            force(&key, view.flavor),
            order.join(", ")
        )
    };
    let up = statement(beyond(&beginning, guess, '>', true)?, "");
    let down = statement(beyond(&beginning, guess, '<', false)?, " DESC");
    Ok(NearestKeyQueries {
        statements: [up, down],
        columns: key.columns,
    })
}

/// The keys up to the end of a chunk, and the columns that are selected.
pub(super) fn keys_after<'t>(
    table: &'t TableSchema,
    after: Option<&Row>,
    rows: u64,
    view: impl Into<QueryContext>,
) -> Result<(String, Vec<&'t Column>), Failure> {
    let key = key(table)?;
    let mut sql = select_keys_after(table, &key, after, "", view.into())?;
    sql.push_str(&format!(" LIMIT {}", rows.max(1)));
    Ok((sql, key.columns))
}

/// The key that lies so many rows after another, with an expression of its row after it; and the key's columns.
pub(super) fn key_after<'t>(
    table: &'t TableSchema,
    after: Option<&Row>,
    rows: u64,
    expression: &str,
    view: impl Into<QueryContext>,
) -> Result<(String, Vec<&'t Column>), Failure> {
    let key = key(table)?;
    let mut sql = select_keys_after(table, &key, after, &format!(", {expression}"), view.into())?;
    sql.push_str(&format!(" LIMIT 1 OFFSET {}", rows.saturating_sub(1)));
    Ok((sql, key.columns))
}

/// Keys in their order, with more columns.
fn select_keys_after(
    table: &TableSchema,
    key: &KeyColumns<'_>,
    after: Option<&Row>,
    more: &str,
    view: QueryContext,
) -> Result<String, Failure> {
    let mut sql = format!(
        "{} {}{more} FROM {}{}",
        select(table, view),
        select_list(&key.columns, None),
        place(table, view),
        force(key, view.flavor)
    );
    if let Some(after) = after {
        sql.push_str(" WHERE ");
        sql.push_str(&beyond(key, after, '>', false)?);
    }
    sql.push_str(&order_by(key));
    Ok(sql)
}

/// Statements that read the rows with these keys.
pub(super) fn keys(table: &TableSchema, wanted: &[Row], view: QueryContext) -> Result<Vec<String>, Failure> {
    keys_with(table, wanted, view, &all_columns(table))
}

/// Like [`keys`], with another select list.
pub(super) fn keys_with(
    table: &TableSchema,
    wanted: &[Row],
    view: QueryContext,
    list: &str,
) -> Result<Vec<String>, Failure> {
    let key = key(table)?;
    let assertion = view
        .server
        .map(|server| format!("{server} AND "))
        .unwrap_or_default();
    let head = format!(
        "{} {list} FROM {} WHERE {assertion}",
        select(table, view),
        place(table, view)
    );
    let mut statements = Vec::new();
    let mut conditions: Vec<String> = Vec::new();
    let mut bytes = 0;
    // A list has one operand for all values, and that of a FLOAT depends on the value.
    let single = matches!(key.columns.as_slice(), [only] if only.ty != ColumnType::Float);
    let mut flush = |conditions: &mut Vec<String>| {
        if conditions.is_empty() {
            return;
        }
        let first = key.columns.first().map(|c| quoted(&c.name)).unwrap_or_default();
        statements.push(if single {
            format!("{head}{first} IN ({})", conditions.join(", "))
        } else {
            format!("{head}{}", conditions.join(" OR "))
        });
        conditions.clear();
    };
    for row in wanted {
        if row.len() != key.columns.len() {
            return Err(Failure::new(
                codes::import::KEY_NOT_USABLE,
                format!(
                    "a key has {} values for {} key columns",
                    row.len(),
                    key.columns.len()
                ),
            )
            .context(&table.name));
        }
        let mut condition = String::new();
        for (column, value) in key.columns.iter().zip(row.iter()) {
            if single {
                literal::push(&mut condition, column, value)?;
                continue;
            }
            condition.push_str(if condition.is_empty() { "(" } else { " AND " });
            condition.push_str(&literal::operand(column, value));
            condition.push_str(" = ");
            literal::push(&mut condition, column, value)?;
        }
        if !single {
            condition.push(')');
        }
        if conditions.len() >= KEYS_PER_STATEMENT || bytes + condition.len() > KEY_BYTES_PER_STATEMENT {
            flush(&mut conditions);
            bytes = 0;
        }
        bytes += condition.len();
        conditions.push(condition);
    }
    flush(&mut conditions);
    Ok(statements)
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
