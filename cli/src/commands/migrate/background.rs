//! The node of a migration, as a process of its own that no terminal ends.
//!
//! It locks its [marker file](MARKER_FILE) for as long as it lives, and stops when that is removed. So its owner needs no
//! process id to stop it, and deleting the directory leaves no process behind.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::Path,
    process::Stdio,
    time::Duration,
};

use oms_config::NodeConfig;
use oms_node::{Daemon, StopReason};
use oms_telemetry::TelemetryGuard;
use oms_types::{ErrorCode, codes};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
    time::sleep,
};

use crate::{
    commands::start::{message_of, start_logging},
    error::CliError,
    exit::Exit,
    output::Output,
    signals::ShutdownSignals,
};

/// Empty, or [`DETACHED`].
const MARKER_FILE: &str = "migrate.node";
/// The node stays when the last command has ended. This outlasts a crash, until the node is stopped.
const DETACHED: &str = "detached\n";
const LOG_FILE: &str = "omsnode.log";
/// The node's one line of output, unless that is an error code with its message.
const READY: &str = "ready";
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MARKER_POLL_INTERVAL: Duration = Duration::from_millis(200);

fn io_error(data_dir: &Path) -> impl FnOnce(io::Error) -> CliError {
    CliError::io(data_dir.display().to_string())
}

/// Starts a node in this process. It logs to a file in its directory.
pub(super) async fn start_daemon(data_dir: &Path) -> Result<(TelemetryGuard, Daemon), CliError> {
    let config = NodeConfig {
        data_dir: data_dir.to_owned(),
        listen: "127.0.0.1:0".to_owned(),
        ..NodeConfig::default()
    };
    let telemetry = start_logging(&config, Some(data_dir.join(LOG_FILE)))?;

    let started = Box::pin(Daemon::start(&config)).await;
    let daemon = started.map_err(|e| CliError::Daemon {
        code: e.code(),
        message: message_of(&e),
    })?;
    Ok((telemetry, daemon))
}

/// The work of the node's process, which [`spawn`] has started.
pub(super) async fn serve(data_dir: &Path, out: &Output) -> Result<Exit, CliError> {
    // Fails only for the leader of a process group, which `spawn` does not make it.
    let _ = rustix::process::setsid();
    let mut signals = ShutdownSignals::listen()?;

    let started = Box::pin(start_daemon(data_dir)).await;
    let (_telemetry, mut daemon) = started.inspect_err(|error| {
        let _ = out.line(&format!("{} {error}", error.code().unwrap_or_default()));
    })?;

    let path = data_dir.join(MARKER_FILE);
    let marker = File::options().create(true).append(true).open(&path);
    let marker = marker.map_err(io_error(data_dir))?;
    marker.lock().map_err(io_error(data_dir))?;
    // The lock must outlast the metadata's own, which only the end of the process is sure to release.
    std::mem::forget(marker);
    // The command that waits for this line may have died.
    let _ = out.line(READY);

    let removed = async {
        while !matches!(path.try_exists(), Ok(false)) {
            sleep(MARKER_POLL_INTERVAL).await;
        }
    };
    let reason = tokio::select! {
        reason = daemon.ended() => reason,
        () = removed => StopReason::Asked,
        () = signals.next() => StopReason::Asked,
    };

    tokio::select! {
        () = Box::pin(daemon.stop()) => {}
        () = signals.next() => {}
    }
    match reason {
        StopReason::Asked => Ok(Exit::Ok),
        StopReason::Failed { code, message } => Err(CliError::Daemon { code, message }),
    }
}

/// Starts the node's process, and returns when its API answers.
pub(super) async fn spawn(data_dir: &Path) -> Result<(), CliError> {
    let data_dir = fs::canonicalize(data_dir).map_err(io_error(data_dir))?;
    let log = File::options()
        .create(true)
        .append(true)
        .open(data_dir.join(LOG_FILE));

    let mut child = Command::new(std::env::current_exe().map_err(CliError::io("this program"))?)
        .args(["migrate", "--serve", "--data-dir"])
        .arg(&data_dir)
        .current_dir(&data_dir)
        .env_remove("OMSNODE_SOURCE_PASSWORD")
        .env_remove("OMSNODE_DESTINATION_PASSWORD")
        .env_remove("OMSNODE_CREDENTIALS")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log.map_err(io_error(&data_dir))?)
        .spawn()
        .map_err(CliError::io("starting the node"))?;

    let mut line = String::new();
    if let Some(output) = child.stdout.take() {
        let read = BufReader::new(output).read_line(&mut line).await;
        read.map_err(CliError::io("starting the node"))?;
    }
    if line.trim_end() == READY {
        return Ok(());
    }

    let refusal = line.trim_end().split_once(' ');
    Err(
        match refusal.and_then(|(code, message)| Some((ErrorCode::find(code)?, message))) {
            Some((code, message)) => CliError::Daemon {
                code,
                message: message.to_owned(),
            },
            None => ended_error(&data_dir),
        },
    )
}

/// The error for a node that has ended without being asked to.
pub(super) fn ended_error(data_dir: &Path) -> CliError {
    CliError::Daemon {
        code: codes::cluster::NODE_STOPPED,
        message: format!(
            "the node has ended; its log is {}",
            data_dir.join(LOG_FILE).display()
        ),
    }
}

fn is_locked(marker: &File) -> bool {
    matches!(marker.try_lock_shared(), Err(TryLockError::WouldBlock))
}

/// Whether the directory's node runs and was started by `migrate`, not by `omsnode start`.
pub(super) fn is_running(data_dir: &Path) -> bool {
    File::open(data_dir.join(MARKER_FILE)).is_ok_and(|marker| is_locked(&marker))
}

/// Whether the marker is missing, which asks the node to stop.
pub(super) fn is_unwanted(data_dir: &Path) -> bool {
    !data_dir.join(MARKER_FILE).exists()
}

pub(super) fn is_detached(data_dir: &Path) -> bool {
    fs::read_to_string(data_dir.join(MARKER_FILE)).is_ok_and(|text| text == DETACHED)
}

/// Lets a running node stay until it is stopped.
pub(super) fn detach(data_dir: &Path) -> Result<(), CliError> {
    match is_running(data_dir) {
        true => fs::write(data_dir.join(MARKER_FILE), DETACHED).map_err(io_error(data_dir)),
        false => Ok(()),
    }
}

/// Stops the node, and returns when its process has ended.
pub(super) async fn stop(data_dir: &Path) -> Result<(), CliError> {
    let path = data_dir.join(MARKER_FILE);
    let Ok(marker) = File::open(&path) else {
        return Ok(());
    };
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io_error(data_dir)(error)),
        _ => {}
    }

    while is_locked(&marker) {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
