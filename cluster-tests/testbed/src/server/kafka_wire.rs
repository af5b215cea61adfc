//! A minimal client of Kafka's wire protocol.

use std::net::Ipv4Addr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::KafkaRelease;

/// Requests of Kafka's protocol, by number and version (<https://kafka.apache.org/protocol>).
const METADATA: (i16, i16) = (3, 1);
const DELETE_TOPICS: (i16, i16) = (20, 1);
const SASL_HANDSHAKE: (i16, i16) = (17, 1);
const SASL_AUTHENTICATE: (i16, i16) = (36, 0);

pub(super) type WireResult<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Sends a request and returns the body of its answer.
async fn ask(stream: &mut TcpStream, (key, version): (i16, i16), body: &[u8]) -> WireResult<Vec<u8>> {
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
pub(super) async fn known_brokers(
    address: (Ipv4Addr, u16),
    release: KafkaRelease,
) -> WireResult<Option<usize>> {
    let mut stream = TcpStream::connect(address).await?;
    if release == KafkaRelease::V0_9 {
        // Kafka 0.9 names no controller.
        let answer = ask(&mut stream, (METADATA.0, 0), &0i32.to_be_bytes()).await?;
        return Ok(Some(usize::try_from(answer.as_slice().read_i32().await?)?));
    }
    let answer = ask(&mut stream, METADATA, &0i32.to_be_bytes()).await?;
    read_brokers(&mut answer.as_slice()).await
}

/// The names of all topics but Kafka's own.
pub(super) async fn topics(port: u16) -> WireResult<Vec<String>> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    let answer = ask(&mut stream, METADATA, &(-1i32).to_be_bytes()).await?;
    let rest = &mut answer.as_slice();
    read_brokers(rest).await?;
    let mut names = Vec::new();
    for _ in 0..rest.read_i32().await? {
        let _error = rest.read_i16().await?;
        let name = read_string(rest).await?;
        let is_internal = rest.read_u8().await? != 0;
        names.extend((!is_internal).then_some(name));
        for _partition in 0..rest.read_i32().await? {
            // Error, index and leader; then the lists of replicas and in-sync replicas.
            rest.read_exact(&mut [0; 10]).await?;
            for _list in 0..2 {
                for _ in 0..rest.read_i32().await? {
                    rest.read_i32().await?;
                }
            }
        }
    }
    Ok(names)
}

/// Asks for the deletion of topics; [`topics`] shows when they are gone.
pub(super) async fn delete_topics(port: u16, names: &[String]) -> WireResult<()> {
    const TIMEOUT_MS: i32 = 60_000;
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    let mut body = i32::try_from(names.len())?.to_be_bytes().to_vec();
    for name in names {
        body.extend(i16::try_from(name.len())?.to_be_bytes());
        body.extend(name.as_bytes());
    }
    body.extend(TIMEOUT_MS.to_be_bytes());
    ask(&mut stream, DELETE_TOPICS, &body).await.map(drop)
}

/// Reads metadata up to its topics, and returns the number of brokers if there is a controller.
async fn read_brokers(rest: &mut &[u8]) -> WireResult<Option<usize>> {
    let count = rest.read_i32().await?;
    for _ in 0..count {
        let _id_and_host = (rest.read_i32().await?, read_string(rest).await?);
        let _port_and_rack = (rest.read_i32().await?, read_string(rest).await?);
    }
    let controller = rest.read_i32().await?;
    Ok((controller >= 0).then_some(usize::try_from(count)?))
}

/// A null string is read as an empty one.
async fn read_string(rest: &mut &[u8]) -> WireResult<String> {
    let mut bytes = vec![0; usize::try_from(rest.read_i16().await?.max(0))?];
    rest.read_exact(&mut bytes).await?;
    Ok(String::from_utf8(bytes)?)
}

pub(super) async fn sasl_plain(port: u16, user: &str, password: &str) -> WireResult<bool> {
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
