//! PostgreSQL, and a plain client of it.

use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use oms_proto::v1::{Connection, CreateDataSourceRequest, DataSourceKind, TlsMode};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use super::launch::run;
use super::process::{ServerProcess, log_end};
use super::{START_BOUND, STOP_BOUND, servers_folder};
use crate::error::{Result, TestbedError};
use crate::{OmsNode, PortLease};

/// The user that a server runs as when the tests run as root, which PostgreSQL refuses.
const NOBODY: u32 = 65_534;

/// A server with `wal_level=logical` and the database [`Postgres::DATABASE`]. Dropping it ends it and removes its directory.
///
/// `postgres` is the superuser; `oms` may replicate, and owns the database and its schema `public`. Both have one password.
#[derive(Debug)]
pub struct Postgres {
    process: Option<ServerProcess>,
    release: u32,
    programs: PathBuf,
    folder: TempDir,
    port: PortLease,
    password: String,
}

impl Postgres {
    /// The release that CI tests. `deploy/servers` also installs 9 (9.6), 10, 12 and 18, the last with PostGIS.
    pub const USUAL: u32 = 16;
    /// The database for tests.
    pub const DATABASE: &'static str = "shop";

    /// Starts a release, with these lines at the end of `postgresql.conf`. Passwords are checked by SCRAM from 12 on, by md5 before.
    pub async fn start(release: u32, settings: &[&str]) -> Result<Self> {
        let programs = servers_folder().join(format!("postgresql-{release}/bin"));
        if !programs.is_dir() {
            let argument = match release {
                9 => "postgres9",
                10 => "postgres10",
                12 => "postgres12",
                18 => "postgres18",
                _ => "postgres",
            };
            return Err(TestbedError::NotInstalled {
                kind: "PostgreSQL",
                path: programs.display().to_string(),
                argument,
            });
        }
        let _timer = super::StartTimer::new("postgres");
        let folder = super::scratch::folder()?;
        let password = format!("{:032x}", rand::random::<u128>());
        let mut server = Self {
            process: None,
            release,
            programs,
            folder,
            port: PortLease::take()?,
            password,
        };
        let method = if release >= 12 { "scram-sha-256" } else { "md5" };
        let password_file = server.write("password", &server.password)?;
        let mut initdb = server.command("initdb");
        initdb
            .args([
                "--nosync",
                "--username=postgres",
                "--encoding=UTF8",
                "--locale=C",
                "--auth",
                method,
                "--pwfile",
            ])
            .arg(password_file);
        tokio::task::spawn_blocking(move || run("initdb", &mut initdb, None))
            .await
            .map_err(|e| TestbedError::program("initdb", e))??;
        let port = format!("port = {}", server.port());
        let own = [
            port.as_str(),
            "listen_addresses = '127.0.0.1'",
            "unix_socket_directories = ''",
            "wal_level = logical",
            "max_wal_senders = 20",
            "max_replication_slots = 20",
            "fsync = off",
            "shared_buffers = 32MB",
            "dynamic_shared_memory_type = mmap",
            "max_prepared_transactions = 4",
            if release >= 12 {
                "password_encryption = 'scram-sha-256'"
            } else {
                ""
            },
            // An unoptimized client spends more time on the default 4,096 than on all else in a short connection.
            if release >= 16 {
                "scram_iterations = 16"
            } else {
                ""
            },
        ];
        server.write("data/postgresql.conf", &[&own, settings].concat().join("\n"))?;
        server.spawn().await?;
        let admin = server.client_of("postgres", "postgres").await?;
        admin
            .execute(&format!(
                "CREATE ROLE oms LOGIN REPLICATION PASSWORD '{}'",
                server.password
            ))
            .await?;
        admin
            .execute(&format!("CREATE DATABASE {} OWNER oms", Self::DATABASE))
            .await?;
        server
            .superuser()
            .await?
            .execute("ALTER SCHEMA public OWNER TO oms")
            .await?;
        Ok(server)
    }

    /// Writes a file that only the server's user may read, by its path in the server's directory; the data directory is `data`.
    pub fn write(&self, name: &str, content: &str) -> Result<PathBuf> {
        let path = self.folder.path().join(name);
        let written = std::fs::write(&path, content)
            .and_then(|()| std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)));
        let owner = rustix::process::geteuid().is_root().then_some(NOBODY);
        written
            .and_then(|()| chown(&path, owner, owner))
            .and_then(|()| chown(self.folder.path(), owner, owner))
            .map_err(TestbedError::file(&path))?;
        Ok(path)
    }

    fn command(&self, program: &str) -> Command {
        let program = self.programs.join(program);
        let mut command = Command::new(&program);
        if rustix::process::geteuid().is_root() {
            // With the right to read, because the programs are in root's home.
            command = Command::new("setpriv");
            command.args([format!("--reuid={NOBODY}"), format!("--regid={NOBODY}")]);
            command
                .args([
                    "--clear-groups",
                    "--inh-caps=+dac_override",
                    "--ambient-caps=+dac_override",
                    "--securebits=+no_setuid_fixup",
                ])
                .arg(program);
        }
        command
            .arg("-D")
            .arg(self.folder.path().join("data"))
            .current_dir(self.folder.path());
        command
    }

    async fn spawn(&mut self) -> Result<()> {
        let log = self.folder.path().join("server.log");
        let mut process =
            ServerProcess::spawn("PostgreSQL", &self.command("postgres"), self.folder.path(), &log)?;
        let end = Instant::now() + START_BOUND;
        while let Err(error) = self.client_of("postgres", "postgres").await {
            if process.exited()?.is_some() || Instant::now() > end {
                return Err(TestbedError::program(
                    "starting PostgreSQL",
                    format!("{error}\n{}", log_end(&log)),
                ));
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        self.process = Some(process);
        Ok(())
    }

    /// Shuts it down in the mode `fast`.
    pub async fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().ok_or(TestbedError::NotRunning)?;
        process.signal(Signal::INT)?;
        process.stop(STOP_BOUND).await?;
        Ok(())
    }

    /// Shuts it down in the mode `immediate`: as after a crash, the next start recovers from the WAL.
    pub async fn crash(&mut self) -> Result<()> {
        let mut process = self.process.take().ok_or(TestbedError::NotRunning)?;
        process.signal(Signal::QUIT)?;
        let end = Instant::now() + STOP_BOUND;
        while process.exited()?.is_none() {
            if Instant::now() > end {
                return Err(TestbedError::program("ending PostgreSQL", "it still runs"));
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Starts it again; stops it first when it still runs.
    pub async fn restart(&mut self) -> Result<()> {
        if self.process.is_some() {
            self.stop().await?;
        }
        self.spawn().await
    }

    /// The data directory.
    pub fn data_folder(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// The server's major release.
    pub fn release(&self) -> u32 {
        self.release
    }

    /// The server's release's `psql`.
    pub fn psql(&self) -> PathBuf {
        self.programs.join("psql")
    }

    /// The server's port at `127.0.0.1`.
    pub fn port(&self) -> u16 {
        self.port.port()
    }

    /// The password of both accounts.
    pub fn password(&self) -> &str {
        &self.password
    }

    /// How `oms` connects to the database.
    pub fn connection(&self) -> Connection {
        Connection {
            kind: DataSourceKind::Postgres as i32,
            host: "127.0.0.1".to_owned(),
            port: self.port().into(),
            user: "oms".to_owned(),
            database: Self::DATABASE.to_owned(),
            tls: TlsMode::Disable as i32,
            ..Connection::default()
        }
    }

    /// The connection settings as a URL.
    pub fn url(&self) -> String {
        format!(
            "postgres://oms:{}@127.0.0.1:{}/{}",
            self.password,
            self.port(),
            Self::DATABASE
        )
    }

    /// Registers it as a data source.
    pub async fn register(&self, node: &OmsNode, name: &str) -> anyhow::Result<()> {
        let request = CreateDataSourceRequest {
            name: name.to_owned(),
            connection: Some(self.connection()),
            password: self.password.clone(),
            ..Default::default()
        };
        node.data_sources().await?.create_data_source(request).await?;
        Ok(())
    }

    /// A new connection to the database as `oms`.
    pub async fn client(&self) -> Result<PostgresClient> {
        self.client_of("oms", Self::DATABASE).await
    }

    /// A new connection to the database as `postgres`.
    pub async fn superuser(&self) -> Result<PostgresClient> {
        self.client_of("postgres", Self::DATABASE).await
    }

    /// A new connection as `postgres` to another database of the server.
    pub async fn superuser_elsewhere(&self) -> Result<PostgresClient> {
        self.client_of("postgres", "postgres").await
    }

    async fn client_of(&self, user: &str, database: &str) -> Result<PostgresClient> {
        let mut config = tokio_postgres::Config::new();
        config
            .host("127.0.0.1")
            .port(self.port())
            .user(user)
            .password(&self.password)
            .dbname(database);
        let (client, connection) = config.connect(NoTls).await.map_err(refused("connect"))?;
        tokio::spawn(connection);
        Ok(PostgresClient(client))
    }
}

/// An immediate shutdown gives the shared memory back, which `SIGKILL` would not.
impl Drop for Postgres {
    fn drop(&mut self) {
        let Some(process) = &mut self.process else { return };
        let end = Instant::now() + Duration::from_secs(5);
        let is_told = process.signal(Signal::QUIT).is_ok();
        while is_told && Instant::now() < end && matches!(process.exited(), Ok(None)) {
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// One connection, with the server's own settings.
#[derive(Debug)]
pub struct PostgresClient(tokio_postgres::Client);

fn refused(statement: &str) -> impl FnOnce(tokio_postgres::Error) -> TestbedError {
    let statement = crate::client::shorten(statement);
    move |error| {
        TestbedError::program(
            statement,
            error
                .as_db_error()
                .map_or_else(|| error.to_string(), ToString::to_string),
        )
    }
}

impl PostgresClient {
    /// Runs statements that semicolons separate, in one transaction unless they say otherwise.
    pub async fn execute(&self, statements: &str) -> Result<()> {
        self.0
            .batch_execute(statements)
            .await
            .map_err(refused(statements))
    }

    /// The rows of a query as text; NULL becomes `NULL`.
    pub async fn query_strings(&self, query: &str) -> Result<Vec<Vec<String>>> {
        let messages = self.0.simple_query(query).await.map_err(refused(query))?;
        let rows = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(
                (0..row.len())
                    .map(|at| row.get(at).unwrap_or("NULL").to_owned())
                    .collect(),
            ),
            _ => None,
        });
        Ok(rows.collect())
    }

    /// The first column of the first row; empty where there is none.
    pub async fn query_one(&self, query: &str) -> Result<String> {
        Ok(self
            .query_strings(query)
            .await?
            .into_iter()
            .flatten()
            .next()
            .unwrap_or_default())
    }
}
