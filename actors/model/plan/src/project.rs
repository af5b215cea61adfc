//! A project's record, validated into what its components need.

use oms_core::{Capabilities, ComponentKind, Failure, Position, TableName};
use oms_proto::{meta::ProjectRecord, v1::StepKind};

use crate::{
    Operation, RouteRefusal, facts, options::incremental::max_rebuild_bytes, position, route_obstacle,
    spec_of, steps_include, table_name,
};

/// The part that a project plays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProjectRole {
    /// A migration, a stream, or the reverse of one.
    Standalone,
    /// A sub-project, which moves objects that are added to another.
    Addition,
    /// A link of a replication group.
    Link,
}

/// The kind of a destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DestinationKind {
    /// Tables.
    Database,
    /// Topics that can be read back.
    Kafka,
    /// Topics that cannot be read back.
    Rocketmq,
}

/// The response to a schema change at the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DdlPolicy {
    /// The project stops.
    #[default]
    Stop,
    /// Added and dropped columns are found in the catalog and replicated.
    FollowColumns,
    /// All changes are found in the catalog and replicated.
    FollowCatalog,
    /// Logged statements are replicated.
    FollowLog,
}

/// The positions that a project's components have recorded.
#[derive(Clone, Debug)]
pub struct ProjectPositions {
    /// Where capture began.
    pub start: Option<Position>,
    /// The end of the source's log after the last full import.
    pub imported: Option<Position>,
    /// All changes up to here are durable at the destination.
    pub applied: Option<Position>,
    /// Changes up to here may be at the destination already.
    pub safe_until: Option<Position>,
    /// The tables whose rows at the destination hold exactly the changes up to a position.
    pub snapshots: Vec<(TableName, Position)>,
}

/// The settings of a project that stay the same while a component runs. The owners of a table's rows can change meanwhile:
/// see [`tables_with_own_rows`](crate::tables_with_own_rows).
#[derive(Clone, Debug)]
pub struct ProjectPlan {
    /// The project's role.
    pub role: ProjectRole,
    /// The kind of its destination.
    pub destination: DestinationKind,
    /// The project's policy for schema changes.
    pub ddl: DdlPolicy,
    /// The project has the step `schema`.
    pub creates_tables: bool,
    /// The project has the step `full`.
    pub imports: bool,
    /// The project has the step `incremental`.
    pub synchronizes: bool,
    /// The most bytes that are rebuilt without asking, or why none are.
    pub automatic_rebuild: Result<u64, RouteRefusal>,
    /// The recorded positions.
    pub positions: ProjectPositions,
}

impl ProjectPlan {
    /// Validates a record.
    ///
    /// # Errors
    /// When a recorded position cannot be read.
    pub fn new(
        record: &ProjectRecord,
        source: &Capabilities,
        destination: &Capabilities,
    ) -> Result<Self, Failure> {
        let spec = spec_of(record);
        let role = match &record.public {
            Some(project) if !project.parent.is_empty() => ProjectRole::Addition,
            Some(project) if !project.group.is_empty() => ProjectRole::Link,
            _ => ProjectRole::Standalone,
        };
        Ok(Self {
            role,
            destination: match (&spec.kafka, &spec.rocketmq) {
                (Some(_), _) => DestinationKind::Kafka,
                (None, Some(_)) => DestinationKind::Rocketmq,
                (None, None) => DestinationKind::Database,
            },
            ddl: match spec.replicates_ddl() {
                true if source.column_changes => DdlPolicy::FollowCatalog,
                true => DdlPolicy::FollowLog,
                false if spec.follows_columns() => DdlPolicy::FollowColumns,
                false => DdlPolicy::Stop,
            },
            creates_tables: steps_include(record, StepKind::StructTransfer),
            imports: steps_include(record, StepKind::FullTransfer),
            synchronizes: steps_include(record, StepKind::IncrTransfer),
            automatic_rebuild: match route_obstacle(Operation::AutomaticRebuild, &spec, (source, destination))
            {
                Some(refusal) => Err(refusal),
                None if role == ProjectRole::Addition => Err(RouteRefusal::BeingAdded),
                None => Ok(max_rebuild_bytes(&spec)),
            },
            positions: ProjectPositions::new(record)?,
        })
    }

    /// Whether the destination is a queue.
    pub fn publishes(&self) -> bool {
        self.destination != DestinationKind::Database
    }

    /// Whether all schema changes are replicated.
    pub fn follows_ddl(&self) -> bool {
        matches!(self.ddl, DdlPolicy::FollowCatalog | DdlPolicy::FollowLog)
    }
}

impl ProjectPositions {
    fn new(record: &ProjectRecord) -> Result<Self, Failure> {
        let of = |kind| facts(record, kind).unwrap_or_default();
        let import = of(ComponentKind::FullImport);
        let imported = position(Some(&import.safe_until))?;
        // A later copy's position replaces that of the first import.
        let mut snapshots = std::collections::BTreeMap::new();
        for snapshot in import.snapshots.iter().chain(&record.joined) {
            snapshots.extend(
                snapshot
                    .table
                    .as_ref()
                    .map(table_name)
                    .zip(position(Some(&snapshot.position))?),
            );
        }
        Ok(Self {
            start: position(Some(&of(ComponentKind::Store).store_start))?,
            applied: position(Some(&of(ComponentKind::IncrSync).applied))?,
            // A resumption comes after the import, so its bound is the later one.
            safe_until: position(record.public.as_ref().map(|p| p.safe_mode_until.as_str()))?
                .or(imported.clone()),
            imported,
            snapshots: Vec::from_iter(snapshots),
        })
    }
}
