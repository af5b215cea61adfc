//! A copy of a server's data, with which every turn begins.

use std::path::PathBuf;

use anyhow::Context;

use super::{DATABASE, TABLES, Tool};
use oms_testbed::Server;

/// A destination whose data directory can be set back.
#[derive(Debug)]
pub(super) struct Kept {
    folder: tempfile::TempDir,
}

impl Kept {
    /// Stops the server and keeps a copy of its data.
    pub(super) async fn of(server: &mut Server) -> anyhow::Result<Self> {
        server.stop().await?;
        let kept = Self {
            folder: tempfile::tempdir_in(server.data_folder().parent().context("a directory")?)?,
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
        for table in TABLES {
            let sql = format!("SELECT SUM(LENGTH(c)), SUM(k) FROM {DATABASE}.{table}");
            client.query_drop(&sql).await?;
        }
        Ok(client.close().await?)
    }
}

async fn copy(from: &std::path::Path, to: &std::path::Path) -> anyhow::Result<()> {
    let tool = Tool::new("cp").args(["-a", "--reflink=auto"]).arg(from).arg(to);
    tool.run().await.map(drop)
}
