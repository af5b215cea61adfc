//! Takes a workload through a whole migration, and counts the work of each phase.

use std::collections::BTreeMap;

use oms_proto::v1::{StepKind, StepState};
use oms_testbed::{Client, Scenario, Server, ServerKind, ServerOptions};

use super::{
    counts::{self, Counter, Counts, End},
    workload::Workload,
};

/// The throttle keeps the import running until the changes are written.
const SPEC: &str = "
name: test
source: src
destination: dst
databases: [{name: app}]
schema: {postpone_indexes: true}
full: {workers: 2, chunk_rows: CHUNK_ROWS, max_rows_per_second: 1}
incremental: {ddl: follow}
";

/// Phases are counted apart, so that the fixed cost of one does not hide the growth of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Schema,
    Import,
    Backlog,
    Verification,
    Repair,
    Ddl,
    Switchover,
}

pub(super) type Costs = BTreeMap<(Phase, Counter), u64>;

pub(super) async fn run(server: ServerKind, workload: &Workload) -> Costs {
    let mut migration = Migration::prepare(server, workload).await;

    migration.create_schema(workload.chunk_rows()).await;
    migration.import(&workload.changes(0)).await;
    migration.apply_backlog(&workload.changes(1)).await;
    migration.find_differences(&workload.damage()).await;
    migration.repair().await;
    migration.replicate_ddl(&workload.schema_changes()).await;
    migration.switch_over().await;

    migration.assert_equal().await;
    migration.costs
}

struct Migration {
    source: Client,
    destination: Client,
    scenario: Scenario,
    /// What the server reads for the plain CREATE TABLE statements.
    rows_read_by_schema: u64,
    at_phase_start: Counts,
    costs: Costs,
}

impl Migration {
    async fn prepare(server: ServerKind, workload: &Workload) -> Self {
        // The servers do not count index entries that a pushed-down condition rejects.
        let options = ServerOptions::source().set("optimizer_switch", "index_condition_pushdown=off");
        let scenario = Scenario::start_with(server, options.clone(), server, options)
            .await
            .unwrap();

        let mut source = session(&scenario.source).await;
        source.run_all(&["SET foreign_key_checks = 0"]).await.unwrap();
        let rows_read_by_schema = counts::rows_read_by(&mut source, &workload.schema()).await;
        source.run_all(&["SET foreign_key_checks = 1"]).await.unwrap();
        source.run_all(&workload.initial_rows()).await.unwrap();

        let mut migration = Self {
            source,
            destination: session(&scenario.destination).await,
            scenario,
            rows_read_by_schema,
            at_phase_start: Counts::new(),
            costs: Costs::new(),
        };
        migration.at_phase_start = migration.counts().await;
        migration
    }

    async fn create_schema(&mut self, chunk_rows: usize) {
        let file = self.scenario.node.data().with_extension("yaml");
        std::fs::write(&file, SPEC.replace("CHUNK_ROWS", &chunk_rows.to_string())).unwrap();
        self.command(&["create", "--start", "--file", file.to_str().unwrap()]);

        self.wait_for_import().await;
        self.end_phase(Phase::Schema).await;

        // For each new child table, MySQL reads all foreign keys of its parent again. No client can avoid that.
        let rows_read = (Phase::Schema, Counter::RowsRead(End::Destination));
        *self.costs.get_mut(&rows_read).unwrap() -= self.rows_read_by_schema;
    }

    async fn import(&mut self, changes: &[String]) {
        self.source.run_all(changes).await.unwrap();
        self.wait_for_import().await;

        self.command(&["set", "test", "full.max_rows_per_second=0"]);
        self.command(&["watch", "test", "--until=verified", "--timeout=10m"]);
        self.end_phase(Phase::Import).await;
    }

    async fn apply_backlog(&mut self, changes: &[String]) {
        self.command(&["pause", "test"]);
        self.source.run_all(changes).await.unwrap();

        self.command(&["resume", "test"]);
        self.command(&["wait", "test", "--timeout=10m"]);
        self.end_phase(Phase::Backlog).await;
    }

    async fn find_differences(&mut self, damage: &[String]) {
        self.destination.run_all(damage).await.unwrap();

        let result = self.scenario.project.verify(&self.scenario.node).await.unwrap();
        assert!(
            result.destination_only > 0 && result.failed_tables == 0,
            "{result:?}"
        );
        self.end_phase(Phase::Verification).await;
    }

    async fn repair(&mut self) {
        self.command(&["repair", "test", "--yes", "--until=verified", "--timeout=10m"]);
        self.end_phase(Phase::Repair).await;
    }

    async fn replicate_ddl(&mut self, statements: &[String]) {
        self.source.run_all(statements).await.unwrap();

        self.command(&["wait", "test", "--timeout=10m"]);
        self.end_phase(Phase::Ddl).await;
    }

    async fn switch_over(&mut self) {
        self.command(&[
            "switchover",
            "start",
            "test",
            "--set-read-only",
            "--yes",
            "--watch",
            "--timeout=10m",
        ]);
        self.command(&["wait", "test (reverse)", "--timeout=10m"]);
        self.end_phase(Phase::Switchover).await;
    }

    async fn assert_equal(&mut self) {
        let listed = self.source.query_strings("SHOW TABLES").await.unwrap();
        let tables: Vec<&str> = listed.iter().map(|row| row[0].as_str()).collect();
        self.scenario.assert_equal("app", &tables).await.unwrap();

        for (counter, total) in &self.at_phase_start {
            assert!(*total > 500, "{counter:?} does not count: {total}");
        }
    }

    async fn wait_for_import(&self) {
        let Scenario { project, node, .. } = &self.scenario;
        project
            .wait_step(node, StepKind::FullTransfer, &[StepState::Running])
            .await
            .unwrap();
    }

    /// Runs `omsnode project` with these arguments.
    fn command(&self, arguments: &[&str]) {
        self.scenario
            .node
            .client(&[&["project"], arguments].concat())
            .unwrap();
    }

    async fn end_phase(&mut self, phase: Phase) {
        let now = self.counts().await;
        for (&counter, total) in &now {
            // A server may briefly count a closing session twice.
            let cost = total.saturating_sub(self.at_phase_start[&counter]);
            self.costs.insert((phase, counter), cost);
        }
        self.at_phase_start = now;
    }

    async fn counts(&mut self) -> Counts {
        let mut counts = counts::of_node(&self.scenario.node).await;
        counts.extend(counts::of_server(&mut self.source, End::Source).await);
        counts.extend(counts::of_server(&mut self.destination, End::Destination).await);
        counts
    }
}

async fn session(server: &Server) -> Client {
    let mut client = server.client().await.unwrap();
    let statements = [
        "GRANT ALL ON *.* TO 'oms'@'%'",
        "CREATE DATABASE app",
        "USE app",
        "SET sql_mode = ''",
    ];
    client.run_all(&statements).await.unwrap();
    client
}
