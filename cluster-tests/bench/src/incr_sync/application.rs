//! Benchmarks applying an application's backlog at several network latencies to the destination.

use anyhow::Context;
use oms_testbed::{Role, ServerKind};

use super::{
    ApplyTarget, BenchOptions, BenchResult, BenchServer, BetterDirection, DATABASE, DESTINATIONS,
    DatabaseChecksums, Destination, Measurements, NODE, PEER, Replica, RoundRobin, SERIAL, Workload,
    purchases::PurchaseBacklog,
};

const WORKLOAD: Workload = Workload {
    name: "application",
    distribution: "uniform",
    goal: 2.0,
    small_cache: false,
    is_application: true,
    no_sync: false,
};
/// The share of the rate of ready statements that OceanBase shall reach.
const GOAL_TO_OCEANBASE: f64 = 0.6;

/// A contestant: omsnode to one destination, at one distance.
#[derive(Debug, Clone, Copy)]
struct LatencyCase {
    case: &'static str,
    kind: ServerKind,
    round_trip_ms: u64,
    /// The share of the rate without a delay that it shall reach.
    goal: f64,
}

const fn route(case: &'static str, kind: ServerKind, round_trip_ms: u64, goal: f64) -> LatencyCase {
    LatencyCase {
        case,
        kind,
        round_trip_ms,
        goal,
    }
}

/// By destination; the first of each has no delay.
const ROUTES: [[LatencyCase; 3]; 2] = [
    [
        route("application to MariaDB at 0 ms", ServerKind::MariaDb, 0, 1.0),
        route("application to MariaDB at 2 ms", ServerKind::MariaDb, 2, 0.8),
        route("application to MariaDB at 30 ms", ServerKind::MariaDb, 30, 0.5),
    ],
    [
        route("application to OceanBase at 0 ms", ServerKind::SeekDb, 0, 1.0),
        route("application to OceanBase at 2 ms", ServerKind::SeekDb, 2, 0.8),
        route("application to OceanBase at 30 ms", ServerKind::SeekDb, 30, 0.8),
    ],
];

/// The store's tables get purchases: two levels of CASCADE, a second unique key, hot rows and a table without a key. The peer is
/// serial replication, against the whole time from `resume`.
///
/// The peer of a distant destination is the same one without a delay. These two are timed from their first commit, and the time
/// before it is a result of its own: it does not depend on the backlog.
pub(super) async fn measure(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let mut routes: Vec<LatencyCase> = Vec::new();
    for [near, distant @ ..] in ROUTES {
        let distant: Vec<LatencyCase> = distant.into_iter().filter(|r| options.wants(r.case)).collect();
        if options.wants(near.case) || !distant.is_empty() {
            routes.push(near);
            routes.extend(distant);
        }
    }
    if routes.is_empty() {
        return Ok(Vec::new());
    }
    progress(format!("{}:", WORKLOAD.name));
    let source = BenchServer::start(ServerKind::MariaDb, Role::Source, options.rows, progress).await?;
    let workload = Workload {
        no_sync: options.no_sync,
        ..WORKLOAD
    };
    let mut replica = Replica::start(workload, options.rows, progress).await?;
    replica.follow(&source).await?;
    let backlog = PurchaseBacklog::with_changes(options.rows);
    backlog.prepare(&source).await?;
    replica.catch_up().await?;
    let (mut names, mut targets) = (vec![PEER], Vec::new());
    for route in &routes {
        names.push(route.case);
        if route.round_trip_ms == 0 {
            let destination = destination_of(route)?;
            names.push(destination.limit);
            targets.push(ApplyTarget::start(workload, destination, &source, options, None, progress).await?);
        }
    }
    backlog.commit(&source).await?;
    let wanted = DatabaseChecksums::compute(&source, DATABASE, WORKLOAD.tables()).await?;
    let received = replica.receive().await?;
    for target in &mut targets {
        // Not counted: it fills the change log.
        target.drain(&wanted).await?;
        target.used.clear();
    }

    let (mut figures, mut steady, mut starts) =
        (Measurements::new(), Measurements::new(), Measurements::new());
    for turn in RoundRobin::new(&names, options.rounds).turns() {
        let route = routes.iter().find(|route| route.case == turn.name);
        let target = targets.iter_mut().find(|target| {
            target.destination.limit == turn.name || route.is_some_and(|r| r.kind == target.destination.kind)
        });
        let seconds = match (target, route) {
            (Some(target), Some(route)) => {
                target.set_round_trip(route.round_trip_ms);
                let seconds = target.drain(&wanted).await.context(turn.name)?;
                starts.record(turn, target.start_seconds);
                steady.record(turn, backlog.changes() as f64 / (seconds - target.start_seconds));
                Ok(seconds)
            }
            (Some(target), None) => {
                let statements = backlog.statements(target.destination.rows_per_update);
                target.replay(&statements, &wanted).await
            }
            (None, _) => replica.drain(&received, SERIAL, &wanted).await,
        };
        let seconds = seconds.context(turn.name)?;
        let rate = backlog.changes() as f64 / seconds;
        figures.record(turn, rate);
        progress(format!(
            "round {}: {} {rate:.0} changes/s, {seconds:.2} s",
            turn.round, turn.name
        ));
    }

    let mut results = Vec::new();
    for target in &targets {
        let destination = target.destination;
        let is_mariadb = destination.kind == ServerKind::MariaDb;
        let mut near = None;
        for route in routes.iter().filter(|route| route.kind == destination.kind) {
            let case = route.case;
            let rates = if near.is_some() { &steady } else { &figures };
            let spread = rates.spread(case).context("no turn")?;
            let result = BenchResult::new(
                "incr-sync",
                case,
                "changes/s",
                BetterDirection::Higher,
                spread,
                options.rounds,
            );
            results.push(match near {
                Some(near) => result.against(&steady, case, near, Some(route.goal)),
                None => result
                    .against(&figures, case, PEER, is_mariadb.then_some(WORKLOAD.goal))
                    .within(
                        &figures,
                        case,
                        destination.limit,
                        (!is_mariadb).then_some(GOAL_TO_OCEANBASE),
                    )
                    .with_processes(target.used.iter().chain(&replica.used).cloned(), &[NODE]),
            });
            let (name, start) = (
                format!("{case}: until the first commit"),
                starts.spread(case).context("no turn")?,
            );
            results.push(BenchResult::new(
                "incr-sync",
                &name,
                "s",
                BetterDirection::Lower,
                start,
                options.rounds,
            ));
            near = near.or(Some(case));
        }
    }
    Ok(results)
}

fn destination_of(route: &LatencyCase) -> anyhow::Result<Destination> {
    let found = DESTINATIONS.into_iter().find(|d| d.kind == route.kind);
    found.context("no such destination")
}
