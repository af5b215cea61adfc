//! Records the evidence used to detect a restored destination. See `node/docs/design/restored-destinations.md`.

use oms_proto::{
    meta::{DestinationState, ProjectRecord, RestoredEpochs},
    v1::{ComponentState, Project, ProjectState},
};
use oms_types::{ComponentKind, codes};

use crate::{
    cluster::recovery::RECOVERY_EPOCH_JUMP,
    state::{CommandResult, refuse},
    switchover::{forward_stopped, under_way},
};

/// Whether a switchover has ended the project's capture and apply. The switchover itself may still run.
pub fn direction_ended(record: &ProjectRecord) -> bool {
    record.public.as_ref().is_some_and(forward_stopped)
}

/// Whether the project has failed because its destination shows, or may show, that it has ended.
pub(crate) fn failed_as_ended(project: &Project) -> bool {
    let ended = [
        codes::apply::DIRECTION_ENDED,
        codes::apply::DIRECTION_MAY_HAVE_ENDED,
    ];
    project
        .error
        .as_ref()
        .is_some_and(|error| ended.iter().any(|code| code.as_str() == error.code))
}

/// Merges a component's report. Users see nothing of it, so the project keeps its version.
pub(crate) fn report(record: &mut ProjectRecord, reported: &DestinationState) {
    let known = record.destination.get_or_insert_default();
    if reported.import_marker != 0 {
        known.import_marker = reported.import_marker;
    }
    if reported.join_marker != 0 {
        known.join_marker = reported.join_marker;
    }
    if !reported.topic_ends.is_empty() {
        known.topic_ends.clone_from(&reported.topic_ends);
    }
    known.end_recorded |= reported.end_recorded;
}

/// Ends the doubts about the destination: incremental synchronization has reported a position, so it has passed its checks.
pub(crate) fn note_applied(record: &mut ProjectRecord) {
    if let Some(known) = &mut record.destination {
        known.accepted = false;
        known.restored = None;
    }
}

/// Forgets what the destination is expected to hold. A doubt whether the project has ended stays.
pub(crate) fn reset(record: &mut ProjectRecord) {
    if let Some(known) = &mut record.destination {
        *known = DestinationState {
            restored: known.restored,
            ..Default::default()
        };
    }
}

/// Records the user's decision to continue with the destination as it is. A refusal changes nothing.
pub(crate) fn accept(record: &mut ProjectRecord) -> CommandResult {
    let failed = record
        .public
        .as_ref()
        .filter(|project| project.state() == ProjectState::Failed);
    let code = failed
        .and_then(|project| project.error.as_ref())
        .map_or("", |error| error.code.as_str());
    let rewound = codes::apply::DESTINATION_REWOUND;
    let doubt = codes::apply::DIRECTION_MAY_HAVE_ENDED;

    if code == doubt.as_str() {
        record.destination.get_or_insert_default().restored = None;
        return Ok(0);
    }
    if code != rewound.as_str() {
        let message =
            format!("a destination is accepted only after {rewound} or {doubt}; resume without that");
        return refuse(codes::api::WRONG_STATE, message);
    }

    reset(record);
    record.destination.get_or_insert_default().accepted = true;
    // A new checkpoint counts transactions from 0 again.
    if let Some(stops) = &mut record.stops {
        stops.skipped.clear();
    }
    Ok(0)
}

/// Prepares [`may_have_ended`] for a restored project, before its epochs are raised. `records_ends`: a later switchover has
/// left its end record, unless the release has dropped the whole fence.
pub(crate) fn note_restore(record: &mut ProjectRecord, records_ends: bool) {
    let find = |kind: ComponentKind| {
        record
            .components
            .iter()
            .find(|component| component.kind == kind.as_str())
    };
    let epoch = |kind| find(kind).map_or(1, |component| component.epoch);
    let is_switching = record.public.as_ref().and_then(under_way).is_some();

    let verification = if records_ends {
        u64::MAX
    } else if is_switching {
        0
    } else {
        find(ComponentKind::FullVerification).map_or(1, |component| component.epoch.saturating_add(1))
    };
    let restored = RestoredEpochs {
        // Draining and verifying each take a new epoch, unless the backup has it already.
        incr_sync: epoch(ComponentKind::IncrSync).saturating_add(u64::from(!(is_switching && record.settle))),
        verification,
        claimed: find(ComponentKind::FullImport)
            .is_some_and(|component| component.state() != ComponentState::Assigned)
            || find(ComponentKind::IncrSync)
                .and_then(|component| component.facts.as_ref())
                .is_some_and(|facts| !facts.applied.is_empty()),
    };
    record.destination.get_or_insert_default().restored = Some(restored);
}

/// Whether the fence looks as it would after a release, or after a switchover that left no end record. `fence` gives the
/// epoch that has claimed for a component, or 0.
pub fn may_have_ended(record: &ProjectRecord, fence: impl Fn(ComponentKind) -> u64) -> bool {
    let Some(restored) = record
        .destination
        .as_ref()
        .and_then(|destination| destination.restored)
    else {
        return false;
    };

    let sync = fence(ComponentKind::IncrSync);
    // Far higher epochs are those of the restored cluster.
    let drained = sync
        .checked_sub(restored.incr_sync)
        .is_some_and(|later| later < RECOVERY_EPOCH_JUMP / 2);
    let switched = drained && fence(ComponentKind::FullVerification) >= restored.verification;

    let released = restored.claimed && sync == 0 && fence(ComponentKind::FullImport) == 0;
    (switched || released) && !direction_ended(record)
}

#[cfg(test)]
mod tests {
    use oms_proto::{meta::ComponentRecord, v1::ErrorInfo};

    use super::*;

    const KINDS: [ComponentKind; 3] = [
        ComponentKind::FullImport,
        ComponentKind::IncrSync,
        ComponentKind::FullVerification,
    ];

    fn restored() -> ProjectRecord {
        let component = |kind: ComponentKind| ComponentRecord {
            kind: kind.as_str().to_owned(),
            epoch: 1,
            state: ComponentState::Running as i32,
            ..Default::default()
        };
        let mut record = ProjectRecord {
            components: KINDS.map(component).into(),
            ..Default::default()
        };
        note_restore(&mut record, false);
        record
    }

    fn doubted(record: &ProjectRecord, epochs: [u64; 3]) -> bool {
        may_have_ended(record, |kind| {
            epochs[KINDS.iter().position(|k| *k == kind).unwrap()]
        })
    }

    #[test]
    fn an_old_backup_is_doubted_only_where_the_fence_fits_an_end() {
        let record = restored();
        assert!(!doubted(&record, [1, 1, 1]));
        assert!(!doubted(&record, [1, 4, 1]), "paused and resumed");
        assert!(!doubted(&record, [1, 1, 3]), "verified again");
        assert!(
            !doubted(&record, [1, RECOVERY_EPOCH_JUMP + 2, 3]),
            "claimed after the restore"
        );
        assert!(doubted(&record, [1, 2, 3]), "switched over");
        assert!(doubted(&record, [0, 0, 0]), "released");
    }

    #[test]
    fn only_the_user_ends_the_doubt() {
        let mut record = restored();
        reset(&mut record);
        assert!(accept(&mut record).is_err());
        assert!(doubted(&record, [1, 2, 3]));
        record.public = Some(Project {
            state: ProjectState::Failed as i32,
            error: Some(ErrorInfo {
                code: codes::apply::DIRECTION_MAY_HAVE_ENDED.to_string(),
                ..Default::default()
            }),
            ..Default::default()
        });
        assert!(accept(&mut record).is_ok());
        assert!(!doubted(&record, [1, 2, 3]));
    }
}
