//! The dialect `debezium_3` beside a running Debezium.

mod compare;
mod mysql;
mod postgres;
