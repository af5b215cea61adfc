//! Makes a `migrate` command a client of the node in its directory. The first command starts that node, and the last stops it.
//!
//! Each command holds a shared lock on one file. Whoever gets it exclusively is alone, and may start or stop the node.

use std::{
    fs::{self, File, TryLockError},
    path::{Path, PathBuf},
};

use oms_config::running_address;
use tokio::time::sleep;

use super::background::{self, POLL_INTERVAL};
use crate::{client::Context, error::CliError, local_node};

const LOCK_FILE: &str = "migrate.lock";

/// What becomes of a node that `migrate` has started when a command ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    /// It stops, unless it is detached or has other commands.
    StopIfUnused,
    /// It stays until it is stopped.
    Detach,
    /// It has nothing left to do.
    Stop,
}

/// A command's use of the node.
pub(super) struct Attachment {
    data_dir: PathBuf,
    lock: File,
    /// Talks to the node.
    pub(super) context: Context,
    /// No node ran when this command began.
    pub(super) has_started_node: bool,
    /// The node was started by a `migrate`, not by `omsnode start`.
    is_background: bool,
}

/// The context of the directory's node, and whether this call has started it.
async fn connect_or_start(data_dir: &Path, context: &Context) -> Result<(Context, bool), CliError> {
    if let Some(node) = local_node::connect(data_dir, context)? {
        return Ok((node, false));
    }

    let started = background::spawn(data_dir).await;
    // After a crash, another command may have been faster.
    match (local_node::connect(data_dir, context)?, started) {
        (Some(node), started) => Ok((node, started.is_ok())),
        (None, Err(error)) => Err(error),
        (None, Ok(())) => Err(background::ended_error(data_dir)),
    }
}

async fn lock_shared(lock: &File, data_dir: &Path) -> Result<(), CliError> {
    loop {
        match lock.try_lock_shared() {
            Ok(()) => return Ok(()),
            Err(TryLockError::WouldBlock) => sleep(POLL_INTERVAL).await,
            Err(TryLockError::Error(error)) => {
                return Err(CliError::io(data_dir.display().to_string())(error));
            }
        }
    }
}

impl Attachment {
    /// Connects to the directory's node, and starts one if none runs.
    pub(super) async fn begin(data_dir: &Path, context: &Context) -> Result<Self, CliError> {
        let failed = || CliError::io(data_dir.display().to_string());
        fs::create_dir_all(data_dir).map_err(failed())?;
        let lock = File::options()
            .create(true)
            .append(true)
            .read(true)
            .open(data_dir.join(LOCK_FILE));
        let lock = lock.map_err(failed())?;

        let is_alone = lock.try_lock().is_ok();
        if !is_alone {
            lock_shared(&lock, data_dir).await?;
        }
        let (context, has_started_node) = connect_or_start(data_dir, context).await?;
        if is_alone {
            // A node without a command has outlived one that was killed, and may be the fallback.
            if !has_started_node {
                background::detach(data_dir)?;
            }
            lock.unlock().map_err(failed())?;
            lock_shared(&lock, data_dir).await?;
        }

        Ok(Self {
            data_dir: data_dir.to_owned(),
            lock,
            context,
            has_started_node,
            is_background: background::is_running(data_dir),
        })
    }

    /// Whether the node that this command talks to still runs.
    pub(super) fn is_alive(&self) -> bool {
        // A file that cannot be read now says nothing about the node.
        running_address(&self.data_dir).map_or(true, |address| address.as_ref() == Some(&self.context.server))
    }

    /// Returns when the node has ended. Cancel safe.
    pub(super) async fn node_ended(&self) {
        while self.is_alive() {
            sleep(4 * POLL_INTERVAL).await;
        }
    }

    /// Whether another command has asked the node to stop.
    pub(super) fn was_stopped(&self) -> bool {
        self.is_background && background::is_unwanted(&self.data_dir)
    }

    /// Replaces the error of a lost connection by its cause, if the node has ended.
    pub(super) async fn explain(&self, error: CliError) -> CliError {
        if self.was_stopped() {
            self.node_ended().await;
            return CliError::Interrupted;
        }

        // A process that is killed may close its connections before its lock.
        if error.is_lost() {
            sleep(4 * POLL_INTERVAL).await;
        }
        match self.is_alive() {
            true => error,
            false => background::ended_error(&self.data_dir),
        }
    }

    /// Connects again after the node has ended, and starts one if none runs.
    pub(super) async fn renew(&mut self) -> Result<(), CliError> {
        self.context = connect_or_start(&self.data_dir, &self.context).await?.0;
        Ok(())
    }

    /// Ends this command's use of the node, and says whether a node goes on.
    pub(super) async fn end(self, departure: Departure) -> Result<bool, CliError> {
        let data_dir = self.data_dir.as_path();
        if departure == Departure::Detach {
            background::detach(data_dir)?;
        }

        self.lock
            .unlock()
            .map_err(CliError::io(data_dir.display().to_string()))?;
        let is_unused = !background::is_detached(data_dir) && self.lock.try_lock().is_ok();
        if background::is_running(data_dir) && (is_unused || departure == Departure::Stop) {
            background::stop(data_dir).await?;
        }

        Ok(running_address(data_dir).is_ok_and(|address| address.is_some()))
    }
}
