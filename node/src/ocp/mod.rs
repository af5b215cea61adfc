//! OceanBase Cloud Platform (OCP), as a directory of clusters and tenants.

mod answers;
mod client;
mod directory;

pub(crate) use client::{OcpClient, base_url};
pub(crate) use directory::{account, find_cluster};
