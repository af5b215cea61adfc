//! Stores the bounded audit log.

use std::sync::Arc;

use oms_proto::v1::AuditEntry;

use super::{Parameter, shortened};
use crate::state::{CommandResult, MetaState};

const MAX_ENTRIES: usize = 10_000;
/// The result of a call that has begun.
pub const RESULT_UNKNOWN: &str = "unknown";

impl MetaState {
    /// The audit log, the oldest entry first.
    pub fn audit(&self) -> impl DoubleEndedIterator<Item = &AuditEntry> {
        self.operations.audit.iter().map(Arc::as_ref)
    }

    pub(super) fn put_audit_entry(&mut self, now: i64, entry: &AuditEntry) -> CommandResult {
        let from = self.kept_from(now, Parameter::AuditDays);
        let entry = Arc::new(AuditEntry {
            request: shortened(&entry.request),
            ..entry.clone()
        });
        let audit = Arc::make_mut(&mut self.operations.audit);
        match audit.iter_mut().rev().find(|known| known.id == entry.id) {
            // The note that a call has begun may arrive after its result.
            Some(_) if entry.result == RESULT_UNKNOWN => {}
            Some(known) => *known = entry,
            None => audit.push_back(entry),
        }
        while audit.len() > MAX_ENTRIES || audit.front().is_some_and(|oldest| oldest.at_ms < from) {
            audit.pop_front();
        }
        Ok(0)
    }
}
