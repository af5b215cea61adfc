//! Names and schemas of tables, and their pairing between two databases.

pub(crate) mod captured_tables;
pub(crate) mod catalog;
pub(crate) mod declaration;
pub(crate) mod engine;
pub(crate) mod mapping;
pub(crate) mod name;
pub(crate) mod postgres_column;
pub(crate) mod table;
pub(crate) mod table_pair;
pub(crate) mod table_set;
