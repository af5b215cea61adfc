//! Reads what the opposite direction of a link wrote between two SCNs from the journal of its sink.

use std::{collections::HashMap, fmt::Write as _};

use bytes::Bytes;
use oms_core::{Failure, ProjectId, Row, RowBuilder, TableName, TableSchema, Value, codes};
use oms_mysql::{
    connection::{Conn, Side, failure},
    sink::{
        JOURNAL_TABLE, META_DATABASE,
        journal::{self, RowFate},
    },
};

use super::{ddl_crossing::DdlCrossing, queries::ScnInterval};

/// The writes that the project's replication topology made to this database between two SCNs.
#[derive(Debug, Default)]
pub(super) struct ReplicatedWrites {
    /// Numbers of its commits, as a list of SQL; empty: none.
    commits: String,
    /// By table and key.
    keys: HashMap<TableName, HashMap<Vec<u8>, LastWrite>>,
    columns: HashMap<TableName, Vec<String>>,
    /// A reverse project may read in lower case what its forward project wrote under the source's spelling.
    folds_names: bool,
}

/// The last replicated write to one row.
#[derive(Debug)]
pub(super) struct LastWrite {
    /// The write left the row there.
    pub(super) there: bool,
    /// The row may have been inserted between the two SCNs.
    came: bool,
    /// The number of its commit.
    pub(super) scn: u64,
    key: Row,
}

/// The replicated writes to one table.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplicatedTableWrites<'e> {
    keys: &'e HashMap<Vec<u8>, LastWrite>,
    columns: &'e [String],
}

impl ReplicatedWrites {
    /// Reads the journal.
    ///
    /// # Errors
    /// `OMS-SRC-0008` when entries after the first SCN may have been removed.
    pub(super) async fn read(
        conn: &mut Conn,
        project: &ProjectId,
        b: ScnInterval,
        crossing: &DdlCrossing,
    ) -> Result<Self, Failure> {
        let kept = u64::try_from(journal::RETENTION.as_nanos()).unwrap_or(u64::MAX);
        if b.to.saturating_sub(b.from) >= kept {
            let message = format!(
                "SCN {}: which changes the other direction made is kept for {} hours",
                b.from,
                journal::RETENTION.as_secs() / 3_600
            );
            return Err(Failure::new(codes::src::LOG_PURGED, message));
        }
        let made = (b.from / 1_000_000_000).saturating_sub(journal::MAX_COMMIT_DELAY.as_secs());
        let (family, site) = (project.family(), oms_core::site_component(project));
        let query = format!(
            "SELECT j.ora_rowscn, j.written FROM {META_DATABASE}.{} j WHERE j.component >= '{family}' AND j.component < '{family}~' \
             AND j.component <> '{site}' AND j.made >= {made} AND j.ora_rowscn > {} AND j.ora_rowscn <= {} ORDER BY j.ora_rowscn, j.session, j.item",
            JOURNAL_TABLE, b.from, b.to
        );
        let rows: Vec<(u64, Vec<u8>)> = match conn.query(query).await {
            Ok(rows) => rows,
            // Nothing was ever written in the other direction.
            Err(mysql_async::Error::Server(e)) if [1146, 1049].contains(&e.code) => Vec::new(),
            Err(e) => return Err(failure(e, Side::Source).context("the journal of the other direction")),
        };
        let mut echoes = Self {
            folds_names: project.as_str() != family,
            ..Self::default()
        };
        let mut last = None;
        for (scn, written) in rows {
            if last.replace(scn) != Some(scn) {
                let comma = if echoes.commits.is_empty() { "" } else { "," };
                // Writing to a text cannot fail.
                let _ = write!(echoes.commits, "{comma}{scn}");
            }
            for written in journal::written_keys(Bytes::from(written))? {
                let Some(written) = crossing.translate(scn, written) else {
                    continue;
                };
                let key = canonical(written.key.iter());
                let table = echoes.lookup_name(written.table);
                let keys = echoes.keys.entry(table.clone()).or_default();
                let came_before = keys.get(&key).is_some_and(|last| last.came);
                let last = LastWrite {
                    there: written.fate != RowFate::Went,
                    came: written.fate == RowFate::Came || written.fate == RowFate::Stayed && came_before,
                    scn,
                    key: written.key,
                };
                keys.insert(key, last);
                echoes.columns.insert(table, written.columns);
            }
        }
        Ok(echoes)
    }

    fn lookup_name(&self, table: TableName) -> TableName {
        match self.folds_names {
            true => TableName::new(table.database.to_lowercase(), table.table.to_lowercase()),
            false => table,
        }
    }

    /// Numbers of commits, as a list of SQL; empty: none.
    pub(super) fn commits(&self) -> &str {
        &self.commits
    }

    /// The writes to one table; `None`: nothing is listed.
    pub(super) fn for_table(&self, table: &TableName) -> Option<ReplicatedTableWrites<'_>> {
        let table = &self.lookup_name(table.clone());
        Some(ReplicatedTableWrites {
            keys: self.keys.get(table)?,
            columns: self.columns.get(table)?,
        })
    }
}

impl<'e> ReplicatedTableWrites<'e> {
    /// Where the columns of the keys are in the table.
    pub(super) fn places(&self, table: &TableSchema) -> Result<Vec<usize>, Failure> {
        let place = |name: &String| {
            table.column_index(name).ok_or_else(|| {
                let message = format!(
                    "{}: the other direction wrote column {name}, which it lacks",
                    table.name
                );
                Failure::new(codes::schema::DEFINITION_DIFFERS, message)
            })
        };
        self.columns.iter().map(place).collect()
    }

    /// The last write of the row with this key.
    pub(super) fn last_write(&self, key: &[u8]) -> Option<&'e LastWrite> {
        self.keys.get(key)
    }

    /// Rows that it left there and that may not have been there before.
    pub(super) fn possible_inserts(&self) -> impl Iterator<Item = &'e LastWrite> {
        self.keys.values().filter(|last| last.there && last.came)
    }

    /// The key in the order of the table's own.
    pub(super) fn key(&self, table: &TableSchema, last: &LastWrite) -> Result<Row, Failure> {
        let places = self.places(table)?;
        let own = table.row_key().into_iter().flat_map(|key| &key.parts);
        let order: Option<Vec<usize>> = own
            .map(|part| places.iter().position(|place| Some(*place) == part.column))
            .collect();
        let order = order.filter(|order| order.len() == places.len()).ok_or_else(|| {
            let message = format!(
                "{}: the other direction finds its rows by another key",
                table.name
            );
            Failure::new(codes::schema::DEFINITION_DIFFERS, message)
        })?;
        let cells: Vec<Value<'_>> = order.iter().map(|place| last.key.get(*place)).collect();
        RowBuilder::build(cells.into_iter())
            .map_err(|e| Failure::new(codes::src::CORRUPT_EVENT, "a key of the journal").with_source(e))
    }
}

/// A row of which only the key is known.
pub(super) fn key_only(table: &TableSchema, key: &Row) -> Result<Row, Failure> {
    let parts: Vec<Option<usize>> = table
        .row_key()
        .map(|key| key.parts.iter().map(|part| part.column).collect())
        .unwrap_or_default();
    let value = |column: usize| match parts.iter().position(|part| *part == Some(column)) {
        Some(place) => key.get(place),
        None => Value::Absent,
    };
    let cells: Vec<Value<'_>> = (0..table.columns.len()).map(value).collect();
    RowBuilder::build(cells.into_iter())
        .map_err(|e| Failure::new(codes::src::CORRUPT_EVENT, "a key of the journal").with_source(e))
}

/// Encodes a key so that the bytes do not depend on its integer type.
pub(super) fn canonical<'v>(values: impl Iterator<Item = Value<'v>>) -> Vec<u8> {
    let mut key = Vec::new();
    for value in values {
        let text = match value {
            Value::Int(n) => n.to_string().into_bytes(),
            Value::UInt(n) => n.to_string().into_bytes(),
            Value::Text(bytes) | Value::Bytes(bytes) => bytes.to_vec(),
            other => format!("{other:?}").into_bytes(),
        };
        key.extend_from_slice(&(text.len() as u64).to_le_bytes());
        key.extend_from_slice(&text);
    }
    key
}
