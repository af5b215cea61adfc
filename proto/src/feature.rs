//! The feature level at which each feature becomes available.

/// A command or behaviour that may be used only when all nodes of the cluster support it.
///
/// Fields of a spec or a connection state their levels in the `.proto` files; see [`crate::v1::ProjectSpec::feature_level`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// Projects on one node, between MySQL, MariaDB and OceanBase.
    Base,
    /// Membership changes, join tokens and raised epochs.
    Membership,
    /// Components that are frozen, placed by a user, waiting for a node or kept off their former one.
    Placement,
    /// Preferred regions of the leader, and elections at its request.
    LeadershipTransfer,
    /// Tuning a running project.
    Tuning,
    /// A repeated verification fences the previous run.
    VerificationFencing,
    /// The Kafka connector.
    Kafka,
    /// Adding objects to a project and removing them.
    ObjectChanges,
    /// Changing the options of a project.
    ProjectSettings,
    /// Project templates.
    Templates,
    /// DDL replication.
    DdlReplication,
    /// Schema objects are recorded with their conversions and times.
    ObjectConversions,
    /// Switchovers.
    Switchover,
    /// Reverse projects.
    ReverseProjects,
    /// DDL replication to Kafka.
    DdlToKafka,
    /// The RocketMQ connector.
    Rocketmq,
    /// Mutual TLS between nodes.
    PeerTls,
    /// Change logs that several projects read.
    SharedLog,
    /// DDL replication with row, column or DML filters.
    DdlWithFilters,
    /// Adding and removing objects while DDL is replicated.
    DdlWithObjectChanges,
    /// Tables of one name in several projects to one queue.
    QueueOverlap,
    /// A project that has switched over no longer conflicts with new ones.
    OverlapAfterSwitchover,
    /// A switchover starts reverse replication.
    SwitchoverReverse,
    /// The HBase connector.
    Hbase,
    /// The PostgreSQL connector.
    Postgres,
    /// The TiDB connector.
    Tidb,
    /// OceanBase's Binlog Service; the capture method is probed and stored.
    CaptureMethod,
    /// Data source records hold their capabilities.
    StoredCapabilities,
    /// Users, alerts, audit, tickets and parameters.
    Operations,
    /// CASCADE and SET NULL are reproduced at the destination.
    ForeignKeyActions,
    /// LIKE in filters and expressions.
    LikeOperator,
    /// Temporary indexes on tables without a key, dropped by a switchover or a release.
    LookupIndexes,
    /// `schema.indexes_with_tables`.
    IndexesWithTables,
    /// Turning on DDL replication in a project that has started.
    LateDdlReplication,
    /// Removing objects from a project that selects by rules.
    RuleObjectRemoval,
    /// Reverse projects under case-folded names.
    FoldedReverseNames,
    /// Resuming in safe mode, after a skipped transaction or after DDL applied by hand.
    ResumeOptions,
    /// Copying tables again and repairing them.
    Recopy,
    /// Verifying a failed project.
    VerifyFailedProject,
    /// A switchover raises counters and moves stored routines and accounts.
    SwitchoverRoutines,
    /// A switchover verifies before writes stop.
    SwitchoverPreparation,
    /// A switchover creates accounts and stored routines before writes stop.
    EarlyObjects,
    /// The anti-entropy component of groups and two-way projects.
    AntiEntropy,
    /// A switchover's checkpoint holds the parents of cascaded rows, and the running sums of tables without a key.
    IndirectTracking,
    /// The schema history is stored under `ddl: stop`.
    SchemaHistory,
    /// Projects track markers and topic offsets, and record their end at the destination.
    DestinationTracking,
    /// Restarting capture without a copy, or with all rows sent to a queue again.
    CaptureRestart,
    /// Alerts can be silenced, and their messages are kept current.
    AlertUpdates,
    /// Verifications expire.
    VerificationExpiry,
    /// Confirming the write stop while `prepared` runs.
    EarlyConfirmation,
    /// A switchover compares the schemas, and open items hold up the write stop.
    SwitchoverSchemas,
    /// Cancelling the switchover of a paused or failed project.
    CancelInAnyState,
    /// A switchover names the open transactions that it waits for, and watches the source afterwards.
    LateWrites,
    /// A switchover without the source, and the definitions that are kept for it.
    EmergencySwitchover,
    /// A database selected as a whole stays selected, even without tables.
    WholeDatabaseSelection,
    /// Under a conflict rule, a change that cannot be decided or written is recorded and left out; rules can be set later.
    ProvisionalDecisions,
    /// The state machine refuses replication cycles.
    CycleCheck,
    /// Generated columns that the destination computes differently take the source's values.
    CopiedGeneratedColumns,
    /// Conversions keep defaults by triggers, and PostgreSQL's unique indexes and generated columns.
    KeptBehaviour,
    /// A recopy adds full import to a reverse project or a stream whose rows cannot be decoded.
    LateFullImport,
    /// Single tables are parked, copied again and rebuilt while the others flow.
    TableStates,
    /// `project verify` adds the verification step to a project that lacks it.
    LateVerification,
    /// DDL replication of merged tables.
    DdlWithMergedTables,
    /// Full import and verification run shards on other nodes.
    Shards,
    /// Replication groups.
    ReplicationGroups,
    /// At OceanBase, TEXT and BLOB columns become VARCHAR and VARBINARY to keep their defaults.
    NativeDefaults,
    /// The release of a server's last project drops the hidden tables there.
    HiddenTablesDropped,
    /// Links decide conflicts by version vectors and relay writes; sites are repaired on request.
    VersionVectors,
    /// Table states copy all added tables, take requests during the import, use shards, and leave a child's parents streaming.
    TablePipeline,
    /// Dropped tables are removed from a project's selection and objects.
    ForgottenTables,
    /// The constraints that are kept for an emergency cut-over may take several commands.
    KeptObjectsInParts,
    /// A write stop has a deadline, and a switchover records that traffic is held.
    WriteStopDeadline,
    /// A switchover that waits verifies altered tables again, and its preparation can be brought up to date.
    Reverification,
    /// Single tables are verified on request.
    PartialVerification,
    /// Databases take client certificates.
    DatabaseCertificates,
    /// A site's epoch rises when it was restored.
    SiteEpochs,
    /// Links report the tables that have had conflicts.
    ConflictAlerts,
    /// A stale topic can need a new one, which a rebuild creates.
    NewTopics,
    /// OceanBase's transactions are read from its redo log.
    RedoCapture,
    /// Polling names a table that it cannot compare after DDL, which is then rebuilt.
    LostRows,
    /// A link reports kept orphans for as long as they remain.
    LastingOrphans,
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
            Self::Base => 1,
            Self::Membership | Self::Placement => 2,
            Self::LeadershipTransfer | Self::Tuning | Self::VerificationFencing => 3,
            Self::Kafka
            | Self::ObjectChanges
            | Self::ProjectSettings
            | Self::Templates
            | Self::DdlReplication
            | Self::ObjectConversions => 4,
            Self::Switchover | Self::ReverseProjects | Self::DdlToKafka => 5,
            Self::Rocketmq
            | Self::PeerTls
            | Self::SharedLog
            | Self::DdlWithFilters
            | Self::DdlWithObjectChanges
            | Self::QueueOverlap
            | Self::OverlapAfterSwitchover
            | Self::SwitchoverReverse => 6,
            Self::Hbase
            | Self::Postgres
            | Self::Tidb
            | Self::CaptureMethod
            | Self::StoredCapabilities
            | Self::Operations
            | Self::ForeignKeyActions
            | Self::LikeOperator
            | Self::LookupIndexes
            | Self::IndexesWithTables
            | Self::LateDdlReplication
            | Self::RuleObjectRemoval
            | Self::FoldedReverseNames
            | Self::ResumeOptions
            | Self::Recopy
            | Self::VerifyFailedProject
            | Self::SwitchoverRoutines
            | Self::SwitchoverPreparation => 7,
            Self::SchemaHistory
            | Self::EarlyObjects
            | Self::AntiEntropy
            | Self::IndirectTracking
            | Self::DestinationTracking
            | Self::CaptureRestart
            | Self::AlertUpdates
            | Self::VerificationExpiry
            | Self::EarlyConfirmation
            | Self::SwitchoverSchemas
            | Self::CancelInAnyState
            | Self::LateWrites
            | Self::EmergencySwitchover
            | Self::WholeDatabaseSelection
            | Self::ProvisionalDecisions
            | Self::LateFullImport
            | Self::TableStates
            | Self::LateVerification
            | Self::DdlWithMergedTables
            | Self::CopiedGeneratedColumns
            | Self::KeptBehaviour
            | Self::Shards
            | Self::ReplicationGroups
            | Self::CycleCheck => 8,
            Self::NativeDefaults | Self::HiddenTablesDropped | Self::VersionVectors | Self::TablePipeline => {
                9
            }
            Self::ForgottenTables
            | Self::KeptObjectsInParts
            | Self::WriteStopDeadline
            | Self::Reverification
            | Self::PartialVerification
            | Self::DatabaseCertificates
            | Self::SiteEpochs
            | Self::ConflictAlerts
            | Self::NewTopics => 10,
            Self::RedoCapture
            | Self::LostRows
            | Self::LastingOrphans
            | Self::KeptAcceptedRows
            | Self::GuardedCutover => 11,
            Self::SafeDefaults => 12,
        }
    }
}
