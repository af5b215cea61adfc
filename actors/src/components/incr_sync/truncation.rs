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

    fn is_in_snapshot(&self, table: &TableName, at: &Position) -> bool {
        self.snapshots
            .iter()
            .any(|(name, snapshot)| name == table && at <= snapshot)
    }
}

impl RunDdl {
    /// Empties the tables or announces that, unless the destination may hold other rows in one.
    pub(super) async fn truncate(&self, rules: &Truncation, ddl: &LoggedDdl) -> Result<(), Failure> {
        let Self {
            claim,
            pairs,
            merged,
            manual,
            ..
        } = self;
        let is_merged = |table: &&TableName| merged.is_hidden(table) || merged.members(table).is_some();
        if let Some(table) = ddl.context.truncated.iter().find(is_merged) {
            let message = format!("{table} was truncated, and is merged with other tables");
            return Err(Failure::new(codes::apply::DDL_NOT_FOLLOWED, message).of_table(table));
        }
        let due = ddl
            .context
            .truncated
            .iter()
            .filter(|table| !rules.is_in_snapshot(table, &ddl.position));
        let (truncated, shared): (Vec<&TableName>, Vec<&TableName>) =
            due.partition(|table| !rules.are_all_shared && !rules.shared.contains(table));
        let permissions = Permissions {
            may_empty: shared.is_empty() || !manual.concerns(ddl),
            publishes: rules.publishes,
            ..Permissions::default()
        };
        let decision = decide(SchemaEffect::Truncation, permissions);
        if let Some((states, table)) = self.states.as_ref().zip(ddl.context.truncated.first()) {
            let change = SchemaChange {
                position: Some(ddl.position.clone()),
                ..SchemaChange::of_table(table, SchemaEffect::Truncation, ddl.statement.clone())
            };
            states.record_event(&change, decision).await?;
        }
        if let Some(table) = shared.first().filter(|_| decision == Decision::Stop) {
            let why = format!(
                "the destination of {table} may hold other rows, as it is merged or has a `dml` filter or a conflict rule"
            );
            return Err(manual.stop(ddl).await.context(why));
        }
        let emptied = (0u32..)
            .zip(pairs.iter())
            .filter(|(_, pair)| truncated.contains(&&pair.source.name));
        for (number, pair) in emptied {
            match decision == Decision::Announce {
                true => announce_truncation(&**claim, ddl, number, pair).await?,
                false => claim.clear_table(number).await?,
            }
        }
        Ok(())
    }
}
