//! The schema model: object definitions as `SHOW CREATE` prints them.

mod column;
mod constraint;
mod data_type;
mod database;
mod index;
mod partition;
mod print;
mod schema;
mod table;
mod view;

pub use column::{ColumnDefinition, DefaultValue, GeneratedColumn, RowPeriod};
pub use constraint::{CheckDefinition, ForeignKeyDefinition, PeriodDefinition, ReferenceAction};
pub use data_type::{DataType, IntegerKind};
pub use database::DatabaseDefinition;
pub use index::{IndexAlgorithm, IndexDefinition, IndexKind, IndexPart, IndexPartKey};
pub use partition::{
    PartitionDefinition, PartitionMethod, PartitionValues, Partitioning, SubPartitioning,
    SubpartitionDefinition,
};
pub(crate) use print::{
    check_clause, collation_name, column_clause, column_words, default_clause, foreign_key_clause,
    index_clause, partition_clause, partitioning_clause, references_clause,
};
pub use table::{TableDefinition, TableOptions};
pub use view::{NameMapping, ViewCheck, ViewDefinition};

/// Compares the names of columns, indexes or constraints, as servers do.
pub(crate) fn same_name(a: &str, b: &str) -> bool {
    if a.is_ascii() && b.is_ascii() {
        return a.eq_ignore_ascii_case(b);
    }
    a.to_lowercase() == b.to_lowercase()
}
