//! The recent log lines of a component.

use std::{collections::VecDeque, path::Path, sync::Arc};

use oms_core::ComponentId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::broadcast;

use super::{Clock, log_file::LogFile};

/// Lines kept for readers that come late.
const MAX_KEPT_LINES: usize = 2_000;
/// Lines a slow follower may fall behind before it loses some.
const FOLLOWER_BUFFER_LINES: usize = 512;

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogLevel {
    /// Normal.
    Info,
    /// Worth a look.
    Warn,
    /// Something failed.
    Error,
}

impl LogLevel {
    /// The level's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Info => "INFO",
            Self::Warn => "WARN",
            Self::Error => "ERROR",
        }
    }
}

/// One line of a component's log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogLine {
    /// When, in milliseconds since the epoch.
    pub at_ms: i64,
    /// The severity.
    pub level: LogLevel,
    /// The text. Never row values or secrets.
    pub message: String,
}

/// The log of one component: the latest lines in memory and in a file, and every line in the daemon's log.
pub struct ComponentLog {
    id: ComponentId,
    clock: Arc<dyn Clock>,
    lines: Mutex<VecDeque<LogLine>>,
    file: Option<LogFile>,
    follow: broadcast::Sender<LogLine>,
}

impl ComponentLog {
    /// An empty log.
    pub fn new(id: ComponentId, clock: Arc<dyn Clock>) -> Self {
        Self {
            id,
            clock,
            lines: Mutex::new(VecDeque::new()),
            file: None,
            follow: broadcast::channel(FOLLOWER_BUFFER_LINES).0,
        }
    }

    /// The log that is kept in a file of this directory, with the lines that are there.
    pub fn kept_in(dir: &Path, id: ComponentId, clock: Arc<dyn Clock>) -> Self {
        let file = LogFile::new(dir, &id);
        let mut lines = file.read();
        lines.drain(..lines.len().saturating_sub(MAX_KEPT_LINES));
        Self {
            lines: Mutex::new(lines),
            file: Some(file),
            ..Self::new(id, clock)
        }
    }

    /// Writes a line.
    pub fn info(&self, message: impl Into<String>) {
        self.write(LogLevel::Info, message.into());
    }

    /// Writes a warning.
    pub fn warn(&self, message: impl Into<String>) {
        self.write(LogLevel::Warn, message.into());
    }

    /// Writes an error.
    pub fn error(&self, message: impl Into<String>) {
        self.write(LogLevel::Error, message.into());
    }

    fn write(&self, level: LogLevel, message: String) {
        let component = &self.id;
        match level {
            LogLevel::Info => tracing::info!(%component, "{message}"),
            LogLevel::Warn => tracing::warn!(%component, "{message}"),
            LogLevel::Error => tracing::error!(%component, "{message}"),
        }
        let line = LogLine {
            at_ms: self.clock.now_ms(),
            level,
            message,
        };
        let mut lines = self.lines.lock();
        if lines.len() == MAX_KEPT_LINES {
            lines.pop_front();
        }
        lines.push_back(line.clone());
        if let Some(Err(error)) = self.file.as_ref().map(|file| file.append(&line)) {
            tracing::debug!(%component, "the line is not kept in its file: {error}");
        }
        // Sent under the lock, so that a follower sees every line once. No follower is no error.
        let _ = self.follow.send(line);
    }

    /// The latest `count` lines, oldest first, and a receiver of the lines after them.
    pub fn tail(&self, count: usize) -> (Vec<LogLine>, broadcast::Receiver<LogLine>) {
        let lines = self.lines.lock();
        let skip = lines.len().saturating_sub(count);
        (
            lines.iter().skip(skip).cloned().collect(),
            self.follow.subscribe(),
        )
    }
}
