//! The schema migration plan: a project's objects in execution order, with their statements and states.

mod build;
mod constraint_names;
mod order;
mod record;
mod rehearsal;
mod state;
mod value_trial;

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{ObjectName, TableName, TableSchema};

pub use build::plan;
pub use record::{ObjectError, ObjectRecord};
pub use rehearsal::{DeferredPart, DeferredParts, RehearsalPlan};
pub use state::ObjectState;
pub use value_trial::ValueTrial;

use crate::{ConvertOptions, DestinationTraits, SourceTraits, TableDefinition};

/// An object that the user selected, with the definition that the source returned for it.
#[derive(Clone, Debug)]
pub struct SourceObject {
    /// The object's name at the source: a database, table or view.
    pub name: ObjectName,
    /// The output of `SHOW CREATE`, or the reason why there is none.
    pub definition: Result<String, ObjectError>,
}

/// The input of schema migration planning.
#[derive(Debug)]
pub struct PlanRequest<'a> {
    /// The selected objects in any order.
    pub objects: Vec<SourceObject>,
    /// The source.
    pub source: &'a SourceTraits,
    /// The destination.
    pub destination: &'a DestinationTraits,
    /// The user's decisions.
    pub options: &'a ConvertOptions,
    /// Tables that are at the destination already, by their name there. Those that the plan wants
    /// are compared with what it wants.
    pub existing_tables: &'a BTreeMap<TableName, TableSchema>,
    /// Views, indexes, foreign keys, checks and triggers that are at the destination already.
    pub existing_objects: &'a BTreeSet<ObjectName>,
}

/// An object of the plan and its dependencies.
#[derive(Clone, Debug)]
pub struct PlannedObject {
    /// The record that is shown to the user.
    pub record: ObjectRecord,
    /// Objects of the plan, by their names at the destination, that must be completed, skipped or
    /// removed first.
    pub after: Vec<ObjectName>,
    /// Whether the object waits until the rows are there.
    pub after_data: bool,
    /// Whether the object waits until the project switches over.
    pub at_switchover: bool,
    /// For a table: its definition at the destination.
    pub definition: Option<TableDefinition>,
}

/// The objects of a project in execution order: databases, tables, foreign keys, views, objects deferred until the rows
/// are loaded, and objects deferred until switchover.
#[derive(Clone, Debug, Default)]
pub struct MigrationPlan {
    /// The objects.
    pub objects: Vec<PlannedObject>,
}
