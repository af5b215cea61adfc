//! Starts an earlier release of OceanBase's stand-alone server, which ships as a Python module.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::{launch::LaunchSettings, seekdb};

const RUN: &str = "\
import signal, sys
sys.path.insert(0, sys.argv[1])
import pylibseekdb
pylibseekdb.open_with_service(sys.argv[2], int(sys.argv[3]))
signal.pause()
";

/// The start command.
pub(crate) fn command(launch: &LaunchSettings<'_>) -> Command {
    // The program is the module's own file; it is imported by the name of its directory.
    let home = launch.program.ancestors().nth(2).unwrap_or(Path::new("."));

    let mut command = Command::new(home.join("python/bin/python3"));
    command.env("TELEMETRY_ENABLED", "false");
    command.arg("-c").arg(RUN).arg(home);
    command
        .arg(launch.folder.join("data"))
        .arg(launch.port.to_string());
    command
}

/// Statements that set its parameters, to be run by `root` before any other.
pub(crate) fn parameter_statements(launch: &super::ServerOptions) -> Vec<String> {
    let own = launch.variables.iter();
    let own = own.map(|(name, value)| (name.as_str(), value.as_deref().unwrap_or("true")));
    // The server takes 1 GB unless told otherwise, too little for a source that is written to.
    let all = std::iter::once(("memory_limit", "2G"))
        .chain(seekdb::WITHOUT_DIAGNOSTICS)
        .chain(["enable_sql_audit", "enable_record_trace_log", "_ob_ash_enable"].map(|name| (name, "false")))
        .chain(own);
    all.map(|(name, value)| format!("ALTER SYSTEM SET {name} = '{value}'"))
        .collect()
}

/// The server does not start with another RPC port than that of its bootstrap.
pub(crate) const BEFORE_STOP: [&str; 2] = [
    "ALTER SYSTEM SET enable_rpc_service = 'false'",
    "ALTER SYSTEM SET rpc_port = '2882'",
];

/// Statements that open its RPC service at a port, at once, or leave it closed from the next start on.
pub(crate) fn rpc_statements(port: Option<u16>) -> Vec<String> {
    let parameters = seekdb::rpc_parameters(port).into_iter();
    parameters
        .map(|(name, value)| format!("ALTER SYSTEM SET {name} = '{value}'"))
        .collect()
}

/// The line that it logs when it has created its system tables.
const BOOTSTRAP_DONE: &[u8] = b"] cluster bootstrap success.\n";

/// Waits until the server accepts DDL after its first start. This release answers queries before it has created its system
/// tables; until then it rejects DDL with various errors, and it exited on one such statement (in one of three starts).
pub(crate) async fn wait_for_system_tables(data: &Path, bound: Duration) -> std::io::Result<bool> {
    seekdb::wait_for_log_line(data, BOOTSTRAP_DONE, bound).await
}
