//! `omsnode-differential`: runs random histories or lives; `deploy/differential` builds and starts it.
#![allow(clippy::print_stdout)]

use std::process::ExitCode;

use clap::Parser;
use oms_cluster_tests::differential::{
    self, Outcome, Tally,
    life::{self, DdlMode, Operation, Plan},
};
use oms_testbed::ServerKind;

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
    /// Sources
    #[arg(long, value_delimiter = ',', value_parser = kind, default_value = "mariadb,mysql57,mysql97")]
    #[arg(default_value_if("life", "true", "mariadb"))]
    source: Vec<ServerKind>,
    /// Destinations
    #[arg(long, value_delimiter = ',', value_parser = kind, default_value = "mariadb,mysql97,seekdb")]
    #[arg(default_value_if("life", "true", "mariadb"))]
    destination: Vec<ServerKind>,
    /// Histories that run at the same time
    #[arg(long, default_value_t = 3)]
    jobs: usize,
    /// Print the statements of histories that stop, too; with --life, every trace
    #[arg(long)]
    verbose: bool,
    /// Run whole lives of a project, with pauses, kills and restores; between MariaDBs by default
    #[arg(long)]
    life: bool,
    /// This `incremental.ddl` instead of the seed's
    #[arg(long, requires = "life")]
    ddl: Option<DdlMode>,
    /// These operations instead of the seed's
    #[arg(long, value_delimiter = ',', requires = "life")]
    operations: Option<Vec<Operation>>,
}

async fn run_lives(
    a: &Arguments,
    pair: (ServerKind, ServerKind),
    seeds: Vec<u64>,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let plans = seeds.into_iter().map(Plan::random).map(|plan| Plan {
        seed: plan.seed,
        ddl: a.ddl.unwrap_or(plan.ddl),
        operations: a.operations.clone().unwrap_or(plan.operations),
    });
    let print = |report: life::Report| {
        println!("{report}");
        if a.verbose || report.failure.is_some() {
            let (source, destination) = pair;
            println!(
                "deploy/differential --life --source {source} --destination {destination} {}",
                report.plan
            );
            println!("{}", report.trace);
        }
        match report.failure {
            None => tally.equal += 1,
            Some(_) => tally.wrong.push(report.plan.seed),
        }
    };
    life::run(pair, plans, a.jobs, print).await
}

fn kind(name: &str) -> Result<ServerKind, String> {
    ServerKind::from_name(name).ok_or_else(|| format!("unknown server {name:?}"))
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let a = Arguments::parse();
    let pairs = a
        .source
        .iter()
        .flat_map(|s| a.destination.iter().map(move |d| (*s, *d)));
    let pairs: Vec<(ServerKind, ServerKind)> = pairs.collect();
    let mut all = Tally::default();
    for (number, &(source, destination)) in pairs.iter().enumerate() {
        let seeds: Vec<u64> = (a.from..a.from.saturating_add(a.seeds))
            .skip(number)
            .step_by(pairs.len())
            .collect();
        if seeds.is_empty() {
            continue;
        }
        if a.life {
            run_lives(&a, (source, destination), seeds, &mut all).await?;
            continue;
        }
        let tell = |seed: u64, outcome: &Outcome| {
            let again = format!("--source {source} --destination {destination} --from {seed} --seeds 1");
            match outcome {
                Outcome::Equal => println!("equal   {again}"),
                Outcome::Stopped(words) if a.verbose => println!("stopped {again}: {words}\n"),
                Outcome::Stopped(words) => {
                    println!("stopped {again}: {}", words.lines().next().unwrap_or_default())
                }
                Outcome::Wrong(words) => println!("WRONG   {again}: {words}\n"),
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
    println!("{all}");
    Ok(ExitCode::from(u8::from(!all.wrong.is_empty())))
}
