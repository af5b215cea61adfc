//! Saves a destination's data directory, and restores it before each measurement.

use std::path::PathBuf;

use anyhow::Context;

use super::{ExternalTool, Workload};
use oms_testbed::Server;

/// A destination whose data directory can be set back.
#[derive(Debug)]
pub(super) struct SavedDataDirectory {
    folder: tempfile::TempDir,
    warming: Vec<String>,
}

impl SavedDataDirectory {
    /// Stops the server and keeps a copy of its data.
    pub(super) async fn save(server: &mut Server, workload: Workload) -> anyhow::Result<Self> {
        server.stop().await?;
        let kept = Self {
            folder: tempfile::tempdir_in(server.data_folder().parent().context("a directory")?)?,
            warming: workload.warming(),
        };
        copy(&server.data_folder(), &kept.copy()).await?;
        Ok(kept)
    }

    fn copy(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Starts the server, which has ended, with the data of the copy, and reads the tables into its cache.
    pub(super) async fn restore(&self, server: &mut Server) -> anyhow::Result<()> {
        std::fs::remove_dir_all(server.data_folder())?;
        copy(&self.copy(), &server.data_folder()).await?;
        server.restart().await?;
        let mut client = server.client().await?;
        client.run_all(&self.warming).await?;
        Ok(client.close().await?)
    }
}

async fn copy(from: &std::path::Path, to: &std::path::Path) -> anyhow::Result<()> {
    let tool = ExternalTool::new("cp")
        .args(["-a", "--reflink=auto"])
        .arg(from)
        .arg(to);
    tool.run().await.map(drop)
}
