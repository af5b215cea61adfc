//! From the names and rules of a spec to the objects that move, and what moves of each.

mod new_tables;
mod pattern;
mod resolve;
mod rule;
mod transforms;

pub use new_tables::NewTables;
pub use resolve::{Resolved, databases, resolve};
pub(crate) use rule::Rule;
pub(crate) use transforms::check_transforms;
pub use transforms::{check_against, check_expression_level, transforms};
