//! The OceanBase suite: the main jobs against any tenant, with the printed grants.
//!
//! `deploy/test --oceanbase` names the tenant. Without one, each test has a seekdb, and fails if omsnode sends it a statement shape
//! that OceanBase CE has not accepted.

mod apply;
mod bed;
mod corpus;
mod ddl;
mod group;
mod kafka_stream;
mod polling;
mod recorder;
mod sessions;
mod shape;
mod shape_lists;
mod tenant;
mod tutorial;
