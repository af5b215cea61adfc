//! Rows and their values.

pub(crate) mod change;
pub(crate) mod condition;
pub mod decimal_text;
pub(crate) mod digest;
pub(crate) mod members;
pub(crate) mod row;
pub(crate) mod row_writer;
pub(crate) mod temporal;
pub mod time_text;
pub(crate) mod value;
