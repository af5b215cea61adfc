//! Servers that are unpacked into a directory, not installed.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The directory above that of the program: `usr` of a Debian package, the root of a conda package.
pub(super) fn prefix(program: &Path) -> &Path {
    program.parent().and_then(Path::parent).unwrap_or(Path::new("/"))
}

/// The directory with the server's messages, character sets and SQL scripts.
pub(super) fn share(program: &Path) -> PathBuf {
    let mariadb = prefix(program).join("share/mariadb");
    if mariadb.is_dir() {
        mariadb
    } else {
        prefix(program).join("share/mysql")
    }
}

/// The program, told where its files are. One from another Debian release runs through that release's loader and libraries.
pub(super) fn command(program: &Path) -> Command {
    let (prefix, share) = (prefix(program), share(program));
    let libraries = prefix.join("lib/x86_64-linux-gnu");
    let loader = libraries.join("ld-linux-x86-64.so.2");
    let mut command = Command::new(program);
    let mut plugins = prefix.join("lib/plugin");
    if loader.exists() {
        command = Command::new(loader);
        command.arg("--library-path").arg(&libraries).arg(program);
        plugins = prefix.join("lib/mysql/plugin");
    }
    command.arg("--no-defaults");
    command.arg(format!("--basedir={}", prefix.display()));
    command.arg(format!("--lc-messages-dir={}", share.display()));
    command.arg(format!(
        "--character-sets-dir={}",
        share.join("charsets").display()
    ));
    command.arg(format!("--plugin-dir={}", plugins.display()));
    command
}
