//! Apache HBase on the local file system: ZooKeeper, a master and region servers, all on the loopback device.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use oms_proto::v1::{Connection, CreateDataSourceRequest, DataSourceKind};
use tempfile::TempDir;

use super::{
    HbaseClient, START_BOUND, STOP_BOUND,
    process::{ServerProcess, log_end},
    servers_folder,
    zookeeper::ZooKeeper,
};
use crate::{
    OmsNode,
    error::{Result, TestbedError},
    port::PortLease,
};

const NAME: &str = "hbase";
/// The JDK packages that HBase needs and Java 17 hides by default.
const OPENS: [&str; 8] = [
    "java.nio",
    "sun.nio.ch",
    "java.lang",
    "java.lang.reflect",
    "java.util",
    "java.util.concurrent",
    "jdk.internal.ref",
    "jdk.internal.misc",
];
const LOG4J: &str = "log4j.rootLogger=INFO,out\nlog4j.appender.out=org.apache.log4j.ConsoleAppender\n\
                     log4j.appender.out.Target=System.err\nlog4j.appender.out.layout=org.apache.log4j.PatternLayout\n\
                     log4j.appender.out.layout.ConversionPattern=%d %p %c{1} - %m%n\nlog4j.logger.org.apache.zookeeper=WARN\n";
const SETTINGS: &[(&str, &str)] = &[
    ("hbase.cluster.distributed", "true"),
    ("hbase.zookeeper.quorum", "127.0.0.1"),
    ("hbase.master.ipc.address", "127.0.0.1"),
    ("hbase.regionserver.ipc.address", "127.0.0.1"),
    ("hbase.master.hostname", "localhost"),
    ("hbase.regionserver.hostname", "localhost"),
    ("hbase.unsafe.regionserver.hostname", "localhost"),
    ("hbase.master.info.port", "-1"),
    ("hbase.regionserver.info.port", "-1"),
    ("hbase.replication", "true"),
    ("hbase.unsafe.stream.capability.enforce", "false"),
    ("hbase.wal.provider", "filesystem"),
    ("hbase.regionserver.handler.count", "8"),
    ("hbase.regionserver.msginterval", "1000"),
    ("replication.source.sleepforretries", "100"),
    ("replication.source.maxretriesmultiplier", "10"),
    ("replication.sleep.before.failover", "500"),
    // As on HDFS. A batch ends with its log.
    ("hbase.regionserver.hlog.blocksize", "134217728"),
    // A batch that waits comes again soon.
    ("hbase.rpc.timeout", "15000"),
    ("replication.source.shipedits.timeout", "15000"),
    // Else a compaction would uncover puts below the delete markers that it drops.
    ("hbase.hstore.time.to.purge.deletes", "86400000"),
];

/// A release of HBase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HbaseRelease {
    /// 1.2.6.
    V1,
    /// 2.6.
    V2,
}

impl HbaseRelease {
    fn jars(self) -> Result<PathBuf> {
        let (folder, argument) = match self {
            Self::V1 => ("hbase-1.2.6/libs", "hbase"),
            Self::V2 => ("hbase-2.6.4-hadoop3/libs", "hbase2"),
        };
        let folder = servers_folder().join(folder);
        match folder.is_dir() {
            true => Ok(folder),
            false => Err(TestbedError::NotInstalled {
                kind: NAME,
                path: folder.display().to_string(),
                argument,
            }),
        }
    }
}

/// A cluster. Dropping it ends it and removes its directory, as does the end of the owning process.
#[derive(Debug)]
pub struct HbaseCluster {
    region_servers: Vec<(ServerProcess, PortLease)>,
    _master: (ServerProcess, PortLease),
    zookeeper: ZooKeeper,
    class_path: String,
    folder: TempDir,
}

/// A program of the JDK that HBase runs on. Hadoop's login calls `Subject.getSubject`, which fails from Java 24 on.
pub(super) fn jdk_program(name: &str) -> PathBuf {
    servers_folder().join("openjdk-17/bin").join(name)
}

/// Java with the class path.
pub(super) fn java(class_path: &str, heap_megabytes: u32) -> Command {
    let mut java = Command::new(jdk_program("java"));
    java.args(super::jvm::QUICK_START)
        .arg("-Djava.net.preferIPv4Stack=true")
        .args(OPENS.map(|package| format!("--add-opens=java.base/{package}=ALL-UNNAMED")))
        .arg(format!("-Xmx{heap_megabytes}m"))
        .args(["-cp", class_path]);
    java
}

fn write(file: &Path, text: &str) -> Result<()> {
    std::fs::write(file, text).map_err(TestbedError::file(file))
}

impl HbaseCluster {
    /// Starts it with so many region servers, and returns when it serves.
    pub async fn start(release: HbaseRelease, region_servers: usize) -> Result<Self> {
        let _timer = super::StartTimer::new(NAME);
        let folder = super::scratch::folder()?;
        let home = folder.path();
        let class_path = format!("{}:{}/*", home.display(), release.jars()?.display());
        write(&home.join("log4j.properties"), LOG4J)?;
        let zookeeper = ZooKeeper::start(java(&class_path, 64), home)?;
        let own = [
            ("hbase.rootdir", format!("file://{}/root", home.display())),
            ("hbase.tmp.dir", format!("{}/tmp", home.display())),
            (
                "hbase.zookeeper.property.clientPort",
                zookeeper.port().to_string(),
            ),
            (
                "hbase.master.wait.on.regionservers.mintostart",
                region_servers.to_string(),
            ),
            (
                "hbase.master.wait.on.regionservers.maxtostart",
                region_servers.to_string(),
            ),
        ];
        let settings = SETTINGS
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned()))
            .chain(own);
        let properties: Vec<String> = settings
            .map(|(name, value)| format!("<property><name>{name}</name><value>{value}</value></property>"))
            .collect();
        write(
            &home.join("hbase-site.xml"),
            &format!("<configuration>{}</configuration>", properties.join("\n")),
        )?;
        let spawn = |class: &str, role: &str, heap, log: &str| -> Result<(ServerProcess, PortLease)> {
            let (port, mut command) = (PortLease::take()?, java(&class_path, heap));
            command.arg(format!("org.apache.hadoop.hbase.{role}.{class}"));
            command
                .arg(format!("-Dhbase.{role}.port={}", port.port()))
                .arg("start");
            Ok((ServerProcess::spawn(NAME, &command, home, &home.join(log))?, port))
        };
        let mut master = spawn("HMaster", "master", 256, "master.log")?;
        let servers = (0..region_servers)
            .map(|n| spawn("HRegionServer", "regionserver", 1024, &format!("server{n}.log")));
        let region_servers = servers.collect::<Result<_>>()?;
        let (log, end) = (home.join("master.log"), Instant::now() + 2 * START_BOUND);
        while !String::from_utf8_lossy(&std::fs::read(&log).unwrap_or_default())
            .contains("completed initialization")
        {
            if master.0.exited()?.is_some() || Instant::now() > end {
                let logs = format!("{}\n{}", log_end(&log), log_end(&home.join("server0.log")));
                return Err(TestbedError::program("hbase did not start", logs));
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(Self {
            region_servers,
            _master: master,
            zookeeper,
            class_path,
            folder,
        })
    }

    /// How omsnode connects.
    pub fn connection(&self) -> Connection {
        Connection {
            kind: DataSourceKind::Hbase as i32,
            host: "127.0.0.1".to_owned(),
            port: self.zookeeper.port().into(),
            ..Connection::default()
        }
    }

    /// Makes it a data source of a node.
    pub async fn register(&self, node: &OmsNode, name: &str) -> anyhow::Result<()> {
        let request = CreateDataSourceRequest {
            name: name.to_owned(),
            connection: Some(self.connection()),
            ..Default::default()
        };
        node.data_sources().await?.create_data_source(request).await?;
        Ok(())
    }

    /// Starts HBase's own client.
    pub async fn client(&self) -> Result<HbaseClient> {
        HbaseClient::start(&self.class_path, self.folder.path()).await
    }

    /// Ends the last region server in an orderly way. Another one takes over its regions and what it has not replicated.
    pub async fn stop_region_server(&mut self) -> Result<()> {
        let (process, _port) = self.region_servers.pop().ok_or(TestbedError::NotRunning)?;
        process.stop(STOP_BOUND).await
    }
}
