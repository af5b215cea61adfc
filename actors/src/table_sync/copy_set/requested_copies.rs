//! Decides what a list of requests asks of each table. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Position, TableName};
use oms_plan::table_name;
use oms_proto::meta::TableRequest;

use super::ties::TIED_TO_REPAIR;
use crate::table_sync::state::{
    record::TableStateRecord,
    transitions::{CopyMode, DetachedTable, TableOrigin},
};

/// What is asked of one table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RequestedCopy {
    mode: CopyMode,
    is_added: bool,
}

impl RequestedCopy {
    /// For a table that the project has already.
    fn again(mode: CopyMode) -> Self {
        Self {
            mode,
            is_added: false,
        }
    }

    /// Whether the table is named only because cascades tie it to a repaired one.
    fn is_only_tied(self) -> bool {
        !self.is_added && self.mode == CopyMode::Changes
    }

    fn reason(self) -> &'static str {
        if self.is_added {
            "added"
        } else if self.is_only_tied() {
            TIED_TO_REPAIR
        } else {
            "requested"
        }
    }
}

/// The sum of several requests. For each table the last one counts.
#[derive(Debug, Default)]
pub(super) struct RequestedCopies {
    copies: BTreeMap<TableName, RequestedCopy>,
    /// The tables that may stay in the main stream until their copy set begins.
    streamed: BTreeSet<TableName>,
}

impl RequestedCopies {
    pub(super) fn new(requests: &[TableRequest], mode_of_added: CopyMode, record: &TableStateRecord) -> Self {
        let mut requested = Self::default();
        for request in requests {
            requested.add(request, mode_of_added);
        }

        // A table that has a state may have missed changes already.
        requested
            .streamed
            .retain(|name| !record.tables.contains_key(name));

        for name in &requested.streamed {
            requested
                .copies
                .entry(name.clone())
                .or_insert(RequestedCopy::again(CopyMode::Changes));
        }
        requested
    }

    fn add(&mut self, request: &TableRequest, mode_of_added: CopyMode) {
        let first_copy = RequestedCopy {
            mode: mode_of_added,
            is_added: true,
        };
        let lists = [
            (&request.added, first_copy),
            (&request.repaired, RequestedCopy::again(CopyMode::Repair)),
            (&request.emptied, RequestedCopy::again(CopyMode::Recopy)),
            (&request.rebuilt, RequestedCopy::again(CopyMode::Rebuild)),
        ];
        for (names, copy) in lists {
            for name in names.iter().map(table_name) {
                self.streamed.remove(&name);
                self.copies.insert(name, copy);
            }
        }

        self.streamed.extend(request.streamed.iter().map(table_name));
    }

    /// The tables that leave the main stream at once.
    pub(super) fn leaving(&self) -> BTreeSet<TableName> {
        self.copies
            .keys()
            .filter(|name| !self.streamed.contains(*name))
            .cloned()
            .collect()
    }

    /// Makes these tables leave the main stream at once, too.
    pub(super) fn leave_stream(&mut self, tables: &BTreeSet<TableName>) {
        self.streamed.retain(|name| !tables.contains(name));
    }

    pub(super) fn rebuilds(&self, name: &TableName) -> bool {
        self.copies.get(name) == Some(&RequestedCopy::again(CopyMode::Rebuild))
    }

    /// The states in which the tables wait, for requests that are taken while the source's log ends at `log_end`. Tables without
    /// a `destination` are left out. `was_published` says whether a queue holds earlier rows of a table.
    pub(super) fn states(
        &self,
        record: &TableStateRecord,
        log_end: &Position,
        now_ms: i64,
        destination: impl Fn(&TableName) -> Option<TableName>,
        was_published: impl Fn(&TableName) -> bool,
    ) -> Vec<(TableName, DetachedTable)> {
        let mut states = Vec::new();
        for (name, copy) in &self.copies {
            let Some(to) = destination(name) else {
                continue;
            };
            let earlier = record.tables.get(name);

            let mut table = DetachedTable::waiting(to, copy.mode, copy.reason().to_owned(), now_ms);
            table.is_view = earlier.is_some_and(|earlier| earlier.is_view);
            if !copy.is_only_tied() {
                table.requested_at = Some(log_end.clone());
            }

            // The rows that a failed attempt has left are the project's own.
            let is_first_copy = copy.is_added
                && (copy.mode == CopyMode::Changes || !was_published(name))
                && earlier.is_none_or(DetachedTable::is_added);
            if is_first_copy {
                table.origin = TableOrigin::Added;
            }

            if copy.mode <= CopyMode::Repair && self.streamed.contains(name) {
                table = table.queued();
            }
            states.push((name.clone(), table));
        }
        states
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{ContinuityProof, LsnPosition};
    use oms_plan::qualified_name;

    use super::*;

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    fn states(requests: &[TableRequest], record: &TableStateRecord) -> BTreeMap<TableName, DetachedTable> {
        let log_end: Position = LsnPosition {
            system: 1,
            lsn: 1,
            part: 0,
            proof: ContinuityProof::default(),
        }
        .into();
        RequestedCopies::new(requests, CopyMode::Recopy, record)
            .states(record, &log_end, 0, |name| Some(name.clone()), |_| false)
            .into_iter()
            .collect()
    }

    fn streamed_repair() -> TableRequest {
        TableRequest {
            repaired: vec![qualified_name(&name("repaired"))],
            streamed: vec![qualified_name(&name("repaired")), qualified_name(&name("tied"))],
            ..Default::default()
        }
    }

    #[test]
    fn a_tied_table_gets_only_its_changes() {
        let states = states(&[streamed_repair()], &TableStateRecord::default());

        let repaired = &states[&name("repaired")];
        assert_eq!(repaired.mode, CopyMode::Repair);
        assert!(repaired.is_streamed() && repaired.requested_at.is_some());

        let tied = &states[&name("tied")];
        assert_eq!(tied.mode, CopyMode::Changes);
        assert!(tied.is_streamed() && tied.requested_at.is_none());
    }

    #[test]
    fn the_last_request_for_a_table_counts() {
        let rebuild = TableRequest {
            rebuilt: vec![qualified_name(&name("repaired"))],
            ..Default::default()
        };

        let states = states(&[streamed_repair(), rebuild], &TableStateRecord::default());

        assert_eq!(states[&name("repaired")].mode, CopyMode::Rebuild);
        assert!(!states[&name("repaired")].is_streamed());
    }

    #[test]
    fn a_table_that_has_a_state_does_not_return_to_the_main_stream() {
        let earlier = DetachedTable::waiting(name("repaired"), CopyMode::Repair, String::new(), 0);
        let record = TableStateRecord {
            tables: [(name("repaired"), earlier)].into(),
            ..Default::default()
        };

        let states = states(&[streamed_repair()], &record);

        assert!(!states[&name("repaired")].is_streamed());
    }

    #[test]
    fn the_rows_of_a_failed_addition_are_the_projects_own() {
        let addition = TableRequest {
            added: vec![qualified_name(&name("first")), qualified_name(&name("retried"))],
            ..Default::default()
        };
        let failed = DetachedTable::waiting(name("retried"), CopyMode::Recopy, String::new(), 0);
        let record = TableStateRecord {
            tables: [(name("retried"), failed)].into(),
            ..Default::default()
        };

        let states = states(&[addition], &record);

        assert_eq!(states[&name("first")].origin, TableOrigin::Added);
        assert_eq!(states[&name("retried")].origin, TableOrigin::Replicated);
    }
}
