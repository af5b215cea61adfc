//! OceanBase's own RPC framing: one request at a time on a TCP connection, without a login.

use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::cdc::{Carrier, Method, read_code};
use super::{Failure, MAX_ANSWER_BYTES};
use crate::decode::ensure;
use crate::decode::wire::{Cursor, Encoder, checksum};

const MAGIC: [u8; 4] = [0x01, 0xDB, 0xDB, 0xCE];
const HEADER_BYTES: u8 = 184;
const PRIORITY: u8 = 5;
const REQUEST_FLAGS: u16 = 7;
const ANSWER_FLAG: u16 = 1 << 15;
const TIMINGS_BYTES: u32 = 40;
const ANY_CLUSTER: u64 = u64::MAX;
const CDC_WORKER_GROUP: u32 = 13;

pub(crate) struct Obrpc {
    socket: TcpStream,
    tenant_id: u64,
    timeout: Duration,
    request_number: u32,
}

impl Obrpc {
    pub(super) async fn connect(
        host: &str,
        port: u16,
        tenant_id: u64,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        let socket = TcpStream::connect((host, port))
            .await
            .map_err(|error| Failure::Refused(error.to_string()))?;
        socket.set_nodelay(true)?;
        Ok(Self {
            socket,
            tenant_id,
            timeout,
            request_number: 0,
        })
    }

    pub(super) fn local_port(&self) -> Result<u16, Failure> {
        Ok(self.socket.local_addr()?.port())
    }

    /// Whether the server answers in this protocol. It is asked to locate no stream at all.
    pub(super) async fn is_understood(&mut self) -> Result<bool, Failure> {
        let request = Encoder::default().structure(&Encoder::default().var(1).var(0));
        self.send(Method::Locate, &request.0).await?;

        let mut magic = [0; 4];
        if self.socket.read_exact(&mut magic).await.is_err() || magic != MAGIC {
            return Ok(false);
        }
        self.receive_after_magic().await?;
        Ok(true)
    }

    async fn send(&mut self, method: Method, payload: &[u8]) -> Result<(), Failure> {
        let code = match method {
            Method::Locate => 0x855,
            Method::Fetch => 0x853,
            Method::FetchMissing => 0x851,
        };
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.request_number = self.request_number.wrapping_add(1);

        let frame = Encoder::default()
            .bytes(&MAGIC)
            .u32(u32::from(HEADER_BYTES) + payload.len() as u32)
            .u32(self.request_number)
            .u32(0)
            .u32(code)
            .bytes(&[HEADER_BYTES, PRIORITY])
            .bytes(&REQUEST_FLAGS.to_be_bytes())
            .u64(checksum(0, payload).into())
            .u64(self.tenant_id)
            .u64(self.tenant_id)
            .bytes(&[0; 24]) // session and trace id
            .u64(self.timeout.as_micros() as u64)
            .u64(now.as_micros() as u64)
            .u32(TIMINGS_BYTES)
            .bytes(&[0; TIMINGS_BYTES as usize - 4])
            .u64(ANY_CLUSTER)
            .u64(0) // compressor and uncompressed length
            .u64(ANY_CLUSTER)
            .bytes(&[0; 20]) // serialization version, request level and sequence number
            .u32(CDC_WORKER_GROUP)
            .bytes(&[0; 24]) // rest of the trace id, and hash of the cluster's name
            .bytes(payload);
        Ok(self.socket.write_all(&frame.0).await?)
    }

    /// Returns the packet of the answer: its header and payload.
    async fn receive_after_magic(&mut self) -> Result<Bytes, Failure> {
        let mut prefix = [0; 12];
        self.socket.read_exact(&mut prefix).await?;
        let mut fields = Cursor::new(&prefix);
        let length = fields.u32()? as usize;
        ensure(length <= MAX_ANSWER_BYTES, "the answer is too long")?;
        ensure(
            fields.u32()? == self.request_number,
            "the answer is for another request",
        )?;

        let mut packet = vec![0; length];
        self.socket.read_exact(&mut packet).await?;
        Ok(packet.into())
    }
}

#[async_trait]
impl Carrier for Obrpc {
    async fn call(&mut self, method: Method, request: Vec<u8>) -> Result<Bytes, Failure> {
        self.send(method, &request).await?;

        let mut magic = [0; 4];
        self.socket.read_exact(&mut magic).await?;
        ensure(magic == MAGIC, "the answer is no obrpc frame")?;
        read_packet(&self.receive_after_magic().await?)
    }
}

/// Checks the packet of an answer, and returns what follows its result code.
pub(crate) fn read_packet(packet: &Bytes) -> Result<Bytes, Failure> {
    let mut header = Cursor::new(packet);
    let _code = header.u32()?;
    let header_bytes = header.byte()?;
    let _priority = header.byte()?;
    ensure(header.u16()? & ANSWER_FLAG != 0, "the frame is no answer")?;
    let stated_checksum = header.u64()?;

    let mut payload = Cursor::new(packet);
    payload.take(header_bytes.into())?;
    ensure(
        u64::from(checksum(0, payload.rest())) == stated_checksum,
        "the frame's checksum is wrong",
    )?;

    read_code(&mut payload.structure()?)?;
    Ok(packet.slice_ref(payload.rest()))
}
