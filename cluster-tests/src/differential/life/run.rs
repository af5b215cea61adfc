//! Runs plans on pairs of servers that are reused.

use std::{cell::RefCell, fmt};

use anyhow::ensure;
use futures::future::try_join_all;
use oms_testbed::{Server, ServerKind, ServerOptions};

use super::{HIDDEN, NAME, Plan, backup::reset_log, judge::logs_column_names, project::Life};

/// Lines of the node's log in the trace of a failure.
const LOG_LINES: usize = 150;

/// The result of one life.
#[derive(Clone, Debug)]
pub struct Report {
    /// The plan that was run.
    pub plan: Plan,
    /// A broken rule, an unjustified stop or a timeout; `None` if the life ended equal.
    pub failure: Option<String>,
    /// The codes of the stops on the way, in order.
    pub stops: Vec<String>,
    /// Every operation, statement and command; after a failure also the end of the node's log.
    pub trace: String,
    seconds: f64,
}

/// One line.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let result = if self.failure.is_some() { "WRONG" } else { "equal" };
        let (seed, operations) = (self.plan.seed, self.plan.operations.len());
        write!(
            f,
            "{result}   seed {seed}, {operations} operations, {:.0} s",
            self.seconds
        )?;
        match &self.failure {
            Some(failure) => write!(f, ": {}", failure.lines().next().unwrap_or_default()),
            None => write!(f, ", stops: [{}]", self.stops.join(" ")),
        }
    }
}

/// Runs the plans, `jobs` at a time, and passes on each report. Fails only if servers or nodes cannot be set up.
pub async fn run(
    kinds: (ServerKind, ServerKind),
    plans: impl Iterator<Item = Plan>,
    jobs: usize,
    report: impl FnMut(Report),
) -> anyhow::Result<()> {
    ensure!(!kinds.0.is_oceanbase(), "a life needs a source with a binary log");
    let (plans, report) = (RefCell::new(plans), RefCell::new(report));
    let next = || plans.borrow_mut().next();
    let job = async || {
        let mut idle = None;
        while let Some(plan) = next() {
            let (mut source, mut destination) = match idle.take() {
                Some(servers) => servers,
                None => Box::pin(start(kinds)).await?,
            };
            let result = Box::pin(one(&mut source, &mut destination, plan)).await?;
            // A failure may leave a server down.
            if result.failure.is_none() {
                idle = Some((source, destination));
            }
            report.borrow_mut()(result);
        }
        anyhow::Ok(())
    };
    try_join_all((0..jobs.max(1)).map(|_| Box::pin(job()))).await?;
    Ok(())
}

/// Options that make snapshots and restarts cheap.
fn small(kind: ServerKind, options: ServerOptions) -> ServerOptions {
    // A frozen process must have no write in flight.
    let options = options
        .set("innodb_use_native_aio", "0")
        .set("innodb_buffer_pool_size", "32M");
    match kind.dialect() {
        ServerKind::MariaDb => options
            .set("innodb_log_file_size", "8M")
            .set("key_buffer_size", "1M")
            .set("aria_pagecache_buffer_size", "2M"),
        _ => options,
    }
}

async fn start((source, destination): (ServerKind, ServerKind)) -> anyhow::Result<(Server, Server)> {
    let mut options = ServerOptions::destination();
    if !destination.is_oceanbase() {
        options = small(destination, options.binlog(true).gtid(true));
    }
    if logs_column_names(destination) {
        options = options.set("binlog_row_metadata", "FULL");
    }
    let (source, destination) = tokio::try_join!(
        Box::pin(Server::start(source, small(source, ServerOptions::source()))),
        Box::pin(Server::start(destination, options)),
    )?;
    // For reverse replication.
    let grants = [NAME, HIDDEN].map(|database| format!("GRANT ALL ON {database}.* TO {}", source.oms_user()));
    source.client().await?.run_all(&grants).await?;
    Ok((source, destination))
}

async fn one(source: &mut Server, destination: &mut Server, plan: Plan) -> anyhow::Result<Report> {
    for server in [&*source, &*destination] {
        let drops = [NAME, HIDDEN].map(|database| format!("DROP DATABASE IF EXISTS {database}"));
        server.client().await?.run_all(&drops).await?;
        if !server.kind().is_oceanbase() {
            reset_log(server).await?;
        }
    }
    let mut life = Life::new(source, destination, &plan).await?;
    let failure = Box::pin(life.run(&plan))
        .await
        .err()
        .map(|error| format!("{error:#}"));
    if let Some(failure) = &failure {
        life.trace.add(failure);
        if let Ok((_, shown)) = life.execute("project show life").await {
            life.trace.add(shown);
        }
        let log = life.node.log();
        let lines: Vec<&str> = log.lines().collect();
        let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
        life.trace.add(format!("the end of the node's log:\n{end}"));
    }
    Ok(Report {
        plan,
        failure,
        seconds: life.trace.seconds(),
        stops: life.stops,
        trace: life.trace.text,
    })
}
