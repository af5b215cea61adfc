//! OceanBase's stand-alone server. It listens on all interfaces and begins without a password, so the password is set
//! as soon as it answers.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Seek as _, SeekFrom};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::launch::{LaunchSettings, TestAccounts, privileges};

/// The state of the data directory at a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartMode {
    /// Empty.
    Bootstrap,
    /// The data of the server's previous run.
    Restart,
    /// Like `Restart`, but it began as a copy of a template: nobody reads its log for the loading of packages.
    Prepared,
}

/// Turns off diagnostics that no test reads and that cost processor time.
pub(super) const WITHOUT_DIAGNOSTICS: [(&str, &str); 2] = [
    ("enable_perf_event", "false"),
    ("_enable_memleak_light_backtrace", "false"),
];

/// The parameters of every bootstrap, besides [`WITHOUT_DIAGNOSTICS`].
pub(super) const PARAMETERS: [(&str, &str); 6] = [
    ("memory_budget", "2G"),
    ("log_disk_size", "2G"),
    ("datafile_size", "64M"),
    ("datafile_next", "64M"),
    ("datafile_maxsize", "20G"),
    // A template that is prepared at the hour of the daily major compaction would pass it on to every copy.
    ("major_freeze_duty_time", "disable"),
];

/// The start command. Parameters are stored by the server, so a restart needs only ports and directory.
pub(crate) fn command(launch: &LaunchSettings<'_>, start: StartMode) -> Command {
    let mut command = Command::new(launch.program);
    command.env("TELEMETRY_ENABLED", "false");
    command.arg("--nodaemon");
    command.arg("--port").arg(launch.port.to_string());
    command.arg("--base-dir").arg(launch.folder.join("data"));
    if start == StartMode::Prepared {
        command.args(["--log-level", "WARN"]);
        // By default its allocator gives memory back after a second, and every DDL statement faults it in again.
        command.env("JE_MALLOC_CONF", "dirty_decay_ms:30000,narenas:2");
    }
    if start == StartMode::Bootstrap {
        let mut parameters: BTreeMap<&str, &str> = BTreeMap::from(PARAMETERS);
        parameters.extend(WITHOUT_DIAGNOSTICS);
        for (name, value) in &launch.options.variables {
            parameters.insert(name, value.as_deref().unwrap_or("true"));
        }
        for (name, value) in parameters {
            command.arg("--parameter").arg(format!("{name}={value}"));
        }
    }
    for (name, value) in rpc_parameters(launch.rpc_port) {
        command.arg("--parameter").arg(format!("{name}={value}"));
    }
    command
}

/// The parameters that open the RPC service at a port, or close it.
pub(super) fn rpc_parameters(port: Option<u16>) -> Vec<(&'static str, String)> {
    let enabled = ("enable_rpc_service", port.is_some().to_string());
    let port = port.map(|port| ("rpc_port", port.to_string()));
    port.into_iter().chain([enabled]).collect()
}

/// The line that the server logs every three seconds once it has loaded its packages.
const LOADED: &[u8] = b"sys package already loaded\n";
/// Bytes of the log's tail to search; more than the server logs in three seconds.
const LOOK_BACK: u64 = 16 << 20;

/// Waits until the server has loaded its packages, which begins some seconds after its first start. If it exits meanwhile,
/// that DDL's lock is restored at the next start and blocks other DDL (for more than five minutes, seen once).
pub(crate) async fn wait_for_packages(data: &Path, bound: Duration) -> std::io::Result<bool> {
    wait_for_log_line(data, LOADED, bound).await
}

/// Waits until the running server has logged a line that ends with `words`. Returns false after `bound`.
pub(super) async fn wait_for_log_line(data: &Path, words: &[u8], bound: Duration) -> std::io::Result<bool> {
    let end = Instant::now() + bound;
    let mut log = BufReader::new(File::open(data.join("log/seekdb.log"))?);
    let length = log.get_ref().metadata()?.len();
    log.seek(SeekFrom::Start(length.saturating_sub(LOOK_BACK)))?;
    let mut line = Vec::new();
    loop {
        // The last line may still be written.
        if log.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            if line.ends_with(words) {
                return Ok(true);
            }
            line.clear();
        } else if Instant::now() > end {
            return Ok(false);
        } else {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Flushes the memtables of a server without a password, so that a start need not replay its whole redo log.
pub(super) async fn flush_memtables(port: u16) -> crate::Result<()> {
    let mut client = crate::Client::connect_to("127.0.0.1", port, "root", "").await?;
    client.query_drop("ALTER SYSTEM MINOR FREEZE").await?;
    // The flush runs in the background. What it has not written by then is replayed.
    tokio::time::sleep(Duration::from_secs(6)).await;
    client.close().await
}

/// Statements that set the passwords, to be run by `root` with an empty one; the last sets `root`'s.
pub(crate) fn account_statements(accounts: &TestAccounts<'_>) -> Vec<String> {
    let TestAccounts { password, role } = accounts;
    // No binlog, hence no replication privileges to give. TRIGGER and EXECUTE show triggers and routines.
    let privileges = match role {
        super::Role::Source => "SELECT, TRIGGER, EXECUTE",
        super::Role::Destination => privileges(*role),
    };
    vec![
        // The first DDL statement after the start is slow to be published, and a client that is killed meanwhile jams the
        // server (3 of 127 tries, 0 of 167 after these statements): tests that kill clients shall not find the server's
        // defect instead of ours.
        "CREATE DATABASE IF NOT EXISTS first_definitions".to_owned(),
        "CREATE TABLE IF NOT EXISTS first_definitions.one (id INT PRIMARY KEY)".to_owned(),
        "DROP DATABASE IF EXISTS first_definitions".to_owned(),
        format!("CREATE USER IF NOT EXISTS 'oms'@'%' IDENTIFIED BY '{password}'"),
        format!("GRANT {privileges} ON *.* TO 'oms'@'%'"),
        format!("ALTER USER root IDENTIFIED BY '{password}'"),
    ]
}
