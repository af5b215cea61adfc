//! Kafka Connect schemas and values, as Debezium writes them.

mod schema;
mod table;
mod value_writer;

pub(crate) use schema::avro_name;
pub(crate) use table::{MessageSchemas, is_point};
pub(crate) use value_writer::ValueWriter;
