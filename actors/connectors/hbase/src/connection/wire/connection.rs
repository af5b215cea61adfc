//! A client's connection to a master or a region server, for one call at a time.

use std::{net::IpAddr, time::Duration};

use oms_core::{Failure, codes};
use prost::Message;
use tokio::{
    io::AsyncWriteExt as _,
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
};

use super::{
    Cell, FrameReader, PREAMBLE,
    exception::failure_of,
    frame::{frame, with_read_timeout},
    malformed,
    messages::{ConnectionHeader, RequestHeader, ResponseHeader, UserInformation, VersionInfo},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CODEC: &str = "org.apache.hadoop.hbase.codec.KeyValueCodec";
/// Servers bound the size of an answer only for clients of this version or later.
const CLIENT_VERSION: &str = "1.2.0";

/// The RPC service that a connection calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RpcService {
    Master,
    Client,
    Admin,
}

/// An RPC connection. It must be dropped after an error or a cancelled call.
pub(crate) struct Connection {
    /// `host:port`.
    pub(crate) address: String,
    pub(crate) service: RpcService,
    /// Our own address, as the server sees it.
    pub(crate) local_ip: IpAddr,
    reader: FrameReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
    call_id: u32,
}

impl Connection {
    pub(crate) async fn open(address: &str, service: RpcService, user: &str) -> Result<Self, Failure> {
        let unreachable = |why: &dyn std::fmt::Display| {
            let message =
                format!("HBase's server {address}, under the name that it has in its cluster: {why}");
            Failure::new(codes::src::UNREACHABLE, message)
        };
        let connecting = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
        let stream = connecting
            .map_err(|e| unreachable(&e))?
            .map_err(|e| unreachable(&e))?;
        stream.set_nodelay(true).map_err(|e| unreachable(&e))?;
        let local_ip = stream.local_addr().map_err(|e| unreachable(&e))?.ip();
        let header = ConnectionHeader {
            user: Some(UserInformation {
                effective_user: user.to_owned(),
            }),
            service: format!("{service:?}Service"),
            codec: Some(CODEC.to_owned()),
            compressor: None,
            version: Some(VersionInfo {
                version: CLIENT_VERSION.to_owned(),
                ..VersionInfo::default()
            }),
        }
        .encode_to_vec();
        let length = u32::try_from(header.len()).unwrap_or(u32::MAX).to_be_bytes();
        let (reader, mut writer) = stream.into_split();
        with_read_timeout(writer.write_all(&[PREAMBLE, &length, &header].concat())).await?;
        Ok(Self {
            address: address.to_owned(),
            service,
            local_ip,
            reader: FrameReader::new(reader),
            writer,
            call_id: 0,
        })
    }

    /// Calls a method. The cells of the answer must be read with [`Connection::cell`] before the next call.
    pub(crate) async fn call<A: Message + Default>(
        &mut self,
        method: &str,
        request: &impl Message,
    ) -> Result<A, Failure> {
        let answer = self.exchange(method, request).await;
        answer.map_err(|failure| failure.context(format_args!("{method} at {}", self.address)))
    }

    async fn exchange<A: Message + Default>(
        &mut self,
        method: &str,
        request: &impl Message,
    ) -> Result<A, Failure> {
        // Java reads it as a signed number, and negative ones have meanings.
        self.call_id = (self.call_id + 1) & 0x3fff_ffff;
        let header = RequestHeader {
            call_id: self.call_id,
            method: method.to_owned(),
            has_request: true,
        };
        with_read_timeout(self.writer.write_all(&frame(&header, request))).await?;
        self.reader.begin_answer().await?;
        let header: ResponseHeader = self.reader.message().await?;
        if let Some(exception) = &header.exception {
            return Err(failure_of(exception));
        }
        if header.call_id != self.call_id {
            return Err(malformed("it answers another call"));
        }
        self.reader.message().await
    }

    /// The next cell of the last answer.
    pub(crate) async fn cell(&mut self) -> Result<Option<Cell>, Failure> {
        self.reader
            .cell()
            .await
            .map_err(|failure| failure.context(&self.address))
    }

    /// Whether the last answer was read to its end.
    pub(crate) fn is_idle(&self) -> bool {
        self.reader.is_at_end()
    }
}
