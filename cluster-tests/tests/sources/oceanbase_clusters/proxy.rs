//! A stand-in for ODP in front of a real seekdb. It can hide what a release lacks, and can have a Binlog Service.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use oms_testbed::{Client, Server};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Notify,
    task::JoinSet,
};

use super::{
    profile::SERVICE_2_BEHIND_ODP_421,
    service::{BinlogServiceStandIn, uncomment},
    wire::{COM_QUERY, COM_STMT_PREPARE, Packet, PacketStream, contains, error, ok, replace},
};

const COM_QUIT: u8 = 0x01;
const COM_PING: u8 = 0x0e;
const COM_BINLOG_DUMP: u8 = 0x12;
const COM_REGISTER_SLAVE: u8 = 0x15;
const NOT_CONNECTED: &str = "OBProxy connect binlog service failed";
/// Statements with these texts are logged in the order of their commits.
const ORDERED: [&str; 7] = [
    "binlog_marker",
    "INTO shop.keyless",
    "CREATE TABLE",
    "ALTER TABLE",
    "DROP TABLE",
    "RENAME TABLE",
    "TRUNCATE TABLE",
];

/// Texts of statements, and what is sent in their place: mostly names that the server does not know either.
pub(super) type Rewrites = &'static [(&'static str, &'static str)];

struct ProxyState {
    tenant: u16,
    rewrites: Rewrites,
    service: Option<BinlogServiceStandIn>,
    is_service_away: AtomicBool,
    service_left: Notify,
    /// The rewrites that were made.
    made: Mutex<Vec<&'static str>>,
    /// The log is in the order of commits. Between two servers that is kept up only where a test depends on it.
    commit_order: tokio::sync::Mutex<()>,
}

/// Serves until it is dropped.
pub(super) struct Proxy {
    pub(super) port: u16,
    shared: Arc<ProxyState>,
    _tasks: JoinSet<()>,
}

impl Proxy {
    pub(super) async fn before(
        tenant: &Server,
        rewrites: Rewrites,
        service: Option<BinlogServiceStandIn>,
    ) -> Self {
        let shared = Arc::new(ProxyState {
            tenant: tenant.port(),
            rewrites,
            service,
            is_service_away: AtomicBool::new(false),
            service_left: Notify::new(),
            made: Mutex::default(),
            commit_order: tokio::sync::Mutex::default(),
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, mut tasks, served) = (
            listener.local_addr().unwrap().port(),
            JoinSet::new(),
            shared.clone(),
        );
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(served.clone().serve(client));
                while let Some(ended) = connections.try_join_next() {
                    let _ = ended.unwrap();
                }
            }
        });
        Self {
            port,
            shared,
            _tasks: tasks,
        }
    }

    /// An application's session.
    pub(super) async fn client(&self, tenant: &Server) -> Client {
        let client = Client::connect_to(tenant.host(), self.port, tenant.user(), tenant.password());
        client.await.unwrap()
    }

    pub(super) fn service(&self) -> &BinlogServiceStandIn {
        self.shared.service.as_ref().unwrap()
    }

    /// While the service is away, dumps end and what is meant for it is refused. It misses no write.
    pub(super) fn set_service_away(&self, away: bool) {
        self.shared.is_service_away.store(away, Ordering::SeqCst);
        self.shared.service_left.notify_waiters();
    }

    pub(super) fn has_rewritten(&self, text: &str) -> bool {
        self.rewrite_count(text) > 0
    }

    /// The number of packets in which a text was rewritten.
    pub(super) fn rewrite_count(&self, text: &str) -> usize {
        let made = self.shared.made.lock().unwrap();
        made.iter().filter(|made| **made == text).count()
    }
}

impl ProxyState {
    async fn serve(self: Arc<Self>, client: TcpStream) -> io::Result<()> {
        let mut client = PacketStream::new(client)?;
        let mut tenant = PacketStream::new(TcpStream::connect(("127.0.0.1", self.tenant)).await?)?;
        PacketStream::relay_login(&mut client, &mut tenant).await?;
        let mut logged = match &self.service {
            Some(service) => Some((service, service.connect().await?)),
            None => None,
        };
        loop {
            let command = self.rewritten(client.read().await?);
            let is_status = contains(&command, "SHOW MASTER STATUS");
            let is_for_service = is_status
                || contains(&command, "SHOW BINARY LOGS")
                || matches!(command[0], COM_BINLOG_DUMP | COM_REGISTER_SLAVE);
            let left = self.service_left.notified();
            let answer = match &mut logged {
                _ if command[0] == COM_QUIT => return Ok(()),
                // ODP answers pings itself.
                _ if command[0] == COM_PING => vec![ok()],
                None if is_for_service => vec![error(SERVICE_2_BEHIND_ODP_421.unreachable, NOT_CONNECTED)],
                Some((service, _)) if is_for_service && self.is_service_away.load(Ordering::SeqCst) => {
                    vec![error(service.profile.unreachable, NOT_CONNECTED)]
                }
                Some((service, mysql)) if command[0] == COM_BINLOG_DUMP => {
                    mysql.send(&command).await?;
                    return tokio::select! {
                        ended = service.dump(mysql, &mut client) => ended,
                        () = left => Ok(()),
                    };
                }
                Some((service, mysql)) if is_status => mysql.ask(&service.status()).await?,
                Some((_, mysql)) if is_for_service => mysql.ask(&command).await?,
                Some((service, mysql)) if may_write(&command) => {
                    self.at_both(command, &mut tenant, service, mysql).await?
                }
                _ => tenant.ask(&command).await?,
            };
            client.write(&answer).await?;
        }
    }

    fn rewritten(&self, mut command: Packet) -> Packet {
        for (text, other) in self.rewrites {
            if matches!(command[0], COM_QUERY | COM_STMT_PREPARE) && contains(&command, text) {
                replace(&mut command, text, other);
                self.made.lock().unwrap().push(text);
            }
        }
        command
    }

    /// Gives the tenant's answer. What MySQL refuses is missing in the log.
    async fn at_both(
        &self,
        mut command: Packet,
        tenant: &mut PacketStream,
        service: &BinlogServiceStandIn,
        mysql: &mut PacketStream,
    ) -> io::Result<Vec<Packet>> {
        let _turn = match ORDERED.iter().any(|text| contains(&command, text)) {
            true => Some(self.commit_order.lock().await),
            false => None,
        };
        let mut own = command.clone();
        uncomment(&mut own);
        let answer = tenant.ask(&own).await?;
        replace(&mut command, "SET SESSION ob_", "SET @ob_");
        replace(&mut command, ", ob_trx_", ", @ob_trx_");
        service.repeat(command, mysql).await?;
        Ok(answer)
    }
}

fn may_write(command: &[u8]) -> bool {
    let begins = |word: &&str| {
        command[1..]
            .get(..word.len())
            .is_some_and(|start| contains(start, word))
    };
    command[0] == COM_QUERY && !["SELECT", "SHOW", "KILL"].iter().any(begins)
}
