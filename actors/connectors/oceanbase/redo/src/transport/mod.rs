//! The protocols in which servers hand out their log.

pub(crate) mod cdc;
mod grpc;
pub(crate) mod obrpc;
mod standby;

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use crate::StreamId;
use crate::decode::{Dialect, Malformed};
use cdc::CdcConnection;
use grpc::GrpcChannel;
use obrpc::Obrpc;
use standby::StandbyConnection;

/// A server's buffer holds 16 MiB and one more group.
const MAX_ANSWER_BYTES: usize = 32 << 20;

/// A request about one stream.
#[derive(Debug)]
pub(crate) enum Request<'a> {
    /// Whole groups from this LSN on; none at the log's end and beyond.
    Groups { lsn: u64 },
    /// Like `Groups`, but the first is enough.
    OneGroup { lsn: u64 },
    /// The LSN of a group before which no entry has a later SCN.
    Locate { scn: u64 },
    /// Some of these entries, from the first on, without group headers. `current_lsn` is that of a group that the server has.
    Entries { lsns: &'a [u64], current_lsn: u64 },
}

impl Request<'_> {
    /// The place to name in an error.
    pub(crate) fn lsn(&self) -> u64 {
        match self {
            Self::Groups { lsn } | Self::OneGroup { lsn } => *lsn,
            Self::Entries { lsns, .. } => lsns.first().copied().unwrap_or(0),
            Self::Locate { .. } => 0,
        }
    }
}

/// A server's answer. It is empty for a request that the protocol lacks.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) dialect: Dialect,
    pub(crate) bytes: Bytes,
    pub(crate) located_lsn: Option<u64>,
}

impl Answer {
    pub(crate) fn new(dialect: Dialect, bytes: Bytes) -> Self {
        Self {
            dialect,
            bytes,
            located_lsn: None,
        }
    }
}

/// Why one server gave no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The port is closed, or does not serve this tenant's log.
    #[error("{0}")]
    Refused(String),
    /// The connection broke or stayed silent.
    #[error("{0}")]
    Lost(String),
    /// The replica lags, or is busy.
    #[error("{0}")]
    NotReady(String),
    /// The server does not have this part of the log.
    #[error("{0}")]
    Gone(String),
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

impl Failure {
    /// Whether the same server may answer a moment later.
    pub(crate) fn may_pass(&self) -> bool {
        matches!(self, Self::Lost(_) | Self::NotReady(_))
    }

    /// The meaning of one of OceanBase's error codes.
    fn from_code(code: i32) -> Self {
        match code {
            -4233 | -4719 | -9092 => Self::Gone(format!("error {code}: the log is recycled or deleted")),
            // The one code for every failure to fetch single entries.
            -4015 => Self::Gone(format!("error {code}: the entries are not served")),
            -4070 => Malformed(format!("error {code}: no group begins at this LSN")).into(),
            -5150 => Self::Refused(format!("error {code}: the server does not have the tenant")),
            _ => Self::NotReady(format!("error {code}")),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::Lost(error.to_string())
    }
}

/// A connection to one server. The caller bounds the time of a call.
#[async_trait]
pub(crate) trait Connection: Send + Sync {
    /// `reached_scn` is the SCN up to which the stream has been read.
    async fn ask(
        &mut self,
        stream: StreamId,
        reached_scn: u64,
        request: &Request<'_>,
    ) -> Result<Answer, Failure>;
}

/// Opens connections. The caller bounds the time of a call.
#[async_trait]
pub(crate) trait Connector: Send + Sync {
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn Connection>, Failure>;
}

/// Connects over TCP, and finds out which protocol the port speaks.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) tenant_id: u64,
    pub(crate) timeout: Duration,
}

#[async_trait]
impl Connector for Network {
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn Connection>, Failure> {
        // A gRPC server rejects an obrpc frame at once, so obrpc is tried first.
        let mut obrpc = Obrpc::connect(host, port, self.tenant_id, self.timeout).await?;
        if obrpc.is_understood().await? {
            let client_port = obrpc.local_port()?;
            return Ok(Box::new(CdcConnection::new(
                obrpc,
                Dialect::Ce,
                self.tenant_id,
                client_port,
            )));
        }

        let mut channel = GrpcChannel::connect(host, port).await?;
        if standby::is_served(&mut channel).await? {
            return Ok(Box::new(StandbyConnection(channel)));
        }
        Ok(Box::new(CdcConnection::new(channel, Dialect::SeekDb12, 1, 1)))
    }
}
