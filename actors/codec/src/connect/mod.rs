//! Kafka Connect schemas and values, as Debezium writes them.

mod schema;
mod table;
mod value_writer;

pub(crate) use schema::{DECIMAL, SCALE, Schema, SchemaKind, avro_name};
pub(crate) use table::{MessageSchemas, column_schema, is_point, source_schema, transaction_schema};
pub(crate) use value_writer::ValueWriter;
