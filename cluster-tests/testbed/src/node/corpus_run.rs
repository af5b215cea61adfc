//! Migrates the corpus from one server to another and compares the result.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use oms_proto::v1::{
    IncrementalOptions, ListObjectsRequest, ObjectState, PartialRows, ProjectRequest, ProjectSpec,
    ProjectState, StepKind, StepState, VerificationResult,
};

use super::{OmsNode, ProjectClient, Scenario};
use crate::{Client, Corpus, ServerKind, ServerOptions, compare_tables};

/// A schema that is there, with its rows, before the project starts: queries read it.
const COPIED: &str = "copied";
/// A schema whose rows are written while changes are followed: they come through the log.
const LOGGED: &str = "logged";

/// A cluster takes seconds to create each of the corpus' tables.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(900);

/// Moves the [`Corpus`] by both paths and has two judges compare every table: the project's full verification and
/// [`crate::compare_tables`].
#[derive(Debug, Clone)]
pub struct CorpusRun {
    source: ServerKind,
    options: ServerOptions,
    destination: ServerKind,
    partial_rows: bool,
    partial_dates: bool,
    session: Vec<String>,
    excluded: Vec<&'static str>,
}

impl CorpusRun {
    /// A source with the testbed's own options: GTID on, full row images.
    pub fn new(source: ServerKind, destination: ServerKind) -> Self {
        Self {
            source,
            options: ServerOptions::source(),
            destination,
            partial_rows: false,
            partial_dates: true,
            session: Vec::new(),
            excluded: Corpus::excluded(destination),
        }
    }

    /// Sets a variable of the source server.
    pub fn set(mut self, variable: &str, value: &str) -> Self {
        self.options = self.options.set(variable, value);
        self
    }

    /// Whether a MySQL source gives transactions a GTID; without it positions are files and offsets.
    pub fn gtid(mut self, on: bool) -> Self {
        self.options = self.options.gtid(on);
        self
    }

    /// `incremental.partial_rows: apply`.
    pub fn partial_rows(mut self) -> Self {
        self.partial_rows = true;
        self
    }

    /// Whether the corpus has dates with a zero month or day, which OceanBase before 4.2.5 cannot hold.
    pub fn partial_dates(mut self, on: bool) -> Self {
        self.partial_dates = on;
        self
    }

    /// A statement that every session which writes rows runs after the corpus' own settings.
    pub fn session(mut self, statement: &str) -> Self {
        self.session.push(statement.to_owned());
        self
    }

    /// Leaves more names out than [`Corpus::excluded`] does. Say why where it is called.
    pub fn exclude(mut self, names: &[&'static str]) -> Self {
        self.excluded.extend(names);
        self.excluded.sort_unstable();
        self.excluded.dedup();
        self
    }

    /// Runs it. An error names everything that either judge found.
    pub async fn run(self) -> anyhow::Result<VerificationResult> {
        let scenario = Scenario::start_with(
            self.source,
            self.options.clone(),
            self.destination,
            ServerOptions::destination(),
        )
        .await?;
        let mut source = scenario.source.client().await?;
        let mut destination = scenario.destination.client().await?;
        if !self.options.gives_gtids() && self.source.dialect() != ServerKind::MariaDb {
            // Where an InnoDB snapshot stands among files and offsets is known from the list of transactions only.
            let user = scenario.source.oms_user();
            source
                .query_drop(&format!("GRANT PROCESS ON *.* TO '{user}'@'%'"))
                .await?;
        }

        let spec = scenario.spec(&[COPIED, LOGGED]);
        Box::pin(self.run_between(&scenario.node, spec, &mut source, &mut destination)).await
    }

    /// As [`Self::run`], between servers of the caller's. The spec has two whole databases, which do not exist yet: one for rows that
    /// are imported, and one for rows that arrive as changes. `client` is a session at the source.
    pub async fn run_between(
        &self,
        node: &OmsNode,
        mut spec: ProjectSpec,
        client: &mut Client,
        destination: &mut Client,
    ) -> anyhow::Result<VerificationResult> {
        let [copied, logged] = spec.databases.as_slice() else {
            bail!("the spec must have two databases");
        };
        let copied = Corpus::with_dates(self.source, &copied.name, self.partial_dates);
        let logged = Corpus::with_dates(self.source, &logged.name, self.partial_dates);
        let project = &ProjectClient {
            name: spec.name.clone(),
        };

        client.run_all(&copied.create).await?;
        client.run_all(&self.in_session(&copied.seed)).await?;
        client.run_all(&logged.create).await?;

        // Not every kind of source has every table, and a spec names only what is there.
        let there = |name: &&&str| {
            copied
                .tables
                .iter()
                .chain(&copied.views)
                .any(|known| known == **name)
        };
        let excluded: Vec<&str> = self.excluded.iter().filter(there).copied().collect();
        for database in &mut spec.databases {
            database.exclude = excluded.iter().map(|name| (*name).to_owned()).collect();
        }
        if self.partial_rows {
            spec.incremental = Some(IncrementalOptions {
                partial_rows: PartialRows::Apply as i32,
                ..Default::default()
            });
        }
        node.launch(spec).await?;
        let followed = project.followed(node).await;
        if let Err(error) = followed {
            bail!("{error}\n{}", open_objects(project, node).await?.join("\n"));
        }
        client.run_all(&self.in_session(&logged.seed)).await?;
        client.run_all(&self.in_session(&logged.mutate)).await?;
        client.run_all(&self.in_session(&copied.mutate)).await?;
        project
            .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
            .await?;
        project.wait_caught_up(node).await?;

        let result = project.verify(node).await?;
        let mut found = open_objects(project, node).await?;
        found.extend(unread_definitions(project, node).await?);
        if !result.consistent {
            found.push(format!("verification: {result:?}"));
            for table in project.verified_tables(node).await? {
                if let Some(error) = table.error {
                    found.push(format!("{}.{}: {}", table.database, table.table, error.message));
                }
            }
            match project.differences(node, true).await {
                Ok(all) => found.extend(all.iter().map(|d| {
                    let columns: Vec<_> = d
                        .columns
                        .iter()
                        .map(|c| (&c.column, &c.source, &c.destination))
                        .collect();
                    format!(
                        "verification: {}.{} {:?} {:?} {columns:?}",
                        d.database,
                        d.table,
                        d.kind(),
                        d.key
                    )
                })),
                Err(error) => found.push(format!("differences: {error}")),
            }
        }
        let mut tables = 0;
        for corpus in [&copied, &logged] {
            for name in corpus.tables.iter().chain(&corpus.views) {
                if excluded.contains(&name.as_str()) {
                    continue;
                }
                tables += u64::from(corpus.tables.contains(name));
                let database = corpus.database.as_str();
                match compare_tables((client, database, name), (destination, database, name)).await {
                    Ok(comparison) if comparison.is_equal() => {}
                    Ok(comparison) => {
                        found.push(format!("judge: {database}.{name} differs: {comparison:#?}"))
                    }
                    Err(error) => found.push(format!("judge: {error}")),
                }
            }
        }
        if result.tables != tables {
            found.push(format!("verification saw {} tables of {tables}", result.tables));
        }
        ensure!(
            found.is_empty(),
            "{} -> {}:\n{}",
            self.source,
            self.destination,
            found.join("\n")
        );
        Ok(result)
    }

    /// The corpus' own settings come first in a list; ours follow them.
    fn in_session(&self, statements: &[String]) -> Vec<String> {
        let settings = statements.iter().take_while(|s| s.starts_with("SET ")).count();
        let (begin, rest) = statements.split_at(settings);
        [begin, &self.session, rest].concat()
    }
}

impl ProjectClient {
    /// Waits until changes are being followed.
    async fn followed(&self, node: &OmsNode) -> anyhow::Result<()> {
        self.wait_within(node, "following", IMPORT_TIMEOUT, |p| {
            p.state() == ProjectState::Failed
                || p.steps
                    .iter()
                    .any(|s| s.kind() == StepKind::IncrTransfer && s.state() == StepState::Monitoring)
        })
        .await
        .and_then(|p| match p.error {
            Some(error) if p.state() == ProjectState::Failed => bail!("{} {}", error.code, error.message),
            _ => Ok(()),
        })
    }
}

/// The summaries of steps that could not parse a definition. Verification only notes that, and still finds the rows equal.
async fn unread_definitions(project: &ProjectClient, node: &OmsNode) -> anyhow::Result<Vec<String>> {
    let steps = project.get(node).await?.steps;
    let summaries = steps.into_iter().map(|step| step.summary);

    Ok(summaries
        .filter(|summary| summary.contains("not understood"))
        .collect())
}

/// Objects of the schema migration that are not at the destination.
async fn open_objects(project: &ProjectClient, node: &OmsNode) -> anyhow::Result<Vec<String>> {
    let request = ListObjectsRequest {
        project: project.name.clone(),
        with_statements: true,
        ..Default::default()
    };
    let mut projects = node.projects().await?;
    let listed = projects.list_objects(request).await?.into_inner();
    let done = [ObjectState::Completed, ObjectState::Converted];
    let open = listed.objects.into_iter().filter(|o| !done.contains(&o.state()));
    Ok(open
        .map(|o| {
            let error = o.error.clone().unwrap_or_default();
            format!(
                "{:?} {}.{} {} is {:?}: {} {:?}",
                o.kind(),
                o.database,
                o.table,
                o.part,
                o.state(),
                error.message,
                o.statements
            )
        })
        .collect())
}

impl Corpus {
    /// Starts a project over the corpus with nothing left out, and gives the precheck's items that failed.
    pub async fn precheck_failures(scenario: &Scenario) -> anyhow::Result<Vec<String>> {
        let corpus = Self::new(scenario.source.kind(), COPIED);
        let mut client = scenario.source.client().await?;
        client.run_all(&corpus.create).await?;
        scenario.launch(scenario.spec(&[COPIED])).await?;
        let (code, message) = scenario.project.wait_failed(&scenario.node).await?;
        ensure!(code == "OMS-PRECHECK-0001", "{code} {message}");
        let request = ProjectRequest {
            project: scenario.project.name.clone(),
        };
        let mut projects = scenario.node.projects().await.context("the node")?;
        let items = projects.list_precheck_items(request).await?.into_inner().items;
        Ok(items
            .into_iter()
            .filter(|i| i.status() == oms_proto::v1::PrecheckStatus::Failed)
            .map(|i| format!("{}: {}", i.key, i.message))
            .collect())
    }
}
