//! The entries of a node's data directory and their file permissions.

use std::{
    fs::{self, DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::Path,
};

use oms_config::{ADDRESS_FILE, LOCAL_TOKEN_FILE};

use crate::{cluster::disk_probe::PROBE_FILE, observability::monitoring::HISTORY_DIR};

/// The logs of components.
pub(crate) const LOGS_DIR: &str = "logs";
/// The names of a node's own entries. Metadata that a recovery has put aside has `meta` and more.
const NODE_ENTRIES: [&str; 16] = [
    "lock",
    PROBE_FILE,
    ADDRESS_FILE,
    // Of `omsnode migrate` and `omsnode assess`.
    "migrate.lock",
    "migrate.node",
    "blockers.json",
    "identity",
    "identity.new",
    "secret.key",
    "secret.new",
    "meta",
    "store",
    "omsnode.log",
    LOCAL_TOKEN_FILE,
    LOGS_DIR,
    HISTORY_DIR,
];

/// Names the directory for a person on another machine.
pub(crate) fn location(dir: &Path) -> String {
    let path = fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());

    match fs::read_to_string("/proc/sys/kernel/hostname") {
        Ok(host) => format!("{} on {}", path.display(), host.trim()),
        Err(_) => path.display().to_string(),
    }
}

/// Creates a directory that only its owner can enter, with those above it.
pub(crate) fn create_private(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Takes all rights of group and others from what the node keeps, and from the directory itself unless others keep things in it.
pub(crate) fn make_private(dir: &Path) -> io::Result<()> {
    let mut is_shared = fs::metadata(dir)?.permissions().mode() & 0o1000 != 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_put_aside = name.starts_with("meta") && entry.path().join("db").exists();
        match NODE_ENTRIES.contains(&name.as_str()) || is_put_aside {
            true => restrict_all(&entry.path())?,
            false => is_shared |= name != "lost+found",
        }
    }
    if is_shared { Ok(()) } else { restrict(dir) }
}

fn restrict(path: &Path) -> io::Result<()> {
    match fs::metadata(path)?.permissions().mode() {
        mode if mode & 0o077 == 0 => Ok(()),
        mode => fs::set_permissions(path, Permissions::from_mode(mode & !0o077)),
    }
}

/// Restricts a path recursively; the target of a symbolic link is restricted too, but not entered.
fn restrict_all(path: &Path) -> io::Result<()> {
    restrict(path)?;
    match fs::symlink_metadata(path)?.is_dir() {
        true => fs::read_dir(path)?.try_for_each(|entry| restrict_all(&entry?.path())),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_the_nodes_becomes_private() {
        let dir = tempfile::tempdir().unwrap();
        let mode = |name: &str| fs::metadata(dir.path().join(name)).unwrap().permissions().mode() & 0o777;
        fs::create_dir_all(dir.path().join("store/p_1")).unwrap();
        for name in ["store/p_1/1.seg", "notes.txt"] {
            fs::write(dir.path().join(name), "").unwrap();
        }
        for name in ["", "store", "store/p_1/1.seg", "notes.txt"] {
            fs::set_permissions(dir.path().join(name), Permissions::from_mode(0o755)).unwrap();
        }
        make_private(dir.path()).unwrap();
        assert_eq!(
            ["", "store", "store/p_1/1.seg", "notes.txt"].map(mode),
            [0o755, 0o700, 0o700, 0o755]
        );
        fs::remove_file(dir.path().join("notes.txt")).unwrap();
        make_private(dir.path()).unwrap();
        assert_eq!(mode(""), 0o700);
    }
}
