//! Reads the catalog: table schemas for copying and replicating rows, and the DDL that schema migration converts.

mod backfill;
mod cascades;
mod column_default;
mod column_type;
mod definitions;
mod key_layout;
mod key_prefixes;
mod members;
mod objects;
mod programs;
mod stored_members;
mod tables;

pub use definitions::ViewDefinition;
pub(crate) use key_layout::{ColumnLimits, IndexLayout};
pub use objects::{Database, ForeignKey, SYSTEM_DATABASES, Trigger};
pub use oms_core::{CatalogObject, ObjectType};
pub(crate) use oms_sql::quote_identifier as quoted;
pub use programs::{ProgramDefinition, StoredProgram, TRIGGER_GUARD};
pub use stored_members::stored_members;

use std::collections::HashMap;

use mysql_async::{Error, Row};
use oms_core::{Failure, codes};

use crate::connection::{Conn, Flavor, Side, bound, catalog_failure, failure, query_batch};

/// Asks OceanBase for database and name of the tables that its tasks are about. Needs `SELECT ON oceanbase.*`.
///
/// OceanBase builds keys, checks constraints and rewrites tables in tasks, and shows the key or constraint meanwhile. A
/// task outlives the session of its statement, and then either ends it or takes it back (seekdb 1.4.0: one that was not
/// yet scheduled only a minute later).
pub const TABLES_UNDER_TASKS: &str = "SELECT d.database_name, t.table_name FROM oceanbase.__all_ddl_task_status s \
    JOIN oceanbase.__all_table t ON t.table_id IN (s.object_id, s.target_object_id) \
    JOIN oceanbase.__all_database d ON d.database_id = t.database_id";

/// Definitions of one server, read over a borrowed connection.
///
/// Every method is a handful of statements however many objects there are, reads only, and sees
/// the definitions as they are now. Objects that the account may not see do not exist here.
#[derive(Debug)]
pub struct Catalog<'c> {
    conn: &'c mut Conn,
    flavor: Flavor,
    side: Side,
    /// The results that were read ahead, by their queries. Each is used once.
    prefetched: HashMap<String, Result<Vec<Row>, Error>>,
    /// OceanBase's ENUM columns with quotes, for each database that was asked about. `None`: they may not be read.
    stored_enums: HashMap<String, Option<Vec<stored_members::StoredEnum>>>,
}

impl<'c> Catalog<'c> {
    /// A catalog over a connection that [`crate::connection::connect`] opened.
    pub fn new(conn: &'c mut Conn, flavor: Flavor, side: Side) -> Self {
        Self {
            conn,
            flavor,
            side,
            prefetched: HashMap::new(),
            stored_enums: HashMap::new(),
        }
    }

    /// Reads the results of queries that are about to be made, in one round trip.
    async fn prefetch(&mut self, mut queries: Vec<String>) -> Result<(), Failure> {
        queries.retain(|query| !self.prefetched.contains_key(query));
        let results = query_batch(self.conn, &queries)
            .await
            .map_err(|e| failure(e, self.side))?;
        self.prefetched.extend(queries.into_iter().zip(results));
        Ok(())
    }

    async fn query(&mut self, query: &str) -> Result<Vec<Row>, Error> {
        match self.prefetched.remove(query) {
            Some(result) => result,
            None => self.conn.query(query).await,
        }
    }

    /// Visits the rows of a query. Unless they were read ahead, only one is in memory at a time.
    async fn for_each_row(&mut self, query: &str, mut visit: impl FnMut(Row) + Send) -> Result<(), Error> {
        if let Some(rows) = self.prefetched.remove(query) {
            rows?.into_iter().for_each(visit);
            return Ok(());
        }

        let mut result = self.conn.query_iter(query).await?;
        while let Some(row) = result.next().await? {
            visit(row);
        }
        result.drop_result().await
    }

    async fn rows(&mut self, query: &str, names: &[&str]) -> Result<Vec<Row>, Failure> {
        self.query(&bound(query, names))
            .await
            .map_err(|e| catalog_failure(e, self.side).context("reading definitions"))
    }

    /// As [`Self::rows`], of the table of triggers or of events. A server without the table has none: OceanBase got both late.
    async fn rows_if_any(&mut self, query: &str, database: &str) -> Result<Vec<Row>, Failure> {
        match self.rows(query, &[database]).await {
            Err(e) if [codes::src::TABLE_MISSING, codes::dst::TABLE_MISSING].contains(&e.code()) => {
                Ok(Vec::new())
            }
            rows => rows,
        }
    }
}

/// A text column of a result row; empty where NULL.
fn text(row: &Row, index: usize) -> String {
    optional_text(row, index).unwrap_or_default()
}

/// A text column of a result row. Identifiers are UTF-8; anything else would be a server's mistake
/// and is shown with replacement characters, under which no object is found.
fn optional_text(row: &Row, index: usize) -> Option<String> {
    match row.as_ref(index)? {
        mysql_async::Value::NULL => None,
        mysql_async::Value::Bytes(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        mysql_async::Value::Int(n) => Some(n.to_string()),
        mysql_async::Value::UInt(n) => Some(n.to_string()),
        mysql_async::Value::Double(n) => Some(n.to_string()),
        mysql_async::Value::Float(n) => Some(n.to_string()),
        mysql_async::Value::Date(..) | mysql_async::Value::Time(..) => None,
    }
}

/// An unsigned number of a result row.
fn number(row: &Row, index: usize) -> Option<u64> {
    optional_text(row, index)?.parse().ok()
}
