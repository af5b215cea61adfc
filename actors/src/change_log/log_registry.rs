//! The registry in which components look up a project's change log.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use oms_changelog::{ChangeLog, ChangeLogError, LogId, LogReader, LogRecord, LogSeq, ReadFrom};
use oms_core::Failure;
use oms_types::ProjectId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    failure_of,
    other_nodes::{LogConsumer, LogStart, LogStream, NoOtherNodes, OtherNodes},
    preview::{LogPreview, PreviewReader},
};

/// A change log that a Store on this node has open.
#[derive(Clone)]
pub struct OpenLog {
    /// The log.
    pub log: Arc<dyn ChangeLog>,
    /// The log's identity: another one each time a log is recreated.
    pub log_id: LogId,
    pub(crate) preview: LogPreview,
    /// Cancelled when a reader stands inside one of its polling cycles. The Store then begins a log at the applied position.
    pub(crate) misaligned: CancellationToken,
}

impl OpenLog {
    /// A log as a Store puts it up.
    pub fn new(log: Arc<dyn ChangeLog>, log_id: LogId) -> Self {
        Self {
            log,
            log_id,
            preview: LogPreview::default(),
            misaligned: CancellationToken::new(),
        }
    }

    /// A reader for incremental synchronization: at `from.next` if that is of this log, otherwise
    /// after `from.position`.
    ///
    /// # Errors
    /// `OMS-STORE-0004` when the log does not reach back, `OMS-STORE-0007` when it has not come as far,
    /// `OMS-STORE-0005` when the position does not compare with those of the log, or must be exact and is not.
    pub async fn open_reader(&self, from: &LogStart) -> Result<Box<dyn LogReader>, ChangeLogError> {
        let start = match from.next {
            Some((log_id, seq)) if log_id == self.log_id => ReadFrom::Seq(seq),
            _ if from.exact => ReadFrom::Position(from.position.clone()),
            _ => ReadFrom::Behind(from.position.clone()),
        };
        let opened = self.log.open_reader(start).await;
        if from.exact && matches!(opened, Err(ChangeLogError::PositionUnknown { .. })) {
            self.misaligned.cancel();
        }
        opened
    }

    /// Says that incremental synchronization, which the log knows by this name, will not ask for a record before this one.
    pub async fn needs_from(&self, consumer: &str, seq: LogSeq) -> Result<(), Failure> {
        match self.log.set_low_watermark(consumer, seq).await {
            // Purged: its applied position, which is exact where this number lags, has let the Store reclaim more.
            Ok(()) | Err(ChangeLogError::Closed | ChangeLogError::SeqPurged { .. }) => Ok(()),
            Err(error) => Err(failure_of(error)),
        }
    }
}

/// The change logs that are open on this node, by project, and access to those on other nodes.
pub struct LogRegistry {
    others: Arc<dyn OtherNodes>,
    logs: watch::Sender<BTreeMap<ProjectId, OpenLog>>,
}

impl Default for LogRegistry {
    /// the registry of a node without others.
    fn default() -> Self {
        Self::new(Arc::new(NoOtherNodes))
    }
}

impl LogRegistry {
    /// An empty registry of a node among others.
    pub fn new(others: Arc<dyn OtherNodes>) -> Self {
        Self {
            others,
            logs: watch::Sender::default(),
        }
    }

    /// The way to other nodes.
    pub(crate) fn others(&self) -> &dyn OtherNodes {
        &*self.others
    }

    /// Puts a log up. It is taken down when the guard is dropped.
    pub fn put(self: &Arc<Self>, project: ProjectId, log: OpenLog) -> LogRegistration {
        self.logs.send_modify(|logs| {
            logs.insert(project.clone(), log);
        });
        LogRegistration {
            log_registry: self.clone(),
            project,
        }
    }

    /// Waits until the project's log is up on this node. Cancel safe.
    pub async fn wait_for(&self, project: &ProjectId) -> OpenLog {
        let mut logs = self.logs.subscribe();
        loop {
            if let Some(log) = logs.borrow_and_update().get(project) {
                return log.clone();
            }
            // The sender lives as long as `self`.
            let _ = logs.changed().await;
        }
    }

    /// The project's log, if it is up on this node.
    pub fn get(&self, project: &ProjectId) -> Option<OpenLog> {
        self.logs.borrow().get(project).cloned()
    }
}

/// Removes a log from the [`LogRegistry`] when dropped.
pub struct LogRegistration {
    log_registry: Arc<LogRegistry>,
    project: ProjectId,
}

impl Drop for LogRegistration {
    fn drop(&mut self) {
        self.log_registry.logs.send_modify(|logs| {
            logs.remove(&self.project);
        });
    }
}

/// A [`LogStream`] over a change log on this node.
pub(crate) struct LocalStream {
    open_log: OpenLog,
    reader: PreviewReader,
    consumer: String,
}

impl LocalStream {
    pub(crate) async fn open(open_log: OpenLog, from: &LogStart) -> Result<Box<dyn LogStream>, Failure> {
        let reader = open_log.open_reader(from).await.map_err(failure_of)?;
        Ok(Box::new(Self {
            reader: open_log.preview.ahead_of(reader),
            open_log,
            consumer: from.consumer.clone(),
        }))
    }
}

#[async_trait]
impl LogStream for LocalStream {
    fn log_id(&self) -> LogId {
        self.open_log.log_id
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Vec<LogRecord>, Failure> {
        self.reader.next_batch(max_bytes).await.map_err(failure_of)
    }

    fn unconfirmed(&self) -> Option<LogSeq> {
        self.reader.unconfirmed()
    }

    fn consumer(&self) -> Arc<dyn LogConsumer> {
        Arc::new(LocalConsumer(self.open_log.clone(), self.consumer.clone()))
    }
}

struct LocalConsumer(OpenLog, String);

#[async_trait]
impl LogConsumer for LocalConsumer {
    async fn needs_from(&self, seq: LogSeq) -> Result<(), Failure> {
        self.0.needs_from(&self.1, seq).await
    }
}
