//! Recognizes a link's statement that OceanBase has logged without its mark, by the history of the link that executed it.

use std::collections::BTreeMap;

use oms_core::{Failure, Position};
use oms_schema::{DdlStatement, DdlStep};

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
        // The dictionary that polling reads keeps the comments of all others.
        let is_reprinted = matches!(
            statement,
            DdlStatement::RenameTable { .. } | DdlStatement::DropTable { .. }
        );
        if matches!(logged.position, Position::Scn(_)) && !is_reprinted {
            return Ok(None);
        }
        let logged_ms = logged.source_time_us / 1_000;
        let is_its_step = |step: &DdlStep| {
            DdlStatement::parse(&step.sql, &logged.context).is_ok_and(|sent| is_printed_as(&sent, &statement))
        };
        let mut mark = None;
        for (site, records) in self.sites.histories_at_source()? {
            let history = SchemaHistoryReader::new(records);
            let mut next = self.cursors.lock().get(&site).copied().unwrap_or(1);
            let mut is_past = true;
            loop {
                let entries = history.entries(next, PAGE_ENTRIES).await?;
                for entry in &entries {
                    next = entry.number + 1;
                    let is_over = entry.ended_at_ms != 0 && entry.ended_at_ms + CLOCK_SKEW_MS < logged_ms;
                    is_past &= is_over;
                    if is_past {
                        self.cursors.lock().insert(site.clone(), next);
                    }
                    let has_begun = entry.started_at_ms - CLOCK_SKEW_MS <= logged_ms;
                    // The last one counts: waiting for a later statement includes the earlier ones.
                    if has_begun && !is_over && entry.steps.iter().any(is_its_step) {
                        mark = Some(GroupMark {
                            group: self.group.clone(),
                            site: site.clone(),
                            position: entry.position.clone(),
                            in_transaction: entry.in_transaction,
                        });
                    }
                }
                if entries.len() < PAGE_ENTRIES {
                    break;
                }
            }
        }
        Ok(mark)
    }
}

/// Whether a server may log `logged` for `sent`. It splits statements about several tables, and may rewrite the others.
fn is_printed_as(sent: &DdlStatement, logged: &DdlStatement) -> bool {
    use DdlStatement as S;
    let (all, named) = (sent.objects(), logged.objects());
    let is_about_same = !named.is_empty() && named.iter().all(|name| all.contains(name));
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
    use oms_schema::{Flavor, StatementContext};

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
