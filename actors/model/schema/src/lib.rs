//! Schema migration and DDL conversion, without I/O. Converts source definitions to DDL for the destination, with a
//! note for everything that the conversion changes.
//!
//! * [`TableDefinition`], [`ViewDefinition`] and [`DatabaseDefinition`] are parsed from `SHOW CREATE` output. An
//!   unknown construct is an error and is never dropped.
//! * [`convert_table`] and its siblings rewrite a definition for the destination that [`DestinationTraits`] describes,
//!   and report their changes as [`ConversionNote`]s.
//! * A [`ColumnProjection`] selects, renames and adds columns of a table.
//! * [`plan`] orders objects, resolves what depends on several of them, and returns the [`ObjectRecord`]s that a user
//!   views, retries, edits and skips.
//! * [`DdlStatement::parse`] parses a logged statement, [`SchemaTracker`] applies statements to the source's schema,
//!   and [`convert_ddl`] converts a statement for the destination.
//! * [`differences`] compares two tables, and [`drift`] also says which end has changed.

mod add_column;
mod choose;
mod constant_default;
mod construct;
mod convert;
mod convert_ddl;
mod definition;
mod difference;
mod error;
mod plan;
mod statement;
mod syntax;
mod track;
mod traits;

pub(crate) use add_column::{UNFINISHED_COLUMN, add_column, modify_column};
pub use choose::ColumnProjection;
pub use constant_default::constant_default;
pub use construct::Construct;
pub use convert::{
    CharsetRules, CheckPolicy, ConversionNote, ConversionOutcome, ConversionRefusal, ConvertOptions,
    ConvertedObject, DEFERRABLE_KEY, DestinationStatement, ForeignKeyPolicy, IndexPolicy, Loss,
    NOT_NULL_CHECK_PREFIX, NoteSeverity, convert_database, convert_table, convert_view,
};
pub use convert_ddl::{
    ConvertedDdl, DdlOutcome, DdlPart, DdlPostcondition, DdlRequest, DdlSelection, DdlSession, DdlStep,
    convert_ddl,
};
pub use definition::{
    CheckDefinition, ColumnDefinition, DataType, DatabaseDefinition, DefaultValue, ForeignKeyDefinition,
    GeneratedColumn, IndexAlgorithm, IndexDefinition, IndexKind, IndexPart, IndexPartKey, IntegerKind,
    NameMapping, PartitionDefinition, PartitionMethod, PartitionValues, Partitioning, PeriodDefinition,
    ReferenceAction, RowPeriod, SubPartitioning, SubpartitionDefinition, TableDefinition, TableOptions,
    ViewCheck, ViewDefinition,
};
pub use difference::{
    AlterRequest, AlterScope, ChangeOrigin, ChangeStage, ColumnHistory, Difference, Element, PlannedChange,
    TablePart, differences, drift, holds,
};
pub use error::SchemaError;
pub use plan::{
    DeferredPart, DeferredParts, MigrationPlan, ObjectError, ObjectRecord, ObjectState, PlanRequest,
    PlannedObject, RehearsalPlan, SourceObject, ValueTrial, plan,
};
pub use statement::{
    AlterClause, AlterTable, ColumnKey, ColumnPosition, ColumnSpec, CreateTable, CreateTableLike, CreateView,
    DatabaseOptions, DdlStatement, ForeignKeySpec, MaintenanceVerb, OtherStatement, OtherStatementKind,
    PartitionNames, StatementContext, TableElement, TableOption, TriggerSummary,
};
pub use syntax::{Equivalence, comparable};
pub use track::{OnlineChange, OnlineTable, SchemaTracker, TrackerRules};
pub use traits::{DestinationTraits, Flavor, SourceTraits, SupportedFeatures};

pub(crate) use oms_core::TableName;
pub(crate) use statement::SqlMode;
