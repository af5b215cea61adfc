//! The part of MySQL's wire protocol that the proxy needs to find the end of a response.

use std::io;

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};

pub(super) const COM_QUERY: u8 = 0x03;
pub(super) const COM_STMT_PREPARE: u8 = 0x16;
const COM_STMT_SEND_LONG_DATA: u8 = 0x18;
const COM_STMT_CLOSE: u8 = 0x19;
const OK: u8 = 0x00;
const EOF: u8 = 0xfe;
const ERROR: u8 = 0xff;
const MORE_RESULTS: u8 = 0x08;

pub(super) type Packet = Vec<u8>;

pub(super) struct PacketStream {
    stream: BufReader<TcpStream>,
    sequence: u8,
}

impl PacketStream {
    pub(super) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self {
            stream: BufReader::new(stream),
            sequence: 0,
        })
    }

    /// Logs in with an account that has no password.
    pub(super) async fn log_in(port: u16, user: &str) -> io::Result<Self> {
        // Protocol 4.1, secure connection, several statements and results.
        const CAPABILITIES: u32 = 0x200 | 0x8000 | 0x1_0000 | 0x2_0000;
        const UTF8MB4: u8 = 45;
        let mut wire = Self::new(TcpStream::connect(("127.0.0.1", port)).await?)?;
        wire.read().await?;
        let head = [CAPABILITIES.to_le_bytes(), (1u32 << 24).to_le_bytes()].concat();
        wire.write(&[[&head, &[UTF8MB4][..], &[0; 23], user.as_bytes(), &[0, 0]].concat()])
            .await?;
        assert_eq!(wire.read().await?[0], OK);
        Ok(wire)
    }

    /// Passes a login on, without its tenant and cluster. Results then end with EOF packets, whatever both sides could do.
    ///
    /// The greeting gets ODP's own version and connection id.
    pub(super) async fn relay_login(client: &mut Self, server: &mut Self) -> io::Result<()> {
        let mut greeting = server.read().await?;
        let version_end = greeting.iter().position(|byte| *byte == 0).unwrap();
        // CLIENT_DEPRECATE_EOF, in the upper half of the capabilities.
        greeting[version_end + 20] &= !1;
        // The ids of a server have the highest bit, and those of ODP do not.
        greeting[version_end + 4] ^= 0x80;
        greeting.splice(1..version_end, *b"5.6.25");
        client.write(&[greeting]).await?;
        loop {
            let mut request = client.read().await?;
            if client.sequence == 2 {
                request[3] &= !1;
                // seekdb has one tenant.
                let user = request[32..].split(|byte| *byte == 0).next().unwrap();
                let end = 32 + user.len();
                request.drain(
                    user.iter()
                        .position(|byte| *byte == b'@')
                        .map_or(end, |at| 32 + at)..end,
                );
            }
            server.write(&[request]).await?;
            let answer = server.read().await?;
            let ends = matches!(answer[0], OK | ERROR);
            client.write(&[answer]).await?;
            if ends {
                return Ok(());
            }
        }
    }

    pub(super) async fn read(&mut self) -> io::Result<Packet> {
        let head = self.stream.read_u32_le().await?;
        let mut payload = vec![0; (head & 0xff_ffff) as usize];
        self.stream.read_exact(&mut payload).await?;
        self.sequence = ((head >> 24) as u8).wrapping_add(1);
        Ok(payload)
    }

    pub(super) async fn write(&mut self, packets: &[Packet]) -> io::Result<()> {
        let mut bytes = Vec::new();
        for payload in packets {
            bytes.extend((payload.len() as u32 | u32::from(self.sequence) << 24).to_le_bytes());
            bytes.extend(payload);
            self.sequence = self.sequence.wrapping_add(1);
        }
        self.stream.write_all(&bytes).await
    }

    pub(super) async fn send(&mut self, command: &[u8]) -> io::Result<()> {
        self.sequence = 0;
        self.write(&[command.to_vec()]).await
    }

    /// Sends a command and reads its whole answer.
    pub(super) async fn ask(&mut self, command: &[u8]) -> io::Result<Vec<Packet>> {
        self.send(command).await?;
        let mut answer = Vec::new();
        let mut goes_on = !matches!(command[0], COM_STMT_CLOSE | COM_STMT_SEND_LONG_DATA);
        while goes_on {
            let first = self.read().await?;
            answer.push(first.clone());
            goes_on = match first[0] {
                ERROR => false,
                OK if command[0] == COM_STMT_PREPARE => {
                    for _ in [&first[5..7], &first[7..9]]
                        .into_iter()
                        .filter(|count| **count != [0, 0])
                    {
                        self.until_eof(&mut answer).await?;
                    }
                    false
                }
                OK => after_number(after_number(&first[1..]))[0] & MORE_RESULTS != 0,
                _ => {
                    let end = match self.until_eof(&mut answer).await? {
                        Some(_) => self.until_eof(&mut answer).await?,
                        None => None,
                    };
                    end.is_some_and(|status| status & MORE_RESULTS != 0)
                }
            };
        }
        Ok(answer)
    }

    /// The status of the EOF packet; `None` after an error.
    async fn until_eof(&mut self, answer: &mut Vec<Packet>) -> io::Result<Option<u8>> {
        loop {
            let packet = self.read().await?;
            let end = match packet[0] {
                EOF if packet.len() < 9 => Some(Some(packet[3])),
                ERROR => Some(None),
                _ => None,
            };
            answer.push(packet);
            if let Some(status) = end {
                return Ok(status);
            }
        }
    }
}

fn after_number(bytes: &[u8]) -> &[u8] {
    let length = match bytes[0] {
        0xfc => 3,
        0xfd => 4,
        0xfe => 9,
        _ => 1,
    };
    &bytes[length..]
}

pub(super) fn query(text: &str) -> Packet {
    [&[COM_QUERY], text.as_bytes()].concat()
}

pub(super) fn ok() -> Packet {
    const AUTOCOMMIT: u8 = 0x02;
    vec![OK, 0, 0, AUTOCOMMIT, 0, 0, 0]
}

pub(super) fn error(number: u16, message: &str) -> Packet {
    [&[ERROR][..], &number.to_le_bytes(), b"#HY000", message.as_bytes()].concat()
}

pub(super) fn contains(text: &[u8], part: &str) -> bool {
    let text = String::from_utf8_lossy(text).to_ascii_lowercase();
    text.contains(&part.to_ascii_lowercase())
}

pub(super) fn replace(text: &mut Vec<u8>, part: &str, other: &str) {
    let mut from = 0;
    let is_part = |window: &[u8]| window.eq_ignore_ascii_case(part.as_bytes());
    while let Some(at) = text[from..].windows(part.len()).position(is_part) {
        text.splice(from + at..from + at + part.len(), other.bytes());
        from += at + other.len();
    }
}
