//! DDL that is not replicated: it stops incremental synchronization until the user has applied it by hand.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_apply::{AfterDdl, ApplyError, DdlHandler, EventSource};
use oms_core::{Failure, LogEvent, LoggedDdl, Position, TablePair, Watermark, codes};

use super::definitions::is_before;
use crate::{Blocker, Context, Facts, Reporter};

/// Bytes of events that are read at once.
const READ_BYTES: usize = 1 << 20;

/// Where a statement lies in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DdlPosition {
    /// As [`LoggedDdl::position`].
    pub position: Position,
    /// It begins a transaction, so it lies after the position.
    pub in_transaction: bool,
}

impl DdlPosition {
    fn of(ddl: &LoggedDdl) -> Self {
        Self {
            position: ddl.position.clone(),
            in_transaction: ddl.context.in_transaction,
        }
    }

    fn is_after(&self, at: &Position) -> bool {
        self.position > *at || self.in_transaction && self.position == *at
    }
}

/// Passes the statements that were applied by hand, and stops at all others.
pub(super) struct ManualDdl {
    pub(super) applied: Vec<DdlPosition>,
    pub(super) reporter: Arc<dyn Reporter>,
}

impl ManualDdl {
    /// Whether a run from this position passes a statement.
    pub(super) fn passes_any(&self, from: &Position) -> bool {
        self.applied.iter().any(|ddl| ddl.is_after(from))
    }
}

#[async_trait]
impl DdlHandler for ManualDdl {
    fn concerns(&self, ddl: &LoggedDdl) -> bool {
        !self.applied.contains(&DdlPosition::of(ddl))
    }

    async fn on_ddl(&self, ddl: &LoggedDdl, _: &Watermark) -> Result<AfterDdl, Failure> {
        let error = ApplyError::not_followed(ddl);
        let blocker = Blocker::Ddl {
            at: DdlPosition::of(ddl),
            description: error.to_string(),
        };
        self.reporter.facts(Facts::Blocked(blocker)).await?;
        Err(error.into())
    }
}

/// Makes sure that the definitions of `pairs`, read before `read_at`, are those under which all rows after `from` were logged.
///
/// # Errors
/// `OMS-SCHEMA-0005` names a table that has rows before a statement that may redefine it.
pub(super) async fn check_definitions(
    context: &Context,
    log: &dyn EventSource,
    pairs: &[TablePair],
    (from, read_at): (&Position, &Position),
) -> Result<(), Failure> {
    let mut changed = BTreeSet::new();
    let mut feed = log.open(from).await?;
    while let Some(events) = feed.next(READ_BYTES).await? {
        context.progress.advance();
        for event in events {
            let reached = match event {
                LogEvent::Row(change) => {
                    changed.insert(change.table as usize);
                    continue;
                }
                LogEvent::Ddl(ddl) if !is_before(&ddl.position, ddl.context.in_transaction, read_at)? => {
                    return Ok(());
                }
                LogEvent::Ddl(ddl) => {
                    let mut tables = changed
                        .iter()
                        .filter_map(|at| pairs.get(*at))
                        .map(|pair| &pair.source.name);
                    if let Some(table) = tables.find(|table| mentions(&ddl.statement, &table.table)) {
                        let words = format!(
                            "{table} has changes before a later statement, so their definition is not known: {}",
                            ApplyError::not_followed(&ddl)
                        );
                        return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, words));
                    }
                    ddl.position
                }
                LogEvent::Commit { position, .. } | LogEvent::Heartbeat { position, .. } => position,
                LogEvent::Begin { .. } | LogEvent::Abort => continue,
            };
            if !is_before(&reached, true, read_at)? {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Whether a statement may name the table. It errs towards yes: a column of that name counts, too.
fn mentions(statement: &str, table: &str) -> bool {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    // Quoting may change how any other name is written.
    if !table.chars().all(is_word) {
        return true;
    }
    let table = table.to_lowercase();
    statement
        .to_lowercase()
        .split(|c| !is_word(c))
        .any(|word| word == table)
}

#[cfg(test)]
mod tests {
    use super::mentions;

    #[test]
    fn a_name_is_found_however_it_is_written() {
        assert!(mentions("alter table `d`.`Orders` add x int", "orders"));
        assert!(mentions("RENAME TABLE a TO b,orders TO c", "ORDERS"));
        assert!(mentions("ALTER TABLE `a``b` FORCE", "a`b"));
        assert!(!mentions("ALTER TABLE orders_2024 ADD x INT", "orders"));
    }
}
