//! Packets of the MySQL protocol.

use std::{io, time::Duration};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::encryption::Stream;

/// The largest body of one packet; longer ones continue in the next.
const MAX_BODY_BYTES: usize = 0xff_ffff;
/// The longest body that is copied, to be sent in one write with the bytes before it.
const MAX_COPIED_BYTES: usize = 16 << 10;
/// The size of a read: the first at rest, and twice as much whenever a read fills most of it, up to the second.
const MIN_READ_BYTES: usize = 8 << 10;
const READ_BLOCK: usize = 256 << 10;
/// Bytes before an event of the binary log that give its size.
const EVENT_HEADER: usize = 19;

/// Reads and writes packets over a byte stream.
///
/// Reading is cancel safe: what was received stays here.
#[derive(Debug)]
pub(crate) struct PacketStream<S> {
    stream: S,
    received: BytesMut,
    /// Bytes of the next buffer.
    block: usize,
    /// The front of a packet that continues.
    continued: BytesMut,
    sequence: u8,
    limit: usize,
}

impl<S> PacketStream<S> {
    /// Refuses bodies longer than `limit`.
    pub(crate) fn new(stream: S, limit: usize) -> Self {
        Self {
            stream,
            received: BytesMut::new(),
            block: MIN_READ_BYTES,
            continued: BytesMut::new(),
            sequence: 0,
            limit,
        }
    }

    /// Whether bytes were received that no packet took.
    pub(crate) fn has_unread(&self) -> bool {
        !self.received.is_empty()
    }

    /// Gives up packets, for putting encryption underneath.
    pub(crate) fn into_inner(self) -> (S, u8) {
        (self.stream, self.sequence)
    }

    /// Continues the numbering of the packets before encryption.
    pub(crate) fn with_sequence(mut self, sequence: u8) -> Self {
        self.sequence = sequence;
        self
    }

    /// A whole packet out of what was received, if there is one.
    fn complete(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            let Some(&[a, b, c, sequence]) = self.received.first_chunk::<4>() else {
                return Ok(None);
            };
            let length = usize::from(a) | usize::from(b) << 8 | usize::from(c) << 16;
            if self.continued.len() + length > self.limit {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("a packet exceeds the limit of {} bytes", self.limit),
                ));
            }
            if self.received.len() < 4 + length {
                return Ok(None);
            }
            if sequence != self.sequence {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "packets out of order"));
            }
            self.sequence = sequence.wrapping_add(1);
            self.received.advance(4);
            let body = self.received.split_to(length);
            if length == MAX_BODY_BYTES {
                if self.continued.is_empty() {
                    self.continued.reserve(expected_length(&body).min(self.limit));
                }
                self.continued.extend_from_slice(&body);
                continue;
            }
            if self.continued.is_empty() {
                return Ok(Some(body.freeze()));
            }
            self.continued.extend_from_slice(&body);
            return Ok(Some(std::mem::take(&mut self.continued).freeze()));
        }
    }

    /// Bytes to read for the packet that is arriving.
    fn bytes_needed(&self) -> usize {
        match self.received.first_chunk::<4>() {
            Some(&[a, b, c, _]) => {
                let length = usize::from(a) | usize::from(b) << 8 | usize::from(c) << 16;
                (4 + length).saturating_sub(self.received.len()).max(1)
            }
            None => 4,
        }
    }
}

/// Bytes of a packet of several parts: an event's header gives its size.
fn expected_length(first: &[u8]) -> usize {
    match first.split_first() {
        Some((0, event)) if event.len() >= EVENT_HEADER => match event.get(9..13) {
            Some(&[a, b, c, d]) => u32::from_le_bytes([a, b, c, d]) as usize + 1,
            _ => first.len(),
        },
        _ => first.len(),
    }
}

impl PacketStream<Stream> {
    /// Ends the conversation if the bytes can go at once, and without encryption. Only to be called between two exchanges.
    pub(crate) fn quit(&self) {
        const COM_QUIT: u8 = 1;
        if let Stream::Left(tcp) = &self.stream {
            // A server that misses COM_QUIT notices the closed connection.
            let _ = tcp.try_write(&[1, 0, 0, 0, COM_QUIT]);
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> PacketStream<S> {
    /// The next packet.
    pub(crate) async fn read(&mut self) -> io::Result<Bytes> {
        loop {
            if let Some(packet) = self.complete()? {
                return Ok(packet);
            }
            self.receive().await?;
        }
    }

    /// The next packet, however long it takes to arrive; `None` when no byte came for `silence`.
    pub(crate) async fn read_unless_silent(&mut self, silence: Duration) -> io::Result<Option<Bytes>> {
        loop {
            if let Some(packet) = self.complete()? {
                return Ok(Some(packet));
            }
            match tokio::time::timeout(silence, self.receive()).await {
                Ok(received) => received?,
                Err(_) => return Ok(None),
            }
        }
    }

    /// Waits for at least one more byte.
    async fn receive(&mut self) -> io::Result<()> {
        let wanted = self.bytes_needed();
        if self.received.capacity() - self.received.len() < wanted.min(READ_BLOCK) {
            self.received.reserve(wanted.max(self.block));
        }
        match self.stream.read_buf(&mut self.received).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read if read > self.block / 2 => self.block = (self.block * 2).min(READ_BLOCK),
            _ => {}
        }
        Ok(())
    }

    /// Sends a packet that continues the exchange.
    pub(crate) async fn write(&mut self, body: &[u8]) -> io::Result<()> {
        self.write_with_head(&[], body).await
    }

    /// Sends a command, which starts a new exchange.
    pub(crate) async fn command(&mut self, body: &[u8]) -> io::Result<()> {
        self.command_with_head(&[], body).await
    }

    /// Sends a command whose beginning stands elsewhere than the rest, which is not copied. The beginning is shorter than a packet.
    pub(crate) async fn command_with_head(&mut self, head: &[u8], body: &[u8]) -> io::Result<()> {
        self.sequence = 0;
        self.write_with_head(head, body).await
    }

    async fn write_with_head(&mut self, mut head: &[u8], mut body: &[u8]) -> io::Result<()> {
        loop {
            let (part, later) = body.split_at(body.len().min(MAX_BODY_BYTES.saturating_sub(head.len())));
            let length = head.len() + part.len();
            let [a, b, c, _] = (length as u32).to_le_bytes();
            let mut front = Vec::with_capacity(4 + head.len() + part.len().min(MAX_COPIED_BYTES));
            front.extend([a, b, c, self.sequence]);
            front.extend(head);
            self.sequence = self.sequence.wrapping_add(1);
            if part.len() <= MAX_COPIED_BYTES {
                front.extend(part);
                self.stream.write_all(&front).await?;
            } else {
                self.stream.write_all(&front).await?;
                self.stream.write_all(part).await?;
            }
            // A packet that is not full ends the message.
            if length < MAX_BODY_BYTES {
                return self.stream.flush().await;
            }
            (head, body) = (&[], later);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(body: &[u8], mut sequence: u8) -> Vec<u8> {
        let mut out = Vec::new();
        let mut rest = body;
        loop {
            let (part, tail) = rest.split_at(rest.len().min(MAX_BODY_BYTES));
            out.extend(&(part.len() as u32).to_le_bytes()[..3]);
            out.push(sequence);
            sequence = sequence.wrapping_add(1);
            out.extend(part);
            rest = tail;
            if part.len() < MAX_BODY_BYTES {
                return out;
            }
        }
    }

    #[tokio::test]
    async fn packets_of_any_size_come_whole() {
        for length in [
            0usize,
            1,
            300_000,
            MAX_BODY_BYTES - 1,
            MAX_BODY_BYTES,
            MAX_BODY_BYTES + 1,
            2 * MAX_BODY_BYTES,
        ] {
            let body: Vec<u8> = (0..length).map(|i| (i % 253) as u8).collect();
            let (client, mut server) = tokio::io::duplex(1 << 16);
            let bytes = frame(&body, 0);
            let writer = tokio::spawn(async move { server.write_all(&bytes).await });
            let mut packets = PacketStream::new(client, 1 << 30);
            assert_eq!(packets.read().await.unwrap(), body, "{length}");
            writer.await.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn a_dropped_read_loses_nothing() {
        let (client, mut server) = tokio::io::duplex(64);
        let mut packets = PacketStream::new(client, 1 << 20);
        let bytes = frame(b"0123456789", 0);
        for byte in bytes {
            let _ = tokio::time::timeout(std::time::Duration::ZERO, packets.read())
                .await
                .map(|r| panic!("too early: {r:?}"));
            server.write_all(&[byte]).await.unwrap();
        }
        assert_eq!(&packets.read().await.unwrap()[..], b"0123456789");
    }

    #[tokio::test]
    async fn too_long_and_out_of_order_are_refused() {
        let (client, mut server) = tokio::io::duplex(1 << 10);
        server.write_all(&[200, 0, 0, 0]).await.unwrap();
        assert!(PacketStream::new(client, 100).read().await.is_err());
        let (client, mut server) = tokio::io::duplex(1 << 10);
        server.write_all(&frame(b"x", 3)).await.unwrap();
        assert!(PacketStream::new(client, 100).read().await.is_err());
    }
}
