//! Tracks the orphans that a link's conflicts have left, for as long as they are at its destination.

use std::collections::{BTreeMap, HashSet, VecDeque};

use oms_core::{CONFLICTS, Failure, MissingParent, RecordReader, RowConflict, Sink, TableName};
use oms_proto::meta::RecentTables;

use super::conflict_alerts::{CONFLICT_ALERT_MS, LISTED_TABLES};

const CHECK_INTERVAL_MS: i64 = 10_000;
const PAGE_RECORDS: u32 = 64;
/// The pages that one check reads, and the parents that it looks up. The link's other duties wait meanwhile.
const MAX_QUERIES: usize = 100;

/// The missing parents of a link's conflict records that may still have children.
pub(super) struct KeptOrphans {
    /// By the children's table, with the numbers of their records, oldest first.
    parents: BTreeMap<TableName, VecDeque<(u64, MissingParent)>>,
    known: HashSet<MissingParent>,
    /// The number of the first record that was not read.
    next: u64,
    /// Records are read up to this time, because a conflict is noted before its transaction commits.
    read_until_ms: i64,
    has_unread: bool,
    checked_at_ms: i64,
    reported: RecentTables,
}

impl KeptOrphans {
    /// Continues after the last report.
    pub(super) fn new(reported: RecentTables) -> Self {
        let since_us = reported
            .at_ms
            .saturating_sub(CONFLICT_ALERT_MS)
            .max(0)
            .unsigned_abs()
            * 1_000;
        Self {
            parents: BTreeMap::new(),
            known: HashSet::new(),
            next: match reported.first_conflict {
                0 => RowConflict::first_number(since_us),
                first => first,
            },
            read_until_ms: 0,
            has_unread: true,
            checked_at_ms: 0,
            reported,
        }
    }

    /// Notes that the link is recording orphans.
    pub(super) fn expect_records(&mut self, now_ms: i64) {
        self.read_until_ms = now_ms + CONFLICT_ALERT_MS;
    }

    /// Looks at the destination if that is due. Returns the report to make, if the tables with orphans have changed.
    pub(super) async fn check(
        &mut self,
        sink: &dyn Sink,
        records: &dyn RecordReader,
        now_ms: i64,
    ) -> Result<Option<RecentTables>, Failure> {
        if now_ms - self.checked_at_ms < CHECK_INTERVAL_MS {
            return Ok(None);
        }
        self.checked_at_ms = now_ms;

        if self.has_unread || now_ms < self.read_until_ms {
            self.read(records).await?;
        }
        self.forget_settled(sink).await?;
        Ok(self.due_report(now_ms))
    }

    pub(super) fn note_reported(&mut self, report: RecentTables) {
        self.reported = report;
    }

    async fn read(&mut self, records: &dyn RecordReader) -> Result<(), Failure> {
        for _ in 0..MAX_QUERIES {
            let page = records.read(CONFLICTS, self.next, PAGE_RECORDS).await?;
            self.has_unread = page.len() == PAGE_RECORDS as usize;

            for record in page {
                self.next = record.number + 1;
                let conflict: Option<RowConflict> = serde_json::from_slice(&record.content).ok();
                if let Some(parent) = conflict.and_then(|conflict| conflict.missing_parent)
                    && self.known.insert(parent.clone())
                {
                    let of_table = self.parents.entry(parent.child.clone()).or_default();
                    of_table.push_back((record.number, parent));
                }
            }

            if !self.has_unread {
                break;
            }
        }
        Ok(())
    }

    /// One parent with children keeps its table in the alert, so the later ones are not looked up.
    async fn forget_settled(&mut self, sink: &dyn Sink) -> Result<(), Failure> {
        let mut settled = 0;
        for parents in self.parents.values_mut().take(LISTED_TABLES) {
            while let Some((_, parent)) = parents.front().filter(|_| settled < MAX_QUERIES)
                && !sink.has_orphans(parent).await?
            {
                self.known.remove(parent);
                parents.pop_front();
                settled += 1;
            }
        }
        self.parents.retain(|_, parents| !parents.is_empty());
        Ok(())
    }

    fn due_report(&self, now_ms: i64) -> Option<RecentTables> {
        let oldest = self
            .parents
            .values()
            .filter_map(|parents| Some(parents.front()?.0))
            .min();
        let names = self.parents.keys().take(LISTED_TABLES);
        let report = RecentTables {
            tables: names
                .map(|name| format!("{}.{}", name.database, name.table))
                .collect(),
            at_ms: now_ms,
            first_conflict: oldest.unwrap_or_default(),
        };

        let is_due = match oldest {
            Some(_) => report.tables != self.reported.tables || self.reported.first_conflict == 0,
            // A report without `first_conflict` ends by itself.
            None => !self.has_unread && self.reported.first_conflict != 0,
        };
        is_due.then_some(report)
    }
}
