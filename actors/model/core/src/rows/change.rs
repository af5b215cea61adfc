//! Decoded log events: transaction boundaries, row changes and DDL.

use std::sync::Arc;

use crate::{EventCoordinates, Gtid, Position, Row, TableName, TableSchema};

/// An event of a source's log, decoded.
///
/// A transaction is `Begin`, any number of `Row`, then `Commit` or `Abort`. Only `Coordinates` and `Note`
/// may lie between them. Tables outside the project give no `Row`, but their transactions still give
/// `Begin` and `Commit`, so that counting commits gives every reader of a log the same numbers.
#[derive(Clone, Debug)]
pub enum LogEvent {
    /// A transaction begins.
    Begin {
        /// The source's name of it, if it has one.
        id: Option<Gtid>,
    },
    /// The log event that the following rows of this transaction are from. Only from a source that was asked for it.
    Coordinates(Box<EventCoordinates>),
    /// The note that a link has published with this transaction ([`crate::SiteWriter::publish`]). Readers that have no
    /// use for it ignore it.
    Note(bytes::Bytes),
    /// One row changed.
    Row(RowChange),
    /// The transaction is complete.
    Commit {
        /// The position after it.
        position: Position,
        /// When the source committed it, in microseconds since the epoch; whole seconds where the
        /// log is no finer.
        source_time_us: i64,
    },
    /// The transaction did not happen: forget its rows.
    Abort,
    /// A statement that changed a table of the project, or a database that holds one; where definitions
    /// are followed ([`TableMap::following_definitions`]) any that may define a table. It stands alone,
    /// between transactions.
    Ddl(Box<LoggedDdl>),
    /// Nothing happened up to this position.
    Heartbeat {
        /// The position reached.
        position: Position,
        /// The source's time.
        source_time_us: i64,
    },
}

/// A DDL statement that may create, alter or drop tables, as it was logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedDdl {
    /// The statement's default database.
    pub database: String,
    /// The statement's text.
    pub statement: String,
    /// The position after it; of a statement that is the first of a transaction ([`DdlContext::in_transaction`]) the one
    /// before it.
    pub position: Position,
    /// When the source executed it, in microseconds since the epoch.
    pub source_time_us: i64,
    /// The settings of the session that ran it.
    pub context: DdlContext,
}

/// The logged settings of the session that ran a DDL statement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DdlContext {
    /// The bits of the session's `sql_mode`.
    pub sql_mode: u64,
    /// The number of `collation_server` in the session; `None` if the log does not record it.
    pub server_collation: Option<u16>,
    /// `explicit_defaults_for_timestamp` of the session; `None` if the log does not record it.
    pub explicit_timestamps: Option<bool>,
    /// `auto_increment_increment` and `auto_increment_offset` of the session, unless both are 1.
    pub auto_increment: Option<(u16, u16)>,
    /// The session's time zone, in the source's words, if the statement depended on it.
    pub time_zone: Option<String>,
    /// When the statement began by the source's clock, in microseconds since the epoch; 0 if the log does not record it.
    pub now_us: i64,
    /// Whether the text is exactly what was logged. False where bytes had no meaning as UTF-8.
    pub exact: bool,
    /// The statement begins a transaction whose rows follow (CREATE TABLE … SELECT).
    pub in_transaction: bool,
    /// The tables that it empties, from a source with [`crate::Capabilities::logs_truncate`].
    pub truncated: Vec<TableName>,
    /// The statement changes none of the decoder's tables, and is given only because of
    /// [`TableMap::following_definitions`].
    pub unrelated: bool,
    /// The statement's log event. Only from a source that was asked for it.
    pub coordinates: Option<Box<EventCoordinates>>,
}

impl DdlContext {
    /// The time zone of a session whose settings are not logged. Values that depend on it cannot be converted.
    pub const UNKNOWN_ZONE: &str = "unknown";

    /// For a log without session settings: they are taken for the usual ones, except for the time zone.
    pub fn of_unknown_session() -> Self {
        Self {
            time_zone: Some(Self::UNKNOWN_ZONE.to_owned()),
            exact: true,
            ..Self::default()
        }
    }
}

/// A change of one row. Rows hold all columns of the source table in its order; columns that a
/// partial image does not carry are [`crate::Value::Absent`].
#[derive(Clone, Debug)]
pub struct RowChange {
    /// Index of the table in the decoder's [`TableMap`].
    pub table: u32,
    /// The row before the change: of updates and deletes.
    pub before: Option<Row>,
    /// The row after the change: of inserts and updates.
    pub after: Option<Row>,
    /// The source ran the actions of foreign keys for this change and did not log what they did. From a source with
    /// [`crate::Capabilities::cells`]: it is a range delete, as [`crate::RowOp::cascades`] says.
    pub cascades: bool,
}

impl RowChange {
    /// A change of a row of the first table, before its rows are read.
    pub const EMPTY: Self = Self {
        table: 0,
        before: None,
        after: None,
        cascades: false,
    };
}

/// The tables of a project, numbered.
#[derive(Clone, Debug, Default)]
pub struct TableMap {
    tables: Vec<Arc<TableSchema>>,
    /// The numbers, in the order of the names.
    by_name: Vec<u32>,
    follows: bool,
}

impl TableMap {
    /// Numbers the tables in the given order.
    pub fn new(tables: Vec<Arc<TableSchema>>) -> Self {
        let mut by_name: Vec<u32> = (0..).take(tables.len()).collect();
        by_name.sort_by_key(|number| tables.get(*number as usize).map(|table| &table.name));
        Self {
            tables,
            by_name,
            follows: false,
        }
    }

    /// Requests every statement that may define a table in any database, so that the schemas of tables that are not
    /// (yet) numbered here can be tracked.
    #[must_use]
    pub fn following_definitions(mut self) -> Self {
        self.follows = true;
        self
    }

    /// Whether definitions are followed.
    pub fn follows_definitions(&self) -> bool {
        self.follows
    }

    /// The table with this number.
    pub fn get(&self, index: u32) -> Option<&Arc<TableSchema>> {
        self.tables.get(index as usize)
    }

    /// The number of the table with this name.
    pub fn find(&self, name: &TableName) -> Option<u32> {
        let first = self
            .by_name
            .partition_point(|number| self.get(*number).is_some_and(|table| table.name < *name));
        let number = *self.by_name.get(first)?;
        (self.get(number)?.name == *name).then_some(number)
    }

    /// All tables in the order of their numbers.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TableSchema>> {
        self.tables.iter()
    }

    /// Number of tables.
    pub fn len(&self) -> usize {
        self.tables.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }
}
