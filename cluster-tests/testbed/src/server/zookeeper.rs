//! ZooKeeper, for HBase and the releases of Kafka that need it.

use std::{path::Path, process::Command};

use super::process::ServerProcess;
use crate::{
    error::{Result, TestbedError},
    port::PortLease,
};

/// One server. Brokers wait for it by themselves. Dropping it ends it.
#[derive(Debug)]
pub(super) struct ZooKeeper {
    _process: ServerProcess,
    port: PortLease,
}

impl ZooKeeper {
    /// Starts it in a directory; `java` has its jars.
    pub(super) fn start(mut java: Command, folder: &Path) -> Result<Self> {
        let port = PortLease::take()?;
        let file = folder.join("zookeeper.properties");
        let text = format!(
            "dataDir={}\nclientPort={}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\nforceSync=no\n",
            folder.join("zookeeper").display(),
            port.port()
        );
        std::fs::write(&file, text).map_err(TestbedError::file(&file))?;
        java.arg("org.apache.zookeeper.server.ZooKeeperServerMain")
            .arg(file);
        let process = ServerProcess::spawn("zookeeper", &java, folder, &folder.join("zookeeper.log"))?;
        Ok(Self {
            _process: process,
            port,
        })
    }

    pub(super) fn port(&self) -> u16 {
        self.port.port()
    }
}
