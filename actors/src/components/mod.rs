//! The components of a migration project.

pub(crate) mod anti_entropy;
pub(crate) mod full_import;
pub(crate) mod full_verification;
pub(crate) mod incr_sync;
pub(crate) mod precheck;
pub(crate) mod schema_migration;
pub(crate) mod store;
pub(crate) mod switchover;
