//! A forwarder that makes a MariaDB answer as TiDB's documents and source say that TiDB does. No build of TiDB can be installed.
//!
//! A TSO is the time in microseconds, and `tidb_snapshot` reads MariaDB's system-versioned tables as of that time. Everything that
//! is not rewritten here is MariaDB's behavior, not TiDB's.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::Ipv4Addr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::SystemTime,
};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

const COM_QUERY: u8 = 0x03;
const COM_STMT_PREPARE: u8 = 0x16;

/// Texts that every release prints differently from MariaDB. A column with the comment `json` is of that type.
const REWRITES: [(&str, &str); 7] = [
    ("@@lower_case_table_names", "2"),
    (
        "SHOW GLOBAL VARIABLES WHERE",
        "SELECT LOWER(variable_name), IF(variable_name = 'lower_case_table_names', '2', variable_value) \
         FROM information_schema.global_variables WHERE",
    ),
    (
        "table_type AS",
        "REPLACE(table_type, 'SYSTEM VERSIONED', 'BASE TABLE') AS",
    ),
    ("non_unique = 0", "non_unique = 0 AND column_name <> 'row_end'"),
    (
        "data_type AS c",
        "IF(column_comment = 'json', 'json', data_type) AS c",
    ),
    // Tables without a key have a column `n`, which orders their rows well enough.
    ("_tidb_rowid", "`n`"),
    ("XA RECOVER", "no such statement"),
];

/// The time of a TSO as MariaDB takes it.
pub(super) fn seconds(tso: u64) -> String {
    format!(
        "{}.{:03}{:03}",
        (tso >> 18) / 1_000,
        (tso >> 18) % 1_000,
        (tso & 0x3_ffff).min(999)
    )
}

/// The last TSO. Who holds it is the only one to commit.
#[derive(Debug, Default)]
pub(super) struct TimestampOracle(u64);

impl TimestampOracle {
    pub(super) fn next(&mut self) -> u64 {
        loop {
            let micros = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros() as u64;
            let tso = ((micros / 1_000) << 18) | (micros % 1_000);
            if tso > self.0 {
                self.0 = tso;
                return tso;
            }
        }
    }
}

/// The state of the TiDB stand-in.
#[derive(Debug, Default)]
pub(super) struct StandInState {
    /// Major and minor release.
    pub(super) release: (u32, u32),
    pub(super) oracle: tokio::sync::Mutex<TimestampOracle>,
    /// The output of `SHOW CREATE`, by the quoted name of a table or view.
    pub(super) printed: Mutex<BTreeMap<String, String>>,
    /// Snapshots below it are refused.
    pub(super) safe_point: AtomicU64,
    /// The snapshots under which rows of a table were selected by ranges or as a whole; `None` is the present.
    pub(super) scans: Mutex<BTreeSet<Option<u64>>>,
}

#[derive(Default)]
struct Session {
    snapshot: Option<u64>,
    writes_auto_random: bool,
}

fn error(number: u16, text: &str) -> String {
    format!("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = {number}, MESSAGE_TEXT = '{text}'")
}

fn show(text: &str) -> String {
    let hex: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
    format!("SELECT '', _utf8mb4 X'{hex}'")
}

impl StandInState {
    /// The statement that MariaDB gets instead; `None`: the same.
    async fn statement(&self, session: &mut Session, text: &str) -> Option<String> {
        if text == "SHOW MASTER STATUS" {
            return Some(format!(
                "SELECT 'tidb-binlog', {}",
                self.oracle.lock().await.next()
            ));
        }
        if let Some(tso) = text.strip_prefix("SET @@tidb_snapshot = ") {
            session.snapshot = tso.trim_matches('\'').parse().ok();
            return Some(match session.snapshot {
                None => "SET system_versioning_asof = DEFAULT".to_owned(),
                Some(tso) if tso < self.safe_point.load(Ordering::Relaxed) => {
                    error(9006, "GC life time is shorter than transaction duration")
                }
                Some(tso) => format!("SET system_versioning_asof = FROM_UNIXTIME({})", seconds(tso)),
            });
        }
        if let Some(name) = text.strip_prefix("SHOW CREATE DATABASE ") {
            return Some(show(&format!(
                "CREATE DATABASE {name} /*!40100 DEFAULT CHARACTER SET utf8mb4 */"
            )));
        }
        let printed = self.printed.lock().unwrap();
        if let Some(name) = text
            .strip_prefix("SHOW CREATE TABLE ")
            .or(text.strip_prefix("SHOW CREATE VIEW "))
        {
            return printed.get(name).map(|text| show(text));
        }
        if text.starts_with("SET SESSION tidb_txn_mode") || text.contains("allow_auto_random_explicit_insert")
        {
            session.writes_auto_random |= text.contains("allow_auto_random_explicit_insert = 1");
            return Some("DO 0".to_owned());
        }
        for (name, definition) in printed.iter() {
            let is_written = text.contains(&format!("INTO {name}"));
            if is_written && definition.contains("AUTO_RANDOM") && !session.writes_auto_random {
                return Some(error(
                    8216,
                    "Invalid auto random: Explicit insertion on auto_random column is disabled",
                ));
            }
            if text.contains(&format!("FROM {name}")) && !text.contains(" IN (") && !text.contains("LIMIT 0")
            {
                self.scans.lock().unwrap().insert(session.snapshot);
            }
        }
        if self.release < (6, 2) && text.contains("SAVEPOINT") {
            return Some("no such statement".to_owned());
        }
        let (major, minor) = self.release;
        let version = format!("'5.7.25-TiDB-v{major}.{minor}.9'");
        let life_time = "(SELECT variable_value FROM mysql.tidb WHERE variable_name = 'tikv_gc_life_time')";
        let since_5 = (major >= 5).then_some(("@@global.tidb_gc_life_time", life_time));
        let rewrites = REWRITES
            .into_iter()
            .chain([("VERSION()", &*version)])
            .chain(since_5);
        Some(rewrites.fold(text.to_owned(), |text, (from, to)| text.replace(from, to)))
    }
}

/// Forwards to the port `target` until it is dropped.
pub(super) async fn listen(host: Ipv4Addr, target: u16, state: Arc<StandInState>) -> (u16, JoinSet<()>) {
    let listener = TcpListener::bind((host, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((client, _)) = listener.accept().await {
            connections.spawn(forward(client, target, state.clone()));
        }
    });
    (port, tasks)
}

/// Sequence number and payload.
async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let head = from.read_u32_le().await?;
    let mut payload = vec![0; (head & 0xff_ffff) as usize];
    from.read_exact(&mut payload).await?;
    Ok(((head >> 24) as u8, payload))
}

async fn forward(mut client: TcpStream, target: u16, state: Arc<StandInState>) -> io::Result<()> {
    let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, mut to_client), (mut from_server, mut to_server)) = (client.split(), server.split());
    let commands = async {
        let (mut from_client, mut session) = (BufReader::new(from_client), Session::default());
        loop {
            let (sequence, mut payload) = read(&mut from_client).await?;
            if let (0, Some((&command @ (COM_QUERY | COM_STMT_PREPARE), text))) =
                (sequence, payload.split_first())
                && let Ok(text) = std::str::from_utf8(text)
                && let Some(other) = state.statement(&mut session, text).await
            {
                payload = [&[command], other.as_bytes()].concat();
            }
            let head = payload.len() as u32 | u32::from(sequence) << 24;
            to_server
                .write_all(&[&head.to_le_bytes(), &payload[..]].concat())
                .await?;
        }
    };
    tokio::select! {
        ended = commands => ended,
        ended = tokio::io::copy(&mut from_server, &mut to_client) => ended.map(drop),
    }
}
