//! Recovers the SQL types of values inside JSON documents, which their text does not show ([`oms_core::json`]).
//!
//! Only documents with a value that could have such a type are queried. This uses a second connection, because the
//! reader's is in the middle of a result set. A document that has changed meanwhile keeps the types that its digits
//! imply; the log delivers it again.

use std::collections::{BTreeSet, HashMap};

use mysql_async::Value as Wire;
use oms_core::{
    Column, ColumnType, Failure, Row, RowBuilder, TableName, TableSchema, Value, codes,
    json::{self, JsonTypeCandidate},
};

use super::{
    reader::prepare,
    statement::{self, QueryContext},
    table_key::TableKey,
    wire_row::build,
};
use crate::{
    catalog::quoted,
    connection::{Conn, Endpoint, Purpose, Side, connect_for, failure},
};

/// Paths that one statement asks about.
const PATHS_PER_STATEMENT: usize = 400;
/// Every row of a statement is asked for the paths of all. Rows go together until that is so many more than twice their own.
const SPARE_PATHS: usize = 32;
/// The maximum number of scans of a table without a key for the types at paths that were not seen before.
const MAX_SCANS: usize = 8;
/// The `JSON_TYPE` names of values that JSON text does not preserve.
const TYPED_JSON_TYPES: &str = "('DECIMAL', 'DATE', 'TIME', 'DATETIME', 'TIMESTAMP', 'BLOB')";

/// A document of a batch with its values in question.
struct CandidateDocument {
    row: usize,
    candidates: Vec<JsonTypeCandidate>,
    /// Offsets of those that are known to be typed.
    typed: BTreeSet<usize>,
}

impl CandidateDocument {
    fn paths(&self) -> impl Iterator<Item = &str> {
        self.candidates.iter().filter_map(|c| c.path.as_deref())
    }

    fn note(&mut self, is_typed: impl Fn(&str) -> bool) {
        let typed = self
            .candidates
            .iter()
            .filter(|c| c.path.as_deref().is_none_or(&is_typed));
        self.typed.extend(typed.map(|c| c.offset));
    }
}

/// The scan results for a column of a table without a key, whose rows cannot be asked for one by one.
#[derive(Debug, Default)]
struct ColumnScan {
    scans: usize,
    /// Whether the path holds typed values and no double or string in any row.
    paths: HashMap<String, bool>,
}

/// Marks the JSON values that have SQL types in the rows of one reader.
#[derive(Debug)]
pub(super) struct JsonTypeResolver {
    endpoint: Endpoint,
    side: Side,
    conn: Option<Conn>,
    builder: RowBuilder,
    /// The scans of the last keyless table read, by column.
    scanned: Option<(TableName, HashMap<usize, ColumnScan>)>,
}

impl JsonTypeResolver {
    /// Connects when there is something to ask.
    pub(super) fn new(endpoint: Endpoint, side: Side) -> Self {
        Self {
            endpoint,
            side,
            conn: None,
            builder: RowBuilder::new(),
            scanned: None,
        }
    }

    /// Replaces the rows that hold typed values.
    pub(super) async fn mark(
        &mut self,
        table: &TableSchema,
        view: QueryContext,
        rows: &mut [Row],
    ) -> Result<(), Failure> {
        for (at, column) in table.columns.iter().enumerate() {
            if column.ty != ColumnType::Json {
                continue;
            }
            let mut documents = documents(rows, at);
            if documents.is_empty() {
                continue;
            }
            if table.row_key().is_some() {
                let mut rest = documents.as_mut_slice();
                while !rest.is_empty() {
                    let (group, later) = rest.split_at_mut(alike(rest));
                    self.ask_rows(table, view, at, column, rows, group).await?;
                    rest = later;
                }
            } else {
                self.ask_table(table, view, at, column, &mut documents).await?;
            }
            for document in documents.iter().filter(|d| !d.typed.is_empty()) {
                let Some(row) = rows.get_mut(document.row) else {
                    continue;
                };
                let Value::Json(text) = row.get(at) else { continue };
                let text = json::marked(text, document.typed.iter().copied());
                let value = |i| if i == at { Value::Json(&text) } else { row.get(i) };
                *row = row_of(&mut self.builder, (0..row.len()).map(value))?;
            }
        }
        Ok(())
    }

    /// Asks by key. Only rows with a typed value are answered.
    async fn ask_rows(
        &mut self,
        table: &TableSchema,
        view: QueryContext,
        at: usize,
        column: &Column,
        rows: &[Row],
        documents: &mut [CandidateDocument],
    ) -> Result<(), Failure> {
        let paths: BTreeSet<&str> = documents.iter().flat_map(CandidateDocument::paths).collect();
        let paths: Vec<String> = paths.into_iter().map(str::to_owned).collect();
        let mut read = table.row_key_columns().unwrap_or_default();
        let mut keys = Vec::new();
        // A row is known by its key and its text, so that the types of a later document are not taken for those of this one.
        let mut places = HashMap::new();
        for (place, document) in documents.iter().enumerate() {
            let Some(row) = rows
                .get(document.row)
                .filter(|_| document.paths().next().is_some())
            else {
                continue;
            };
            let key = row_of(&mut self.builder, read.iter().map(|i| row.get(*i)))?;
            places.insert(key.as_bytes().to_vec(), (place, row));
            keys.push(key);
        }
        read.push(at);
        let columns: Vec<&Column> = read.iter().filter_map(|i| table.columns.get(*i)).collect();
        for paths in paths.chunks(PATHS_PER_STATEMENT) {
            let flag =
                |path: &String| format!("IF({} IN {TYPED_JSON_TYPES}, '1', '0')", type_at(column, path));
            let flags: Vec<String> = paths.iter().map(flag).collect();
            let list = statement::select_list(&columns, None);
            let list = format!("{list}, CONCAT({}) AS omsnode_typed", flags.join(", "));
            for sql in statement::keys_with(&TableKey::new(table, view.flavor)?, &keys, view, &list)? {
                for wire in self
                    .rows(format!("{sql} HAVING LOCATE('1', omsnode_typed) > 0"))
                    .await?
                {
                    let found = build(&mut self.builder, columns.iter().copied(), &wire, 1, self.side)?;
                    let last = found.len().saturating_sub(1);
                    let key = row_of(&mut self.builder, (0..last).map(|i| found.get(i)))?;
                    let known = places
                        .get(&key.as_bytes()[..])
                        .filter(|(_, row)| row.cell(at) == found.cell(last));
                    let document = known.and_then(|(place, _)| documents.get_mut(*place));
                    if let (Some(document), Some(Wire::Bytes(flags))) = (document, wire.as_ref(found.len())) {
                        let place = |path: &str| paths.binary_search_by(|p| p.as_str().cmp(path));
                        document.note(|path| place(path).is_ok_and(|i| flags.get(i) == Some(&b'1')));
                    }
                }
            }
        }
        Ok(())
    }

    /// Asks which paths hold typed values throughout the table.
    async fn ask_table(
        &mut self,
        table: &TableSchema,
        view: QueryContext,
        at: usize,
        column: &Column,
        documents: &mut [CandidateDocument],
    ) -> Result<(), Failure> {
        let known = self.scanned.take().filter(|(name, _)| *name == table.name);
        let (name, mut columns) = known.unwrap_or_else(|| (table.name.clone(), HashMap::new()));
        let known = columns.entry(at).or_default();
        let all = documents.iter().flat_map(CandidateDocument::paths);
        let new: BTreeSet<&str> = all.filter(|path| !known.paths.contains_key(*path)).collect();
        let new: Vec<&str> = new.into_iter().collect();
        for paths in new.chunks(PATHS_PER_STATEMENT) {
            if known.scans >= MAX_SCANS {
                break;
            }
            known.scans += 1;
            let flag = |path: &&str| {
                let ty = type_at(column, path);
                format!("IF(MAX({ty} IN {TYPED_JSON_TYPES}) > MAX({ty} IN ('DOUBLE', 'STRING')), '1', '0')")
            };
            let flags: Vec<String> = paths.iter().map(flag).collect();
            let (select, place) = (statement::select(table, view), statement::place(table, view));
            let answer = self
                .rows(format!("{select} CONCAT({}) FROM {place}", flags.join(", ")))
                .await?;
            if let Some(Wire::Bytes(flags)) = answer.first().and_then(|row| row.as_ref(0)) {
                let each = paths.iter().zip(flags);
                known
                    .paths
                    .extend(each.map(|(path, flag)| ((*path).to_owned(), *flag == b'1')));
            }
        }
        for document in documents {
            document.note(|path| known.paths.get(path) == Some(&true));
        }
        self.scanned = Some((name, columns));
        Ok(())
    }

    async fn rows(&mut self, sql: String) -> Result<Vec<mysql_async::Row>, Failure> {
        let side = self.side;
        let failed = |e| failure(e, side).context("reading the types in JSON documents");
        let mut conn = match self.conn.take() {
            Some(conn) => conn,
            None => {
                let mut conn = connect_for(&self.endpoint, side, Purpose::Rows).await?;
                prepare(&mut conn).await.map_err(failed)?;
                conn
            }
        };
        let prepared = conn.prep(sql).await.map_err(failed)?;
        let rows = conn.exec(&prepared, ()).await.map_err(failed)?;
        conn.close(prepared).await.map_err(failed)?;
        self.conn = Some(conn);
        Ok(rows)
    }
}

/// The documents of a column that have values in question, with what their digits show.
fn documents(rows: &[Row], column: usize) -> Vec<CandidateDocument> {
    let document = |(row, values): (usize, &Row)| {
        let Value::Json(text) = values.get(column) else {
            return None;
        };
        let mut document = CandidateDocument {
            row,
            candidates: json::candidates(text),
            typed: BTreeSet::new(),
        };
        document.note(|_| false);
        (!document.candidates.is_empty()).then_some(document)
    };
    rows.iter().enumerate().filter_map(document).collect()
}

/// The number of leading documents that one query covers; at least one.
fn alike(documents: &[CandidateDocument]) -> usize {
    let (mut paths, mut most) = (BTreeSet::new(), 0);
    for (count, document) in documents.iter().enumerate() {
        paths.extend(document.paths());
        most = document.candidates.len().max(most);
        if paths.len() > 2 * most + SPARE_PATHS {
            return count.max(1);
        }
    }
    documents.len()
}

fn type_at(column: &Column, path: &str) -> String {
    let (name, path) = (quoted(&column.name), hex::encode(path));
    format!("JSON_TYPE(JSON_EXTRACT({name}, _utf8mb4 X'{path}'))")
}

fn row_of<'v>(
    builder: &mut RowBuilder,
    values: impl ExactSizeIterator<Item = Value<'v>>,
) -> Result<Row, Failure> {
    builder.begin(u16::try_from(values.len()).unwrap_or(u16::MAX));
    for value in values {
        builder.push(value);
    }
    let held = builder.finish();
    held.map_err(|e| Failure::new(codes::src::STATEMENT_FAILED, "a row cannot be held").with_source(e))
}
