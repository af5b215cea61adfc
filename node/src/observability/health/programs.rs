//! Derives health findings about the triggers and routines at a link's destination.

use oms_core::listed;
use oms_proto::meta::ProjectRecord;

use super::finding::{Finding, FindingCause};

/// For how long a trigger that was found without its guard is a finding.
const UNGUARDED_MS: i64 = 3_600_000;

pub(super) fn findings(record: &ProjectRecord, now_ms: i64) -> Vec<Finding> {
    let mut found = Vec::new();
    let Some(programs) = &record.programs else {
        return found;
    };
    if !programs.unguarded.is_empty() && now_ms.saturating_sub(programs.unguarded_at_ms) < UNGUARDED_MS {
        let names = listed(&programs.unguarded);
        found.push(Finding::new(
            FindingCause::TriggersUnguarded,
            programs.unguarded_at_ms,
            format!(
                "Triggers at the destination had no guard, and may have fired for replicated rows: {names}."
            ),
            format!("目标端的以下触发器曾缺少防护条件，可能已被同步的行触发：{names}。"),
        ));
    }
    if !programs.differing.is_empty() {
        let names = listed(&programs.differing);
        found.push(Finding::new(
            FindingCause::ProgramsDiffer,
            0,
            format!("Programs at the destination are missing or differ from the source's: {names}."),
            format!("目标端的以下程序缺失或与源端不同：{names}。"),
        ));
    }
    found
}
