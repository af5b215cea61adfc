//! Opens connections and classifies their errors.

mod answer_timer;
mod batch;
mod clock;
mod conn;
mod driver;
mod endpoint;
mod facts;
pub(crate) mod failure;
mod greeting;
mod identity;
pub(crate) mod keepalive;
mod oceanbase_errors;
mod open;
mod process_list;
mod server_assertion;
mod server_info;
mod session;
mod session_effect;
mod start_time;
mod watch;

pub use batch::{bound, query_batch};
pub(crate) use clock::clock_offset_us;
pub use conn::{Conn, ConnectionPool, connect};
pub(crate) use conn::{Purpose, connect_for};
pub use driver::{DriverConnection, Results};
pub use endpoint::Endpoint;
pub(crate) use failure::ErrorClass;
pub use failure::{NOT_FOUND_ERRORS, catalog_failure, failure, is_refusal};
pub(crate) use identity::PROCESS_IDENTITY;
pub use identity::identity;
pub use oms_core::Secret;
pub use oms_session::{
    Side,
    tls::{ClientCertificate, TlsMode, TlsSettings},
};
pub use open::CONNECT_TIMEOUT;
pub(crate) use process_list::Process;
pub use process_list::transaction_list_failure;
pub(crate) use server_assertion::ServerAssertion;
pub use server_info::{Flavor, ServerInfo};
pub(crate) use server_info::{oceanbase_release, release_numbers, variables};
pub(crate) use session::{DESTINATION_LOCK_WAITS, IdleLimit, SessionSetup};
pub use start_time::started_at;
pub(crate) use watch::{lost, unless_lost};
