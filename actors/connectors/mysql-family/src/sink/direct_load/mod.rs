//! OceanBase's direct load, which commits by itself and therefore goes into a staging table.
//!
//! `node/docs/design/direct-load.md` explains why a former owner's load cannot land.

mod eligibility;
mod loader;
mod names;
mod recovery;
mod staging;

pub(super) use eligibility::server_obstacle;
pub(super) use loader::MysqlDirectLoader;
pub(super) use recovery::forget;

use oms_core::{ComponentId, ComponentKind, Failure, codes};

use crate::connection::{Flavor, ServerInfo};

/// Whether the component can have staging tables at this server.
pub(super) fn applies(server: &ServerInfo, component: &ComponentId) -> bool {
    server.flavor == Flavor::OceanBase && component.kind() == ComponentKind::FullImport
}

fn unavailable(reason: impl Into<String>) -> Failure {
    Failure::new(codes::import::NO_DIRECT_LOAD, reason)
}
