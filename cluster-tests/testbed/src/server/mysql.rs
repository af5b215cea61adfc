//! Prepares and starts MySQL 5.7 and later.

use std::path::Path;
use std::process::Command;

use super::launch::{LaunchSettings, TestAccounts, mysqld_arguments, own_tmpdir, privileges, run};
use super::{ServerKind, unpacked};
use crate::error::Result;

/// A small redo log, by the name that the release has for its size.
fn redo_log(kind: ServerKind) -> (&'static str, &'static str) {
    match kind {
        ServerKind::Mysql57 => ("innodb_log_file_size", "24M"),
        _ => ("innodb_redo_log_capacity", "64M"),
    }
}

/// Makes a fresh data directory.
pub(crate) fn prepare(kind: ServerKind, program: &Path, data: &Path) -> Result<()> {
    let mut command = unpacked::command(program);
    command
        .arg("--initialize-insecure")
        .arg(format!("--datadir={}", data.display()));
    let (name, size) = redo_log(kind);
    command.arg("--secure-file-priv=").arg(format!("--{name}={size}"));
    command.arg(own_tmpdir(data));
    if rustix::process::geteuid().is_root() {
        command.arg("--user=root");
    }
    run("preparing a MySQL data directory", &mut command, None)
}

/// Statements that create the accounts, one a line.
pub(crate) fn accounts(accounts: &TestAccounts<'_>) -> String {
    let TestAccounts { password, role } = accounts;
    format!(
        "SET sql_log_bin=0;\n\
         ALTER USER 'root'@'localhost' IDENTIFIED BY '{password}';\n\
         CREATE USER 'root'@'%' IDENTIFIED BY '{password}';\n\
         GRANT ALL PRIVILEGES ON *.* TO 'root'@'%' WITH GRANT OPTION;\n\
         CREATE USER 'oms'@'%' IDENTIFIED BY '{password}';\n\
         GRANT {} ON *.* TO 'oms'@'%';\n",
        privileges(*role)
    )
}

/// The start command.
pub(crate) fn command(kind: ServerKind, launch: &LaunchSettings<'_>) -> Command {
    let mut command = unpacked::command(launch.program);
    let (name, size) = redo_log(kind);
    let mut choices = vec![(name, Some(size))];
    if launch.options.binlog {
        choices.extend([("log_bin", Some("binlog")), ("binlog_row_image", Some("FULL"))]);
    }
    if kind == ServerKind::Mysql57 {
        choices.push(("explicit_defaults_for_timestamp", Some("1")));
        if launch.options.binlog {
            choices.extend([("binlog_format", Some("ROW")), ("log_slave_updates", Some("1"))]);
        }
    } else {
        choices.push(("mysqlx", Some("OFF")));
        if !launch.options.binlog {
            choices.push(("skip_log_bin", None));
        }
    }
    if matches!(kind, ServerKind::Mysql80 | ServerKind::Mysql84) {
        // Handing each commit to these threads adds half to its cost when few clients write.
        choices.push(("innodb_log_writer_threads", Some("OFF")));
    }
    let gtid = launch.options.gtid && launch.options.binlog;
    let mode = if gtid { "ON" } else { "OFF" };
    choices.extend([
        ("gtid_mode", Some(mode)),
        ("enforce_gtid_consistency", Some(mode)),
    ]);
    mysqld_arguments(&mut command, launch, &choices);
    command
}
