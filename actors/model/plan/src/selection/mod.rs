//! Resolves a spec's names and match rules to the selected objects, with their row filters and column mappings.

mod new_tables;
mod pattern;
mod resolve;
mod rule;
pub(crate) mod transforms;

pub use new_tables::NewTables;
pub use resolve::{ResolvedObjects, databases, resolve};
pub(crate) use rule::MatchRule;
pub(crate) use transforms::check_transforms;
pub use transforms::{check_against, table_transforms, transforms};
