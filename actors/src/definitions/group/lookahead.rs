//! Reads the DDL that a link's source has executed and the link has not reached.

use oms_apply::EventSource;
use oms_connector::SourceFacts;
use oms_core::{Failure, LoggedDdl, Position};
use oms_schema::DdlStatement;

use crate::definitions::{
    baseline::for_each_ddl,
    history_state::{HistoryState, is_before},
    parsed_ddl::ParsedDdl,
};

/// Statements that are kept. With more, the log is read again after the link has passed some.
const MAX_STATEMENTS: usize = 10_000;

/// The statements in a range of the log that can redefine a table. A waiting link reads each part of the log once.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lookahead {
    range: Option<(Position, Position)>,
    statements: Vec<ParsedDdl>,
}

impl Lookahead {
    /// Makes it cover the log from `from` to the source's present position.
    pub(crate) async fn extend(
        &mut self,
        log: &dyn EventSource,
        from: &Position,
        facts: &SourceFacts,
        concerns: impl Fn(&LoggedDdl) -> bool,
    ) -> Result<(), Failure> {
        let Some(source) = log.database() else {
            return Ok(());
        };
        let end = source.current_position().await?;
        self.read(log, from, &end, facts, concerns).await
    }

    /// Makes it cover the log from `from` to `to`, and reads only the part that it lacks.
    pub(crate) async fn read(
        &mut self,
        log: &dyn EventSource,
        from: &Position,
        to: &Position,
        facts: &SourceFacts,
        concerns: impl Fn(&LoggedDdl) -> bool,
    ) -> Result<(), Failure> {
        let start = match self.range.take() {
            Some((first, last)) if self.can_continue(&first, &last, from, to) => last,
            _ => {
                self.statements.clear();
                from.clone()
            }
        };

        // The link has passed the statements before `from`.
        self.statements.retain(|ddl| {
            let logged = &ddl.logged;
            !is_before(&logged.position, logged.context.in_transaction, from).unwrap_or(false)
        });

        for_each_ddl(log, &start, to, |ddl| {
            if self.statements.len() < MAX_STATEMENTS && concerns(&ddl) {
                let ddl = ParsedDdl::new(ddl, Some(facts));
                if !matches!(ddl.statement, None | Some(DdlStatement::TruncateTable { .. })) {
                    self.statements.push(ddl);
                }
            }
            Ok(())
        })
        .await?;

        self.range = Some((from.clone(), to.clone()));
        Ok(())
    }

    /// Whether `from..to` can be covered by reading on from the end of `first..last`, which was read before.
    fn can_continue(&self, first: &Position, last: &Position, from: &Position, to: &Position) -> bool {
        // A polled site's log can be opened only where a cycle ended, and `last` is any SCN.
        if matches!(last, Position::Scn(_)) {
            return false;
        }

        let overlaps = first <= from && from <= last && last <= to;
        // A full list lacks the statements beyond the limit. Reading again finds them only once `from` has moved.
        let needs_rereading = self.statements.len() >= MAX_STATEMENTS && first != from;
        overlaps && !needs_rereading
    }

    /// The statements that the history lacks, in order.
    pub(in crate::definitions) fn pending(&self, history: &HistoryState) -> Vec<DdlStatement> {
        self.statements
            .iter()
            .filter(|ddl| !history.has_closed(&ddl.logged.position, ddl.logged.context.in_transaction))
            .filter_map(|ddl| ddl.statement.clone())
            .collect()
    }
}
