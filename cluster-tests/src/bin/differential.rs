//! `omsnode-differential`: runs random statement histories or project life cycles; `deploy/differential` builds and
//! starts it.
#![allow(clippy::print_stdout)]

use std::process::ExitCode;

use clap::Parser;
use oms_cluster_tests::differential::{
    self, HistoryOutcome, OutcomeCounts,
    life::{self, DdlMode, DestinationKind, LifeCyclePlan, Operation, Route, SourceKind},
};

/// Runs random schemas, DDL and DML under random session settings, and compares both sides.
#[derive(Parser)]
#[command(name = "omsnode-differential", version)]
struct Arguments {
    /// How many histories; they are dealt out to the pairs of servers
    #[arg(long, default_value_t = 18)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Sources; with --life also postgres, seekdb, seekdb12 and tenant
    #[arg(long, value_delimiter = ',', default_value = "mariadb,mysql57,mysql97")]
    #[arg(default_value_if("life", "true", "mariadb"))]
    source: Vec<SourceKind>,
    /// Destinations; with --life also kafka
    #[arg(long, value_delimiter = ',', default_value = "mariadb,mysql97,seekdb")]
    #[arg(default_value_if("life", "true", "mariadb"))]
    destination: Vec<DestinationKind>,
    /// Histories that run at the same time
    #[arg(long, default_value_t = 3)]
    jobs: usize,
    /// Print the statements of histories that stop, too; with --life, every trace
    #[arg(long)]
    verbose: bool,
    /// Run whole lives of a project, with pauses, kills and restores; between MariaDBs by default
    #[arg(long)]
    life: bool,
    /// Restore nothing, follow DDL, and count the lives that stop
    #[arg(long, requires = "life")]
    no_restores: bool,
    /// This `incremental.ddl` instead of the seed's
    #[arg(long, requires = "life")]
    ddl: Option<DdlMode>,
    /// These operations instead of the seed's
    #[arg(long, value_delimiter = ',', requires = "life")]
    operations: Option<Vec<Operation>>,
    /// From OceanBase, a column of this type in every primary key, instead of the seed's keys; may be repeated
    #[arg(long, requires = "life")]
    key_type: Vec<String>,
    /// From OceanBase, `capture: redo` instead of polling
    #[arg(long, requires = "life")]
    transactions: bool,
    /// Name no option in any life. Without other choices, every second life names none
    #[arg(long, requires = "life", conflicts_with_all = ["no_restores", "transactions"])]
    defaults: bool,
}

async fn run_lives(
    a: &Arguments,
    route: Route,
    seeds: Vec<u64>,
    tally: &mut OutcomeCounts,
) -> anyhow::Result<()> {
    let plans = seeds.into_iter().map(|seed| {
        let mut plan = LifeCyclePlan::for_route(seed, route, a.no_restores);
        plan.ddl = a.ddl.unwrap_or(plan.ddl);
        plan.operations = a.operations.clone().unwrap_or(plan.operations);
        plan.key_types = a.key_type.clone();
        plan.has_transactions = a.transactions;

        let names_options = a.no_restores || a.transactions || a.ddl.is_some();
        match a.defaults || (!names_options && seed.is_multiple_of(2)) {
            true => plan.with_defaults(route),
            false => plan,
        }
    });
    let print = |report: life::LifeCycleReport| {
        println!("{report}");
        if a.verbose || report.failure.is_some() || report.is_stopped() {
            println!("deploy/differential --life {route} {}", report.plan);
            println!("{}", report.trace);
        }
        match report.failure {
            Some(_) => tally.wrong.push(report.plan.seed),
            None if report.is_stopped() => tally.stopped += 1,
            None => tally.equal += 1,
        }
    };
    Box::pin(life::run(route, plans, a.jobs, print)).await
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let a = Arguments::parse();
    let pairs = a
        .source
        .iter()
        .flat_map(|s| a.destination.iter().map(move |d| (*s, *d)));
    let pairs: Vec<(SourceKind, DestinationKind)> = pairs.collect();
    let mut all = OutcomeCounts::default();
    for (number, &(source, destination)) in pairs.iter().enumerate() {
        let seeds: Vec<u64> = (a.from..a.from.saturating_add(a.seeds))
            .skip(number)
            .step_by(pairs.len())
            .collect();
        if seeds.is_empty() {
            continue;
        }
        if a.life {
            run_lives(&a, Route { source, destination }, seeds, &mut all).await?;
            continue;
        }
        let (SourceKind::Mysql(source), DestinationKind::Database(destination)) = (source, destination)
        else {
            anyhow::bail!("postgres and kafka need --life");
        };
        let tell = |seed: u64, outcome: &HistoryOutcome| {
            let again = format!("--source {source} --destination {destination} --from {seed} --seeds 1");
            match outcome {
                HistoryOutcome::Equal => println!("equal   {again}"),
                HistoryOutcome::Stopped(details) if a.verbose => println!("stopped {again}: {details}\n"),
                HistoryOutcome::Stopped(details) => {
                    println!("stopped {again}: {}", details.lines().next().unwrap_or_default())
                }
                HistoryOutcome::Wrong(details) => println!("WRONG   {again}: {details}\n"),
            }
        };
        let tally = Box::pin(differential::run(
            (source, destination),
            seeds.into_iter(),
            a.jobs,
            tell,
        ))
        .await?;
        all.equal += tally.equal;
        all.stopped += tally.stopped;
        all.wrong.extend(tally.wrong);
    }
    if a.no_restores {
        let share = 100.0 * all.stopped as f64 / a.seeds.max(1) as f64;
        println!("{all}; {share:.1} % of the lives stopped");
    } else {
        println!("{all}");
    }
    Ok(ExitCode::from(u8::from(!all.wrong.is_empty())))
}
