//! Schema migration: planning the statements, and executing them.

pub(crate) mod api_object;
mod blocking_session;
mod existing_view;
mod functions;
mod planning;
mod rebuild;
mod route_schema;
mod running_ddl;
mod sequences;
mod session;
mod triggers;

pub use api_object::api_object;
pub(crate) use blocking_session::killed_session;
pub(crate) use planning::plan_schema;
pub(crate) use rebuild::MysqlTableRebuilder;
pub use route_schema::RouteSchema;
pub(crate) use running_ddl::wait_for_ddl;
pub(crate) use session::MysqlSchemaSession;
pub(crate) use triggers::triggers;
