//! Apache Kafka: one broker, or several that elect leaders among themselves.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use rand::RngExt;
use rustix::process::Signal;
use tempfile::TempDir;

use super::jvm::QUICK_START;
use super::kafka_lease::BrokerLease;
use super::kafka_wire::{known_brokers, sasl_plain};
use super::process::{ServerProcess, log_end};
use super::zookeeper::ZooKeeper;
use super::{Authority, KafkaRelease, START_BOUND, STOP_BOUND, scratch};
use crate::error::{Result, TestbedError};
use crate::port::PortLease;

const NAME: &str = "kafka";
/// As Kafka's own scripts start a broker: both compilers, a GiB of heap.
const LARGE: &[&str] = &["-Xmx1g", "-Xms1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"];
/// Shared by all clusters of the testbed, which never meet.
const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qk";

/// How clients reach a broker. Releases with ZooKeeper have only `Plain`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Listener {
    /// Neither encrypted nor asked who they are: may do everything.
    Plain,
    /// SASL with PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512.
    Sasl,
    /// TLS; who they are is not asked.
    Tls,
    /// SASL within TLS.
    SaslTls,
    /// TLS with a certificate of [`KafkaCluster::authority`]; that of `oms` may do everything.
    MutualTls,
    /// SASL OAUTHBEARER within TLS, with unsigned tokens of the scope `kafka`. A connection ends with its token.
    OAuth,
}

impl Listener {
    /// Every kind.
    pub const ALL: [Self; 6] = [
        Self::Plain,
        Self::Sasl,
        Self::Tls,
        Self::SaslTls,
        Self::MutualTls,
        Self::OAuth,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Sasl => "SASL",
            Self::Tls => "TLS",
            Self::SaslTls => "BOTH",
            Self::MutualTls => "MUTUAL",
            Self::OAuth => "OAUTH",
        }
    }

    fn protocol(self) -> &'static str {
        match self {
            Self::Plain => "PLAINTEXT",
            Self::Sasl => "SASL_PLAINTEXT",
            Self::Tls | Self::MutualTls => "SSL",
            Self::SaslTls | Self::OAuth => "SASL_SSL",
        }
    }
}

/// A cluster of brokers, each of which can be the controller.
///
/// Accounts of the SASL listeners: `oms` may do everything, `guest` nothing that nobody granted; both with
/// [`KafkaCluster::password`]. Dropping the cluster ends it and removes its directories, as does the end of the owning process.
#[derive(Debug)]
pub struct KafkaCluster {
    brokers: Vec<Broker>,
    /// Stands in place of brokers of its own.
    shared: Option<BrokerLease>,
    release: KafkaRelease,
    zookeeper: Option<ZooKeeper>,
    authority: Authority,
    /// Where clients of the plain listener find this machine.
    host: Ipv4Addr,
    java: &'static [&'static str],
    password: String,
    // The certificate; removed last.
    folder: TempDir,
}

#[derive(Debug)]
struct Broker {
    process: Option<ServerProcess>,
    folder: TempDir,
    listeners: Vec<PortLease>,
    controller: PortLease,
}

impl KafkaCluster {
    /// Starts so many brokers (at least one) and returns when each of them knows all of them and who the controller is.
    pub async fn start(brokers: usize) -> Result<Self> {
        Self::start_at(brokers, Ipv4Addr::LOCALHOST).await
    }

    /// [`KafkaCluster::start`] for clients that reach this machine at another address; the plain listener only.
    pub async fn start_at(brokers: usize, host: Ipv4Addr) -> Result<Self> {
        Self::start_release(KafkaRelease::V3_9, brokers, host).await
    }

    /// [`KafkaCluster::start_at`] of any release.
    pub async fn start_release(release: KafkaRelease, brokers: usize, host: Ipv4Addr) -> Result<Self> {
        Self::start_with(release, brokers, host, QUICK_START).await
    }

    /// One broker as it is set up where it has much to do.
    pub async fn start_large() -> Result<Self> {
        Self::start_with(KafkaRelease::V3_9, 1, Ipv4Addr::LOCALHOST, LARGE).await
    }

    /// One broker without topics: the shared one if it is free. Only for tests that need no more than
    /// [`KafkaCluster::bootstrap`] of the plain listener, and that leave the broker's settings and rights alone.
    pub async fn shared() -> Result<Self> {
        let Some(lease) = BrokerLease::take().await? else {
            return Self::start(1).await;
        };
        Ok(Self {
            shared: Some(lease),
            ..Self::without_brokers(KafkaRelease::V3_9, Ipv4Addr::LOCALHOST, QUICK_START)?
        })
    }

    fn without_brokers(release: KafkaRelease, host: Ipv4Addr, java: &'static [&'static str]) -> Result<Self> {
        let password = rand::rng().sample_iter(rand::distr::Alphanumeric).take(20);
        Ok(Self {
            brokers: Vec::new(),
            shared: None,
            release,
            zookeeper: None,
            authority: Authority::new("authority of tests")?,
            host,
            java,
            password: password.map(char::from).collect(),
            folder: scratch::folder()?,
        })
    }

    async fn start_with(
        release: KafkaRelease,
        brokers: usize,
        host: Ipv4Addr,
        java: &'static [&'static str],
    ) -> Result<Self> {
        let _timer = super::StartTimer::new(NAME);
        let mut cluster = Self::without_brokers(release, host, java)?;
        match release.needs_zookeeper() {
            true => {
                cluster.zookeeper = Some(ZooKeeper::start(
                    release.java(QUICK_START)?,
                    cluster.folder.path(),
                )?)
            }
            false => cluster.certify()?,
        }
        for _ in 0..brokers.max(1) {
            cluster.brokers.push(Broker {
                process: None,
                folder: scratch::folder()?,
                listeners: Listener::ALL
                    .iter()
                    .map(|_| PortLease::take())
                    .collect::<Result<_>>()?,
                controller: PortLease::take()?,
            });
        }
        let mut formats = tokio::task::JoinSet::new();
        for number in 0..cluster.brokers.len() {
            if let Some(zookeeper) = &cluster.zookeeper {
                cluster.write_zookeeper_properties(number, zookeeper)?;
                continue;
            }
            let file = cluster.write_properties(number)?;
            let mut command = release.java(QUICK_START)?;
            command
                .args(["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"])
                .arg(&file);
            for user in ["oms", "guest"] {
                for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
                    let entry = format!("{mechanism}=[name={user},password={}]", cluster.password);
                    command.args(["-S", &entry]);
                }
            }
            formats.spawn_blocking(move || run("formatting a broker's directory", command));
        }
        while let Some(done) = formats.join_next().await {
            done.map_err(|e| TestbedError::program("formatting a broker's directory", e))??;
        }
        for number in 0..cluster.brokers.len() {
            cluster.spawn(number)?;
        }
        for number in 0..cluster.brokers.len() {
            cluster.wait_ready(number).await?;
        }
        Ok(cluster)
    }

    /// One key and one certificate for all brokers, for `localhost` and `127.0.0.1`.
    fn certify(&self) -> Result<()> {
        let folder = self.folder.path();
        let mut command = Command::new("openssl");
        command
            .args([
                "req",
                "-x509",
                "-newkey",
                "rsa:2048",
                "-nodes",
                "-days",
                "30",
                "-subj",
                "/CN=localhost",
            ])
            .args(["-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1", "-keyout"])
            .arg(folder.join("key.pem"))
            .arg("-out")
            .arg(self.certificate());
        run("making a certificate", command)?;
        let mut both = Vec::new();
        for file in [folder.join("key.pem"), self.certificate()] {
            both.extend(std::fs::read(&file).map_err(TestbedError::file(&file))?);
        }
        let file = folder.join("authority.pem");
        std::fs::write(&file, self.authority.pem()).map_err(TestbedError::file(&file))?;
        let file = folder.join("server.pem");
        std::fs::write(&file, both).map_err(TestbedError::file(&file))
    }

    fn write_zookeeper_properties(&self, number: usize, zookeeper: &ZooKeeper) -> Result<()> {
        let (folder, port) = (
            self.broker(number)?.folder.path(),
            self.port(number, Listener::Plain)?,
        );
        let copies = self.brokers.len().min(3);
        let text = format!(
            "broker.id={}\nlisteners=PLAINTEXT://{}:{port}\nzookeeper.connect=127.0.0.1:{}\nlog.dirs={}\n\
             zookeeper.connection.timeout.ms=60000\nzookeeper.session.timeout.ms=6000\nlog.cleaner.dedupe.buffer.size=8388608\n\
             num.partitions=2\ndefault.replication.factor={}\noffsets.topic.replication.factor={copies}\n\
             transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor={copies}\n\
             transaction.state.log.min.isr=1\n",
            number + 1,
            self.host,
            zookeeper.port(),
            folder.join("data").display(),
            copies.min(2),
        );
        let file = folder.join("server.properties");
        std::fs::write(&file, text).map_err(TestbedError::file(&file))
    }

    fn write_properties(&self, number: usize) -> Result<PathBuf> {
        let broker = self.broker(number)?;
        let count = self.brokers.len();
        let join = |parts: Vec<String>| parts.join(",");
        let voters = join(
            self.brokers
                .iter()
                .enumerate()
                .map(|(i, b)| format!("{}@127.0.0.1:{}", i + 1, b.controller.port()))
                .collect(),
        );
        let pairs = || Listener::ALL.iter().zip(&broker.listeners);
        let at = |plain: Ipv4Addr| -> Vec<String> {
            let host = |l: &Listener| {
                if *l == Listener::Plain {
                    plain
                } else {
                    Ipv4Addr::LOCALHOST
                }
            };
            pairs()
                .map(|(l, p)| format!("{}://{}:{}", l.name(), host(l), p.port()))
                .collect()
        };
        let mut addresses = at(if self.host.is_loopback() {
            self.host
        } else {
            Ipv4Addr::UNSPECIFIED
        });
        addresses.push(format!("CONTROLLER://127.0.0.1:{}", broker.controller.port()));
        let mut protocols: Vec<String> = pairs()
            .map(|(l, _)| format!("{}:{}", l.name(), l.protocol()))
            .collect();
        protocols.push("CONTROLLER:PLAINTEXT".into());
        // What Kafka keeps for itself lies on as many brokers as there are, up to three, and outlives one.
        let copies = count.min(3);
        let in_sync = copies.saturating_sub(1).max(1);
        let mut text = format!(
            "process.roles=broker,controller\nnode.id={}\ncontroller.quorum.voters={voters}\nlisteners={}\n\
             advertised.listeners={}\nlistener.security.protocol.map={}\ninter.broker.listener.name=PLAIN\ncontroller.listener.names=CONTROLLER\n\
             log.dirs={}\nlog.cleaner.dedupe.buffer.size=8388608\noffsets.topic.num.partitions=1\n\
             transaction.state.log.num.partitions=1\noffsets.topic.replication.factor={copies}\n\
             transaction.state.log.replication.factor={copies}\ntransaction.state.log.min.isr={in_sync}\n\
             min.insync.replicas={in_sync}\ngroup.initial.rebalance.delay.ms=0\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:ANONYMOUS;User:oms;User:CN=oms\nsasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512\n\
             ssl.keystore.type=PEM\nssl.keystore.location={}\n",
            number + 1,
            join(addresses),
            join(at(self.host)),
            join(protocols),
            broker.folder.path().join("data").display(),
            self.folder.path().join("server.pem").display(),
        );
        text.push_str(&format!(
            "listener.name.mutual.ssl.client.auth=required\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
             listener.name.oauth.sasl.enabled.mechanisms=OAUTHBEARER\n\
             listener.name.oauth.oauthbearer.connections.max.reauth.ms=3600000\n\
             listener.name.oauth.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
             required unsecuredLoginStringClaim_sub=\"broker\" unsecuredValidatorRequiredScope=\"kafka\";\n",
            self.folder.path().join("authority.pem").display(),
        ));
        for listener in ["sasl", "both"] {
            let security = "org.apache.kafka.common.security";
            text.push_str(&format!(
                "listener.name.{listener}.plain.sasl.jaas.config={security}.plain.PlainLoginModule required \
                 user_oms=\"{0}\" user_guest=\"{0}\";\n",
                self.password
            ));
            for mechanism in ["scram-sha-256", "scram-sha-512"] {
                text.push_str(&format!(
                    "listener.name.{listener}.{mechanism}.sasl.jaas.config={security}.scram.ScramLoginModule required;\n"
                ));
            }
        }
        let file = broker.folder.path().join("server.properties");
        std::fs::write(&file, text).map_err(TestbedError::file(&file))?;
        Ok(file)
    }

    fn spawn(&mut self, number: usize) -> Result<()> {
        let mut command = self.release.java(self.java)?;
        let broker = self.broker_mut(number)?;
        let folder = broker.folder.path();
        command.arg("-Dorg.slf4j.simpleLogger.showDateTime=true");
        command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
        // Each TLS listener encrypts its key into a key store in memory, by default with 10,000 rounds.
        command.arg("-Dkeystore.pkcs12.keyPbeIterationCount=1");
        command.arg("kafka.Kafka").arg(folder.join("server.properties"));
        let process = ServerProcess::spawn(NAME, &command, folder, &folder.join("server.log"))?;
        broker.process = Some(process);
        Ok(())
    }

    async fn wait_ready(&mut self, number: usize) -> Result<()> {
        let end = Instant::now() + START_BOUND;
        let count = self.brokers.len();
        let down = self.brokers.iter().filter(|b| b.process.is_none()).count();
        loop {
            let broker = self.broker_mut(number)?;
            let log = broker.folder.path().join("server.log");
            let process = broker.process.as_mut().ok_or(TestbedError::NotRunning)?;
            if let Some(status) = process.exited()? {
                broker.process = None;
                let detail = format!("{status}; end of its log:\n{}", log_end(&log));
                return Err(TestbedError::program("kafka ended while starting", detail));
            }
            let port = self.port(number, Listener::Plain)?;
            let known = tokio::time::timeout(
                Duration::from_secs(5),
                known_brokers((self.host, port), self.release),
            )
            .await;
            // Brokers that were ended on purpose are not waited for.
            if matches!(known, Ok(Ok(Some(known))) if known + down >= count) {
                return Ok(());
            }
            if Instant::now() > end {
                return Err(TestbedError::Timeout {
                    what: format!("an answer of kafka broker {number}"),
                    seconds: START_BOUND.as_secs(),
                    log: log_end(&log),
                });
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    fn broker(&self, number: usize) -> Result<&Broker> {
        self.brokers.get(number).ok_or(TestbedError::NotRunning)
    }

    fn broker_mut(&mut self, number: usize) -> Result<&mut Broker> {
        self.brokers.get_mut(number).ok_or(TestbedError::NotRunning)
    }

    /// How many brokers it has, running or not.
    pub fn len(&self) -> usize {
        self.brokers.len() + usize::from(self.shared.is_some())
    }

    /// Whether the cluster has no brokers, which never happens.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A broker's port, counted from 0; the same for the whole life of this value.
    pub fn port(&self, number: usize, listener: Listener) -> Result<u16> {
        if let (Some(shared), 0, Listener::Plain) = (&self.shared, number, listener) {
            return Ok(shared.port);
        }
        let at = Listener::ALL.iter().position(|l| *l == listener);
        let lease = at.and_then(|i| self.broker(number).ok()?.listeners.get(i));
        lease.map(PortLease::port).ok_or(TestbedError::NotRunning)
    }

    /// `HOST:PORT,…` of all brokers.
    pub fn bootstrap(&self, listener: Listener) -> String {
        let host = if listener == Listener::Plain {
            self.host
        } else {
            Ipv4Addr::LOCALHOST
        };
        (0..self.len())
            .filter_map(|i| self.port(i, listener).ok())
            .map(|port| format!("{host}:{port}"))
            .collect::<Vec<_>>()
            .join(",")
    }

    /// The password of the accounts `oms` and `guest`.
    pub fn password(&self) -> &str {
        &self.password
    }

    /// Grants rights and takes them back, in the words of Kafka's own tool, for example `--add --allow-principal User:guest
    /// --operation Read --topic orders`. Takes as long as a Java program takes to start.
    pub async fn change_rights(&self, arguments: &[&str]) -> Result<()> {
        let mut command = self.release.java(QUICK_START)?;
        command
            .args(["kafka.admin.AclCommand", "--force", "--bootstrap-server"])
            .arg(self.bootstrap(Listener::Plain))
            .args(arguments);
        let what = "changing rights at kafka";
        tokio::task::spawn_blocking(move || run(what, command))
            .await
            .map_err(|e| TestbedError::program(what, e))?
    }

    /// The brokers' certificate, which signs itself: what a client trusts.
    pub fn certificate(&self) -> PathBuf {
        self.folder.path().join("certificate.pem")
    }

    /// The authority that signs client certificates.
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// The highest codec among the batches of a topic's first partition at the first broker: 0 for none, then gzip, snappy, lz4, zstd.
    pub fn compression(&self, topic: &str) -> Result<Option<u8>> {
        let file = self
            .broker(0)?
            .folder
            .path()
            .join(format!("data/{topic}-0/{:020}.log", 0));
        let segment = std::fs::read(&file).map_err(TestbedError::file(&file))?;
        let (mut rest, mut highest) = (segment.as_slice(), None);
        while let Some(&[a, b, c, d]) = rest.get(8..12) {
            // The attributes follow the magic byte; from format 2 on after a checksum, and in two bytes.
            let attributes = if rest.get(16) == Some(&2) { 22 } else { 17 };
            highest = highest.max(rest.get(attributes).map(|bits| bits & 7));
            rest = rest
                .get(12 + u32::from_be_bytes([a, b, c, d]) as usize..)
                .unwrap_or_default();
        }
        Ok(highest)
    }

    /// The process id of a broker, while it runs.
    pub fn pid(&self, number: usize) -> Option<u32> {
        Some(self.broker(number).ok()?.process.as_ref()?.pid())
    }

    /// The file with a broker's standard output and error.
    pub fn log_path(&self, number: usize) -> Result<PathBuf> {
        Ok(self.broker(number)?.folder.path().join("server.log"))
    }

    /// How many brokers a broker knows of; `None` while there is no controller.
    pub async fn known_brokers(&self, number: usize) -> Result<Option<usize>> {
        known_brokers((self.host, self.port(number, Listener::Plain)?), self.release)
            .await
            .map_err(|e| TestbedError::program("asking a kafka broker for its metadata", e))
    }

    /// Whether a broker lets an account in by SASL PLAIN.
    pub async fn lets_in(&self, number: usize, user: &str, password: &str) -> Result<bool> {
        sasl_plain(self.port(number, Listener::Sasl)?, user, password)
            .await
            .map_err(|e| TestbedError::program("logging in at a kafka broker", e))
    }

    /// Ends a broker with `SIGKILL`, as a crash would. Its data stay.
    pub fn kill(&mut self, number: usize) -> Result<()> {
        let process = self.broker_mut(number)?.process.take();
        process.ok_or(TestbedError::NotRunning)?.kill();
        Ok(())
    }

    /// Ends a broker in an orderly way: it hands its partitions over first.
    pub async fn stop(&mut self, number: usize) -> Result<()> {
        let process = self.broker_mut(number)?.process.take();
        process.ok_or(TestbedError::NotRunning)?.stop(STOP_BOUND).await
    }

    /// Stops a broker from running (`SIGSTOP`): connections stay open and nothing answers.
    pub fn freeze(&mut self, number: usize) -> Result<()> {
        let process = self.broker_mut(number)?.process.as_mut();
        process.ok_or(TestbedError::NotRunning)?.freeze()
    }

    /// Lets a frozen broker run on.
    pub fn thaw(&mut self, number: usize) -> Result<()> {
        let process = self.broker_mut(number)?.process.as_mut();
        process.ok_or(TestbedError::NotRunning)?.signal(Signal::CONT)
    }

    /// Starts a broker again with its data and ports; kills it first when it still runs. Returns when it knows the brokers
    /// that run.
    pub async fn restart(&mut self, number: usize) -> Result<()> {
        if self.broker(number)?.process.is_some() {
            self.kill(number)?;
        }
        let end = Instant::now() + START_BOUND;
        loop {
            self.spawn(number)?;
            match self.wait_ready(number).await {
                // The broker exits while ZooKeeper still has the session of its former process.
                Err(_) if self.zookeeper.is_some() && Instant::now() < end => {}
                ready => return ready,
            }
        }
    }
}

fn run(what: &str, mut command: Command) -> Result<()> {
    let output = command.output().map_err(|e| TestbedError::program(what, e))?;
    if output.status.success() {
        return Ok(());
    }
    let said =
        String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    Err(TestbedError::program(what, format!("{}: {said}", output.status)))
}
