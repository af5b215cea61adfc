//! Decides what a schema change leads to, for every source and every `ddl` mode. Pure.

use oms_connector::SchemaEffect;
use oms_plan::DdlPolicy;

/// The response to a schema change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Skip,
    /// Statements make the same change at the destination.
    Execute,
    /// A queue gets a message.
    Announce,
    /// The rows are compared, and those that differ are written.
    Compare,
    Rebuild,
    Park,
    Stop,
}

/// What a project may do with the tables of a change without asking.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Permissions {
    pub(crate) policy: DdlPolicy,
    pub(crate) publishes: bool,
    /// The destination has no other rows in them than the source's.
    pub(crate) may_empty: bool,
    pub(crate) may_compare: bool,
    pub(crate) may_rebuild: bool,
    pub(crate) may_park: bool,
}

impl Permissions {
    pub(crate) fn new(policy: DdlPolicy, publishes: bool) -> Self {
        Self {
            policy,
            publishes,
            ..Self::default()
        }
    }
}

pub(crate) fn decide(effect: SchemaEffect, permissions: Permissions) -> Decision {
    use SchemaEffect as E;
    let replicate = if permissions.publishes {
        Decision::Announce
    } else {
        Decision::Execute
    };

    match (effect, permissions.policy) {
        (E::Nothing, _) => Decision::Skip,
        (E::Truncation, _) if permissions.may_empty => replicate,
        (E::Columns, DdlPolicy::FollowColumns)
        | (E::Columns | E::Alteration, DdlPolicy::FollowCatalog | DdlPolicy::FollowLog) => replicate,
        (E::Values, _) if permissions.may_compare => Decision::Compare,
        _ if permissions.may_rebuild => Decision::Rebuild,
        _ if permissions.may_park => Decision::Park,
        _ => Decision::Stop,
    }
}

impl Decision {
    /// The outcome that the history shows.
    pub(super) fn outcome(self) -> &'static str {
        match self {
            Self::Skip => "no row is affected",
            Self::Execute => "",
            Self::Announce => "sent",
            Self::Compare => "its rows are compared",
            Self::Rebuild => "its table is rebuilt",
            Self::Park => "its table is parked",
            Self::Stop => "it stopped the project",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unexplained_change_is_never_skipped_or_merely_executed() {
        for policy in [
            DdlPolicy::Stop,
            DdlPolicy::FollowColumns,
            DdlPolicy::FollowCatalog,
            DdlPolicy::FollowLog,
        ] {
            let none = Permissions::new(policy, false);
            let permitted = [
                Permissions {
                    may_compare: true,
                    may_rebuild: true,
                    ..none
                },
                Permissions {
                    may_rebuild: true,
                    may_park: true,
                    ..none
                },
                Permissions {
                    may_park: true,
                    ..none
                },
                none,
            ];
            assert_eq!(
                permitted.map(|p| decide(SchemaEffect::Values, p)),
                [
                    Decision::Compare,
                    Decision::Rebuild,
                    Decision::Park,
                    Decision::Stop
                ]
            );
            assert_eq!(
                decide(SchemaEffect::Columns, none) == Decision::Stop,
                policy == DdlPolicy::Stop
            );
        }
    }
}
