//! Diagnoses a failed connection by probing which protocol the port speaks.

use std::time::Duration;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

/// The result of probing an address.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// A MySQL greeting or a MySQL error packet.
    Mysql,
    /// Something that is certainly not MySQL; its name if known.
    Other(&'static str),
    /// Connections are accepted and nothing is ever said.
    Silent,
    /// Connections are refused, or closed without a word.
    Nothing,
}

const STEP_TIMEOUT: Duration = Duration::from_secs(3);

/// Connects and listens, and speaks only if the other side keeps silent. For the diagnosis after a
/// failed connection, not for the normal path: a server counts aborted handshakes.
pub(crate) async fn ask(host: &str, port: u16) -> ProbeResult {
    let mut first = [0u8; 5];
    let Ok(Ok(mut stream)) = timeout(STEP_TIMEOUT, TcpStream::connect((host, port))).await else {
        return ProbeResult::Nothing;
    };
    match timeout(STEP_TIMEOUT, stream.read_exact(&mut first)).await {
        Ok(Ok(_)) => return classify(first),
        Ok(Err(_)) => return ProbeResult::Nothing,
        Err(_) => {}
    }
    // Silent so far: servers of client-speaks-first protocols answer to their own greetings.
    // PostgreSQL answers an SSLRequest (https://www.postgresql.org/docs/current/protocol-message-formats.html)
    // with one byte.
    let probes: [(&[u8], &'static str); 2] = [
        (&[0, 0, 0, 8, 4, 210, 22, 47], "PostgreSQL"),
        (b"GET / HTTP/1.0\r\n\r\n", "HTTP"),
    ];
    for (probe, name) in probes {
        let Ok(Ok(mut stream)) = timeout(STEP_TIMEOUT, TcpStream::connect((host, port))).await else {
            return ProbeResult::Nothing;
        };
        if stream.write_all(probe).await.is_err() {
            continue;
        }
        let mut answer = [0u8; 5];
        let Ok(Ok(n)) = timeout(STEP_TIMEOUT, stream.read(&mut answer)).await else {
            continue;
        };
        let answer = answer.get(..n).unwrap_or_default();
        let matches = match name {
            "PostgreSQL" => answer == b"S" || answer == b"N",
            _ => answer.starts_with(b"HTTP"),
        };
        if matches {
            return ProbeResult::Other(name);
        }
        if !answer.is_empty() && answer.starts_with(b"HTTP") {
            return ProbeResult::Other("HTTP");
        }
    }
    ProbeResult::Silent
}

/// A MySQL packet starts with a three-byte length and sequence number 0; the greeting's first byte
/// is the protocol version 10, an error's is 255.
fn classify(first: [u8; 5]) -> ProbeResult {
    match first {
        [_, _, 0, 0, 10 | 255] => ProbeResult::Mysql,
        [b'S', b'S', b'H', ..] => ProbeResult::Other("SSH"),
        [b'H', b'T', b'T', b'P', _] => ProbeResult::Other("HTTP"),
        _ => ProbeResult::Other("an unknown protocol"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greetings_are_told_apart() {
        assert_eq!(classify([0x4a, 0, 0, 0, 10]), ProbeResult::Mysql);
        assert_eq!(classify([0x20, 0, 0, 0, 255]), ProbeResult::Mysql);
        assert_eq!(classify(*b"SSH-2"), ProbeResult::Other("SSH"));
        assert_eq!(classify(*b"220 m"), ProbeResult::Other("an unknown protocol"));
    }
}
