//! Disturbs the soak test with freezes and DDL statements.

use std::{sync::Arc, time::Duration};

use oms_testbed::{Client, Server};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use tokio_util::sync::CancellationToken;

use super::{
    DdlHandling,
    ledger::{Ledger, RowStep},
    tables::{RowValues, Table},
    writer::Writers,
};

pub(crate) struct Disturbance {
    client: Client,
    rng: StdRng,
    writers: Arc<Writers>,
    ledger: Arc<Ledger>,
    has_index: bool,
    has_column: bool,
    definitions: DdlHandling,
    /// The shortest time between two of them; the longest is four times as long.
    pause: Duration,
    done: DisturbanceCounts,
}

/// How often what was done.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DisturbanceCounts {
    freezes: u32,
    harmless: u32,
    pub(crate) redefined: u32,
}

impl Disturbance {
    pub(crate) async fn start(
        server: &Server,
        seed: u64,
        writers: Arc<Writers>,
        ledger: Arc<Ledger>,
        definitions: DdlHandling,
        pause: Duration,
    ) -> Self {
        let mut client = server.client().await.unwrap();
        client
            .query_drop("SET SESSION ob_query_timeout = 120000000")
            .await
            .unwrap();
        Self {
            client,
            rng: StdRng::seed_from_u64(!seed),
            writers,
            ledger,
            has_index: false,
            has_column: false,
            definitions,
            pause,
            done: DisturbanceCounts::default(),
        }
    }

    pub(crate) async fn run(mut self, quiet: CancellationToken) -> DisturbanceCounts {
        let mut turn = 0u32;
        loop {
            let pause = self.pause.mul_f64(self.rng.random_range(1.0..4.0));
            tokio::select! {
                () = quiet.cancelled() => return self.done,
                () = tokio::time::sleep(pause) => {}
            }
            turn += 1;
            match turn % 6 {
                0 => self.redefine().await,
                2 | 4 if self.definitions == DdlHandling::Follow => self.redefine().await,
                3 => self.harmless().await,
                5 => self.freeze("MAJOR").await,
                _ => self.freeze("MINOR").await,
            }
        }
    }

    async fn freeze(&mut self, kind: &str) {
        // A freeze that is under way refuses the next.
        match self
            .client
            .query_drop(&format!("ALTER SYSTEM {kind} FREEZE"))
            .await
        {
            Ok(()) => self.done.freezes += 1,
            Err(refused) => println!("{refused:#}"),
        }
    }

    /// Rounds must not stop at it.
    async fn harmless(&mut self) {
        let statement = match self.rng.random_range(0..4) {
            0 => "ALTER TABLE soak.parted COMMENT 'soaked'",
            _ if self.has_index => "DROP INDEX n ON soak.keyed",
            _ => "CREATE INDEX n ON soak.keyed (n)",
        };
        self.has_index ^= statement.contains("INDEX");
        self.client.query_drop(statement).await.unwrap();
        self.done.harmless += 1;
    }

    /// Rounds must stop at it, and give nothing that follows it, or have its statements in their place.
    async fn redefine(&mut self) {
        let before = self.now().await;
        self.ledger.redefine(before);
        self.done.redefined += 1;
        let one: fn(&RowValues) -> bool = |line| {
            let r: i64 = line[1].as_deref().unwrap().parse().unwrap();
            (100..200).contains(&r)
        };
        let (table, statements, is_gone): (Table, &[&str], fn(&RowValues) -> bool) =
            match self.rng.random_range(0..6) {
                0 => (Table::Long, &["TRUNCATE TABLE soak.long_values"], |_| true),
                1 => (Table::Loose, &["TRUNCATE TABLE soak.loose"], |_| true),
                2 => (
                    Table::Parted,
                    &["ALTER TABLE soak.parted TRUNCATE PARTITION p1"],
                    one,
                ),
                3 => {
                    let statements = [
                        "ALTER TABLE soak.parted DROP PARTITION p2",
                        "ALTER TABLE soak.parted ADD PARTITION (PARTITION p2 VALUES LESS THAN (1000))",
                    ];
                    (Table::Parted, &statements.clone(), |line| {
                        line[1].as_deref().unwrap().parse::<i64>().unwrap() >= 200
                    })
                }
                4 => (
                    Table::Named,
                    &[
                        "RENAME TABLE soak.named TO soak.away",
                        "RENAME TABLE soak.away TO soak.named",
                    ],
                    |_| false,
                ),
                _ => {
                    // While the writers continue.
                    let statement = if self.has_column {
                        "ALTER TABLE soak.keyed DROP COLUMN more"
                    } else {
                        "ALTER TABLE soak.keyed ADD COLUMN more INT DEFAULT 5"
                    };
                    self.has_column = !self.has_column;
                    self.client.query_drop(statement).await.unwrap();
                    let scn = self.now().await;
                    self.ledger.redefined(scn, Vec::new());
                    return;
                }
            };
        let writers = self.writers.clone();
        let _still = writers.gate.write().await;
        for statement in statements {
            self.client.query_drop(statement).await.unwrap();
        }
        let mut steps = Vec::new();
        for own in &writers.own {
            own.lock().unwrap().retain(|(of, _), line| {
                let gone = *of == table && is_gone(line);
                if gone {
                    steps.push(RowStep::Remove(table, line.clone()));
                }
                !gone
            });
        }
        let scn = self.now().await;
        self.ledger.redefined(scn, steps);
    }

    async fn now(&mut self) -> u64 {
        self.client.query_count("SELECT current_scn()").await.unwrap()
    }
}
