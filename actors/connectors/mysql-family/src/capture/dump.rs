//! Requests a binary log dump from a server and reads its packets.

use std::time::Duration;

use bytes::Bytes;
use mysql_common::{
    packets::{ComBinlogDumpGtid, GnoInterval, Sid, Tag},
    proto::MySerialize,
};
use oms_core::{BinlogPosition, Failure, GtidState, MysqlGtidSet, codes};

use super::{decoder::own_writes::OwnWrites, encryption::Stream, login, packet::PacketStream};
use crate::connection::{Endpoint, Flavor, PROCESS_IDENTITY};

/// Options for capturing a binary log.
#[derive(Clone, Debug)]
pub struct CaptureOptions {
    /// The server id of this reader. It must not be 0, and must differ from those of the source and its replicas. A server
    /// first ends an older dump with the same id, which takes as long as that dump's connection is stalled.
    pub server_id: u32,
    /// How often an idle source shows that it is alive.
    pub heartbeat: Duration,
    /// The largest event that is accepted, in bytes. Memory for one event of this size is needed.
    pub max_event: usize,
    /// How long login and start may take.
    pub connect_timeout: Duration,
    /// Whether rows that lack columns (`binlog_row_image` is not FULL) stop decoding (`OMS-SRC-0015`).
    pub refuse_partial_rows: bool,
    /// Decoders give the coordinates of rows and statements.
    pub coordinates: bool,
    /// Recognizes the transactions that decoders leave out. Snapshot readers consider all.
    pub own_writes: Option<OwnWrites>,
    /// The dump fails unless it reaches the server with this [`crate::connection::identity`].
    pub identity: Option<String>,
}

impl Default for CaptureOptions {
    /// Heartbeats every second, events up to 1 GiB and a little, which is what servers can write.
    /// `server_id` is 0 and has to be set.
    fn default() -> Self {
        Self {
            server_id: 0,
            heartbeat: Duration::from_secs(1),
            max_event: (1 << 30) + (16 << 20),
            connect_timeout: Duration::from_secs(10),
            refuse_partial_rows: false,
            coordinates: false,
            own_writes: None,
            identity: None,
        }
    }
}

const COM_QUERY: u8 = 0x03;
const COM_BINLOG_DUMP: u8 = 0x12;
const COM_REGISTER_SLAVE: u8 = 0x15;
const COM_BINLOG_DUMP_GTID: u8 = 0x1e;

/// The flag of `COM_BINLOG_DUMP_GTID` that says that a GTID set follows.
const BINLOG_THROUGH_GTID: u16 = 4;

/// `ER_UNKNOWN_SYSTEM_VARIABLE`.
const UNKNOWN_VARIABLE: u16 = 1193;

/// A connection on which a server sends its log.
#[derive(Debug)]
pub struct BinlogDump {
    packets: PacketStream<Stream>,
}

impl BinlogDump {
    /// Logs in, prepares the session and starts the dump after `from`: by its GTIDs if it
    /// has any, else by file and offset.
    pub async fn start(
        endpoint: &Endpoint,
        flavor: Flavor,
        options: &CaptureOptions,
        from: &BinlogPosition,
    ) -> Result<Self, Failure> {
        let (packets, _) = login::open(
            endpoint,
            options.max_event,
            options.connect_timeout,
            login::ClientCapabilities::default(),
        )
        .await?;

        let mut dump = Self { packets };
        let timeout = options.connect_timeout;
        match tokio::time::timeout(timeout, dump.request(flavor, options, from)).await {
            Ok(result) => result?,
            Err(_) => {
                return Err(Failure::new(
                    codes::src::UNREACHABLE,
                    format!("the dump did not start within {} s", timeout.as_secs()),
                ));
            }
        }
        Ok(dump)
    }

    /// The next packet; `None` when no byte came for `silence`. Cancel safe.
    pub async fn next(&mut self, silence: Duration) -> std::io::Result<Option<DumpPacket>> {
        let Some(packet) = self.packets.read_unless_silent(silence).await? else {
            return Ok(None);
        };
        Ok(Some(match packet.first() {
            Some(0x00) => DumpPacket::Event(packet.slice(1..)),
            Some(0xff) => DumpPacket::Error(login::server_error(&packet)),
            Some(0xfe) if packet.len() < 9 => DumpPacket::End,
            _ => {
                return Err(std::io::Error::new(
                    std::io::ErrorKind::InvalidData,
                    "the dump holds a packet that is no event",
                ));
            }
        }))
    }

    /// Sets up the session, registers as a replica and sends the dump command.
    async fn request(
        &mut self,
        flavor: Flavor,
        options: &CaptureOptions,
        from: &BinlogPosition,
    ) -> Result<(), Failure> {
        self.request_checksums().await?;

        let mut settings = session_settings(flavor, options);
        let command = match &from.gtid {
            GtidState::Mysql(set) => dump_by_gtid(options.server_id, set)?,
            GtidState::MariaDb(position) => {
                // The position needs no escaping: it has only digits, dashes and commas.
                settings.push(format!("@slave_connect_state = '{position}'"));
                // Otherwise a server whose log begins after the position silently starts there.
                settings.push("@slave_gtid_strict_mode = 1, @slave_gtid_ignore_duplicates = 0".to_owned());
                dump_by_file(options.server_id, "", 4)?
            }
            GtidState::None => dump_by_file(options.server_id, &from.file, from.offset)?,
        };

        // The Binlog Service is only known to take the settings one by one.
        let per_statement = if flavor == Flavor::OceanBase {
            1
        } else {
            usize::MAX
        };
        for together in settings.chunks(per_statement) {
            self.query(&format!("SET {}", together.join(", "))).await?;
        }

        self.register(options.server_id).await?;
        self.packets.command(&command).await.map_err(login::broken)
    }

    /// Tells the server that this reader understands event checksums.
    async fn request_checksums(&mut self) -> Result<(), Failure> {
        // The names changed with MySQL 8.0; a server looks for the ones it knows.
        let checksums = "SET @master_binlog_checksum = @@global.binlog_checksum, \
                         @source_binlog_checksum = @@global.binlog_checksum";
        let answer = self.ask(checksums).await?;

        // MySQL 5.5 has no checksums.
        if answer.first() != Some(&0xff) || login::server_error(&answer).code != UNKNOWN_VARIABLE {
            expect_ok(&answer, "SET @master_binlog_checksum")?;
        }
        Ok(())
    }

    async fn ask(&mut self, sql: &str) -> Result<Bytes, Failure> {
        let command = [&[COM_QUERY], sql.as_bytes()].concat();
        self.packets.command(&command).await.map_err(login::broken)?;
        self.packets.read().await.map_err(login::broken)
    }

    async fn query(&mut self, sql: &str) -> Result<(), Failure> {
        expect_ok(&self.ask(sql).await?, sql.split('=').next().unwrap_or_default())
    }

    /// Adds this reader to the source's list of replicas.
    async fn register(&mut self, server_id: u32) -> Result<(), Failure> {
        let mut command = vec![COM_REGISTER_SLAVE];
        command.extend(server_id.to_le_bytes());
        command.extend([0; 3 + 2 + 4 + 4]);
        self.packets.command(&command).await.map_err(login::broken)?;
        let answer = self.packets.read().await.map_err(login::broken)?;
        expect_ok(&answer, "registering as a replica")
    }
}

/// The assignments that a dump's session needs, whatever its start position.
fn session_settings(flavor: Flavor, options: &CaptureOptions) -> Vec<String> {
    let heartbeat = options.heartbeat.as_nanos();
    let uuid = format!("6f6d736e-6f64-4500-8000-{:012x}", options.server_id);
    let mut settings = vec![
        format!("@master_heartbeat_period = {heartbeat}, @source_heartbeat_period = {heartbeat}"),
        // A reader that waits for its disk must not be taken for dead.
        "SESSION net_write_timeout = 600".to_owned(),
        format!("@slave_uuid = '{uuid}', @replica_uuid = '{uuid}'"),
    ];

    if flavor == Flavor::MariaDb {
        // 4: understands GTID events. Below that, the server rewrites events for old readers.
        settings.push("@mariadb_slave_capability = 4".to_owned());
    }
    if let Some(identity) = &options.identity {
        // At another server the sum overflows, which fails the statement.
        settings.push(format!(
            "@omsnode_server = ~0 + ({PROCESS_IDENTITY} <> X'{}')",
            hex::encode(identity)
        ));
    }
    settings
}

fn expect_ok(packet: &[u8], what: &str) -> Result<(), Failure> {
    match packet.first() {
        Some(0x00) => Ok(()),
        Some(0xff) => Err(login::refusal(packet).context(what.trim())),
        _ => Err(Failure::new(
            codes::src::WRONG_PROTOCOL,
            format!("unexpected answer to {}", what.trim()),
        )),
    }
}

/// A packet received on a dump connection.
#[derive(Debug)]
pub enum DumpPacket {
    /// An event as it was sent, with its checksum.
    Event(Bytes),
    /// Why the server sends no more.
    Error(mysql_async::ServerError),
    /// The server has ended the dump without a reason.
    End,
}

fn dump_by_file(server_id: u32, file: &str, offset: u64) -> Result<Vec<u8>, Failure> {
    let offset = u32::try_from(offset).map_err(|_| {
        Failure::new(
            codes::src::LOG_PURGED,
            format!(
                "{file}:{offset} cannot be asked for: without GTID the protocol reaches only the first 4 GiB of a \
                 file"
            ),
        )
    })?;

    let mut command = vec![COM_BINLOG_DUMP];
    command.extend(offset.to_le_bytes());
    command.extend(0u16.to_le_bytes());
    command.extend(server_id.to_le_bytes());
    command.extend(file.as_bytes());
    Ok(command)
}

fn dump_by_gtid(server_id: u32, set: &MysqlGtidSet) -> Result<Vec<u8>, Failure> {
    let bad = |what: &str| {
        Failure::new(
            codes::src::CORRUPT_EVENT,
            format!("the position's GTID set has a bad {what}"),
        )
    };

    let mut sids = Vec::new();
    for (uuid, tag, intervals) in set.iter() {
        let uuid = uuid::Uuid::parse_str(uuid).map_err(|_| bad("server UUID"))?;
        let intervals: Vec<_> = intervals
            .iter()
            .map(|&(start, end)| GnoInterval::new(start, end))
            .collect();
        let mut sid = Sid::new(uuid.into_bytes()).with_intervals(intervals);
        if !tag.is_empty() {
            sid = sid.with_tag(Tag::new(tag.to_owned()).map_err(|_| bad("tag"))?);
        }
        sids.push(sid);
    }

    let mut command = Vec::new();
    if sids.is_empty() {
        // An empty set asks for everything that the server ever logged, but the flag must still be set.
        command.push(COM_BINLOG_DUMP_GTID);
        command.extend(BINLOG_THROUGH_GTID.to_le_bytes());
        command.extend(server_id.to_le_bytes());
        command.extend(0u32.to_le_bytes()); // Length of the file name
        command.extend(4u64.to_le_bytes()); // Offset
        command.extend(8u32.to_le_bytes()); // Length of the set
        command.extend(0u64.to_le_bytes()); // Number of UUIDs in the set
    } else {
        ComBinlogDumpGtid::new(server_id)
            .with_pos(4)
            .with_sids(sids)
            .serialize(&mut command);
    }
    Ok(command)
}
