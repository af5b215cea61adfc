//! Tests that released feature levels never change.

use oms_proto::Feature;

#[test]
fn released_features_keep_their_levels() {
    use Feature::*;
    let released: [(u32, &[Feature]); 5] = [
        (
            7,
            &[
                Operations,
                LateDdlReplication,
                RuleObjectRemoval,
                FoldedReverseNames,
                VerifyFailedProject,
            ],
        ),
        (
            8,
            &[
                AntiEntropy,
                DestinationTracking,
                VerificationExpiry,
                EarlyConfirmation,
                CancelInAnyState,
                LateWrites,
                WholeDatabaseSelection,
                LateFullImport,
                TableStates,
                LateVerification,
                KeptBehaviour,
                ReplicationGroups,
                CycleCheck,
            ],
        ),
        (9, &[NativeDefaults, TablePipeline]),
        (10, &[Reverification]),
        (11, &[KeptAcceptedRows, GuardedCutover]),
    ];
    for (level, features) in released {
        for feature in features {
            assert_eq!(feature.level(), level, "{feature:?}");
        }
    }
}
