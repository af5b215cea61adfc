//! Temporary directories of servers.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::error::{Result, TestbedError};

/// From statfs(2).
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

/// `OMSNODE_TESTBED_DIR`, or else the system's temporary directory.
pub(crate) fn root() -> PathBuf {
    std::env::var_os("OMSNODE_TESTBED_DIR").map_or_else(std::env::temp_dir, PathBuf::from)
}

/// A new directory for one server.
pub(super) fn folder() -> Result<TempDir> {
    folder_in(&root())
}

/// A new directory for a server that refuses tmpfs.
pub(super) fn folder_on_disk() -> Result<TempDir> {
    match rustix::fs::statfs(root()) {
        Ok(mount) if mount.f_type == TMPFS_MAGIC => folder_in(Path::new("/var/tmp")),
        _ => folder(),
    }
}

fn folder_in(root: &Path) -> Result<TempDir> {
    let folder = tempfile::Builder::new()
        .prefix("omsnode-testbed-")
        .tempdir_in(root);
    folder.map_err(TestbedError::file(root))
}
