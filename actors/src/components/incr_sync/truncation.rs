//! Applies TRUNCATE for a source that logs it as a row change.

use std::sync::Arc;

use async_trait::async_trait;
use oms_apply::{AfterDdl, DdlHandler};
use oms_core::{Claim, Failure, LoggedDdl, Position, TableName, TablePair, Watermark, codes};
use oms_transform::MergedTables;

use super::IncrSyncSettings;
use crate::{
    definitions::manual_ddl::ManualDdl,
    table_sync::{ddl::announce_truncation, settings::SafeModeTables},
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

/// A [`Truncation`] bound to the claim of one run.
pub(crate) struct ClaimedTruncation {
    rules: Arc<Truncation>,
    claim: Arc<dyn Claim>,
    pairs: Arc<Vec<TablePair>>,
    /// Under `incremental.ddl: follow`: the run's merged tables, which are rebuilt after a TRUNCATE.
    merged: Arc<MergedTables>,
    /// Stops where the destination may hold other rows.
    manual: Arc<ManualDdl>,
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

    /// Under the claim of a run.
    pub(crate) fn under(
        self: &Arc<Self>,
        claim: Arc<dyn Claim>,
        (pairs, merged): (Arc<Vec<TablePair>>, Arc<MergedTables>),
        manual: Arc<ManualDdl>,
    ) -> ClaimedTruncation {
        ClaimedTruncation {
            rules: self.clone(),
            claim,
            pairs,
            merged,
            manual,
        }
    }

    fn is_in_snapshot(&self, table: &TableName, at: &Position) -> bool {
        self.snapshots
            .iter()
            .any(|(name, snapshot)| name == table && at <= snapshot)
    }
}

#[async_trait]
impl DdlHandler for ClaimedTruncation {
    fn concerns(&self, _: &LoggedDdl) -> bool {
        true
    }

    async fn on_ddl(&self, ddl: &LoggedDdl, watermark: &Watermark) -> Result<AfterDdl, Failure> {
        let Self {
            rules,
            claim,
            pairs,
            merged,
            manual,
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
        if let Some(table) = shared.first().filter(|_| manual.concerns(ddl)) {
            let why = format!(
                "the destination of {table} may hold other rows, as it is merged or has a `dml` filter or a conflict rule"
            );
            return manual
                .on_ddl(ddl, watermark)
                .await
                .map_err(|failure| failure.context(why));
        }
        let emptied = (0u32..)
            .zip(pairs.iter())
            .filter(|(_, pair)| truncated.contains(&&pair.source.name));
        for (number, pair) in emptied {
            match rules.publishes {
                true => announce_truncation(&**claim, ddl, (number, pair)).await?,
                false => claim.clear_table(number).await?,
            }
        }
        Ok(AfterDdl::Continue)
    }
}
