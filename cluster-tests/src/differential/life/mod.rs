//! The life-cycle test: runs seeded random operations on one project, from creation to release
//! (`node/docs/design/testing.md`). One such run is a "life".
//!
//! A [`LifeCyclePlan`] lists operations on the databases, the node and the project. The judge checks two rules throughout: the destination
//! never gets a row that the source never had, and whenever omsnode says caught up, equal or done, it is so. [`production`] adds two rules, and [`catalogs`] and [`warrants`] one each.

mod addresses;
mod application;
mod backup;
mod catalogs;
mod consumer;
mod ddl_effect;
mod defaults;
mod destination;
mod judge;
mod kept_rows;
mod key_values;
mod message;
mod operation;
mod postgres_ddl;
mod production;
mod project;
mod redo_log;
mod route;
mod run;
mod server_options;
mod session;
mod source;
mod stops;
mod stream;
mod switchover;
mod topic;
mod trace;
mod warrants;
mod workload;

pub use operation::{DdlMode, LifeCyclePlan, Operation};
pub use route::{DestinationKind, Route, SourceKind};
pub use run::{LifeCycleReport, run};

/// The name of the database and of the project.
const NAME: &str = "life";
/// omsnode's hidden database.
const HIDDEN: &str = "omsnode_meta";
/// The database of [`production`].
const APPLICATION: &str = "club";
/// The databases of [`kept_rows`]: one that is not selected, and that of the second project.
const RETIRED: &str = "retired";
const ARCHIVE: &str = "archived";
