//! The request by which a standby of seekdb 1.4 fetches its primary's log.

use async_trait::async_trait;
use bytes::Bytes;
use tonic::{Code, Status, Streaming};

use super::grpc::{GrpcChannel, no_log_service, server_code};
use super::{Answer, Connection, Failure, MAX_ANSWER_BYTES, Request};
use crate::StreamId;
use crate::decode::{Dialect, ensure};

const PATH: &str = "/standbyservice.StandbyService/fetch_log";
const FETCH_BYTES: u64 = 2 << 20;
const BEYOND_THE_END: i32 = -4234;

#[derive(prost::Message)]
struct FetchRequest {
    #[prost(uint64, tag = "1")]
    lsn: u64,
    /// The server stops after the group that reaches this size.
    #[prost(uint64, tag = "2")]
    max_bytes: u64,
}

/// One group. The last message has none, but the SCN of the log's end, which says nothing about the groups that were sent.
#[derive(prost::Message)]
struct FetchedGroup {
    #[prost(bytes = "bytes", tag = "1")]
    bytes: Bytes,
    #[prost(uint64, tag = "3")]
    lsn: u64,
}

/// Whether the server has the standby's request. It is asked for no bytes.
pub(super) async fn is_served(channel: &mut GrpcChannel) -> Result<bool, Failure> {
    let probe = async {
        let mut messages: Streaming<FetchedGroup> = channel
            .request(PATH, FetchRequest { lsn: 0, max_bytes: 0 })
            .await?;
        messages.trailers().await
    };
    let outcome: Result<_, Status> = probe.await;

    match outcome {
        Err(status) if status.code() == Code::Unimplemented => Ok(false),
        Err(status) if server_code(&status).is_none() => Err(no_log_service(status.message())),
        _ => Ok(true),
    }
}

pub(super) struct StandbyConnection(pub(super) GrpcChannel);

impl StandbyConnection {
    async fn fetch(&mut self, lsn: u64, max_bytes: u64) -> Result<Bytes, Failure> {
        let mut groups = Vec::new();
        let mut messages: Streaming<FetchedGroup> =
            match self.0.request(PATH, FetchRequest { lsn, max_bytes }).await {
                Err(status) if server_code(&status) == Some(BEYOND_THE_END) => return Ok(Bytes::new()),
                other => other?,
            };

        loop {
            let group = match messages.message().await {
                Ok(Some(group)) => group,
                Ok(None) => break,
                Err(status) if server_code(&status) == Some(BEYOND_THE_END) => break,
                Err(status) => return Err(status.into()),
            };
            let continues = lsn.checked_add(groups.len() as u64) == Some(group.lsn);
            ensure(
                group.bytes.is_empty() || continues,
                "a group is not at the requested LSN",
            )?;
            ensure(
                groups.len() + group.bytes.len() <= MAX_ANSWER_BYTES,
                "the answer is too long",
            )?;
            groups.extend_from_slice(&group.bytes);
        }
        Ok(groups.into())
    }
}

#[async_trait]
impl Connection for StandbyConnection {
    async fn ask(
        &mut self,
        stream: StreamId,
        _reached_scn: u64,
        request: &Request<'_>,
    ) -> Result<Answer, Failure> {
        if stream != StreamId::SYSTEM {
            return Err(Failure::Refused("seekdb has only stream 1".to_owned()));
        }
        let bytes = match *request {
            Request::Groups { lsn } => self.fetch(lsn, FETCH_BYTES).await?,
            Request::OneGroup { lsn } => self.fetch(lsn, 1).await?,
            Request::Locate { .. } | Request::Entries { .. } => Bytes::new(),
        };
        Ok(Answer::new(Dialect::SeekDb14, bytes))
    }
}
