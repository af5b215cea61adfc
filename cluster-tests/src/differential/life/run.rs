//! Runs life-cycle plans on reused pairs of servers.

use std::{cell::RefCell, fmt};

use futures::future::try_join_all;

use super::{
    LifeCyclePlan, Route, destination::Destination, project::LifeCycleRun, source::Source,
    topic::KafkaServers,
};

/// Lines of the node's log in the trace of a failure.
const LOG_LINES: usize = 150;

/// The result of one life.
#[derive(Clone, Debug)]
pub struct LifeCycleReport {
    /// The plan that was run.
    pub plan: LifeCyclePlan,
    /// A broken rule, an unjustified stop or a timeout; `None` if the life ended equal or at a counted stop.
    pub failure: Option<String>,
    /// The codes of the stops on the way, in order.
    pub stops: Vec<String>,
    /// Every operation, statement and command; after a failure or a counted stop also the messages and the end of the node's log.
    pub trace: String,
    /// Whether the project was seen to poll by the redo log.
    pub used_redo_log: bool,
    seconds: f64,
}

impl LifeCycleReport {
    /// Whether the life broke no rule, but met a stop where [stops are counted](Plan::no_restores).
    pub fn is_stopped(&self) -> bool {
        self.failure.is_none() && self.plan.no_restores && !self.stops.is_empty()
    }
}

/// One line.
impl fmt::Display for LifeCycleReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let result = match self.failure {
            Some(_) => "WRONG",
            None if self.is_stopped() => "stopped",
            None => "equal",
        };
        let (seed, operations) = (self.plan.seed, self.plan.operations.len());
        write!(
            f,
            "{result:7} seed {seed}, {operations} operations, {:.0} s",
            self.seconds
        )?;
        if self.used_redo_log {
            f.write_str(", by the redo log")?;
        }
        match &self.failure {
            Some(failure) => write!(f, ": {}", failure.lines().next().unwrap_or_default()),
            None => write!(f, ", stops: [{}]", self.stops.join(" ")),
        }
    }
}

/// Runs the plans, `jobs` at a time, and passes on each report. Fails only if a plan does not fit the route, or servers or
/// nodes cannot be set up.
pub async fn run(
    route: Route,
    plans: impl Iterator<Item = LifeCyclePlan>,
    jobs: usize,
    report: impl FnMut(LifeCycleReport),
) -> anyhow::Result<()> {
    let broker = match route.is_to_kafka() {
        true => Some(Box::pin(KafkaServers::start()).await?),
        false => None,
    };
    let (plans, report) = (RefCell::new(plans), RefCell::new(report));
    let next = || plans.borrow_mut().next();
    let job = async || {
        let mut idle = None;
        while let Some(plan) = next() {
            plan.check(route)?;
            let (mut source, mut destination) = match idle.take() {
                Some(servers) => servers,
                None => Box::pin(start(route, broker.as_ref())).await?,
            };
            let result = Box::pin(one(route, &mut source, &mut destination, plan)).await?;
            // A failure may leave a server down.
            if result.failure.is_none() {
                idle = Some((source, destination));
            }
            report.borrow_mut()(result);
        }
        anyhow::Ok(())
    };
    // Lives have the same databases, so one tenant holds one at a time.
    let jobs = if route.is_from_scratch_tenant() { 1 } else { jobs };
    try_join_all((0..jobs.max(1)).map(|_| Box::pin(job()))).await?;
    Ok(())
}

async fn start(route: Route, broker: Option<&KafkaServers>) -> anyhow::Result<(Source, Destination)> {
    tokio::try_join!(
        Box::pin(Source::start(route.source)),
        Box::pin(Destination::start(route.destination, broker)),
    )
}

async fn one(
    route: Route,
    source: &mut Source,
    destination: &mut Destination,
    plan: LifeCyclePlan,
) -> anyhow::Result<LifeCycleReport> {
    Box::pin(source.reset()).await?;
    Box::pin(destination.reset(&plan)).await?;
    let mut life = Box::pin(LifeCycleRun::new(route, source, destination, &plan)).await?;
    let failure = Box::pin(life.run(&plan))
        .await
        .err()
        .map(|error| format!("{error:#}"));
    if let Some(failure) = &failure {
        life.trace.add(failure);
    }
    if failure.is_some() || (plan.no_restores && !life.stops.is_empty()) {
        Box::pin(trace_state(&mut life)).await;
    }
    Ok(LifeCycleReport {
        plan,
        failure,
        used_redo_log: life.used_redo_log,
        seconds: life.trace.seconds(),
        stops: life.stops,
        trace: life.trace.text,
    })
}

/// Adds to the trace what helps to find the cause of a failure or a stop.
async fn trace_state(life: &mut LifeCycleRun<'_>) {
    if let Ok((_, shown)) = life.execute("project show life").await {
        life.trace.add(shown);
    }
    if let Destination::Kafka(topic) = &*life.destination
        && let Ok(messages) = topic.messages().await
    {
        let lines: Vec<String> = messages.iter().map(|message| format!("{message:?}")).collect();
        life.trace.add(format!(
            "the messages in {:?}:\n{}",
            topic.format,
            lines.join("\n")
        ));
    }
    let log = life.node.log();
    let lines: Vec<&str> = log.lines().collect();
    let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
    life.trace.add(format!("the end of the node's log:\n{end}"));
}
