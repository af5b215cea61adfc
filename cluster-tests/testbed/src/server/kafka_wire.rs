//! The little of Kafka's protocol that the testbed speaks itself.

use std::net::Ipv4Addr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::KafkaRelease;

/// Metadata and SASL of Kafka's protocol, by number and version (<https://kafka.apache.org/protocol>).
const METADATA: (i16, i16) = (3, 1);
const SASL_HANDSHAKE: (i16, i16) = (17, 1);
const SASL_AUTHENTICATE: (i16, i16) = (36, 0);

type Wire<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Sends a request and returns the body of its answer.
async fn ask(stream: &mut TcpStream, (key, version): (i16, i16), body: &[u8]) -> Wire<Vec<u8>> {
    const CLIENT: &[u8] = b"omsnode-testbed";
    let mut request = Vec::new();
    request.extend(key.to_be_bytes());
    request.extend(version.to_be_bytes());
    request.extend(1i32.to_be_bytes());
    request.extend((CLIENT.len() as i16).to_be_bytes());
    request.extend(CLIENT);
    request.extend(body);
    stream.write_all(&(request.len() as u32).to_be_bytes()).await?;
    stream.write_all(&request).await?;
    let size = stream.read_u32().await?;
    if size > 1 << 20 {
        return Err("an answer of more than 1 MiB".into());
    }
    let mut answer = vec![0; size as usize];
    stream.read_exact(&mut answer).await?;
    Ok(answer.split_off(answer.len().min(4)))
}

/// How many brokers a broker knows of; `None` while there is no controller.
pub(super) async fn known_brokers(address: (Ipv4Addr, u16), release: KafkaRelease) -> Wire<Option<usize>> {
    let mut stream = TcpStream::connect(address).await?;
    if release == KafkaRelease::V0_9 {
        // It names no controller.
        let answer = ask(&mut stream, (METADATA.0, 0), &0i32.to_be_bytes()).await?;
        return Ok(Some(usize::try_from(answer.as_slice().read_i32().await?)?));
    }
    let answer = ask(&mut stream, METADATA, &0i32.to_be_bytes()).await?;
    let mut rest = answer.as_slice();
    let count = rest.read_i32().await?;
    for _ in 0..count {
        rest.read_i32().await?;
        let host = rest.read_i16().await?;
        rest = rest.get(usize::try_from(host)?..).ok_or("a short answer")?;
        rest.read_i32().await?;
        let rack = rest.read_i16().await?;
        rest = rest
            .get(usize::try_from(rack.max(0))?..)
            .ok_or("a short answer")?;
    }
    let controller = rest.read_i32().await?;
    Ok((controller >= 0).then_some(usize::try_from(count)?))
}

pub(super) async fn sasl_plain(port: u16, user: &str, password: &str) -> Wire<bool> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let mut mechanism = 5i16.to_be_bytes().to_vec();
    mechanism.extend(b"PLAIN");
    let answer = ask(&mut stream, SASL_HANDSHAKE, &mechanism).await?;
    if answer.first_chunk::<2>() != Some(&[0, 0]) {
        return Err("the broker does not know PLAIN".into());
    }
    let token = format!("\0{user}\0{password}");
    let mut body = (token.len() as i32).to_be_bytes().to_vec();
    body.extend(token.as_bytes());
    let answer = ask(&mut stream, SASL_AUTHENTICATE, &body).await?;
    Ok(answer.first_chunk::<2>() == Some(&[0, 0]))
}
