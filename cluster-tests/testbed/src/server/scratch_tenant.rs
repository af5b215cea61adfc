//! An OceanBase tenant that already runs on this machine, and whose data tests may drop.

use std::path::PathBuf;

use super::{Server, ServerKind, ServerOptions, scratch};
use crate::{PortLease, Result, TestbedError};

/// `TENANT:PORT:PASSWORD`, with the password of the tenant's `root`.
const SETTING: &str = "TESTBED_SCRATCH_TENANT";

/// Where the tenant answers.
#[derive(Debug)]
pub(super) struct ScratchTenant {
    pub(super) name: String,
    pub(super) port: u16,
}

fn parse(setting: &str) -> Option<(ScratchTenant, String)> {
    let (name, rest) = setting.split_once(':')?;
    let (port, password) = rest.split_once(':')?;
    let tenant = ScratchTenant {
        name: name.to_owned(),
        port: port.parse().ok()?,
    };
    Some((tenant, password.to_owned()))
}

impl Server {
    /// Takes the tenant that the environment names, and takes over its account `oms`. It can be neither stopped nor started.
    pub(super) async fn attach(options: ServerOptions) -> Result<Self> {
        let setting = std::env::var(SETTING).unwrap_or_default();
        let (tenant, password) = parse(&setting)
            .ok_or_else(|| TestbedError::program(SETTING, "set it to TENANT:PORT:PASSWORD"))?;
        let server = Self {
            process: None,
            kind: ServerKind::ScratchTenant,
            options,
            program: PathBuf::new(),
            folder: scratch::folder()?,
            port: PortLease::take()?,
            rpc_port: None,
            password,
            server_id: 0,
            template: None,
            tenant: Some(tenant),
        };

        let statements = [
            "CREATE USER IF NOT EXISTS oms".to_owned(),
            format!("ALTER USER oms IDENTIFIED BY '{}'", server.password),
            "GRANT SELECT ON *.* TO oms".to_owned(),
        ];
        server.client().await?.run_all(&statements).await?;
        Ok(server)
    }
}
