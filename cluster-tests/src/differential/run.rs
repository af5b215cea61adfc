//! Replicates each random history with its own project, and classifies the outcome.

use std::{collections::BTreeSet, fmt, time::Duration};

use anyhow::{Context, ensure};
use futures::StreamExt;
use oms_proto::v1::{
    DdlState, DdlSynchronization, IncrementalOptions, ListDdlRequest, ProjectSpec, ProjectState, StepKind,
    StepState, VerifiedTable, VerifyOptions,
};

use super::{catalog, history::StatementHistory};
use oms_testbed::{ProjectClient, Scenario, ServerKind};

/// DDL statements of a history.
const DDL_STATEMENTS: u32 = 8;
const TIMEOUT: Duration = Duration::from_secs(240);

/// Stops that are right if they name a table: a definition, a value or a key that the destination cannot have.
const NAMED_STOPS: [&str; 2] = ["OMS-PRECHECK-0001", "OMS-DST-0008"];

/// How a history ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryOutcome {
    /// Both sides are equal, by the testbed's judge and by the project's verification.
    Equal,
    /// The project stopped and named the statement, or the table whose definition or value it cannot move: its error, and the history.
    Stopped(String),
    /// Anything else: what is wrong, and the history.
    Wrong(String),
}

/// Outcomes, counted.
#[derive(Clone, Debug, Default)]
pub struct OutcomeCounts {
    /// Histories that ended equal.
    pub equal: u64,
    /// Histories that ended with a stop that names its cause.
    pub stopped: u64,
    /// The seeds of the others.
    pub wrong: Vec<u64>,
}

impl fmt::Display for OutcomeCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} equal, {} stopped by name, {} wrong {:?}",
            self.equal,
            self.stopped,
            self.wrong.len(),
            self.wrong
        )
    }
}

/// Runs the histories of the seeds between two new servers, so many at a time, and reports each outcome.
pub async fn run(
    (source, destination): (ServerKind, ServerKind),
    seeds: impl Iterator<Item = u64>,
    at_once: usize,
    mut tell: impl FnMut(u64, &HistoryOutcome),
) -> anyhow::Result<OutcomeCounts> {
    let scenario = Scenario::start(source, destination).await?;
    let scenario = &scenario;
    let mut ends = futures::stream::iter(seeds)
        .map(|seed| async move { (seed, Box::pin(one(scenario, seed)).await) })
        .buffer_unordered(at_once.max(1));
    let mut tally = OutcomeCounts::default();
    while let Some((seed, outcome)) = ends.next().await {
        let outcome = outcome.with_context(|| format!("seed {seed}"))?;
        tell(seed, &outcome);
        match outcome {
            HistoryOutcome::Equal => tally.equal += 1,
            HistoryOutcome::Stopped(_) => tally.stopped += 1,
            HistoryOutcome::Wrong(_) => tally.wrong.push(seed),
        }
    }
    Ok(tally)
}

async fn one(scenario: &Scenario, seed: u64) -> anyhow::Result<HistoryOutcome> {
    let mut history = StatementHistory::begin(&scenario.source, seed).await?;
    let project = ProjectClient {
        name: history.database.clone(),
    };
    let node = &scenario.node;
    let outcome = match Box::pin(follow(scenario, &project, &mut history)).await {
        Ok(None) => HistoryOutcome::Equal,
        Ok(Some(named)) => HistoryOutcome::Stopped(format!("{named}\n{}", history.statements.join("\n"))),
        Err(error) => match named_stop(scenario, &project).await {
            Ok(Some(stop)) => HistoryOutcome::Stopped(format!("{stop}\n{}", history.statements.join("\n"))),
            Ok(None) => HistoryOutcome::Wrong(format!("{error:#}\n{}", history.statements.join("\n"))),
            Err(error) => HistoryOutcome::Wrong(format!("{error:#}\n{}", history.statements.join("\n"))),
        },
    };
    // Either may be refused: the project has failed, or was never created.
    project.pause(node).await?.ok();
    project.force_release(node).await?.ok();
    Ok(outcome)
}

/// Runs the history under a project; `Ok` if the rows are equal in the end, with the difference of definitions
/// that verification names where the log does not hold it.
async fn follow(
    scenario: &Scenario,
    project: &ProjectClient,
    history: &mut StatementHistory,
) -> anyhow::Result<Option<String>> {
    let node = &scenario.node;
    let database = history.database.clone();
    let spec = ProjectSpec {
        incremental: Some(IncrementalOptions {
            ddl: DdlSynchronization::Follow as i32,
            // A rebuild would hide what conversion gets wrong.
            rebuild: oms_proto::v1::RebuildPolicy::Ask as i32,
            lanes: 2,
            ..Default::default()
        }),
        verify: Some(VerifyOptions {
            recheck_rounds: 2,
            ..Default::default()
        }),
        ..project.spec(&[&database])
    };
    scenario.launch(spec).await?;
    let begun = [StepState::Running, StepState::Finished];
    project.wait_step(node, StepKind::FullTransfer, &begun).await?;
    history.change_rows(8).await?;
    project
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
        .await?;
    for _ in 0..DDL_STATEMENTS {
        history.change_schema().await?;
        history.change_rows(4).await?;
    }
    project.wait_caught_up_within(node, TIMEOUT).await?;

    let mut there = scenario.destination.client().await?;
    let arrived = catalog::tables(&mut there, &database).await?;
    let arrived: BTreeSet<String> = arrived.iter().map(|t| t.name.to_lowercase()).collect();
    let tables: Vec<&str> = history.tables().collect();
    let wanted: BTreeSet<String> = tables.iter().map(|name| name.to_lowercase()).collect();
    ensure!(
        arrived == wanted,
        "the destination has {arrived:?}, the source {wanted:?}"
    );
    scenario.assert_equal(&database, &tables).await?;
    if !project.verify(node).await?.consistent {
        let mut tables = project.verified_tables(node).await?;
        tables.retain(|t| t.error.is_some() || t.source_only + t.destination_only + t.mismatched > 0);
        let of_timestamps = |t: &VerifiedTable| {
            let message = t.error.as_ref().map(|e| e.message.as_str());
            message.is_some_and(|m| m.matches("ON UPDATE CURRENT_TIMESTAMP").count() == 1 && !m.contains(';'))
        };
        ensure!(
            !tables.is_empty() && tables.iter().all(of_timestamps) && hides_timestamps(scenario, history),
            "the rows are equal, and verification says otherwise: {tables:?}"
        );
        return Ok(tables.pop().and_then(|t| t.error).map(|e| e.message));
    }
    Ok(None)
}

/// Whether a TIMESTAMP may have got `ON UPDATE` without a trace in the log. MySQL logs `explicit_defaults_for_timestamp` only with
/// DDL that names a TIMESTAMP, and OPTIMIZE TABLE is not followed.
fn hides_timestamps(scenario: &Scenario, history: &StatementHistory) -> bool {
    let has = |words: &str| history.statements.iter().any(|s| s.contains(words));
    let is_mysql = scenario.source.kind().dialect() != ServerKind::MariaDb;
    has("explicit_defaults_for_timestamp = OFF") && (is_mysql || has("OPTIMIZE TABLE"))
}

/// The project's error, if it has failed with one that names its cause.
///
/// # Errors
/// When it has failed with another.
async fn named_stop(scenario: &Scenario, project: &ProjectClient) -> anyhow::Result<Option<String>> {
    let node = &scenario.node;
    let Some(now) = project
        .get(node)
        .await
        .ok()
        .filter(|p| p.state() == ProjectState::Failed)
    else {
        return Ok(None);
    };
    let error = now.error.unwrap_or_default();
    let mut reason = format!("{} {}", error.code, error.message);
    if error.code == "OMS-APPLY-0011" {
        let request = ListDdlRequest {
            project: project.name.clone(),
            ..Default::default()
        };
        let listed = node.projects().await?.list_ddl(request).await?.into_inner();
        ensure!(
            listed.statements.iter().any(|s| s.state() == DdlState::Waiting),
            "no statement waits: {reason}"
        );
        return Ok(Some(reason));
    }
    if error.code == "OMS-PRECHECK-0001" {
        let items = project.precheck_items(node).await?;
        let failed = items
            .iter()
            .filter(|i| i.status() == oms_proto::v1::PrecheckStatus::Failed);
        reason.extend(failed.map(|item| format!("; {}", item.message)));
    }
    let in_schema = now
        .steps
        .iter()
        .any(|s| s.kind() == StepKind::StructTransfer && s.state() == StepState::Failed);
    let is_unlogged = reason.contains("does not log generated column");
    let is_named = reason.contains(&project.name)
        && (in_schema || is_unlogged || NAMED_STOPS.contains(&error.code.as_str()));
    ensure!(
        is_named,
        "the project stopped without naming a statement: {reason}"
    );
    Ok(Some(reason))
}
