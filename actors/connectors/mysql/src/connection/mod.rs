//! Opens connections and classifies their errors.

mod batch;
mod conn;
mod endpoint;
mod facts;
pub(crate) mod failure;
mod greeting;
mod identity;
mod oceanbase_errors;
mod open;
pub mod pool;
mod process_list;
mod reach;
mod server_assertion;
mod server_info;
mod session;
mod start_time;

pub use crate::wire::encrypt;
pub use batch::{bound, query_batch};
pub use conn::{Conn, ConnectionPool, connect};
pub(crate) use conn::{Purpose, connect_for};
pub use endpoint::{Endpoint, Side, TlsMode};
pub(crate) use failure::ErrorClass;
pub use failure::{catalog_failure, failure};
pub use identity::identity;
pub(crate) use identity::{PROCESS_IDENTITY, process_query};
pub use oms_core::Secret;
pub use open::CONNECT_TIMEOUT;
pub(crate) use process_list::Process;
pub use process_list::transaction_list_failure;
pub(crate) use reach::{lost, unless_lost};
pub(crate) use server_assertion::ServerAssertion;
pub(crate) use server_info::variables;
pub use server_info::{Flavor, ServerInfo};
pub(crate) use session::{DESTINATION_LOCK_WAITS, SessionSetup};
pub use start_time::started_at;
