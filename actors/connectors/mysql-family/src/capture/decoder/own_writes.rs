//! Loop prevention: recognizes the transactions that the opposite direction of a replication link wrote.

use bytes::Bytes;
use oms_core::{
    Column, ColumnType, LoopFilter, ProjectId, RowChange, TableName, TableSchema, Value, codes,
    site_component,
};

use super::table_plan::TablePlan;
use crate::{
    capture::event::{error::EventError, table_map::TableMapEvent},
    sink::{FENCE_TABLE, META_DATABASE, RECORD_TABLE},
};

/// The bits of a sink's `sql_mode`: NO_AUTO_VALUE_ON_ZERO and ALLOW_INVALID_DATES, and mostly STRICT_ALL_TABLES.
const SINK_MODE: u64 = (1 << 19) | (1 << 25);
const STRICT_ALL_TABLES: u64 = 1 << 22;

/// Recognizes the transactions that projects of one replication topology wrote, by the fence table row that each of
/// them changes first. Cheap to clone; clones share their counters.
///
/// A project reads one of two databases, and its topology writes to that one only in the opposite direction, so
/// replicating those writes would form a loop.
#[derive(Clone, Debug)]
pub struct OwnWrites(pub LoopFilter);

impl OwnWrites {
    pub(crate) fn count(&self, left_out: bool) {
        self.0.count(left_out);
    }

    /// Guesses from a session's `sql_mode` whether it is a sink's. Changes of non-transactional tables are logged apart from
    /// the marker, so the mode of the COMMIT after them is the only sign.
    pub(crate) fn seems_own(&self, sql_mode: u64) -> bool {
        self.0.guesses() && (sql_mode & !STRICT_ALL_TABLES) == SINK_MODE
    }

    /// The decoding plan of the fence table; `None` if the map is of another table.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0005` when it is a table of that name with other columns.
    pub(crate) fn markers_plan(&self, map: &TableMapEvent<'_>) -> Result<Option<TablePlan>, EventError> {
        let is = |bytes: &[u8], name: &str| bytes.eq_ignore_ascii_case(name.as_bytes());
        if is(map.database, META_DATABASE) && is(map.table, FENCE_TABLE) {
            TablePlan::new(u32::MAX, &fence_table(), map).map(Some)
        } else {
            Ok(None)
        }
    }

    /// The decoding plan of the record table; `None` if the map is of another table, or notes are not wanted.
    pub(crate) fn notes_plan(&self, map: &TableMapEvent<'_>) -> Result<Option<TablePlan>, EventError> {
        let is_wanted = self.0.reads_notes()
            && map.database == META_DATABASE.as_bytes()
            && map.table == RECORD_TABLE.as_bytes();
        is_wanted
            .then(|| TablePlan::new(u32::MAX, &record_table(), map))
            .transpose()
    }

    /// The note that a change of the record table publishes, if any.
    pub(crate) fn note(&self, change: &RowChange) -> Option<Bytes> {
        let after = change.after.as_ref()?;
        let site = site_component(self.0.project()).to_string();
        let is_of_site = change.before.as_ref().unwrap_or(after).get(0) == Value::Bytes(site.as_bytes());
        match after.get(4) {
            Value::Bytes(content) if is_of_site && !content.is_empty() => {
                Some(after.as_bytes().slice_ref(content))
            }
            _ => None,
        }
    }

    /// Whether a change of the fence table's row was made by this topology. The component is part of the row's key, which every
    /// image has.
    ///
    /// # Errors
    /// `OMS-SRC-0015` when the log leaves it out all the same.
    pub(crate) fn is_own_change(&self, change: &RowChange) -> Result<bool, EventError> {
        let component = [&change.before, &change.after]
            .into_iter()
            .flatten()
            .find_map(|row| match row.get(0) {
                Value::Bytes(component) => Some(component),
                _ => None,
            });
        let Some(component) = component else {
            return Err(EventError::with_code(
                codes::src::ROW_IMAGE,
                format!("`{META_DATABASE}`.`{FENCE_TABLE}`: the log holds a row without its key"),
            ));
        };

        let project = component.split(|b| *b == b'.').next().unwrap_or_default();
        let project = std::str::from_utf8(project).ok();
        // A mark without a valid project id is not ours.
        let project = project.and_then(|project| project.parse::<ProjectId>().ok());
        Ok(project.is_some_and(|project| project.family() == self.0.project().family()))
    }
}

const NUMBER: ColumnType = ColumnType::Integer {
    bytes: 8,
    unsigned: true,
};
const COMPONENT: ColumnType = ColumnType::VarBinary { length: 96 };
const CONTENT: ColumnType = ColumnType::Blob { tier: 4 };

fn fence_table() -> TableSchema {
    let lane = ColumnType::Integer {
        bytes: 4,
        unsigned: false,
    };
    hidden_table(
        FENCE_TABLE,
        &[
            ("component", COMPONENT),
            ("lane", lane),
            ("epoch", NUMBER),
            ("claim", NUMBER),
            ("turn", NUMBER),
            ("connection", NUMBER),
            ("state", CONTENT),
        ],
    )
}

fn record_table() -> TableSchema {
    let list = ColumnType::VarBinary { length: 64 };
    hidden_table(
        RECORD_TABLE,
        &[
            ("component", COMPONENT),
            ("list_name", list),
            ("item", NUMBER),
            ("epoch", NUMBER),
            ("content", CONTENT),
        ],
    )
}

/// A table as sinks create it; the layout's version is part of its name.
fn hidden_table(name: &str, columns: &[(&str, ColumnType)]) -> TableSchema {
    let column = |(name, ty): &(&str, ColumnType)| Column {
        name: (*name).to_owned(),
        ty: ty.clone(),
        nullable: true,
        generated: None,
        invisible: false,
        declared: Default::default(),
    };
    TableSchema {
        name: TableName::new(META_DATABASE, name),
        engine: "InnoDB".to_owned(),
        columns: columns.iter().map(column).collect(),
        keys: Vec::new(),
        estimated_rows: 0,
        estimated_bytes: 0,
        cascades: Vec::new(),
    }
}
