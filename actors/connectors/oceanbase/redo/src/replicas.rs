//! Chooses the replica that a stream is read from.
//!
//! All replicas have the same bytes at the same LSN, and serve only committed log. So after any failure the same request goes to the
//! next one, in a circle; the running checksum would reveal a replica that differs.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::transport::{Answer, Connection, Connector, Failure, Request};
use crate::{RedoError, Replica, StreamId, Topology};

const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// A replica that is cut off from its leader answers as if the log had ended. A healthy cluster is never idle for this long.
const MAX_IDLE: Duration = Duration::from_secs(1);

/// A host and a port.
type Address = (String, u16);

fn address(replica: &Replica) -> Address {
    (replica.host.clone(), replica.port)
}

/// The tenant's topology, and one connection to each server for all streams. Every call has a timeout.
#[derive(derive_more::Debug)]
pub(crate) struct Servers {
    #[debug(skip)]
    topology: Arc<dyn Topology>,
    #[debug(skip)]
    connector: Arc<dyn Connector>,
    #[debug(skip)]
    by_address: HashMap<Address, Server>,
    timeout: Duration,
}

impl Servers {
    pub(crate) fn new(topology: Arc<dyn Topology>, connector: Arc<dyn Connector>, timeout: Duration) -> Self {
        Self {
            topology,
            connector,
            by_address: HashMap::new(),
            timeout,
        }
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) async fn streams_at(&self, scn: u64) -> Result<BTreeSet<StreamId>, RedoError> {
        let streams = self.within_timeout(self.topology.streams_at(scn)).await?;
        // New streams are announced in that one.
        if !streams.contains(&StreamId::SYSTEM) {
            return Err(RedoError::Topology(format!(
                "stream 1 is not among the streams at SCN {scn}"
            )));
        }
        Ok(streams.into_iter().collect())
    }

    pub(crate) async fn advance_log(&self, scn: u64) {
        if timeout(self.timeout, self.topology.advance_log(scn))
            .await
            .is_err()
        {
            tracing::debug!(scn, "the log was not advanced in time");
        }
    }

    async fn replicas(&self, stream: StreamId) -> Result<Vec<Replica>, RedoError> {
        self.within_timeout(self.topology.replicas(stream)).await
    }

    async fn within_timeout<T>(
        &self,
        call: impl Future<Output = Result<T, RedoError>>,
    ) -> Result<T, RedoError> {
        timeout(self.timeout, call)
            .await
            .map_err(|_| RedoError::Topology(format!("no answer within {:?}", self.timeout)))?
    }

    fn server(&mut self, replica: &Replica) -> Server {
        let server = self.by_address.entry(address(replica)).or_insert_with(|| Server {
            address: address(replica),
            connector: self.connector.clone(),
            connection: Arc::default(),
            timeout: self.timeout,
        });
        server.clone()
    }
}

/// A handle to the connection to one server. Requests take turns.
#[derive(Clone)]
struct Server {
    address: Address,
    connector: Arc<dyn Connector>,
    connection: Arc<Mutex<Option<Box<dyn Connection>>>>,
    timeout: Duration,
}

impl Server {
    async fn ask(self, stream: StreamId, reached_scn: u64, request: &Request<'_>) -> Result<Answer, Failure> {
        let limit = self.timeout;
        let (host, port) = &self.address;
        let mut idle = self.connection.lock().await;

        let exchange = async {
            // The connection is put back only in a known state.
            let mut connection = match idle.take() {
                Some(connection) => connection,
                None => self.connector.connect(host, *port).await?,
            };
            let result = connection.ask(stream, reached_scn, request).await;
            if matches!(result, Ok(_) | Err(Failure::NotReady(_) | Failure::Gone(_))) {
                *idle = Some(connection);
            }
            result
        };
        let answered = timeout(limit, exchange).await;
        answered.unwrap_or_else(|_| Err(Failure::Lost(format!("no answer within {limit:?}"))))
    }
}

/// A request for groups that runs while the groups before them are decoded.
#[derive(Debug)]
struct Prefetch {
    address: Address,
    lsn: u64,
    running: AbortOnDropHandle<Result<Answer, Failure>>,
}

impl Prefetch {
    async fn answer(self) -> Result<Answer, Failure> {
        let joined = self.running.await;
        joined.unwrap_or_else(|error| Err(Failure::Lost(error.to_string())))
    }
}

/// The replicas of one stream.
#[derive(Debug)]
pub(crate) struct ReplicaCircle {
    stream: StreamId,
    /// The one in use first.
    replicas: Vec<Replica>,
    reached_scn: u64,
    idle_since: Option<Instant>,
    prefetch: Option<Prefetch>,
}

impl ReplicaCircle {
    pub(crate) fn new(stream: StreamId, reached_scn: u64) -> Self {
        Self {
            stream,
            replicas: Vec::new(),
            reached_scn,
            idle_since: None,
            prefetch: None,
        }
    }

    pub(crate) fn stream(&self) -> StreamId {
        self.stream
    }

    pub(crate) fn current(&self) -> Option<&Replica> {
        self.replicas.first()
    }

    /// Notes the SCN that has been read, by which a server finds the log in its archive.
    pub(crate) fn reached(&mut self, scn: u64) {
        self.reached_scn = self.reached_scn.max(scn);
    }

    /// Asks the current replica for the groups from an LSN on, in a task. [`Self::ask`] takes the outcome as that replica's.
    pub(crate) fn prefetch(&mut self, servers: &mut Servers, lsn: u64) {
        let Some(replica) = self.replicas.first() else {
            return;
        };
        let server = servers.server(replica);
        let stream = self.stream;
        let reached_scn = self.reached_scn;

        let asking = async move { server.ask(stream, reached_scn, &Request::Groups { lsn }).await };
        self.prefetch = Some(Prefetch {
            address: address(replica),
            lsn,
            running: AbortOnDropHandle::new(tokio::spawn(asking)),
        });
    }

    pub(crate) fn has_prefetch(&self) -> bool {
        self.prefetch.is_some()
    }

    /// Asks the replicas in turn until one answers. Failures that may pass are retried until the timeout.
    pub(crate) async fn ask(
        &mut self,
        servers: &mut Servers,
        request: &Request<'_>,
    ) -> Result<Answer, RedoError> {
        let began = Instant::now();
        let mut pause = FIRST_PAUSE;
        let mut is_last_round = false;
        if self.replicas.is_empty() {
            self.replicas = servers.replicas(self.stream).await?;
        }

        loop {
            let failures = match self.ask_each(servers, request).await {
                Ok(answer) => return Ok(answer),
                Err(failures) => failures,
            };

            let listed = servers.replicas(self.stream).await?;
            let has_new = listed
                .iter()
                .any(|new| self.replicas.iter().all(|old| address(old) != address(new)));
            self.replicas = listed;

            let is_overdue = began.elapsed() >= servers.timeout;
            let may_pass = !is_overdue && failures.iter().any(|(_, failure)| failure.may_pass());
            if is_last_round || !(has_new || may_pass) {
                return Err(self.error(request, &failures));
            }
            is_last_round = is_overdue;

            sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    async fn ask_each(
        &mut self,
        servers: &mut Servers,
        request: &Request<'_>,
    ) -> Result<Answer, Vec<(Address, Failure)>> {
        let mut failures = Vec::new();
        while failures.len() < self.replicas.len()
            && let Some(replica) = self.replicas.first()
        {
            // A request for earlier groups leaves the prefetch for later.
            let reached = self
                .prefetch
                .take_if(|prefetch| matches!(request, Request::Groups { lsn } if *lsn >= prefetch.lsn));
            let fitting = reached
                .filter(|prefetch| prefetch.lsn == request.lsn() && prefetch.address == address(replica));
            let answered = match fitting {
                Some(prefetch) => prefetch.answer().await,
                None => {
                    servers
                        .server(replica)
                        .ask(self.stream, self.reached_scn, request)
                        .await
                }
            };

            match answered {
                Ok(answer) => {
                    self.leave_if_idle(answer.bytes.is_empty());
                    return Ok(answer);
                }
                Err(failure) => {
                    tracing::debug!(stream = self.stream.0, replica.host, replica.port, %failure, "a replica failed");
                    failures.push((address(replica), failure));
                    self.replicas.rotate_left(1);
                }
            }
        }
        Err(failures)
    }

    fn leave_if_idle(&mut self, is_idle: bool) {
        if !is_idle {
            self.idle_since = None;
        } else if self.idle_since.get_or_insert_with(Instant::now).elapsed() > MAX_IDLE {
            self.idle_since = None;
            self.replicas.rotate_left(1);
        }
    }

    fn error(&self, request: &Request<'_>, failures: &[(Address, Failure)]) -> RedoError {
        let stream = self.stream;
        if failures.is_empty() {
            return RedoError::LogGone {
                stream,
                reason: "no server holds the stream".to_owned(),
            };
        }

        let reasons: Vec<_> = failures
            .iter()
            .map(|((host, port), failure)| format!("{host}:{port}: {failure}"))
            .collect();
        let reason = reasons.join("; ");
        let any = |is_kind: fn(&Failure) -> bool| failures.iter().any(|(_, failure)| is_kind(failure));
        if any(|failure| matches!(failure, Failure::Gone(_))) {
            RedoError::LogGone { stream, reason }
        } else if any(|failure| matches!(failure, Failure::Malformed(_))) {
            RedoError::UnknownFormat {
                stream,
                lsn: request.lsn(),
                reason,
            }
        } else {
            RedoError::Unreachable { stream, reason }
        }
    }
}
