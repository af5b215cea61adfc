//! seekdb's gRPC port, and the CDC requests that seekdb 1.2 takes there.

use async_trait::async_trait;
use bytes::Bytes;
use http::uri::PathAndQuery;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};
use tonic_prost::ProstCodec;

use super::cdc::{Carrier, Method};
use super::{Failure, MAX_ANSWER_BYTES};

const WINDOW_BYTES: u32 = 4 << 20;

pub(super) struct GrpcChannel(Grpc<Channel>);

impl GrpcChannel {
    pub(super) async fn connect(host: &str, port: u16) -> Result<Self, Failure> {
        let uri = if host.contains(':') {
            format!("http://[{host}]:{port}")
        } else {
            format!("http://{host}:{port}")
        };
        let channel = Endpoint::from_shared(uri)
            .map_err(no_log_service)?
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .connect()
            .await
            .map_err(no_log_service)?;
        Ok(Self(
            Grpc::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES),
        ))
    }

    /// Sends one message, and returns those of the answer.
    pub(super) async fn request<Q, A>(
        &mut self,
        path: &'static str,
        message: Q,
    ) -> Result<Streaming<A>, Status>
    where
        Q: prost::Message + 'static,
        A: prost::Message + Default + 'static,
    {
        self.0
            .ready()
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let response = self.0.server_streaming(
            tonic::Request::new(message),
            PathAndQuery::from_static(path),
            ProstCodec::default(),
        );
        Ok(response.await?.into_inner())
    }
}

pub(super) fn no_log_service(detail: impl std::fmt::Display) -> Failure {
    Failure::Refused(format!("the port serves no redo log, or only with TLS: {detail}"))
}

/// OceanBase's error code in a status.
pub(super) fn server_code(status: &Status) -> Option<i32> {
    status.message().strip_prefix("OB_ERROR:")?.trim().parse().ok()
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        match server_code(&status) {
            Some(code) => Self::from_code(code),
            None if status.code() == Code::Unimplemented => no_log_service("the method is unknown"),
            None => Self::Lost(status.message().to_owned()),
        }
    }
}

/// A request or answer in OceanBase's own encoding.
#[derive(prost::Message)]
struct Envelope {
    #[prost(bytes = "bytes", tag = "1")]
    bytes: Bytes,
    #[prost(uint64, tag = "2")]
    length: u64,
}

#[async_trait]
impl Carrier for GrpcChannel {
    async fn call(&mut self, method: Method, request: Vec<u8>) -> Result<Bytes, Failure> {
        let path = match method {
            Method::Fetch => "/logservice.LogService/fetch_log",
            Method::FetchMissing => "/logservice.LogService/fetch_missing_log",
            Method::Locate => return Err(no_log_service("it cannot locate an SCN")),
        };
        let envelope = Envelope {
            length: request.len() as u64,
            bytes: request.into(),
        };

        let mut messages: Streaming<Envelope> = self.request(path, envelope).await?;
        let answer = messages
            .message()
            .await?
            .ok_or_else(|| Failure::Lost("the answer is empty".to_owned()))?;
        messages.trailers().await?;
        Ok(answer.bytes)
    }
}
