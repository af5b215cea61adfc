//! A stand-in for the Binlog Service, of which no build can be installed: a MySQL 5.7 that repeats the tenant's writes.
//!
//! The stand-in's log is given the differences that the service's source code shows: it appears late, its listed end
//! may be within a transaction, heartbeats follow all events and name a path, a description keeps its end, and
//! statements have a made-up session. A statement's text between `/*OB` and `OB*/` is a comment to MySQL, and a part of
//! it at the tenant and in the log. Such a statement counts as one that cannot be converted.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use oms_testbed::{Client, Server, ServerKind, ServerOptions};
use tokio::{sync::watch, task::JoinSet};

use super::{
    profile::ServiceProfile,
    wire::{Packet, PacketStream, contains, query, replace},
};

const LAG: Duration = Duration::from_millis(150);
const QUERY: u8 = 2;
const ROTATE: u8 = 4;
const FORMAT_DESCRIPTION: u8 = 15;
const HEARTBEAT: u8 = 27;
/// With the byte that begins each packet of a dump.
const BODY: usize = 1 + 19;

/// How far the log is converted.
#[derive(Clone, Default)]
struct ConversionProgress {
    file: String,
    end: u32,
    /// The start of the last event.
    listed: u32,
}

pub(super) struct BinlogServiceStandIn {
    pub(super) server: Server,
    pub(super) profile: ServiceProfile,
    converted: watch::Receiver<ConversionProgress>,
    stalled: Arc<AtomicBool>,
    _converter: JoinSet<()>,
}

impl BinlogServiceStandIn {
    pub(super) async fn start(profile: ServiceProfile) -> Self {
        let server = Server::start(ServerKind::Mysql57, ServerOptions::source().gtid(true));
        let server = Box::pin(server).await.unwrap();
        let mut client = server.client().await.unwrap();
        let account = ["CREATE USER relay", "GRANT ALL ON *.* TO relay"];
        client.run_all(&account).await.unwrap();
        let (publish, converted) = watch::channel(
            end_of_log(&mut client, &ConversionProgress::default())
                .await
                .unwrap(),
        );
        let (stalled, mut converter) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
        let is_stalled = stalled.clone();
        converter.spawn(async move {
            loop {
                let last = publish.borrow().clone();
                let next = end_of_log(&mut client, &last).await;
                tokio::time::sleep(LAG).await;
                if let Some(next) = next.filter(|_| !is_stalled.load(Ordering::SeqCst)) {
                    publish.send_replace(next);
                }
            }
        });
        Self {
            server,
            profile,
            converted,
            stalled,
            _converter: converter,
        }
    }

    /// While it is stalled it converts nothing, and still sends heartbeats.
    pub(super) fn stall(&self, stalled: bool) {
        self.stalled.store(stalled, Ordering::SeqCst);
    }

    pub(super) async fn connect(&self) -> io::Result<PacketStream> {
        PacketStream::log_in(self.server.port(), "relay").await
    }

    /// Repeats a statement of the tenant at MySQL, so that it is logged as this release would log it.
    pub(super) async fn repeat(&self, mut command: Packet, mysql: &mut PacketStream) -> io::Result<()> {
        if self.profile.clamps_unsigned {
            replace(&mut command, &u64::MAX.to_string(), &i64::MAX.to_string());
        }
        if self.profile.drops_unconvertible_ddl && contains(&command, "/*OB") {
            mysql.ask(&query("SET sql_log_bin = 0")).await?;
            mysql.ask(&command).await?;
            command = query("SET sql_log_bin = 1");
        }
        mysql.ask(&command).await.map(drop)
    }

    /// The query that makes MySQL answer SHOW MASTER STATUS like the service.
    pub(super) fn status(&self) -> Packet {
        let ConversionProgress { file, listed, .. } = &*self.converted.borrow();
        query(&format!("SELECT '{file}', {listed}, '', '', ''"))
    }

    /// Passes on the events of a dump that was asked for.
    pub(super) async fn dump(&self, mysql: &mut PacketStream, client: &mut PacketStream) -> io::Result<()> {
        let (mut converted, mut file, mut sent) = (self.converted.clone(), String::new(), 0);
        loop {
            let mut event = mysql.read().await?;
            if event[0] != 0 {
                return client.write(&[event]).await;
            }
            let end = u32::from_le_bytes(event[14..18].try_into().unwrap());
            let is_there = |c: &ConversionProgress| (&file, end) <= (&c.file, c.end);
            while event[5] != HEARTBEAT && !is_there(&converted.borrow_and_update()) {
                client.write(&[heartbeat(&file, sent)]).await?;
                let _ = tokio::time::timeout(Duration::from_secs(1), converted.changed()).await;
            }
            match event[5] {
                ROTATE => file = String::from_utf8_lossy(&event[BODY + 8..event.len() - 4]).into_owned(),
                FORMAT_DESCRIPTION => {
                    let end = event.len() as u32 + 3;
                    event[14..18].copy_from_slice(&end.to_le_bytes());
                }
                QUERY => as_converted(&mut event),
                _ => {}
            }
            if event[5] != HEARTBEAT {
                sent = end;
                client.write(&[sealed(event)]).await?;
            }
            client.write(&[heartbeat(&file, sent)]).await?;
        }
    }
}

/// `None` while the log is being reset.
async fn end_of_log(client: &mut Client, last: &ConversionProgress) -> Option<ConversionProgress> {
    let status = client.query_strings("SHOW MASTER STATUS").await.ok()?.pop()?;
    let (file, end) = (status[0].clone(), status[1].parse().unwrap());
    let from = if file == last.file && last.end <= end {
        last.listed
    } else {
        4
    };
    let events = format!("SHOW BINLOG EVENTS IN '{file}' FROM {from}");
    let events = client.query_strings(&events).await.unwrap_or_default();
    let starts = events.iter().map(|event| event[1].parse().unwrap());
    let listed = starts.filter(|start| *start < end).max().unwrap_or(end);
    Some(ConversionProgress { file, end, listed })
}

pub(super) fn uncomment(statement: &mut Vec<u8>) {
    replace(statement, "/*OB", "    ");
    replace(statement, "OB*/", "    ");
}

/// No SQL mode, and `utf8_bin` as the server's collation.
fn as_converted(event: &mut Packet) {
    let mut at = BODY + 13;
    loop {
        at += match event[at] {
            0 | 3 => 5,
            1 => {
                event[at + 1..at + 9].fill(0);
                9
            }
            6 => 2 + usize::from(event[at + 1]),
            4 => break event[at + 5..at + 7].copy_from_slice(&83u16.to_le_bytes()),
            other => panic!("status variable {other}"),
        };
    }
    uncomment(event);
}

fn heartbeat(file: &str, end: u32) -> Packet {
    let path = format!("/run/cluster/tenant/data/{file}");
    let size = (19 + path.len() + 4) as u32;
    let head = [0, 0, 0, 0, 0, HEARTBEAT, 1, 0, 0, 0];
    sealed(
        [
            &head[..],
            &size.to_le_bytes(),
            &end.to_le_bytes(),
            &[0, 0],
            path.as_bytes(),
            &[0; 4],
        ]
        .concat(),
    )
}

/// With its CRC32.
fn sealed(mut event: Packet) -> Packet {
    let end = event.len() - 4;
    let shift = |sum: u32, _| (sum >> 1) ^ (0xedb8_8320 & (sum & 1).wrapping_neg());
    let sum = event[1..end]
        .iter()
        .fold(!0u32, |sum, byte| (0..8).fold(sum ^ u32::from(*byte), shift));
    event[end..].copy_from_slice(&(!sum).to_le_bytes());
    event
}
