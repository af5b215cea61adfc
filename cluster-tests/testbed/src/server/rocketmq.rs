//! Starts Apache RocketMQ: a name server, and brokers without replicas.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rand::RngExt;
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::process::{ServerProcess, log_end};
use super::{START_BOUND, STOP_BOUND, servers_folder};
use crate::error::{Result, TestbedError};
use crate::port::PortLease;

const NAME: &str = "rocketmq";
/// The log text of a server that is ready.
const READY: &[u8] = b"boot success";
/// Asks a name server for its brokers.
const CLUSTER_INFO: &str =
    r#"{"code":106,"flag":0,"language":"JAVA","opaque":1,"serializeTypeCurrentRPC":"JSON","version":0}"#;
/// JVM options: small heaps, and access to the JDK internals that Java 17 hides by default.
const JAVA: &[&str] = &[
    "-Xmx256m",
    "-XX:MaxDirectMemorySize=128m",
    "--add-exports=java.base/jdk.internal.ref=ALL-UNNAMED",
    "--add-opens=java.base/java.nio=ALL-UNNAMED",
    "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
    // Otherwise every listener makes itself a certificate, which is most of a start.
    "-Dtls.server.mode=disabled",
];
/// Version 4 and its tool want a file that says what is logged where.
const LOGBACK: &str = r#"<configuration>
<appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%d %p %c - %m%n</pattern></encoder></appender>
<root level="WARN"><appender-ref ref="out"/></root>
</configuration>
"#;

/// A release of RocketMQ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RocketmqRelease {
    /// 4.7, which only the long tests use.
    V4_7,
    /// 4.9.
    V4,
    /// 5.3. Its gRPC proxy is not started.
    V5,
}

impl RocketmqRelease {
    /// The releases of the default tests.
    pub const ALL: [Self; 2] = [Self::V4, Self::V5];

    /// Where `deploy/servers rocketmq` puts the jars, below the directory of all servers.
    fn jars(self) -> Result<PathBuf> {
        let folder = servers_folder().join(match self {
            Self::V4_7 => "rocketmq-4.7.1/libs",
            Self::V4 => "rocketmq-4.9.7/libs",
            Self::V5 => "rocketmq-5.3.3/libs",
        });
        if folder.is_dir() {
            return Ok(folder);
        }
        Err(TestbedError::NotInstalled {
            kind: NAME,
            path: folder.display().to_string(),
            argument: if self == Self::V4_7 { "rocketmq47" } else { NAME },
        })
    }
}

/// A cluster. Topics are not created by writing to them.
///
/// With accounts, brokers ask who comes: `omsnode` may do everything, and in release 4 `visitor` nothing that nobody granted; both have
/// [`RocketmqCluster::secret`]. Dropping the cluster ends it and removes its directories, as does the end of the owning process.
#[derive(Debug)]
pub struct RocketmqCluster {
    brokers: Vec<Server>,
    name_server: Server,
    release: RocketmqRelease,
    secret: String,
}

#[derive(Debug)]
struct Server {
    process: Option<ServerProcess>,
    class: &'static str,
    folder: TempDir,
    port: PortLease,
    /// Ports that a broker opens beside its own.
    _more: Vec<PortLease>,
}

impl Server {
    fn new(class: &'static str, port: PortLease, more: Vec<PortLease>) -> Result<Self> {
        let folder = super::scratch::folder()?;
        let server = Self {
            process: None,
            class,
            folder,
            port,
            _more: more,
        };
        let conf = server.path("conf");
        std::fs::create_dir(&conf).map_err(TestbedError::file(&conf))?;
        for name in ["logback_broker.xml", "logback_namesrv.xml", "logback_tools.xml"] {
            server.write(&format!("conf/{name}"), LOGBACK)?;
        }
        Ok(server)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        let file = self.path(name);
        std::fs::write(&file, text).map_err(TestbedError::file(&file))
    }

    fn log(&self) -> PathBuf {
        self.path("server.log")
    }

    /// Starts it, and returns from where in its log it writes.
    fn spawn(&mut self, release: RocketmqRelease) -> Result<usize> {
        let log = self.log();
        let from = std::fs::metadata(&log).map_or(0, |m| m.len());
        let mut command = Command::new("java");
        command
            .args(super::jvm::QUICK_START)
            .args(JAVA)
            .arg(format!("-Duser.home={}", self.folder.path().display()))
            .arg("-cp")
            .arg(release.jars()?.join("*"))
            .arg(self.class)
            .arg("-c")
            .arg(self.path("server.conf"))
            .env("ROCKETMQ_HOME", self.folder.path());
        self.process = Some(ServerProcess::spawn(NAME, &command, self.folder.path(), &log)?);
        Ok(usize::try_from(from).unwrap_or(usize::MAX))
    }

    async fn wait_ready(&mut self, from: usize) -> Result<()> {
        let end = Instant::now() + START_BOUND;
        let log = self.log();
        loop {
            let text = std::fs::read(&log).unwrap_or_default();
            let new = text.get(from..).unwrap_or_default();
            if new.windows(READY.len()).any(|w| w == READY) {
                return Ok(());
            }
            let process = self.process.as_mut().ok_or(TestbedError::NotRunning)?;
            if let Some(status) = process.exited()? {
                self.process = None;
                let detail = format!("{status}; end of its log:\n{}", log_end(&log));
                return Err(TestbedError::program("rocketmq ended while starting", detail));
            }
            if Instant::now() > end {
                return Err(TestbedError::Timeout {
                    what: "the start of rocketmq".into(),
                    seconds: START_BOUND.as_secs(),
                    log: log_end(&log),
                });
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// A port for a broker, and those two below and one above it, which it opens without being asked.
fn broker_ports() -> Result<(PortLease, Vec<PortLease>)> {
    let mut taken: Vec<PortLease> = Vec::new();
    loop {
        let last = PortLease::take()?;
        let find = |below: u16| {
            let wanted = last.port().checked_sub(below);
            taken.iter().position(|p| Some(p.port()) == wanted)
        };
        if let (Some(own), Some(fast)) = (find(1), find(3)) {
            // The higher place first, so that the lower one stays.
            let (first, then) = (own.max(fast), own.min(fast));
            let (first, then) = (taken.remove(first), taken.remove(then));
            return Ok(if own > fast {
                (first, vec![then, last])
            } else {
                (then, vec![first, last])
            });
        }
        taken.push(last);
    }
}

impl RocketmqCluster {
    /// Starts a name server and so many brokers, at least one, and returns when they serve.
    pub async fn start(release: RocketmqRelease, brokers: usize) -> Result<Self> {
        Self::start_with(release, brokers, false).await
    }

    /// One broker that asks who comes.
    pub async fn start_with_accounts(release: RocketmqRelease) -> Result<Self> {
        Self::start_with(release, 1, true).await
    }

    async fn start_with(release: RocketmqRelease, brokers: usize, accounts: bool) -> Result<Self> {
        let _timer = super::StartTimer::new(NAME);
        let secret: String = {
            let mut rng = rand::rng();
            (0..20)
                .map(|_| char::from(rng.sample(rand::distr::Alphanumeric)))
                .collect()
        };
        let name_server = Server::new(
            "org.apache.rocketmq.namesrv.NamesrvStartup",
            PortLease::take()?,
            Vec::new(),
        )?;
        name_server.write(
            "server.conf",
            &format!(
                "listenPort={}\nkvConfigPath={}\n",
                name_server.port.port(),
                name_server.path("kv.json").display()
            ),
        )?;
        let mut cluster = Self {
            brokers: Vec::new(),
            name_server,
            release,
            secret,
        };
        for number in 0..brokers.max(1) {
            let broker = cluster.new_broker(number, accounts)?;
            cluster.brokers.push(broker);
        }
        // Together; a broker asks again until the name server is there.
        let from = cluster.name_server.spawn(release)?;
        cluster.name_server.wait_ready(from).await?;
        let mut starts = Vec::new();
        for broker in &mut cluster.brokers {
            starts.push(broker.spawn(release)?);
        }
        for (number, from) in starts.into_iter().enumerate() {
            cluster.brokers[number].wait_ready(from).await?;
            cluster.wait_known(number).await?;
        }
        Ok(cluster)
    }

    fn new_broker(&self, number: usize, accounts: bool) -> Result<Server> {
        let (port, more) = broker_ports()?;
        let mut text = format!(
            "brokerClusterName=testbed\nbrokerName=broker-{number}\nbrokerId=0\nbrokerIP1=127.0.0.1\nlistenPort={}\n\
             haListenPort={}\nnamesrvAddr={}\nautoCreateTopicEnable=false\nmappedFileSizeCommitLog=16777216\n\
             mappedFileSizeConsumeQueue=600000\ndiskMaxUsedSpaceRatio=98\nregisterNameServerPeriod=10000\n",
            port.port(),
            port.port() + 1,
            self.name_server_address(),
        );
        let broker = Server::new("org.apache.rocketmq.broker.BrokerStartup", port, more)?;
        let store = broker.path("store");
        text.push_str(&format!(
            "storePathRootDir={0}\nstorePathCommitLog={0}/commitlog\n",
            store.display()
        ));
        // Release 5 takes 40 % of a core to save its timer of delayed messages every second. Without the timer it cannot
        // delete topics.
        text.push_str("timerFlushIntervalMs=3600000\n");
        match (accounts, self.release) {
            (false, _) => {}
            (true, RocketmqRelease::V4_7 | RocketmqRelease::V4) => {
                text.push_str("aclEnable=true\n");
                let accounts = format!(
                    "accounts:\n- accessKey: omsnode\n  secretKey: {0}\n  admin: true\n\
                     - accessKey: visitor\n  secretKey: {0}\n  admin: false\n  defaultTopicPerm: DENY\n  defaultGroupPerm: DENY\n",
                    self.secret
                );
                broker.write("conf/plain_acl.yml", &accounts)?;
            }
            (true, RocketmqRelease::V5) => {
                let package = "org.apache.rocketmq.auth.authentication.provider";
                text.push_str(&format!(
                    "authenticationEnabled=true\nauthenticationProvider={package}.DefaultAuthenticationProvider\n\
                     authenticationMetadataProvider={package}.LocalAuthenticationMetadataProvider\n\
                     initAuthenticationUser={{\"username\":\"omsnode\",\"password\":\"{0}\"}}\n\
                     innerClientAuthenticationCredentials={{\"accessKey\":\"omsnode\",\"secretKey\":\"{0}\"}}\n",
                    self.secret
                ));
            }
        }
        broker.write("server.conf", &text)?;
        Ok(broker)
    }

    /// `host:port` of the name server.
    pub fn name_server_address(&self) -> String {
        format!("127.0.0.1:{}", self.name_server.port.port())
    }

    /// The name server's port.
    pub fn port(&self) -> u16 {
        self.name_server.port.port()
    }

    /// The secret key of the accounts.
    pub fn secret(&self) -> &str {
        &self.secret
    }

    /// Runs RocketMQ's admin tool, for example with `printMsg -t orders`, and returns its output. Starts a JVM.
    pub fn tool(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new("java");
        command
            .args(super::jvm::QUICK_START)
            // The Netty of release 4.7 does not start on Java 17 without these. The last `-Xmx` counts.
            .args(JAVA)
            .args(["-Xmx128m", "-cp"])
            .arg(self.release.jars()?.join("*"))
            .arg("org.apache.rocketmq.tools.command.MQAdminStartup")
            .args(arguments)
            .args(["-n", &self.name_server_address()])
            .env("ROCKETMQ_HOME", self.name_server.folder.path());
        let what = "RocketMQ's own tool";
        let output = command.output().map_err(|e| TestbedError::program(what, e))?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() {
            return Ok(said);
        }
        let wrong = String::from_utf8_lossy(&output.stderr);
        Err(TestbedError::program(
            what,
            format!("{}: {said}{wrong}", output.status),
        ))
    }

    /// The file with the standard output and error of a broker, counted from 0.
    pub fn log_path(&self, number: usize) -> Result<PathBuf> {
        self.brokers
            .get(number)
            .map(Server::log)
            .ok_or(TestbedError::NotRunning)
    }

    fn process(&mut self, number: usize) -> Result<&mut Option<ServerProcess>> {
        let broker = self.brokers.get_mut(number).ok_or(TestbedError::NotRunning)?;
        Ok(&mut broker.process)
    }

    /// Ends a broker with `SIGKILL`, as a crash would. Its data stay.
    pub fn kill(&mut self, number: usize) -> Result<()> {
        self.process(number)?
            .take()
            .ok_or(TestbedError::NotRunning)?
            .kill();
        Ok(())
    }

    /// Ends a broker in an orderly way.
    pub async fn stop(&mut self, number: usize) -> Result<()> {
        let process = self.process(number)?.take();
        process.ok_or(TestbedError::NotRunning)?.stop(STOP_BOUND).await
    }

    /// Stops a broker from running (`SIGSTOP`): connections stay open and nothing answers.
    pub fn freeze(&mut self, number: usize) -> Result<()> {
        self.process(number)?
            .as_mut()
            .ok_or(TestbedError::NotRunning)?
            .freeze()
    }

    /// Lets a frozen broker run on.
    pub fn thaw(&mut self, number: usize) -> Result<()> {
        let process = self.process(number)?.as_mut();
        process.ok_or(TestbedError::NotRunning)?.signal(Signal::CONT)
    }

    /// Starts a broker again with its data and ports; kills it first when it still runs.
    pub async fn restart(&mut self, number: usize) -> Result<()> {
        if self.process(number)?.is_some() {
            self.kill(number)?;
        }
        let release = self.release;
        let broker = self.brokers.get_mut(number).ok_or(TestbedError::NotRunning)?;
        let from = broker.spawn(release)?;
        broker.wait_ready(from).await?;
        self.wait_known(number).await
    }

    /// Waits until the name server lists a broker, which is shortly after the broker is ready.
    async fn wait_known(&self, number: usize) -> Result<()> {
        let name = format!("\"broker-{number}\"");
        let end = Instant::now() + START_BOUND;
        loop {
            let answer = self.cluster_info().await.unwrap_or_default();
            if String::from_utf8_lossy(&answer).contains(&name) {
                return Ok(());
            }
            if Instant::now() > end {
                return Err(TestbedError::Timeout {
                    what: format!("the name server to know broker {number}"),
                    seconds: START_BOUND.as_secs(),
                    log: log_end(&self.name_server.log()),
                });
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// The name server's list of brokers.
    async fn cluster_info(&self) -> std::io::Result<Vec<u8>> {
        let mut server = TcpStream::connect(self.name_server_address()).await?;
        let length = u32::try_from(CLUSTER_INFO.len()).unwrap_or_default();
        server.write_u32(length + 4).await?;
        server.write_u32(length).await?;
        server.write_all(CLUSTER_INFO.as_bytes()).await?;
        let length = server.read_u32().await?;
        let mut answer = Vec::new();
        server.take(length.into()).read_to_end(&mut answer).await?;
        Ok(answer)
    }

    /// Where a broker's data lie.
    pub fn data_folder(&self, number: usize) -> Result<PathBuf> {
        let broker = self.brokers.get(number).ok_or(TestbedError::NotRunning)?;
        Ok(Path::new(broker.folder.path()).join("store"))
    }
}
