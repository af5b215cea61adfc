//! Loop prevention: recognizes the transactions that the opposite direction of a replication link wrote.

use oms_core::{Column, ColumnType, LoopFilter, ProjectId, RowChange, TableName, TableSchema, Value, codes};

use super::{error::EventError, table_map::TableMapEvent, table_plan::TablePlan};
use crate::sink::{FENCE_TABLE, META_DATABASE};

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
    pub(super) fn count(&self, left_out: bool) {
        self.0.count(left_out);
    }

    /// Whether changes of tables without transactions, which are logged apart from the marker, are taken for a sink's. The COMMIT
    /// after them has their session's `sql_mode`.
    pub(super) fn seems_own(&self, sql_mode: u64) -> bool {
        self.0.guesses() && (sql_mode & !STRICT_ALL_TABLES) == SINK_MODE
    }

    /// How rows of the fence table are read, if it is that.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0005` when it is a table of that name with other columns.
    pub(super) fn plan(&self, map: &TableMapEvent<'_>) -> Result<Option<TablePlan>, EventError> {
        let is = |bytes: &[u8], name: &str| bytes.eq_ignore_ascii_case(name.as_bytes());
        if is(map.database, META_DATABASE) && is(map.table, FENCE_TABLE) {
            TablePlan::new(u32::MAX, &fence_table(), map).map(Some)
        } else {
            Ok(None)
        }
    }

    /// Whether a change of the fence table's row was made by the family. The component is part of the row's key, which every
    /// image has.
    ///
    /// # Errors
    /// `OMS-SRC-0015` when the log leaves it out all the same.
    pub(super) fn is_own_change(&self, change: &RowChange) -> Result<bool, EventError> {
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
        // What is no id of ours was not written by us.
        let project = project.and_then(|p| p.parse::<ProjectId>().ok());
        Ok(project.is_some_and(|p| p.family() == self.0.project().family()))
    }
}

/// The fence table as sinks create it; the layout's version is part of its name.
fn fence_table() -> TableSchema {
    let column = |name: &str, ty: ColumnType, nullable: bool| Column {
        name: name.to_owned(),
        ty,
        nullable,
        generated: None,
        invisible: false,
        declared: Default::default(),
    };
    let number = || ColumnType::Integer {
        bytes: 8,
        unsigned: true,
    };
    let lane = ColumnType::Integer {
        bytes: 4,
        unsigned: false,
    };
    TableSchema {
        name: TableName::new(META_DATABASE, FENCE_TABLE),
        engine: "InnoDB".to_owned(),
        columns: vec![
            column("component", ColumnType::VarBinary { length: 96 }, false),
            column("lane", lane, false),
            column("epoch", number(), false),
            column("claim", number(), false),
            column("turn", number(), false),
            column("connection", number(), false),
            column("state", ColumnType::Blob { tier: 4 }, true),
        ],
        keys: Vec::new(),
        estimated_rows: 0,
        estimated_bytes: 0,
        cascades: Vec::new(),
    }
}
