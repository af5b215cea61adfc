//! Applies TRUNCATE for a source that logs it as a row change.

use oms_connector::{SchemaChange, SchemaEffect};
use oms_core::{Failure, LoggedDdl, Position, TableName, codes};

use super::{IncrSyncSettings, ddl::RunDdl};
use crate::{
    definitions::{Decision, Permissions, decide},
    table_sync::{schema_change::ddl::announce_truncation, settings::SafeModeTables},
};

/// Empties the destination's tables under the fence, or publishes the statement. Both are safe to repeat, because
/// nothing after the statement is applied until the checkpoint has passed it.
pub(crate) struct Truncation {
    /// Tables whose destination may hold other rows than theirs.
    shared: Vec<TableName>,
    /// The project's DML filter also holds for tables that join later, which `shared` lacks.
    are_all_shared: bool,
    snapshots: Vec<(TableName, Position)>,
    publishes: bool,
}

impl Truncation {
    pub(crate) fn new(shared: Vec<TableName>, settings: &IncrSyncSettings) -> Self {
        Self {
            shared,
            are_all_shared: matches!(settings.always_safe, SafeModeTables::All),
            snapshots: settings.snapshots.clone(),
            publishes: settings.publishes,
        }
    }

    /// Whether the table's destination may hold other rows than its own.
    fn is_shared(&self, table: &TableName) -> bool {
        self.are_all_shared || self.shared.contains(table)
    }

    /// Whether the table was copied in a snapshot that includes the statement at `at`.
    fn is_in_snapshot(&self, table: &TableName, at: &Position) -> bool {
        self.snapshots
            .iter()
            .any(|(name, snapshot)| name == table && at <= snapshot)
    }
}

impl RunDdl {
    /// Empties the tables or announces that, unless the destination may hold other rows in one.
    pub(super) async fn truncate(&self, rules: &Truncation, ddl: &LoggedDdl) -> Result<(), Failure> {
        self.refuse_merged(ddl)?;

        let (shared, exclusive): (Vec<&TableName>, Vec<&TableName>) = ddl
            .context
            .truncated
            .iter()
            .filter(|table| !rules.is_in_snapshot(table, &ddl.position))
            .partition(|table| rules.is_shared(table));

        let permissions = Permissions {
            may_empty: shared.is_empty() || !self.manual.concerns(ddl),
            publishes: rules.publishes,
            ..Permissions::default()
        };
        let decision = decide(SchemaEffect::Truncation, permissions);
        self.record_truncation(ddl, decision).await?;

        if decision == Decision::Stop
            && let Some(table) = shared.first()
        {
            let why = format!(
                "the destination of {table} may hold other rows, as it had rows before, is merged, or has a `dml` filter or a conflict rule"
            );
            return Err(self.manual.stop(ddl).await.context(why));
        }

        for (number, pair) in (0u32..).zip(self.pairs.iter()) {
            if !exclusive.contains(&&pair.source.name) {
                continue;
            }
            if decision == Decision::Announce {
                announce_truncation(&*self.claim, ddl, number, pair).await?;
            } else {
                self.claim.clear_table(number).await?;
            }
        }
        Ok(())
    }

    /// Fails if a truncated table is merged with others, so that their destination is rebuilt.
    fn refuse_merged(&self, ddl: &LoggedDdl) -> Result<(), Failure> {
        for table in &ddl.context.truncated {
            if self.merged.is_hidden(table) || self.merged.members(table).is_some() {
                let message = format!("{table} was truncated, and is merged with other tables");
                return Err(Failure::new(codes::apply::DDL_NOT_FOLLOWED, message).of_table(table));
            }
        }
        Ok(())
    }

    /// Records the statement and the decision about it, under the first table that it names.
    async fn record_truncation(&self, ddl: &LoggedDdl, decision: Decision) -> Result<(), Failure> {
        if let Some(table_sync) = &self.table_sync
            && let Some(table) = ddl.context.truncated.first()
        {
            let change = SchemaChange {
                position: Some(ddl.position.clone()),
                ..SchemaChange::of_table(table, SchemaEffect::Truncation, ddl.statement.clone())
            };
            table_sync.history.record_event(&change, decision).await?;
        }
        Ok(())
    }
}
