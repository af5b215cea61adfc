//! An OceanBase 4 cluster on this machine, from programs that the user names: observers, one tenant, and perhaps ODP.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use rand::distr::{Alphanumeric, SampleString as _};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tempfile::TempDir;

use super::{
    process::{ServerProcess, log_end},
    scratch,
};
use crate::{Client, PortLease, Result, TestbedError};

const HOST: &str = "127.0.0.1";
const CLUSTER: &str = "testbed";
const TENANT: &str = "test";
/// Unoptimized builds on a busy machine take minutes.
const START_BOUND: Duration = Duration::from_secs(900);
const PATIENT: &str = "SET ob_query_timeout = 900000000";

/// Small enough for three servers on one machine, and without the diagnostics that cost processor time.
const OBSERVER_PARAMETERS: [&str; 16] = [
    "memory_limit=6G",
    "system_memory=1G",
    "__min_full_resource_pool_memory=1073741824",
    "datafile_size=2G",
    "datafile_next=1G",
    "datafile_maxsize=8G",
    "log_disk_size=5G",
    "cpu_count=8",
    "net_thread_count=1",
    "sql_net_thread_count=1",
    "enable_syslog_recycle=true",
    "max_syslog_file_count=2",
    "enable_sql_audit=false",
    "enable_perf_event=false",
    "enable_record_trace_log=false",
    "_lcl_op_interval=1s",
];
/// Its address and its use of the machine. All that concerns SQL keeps its default.
const ODP_PARAMETERS: [&str; 5] = [
    "local_bound_ip=127.0.0.1",
    "enable_strict_kernel_release=false",
    "automatic_match_work_thread=false",
    "work_thread_num=2",
    "syslog_level=WARN",
];

/// The ports of one observer.
#[derive(Debug)]
struct ObserverPorts {
    sql: PortLease,
    rpc: PortLease,
}

/// A running cluster with one tenant in MySQL mode, which has a replica on each observer. Dropping it kills its processes and
/// removes their data.
#[derive(Debug)]
pub struct OceanBaseCluster {
    // Ended before the directory and the ports are given back: fields drop in this order.
    processes: Vec<(ServerProcess, PathBuf)>,
    observers: Vec<ObserverPorts>,
    odp: Option<PortLease>,
    directory: TempDir,
    password: String,
}

impl OceanBaseCluster {
    /// Starts this number of observers, each in its own zone, and returns when the tenant answers.
    pub async fn start(observer: &Path, count: usize) -> Result<Self> {
        let lease = |_| {
            Ok(ObserverPorts {
                sql: PortLease::take()?,
                rpc: PortLease::take()?,
            })
        };
        let mut cluster = Self {
            processes: Vec::new(),
            observers: (0..count.max(1)).map(lease).collect::<Result<_>>()?,
            odp: None,
            directory: scratch::folder_on_disk()?,
            password: Alphanumeric.sample_string(&mut rand::rng(), 20),
        };

        for zone in 0..cluster.observers.len() {
            cluster.spawn_observer(observer, zone)?;
        }
        cluster.bootstrap().await?;
        cluster.create_tenant().await?;
        Ok(cluster)
    }

    /// Puts ODP in front of the cluster.
    pub async fn start_odp(&mut self, obproxy: &Path) -> Result<()> {
        let port = PortLease::take()?;
        let observers = self
            .observers
            .iter()
            .map(|ports| format!("{HOST}:{}", ports.sql.port()));
        let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, self.password.as_bytes());
        let hash: String = hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();

        let mut command = Command::new(obproxy);
        command.args(["-N", "-n", CLUSTER, "-c", CLUSTER, "-p", &port.port().to_string()]);
        command.args(["-r", &observers.collect::<Vec<_>>().join(";")]);
        command.args([
            "-o",
            &format!("{},observer_sys_password={hash}", ODP_PARAMETERS.join(",")),
        ]);
        self.spawn("obproxy", "odp", command, &["log", "etc"])?;
        self.odp = Some(port);

        let password = self.password.clone();
        self.await_login(self.port(), &self.user(), &password)
            .await?
            .close()
            .await
    }

    /// `USER@TENANT@HOST:PORT` of the tenant's `root`, through ODP if that runs.
    pub fn address(&self) -> String {
        format!("{}@{HOST}:{}", self.user(), self.port())
    }

    /// The password of `root`.
    pub fn password(&self) -> &str {
        &self.password
    }

    fn user(&self) -> String {
        match self.odp {
            Some(_) => format!("root@{TENANT}#{CLUSTER}"),
            None => format!("root@{TENANT}"),
        }
    }

    fn port(&self) -> u16 {
        self.odp.as_ref().unwrap_or(&self.observers[0].sql).port()
    }

    fn spawn_observer(&mut self, program: &Path, zone: usize) -> Result<()> {
        let name = format!("zone{zone}");
        let own = &self.observers[zone];
        let root_services = self
            .observers
            .iter()
            .map(|ports| format!("{HOST}:{}:{}", ports.rpc.port(), ports.sql.port()));

        let mut command = Command::new(program);
        command.args([
            "-N", "-I", HOST, "-i", "lo", "-l", "WARN", "-n", CLUSTER, "-c", "1", "-z", &name,
        ]);
        command.args([
            "-p",
            &own.sql.port().to_string(),
            "-P",
            &own.rpc.port().to_string(),
        ]);
        command.args(["-r", &root_services.collect::<Vec<_>>().join(";")]);
        command.args(["-o", &OBSERVER_PARAMETERS.join(",")]);
        command
            .arg("-d")
            .arg(self.directory.path().join(&name).join("store"));

        let needed = ["store/clog", "store/slog", "store/sstable", "log", "etc", "run"];
        self.spawn("observer", &name, command, &needed)
    }

    /// Runs a program in a new directory `home`, which has the subdirectories `needed`.
    fn spawn(&mut self, name: &'static str, home: &str, mut command: Command, needed: &[&str]) -> Result<()> {
        let home = self.directory.path().join(home);
        for directory in needed.iter().map(|name| home.join(name)) {
            std::fs::create_dir_all(&directory).map_err(TestbedError::file(&directory))?;
        }

        let log = home.join("output.log");
        command.current_dir(&home);
        let process = ServerProcess::spawn(name, &command, self.directory.path(), &log)?;
        self.processes.push((process, log));
        Ok(())
    }

    async fn bootstrap(&mut self) -> Result<()> {
        let mut zones = Vec::new();
        for zone in 0..self.observers.len() {
            self.await_login(self.observers[zone].sql.port(), "root", "")
                .await?;
            zones.push(format!(
                "ZONE 'zone{zone}' SERVER '{HOST}:{}'",
                self.observers[zone].rpc.port()
            ));
        }

        let mut client = self.await_login(self.port(), "root", "").await?;
        client
            .query_drop(&format!("ALTER SYSTEM BOOTSTRAP {}", zones.join(", ")))
            .await
    }

    async fn create_tenant(&mut self) -> Result<()> {
        let password = self.password.clone();
        let zones: Vec<String> = (0..self.observers.len())
            .map(|zone| format!("'zone{zone}'"))
            .collect();
        let secure_root = format!("ALTER USER root IDENTIFIED BY '{password}'");

        let in_sys = [
            &secure_root,
            &format!("CREATE USER proxyro IDENTIFIED BY '{password}'"),
            "GRANT SELECT ON oceanbase.* TO proxyro",
            "CREATE RESOURCE UNIT unit MAX_CPU 4, MIN_CPU 4, MEMORY_SIZE '3G', LOG_DISK_SIZE '3G'",
            &format!(
                "CREATE RESOURCE POOL pool UNIT 'unit', UNIT_NUM 1, ZONE_LIST ({})",
                zones.join(", ")
            ),
            &format!(
                "CREATE TENANT {TENANT} RESOURCE_POOL_LIST = ('pool'), PRIMARY_ZONE = 'RANDOM' \
                 SET ob_compatibility_mode = 'mysql', ob_tcp_invited_nodes = '{HOST}'"
            ),
        ];
        let mut sys = self.await_login(self.port(), "root@sys", "").await?;
        sys.run_all(&in_sys).await?;

        let mut tenant = self.await_login(self.port(), &self.user(), "").await?;
        tenant.query_drop(&secure_root).await
    }

    /// Logs in as soon as that is possible. Fails if a process has ended.
    async fn await_login(&mut self, port: u16, user: &str, password: &str) -> Result<Client> {
        let deadline = Instant::now() + START_BOUND;
        loop {
            for (process, log) in &mut self.processes {
                if let Some(status) = process.exited()? {
                    let what = format!("the program of {} ended", log.display());
                    return Err(TestbedError::program(
                        what,
                        format!("{status}:\n{}", log_end(log)),
                    ));
                }
            }

            let attempt = async {
                let mut client = Client::log_in(HOST, port, user, password).await?;
                client.query_drop(PATIENT).await.map(|()| client)
            };
            let refusal = match tokio::time::timeout(Duration::from_secs(30), attempt).await {
                Ok(Ok(client)) => return Ok(client),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "no answer".to_owned(),
            };

            if Instant::now() > deadline {
                return Err(TestbedError::program(format!("the login of {user}"), refusal));
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}
