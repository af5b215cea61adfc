//! Serves a history's logs from three replicas. Unreliable ones lag by different amounts, fail at random, and one is dead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::history::History;
use super::log::{GROUP_HEADER_BYTES, Log};
use crate::decode::Dialect;
use crate::transport::{Answer, Connection, Connector, Failure, Request};
use crate::{RedoError, Replica, StreamId, Topology};

const ANSWER_BYTES: u64 = 16 << 20;

pub(super) struct Servers {
    history: History,
    faults: Option<Mutex<Faults>>,
    deleted: Mutex<BTreeSet<StreamId>>,
    /// The size at which a reliable replica ends an answer.
    answer_bytes: u64,
    /// The stream and LSN of each answer with groups.
    pub(super) served: Mutex<Vec<(StreamId, u64)>>,
}

struct Faults {
    random: StdRng,
    dead_port: u16,
    /// How many groups of a stream have reached the replica at a port.
    arrived: BTreeMap<(u16, StreamId), usize>,
}

impl Servers {
    pub(super) fn reliable(history: History) -> Arc<Self> {
        Self::with_answers_of(history, ANSWER_BYTES)
    }

    pub(super) fn with_answers_of(history: History, answer_bytes: u64) -> Arc<Self> {
        Arc::new(Self {
            history,
            faults: None,
            deleted: Mutex::default(),
            answer_bytes,
            served: Mutex::default(),
        })
    }

    pub(super) fn unreliable(history: History, seed: u64) -> Arc<Self> {
        let faults = Faults {
            random: StdRng::seed_from_u64(seed),
            dead_port: 0,
            arrived: BTreeMap::new(),
        };
        Arc::new(Self {
            history,
            faults: Some(faults.into()),
            deleted: Mutex::default(),
            answer_bytes: ANSWER_BYTES,
            served: Mutex::default(),
        })
    }

    pub(super) fn delete_log(&self, stream: StreamId) {
        self.deleted.lock().insert(stream);
    }
}

impl Faults {
    /// Fails the request, or returns how many groups the replica has now.
    fn arrived_groups(&mut self, port: u16, stream: StreamId, least: usize) -> Result<usize, Failure> {
        match self.random.random_range(0..12) {
            _ if port == self.dead_port => Err(Failure::Refused("dead".to_owned())),
            0 => Err(Failure::Lost("reset".to_owned())),
            1 => Err(Failure::NotReady("lagging".to_owned())),
            _ => {
                // Only after an answer, or all three could refuse one request.
                if self.random.random_ratio(1, 50) {
                    self.dead_port = self.random.random_range(0..3);
                }

                let arrived = self.arrived.entry((port, stream)).or_default();
                *arrived = least.max(*arrived) + self.random.random_range(0..2 + stream.0 as usize % 3 * 4);
                Ok(*arrived)
            }
        }
    }
}

#[async_trait]
impl Topology for Servers {
    async fn streams_at(&self, scn: u64) -> Result<Vec<StreamId>, RedoError> {
        let (_, streams) = self
            .history
            .streams
            .iter()
            .rfind(|(from, _)| *from <= scn)
            .unwrap();
        Ok(streams.clone())
    }

    async fn replicas(&self, _: StreamId) -> Result<Vec<Replica>, RedoError> {
        Ok((0..3)
            .map(|port| Replica {
                port,
                ..Replica::default()
            })
            .collect())
    }
}

#[async_trait]
impl Connector for Arc<Servers> {
    async fn connect(&self, _: &str, port: u16) -> Result<Box<dyn Connection>, Failure> {
        Ok(Box::new(ReplicaConnection {
            servers: self.clone(),
            port,
        }))
    }
}

struct ReplicaConnection {
    servers: Arc<Servers>,
    port: u16,
}

#[async_trait]
impl Connection for ReplicaConnection {
    async fn ask(&mut self, stream: StreamId, _: u64, request: &Request<'_>) -> Result<Answer, Failure> {
        if self.servers.deleted.lock().contains(&stream) {
            return Err(Failure::Gone("deleted".to_owned()));
        }

        let log = &self.servers.history.logs[&stream];
        let first = log.groups.partition_point(|(lsn, _)| *lsn < request.lsn());
        let arrived = match &self.servers.faults {
            Some(faults) => faults.lock().arrived_groups(self.port, stream, first)?,
            None => log
                .groups
                .partition_point(|(lsn, _)| *lsn < request.lsn() + self.servers.answer_bytes),
        };

        let mut answer = Answer::new(Dialect::Ce, bytes::Bytes::new());
        match *request {
            Request::Groups { lsn } => answer.bytes = log.read(lsn..log.lsn_of(arrived)).into(),
            Request::OneGroup { lsn } => answer.bytes = log.read(lsn..log.lsn_of(first + 1)).into(),
            Request::Entries { lsns, .. } => {
                let served = lsns.iter().take(3);
                answer.bytes = served.flat_map(|lsn| entry(log, *lsn)).collect();
            }
            Request::Locate { scn } => {
                let located = log.groups.partition_point(|(_, group_scn)| *group_scn < scn);
                answer.located_lsn = Some(log.lsn_of(located));
            }
        }

        if matches!(request, Request::Groups { .. }) && !answer.bytes.is_empty() {
            self.servers.served.lock().push((stream, request.lsn()));
        }
        Ok(answer)
    }
}

fn entry(log: &Log, lsn: u64) -> Vec<u8> {
    let index = log
        .groups
        .binary_search_by_key(&(lsn - GROUP_HEADER_BYTES), |(lsn, _)| *lsn)
        .unwrap();
    log.read(lsn..log.lsn_of(index + 1))
}
