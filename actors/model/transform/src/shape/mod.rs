//! Table transforms: row filters, column projections and filters on the kind of change.
//!
//! [`TransformedSource`] wraps a source for all of its readers. It returns schemas, snapshot rows and log changes as if
//! the source had only the selected rows and columns, under their destination names. Import, incremental
//! synchronization and verification therefore need not know of the transform.
//! `node/docs/design/row-and-column-filters.md` explains why this is correct.

mod change;
mod choices;
mod column_type;
mod decoder;
mod left_out;
mod program;
mod reader;
mod source;
mod spec;

pub use choices::TableTransforms;
pub use column_type::added_column_type;
pub use left_out::{FilterCounters, FilterCounts};
pub use program::CompiledTransform;
pub use source::TransformedSource;
pub use spec::{AddedColumn, ChangeKinds, TableTransform};
