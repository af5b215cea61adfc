//! A forwarder that makes a MySQL 5.7 look like 5.5 or 5.6, or a MariaDB like 10.4, of which no build can be installed.
//!
//! The stand-in misspells the names that the older server lacks, so that the real one answers with its own errors 1054,
//! 1193 and 1064. As 5.5 it also sends the log in that release's form. Everything else is 5.7's.

use std::io;

use oms_testbed::{Server, ServerOptions};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// Features that came with 5.7, and their replacements.
const SINCE_57: [(&str, &str); 9] = [
    ("generation_expression", "no_such_column"),
    ("super_read_only", "no_such_variable"),
    ("max_execution_time", "no_such_variable"),
    ("transaction_isolation", "no_such_variable"),
    ("transaction_read_only", "no_such_variable"),
    ("offline_mode", "no_such_variable"),
    ("show create user", "show no such statement"),
    ("/*!507", "/*!999"),
    ("json_type(", "no_such_function("),
];

/// Features that came with 5.6, and their replacements.
const SINCE_56: [(&str, &str); 21] = [
    ("datetime_precision", "no_such_column"),
    ("global.binlog_checksum", "global.no_such_variable"),
    ("binlog_row_image", "no_such_variable"),
    ("server_uuid", "no_such_variable"),
    ("gtid_mode", "no_such_variable"),
    ("gtid_executed", "no_such_variable"),
    ("gtid_purged", "no_such_variable"),
    ("gtid_owned", "no_such_variable"),
    ("explicit_defaults_for_timestamp", "no_such_variable"),
    ("innodb_status_output_locks", "no_such_variable"),
    ("innodb_read_only", "no_such_variable"),
    ("utc_timestamp(6)", "no such syntax"),
    ("datetime(6)", "no such syntax"),
    ("transaction read ", "no such syntax "),
    ("algorithm=inplace", "no such syntax"),
    ("algorithm = inplace", "no such syntax"),
    ("lock=none", "no such syntax"),
    ("st_srid(", "no_such_function("),
    ("st_geomfromtext(", "no_such_function("),
    ("to_base64(", "no_such_function("),
    ("/*!506", "/*!999"),
];

/// Before MariaDB 10.6.9 the first is a read-only variable, as the second is in every release.
const SINCE_MARIADB_106: [(&str, &str); 1] = [("session explicit_defaults_for_timestamp", "session version")];

const COM_QUERY: u8 = 0x03;
const COM_STMT_PREPARE: u8 = 0x16;
const COM_BINLOG_DUMP: u8 = 0x12;
const FORMAT_DESCRIPTION: u8 = 15;
/// The event types that 5.5 has.
const EVENT_TYPES_55: u8 = 27;
const EVENT_HEADER: usize = 19;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OldRelease {
    Mysql55,
    Mysql56,
    MariaDb104,
}

impl OldRelease {
    pub(super) fn version(self) -> &'static str {
        match self {
            Self::Mysql55 => "5.5.62-log",
            Self::Mysql56 => "5.6.51-log",
            Self::MariaDb104 => "10.4.34-MariaDB-log",
        }
    }

    /// How the real server must be started.
    pub(super) fn options(self) -> ServerOptions {
        let options = ServerOptions::source().set("explicit_defaults_for_timestamp", "0");
        match self {
            Self::Mysql55 => options
                .gtid(false)
                .set("binlog_checksum", "NONE")
                .set("log_bin_use_v1_row_events", "1"),
            Self::Mysql56 | Self::MariaDb104 => options,
        }
    }

    fn statement(self, mut text: Vec<u8>) -> Vec<u8> {
        let version = format!("'{}'", self.version());
        let older = if self == Self::Mysql55 { &SINCE_56[..] } else { &[] };
        let lacking = match self {
            Self::Mysql55 | Self::Mysql56 => &SINCE_57[..],
            Self::MariaDb104 => &SINCE_MARIADB_106[..],
        };
        for (name, other) in lacking
            .iter()
            .chain(older)
            .chain(&[("version()", version.as_str())])
        {
            let is_name = |part: &[u8]| part.eq_ignore_ascii_case(name.as_bytes());
            while let Some(at) = text.windows(name.len()).position(is_name) {
                text.splice(at..at + name.len(), other.bytes());
            }
        }
        text
    }
}

/// Forwards until it is dropped.
pub(super) struct OldServerStandIn {
    pub(super) port: u16,
    _tasks: JoinSet<()>,
}

impl OldServerStandIn {
    pub(super) async fn before(server: &Server, release: OldRelease) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, target) = (
            listener.local_addr().unwrap().port(),
            (server.host(), server.port()),
        );
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections
                    .spawn(async move { forward(client, TcpStream::connect(target).await?, release).await });
            }
        });
        Self { port, _tasks: tasks }
    }
}

/// Sequence number and payload.
async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let head = from.read_u32_le().await?;
    let mut payload = vec![0; (head & 0xff_ffff) as usize];
    from.read_exact(&mut payload).await?;
    Ok(((head >> 24) as u8, payload))
}

fn packet(sequence: u8, payload: &[u8]) -> Vec<u8> {
    let head = payload.len() as u32 | u32::from(sequence) << 24;
    [&head.to_le_bytes(), payload].concat()
}

async fn forward(mut client: TcpStream, mut server: TcpStream, release: OldRelease) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, mut to_client), (from_server, mut to_server)) = (client.split(), server.split());
    let (mut from_client, mut from_server) = (BufReader::new(from_client), BufReader::new(from_server));
    let dumps = std::sync::OnceLock::new();
    let commands = async {
        loop {
            let (sequence, mut payload) = read(&mut from_client).await?;
            match (sequence, payload.first()) {
                (0, Some(&COM_QUERY | &COM_STMT_PREPARE)) => payload = release.statement(payload),
                (0, Some(&COM_BINLOG_DUMP)) if release == OldRelease::Mysql55 => drop(dumps.set(())),
                _ => {}
            }
            to_server.write_all(&packet(sequence, &payload)).await?;
        }
    };
    let answers = async {
        let mut dropped = 0u8;
        loop {
            let (sequence, mut payload) = read(&mut from_server).await?;
            if dumps.get().is_some() && payload.first() == Some(&0) {
                match payload[5] {
                    FORMAT_DESCRIPTION => describe_as_55(&mut payload),
                    kind if kind > EVENT_TYPES_55 => {
                        dropped = dropped.wrapping_add(1);
                        continue;
                    }
                    _ => {}
                }
            }
            to_client
                .write_all(&packet(sequence.wrapping_sub(dropped), &payload))
                .await?;
        }
    };
    tokio::select! {
        ended = commands => ended,
        ended = answers => ended,
    }
}

/// Another version, fewer event types, and nothing about checksums.
fn describe_as_55(payload: &mut Vec<u8>) {
    let (version, name) = (1 + EVENT_HEADER + 2, OldRelease::Mysql55.version());
    payload[version..version + 50].fill(0);
    payload[version..version + name.len()].copy_from_slice(name.as_bytes());
    payload.truncate(version + 50 + 4 + 1 + usize::from(EVENT_TYPES_55));
    let size = payload.len() as u32 - 1;
    payload[10..14].copy_from_slice(&size.to_le_bytes());
}
