//! The feature level at which each feature becomes available.

/// A command or behaviour that may be used only when all nodes of the cluster support it.
///
/// A released feature stays only while the replay of stored entries or `schema.conversion_level` asks for it.
/// Fields of a spec or a connection state their levels in the `.proto` files; see [`crate::v1::ProjectSpec::feature_level`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// Users, alerts, audit, tickets and parameters.
    Operations,
    /// Turning on DDL replication in a project that has started.
    LateDdlReplication,
    /// Removing objects from a project that selects by rules.
    RuleObjectRemoval,
    /// Reverse projects under case-folded names.
    FoldedReverseNames,
    /// Verifying a failed project.
    VerifyFailedProject,
    /// The anti-entropy component of groups and two-way projects.
    AntiEntropy,
    /// Projects track markers and topic offsets, and record their end at the destination.
    DestinationTracking,
    /// Verifications expire.
    VerificationExpiry,
    /// Confirming the write stop while `prepared` runs.
    EarlyConfirmation,
    /// Cancelling the switchover of a paused or failed project.
    CancelInAnyState,
    /// A switchover names the open transactions that it waits for, and watches the source afterwards.
    LateWrites,
    /// A database selected as a whole stays selected, even without tables.
    WholeDatabaseSelection,
    /// The state machine refuses replication cycles.
    CycleCheck,
    /// Conversions keep defaults by triggers, and PostgreSQL's unique indexes and generated columns.
    KeptBehaviour,
    /// A recopy adds full import to a reverse project or a stream whose rows cannot be decoded.
    LateFullImport,
    /// Single tables are parked, copied again and rebuilt while the others flow.
    TableStates,
    /// `project verify` adds the verification step to a project that lacks it.
    LateVerification,
    /// Replication groups.
    ReplicationGroups,
    /// At OceanBase, TEXT and BLOB columns become VARCHAR and VARBINARY to keep their defaults.
    NativeDefaults,
    /// Table states copy all added tables, take requests during the import, use shards, and leave a child's parents streaming.
    TablePipeline,
    /// A switchover that waits verifies altered tables again, and its preparation can be brought up to date.
    Reverification,
    /// Rows that the user has accepted at the destination stay its own when capture restarts.
    KeptAcceptedRows,
    /// Held traffic moves only if logins and sessions allow it, and a cancelled switchover keeps its verification.
    GuardedCutover,
    /// Options that a spec does not name have their safe values, and earlier specs name the values that they must keep.
    SafeDefaults,
}

impl Feature {
    /// The lowest feature level that has it. Fixed once released: stored Raft logs must replay to the same state.
    pub const fn level(self) -> u32 {
        match self {
            Self::Operations
            | Self::LateDdlReplication
            | Self::RuleObjectRemoval
            | Self::FoldedReverseNames
            | Self::VerifyFailedProject => 7,
            Self::AntiEntropy
            | Self::DestinationTracking
            | Self::VerificationExpiry
            | Self::EarlyConfirmation
            | Self::CancelInAnyState
            | Self::LateWrites
            | Self::WholeDatabaseSelection
            | Self::LateFullImport
            | Self::TableStates
            | Self::LateVerification
            | Self::KeptBehaviour
            | Self::ReplicationGroups
            | Self::CycleCheck => 8,
            Self::NativeDefaults | Self::TablePipeline => 9,
            Self::Reverification => 10,
            Self::KeptAcceptedRows | Self::GuardedCutover => 11,
            Self::SafeDefaults => 12,
        }
    }
}
