//! Recognizes a link's statement that OceanBase has logged without its mark, by the history of the link that executed it.

use std::collections::BTreeMap;

use oms_core::{Failure, Position};
use oms_schema::{DdlStatement, StatementContext};

use super::{GroupLink, GroupMark};
use crate::definitions::{DdlEntry, SchemaHistoryReader};

/// How far the clocks of a node and a site may differ.
const CLOCK_SKEW_MS: i64 = 300_000;
/// Entries that are read together.
const PAGE_ENTRIES: usize = 100;

/// By site: the first entry of its link's history that a later statement can still come from.
pub(crate) type HistoryCursors = BTreeMap<String, u64>;

impl GroupLink {
    /// The mark that a logged statement had, if a link executed it.
    pub(in crate::definitions) async fn lost_mark(
        &self,
        logged: &DdlEntry,
    ) -> Result<Option<GroupMark>, Failure> {
        let Ok(statement) = DdlStatement::parse(&logged.statement, &logged.context) else {
            return Ok(None);
        };

        // The dictionary that polling reads keeps the marks of all statements but RENAME and DROP.
        let is_reprinted = matches!(
            statement,
            DdlStatement::RenameTable { .. } | DdlStatement::DropTable { .. }
        );
        if matches!(logged.position, Position::Scn(_)) && !is_reprinted {
            return Ok(None);
        }

        // The last match counts: waiting for a later statement includes the earlier ones.
        let mut mark = None;
        for (site, records) in self.sites.histories_at_source()? {
            let history = SchemaHistoryReader::new(records);
            if let Some(found) = self.search_history(&site, &history, logged, &statement).await? {
                mark = Some(found);
            }
        }
        Ok(mark)
    }

    /// The mark of the last entry in the history of `site`'s link that may have executed the logged statement. Moves the site's
    /// cursor past the leading entries that ended before the statement.
    async fn search_history(
        &self,
        site: &str,
        history: &SchemaHistoryReader,
        logged: &DdlEntry,
        statement: &DdlStatement,
    ) -> Result<Option<GroupMark>, Failure> {
        let logged_ms = logged.source_time_us / 1_000;
        let mut next = self.cursors.lock().get(site).copied().unwrap_or(1);
        let mut have_all_ended = true;
        let mut mark = None;

        loop {
            let entries = history.entries(next, PAGE_ENTRIES).await?;
            for entry in &entries {
                next = entry.number + 1;
                let has_ended = entry.ended_at_ms != 0 && entry.ended_at_ms + CLOCK_SKEW_MS < logged_ms;
                have_all_ended &= has_ended;
                if have_all_ended {
                    self.cursors.lock().insert(site.to_owned(), next);
                }

                let has_begun = entry.started_at_ms - CLOCK_SKEW_MS <= logged_ms;
                if has_begun && !has_ended && has_step_logged_as(entry, statement, &logged.context) {
                    mark = Some(GroupMark {
                        group: self.group.clone(),
                        site: site.to_owned(),
                        position: entry.position.clone(),
                        in_transaction: entry.in_transaction,
                    });
                }
            }

            if entries.len() < PAGE_ENTRIES {
                return Ok(mark);
            }
        }
    }
}

/// Whether a server may log `logged` for one of the entry's steps.
fn has_step_logged_as(entry: &DdlEntry, logged: &DdlStatement, context: &StatementContext) -> bool {
    entry
        .steps
        .iter()
        .any(|step| DdlStatement::parse(&step.sql, context).is_ok_and(|sent| is_printed_as(&sent, logged)))
}

/// Whether a server may log `logged` for `sent`. It splits statements about several tables, and may rewrite the others.
fn is_printed_as(sent: &DdlStatement, logged: &DdlStatement) -> bool {
    use DdlStatement as S;

    let sent_objects = sent.objects();
    let logged_objects = logged.objects();
    let is_about_same =
        !logged_objects.is_empty() && logged_objects.iter().all(|name| sent_objects.contains(name));

    match (sent, logged) {
        (S::RenameTable { pairs: all, .. }, S::RenameTable { pairs, .. }) => {
            pairs.iter().all(|pair| all.contains(pair))
        }
        (S::DropDatabase { name: sent, .. }, S::DropDatabase { name, .. }) => sent == name,
        // The ALTER is the notice that precedes the DROP.
        (S::DropTable { .. }, S::DropTable { .. } | S::AlterTable(_))
        | (S::TruncateTable { .. }, S::TruncateTable { .. })
        | (S::CreateTable(_) | S::CreateTableLike(_), S::CreateTable(_) | S::CreateTableLike(_))
        | (
            S::AlterTable(_) | S::CreateIndex { .. } | S::DropIndex { .. } | S::RenameTable { .. },
            S::AlterTable(_) | S::CreateIndex { .. } | S::DropIndex { .. } | S::RenameTable { .. },
        ) => is_about_same,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use oms_schema::Flavor;

    use super::*;

    #[test]
    fn a_group_statement_is_recognized_in_the_servers_words() {
        let context = StatementContext::new(Flavor::OceanBase, 50_725).in_database("d");
        let parse = |sql: &str| DdlStatement::parse(sql, &context).unwrap();
        for (sent, logged, is_same) in [
            (
                "RENAME TABLE a TO x, b TO a",
                "RENAME TABLE `d`.`b` TO `d`.`a`",
                true,
            ),
            ("RENAME TABLE a TO b", "RENAME TABLE b TO a", false),
            ("DROP TABLE a, b", "DROP TABLE `d`.`b`", true),
            ("CREATE INDEX i ON a (v)", "ALTER TABLE a ADD KEY i (v)", true),
            ("ALTER TABLE a ADD c INT", "ALTER TABLE b ADD c INT", false),
            ("ALTER TABLE a ADD c INT", "TRUNCATE TABLE a", false),
            ("ALTER TABLE a ADD c INT", "DROP TABLE a", false),
            ("ALTER TABLE a ADD c INT", "RENAME TABLE a TO b", false),
        ] {
            assert_eq!(is_printed_as(&parse(sent), &parse(logged)), is_same, "{logged}");
        }
    }
}
