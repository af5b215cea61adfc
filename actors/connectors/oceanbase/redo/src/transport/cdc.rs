//! The requests of OceanBase's CDC service, which CE takes in obrpc frames and seekdb 1.2 in gRPC.

use async_trait::async_trait;
use bytes::Bytes;

use super::{Answer, Connection, Failure, Request};
use crate::StreamId;
use crate::decode::wire::{Cursor, Encoder};
use crate::decode::{Dialect, ensure};

const NO_UPPER_SCN: u64 = (1 << 62) - 1;
/// The server stops after the first group that reaches the upper SCN.
const LEAST_UPPER_SCN: u64 = 1;

const NO_COMPRESSION: u64 = 1;
const CDC_CLIENT_TYPE: u8 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Locate,
    Fetch,
    FetchMissing,
}

/// Takes an encoded request to the server, and returns the encoded answer.
#[async_trait]
pub(crate) trait Carrier: Send + Sync {
    async fn call(&mut self, method: Method, request: Vec<u8>) -> Result<Bytes, Failure>;
}

pub(crate) struct CdcConnection<C> {
    carrier: C,
    dialect: Dialect,
    tenant_id: u64,
    process_id: u64,
    /// The name under which the server keeps this client's state.
    client: Encoder,
}

impl<C: Carrier> CdcConnection<C> {
    /// `client_port` tells this connection from the others of the process. The server never connects to it.
    pub(crate) fn new(carrier: C, dialect: Dialect, tenant_id: u64, client_port: u16) -> Self {
        let process_id = std::process::id().into();
        let host = std::net::Ipv4Addr::LOCALHOST.to_bits();
        let address = Encoder::default()
            .var(4)
            .var(host.into())
            .var(0)
            .var(0)
            .var(0)
            .var(client_port.into());
        let client = Encoder::default().var(process_id).structure(&address);
        Self {
            carrier,
            dialect,
            tenant_id,
            process_id,
            client,
        }
    }

    async fn call(&mut self, method: Method, request: &Encoder) -> Result<Bytes, Failure> {
        self.carrier
            .call(method, Encoder::default().structure(request).0)
            .await
    }

    async fn locate(&mut self, stream: StreamId, scn: u64) -> Result<u64, Failure> {
        let place = Encoder::default().u64(stream.0).var(scn);
        let request = Encoder::default()
            .var(1)
            .var(1)
            .structure(&place)
            .structure(&self.client)
            .bytes(&[0]);
        read_location(&self.call(Method::Locate, &request).await?)
    }

    async fn fetch(
        &mut self,
        stream: StreamId,
        reached_scn: u64,
        lsn: u64,
        upper_scn: u64,
    ) -> Result<Bytes, Failure> {
        let request = Encoder::default()
            .var(1)
            .u64(stream.0)
            .u64(lsn)
            .var(upper_scn)
            .var(self.process_id)
            .structure(&self.client)
            .var(reached_scn.max(1))
            .bytes(&[0])
            .var(NO_COMPRESSION)
            .var(self.tenant_id)
            .bytes(&[CDC_CLIENT_TYPE]);
        let log = read_log(&self.call(Method::Fetch, &request).await?)?;

        let continues = log.stream == stream && lsn.checked_add(log.bytes.len() as u64) == Some(log.next_lsn);
        ensure(
            log.bytes.is_empty() || continues,
            "the answer is for another stream or LSN",
        )?;
        Ok(log.bytes)
    }

    async fn fetch_missing(
        &mut self,
        stream: StreamId,
        reached_scn: u64,
        lsns: &[u64],
    ) -> Result<Bytes, Failure> {
        let start = Encoder::default().var(1).u64(stream.0).var(lsns.len() as u64);
        let request = lsns
            .iter()
            .fold(start, |request, lsn| {
                request.structure(&Encoder::default().u64(*lsn))
            })
            .var(self.process_id)
            .structure(&self.client)
            .bytes(&[0])
            .var(NO_COMPRESSION)
            .var(self.tenant_id)
            .var(reached_scn.max(1));

        Ok(read_log(&self.call(Method::FetchMissing, &request).await?)?.bytes)
    }
}

#[async_trait]
impl<C: Carrier> Connection for CdcConnection<C> {
    async fn ask(
        &mut self,
        stream: StreamId,
        reached_scn: u64,
        request: &Request<'_>,
    ) -> Result<Answer, Failure> {
        let mut answer = Answer::new(self.dialect, Bytes::new());
        match *request {
            Request::Groups { lsn } => {
                answer.bytes = self.fetch(stream, reached_scn, lsn, NO_UPPER_SCN).await?
            }
            Request::OneGroup { lsn } => {
                answer.bytes = self.fetch(stream, reached_scn, lsn, LEAST_UPPER_SCN).await?
            }
            Request::Locate { scn } if self.dialect == Dialect::Ce => {
                answer.located_lsn = Some(self.locate(stream, scn).await?)
            }
            Request::Locate { .. } => {}
            Request::Entries { lsns, current_lsn } => {
                // A server gives single entries only to a client that has lately fetched this stream from it.
                self.fetch(stream, reached_scn, current_lsn, LEAST_UPPER_SCN)
                    .await?;
                answer.bytes = self.fetch_missing(stream, reached_scn, lsns).await?;
            }
        }
        Ok(answer)
    }
}

/// Reads an error code, and fails unless it is 0.
pub(super) fn read_code(cursor: &mut Cursor<'_>) -> Result<(), Failure> {
    match cursor.var_i32()? {
        0 => Ok(()),
        code => Err(Failure::from_code(code)),
    }
}

pub(crate) fn read_location(answer: &[u8]) -> Result<u64, Failure> {
    let mut body = Cursor::new(answer).structure()?;
    let _version = body.var()?;
    read_code(&mut body)?;
    ensure(body.var()? == 1, "the answer does not locate one stream")?;

    let mut location = body.structure()?;
    read_code(&mut location)?;
    Ok(location.u64()?)
}

/// The answer to a fetch.
#[derive(Debug)]
pub(crate) struct FetchedLog {
    stream: StreamId,
    next_lsn: u64,
    pub(crate) bytes: Bytes,
}

pub(crate) fn read_log(answer: &Bytes) -> Result<FetchedLog, Failure> {
    let mut body = Cursor::new(answer).structure()?;
    let _version = body.var()?;
    read_code(&mut body)?;
    let _detail = body.var()?;
    let stream = StreamId(body.u64()?);
    let feedback = body.var_i32()?;
    let _statistics = body.structure()?;
    let next_lsn = body.u64()?;
    let _count = body.var()?;
    let bytes = answer.slice_ref(body.counted()?);

    // Without bytes, feedback tells an idle stream from one that this server cannot serve.
    match feedback {
        _ if feedback == -1 || !bytes.is_empty() => Ok(FetchedLog {
            stream,
            next_lsn,
            bytes,
        }),
        0 => Err(Failure::NotReady("the replica lags behind its leader".to_owned())),
        1 | 3 => Err(Failure::Gone(
            "neither the server nor its archive has this log".to_owned(),
        )),
        _ => Err(Failure::NotReady(format!(
            "the replica is offline (feedback {feedback})"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(code: i32, feedback: i32, log: &[u8]) -> Result<FetchedLog, Failure> {
        let body = Encoder::default()
            .var(1)
            .var(code.cast_unsigned().into())
            .var(0)
            .u64(1)
            .var(feedback.cast_unsigned().into());
        let body = body
            .structure(&Encoder::default())
            .u64(0)
            .var(1)
            .var(log.len() as u64)
            .bytes(log);
        read_log(&Encoder::default().structure(&body).0.into())
    }

    #[test]
    fn only_an_answer_without_feedback_means_an_idle_stream() {
        assert!(answer(0, -1, b"").unwrap().bytes.is_empty());
        assert_eq!(answer(0, 0, b"log").unwrap().bytes, "log");
        assert!(matches!(answer(0, 0, b""), Err(Failure::NotReady(_))));
        assert!(matches!(answer(0, 3, b""), Err(Failure::Gone(_))));
        assert!(matches!(answer(-4233, 1, b""), Err(Failure::Gone(_))));
    }
}
