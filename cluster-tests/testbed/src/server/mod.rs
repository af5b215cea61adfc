//! Real servers as children of the test process.

mod authority;
mod cpu_time;
mod debezium;
mod hbase;
mod hbase_client;
mod https;
mod jvm;
mod kafka;
mod kafka_lease;
mod kafka_release;
mod kafka_wire;
mod kind;
mod launch;
mod mariadb;
mod mysql;
mod oceanbase;
mod options;
mod pgbouncer;
mod postgres;
pub(crate) mod process;
mod registry;
mod rocketmq;
pub(crate) mod scratch;
mod scratch_tenant;
mod seekdb;
mod seekdb12;
mod seekdb_template;
mod start_timer;
mod template;
mod token_endpoint;
mod unpacked;
mod zookeeper;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rand::RngExt;
use rustix::process::Signal;
use tempfile::TempDir;

pub use authority::Authority;
pub use debezium::Debezium;
pub use hbase::{HbaseCluster, HbaseRelease};
pub use hbase_client::HbaseClient;
pub use https::HttpsServer;
pub use kafka::{KafkaCluster, Listener};
pub use kafka_release::KafkaRelease;
pub use kind::{ServerKind, servers_folder};
pub use oceanbase::OceanBaseCluster;
pub use options::{Role, ServerOptions};
pub use pgbouncer::PgBouncer;
pub use postgres::{Postgres, PostgresClient};
pub use registry::SchemaRegistry;
pub use rocketmq::{RocketmqCluster, RocketmqRelease};
pub use token_endpoint::TokenEndpoint;

use crate::client::Client;
use crate::error::{Result, TestbedError};
use crate::port::PortLease;
use launch::{LaunchSettings, TestAccounts};
use process::{ServerProcess, log_end};
use start_timer::StartTimer;

// Generous: a start takes some seconds on an idle machine, and minutes where many others build and test.
const START_BOUND: Duration = Duration::from_secs(120);
const STOP_BOUND: Duration = Duration::from_secs(60);

/// A real server with a data directory, a port and passwords of its own.
///
/// Accounts: `root` may do everything; `oms` (see [`Server::oms_user`]) has the privileges the project asks for in the
/// server's role and no more. Both have the same random password. Dropping the server kills it and removes its directory;
/// the same happens when the owning process ends in any way.
#[derive(Debug)]
pub struct Server {
    // Ended before the directory and the port are given back: fields drop in this order.
    process: Option<ServerProcess>,
    kind: ServerKind,
    options: ServerOptions,
    program: PathBuf,
    folder: TempDir,
    port: PortLease,
    /// Set for seekdb, also while its RPC service is off.
    rpc_port: Option<PortLease>,
    password: String,
    server_id: u32,
    /// Set for a seekdb whose data directory began as a copy.
    template: Option<seekdb_template::TemplateLease>,
    /// Set for [`ServerKind::ScratchTenant`].
    tenant: Option<scratch_tenant::ScratchTenant>,
}

impl Server {
    /// Starts a server and returns when it has answered a query as `root`.
    pub async fn start(kind: ServerKind, options: ServerOptions) -> Result<Self> {
        if kind == ServerKind::ScratchTenant {
            return Box::pin(Self::attach(options)).await;
        }

        let program = kind.program()?;
        let _timer = StartTimer::new(kind.name());
        let folder = match kind {
            ServerKind::SeekDb12 => scratch::folder_on_disk()?,
            _ => scratch::folder()?,
        };
        let password: String = {
            let mut rng = rand::rng();
            (0..20)
                .map(|_| char::from(rng.sample(rand::distr::Alphanumeric)))
                .collect()
        };
        let port = PortLease::take()?;
        let rpc_port = kind.is_oceanbase().then(PortLease::take).transpose()?;
        // Unique among the servers of this machine, as the binlog protocol wants it.
        let server_id = 100_000 + u32::from(port.port());
        let mut server = Self {
            process: None,
            kind,
            options,
            program,
            folder,
            port,
            rpc_port,
            password,
            server_id,
            template: None,
            tenant: None,
        };
        server.make_data_folder().await?;
        server.first_start().await?;
        Ok(server)
    }

    async fn make_data_folder(&mut self) -> Result<()> {
        let (kind, program, data) = (self.kind, self.program.clone(), self.data_folder());
        // Sizes of seekdb's files are set at the bootstrap. At a restart it takes every file with `.tmp` in its path for a
        // temporary one, and ends.
        let can_restart = !data.to_string_lossy().contains(".tmp");
        if kind == ServerKind::SeekDb && self.options.variables.is_empty() && can_restart {
            self.template = Some(seekdb_template::copy(&self.launch(None)).await?);
            return Ok(());
        }
        if kind.is_oceanbase() {
            return std::fs::create_dir_all(&data).map_err(TestbedError::file(&data));
        }
        tokio::task::spawn_blocking(move || template::copy(kind, &program, &data))
            .await
            .map_err(|e| TestbedError::program("copying a data directory", e))?
    }

    async fn first_start(&mut self) -> Result<()> {
        let password = self.password.clone();
        let accounts = TestAccounts {
            password: &password,
            role: self.options.role,
        };
        let statements = match self.kind {
            ServerKind::MariaDb | ServerKind::MariaDb105 | ServerKind::MariaDb118 => {
                mariadb::accounts(&accounts)
            }
            ServerKind::Mysql57 | ServerKind::Mysql80 | ServerKind::Mysql84 | ServerKind::Mysql97 => {
                mysql::accounts(&accounts)
            }
            ServerKind::ScratchTenant => return Err(TestbedError::NotRunning),
            kind @ (ServerKind::SeekDb | ServerKind::SeekDb12) => {
                self.spawn(None, true)?;
                let mut client = self.wait_ready("").await?;
                let mut parameters = Vec::new();
                if kind == ServerKind::SeekDb12 {
                    let data = self.data_folder();
                    let made = seekdb12::wait_for_system_tables(&data, START_BOUND).await;
                    if !made.map_err(TestbedError::file(&data))? {
                        return Err(self.timeout_error(format!("the system tables of {kind}")));
                    }
                    parameters = seekdb12::parameter_statements(&self.options);
                    parameters.extend(seekdb12::rpc_statements(self.open_rpc_port()));
                }
                for statement in parameters
                    .into_iter()
                    .chain(seekdb::account_statements(&accounts))
                {
                    client.query_drop(&statement).await?;
                }
                if self.template.is_some() {
                    seekdb_template::wait_for_clock(&mut client).await?;
                }
                client.close().await?;
                return self.wait_ready(&password).await?.close().await;
            }
        };
        let file = self.folder.path().join("init.sql");
        std::fs::write(&file, statements).map_err(TestbedError::file(&file))?;
        self.spawn(Some(&file), true)?;
        self.wait_ready(&password).await?.close().await?;
        std::fs::remove_file(&file).map_err(TestbedError::file(&file))
    }

    fn launch<'a>(&'a self, init_file: Option<&'a Path>) -> LaunchSettings<'a> {
        LaunchSettings {
            program: &self.program,
            folder: self.folder.path(),
            port: self.port.port(),
            rpc_port: self.open_rpc_port(),
            server_id: self.server_id,
            options: &self.options,
            init_file,
        }
    }

    fn spawn(&mut self, init_file: Option<&Path>, first: bool) -> Result<()> {
        let launch = self.launch(init_file);
        let command: Command = match self.kind {
            ServerKind::MariaDb | ServerKind::MariaDb105 | ServerKind::MariaDb118 => {
                mariadb::command(self.kind, &launch)
            }
            ServerKind::Mysql57 | ServerKind::Mysql80 | ServerKind::Mysql84 | ServerKind::Mysql97 => {
                mysql::command(self.kind, &launch)
            }
            ServerKind::SeekDb if self.template.is_some() => {
                seekdb::command(&launch, seekdb::StartMode::Prepared)
            }
            ServerKind::SeekDb if first => seekdb::command(&launch, seekdb::StartMode::Bootstrap),
            ServerKind::SeekDb => seekdb::command(&launch, seekdb::StartMode::Restart),
            ServerKind::SeekDb12 => seekdb12::command(&launch),
            ServerKind::ScratchTenant => return Err(TestbedError::NotRunning),
        };
        let log = self.log_path();
        self.process = Some(ServerProcess::spawn(
            self.kind.name(),
            &command,
            self.folder.path(),
            &log,
        )?);
        Ok(())
    }

    async fn wait_ready(&mut self, password: &str) -> Result<Client> {
        let end = Instant::now() + START_BOUND;
        loop {
            let process = self.process.as_mut().ok_or(TestbedError::NotRunning)?;
            if let Some(status) = process.exited()? {
                self.process = None;
                let detail = format!("{status}; end of its log:\n{}", log_end(&self.log_path()));
                return Err(TestbedError::program(
                    format!("{} ended while starting", self.kind),
                    detail,
                ));
            }
            let attempt = async {
                let mut client = Client::connect_to(self.host(), self.port(), self.user(), password).await?;
                client.query_drop("SELECT 1").await?;
                Ok::<_, TestbedError>(client)
            };
            let last = match tokio::time::timeout(Duration::from_secs(10), attempt).await {
                Ok(Ok(client)) => return Ok(client),
                // The accounts exist before the first connection is accepted, so waiting longer would not help.
                Ok(Err(error)) if error.server_code() == Some(1045) && !self.kind.is_oceanbase() => {
                    return Err(error);
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => "no answer".to_owned(),
            };
            if Instant::now() > end {
                return Err(self.timeout_error(format!("an answer of {} ({last})", self.kind)));
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
    }

    fn timeout_error(&self, what: String) -> TestbedError {
        TestbedError::Timeout {
            what,
            seconds: START_BOUND.as_secs(),
            log: log_end(&self.log_path()),
        }
    }

    /// The server's kind.
    pub fn kind(&self) -> ServerKind {
        self.kind
    }

    /// Always `127.0.0.1`.
    pub fn host(&self) -> &'static str {
        "127.0.0.1"
    }

    /// The port; the same for the whole life of this value.
    pub fn port(&self) -> u16 {
        self.tenant
            .as_ref()
            .map_or(self.port.port(), |tenant| tenant.port)
    }

    /// The port of seekdb's redo log; the same for the whole life of this value, also while [`ServerOptions::rpc_service`] is off.
    pub fn rpc_port(&self) -> Option<u16> {
        self.rpc_port.as_ref().map(PortLease::port)
    }

    fn open_rpc_port(&self) -> Option<u16> {
        self.rpc_port().filter(|_| self.options.rpc_service)
    }

    /// The account that may do everything.
    pub fn user(&self) -> &'static str {
        "root"
    }

    /// The account with just the privileges that the project asks for.
    pub fn oms_user(&self) -> &'static str {
        "oms"
    }

    /// The user name with which an account logs in.
    pub fn login(&self, account: &str) -> String {
        match &self.tenant {
            Some(tenant) => format!("{account}@{}", tenant.name),
            None => account.to_owned(),
        }
    }

    /// The password of both accounts.
    pub fn password(&self) -> &str {
        &self.password
    }

    /// `mysql://root:PASSWORD@127.0.0.1:PORT`.
    pub fn url(&self) -> String {
        format!(
            "mysql://{}:{}@{}:{}",
            self.user(),
            self.password,
            self.host(),
            self.port()
        )
    }

    /// The binlog protocol's id of this server, where it has one.
    pub fn server_id(&self) -> u32 {
        self.server_id
    }

    /// The data directory, for tests that look at or damage files.
    pub fn data_folder(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// The file with the server's standard output and error.
    pub fn log_path(&self) -> PathBuf {
        self.folder.path().join("server.log")
    }

    /// The process id while it runs.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(ServerProcess::pid)
    }

    /// A new connection as `root`, without a database.
    pub async fn client(&self) -> Result<Client> {
        Client::connect_to(self.host(), self.port(), &self.login(self.user()), &self.password).await
    }

    /// Waits until the server can be killed safely. Call it before a server of OceanBase is killed.
    pub async fn settled(&self) -> Result<()> {
        if self.kind == ServerKind::SeekDb12 && self.process.is_some() {
            return self.client().await?.run_all(&seekdb12::BEFORE_STOP).await;
        }
        if self.kind != ServerKind::SeekDb || self.process.is_none() || self.template.is_some() {
            return Ok(());
        }
        let data = self.data_folder();
        let loaded = seekdb::wait_for_packages(&data, START_BOUND).await;
        if loaded.map_err(TestbedError::file(&data))? {
            return Ok(());
        }
        Err(self.timeout_error(format!("the packages of {}", self.kind)))
    }

    /// Ends the server in an orderly way and waits for it. The data stays until the value is dropped.
    pub async fn stop(&mut self) -> Result<()> {
        self.settled().await?;
        self.process
            .take()
            .ok_or(TestbedError::NotRunning)?
            .stop(STOP_BOUND)
            .await
    }

    /// Ends the server with `SIGKILL`, as a crash would. The data stays.
    pub fn kill(&mut self) -> Result<()> {
        self.process.take().ok_or(TestbedError::NotRunning)?.kill();
        Ok(())
    }

    /// Stops the process from running (`SIGSTOP`): connections stay open and nothing answers. Returns when all threads stand.
    pub fn freeze(&mut self) -> Result<()> {
        self.process.as_mut().ok_or(TestbedError::NotRunning)?.freeze()
    }

    /// Lets a frozen server run on.
    pub fn thaw(&mut self) -> Result<()> {
        self.process
            .as_mut()
            .ok_or(TestbedError::NotRunning)?
            .signal(Signal::CONT)
    }

    /// Starts it again with the same data, port and passwords; stops it first when it still runs.
    pub async fn restart(&mut self) -> Result<()> {
        if self.process.is_some() {
            self.stop().await?;
        }
        self.spawn(None, false)?;

        let password = self.password.clone();
        let mut client = self.wait_ready(&password).await?;
        // This release takes no parameters at its start.
        if self.kind == ServerKind::SeekDb12 {
            client
                .run_all(&seekdb12::rpc_statements(self.open_rpc_port()))
                .await?;
        }
        client.close().await
    }

    /// [`Server::restart`] with other options from then on (seekdb keeps its stored parameters, except for its RPC service).
    pub async fn restart_with(&mut self, options: ServerOptions) -> Result<()> {
        self.options = options;
        self.restart().await
    }
}
