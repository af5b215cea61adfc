//! Benchmarks incremental apply on ordinary workloads, beside the source's own replication and the workload's own SQL.

mod contestant;

use std::{collections::BTreeMap, time::Duration};

use anyhow::Context as _;
use oms_testbed::{OmsNode, Role, Server, ServerKind, Workload};

use self::contestant::{Contestant, NODE};
use crate::{
    BenchOptions, BenchResult, BenchServer, BenchTurn, BetterDirection, Measurements, ProcessUse,
    SampleSummary,
};

const BENCH: &str = "workloads";
/// For each second of a turn: the rows of a typical table, and the changes of the turn that estimates a rate.
const ROWS_PER_SECOND: u64 = 4_000;
const TRIAL_CHANGES_PER_SECOND: u64 = 2_000;
/// A backlog is so much larger than the estimate, because a turn that is too short must be repeated.
const MARGIN: f64 = 1.4;
/// The limit: omsnode's destination runs the workload itself.
const OWN_SQL: &str = "the workload's own SQL";

/// A server and the tool that writes to it.
#[derive(Clone, Copy, PartialEq)]
struct Setup {
    name: &'static str,
    kind: ServerKind,
    /// `None`: as the server does by itself.
    syncs: Option<bool>,
}

const fn setup(name: &'static str, kind: ServerKind, syncs: Option<bool>) -> Setup {
    Setup { name, kind, syncs }
}

const SERIAL: Setup = setup("serial replication", ServerKind::MariaDb, Some(false));
const SERIAL_SYNCED: Setup = setup("serial replication with sync", ServerKind::MariaDb, Some(true));
const PARALLEL: Setup = setup("parallel replication", ServerKind::Mysql84, Some(false));
const PARALLEL_SYNCED: Setup = setup("parallel replication with sync", ServerKind::Mysql84, Some(true));
const TO_OCEANBASE: Setup = setup("omsnode to OceanBase", ServerKind::SeekDb, None);

/// omsnode beside a replica. The source is of the replica's kind.
struct Pair {
    name: &'static str,
    ours: Setup,
    peer: Setup,
    /// For the geometric mean of the ratios. The worst shall reach half of it.
    goal: Option<f64>,
}

const fn pair(name: &'static str, ours: Setup, peer: Setup, goal: Option<f64>) -> Pair {
    Pair {
        name,
        ours,
        peer,
        goal,
    }
}

static PAIRS: [Pair; 6] = [
    pair(
        "to MariaDB without sync",
        Setup {
            name: "omsnode",
            ..SERIAL
        },
        SERIAL,
        Some(2.0),
    ),
    pair(
        "to MariaDB with sync",
        Setup {
            name: "omsnode with sync",
            ..SERIAL_SYNCED
        },
        SERIAL_SYNCED,
        None,
    ),
    pair("to OceanBase without sync", TO_OCEANBASE, SERIAL, Some(1.0)),
    pair("to OceanBase with sync", TO_OCEANBASE, SERIAL_SYNCED, None),
    pair(
        "to MySQL without sync",
        Setup {
            name: "omsnode",
            ..PARALLEL
        },
        PARALLEL,
        None,
    ),
    pair(
        "to MySQL with sync",
        Setup {
            name: "omsnode with sync",
            ..PARALLEL_SYNCED
        },
        PARALLEL_SYNCED,
        None,
    ),
];

impl Pair {
    fn case(&self, workload: &Workload) -> String {
        format!("{} {}", workload.name, self.name)
    }

    fn has(&self, contestant: &str) -> bool {
        [self.ours.name, self.peer.name].contains(&contestant)
    }
}

/// The measurements of one workload.
#[derive(Default)]
struct Figures {
    rates: Measurements,
    used: BTreeMap<&'static str, Vec<ProcessUse>>,
    /// For each of omsnode's setups: its rates beside those of [`OWN_SQL`] at its destination.
    limits: BTreeMap<&'static str, Measurements>,
}

/// The source builds one growing backlog. Each contestant drains it when it would take that contestant `rows` seconds, so the slowest
/// goes first. omsnode is timed from `resume` until it has caught up, and its rows are compared afterwards.
pub async fn workloads(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let mut results = Vec::new();
    for kind in [ServerKind::MariaDb, ServerKind::Mysql84] {
        let is_wanted = |pair: &Pair| {
            Workload::ALL
                .iter()
                .any(|workload| options.wants(&pair.case(workload)))
        };
        let pairs = Vec::from_iter(
            PAIRS
                .iter()
                .filter(|pair| pair.peer.kind == kind && is_wanted(pair)),
        );
        if !pairs.is_empty() {
            results.extend(Box::pin(from_source(kind, &pairs, options, progress)).await?);
        }
    }

    let summaries = Vec::from_iter(
        PAIRS
            .iter()
            .flat_map(|pair| summaries(pair, &results, options.rounds)),
    );
    results.extend(summaries);
    Ok(results)
}

async fn start(
    setup: Setup,
    role: Role,
    seconds: u64,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Server> {
    let mut options = BenchServer::options_of(setup.kind, role, seconds * 50_000);
    if let Some(syncs) = setup.syncs {
        // Replicas follow by file and offset.
        options = options.durable(syncs).gtid(false);
    }
    BenchServer::start_with(setup.kind, options, progress).await
}

async fn from_source(
    kind: ServerKind,
    pairs: &[&Pair],
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let folder = tempfile::tempdir()?;
    let source = start(
        setup("source", kind, Some(false)),
        Role::Source,
        options.rows,
        progress,
    )
    .await?;
    // Without GTIDs, MySQL needs it for the snapshot of a table without a key.
    let grant = format!("GRANT PROCESS ON *.* TO {}", source.oms_user());
    source.client().await?.query_drop(&grant).await?;

    let node = OmsNode::start(&folder.path().join("node")).await?;
    node.register("src", &source).await?;

    let mut contestants: Vec<Contestant<'_>> = Vec::new();
    for (setup, node) in pairs
        .iter()
        .flat_map(|pair| [(pair.ours, Some(&node)), (pair.peer, None)])
    {
        if contestants.iter().any(|known| known.name == setup.name) {
            continue;
        }
        let id = format!("destination{}", contestants.len());
        let destination = start(setup, Role::Destination, options.rows, progress).await?;
        if let Some(node) = node {
            node.register(&id, &destination).await?;
        }
        contestants.push(Contestant {
            name: setup.name,
            source: &source,
            destination,
            node,
            id,
        });
    }

    let mut results = Vec::new();
    for workload in Workload::ALL {
        let pairs = Vec::from_iter(pairs.iter().filter(|pair| options.wants(&pair.case(workload))));
        let entered = Vec::from_iter(
            contestants
                .iter()
                .filter(|contestant| pairs.iter().any(|pair| pair.has(contestant.name))),
        );
        if entered.is_empty() {
            continue;
        }

        let mut figures = Figures::default();
        for number in 1..=options.rounds {
            let round = Round {
                number,
                workload,
                source: &source,
                seconds: options.rows,
            };
            Box::pin(round.run(&entered, &mut figures, progress))
                .await
                .context(workload.name)?;
        }
        for pair in pairs {
            let ours = pair.ours.name;
            let rate = figures.rates.spread(ours).context("no turn")?;
            let result = BenchResult::new(
                BENCH,
                &pair.case(workload),
                "changes/s",
                BetterDirection::Higher,
                rate,
                options.rounds,
            );
            let used = figures.used.get(ours).into_iter().flatten().cloned();
            let result = match figures.limits.get(ours) {
                Some(limits) => result.within(limits, ours, OWN_SQL, None),
                None => result,
            };
            results.push(
                result
                    .against(&figures.rates, ours, pair.peer.name, None)
                    .with_processes(used, &[NODE]),
            );
        }
    }
    Ok(results)
}

/// One counted turn for each contestant, on a new database.
struct Round<'r> {
    number: usize,
    workload: &'r Workload,
    source: &'r Server,
    /// The least length of a turn.
    seconds: u64,
}

/// A contestant that waits for its turn. Positions count the workload's changes.
struct Waiting<'w> {
    contestant: &'w Contestant<'w>,
    applied: u64,
    due_at: u64,
    /// The time of a turn without changes, which says nothing about the rate.
    idle_seconds: f64,
}

impl Round<'_> {
    async fn run(
        &self,
        contestants: &[&Contestant<'_>],
        figures: &mut Figures,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<()> {
        let name = self.workload.name;
        for contestant in contestants {
            contestant.follow().await?;
        }
        let mut writer = self.workload.create(self.source, self.table_rows()).await?;

        let mut queue = Vec::new();
        for &contestant in contestants {
            contestant.load(self.workload).await?;
            let (idle_seconds, _) = contestant.drain().await?;
            queue.push(Waiting {
                contestant,
                applied: 0,
                due_at: self.seconds.max(1) * TRIAL_CHANGES_PER_SECOND,
                idle_seconds,
            });
        }

        while let Some(next) = queue.pop() {
            let contestant = next.contestant;
            let written = writer.write_until(next.due_at).await?;
            let changes = (written - next.applied) as f64;
            let (seconds, used) = contestant.drain().await.context(contestant.name)?;
            let rate = changes / seconds;
            let is_counted = seconds >= self.seconds as f64;
            let label = if is_counted {
                format!("round {}", self.number)
            } else {
                "not counted".to_owned()
            };
            progress(format!(
                "{name}, {label}: {} {rate:.0} changes/s, {seconds:.2} s",
                contestant.name
            ));

            if is_counted {
                figures.rates.record(
                    BenchTurn {
                        round: self.number,
                        name: contestant.name,
                    },
                    rate,
                );
                figures.used.entry(contestant.name).or_default().extend(used);
                contestant.finish(self.workload).await?;

                if contestant.node.is_some() {
                    let time = Duration::from_secs(self.seconds) / 2;
                    let own_rate = contestant
                        .run_own_sql(self.workload, self.table_rows(), time)
                        .await
                        .context(OWN_SQL)?;
                    let limit = own_rate * writer.changes_per_transaction();
                    progress(format!("{name}, {label}: {OWN_SQL} {limit:.0} changes/s"));

                    let limits = figures.limits.entry(contestant.name).or_default();
                    for (name, rate) in [(contestant.name, rate), (OWN_SQL, limit)] {
                        limits.record(
                            BenchTurn {
                                round: self.number,
                                name,
                            },
                            rate,
                        );
                    }
                }
            } else {
                let due_at = written + self.next_backlog(changes, seconds, next.idle_seconds);
                queue.push(Waiting {
                    applied: written,
                    due_at,
                    ..next
                });
                queue.sort_by_key(|waiting| std::cmp::Reverse(waiting.due_at));
            }
        }

        let cleanup = [
            format!("DROP DATABASE `{name}`"),
            "FLUSH BINARY LOGS".to_owned(),
            "PURGE BINARY LOGS BEFORE NOW()".to_owned(),
        ];
        Ok(self.source.client().await?.run_all(&cleanup).await?)
    }

    fn table_rows(&self) -> u64 {
        self.seconds.clamp(1, 10) * ROWS_PER_SECOND
    }

    /// The changes of the turn after one that was too short. A very short one estimates badly, so another trial follows it.
    fn next_backlog(&self, changes: f64, seconds: f64, idle_seconds: f64) -> u64 {
        let full_turn = self.seconds as f64;
        let working = (seconds - idle_seconds).max(seconds / 2.0);
        let wanted = if working < full_turn / 12.0 {
            full_turn / 6.0
        } else {
            full_turn * MARGIN
        };
        (changes / working * wanted).ceil() as u64
    }
}

/// The geometric mean and the worst of a pair's ratios.
fn summaries(pair: &Pair, results: &[BenchResult], rounds: usize) -> Vec<BenchResult> {
    let own = results.iter().filter(|result| result.case.ends_with(pair.name));
    let ratios = Vec::from_iter(own.filter_map(|result| result.ratio_peer));
    let Some(worst) = ratios.iter().copied().reduce(f64::min) else {
        return Vec::new();
    };
    let mean = ratios.iter().product::<f64>().powf(1.0 / ratios.len() as f64);

    let summary = |label: &str, ratio: f64, share_of_goal: f64| {
        let figure = SampleSummary {
            median: ratio,
            min: ratio,
            max: ratio,
        };
        let result = BenchResult::new(
            BENCH,
            &format!("{label} {}", pair.name),
            "x",
            BetterDirection::Higher,
            figure,
            rounds,
        );
        match pair.goal {
            Some(goal) => result.bounded(goal * share_of_goal),
            None => result,
        }
    };
    vec![summary("geometric mean", mean, 1.0), summary("worst", worst, 0.5)]
}
