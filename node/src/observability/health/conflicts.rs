//! Derives health findings from the conflicts that a project has lately decided.

use oms_actors::CONFLICT_ALERT_MS;
use oms_core::listed;
use oms_proto::meta::{ProjectRecord, RecentTables};

use super::finding::{Finding, FindingCause, listed_zh};

pub(super) fn findings(record: &ProjectRecord, now_ms: i64) -> Vec<Finding> {
    let is_recent = |recent: &&RecentTables| now_ms.saturating_sub(recent.at_ms) <= CONFLICT_ALERT_MS;
    let remain = |orphans: &&RecentTables| {
        orphans.first_conflict != 0 || is_recent(orphans) && !orphans.tables.is_empty()
    };
    let mut found = Vec::new();

    for facts in record
        .components
        .iter()
        .filter_map(|component| component.facts.as_ref())
    {
        if let Some(RecentTables { tables, at_ms, .. }) = facts.orphans.as_ref().filter(remain) {
            found.push(Finding::new(
                FindingCause::OrphansKept,
                *at_ms,
                format!(
                    "After a conflict, rows of {} refer to rows that are gone.",
                    listed(tables)
                ),
                format!(
                    "冲突之后，以下表中有行引用了已不存在的行：{}。",
                    listed_zh(tables)
                ),
            ));
        }
        if let Some(RecentTables { tables, at_ms, .. }) = facts.discarded_writes.as_ref().filter(is_recent) {
            found.push(Finding::new(
                FindingCause::WritesDiscarded,
                *at_ms,
                format!("Conflicts have discarded writes to {}.", listed(tables)),
                format!("冲突导致以下表的写入被丢弃：{}。", listed_zh(tables)),
            ));
        }
    }
    found
}
