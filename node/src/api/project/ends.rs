//! What a spec may ask of the kinds of databases at its ends.

use oms_core::{Failure, codes};
use oms_proto::v1::{DataSourceKind, DdlSynchronization, LostChanges, ProjectSpec};

/// Refuses options that databases of these kinds, the source's and the destination's, cannot fulfil together.
///
/// # Errors
/// `OMS-API-0001`, naming the option and what to do.
pub(super) fn check_ends(spec: &ProjectSpec, ends: (DataSourceKind, DataSourceKind)) -> Result<(), Failure> {
    let problems = [
        lost_changes(spec, ends.0),
        both_ways(spec, ends),
        conflicts(spec, ends.0),
        replica_lag(spec, ends.1),
    ];
    match problems.into_iter().flatten().next() {
        Some(words) => Err(Failure::new(codes::api::INVALID_ARGUMENT, words)),
        None => Ok(()),
    }
}

/// To compare rows where changes are lost the source must show them as they were at one moment.
fn lost_changes(spec: &ProjectSpec, source: DataSourceKind) -> Option<&'static str> {
    let incremental = spec.incremental.unwrap_or_default();
    if incremental.lost_changes() != LostChanges::Reconcile {
        None
    } else if source != DataSourceKind::Oceanbase {
        Some(
            "incremental.lost_changes: only an OceanBase source can be compared as of one moment; import the tables again instead",
        )
    } else if incremental.ddl() == DdlSynchronization::Follow {
        Some(
            "incremental.lost_changes: `reconcile` and `incremental.ddl: follow` do not go together: statements that were lost with the \
             changes could not be followed",
        )
    } else {
        None
    }
}

/// What is written is noted for a way back: there must be one, and it must need that.
fn both_ways(spec: &ProjectSpec, ends: (DataSourceKind, DataSourceKind)) -> Option<&'static str> {
    let incremental = spec.incremental.unwrap_or_default();
    if !incremental.both_ways {
        None
    } else if ![ends.0, ends.1].contains(&DataSourceKind::Oceanbase) {
        Some(
            "incremental.both_ways: only projects with OceanBase at an end need it; leave it out, changes can come back all the same",
        )
    } else if incremental.ddl() == DdlSynchronization::Follow {
        Some(
            "incremental.both_ways: statements that define tables go in one direction only: set `incremental.ddl: stop`",
        )
    } else if incremental.lost_changes() == LostChanges::Reconcile {
        Some(
            "incremental.both_ways: with `incremental.lost_changes: reconcile` what only the other end has would be lost",
        )
    } else if spec.merge_tables || spec.publishes() {
        Some("incremental.both_ways: merged tables and messages have no way back")
    } else {
        None
    }
}

/// Where a rule decides about conflicts no row of the destination may go without a change of it.
fn conflicts(spec: &ProjectSpec, source: DataSourceKind) -> Option<&'static str> {
    let incremental = spec.incremental.unwrap_or_default();
    if spec.conflicts.is_none() || source != DataSourceKind::Oceanbase {
        None
    } else if incremental.ddl() == DdlSynchronization::Follow {
        Some(
            "conflicts: not with `incremental.ddl: follow` from OceanBase: a table that was rebuilt is emptied at the destination and given anew",
        )
    } else if incremental.lost_changes() == LostChanges::Reconcile {
        Some(
            "conflicts: not with `incremental.lost_changes: reconcile`: what only the destination has would be lost",
        )
    } else {
        None
    }
}

/// An import would wait for ever for replicas that are not listed.
fn replica_lag(spec: &ProjectSpec, destination: DataSourceKind) -> Option<&'static str> {
    let bounded = spec
        .full
        .as_ref()
        .is_some_and(|full| full.max_replica_lag_seconds != 0);
    (bounded && destination == DataSourceKind::Oceanbase).then_some(
        "full.max_replica_lag_seconds: OceanBase's commits wait for its replicas by themselves; leave it out",
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use DataSourceKind::{Mariadb, Oceanbase};
    use oms_proto::v1::{ConflictOptions, FullOptions, IncrementalOptions};

    use super::*;

    fn told(
        ends: (DataSourceKind, DataSourceKind),
        conflicts: bool,
        incremental: IncrementalOptions,
    ) -> String {
        let spec = ProjectSpec {
            conflicts: conflicts.then(ConflictOptions::default),
            incremental: Some(incremental),
            ..Default::default()
        };
        check_ends(&spec, ends).map_or_else(|failure| failure.text(), |()| String::new())
    }

    #[test]
    fn oceanbase_has_no_replicas_to_wait_for() {
        let spec = ProjectSpec {
            full: Some(FullOptions {
                max_replica_lag_seconds: 5,
                ..Default::default()
            }),
            ..Default::default()
        };
        check_ends(&spec, (Oceanbase, Mariadb)).unwrap();
        check_ends(&spec, (Mariadb, Oceanbase)).unwrap_err();
    }

    #[test]
    fn options_that_the_ends_cannot_fulfil_are_refused() {
        let plain = IncrementalOptions::default();
        let both_ways = IncrementalOptions {
            both_ways: true,
            ..plain
        };
        let follow = |options| IncrementalOptions {
            ddl: DdlSynchronization::Follow as i32,
            ..options
        };
        let reconcile = |options| IncrementalOptions {
            lost_changes: LostChanges::Reconcile as i32,
            ..options
        };
        let (out, back) = ((Oceanbase, Mariadb), (Mariadb, Oceanbase));
        for (ends, conflicts, options, refused) in [
            (out, true, both_ways, ""),
            (back, true, both_ways, ""),
            (back, true, follow(plain), ""),
            (out, false, reconcile(plain), ""),
            ((Mariadb, Mariadb), false, both_ways, "leave it out"),
            (back, false, reconcile(plain), "only an OceanBase source"),
            (out, false, follow(reconcile(plain)), "do not go together"),
            (out, false, follow(both_ways), "`incremental.ddl: stop`"),
            (out, false, reconcile(both_ways), "would be lost"),
            (out, true, follow(plain), "emptied"),
            (out, true, reconcile(plain), "would be lost"),
        ] {
            let text = told(ends, conflicts, options);
            assert!(
                text.contains(refused) && text.is_empty() == refused.is_empty(),
                "{text}"
            );
        }
    }
}
