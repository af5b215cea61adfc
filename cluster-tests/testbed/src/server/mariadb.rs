//! Prepares and starts MariaDB, from the system's package or an unpacked release.

use std::path::Path;
use std::process::Command;

use super::launch::{LaunchSettings, TestAccounts, mysqld_arguments, own_tmpdir, privileges, run};
use super::{ServerKind, unpacked};
use crate::error::{Result, TestbedError};

/// Makes a fresh data directory.
pub(crate) fn prepare(data: &Path) -> Result<()> {
    let mut command = Command::new("mariadb-install-db");
    command
        .arg("--no-defaults")
        .arg(format!("--datadir={}", data.display()));
    command.args([
        "--auth-root-authentication-method=normal",
        "--skip-test-db",
        "--skip-name-resolve",
    ]);
    command.arg("--innodb-log-file-size=32M");
    command.arg(own_tmpdir(data));
    if rustix::process::geteuid().is_root() {
        command.arg("--user=root");
    }
    run("preparing a MariaDB data directory", &mut command, None)
}

/// Makes a fresh data directory for an unpacked release, whose `mariadb-install-db` does not find its files.
pub(crate) fn prepare_unpacked(program: &Path, data: &Path) -> Result<()> {
    std::fs::create_dir_all(data).map_err(TestbedError::file(data))?;
    let share = unpacked::share(program);
    let mut script = b"CREATE DATABASE mysql;\nUSE mysql;\nSET @auth_root_socket=NULL;\n".to_vec();
    for part in ["system_tables", "performance_tables", "system_tables_data"] {
        // The scripts were renamed in release 11.
        let mut file = share.join(format!("mariadb_{part}.sql"));
        if !file.exists() {
            file = share.join(format!("mysql_{part}.sql"));
        }
        script.extend(std::fs::read(&file).map_err(TestbedError::file(&file))?);
    }
    let mut command = unpacked::command(program);
    command.args(["--bootstrap", "--innodb-log-file-size=32M"]);
    command.arg(format!("--datadir={}", data.display()));
    command.arg(own_tmpdir(data));
    if rustix::process::geteuid().is_root() {
        command.arg("--user=root");
    }
    run("preparing a MariaDB data directory", &mut command, Some(script))
}

/// Statements that create the accounts, one a line.
pub(crate) fn accounts(accounts: &TestAccounts<'_>) -> String {
    let TestAccounts { password, role } = accounts;
    format!(
        "SET sql_log_bin=0;\n\
         DELETE FROM mysql.global_priv WHERE User='' OR (User='root' AND Host<>'localhost');\n\
         FLUSH PRIVILEGES;\n\
         ALTER USER 'root'@'localhost' IDENTIFIED BY '{password}';\n\
         CREATE OR REPLACE USER 'root'@'%' IDENTIFIED BY '{password}';\n\
         GRANT ALL PRIVILEGES ON *.* TO 'root'@'%' WITH GRANT OPTION;\n\
         CREATE OR REPLACE USER 'oms'@'%' IDENTIFIED BY '{password}';\n\
         GRANT {} ON *.* TO 'oms'@'%';\n",
        privileges(*role)
    )
}

/// The start command.
pub(crate) fn command(kind: ServerKind, launch: &LaunchSettings<'_>) -> Command {
    let mut command = Command::new(launch.program);
    command.arg("--no-defaults");
    if kind != ServerKind::MariaDb {
        command = unpacked::command(launch.program);
    }
    let mut choices = vec![("innodb_log_file_size", Some("32M"))];
    if launch.options.binlog {
        choices.extend([
            ("log_bin", Some("binlog")),
            ("binlog_format", Some("ROW")),
            ("binlog_row_image", Some("FULL")),
            ("log_slave_updates", Some("1")),
        ]);
    }
    mysqld_arguments(&mut command, launch, &choices);
    command
}
