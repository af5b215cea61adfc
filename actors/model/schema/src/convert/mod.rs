//! Converts source object definitions to DDL for the destination.

mod charset;
mod column;
mod constraint;
mod database;
mod default_trigger;
mod divergence;
mod engine;
mod expression;
mod index;
mod key_length;
mod loss;
mod native_default;
mod partition;
mod repeated_expression;
mod report;
mod table;
mod time_zone;
mod view;

use std::collections::BTreeMap;

use oms_core::{ErrorCode, ObjectName};
use serde::{Deserialize, Serialize};

pub use charset::CharsetRules;
pub(crate) use charset::same_bytes;
pub(crate) use constraint::is_generated_check_name;
pub use database::convert_database;
pub use default_trigger::NOT_NULL_CHECK_PREFIX;
pub(crate) use divergence::{BYTE_FUNCTIONS, Divergence, DivergenceFinder};
pub(crate) use index::is_multivalued;
pub use loss::Loss;
pub use table::convert_table;
pub(crate) use table::{convert_existing_table, write_statements};
pub use time_zone::DEFERRABLE_KEY;
pub use view::convert_view;
pub(crate) use view::convert_view_as;

use crate::{NameMapping, TableDefinition};

/// A statement for the destination, under the session settings of
/// [`crate::DestinationTraits::session_statements`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestinationStatement {
    /// The object that it creates, by its name at the destination.
    pub object: ObjectName,
    /// The statement. All names in it are complete; no default database is needed.
    pub sql: String,
}

/// A difference between an object at the source and its converted form at the destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConversionNote {
    /// The part of the object: ``column `a` ``, ``key `k` ``, `table`.
    pub object: String,
    /// The affected part, as shown to the user.
    pub what: String,
    /// How the construct is at the source.
    pub from: String,
    /// How the construct is at the destination; empty when it was left out.
    pub to: String,
    /// Whether something that could matter is lost: a rule that is no longer enforced, a default
    /// that is no longer filled in, keys that may collide.
    pub lossy: bool,
    /// The lost behaviour, if something acts on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
}

/// How much a conversion affects a part of an object, ordered from harmless to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoteSeverity {
    /// The construct stays as it is.
    Exact,
    /// The construct becomes something else that serves the same purpose, or had no effect on contents.
    Equivalent,
    /// The construct becomes something else that is not quite the same.
    Lossy,
    /// The construct is left out, and it could matter.
    NotMoved,
}

impl NoteSeverity {
    /// The severity's name for people.
    pub fn name(self) -> &'static str {
        match self {
            Self::Exact => "exact",
            Self::Equivalent => "equivalent",
            Self::Lossy => "lossy",
            Self::NotMoved => "not moved",
        }
    }
}

impl ConversionNote {
    /// How much it matters.
    pub fn severity(&self) -> NoteSeverity {
        match (self.lossy, self.to.is_empty()) {
            (true, true) => NoteSeverity::NotMoved,
            (true, false) => NoteSeverity::Lossy,
            (false, _) if self.is_change() => NoteSeverity::Equivalent,
            (false, _) => NoteSeverity::Exact,
        }
    }

    /// Whether the note reports a change rather than a remark.
    pub fn is_change(&self) -> bool {
        self.lossy || self.from != self.to
    }
}

/// Why an object cannot be created as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConversionRefusal {
    /// The public code.
    pub code: ErrorCode,
    /// The reason, naming the construct.
    pub reason: String,
}

/// Whether an object is compatible, was changed by the conversion, or is unsupported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConversionOutcome {
    /// The destination's object means the same.
    Compatible,
    /// The object was changed; the notes say how.
    Converted,
    /// The object cannot be created. There are no statements.
    NotSupported(ConversionRefusal),
}

/// The result of converting an object: its destination statements, notes and outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConvertedObject {
    /// The statements to execute, in order.
    pub statements: Vec<DestinationStatement>,
    /// Foreign keys of the table, in the order of `definition`: to be executed when all tables are there.
    pub foreign_keys: Vec<DestinationStatement>,
    /// Checks of the table that are created on their own ([`CheckPolicy::AtSwitchover`]).
    pub checks: Vec<DestinationStatement>,
    /// Indexes that wait until the rows are there ([`IndexPolicy::AfterData`]).
    pub deferred: Vec<DestinationStatement>,
    /// Indexes, checks and triggers that depend on the session's time zone, and therefore wait for the switchover.
    /// So do the triggers of other generated columns that take the source's values, the triggers of defaults, and deferrable keys.
    /// The statements of one object follow each other.
    pub zone_dependent: Vec<DestinationStatement>,
    /// The changes that the conversion made.
    pub notes: Vec<ConversionNote>,
    /// How the conversion ended.
    pub outcome: ConversionOutcome,
    /// For a table: its converted definition, under its name at the destination.
    pub definition: Option<TableDefinition>,
}

/// When secondary indexes that enforce no constraint are created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IndexPolicy {
    /// With their table.
    #[default]
    WithTable,
    /// After the rows. Indexes that an AUTO_INCREMENT column or an earlier or cascading foreign key needs are
    /// created with the table all the same.
    AfterData,
}

/// When foreign keys are created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ForeignKeyPolicy {
    /// When all tables are there.
    #[default]
    AfterTables,
    /// After the rows.
    AfterData,
    /// When the project switches over. Statements of a log leave them alone until then.
    AtSwitchover,
    /// Not at all.
    Omit,
}

/// When checks of tables are created. Those that belong to a column's type (JSON of MariaDB) always come with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckPolicy {
    /// With their table.
    #[default]
    WithTable,
    /// When the project switches over. Statements of a log leave them alone until then.
    AtSwitchover,
}

/// The user's options for schema conversion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConvertOptions {
    /// Names at the destination.
    pub renames: NameMapping,
    /// Character sets and collations.
    pub charsets: CharsetRules,
    /// When indexes are created.
    pub indexes: IndexPolicy,
    /// When foreign keys are created.
    pub foreign_keys: ForeignKeyPolicy,
    /// Which columns move, of tables where that is not all of them as they are; by names at the source.
    pub columns: Vec<(crate::TableName, crate::ColumnProjection)>,
    /// When checks are created.
    pub checks: CheckPolicy,
    /// Generated columns stay generated, even if the destination may compute other values.
    pub keep_generated: bool,
    /// Whether the conversions of feature level 8 apply, which keep more defaults, unique keys and generated columns.
    pub keeps_behaviour: bool,
    /// Whether the conversion of feature level 9 applies, by which TEXT and BLOB columns change their type to keep a default.
    pub native_defaults: bool,
    /// For a source whose text has no declared length: the bytes of each table's longest value in such columns, where measured.
    pub longest_values: BTreeMap<crate::TableName, u64>,
    /// Whether the project can switch over, and so create what waits for that.
    pub switches_over: bool,
    /// Whether the source changes the case of letters by other rules than its collations suggest.
    pub has_own_case_rules: bool,
    /// The tables that keep rows which the source has changed or deleted, by their names there. Only their row key stays unique.
    pub with_kept_rows: oms_core::TableSet,
}

impl ConvertOptions {
    /// A copy without the entries of other tables than these.
    pub(crate) fn for_tables(&self, names: &[crate::TableName]) -> Self {
        let renamed = names
            .iter()
            .filter_map(|name| self.renames.tables.get_key_value(name));
        let measured = names
            .iter()
            .filter_map(|name| self.longest_values.get_key_value(name));
        Self {
            renames: NameMapping {
                databases: self.renames.databases.clone(),
                tables: renamed.map(|(from, to)| (from.clone(), to.clone())).collect(),
                lower_case: self.renames.lower_case,
            },
            charsets: self.charsets.clone(),
            columns: self
                .columns
                .iter()
                .filter(|(name, _)| names.contains(name))
                .cloned()
                .collect(),
            longest_values: measured.map(|(name, bytes)| (name.clone(), *bytes)).collect(),
            with_kept_rows: self.with_kept_rows.among(names),
            ..*self
        }
    }
}
