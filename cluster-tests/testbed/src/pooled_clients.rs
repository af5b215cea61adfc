//! An application with a connection pool that never retries, and counts what its users would notice of a cut-over.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use mysql_async::{OptsBuilder, Pool, PoolConstraints, PoolOpts, TxOpts, prelude::Queryable as _};
use parking_lot::Mutex;
use tokio::{task::JoinSet, time::Instant};

use crate::{Client, Result};

const CLIENTS: usize = 8;
const ACCOUNTS: u64 = 100;
/// Between two transactions of a client.
const PAUSE: Duration = Duration::from_millis(150);
/// A proxy must let connections drain for longer than this.
const CONNECTION_LIFETIME: Duration = Duration::from_millis(500);

/// What the clients have seen.
#[derive(Clone, Debug, Default)]
pub struct ClientReport {
    /// The tokens of the transactions whose commit was acknowledged.
    pub acknowledged: BTreeSet<u64>,
    /// The error of each failed transaction.
    pub failures: Vec<String>,
    /// The longest transaction, with the wait for its connection.
    pub longest_wait: Duration,
}

impl ClientReport {
    /// The acknowledged transactions that a database lacks.
    pub async fn lost(&self, client: &mut Client, database: &str) -> Result<usize> {
        let rows = client
            .query_strings(&format!("SELECT token FROM {database}.entry"))
            .await?;
        let stored: BTreeSet<u64> = rows
            .iter()
            .flatten()
            .filter_map(|token| token.parse().ok())
            .collect();

        Ok(self.acknowledged.difference(&stored).count())
    }
}

impl fmt::Display for ClientReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of {} transactions failed; the longest waited {:.1} s",
            self.failures.len(),
            self.failures.len() + self.acknowledged.len(),
            self.longest_wait.as_secs_f64()
        )
    }
}

#[derive(Default)]
struct SharedState {
    report: Mutex<ClientReport>,
    next_token: AtomicU64,
    is_stopping: AtomicBool,
}

/// Clients that book entries to accounts until they are stopped.
pub struct PooledClients {
    pool: Pool,
    shared: Arc<SharedState>,
    tasks: JoinSet<()>,
}

impl PooledClients {
    /// Creates their tables in a database that exists.
    pub async fn prepare(client: &mut Client, database: &str) -> Result<()> {
        let accounts: Vec<String> = (0..ACCOUNTS).map(|id| format!("({id}, 0)")).collect();
        let statements = [
            format!("CREATE TABLE {database}.account (id INT PRIMARY KEY, entries INT NOT NULL)"),
            format!(
                "CREATE TABLE {database}.entry (id BIGINT AUTO_INCREMENT PRIMARY KEY, token BIGINT NOT NULL UNIQUE)"
            ),
            format!("INSERT INTO {database}.account VALUES {}", accounts.join(", ")),
        ];

        client.run_all(&statements).await
    }

    /// Starts them against a port of this machine.
    pub fn start(port: u16, user: &str, password: &str, database: &str) -> Self {
        let pooling = PoolOpts::new()
            .with_constraints(PoolConstraints::new(CLIENTS, CLIENTS).unwrap_or_default())
            .with_abs_conn_ttl(Some(CONNECTION_LIFETIME))
            .with_reset_connection(false);
        let options = OptsBuilder::default()
            .ip_or_hostname("127.0.0.1")
            .tcp_port(port)
            .user(Some(user))
            .pass(Some(password))
            .db_name(Some(database))
            .prefer_socket(false)
            .pool_opts(pooling);
        let pool = Pool::new(options);

        let shared = Arc::new(SharedState::default());
        let mut tasks = JoinSet::new();
        for _ in 0..CLIENTS {
            tasks.spawn(run_client(pool.clone(), shared.clone()));
        }
        Self { pool, shared, tasks }
    }

    /// The number of acknowledged transactions so far.
    pub fn acknowledged(&self) -> usize {
        self.shared.report.lock().acknowledged.len()
    }

    /// Lets each client end its transaction.
    pub async fn stop(self) -> ClientReport {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        self.tasks.join_all().await;
        // A connection that the proxy has closed cannot say goodbye.
        let _ = self.pool.disconnect().await;

        self.shared.report.lock().clone()
    }
}

async fn run_client(pool: Pool, shared: Arc<SharedState>) {
    while !shared.is_stopping.load(Ordering::Relaxed) {
        let token = shared.next_token.fetch_add(1, Ordering::Relaxed);
        let began = Instant::now();
        let booked = Box::pin(book(&pool, token)).await;

        {
            let mut report = shared.report.lock();
            report.longest_wait = report.longest_wait.max(began.elapsed());
            match booked {
                Ok(()) => report.acknowledged.extend([token]),
                Err(error) => report.failures.push(error.to_string()),
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn book(pool: &Pool, token: u64) -> Result<(), mysql_async::Error> {
    let mut transaction = pool.start_transaction(TxOpts::default()).await?;

    let update = format!(
        "UPDATE account SET entries = entries + 1 WHERE id = {}",
        token % ACCOUNTS
    );
    transaction.query_drop(update).await?;
    transaction
        .query_drop(format!("INSERT INTO entry (token) VALUES ({token})"))
        .await?;

    transaction.commit().await
}
