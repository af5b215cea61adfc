//! What Debezium writes by way of Kafka Connect: schemas and values.

mod schema;
mod table;
mod value_writer;

pub(crate) use schema::avro_name;
pub(crate) use table::{Schemas, is_point};
pub(crate) use value_writer::ValueWriter;
