//! Checks table definitions read at a later position against the DDL logged since the schema history's position.

use std::collections::BTreeMap;

use oms_apply::EventSource;
use oms_core::{Failure, Position, TableName, TableSchema, codes};
use oms_schema::SchemaTracker;

use super::{
    baseline::for_each_ddl, history_source::DecodeRefusal, history_state::HistoryState,
    parsed_ddl::ParsedDdl, verdict::shortened,
};

/// Statements that are kept of one table. With more, its earlier definition counts as unknown.
const MAX_STATEMENTS_PER_TABLE: usize = 64;

/// The DDL between the history's position and a later read of the source's catalog, by the table that it may alter.
pub(super) struct DdlBacklog(BTreeMap<TableName, Vec<ParsedDdl>>);

impl DdlBacklog {
    /// Reads the log between `from` and `to` for statements about `tables` that the history does not hold yet.
    pub(super) async fn read(
        history: &HistoryState,
        log: &dyn EventSource,
        from: &Position,
        to: &Position,
        tables: &[TableName],
    ) -> Result<Self, Failure> {
        let mut found: BTreeMap<TableName, Vec<ParsedDdl>> = BTreeMap::new();
        for_each_ddl(log, from, to, |ddl| {
            if history.has_closed(&ddl.position, ddl.context.in_transaction) {
                return Ok(());
            }

            let ddl = ParsedDdl::new(ddl, history.snapshot.facts.as_ref());
            for table in tables.iter().filter(|table| ddl.may_redefine(table)) {
                let statements = found.entry(table.clone()).or_default();
                if statements.len() <= MAX_STATEMENTS_PER_TABLE {
                    statements.push(ddl.clone());
                }
            }
            Ok(())
        })
        .await?;
        Ok(Self(found))
    }

    fn first(&self, table: &TableName) -> Option<&ParsedDdl> {
        self.0.get(table)?.first()
    }

    /// Whether the table does not exist yet.
    pub(super) fn creates(&self, table: &TableName) -> bool {
        self.first(table).is_some_and(|ddl| ddl.created().is_some())
    }

    /// Why the definition that was read is not that of the history's position; `None`: it is.
    pub(super) fn refusal(&self, table: &TableName) -> Option<DecodeRefusal> {
        let ddl = &self.first(table)?.logged;
        Some(DecodeRefusal {
            code: codes::schema::DEFINITION_UNKNOWN,
            detail: format!(
                "{table}, before the statement ending at {}: {}",
                ddl.position,
                shortened(&ddl.statement)
            ),
        })
    }

    /// The table at the history's position, if all statements about it can be undone.
    pub(super) fn undo(&self, table: &TableName, read: &TableSchema) -> Option<TableSchema> {
        let statements = self.0.get(table)?;
        if statements.len() > MAX_STATEMENTS_PER_TABLE {
            return None;
        }

        statements
            .iter()
            .try_rfold(read.clone(), |schema, ddl| ddl.undo(schema))
    }

    /// Copies the tables that have not changed since the history's position from `read` to its tracker.
    pub(super) fn adopt(&self, tracker: &mut SchemaTracker, read: &SchemaTracker, tables: &[TableName]) {
        tracker.load_databases_of(read);
        for table in tables.iter().filter(|table| !self.0.contains_key(table)) {
            tracker.load_table_of(read, table);
        }
    }
}
