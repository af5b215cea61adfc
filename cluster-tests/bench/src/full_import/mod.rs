//! Benchmarks full import against dump tools.

mod direct_load;
mod replay;
mod sysbench;

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, ensure};
use oms_proto::v1::{
    FullOptions, ProjectRequest, ProjectSpec, ProjectState, ReleaseProjectRequest, SchemaOptions, StepKind,
    Steps,
};

use self::replay::{PayloadKind, PreparedPayloads};
use super::{
    BenchOptions, BenchResult, BenchServer, BetterDirection, DatabaseChecksums, ExternalTool, Measurements,
    ProcessUse, RoundRobin, UsageMeter,
};
use oms_testbed::{OmsNode, ProjectClient};
use oms_testbed::{Role, Server, ServerKind};

const DATABASE: &str = "bulk";
const TABLES: [&str; 8] = ["t1", "t2", "t3", "t4", "t5", "t6", "t7", "t8"];
/// Connections of what sends ready texts.
const CONNECTIONS: usize = 4;

const OMSNODE: &str = "omsnode";
const BASELINE: &str = "the baseline";
const PEER: &str = "the peer";
const DUMP: &str = "mariadb-dump | mariadb";
const PEER_GOAL: f64 = 1.5;
const LIMIT_GOAL: f64 = 0.85;

/// Another way to move the tables.
#[derive(Debug, Clone, Copy)]
enum DumpTool {
    Mydumper { threads: usize },
    Dump,
}

impl DumpTool {
    const ALL: [Self; 4] = [
        Self::Dump,
        Self::Mydumper { threads: 2 },
        Self::Mydumper { threads: 4 },
        Self::Mydumper { threads: 8 },
    ];

    fn name(self) -> String {
        match self {
            Self::Mydumper { threads } => format!("mydumper and myloader, {threads} threads"),
            Self::Dump => DUMP.to_owned(),
        }
    }
}

/// Eight tables of about 200 bytes a row are moved from MariaDB into an empty MariaDB and an empty seekdb. Ours is
/// the step of full import by itself, as the project reports it; the peers' times hold the making of empty tables too. The
/// limit sends texts that lie ready, over four connections: LOAD DATA LOCAL INFILE, and for seekdb INSERTs of 1,000
/// rows. Each peer is tried once, and the fastest takes part in the rounds.
/// Every turn's outcome is compared with the source. A further case has secondary indexes and a small cache, and times the whole project.
pub async fn full_import(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let cases = [
        ("MariaDB to MariaDB", ServerKind::MariaDb),
        ("MariaDB to OceanBase", ServerKind::SeekDb),
    ];
    let mut results = Vec::new();
    if options.wants(sysbench::CASE) {
        results.push(Box::pin(sysbench::measure(options, progress)).await?);
    }
    if options.wants(direct_load::CASE) {
        results.push(Box::pin(direct_load::measure(options, progress)).await?);
    }
    if !cases.iter().any(|(name, _)| options.wants(name)) {
        return Ok(results);
    }
    let folder = tempfile::tempdir()?;
    let source = BenchServer::start(ServerKind::MariaDb, Role::Source, options.rows, progress).await?;
    fill(&source, options.rows).await?;
    let content = DatabaseChecksums::compute(&source, DATABASE, &TABLES).await?;
    ensure!(
        content.rows() == options.rows,
        "the source has {} rows",
        content.rows()
    );
    for (name, kind) in cases {
        if !options.wants(name) {
            continue;
        }
        let destination = BenchServer::start(kind, Role::Destination, options.rows, progress).await?;
        let texts = match kind {
            ServerKind::SeekDb => PayloadKind::Inserts,
            _ => PayloadKind::Files,
        };
        let replay = PreparedPayloads::make(
            &source,
            texts,
            DATABASE,
            &TABLES,
            &folder.path().join(texts.name()),
        )
        .await?;
        let case = ImportCase {
            node: OmsNode::start(&folder.path().join(texts.name()).join("node")).await?,
            source: &source,
            destination,
            content: &content,
            folder: folder.path().join("dump"),
        };
        let baseline = match &options.baseline {
            Some(program) => Some(start_baseline(program, &folder.path().join(texts.name())).await?),
            None => None,
        };
        let contest = case.contest(name, &replay, baseline.as_ref(), options.rounds, progress);
        results.extend(contest.await?);
    }
    Ok(results)
}

async fn start_baseline(program: &Path, folder: &Path) -> anyhow::Result<OmsNode> {
    let environment = [("OMSNODE_BIN", &*program.to_string_lossy())];
    OmsNode::start_with(&folder.join("baseline"), &environment).await
}

/// The durations of a project.
struct ProjectSeconds {
    /// The full import step.
    import: f64,
    /// From its creation to its end.
    whole: f64,
}

struct ImportCase<'a> {
    node: OmsNode,
    source: &'a Server,
    destination: Server,
    content: &'a DatabaseChecksums,
    folder: PathBuf,
}

impl ImportCase<'_> {
    async fn contest(
        &self,
        case: &str,
        replay: &PreparedPayloads,
        baseline: Option<&OmsNode>,
        rounds: usize,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<Vec<BenchResult>> {
        for node in std::iter::once(&self.node).chain(baseline) {
            node.register("src", self.source).await?;
            node.register("dst", &self.destination).await?;
        }

        let limit = replay.texts().name();
        let mut names = vec![OMSNODE, PEER, limit];
        names.extend(baseline.map(|_| BASELINE));
        let peer = self.best_peer(case, progress).await?;
        let (mut figures, mut used) = (Measurements::new(), Vec::new());
        for turn in RoundRobin::new(&names, rounds).turns() {
            let node = baseline.filter(|_| turn.name == BASELINE).unwrap_or(&self.node);
            self.clear().await?;
            let meter = UsageMeter::start(&[
                ("source", self.source.pid().context("the source has ended")?),
                (
                    "destination",
                    self.destination.pid().context("the destination has ended")?,
                ),
                (OMSNODE, node.pid().context("the node has ended")?),
            ])?;
            let (seconds, tools) = match turn.name {
                OMSNODE | BASELINE => {
                    let name = format!("bulk{}", turn.round);
                    let took = Box::pin(run_project(node, &name, None, None)).await?;
                    (took.import, Vec::new())
                }
                PEER => self.peer(peer).await?,
                _ => {
                    empty_tables(&self.destination).await?;
                    let sent = replay.run(&self.destination, CONNECTIONS);
                    (sent.await?, Vec::new())
                }
            };
            let rate = self.content.rows() as f64 / seconds;
            let mut parts = Vec::new();
            for mut process in meter.stop()?.into_iter().chain(tools) {
                if process.name == OMSNODE && turn.name != OMSNODE {
                    continue;
                }
                parts.push(format!(
                    "{} {:.1} s {:.0} MiB",
                    process.name, process.cpu_s, process.rss_mb
                ));
                if process.name != OMSNODE {
                    process.name = format!("{} under {}", process.name, turn.name);
                }
                used.push(process);
            }
            progress(format!(
                "{case}, round {}: {}: {seconds:.2} s, {rate:.0} rows/s ({})",
                turn.round,
                turn.name,
                parts.join(", ")
            ));
            figures.record(turn, rate);
            self.content
                .ensure_at(&self.destination)
                .await
                .context(turn.name)?;
        }
        let ours = figures.spread(OMSNODE).context("no rounds")?;
        let mut result = BenchResult::new(
            "full-import",
            case,
            "rows/s",
            BetterDirection::Higher,
            ours,
            rounds,
        )
        .against(
            &figures,
            OMSNODE,
            PEER,
            (self.destination.kind() == ServerKind::MariaDb).then_some(PEER_GOAL),
        )
        .within(&figures, OMSNODE, limit, Some(LIMIT_GOAL))
        .with_processes(used, &[OMSNODE]);
        result.peer_name = Some(peer.name());

        let beside_baseline = baseline.map(|_| {
            let case = format!("{case}, beside {BASELINE}");
            BenchResult::new(
                "full-import",
                &case,
                "rows/s",
                BetterDirection::Higher,
                ours,
                rounds,
            )
            .against(&figures, OMSNODE, BASELINE, None)
        });
        Ok(std::iter::once(result).chain(beside_baseline).collect())
    }

    async fn best_peer(&self, case: &str, progress: &mut dyn FnMut(String)) -> anyhow::Result<DumpTool> {
        let mut best = (f64::INFINITY, DumpTool::Dump);
        for peer in DumpTool::ALL {
            self.clear().await?;
            let (seconds, _) = self.peer(peer).await?;
            progress(format!("{case}, tried: {}: {seconds:.2} s", peer.name()));
            if seconds < best.0 {
                best = (seconds, peer);
            }
        }
        Ok(best.1)
    }

    async fn peer(&self, peer: DumpTool) -> anyhow::Result<(f64, Vec<ProcessUse>)> {
        match peer {
            DumpTool::Mydumper { threads } => self.mydumper(threads).await,
            DumpTool::Dump => self.dump().await,
        }
    }

    async fn clear(&self) -> anyhow::Result<()> {
        let mut client = self.destination.client().await?;
        client
            .query_drop(&format!("DROP DATABASE IF EXISTS {DATABASE}"))
            .await?;
        client.close().await?;

        BenchServer::finish_flushes(&self.destination, self.content.rows()).await
    }

    async fn mydumper(&self, threads: usize) -> anyhow::Result<(f64, Vec<ProcessUse>)> {
        if self.folder.exists() {
            std::fs::remove_dir_all(&self.folder)?;
        }
        let threads = threads.to_string();
        let tool = |program: &str, server: &Server| {
            ExternalTool::new(program)
                .args(["--host", server.host(), "--port", &server.port().to_string()])
                .args(["--user", server.user(), "--threads", &threads])
                .env("MYSQL_PWD", server.password())
        };
        let dump = tool("mydumper", self.source)
            .args(["--database", DATABASE, "--trx-consistency-only", "--outputdir"])
            .arg(&self.folder)
            .run()
            .await?;
        let load = tool("myloader", &self.destination)
            .arg("--directory")
            .arg(&self.folder)
            .run()
            .await?;
        std::fs::remove_dir_all(&self.folder)?;
        Ok((dump.seconds + load.seconds, vec![dump.used, load.used]))
    }

    async fn dump(&self) -> anyhow::Result<(f64, Vec<ProcessUse>)> {
        let at = |server: &Server| format!("-h {} -P {} -u {}", server.host(), server.port(), server.user());
        // seekdb has neither LOCK TABLES nor DISABLE KEYS, and MariaDB's own comments stop it.
        let plain = match self.destination.kind() {
            ServerKind::SeekDb => "--skip-add-locks --skip-disable-keys --skip-comments --skip-set-charset",
            _ => "",
        };
        let script = format!(
            "MYSQL_PWD='{}' mariadb-dump {} --single-transaction {plain} --databases {DATABASE} \
             | MYSQL_PWD='{}' mariadb {}",
            self.source.password(),
            at(self.source),
            self.destination.password(),
            at(&self.destination)
        );
        let run = ExternalTool::pipeline(DUMP, &script).run().await?;
        Ok((run.seconds, vec![run.used]))
    }
}

/// Runs a project of its own, and releases it.
async fn run_project(
    node: &OmsNode,
    name: &str,
    schema: Option<SchemaOptions>,
    full: Option<FullOptions>,
) -> anyhow::Result<ProjectSeconds> {
    let project = ProjectClient {
        name: name.to_owned(),
    };
    let spec = ProjectSpec {
        steps: Some(Steps {
            schema: true,
            full: true,
            ..Default::default()
        }),
        schema,
        full,
        ..project.spec(&[DATABASE])
    };
    let mut projects = node.projects().await?;
    let begun = Instant::now();
    node.launch(spec).await?;
    let request = ProjectRequest {
        project: name.to_owned(),
    };
    let done = project
        .wait(node, "the end", |p| p.state() == ProjectState::Finished)
        .await?;
    let whole = begun.elapsed().as_secs_f64();
    let step = done.steps.iter().find(|s| s.kind() == StepKind::FullTransfer);
    let step = step.context("a project with full import has that step")?;
    let release = ReleaseProjectRequest {
        project: name.to_owned(),
        ..Default::default()
    };
    projects.release_project(release).await?;
    project
        .wait(node, "the release", |p| p.state() == ProjectState::Released)
        .await?;
    projects.delete_project(request).await?;
    Ok(ProjectSeconds {
        import: (step.finished_at_ms - step.started_at_ms) as f64 / 1e3,
        whole,
    })
}

async fn empty_tables(server: &Server) -> anyhow::Result<()> {
    let mut client = server.client().await?;
    client.query_drop(&format!("CREATE DATABASE {DATABASE}")).await?;
    for table in TABLES {
        client.query_drop(&create(table)).await?;
    }
    Ok(client.close().await?)
}

fn create(table: &str) -> String {
    format!(
        "CREATE TABLE {DATABASE}.{table} (id BIGINT NOT NULL PRIMARY KEY, k INT NOT NULL, price DECIMAL(10,2), \
         c CHAR(64) NOT NULL, note VARCHAR(200), made DATETIME NOT NULL, flags TINYINT UNSIGNED) DEFAULT CHARSET=utf8mb4"
    )
}

/// Makes the tables, with about 200 bytes a row.
async fn fill(source: &Server, rows: u64) -> anyhow::Result<()> {
    let mut client = source.client().await?;
    client.query_drop("SET sql_log_bin = 0").await?;
    client.query_drop(&format!("CREATE DATABASE {DATABASE}")).await?;
    // Without a present database the tables of numbers are not found.
    client.query_drop(&format!("USE {DATABASE}")).await?;
    let tables = TABLES.len() as u64;
    for (n, table) in (0..).zip(TABLES) {
        client.query_drop(&create(table)).await?;
        let count = rows / tables + u64::from(n < rows % tables);
        if count == 0 {
            continue;
        }
        client
            .query_drop(&format!(
                "INSERT INTO {DATABASE}.{table} SELECT seq, seq * 2654435761 % 1000000, \
                 IF(seq % 20 = 0, NULL, seq % 100000 / 100), CONCAT(MD5(seq), MD5(seq + 1)) COLLATE utf8mb4_general_ci, \
                 IF(seq % 30 = 0, NULL, CONCAT(SHA2(seq + {n}, 256), IF(seq % 7 = 0, ' grün\\t\\'', ' plain'), MD5(seq))), \
                 '2024-01-01' + INTERVAL seq SECOND, seq % 256 FROM seq_1_to_{count}"
            ))
            .await?;
        client
            .query_drop(&format!("ANALYZE TABLE {DATABASE}.{table}"))
            .await?;
    }
    Ok(())
}

/// A directory that is not there yet.
fn fresh(folder: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(folder).with_context(|| folder.display().to_string())
}

#[cfg(test)]
#[cfg(feature = "system-tests")]
mod tests {
    mod servers {
        use tempfile::TempDir;

        use super::super::*;

        #[tokio::test]
        async fn ready_texts_make_the_same_tables() {
            let rows = 5_003;
            let source = Server::start(ServerKind::MariaDb, BenchServer::options(Role::Source, rows))
                .await
                .unwrap();
            fill(&source, rows).await.unwrap();
            let folder = TempDir::new().unwrap();
            for texts in [PayloadKind::Files, PayloadKind::Inserts] {
                let at = folder.path().join(texts.name());
                let replay = PreparedPayloads::make(&source, texts, DATABASE, &TABLES, &at)
                    .await
                    .unwrap();
                let destination =
                    Server::start(ServerKind::MariaDb, BenchServer::options(Role::Destination, rows))
                        .await
                        .unwrap();
                empty_tables(&destination).await.unwrap();
                let content = DatabaseChecksums::compute(&source, DATABASE, &TABLES)
                    .await
                    .unwrap();
                assert_eq!(content.rows(), rows);
                assert!(content.ensure_at(&destination).await.is_err());
                replay.run(&destination, 3).await.unwrap();
                content.ensure_at(&destination).await.unwrap();
            }
        }
    }
}
