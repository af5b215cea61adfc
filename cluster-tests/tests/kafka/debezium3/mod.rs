//! Tests that compare the message dialect `debezium_3` with a running Debezium.

mod compare;
mod mysql;
mod postgres;
