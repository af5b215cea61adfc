//! The registry of benchmarks.

use std::future::Future;
use std::pin::Pin;

use super::{BenchOptions, BenchResult};

/// A bench at work. It stays on the thread that began it.
pub type BenchFuture<'a> = Pin<Box<dyn Future<Output = anyhow::Result<Vec<BenchResult>>> + 'a>>;

/// One bench.
#[derive(Debug, Clone, Copy)]
pub struct Bench {
    /// The benchmark's name on the command line.
    pub name: &'static str,
    /// The servers that `deploy/servers` installs for it.
    pub needs: &'static str,
    /// How much data it takes when nothing else is asked for.
    pub rows: &'static str,
    /// How many rounds it takes when nothing else is asked for.
    pub rounds: &'static str,
    /// A description of the measurement.
    pub about: &'static str,
    run: for<'a> fn(&'a BenchOptions, &'a mut dyn FnMut(String)) -> BenchFuture<'a>,
}

impl Bench {
    /// Measures. `progress` hears what happens meanwhile.
    pub fn run<'a>(&self, options: &'a BenchOptions, progress: &'a mut dyn FnMut(String)) -> BenchFuture<'a> {
        (self.run)(options, progress)
    }
}

macro_rules! list {
    ($(bench $module:ident $name:literal, $needs:literal, $rows:literal, $rounds:literal, $about:literal;)*) => {
        &[$(Bench {
            name: $name,
            needs: $needs,
            rows: stringify!($rows),
            rounds: stringify!($rounds),
            about: $about,
            run: |options, progress| Box::pin(super::$module::$module(options, progress)),
        }),*]
    };
}

// bench MODULE "NAME", "NEEDS", ROWS, ROUNDS, "SENTENCE"; (one line each: deploy/bench reads them)
const BENCHES: &[Bench] = list! {
    bench decode "decode", "mariadb sysbench", 400000, 5, "Decode a binlog on one core, beside mysqlbinlog -v and the driver's own decoding";
    bench capture "capture", "mariadb sysbench", 800000, 5, "Bring a binlog over the network to local disk, beside a replica's I/O thread";
    bench incr_sync "incr-sync", "mariadb seekdb sysbench", 2000000, 5, "Drain a backlog of row changes, beside MariaDB's own replication and beside ready statements";
    bench workloads "workloads", "mariadb mysql84 seekdb", 10, 1, "Drain the backlogs of nine ordinary workloads, beside MariaDB's and MySQL's replication; --rows: seconds of a turn";
    bench group "group", "mariadb", 400000, 5, "Drain a backlog of disjoint writes in a group of two sites, beside a one-way project";
    bench kafka "kafka", "mariadb seekdb kafka debezium sysbench", 400000, 5, "Drain a backlog of row changes into Kafka, beside Debezium and beside librdkafka's performance tool";
    bench latency "latency", "mariadb", 10000, 5, "Time from commit at the source to visible at the destination, at 1,000 transactions a second";
    bench full_import "full-import", "mariadb seekdb seekdb12 mydumper", 5000000, 5, "Move eight tables into an empty server, beside mydumper and dump, and beside ready texts";
    bench verify "verify", "mariadb seekdb percona", 5000000, 5, "Compare all rows of two databases, beside pt-table-checksum and a plain scan of both";
    bench switchover "switchover", "mariadb seekdb", 3000000, 3, "How long writes are stopped, beside a database of a tenth of the size";
    bench keyless "keyless", "mariadb seekdb", 20000, 5, "Apply one UPDATE of all rows of a table without a key, beside a table of a tenth of the size";
    bench oceanbase_source "oceanbase-source", "seekdb seekdb12", 1000000, 5, "Find the changed rows of an OceanBase table in one round, beside reading the table";
    bench postgres "postgres", "mariadb postgres kafka debeziumpg", 2000000, 5, "From PostgreSQL: full import beside COPY into LOAD DATA, a backlog to Kafka beside Debezium, memory of a large transaction";
    bench hbase "hbase", "mariadb hbase", 500000, 3, "From HBase: full import beside a plain scan by its own client, and a backlog beside the import; --rows: cells";
    bench memory "memory", "mariadb", 10000, 5, "Peak memory of a node with values of 64 MB, a transaction of 3 GB, 10,000 tables, 100 projects";
    bench idle "idle", "network", 30, 5, "Time to the first answer, and memory and processor time of nodes that have nothing to do; --rows: seconds of idling";
    bench scale_out "scale-out", "mariadb network", 120000, 1, "Import and verify one table on three nodes beside one, with each node's bandwidth capped";
    bench failover "failover", "mariadb network", 0, 20, "Kill incr-sync's node and wait for the first row that its new owner applied";
};

/// All benches in the order in which they are listed.
pub fn benches() -> &'static [Bench] {
    BENCHES
}
