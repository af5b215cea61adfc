//! The fixture of the Kafka benchmark: a source with a backlog, a resettable broker, and the compared producers.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use oms_core::{Message, MessageSink as _, TopicPlan};
use oms_kafka::{BareKafka, KafkaSettings, KafkaSink, ReadyMessage};
use oms_proto::v1::{
    ComponentState, Connection, CreateDataSourceRequest, CreateProjectRequest, DataSourceKind, KafkaOptions,
    ListComponentsRequest, MessageCompression, MessageDialect, MessageFormat, ProjectRequest, ProjectSpec,
    ProjectState, StepKind, StepState, Steps, TlsMode, Tombstones,
};
use tempfile::TempDir;

use super::{
    super::{BenchServer, ExternalTool, arrival::TopicEndWatcher},
    performance_tool,
    straight::DirectPublisher,
};
use oms_testbed::{Debezium, KafkaCluster, Listener, Role, Server, ServerKind};
use oms_testbed::{OmsNode, ProjectClient};
use oms_testbed::{Sysbench, SysbenchLoad};

pub(super) const DATABASE: &str = "drained";
pub(super) const TABLES: u32 = 4;
/// Rows in a table; fewer where the backlog is small.
const TABLE_ROWS: u32 = 50_000;
/// Row changes in one transaction of `oltp_write_only`.
pub(super) const CHANGES: u64 = 4;
pub(super) const PARTITIONS: u32 = 3;
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct KafkaFixture {
    source: Server,
    kafka: KafkaCluster,
    pub(super) node: OmsNode,
    pub(super) project: ProjectClient,
    pub(super) debezium: Option<Debezium>,
    /// Row changes in the log, and its files.
    pub(super) changes: u64,
    pub(super) files: Vec<PathBuf>,
    /// Messages of omsnode in front of the backlog.
    pub(super) early: u64,
    /// Where librdkafka's own tool is.
    pub(super) performance_tool: String,
    /// The average size of an omsnode message, key and value.
    pub(super) message_bytes: u64,
    /// As many messages of omsnode as the log has changes, to be sent again to other topics.
    pub(super) ready: Vec<Message>,
    /// The topic of omsnode's positions, and what it said in front of the backlog.
    positions: String,
    begin: BTreeMap<Bytes, ReadyMessage>,
    /// Debezium's files, in front of the backlog.
    kept: TempDir,
    _folder: TempDir,
}

pub(super) fn tables(prefix: &str) -> Vec<String> {
    (1..=TABLES).map(|n| format!("{prefix}sbtest{n}")).collect()
}

fn table_rows(rows: u64) -> u32 {
    u32::try_from(rows).unwrap_or(TABLE_ROWS).clamp(1_000, TABLE_ROWS)
}

async fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let tool = ExternalTool::new("cp")
        .args(["-a", "--reflink=auto"])
        .arg(from)
        .arg(to);
    tool.run().await.map(drop)
}

impl KafkaFixture {
    pub(super) async fn start(
        rows: u64,
        with_debezium: bool,
        dialect: MessageDialect,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let options = BenchServer::options(Role::Source, rows);
        let source = BenchServer::start_with(ServerKind::MariaDb, options, progress).await?;
        let kafka = KafkaCluster::start_large().await?;
        progress("broker: Kafka 3.9.1, one, heap of 1 GiB, G1".to_owned());
        let node = OmsNode::start(&folder.path().join("node")).await?;
        let kept = tempfile::tempdir()?;
        let project = ProjectClient {
            name: "test".to_owned(),
        };
        let mut bed = Self {
            source,
            kafka,
            node,
            project,
            debezium: None,
            changes: 0,
            files: Vec::new(),
            early: 0,
            performance_tool: performance_tool::build().await?.display().to_string(),
            message_bytes: 0,
            ready: Vec::new(),
            positions: String::new(),
            begin: BTreeMap::new(),
            kept,
            _folder: folder,
        };
        Sysbench::prepare(&bed.source, DATABASE, TABLES, table_rows(rows)).await?;
        for topic in bed.theirs() {
            bed.create(&topic, PARTITIONS).await?;
        }
        for table in tables("") {
            bed.create(&DirectPublisher::topic(&table), PARTITIONS).await?;
        }
        bed.create(Self::BASELINE_TOPIC, TABLES * PARTITIONS).await?;
        bed.launch(dialect).await?;
        if with_debezium {
            bed.begin_debezium(dialect, progress).await?;
        }
        bed.pause().await?;
        bed.early = bed.committed(&bed.ours()).await?;
        bed.keep().await?;
        bed.load(rows, progress).await?;
        // Once for nothing: the change log comes to hold all of it, and the messages are looked at.
        bed.project.resume(&bed.node).await?.context("resuming")?;
        bed.project.wait_caught_up(&bed.node).await?;
        bed.pause().await?;
        bed.weigh(progress).await?;
        if !with_debezium {
            bed.make_ready().await?;
        }
        Ok(bed)
    }

    /// The topic for the baseline's dummy messages.
    pub(super) const BASELINE_TOPIC: &str = "bare";

    pub(super) fn bootstrap(&self) -> String {
        self.kafka.bootstrap(Listener::Plain)
    }

    pub(super) fn client(&self) -> BareKafka {
        BareKafka::new(KafkaSettings::new(self.bootstrap()))
    }

    pub(super) fn broker(&self) -> anyhow::Result<u32> {
        self.kafka.pid(0).context("the broker runs")
    }

    pub(super) fn ours(&self) -> Vec<String> {
        tables("ours.")
    }

    /// The shortest way, and where it ends.
    pub(super) async fn straight(&self) -> anyhow::Result<(DirectPublisher, Vec<String>)> {
        let tables = tables("");
        let way = DirectPublisher::new(&self.source, &tables, &self.files, self.bootstrap()).await?;
        Ok((
            way,
            tables.iter().map(|table| DirectPublisher::topic(table)).collect(),
        ))
    }

    pub(super) fn theirs(&self) -> Vec<String> {
        tables(&format!("{}.{DATABASE}.", Debezium::PREFIX))
    }

    async fn create(&self, topic: &str, partitions: u32) -> anyhow::Result<()> {
        let sink = KafkaSink::new(KafkaSettings::new(self.bootstrap()));
        let plan = TopicPlan {
            name: topic.to_owned(),
            partitions,
            replication: None,
            config: Default::default(),
        };
        sink.create_topic(&plan).await?;
        Ok(())
    }

    async fn register(&self, name: &str, connection: Connection, password: &str) -> anyhow::Result<()> {
        let request = CreateDataSourceRequest {
            name: name.to_owned(),
            connection: Some(connection),
            password: password.to_owned(),
            ..Default::default()
        };
        let mut sources = self.node.data_sources().await?;
        sources.create_data_source(request).await?;
        Ok(())
    }

    /// Starts the project, which follows the log from now on.
    async fn launch(&self, dialect: MessageDialect) -> anyhow::Result<()> {
        let connection = Connection {
            kind: DataSourceKind::Mariadb as i32,
            host: self.source.host().to_owned(),
            port: u32::from(self.source.port()),
            user: self.source.oms_user().to_owned(),
            tls: TlsMode::Disable as i32,
            ..Default::default()
        };
        self.register("src", connection, self.source.password()).await?;
        let connection = Connection {
            kind: DataSourceKind::Kafka as i32,
            host: self.bootstrap(),
            port: 9092,
            ..Default::default()
        };
        self.register("dst", connection, "").await?;
        let spec = ProjectSpec {
            steps: Some(Steps {
                schema: true,
                full: false,
                incremental: true,
                verification: false,
            }),
            kafka: Some(KafkaOptions {
                format: MessageFormat::Debezium as i32,
                topic: "ours.${table}".to_owned(),
                dialect: dialect as i32,
                tombstones: Tombstones::None as i32,
                compression: match dialect {
                    MessageDialect::Debezium3 => MessageCompression::Lz4,
                    _ => MessageCompression::Unspecified,
                } as i32,
                partitions: PARTITIONS,
                ..Default::default()
            }),
            ..self.project.spec(&[DATABASE])
        };
        let mut projects = self.node.projects().await?;
        projects
            .create_project(CreateProjectRequest { spec: Some(spec) })
            .await?;
        projects
            .start_project(ProjectRequest {
                project: self.project.name.clone(),
            })
            .await?;
        let following = [StepState::Monitoring];
        self.project
            .wait_step(&self.node, StepKind::IncrTransfer, &following)
            .await
            .map(drop)
    }

    /// Stops the project's components and waits until they have ended.
    pub(super) async fn pause(&self) -> anyhow::Result<()> {
        let answer = self.project.pause(&self.node).await?;
        answer.context("pausing")?;
        let suspended = |p: &oms_proto::v1::Project| p.state() == ProjectState::Suspend;
        self.project.wait(&self.node, "a pause", suspended).await?;
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let mut client = self.node.components().await?;
            let all = client.list_components(ListComponentsRequest::default()).await?;
            let mut all = all.into_inner().components.into_iter();
            if !all.any(|c| c.kind == "incr-sync" && c.state() == ComponentState::Running) {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "incr-sync does not end");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Lets Debezium begin: it knows the definitions, and where it stands is in its files.
    async fn begin_debezium(
        &mut self,
        dialect: MessageDialect,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<()> {
        let begun = Instant::now();
        let mut settings = vec![
            ("include.schema.changes", "false"),
            ("tombstones.on.delete", "false"),
        ];
        if dialect == MessageDialect::Debezium3 {
            // A converter that the connector names has its own defaults, which include schemas.
            let json = "org.apache.kafka.connect.json.JsonConverter";
            settings.extend([("key.converter", json), ("value.converter", json)]);
            settings.push(("producer.override.compression.type", "lz4"));
        }
        let mut debezium = Debezium::new(&self.source, &self.bootstrap(), DATABASE, &settings)?;
        debezium.start()?;
        // Debezium stores nothing before its first message, and that must come after its start.
        let topics = self.watch(&self.theirs()).await?;
        let mut client = self.source.client().await?;
        let deadline = Instant::now() + TIMEOUT;
        while topics.offsets().await? == 0 {
            debezium.pid()?;
            ensure!(Instant::now() < deadline, "Debezium sends nothing");
            let sql = format!("UPDATE {DATABASE}.sbtest1 SET k = k + 1 WHERE id = 1");
            client.query_drop(&sql).await?;
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        // Until it has sent all of them.
        let mut sent = (0, Instant::now());
        while sent.1.elapsed() < Duration::from_secs(3) {
            let now = topics.offsets().await?;
            if now != sent.0 {
                sent = (now, Instant::now());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        client.close().await?;
        debezium.stop().await?;
        progress(format!(
            "Debezium has begun, {:.1} s",
            begun.elapsed().as_secs_f64()
        ));
        self.debezium = Some(debezium);
        self.project.wait_caught_up(&self.node).await
    }

    fn copy_of_debezium(&self) -> PathBuf {
        self.kept.path().join("debezium")
    }

    /// Notes where omsnode and Debezium stand.
    async fn keep(&mut self) -> anyhow::Result<()> {
        let mut client = self.node.components().await?;
        let all = client.list_components(ListComponentsRequest::default()).await?;
        let mut all = all.into_inner().components.into_iter();
        let writer = all.find(|c| c.kind == "incr-sync").context("no incr-sync")?;
        self.positions = format!("__omsnode.{}", writer.id);
        self.begin = self.positions().await?;
        ensure!(!self.begin.is_empty(), "omsnode has no position");
        if let Some(connector) = &self.debezium {
            copy(&connector.state_folder(), &self.copy_of_debezium()).await?;
        }
        Ok(())
    }

    /// The content of the positions topic, without the records that name the writer.
    async fn positions(&self) -> anyhow::Result<BTreeMap<Bytes, ReadyMessage>> {
        let (kafka, topic) = (self.client(), self.positions.clone());
        Ok(tokio::task::spawn_blocking(move || {
            let mut latest = BTreeMap::new();
            kafka.read(&[&topic], |message| {
                latest.insert(message.key.clone(), message);
            })?;
            latest.remove("claim".as_bytes());
            Ok::<_, oms_core::Failure>(latest)
        })
        .await??)
    }

    /// Sets omsnode and Debezium back to where the backlog begins. The broker runs on: one that has just been started
    /// compiles its program for minutes, which would be measured.
    pub(super) async fn restore(&mut self) -> anyhow::Result<()> {
        let mut messages: Vec<_> = self.positions().await?.into_values().collect();
        for message in &mut messages {
            let begin = self.begin.get(&message.key);
            message.value = begin.map_or_else(Bytes::new, |m| m.value.clone());
        }
        let kafka = self.client();
        tokio::task::spawn_blocking(move || kafka.write(&messages)).await??;
        if let Some(connector) = &self.debezium {
            std::fs::remove_dir_all(connector.state_folder())?;
            copy(&self.copy_of_debezium(), &connector.state_folder()).await?;
        }
        Ok(())
    }

    /// Ends the source's log file and gives the name of the next one.
    async fn next_log(&self) -> anyhow::Result<String> {
        let mut client = self.source.client().await?;
        client.query_drop("FLUSH BINARY LOGS").await?;
        let logs = client.query_strings("SHOW MASTER STATUS").await?;
        client.close().await?;
        let log = logs.into_iter().next().and_then(|row| row.into_iter().next());
        log.context("no log")
    }

    async fn load(&mut self, rows: u64, progress: &mut dyn FnMut(String)) -> anyhow::Result<()> {
        let first = &self.next_log().await?;
        let begun = Instant::now();
        let tables = (TABLES, table_rows(rows));
        let transactions = (rows / CHANGES).max(1);
        Sysbench::burst(
            &self.source,
            SysbenchLoad::WriteOnly,
            DATABASE,
            tables,
            4,
            transactions,
        )
        .await?;
        let end_file = &self.next_log().await?;
        let folder = self.source.data_folder();
        self.files = std::fs::read_dir(&folder)?
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .filter(|name| name.starts_with("binlog.0") && name >= first && name < end_file)
            .map(|name| folder.join(name))
            .collect();
        self.files.sort();
        let files: Vec<_> = self.files.iter().map(|f| f.display().to_string()).collect();
        let script = format!(
            "mysqlbinlog --no-defaults --base64-output=DECODE-ROWS -v {} | grep -c -E '^### (INSERT|UPDATE|DELETE) '",
            files.join(" ")
        );
        let counted = ExternalTool::pipeline("counting", &script)
            .run_for_output()
            .await?;
        self.changes = counted.output.trim().parse()?;
        ensure!(self.changes > 0, "the log holds no change");
        progress(format!(
            "backlog of {} row changes made in {:.1} s",
            self.changes,
            begun.elapsed().as_secs_f64()
        ));
        Ok(())
    }

    async fn weigh(&mut self, progress: &mut dyn FnMut(String)) -> anyhow::Result<()> {
        let (kafka, topics) = (self.client(), self.ours());
        let (count, bytes) = tokio::task::spawn_blocking(move || {
            let names: Vec<&str> = topics.iter().map(String::as_str).collect();
            let (mut count, mut bytes) = (0u64, 0u64);
            kafka.read(&names, |message| {
                count += 1;
                bytes += (message.key.len() + message.value.len()) as u64;
            })?;
            Ok::<_, oms_core::Failure>((count, bytes))
        })
        .await??;
        let expected = self.early + self.changes;
        ensure!(count == expected, "{count} messages instead of {expected}");
        self.message_bytes = bytes / count.max(1);
        progress(format!("{count} messages of {} bytes", self.message_bytes));
        Ok(())
    }

    /// The prepared messages, for a producer that uses no sink.
    pub(super) fn ready_alone(&self) -> anyhow::Result<Vec<ReadyMessage>> {
        let of = |message: &Message| {
            Ok(ReadyMessage {
                topic: message.topic.to_string(),
                partition: i32::try_from(message.partition)?,
                key: message.key.clone(),
                value: message.value.clone().unwrap_or_default(),
                headers: Vec::new(),
            })
        };
        self.ready.iter().map(of).collect()
    }

    /// Takes the messages that omsnode sent for these other topics, a few of each partition in turn.
    async fn make_ready(&mut self) -> anyhow::Result<()> {
        const BATCH_SIZE: usize = 50;
        let (kafka, ours) = (self.client(), self.ours());
        let most = usize::try_from(self.changes)?;
        let partitions = tokio::task::spawn_blocking(move || {
            let mut partitions: BTreeMap<_, Vec<ReadyMessage>> = BTreeMap::new();
            let names: Vec<&str> = ours.iter().map(String::as_str).collect();
            kafka.read(&names, |message| {
                let to = partitions.entry((message.topic.clone(), message.partition));
                to.or_default().push(message);
            })?;
            Ok::<_, oms_core::Failure>(partitions)
        })
        .await??;
        let there: BTreeMap<String, Arc<str>> = self
            .ours()
            .into_iter()
            .zip(
                tables("")
                    .iter()
                    .map(|table| DirectPublisher::topic(table).into()),
            )
            .collect();
        let mut partitions: Vec<_> = partitions.into_values().map(Vec::into_iter).collect();
        while self.ready.len() < most {
            for partition in &mut partitions {
                for message in partition.take(BATCH_SIZE) {
                    self.ready.push(Message {
                        topic: there.get(&message.topic).context("another topic")?.clone(),
                        partition: u32::try_from(message.partition)?,
                        key: message.key,
                        value: Some(message.value),
                        headers: Vec::new(),
                    });
                }
            }
        }
        self.ready.truncate(most);
        Ok(())
    }

    pub(super) async fn watch(&self, topics: &[String]) -> anyhow::Result<TopicEndWatcher> {
        TopicEndWatcher::connect(&self.bootstrap(), topics).await
    }

    /// How many messages a reader of committed ones sees.
    pub(super) async fn committed(&self, topics: &[String]) -> anyhow::Result<u64> {
        let (kafka, topics) = (self.client(), topics.to_vec());
        Ok(tokio::task::spawn_blocking(move || {
            let names: Vec<&str> = topics.iter().map(String::as_str).collect();
            let mut seen = 0u64;
            kafka.read(&names, |_| seen += 1)?;
            Ok::<_, oms_core::Failure>(seen)
        })
        .await??)
    }
}
