//! A small project from its schema to its switchover, with a fault proxy before each end.

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use oms_proto::v1::{
    Connection, CreateDataSourceRequest, Project, ProjectSpec, ProjectState, StepKind, StepState,
    SwitchStepKind, SwitchStepState, SwitchoverState,
};
use oms_testbed::{
    FaultProxy, OmsNode, Postgres, ProjectClient, Server, ServerKind, ServerOptions, WireProtocol,
};

use super::plan::FaultPlan;
use crate::switchover::{last, present};

/// In the SQL of both sources.
const SCHEMA: [&str; 7] = [
    "CREATE TABLE shop.customers (id INT PRIMARY KEY, name VARCHAR(40) NOT NULL, UNIQUE (name))",
    "CREATE TABLE shop.orders (id INT PRIMARY KEY, customer INT NOT NULL, amount INT CHECK (amount >= 0), \
     FOREIGN KEY (customer) REFERENCES shop.customers (id))",
    "CREATE INDEX by_amount ON shop.orders (amount)",
    "CREATE TABLE shop.events (n INT, note VARCHAR(40))",
    "INSERT INTO shop.customers VALUES (1, 'ann'), (2, 'bob'), (3, 'cy')",
    "INSERT INTO shop.orders VALUES (1, 1, 10), (2, 2, 20), (3, 2, 30)",
    "INSERT INTO shop.events VALUES (1, 'a'), (1, 'a'), (2, 'b')",
];
const CHANGES: [&str; 7] = [
    "INSERT INTO shop.orders VALUES (4, 3, 40)",
    "UPDATE shop.customers SET name = 'bo' WHERE id = 2",
    "DELETE FROM shop.orders WHERE id = 1",
    "INSERT INTO shop.events VALUES (1, 'a')",
    "DELETE FROM shop.events WHERE n = 2",
    "ALTER TABLE shop.orders ADD COLUMN note VARCHAR(10)",
    "UPDATE shop.orders SET note = 'new' WHERE id = 4",
];
const TABLES: [&str; 3] = ["customers", "orders", "events"];
const SPEC: &str = "{name: test, source: src, destination: dst, databases: [{name: shop}], \
    incremental: {ddl: follow, on_table_error: park}}";

/// How often a user repeats a command that was itself hit, and has failed.
const COMMAND_ATTEMPTS: usize = 12;

enum Source {
    MariaDb(Server),
    Postgres(Postgres),
}

impl Source {
    async fn start(protocol: WireProtocol) -> anyhow::Result<Self> {
        let source = match protocol {
            WireProtocol::Mysql => {
                Self::MariaDb(Box::pin(Server::start(ServerKind::MariaDb, ServerOptions::source())).await?)
            }
            WireProtocol::Postgres => Self::Postgres(Box::pin(Postgres::start(Postgres::USUAL, &[])).await?),
        };
        source.run(&["CREATE SCHEMA shop"]).await?;
        source.run(&SCHEMA).await?;

        // The reverse project writes here.
        match &source {
            Self::MariaDb(_) => source.run(&["GRANT ALL ON *.* TO oms"]).await?,
            Self::Postgres(server) => {
                let statements = "ALTER TABLE shop.events REPLICA IDENTITY FULL; ALTER ROLE oms SET session_replication_role = replica";
                server.superuser().await?.execute(statements).await?;
            }
        }
        Ok(source)
    }

    fn port(&self) -> u16 {
        match self {
            Self::MariaDb(server) => server.port(),
            Self::Postgres(server) => server.port(),
        }
    }

    async fn register(&self, node: &OmsNode, port: u16) -> anyhow::Result<()> {
        let server = match self {
            Self::MariaDb(server) => return node.register_at("src", server, port, server.password()).await,
            Self::Postgres(server) => server,
        };
        let request = CreateDataSourceRequest {
            name: "src".to_owned(),
            connection: Some(Connection {
                port: port.into(),
                tls: oms_proto::v1::TlsMode::Disable as i32,
                ..server.connection()
            }),
            password: server.password().to_owned(),
            ..Default::default()
        };
        node.data_sources().await?.create_data_source(request).await?;
        Ok(())
    }

    async fn run(&self, statements: &[&str]) -> anyhow::Result<()> {
        for statement in statements {
            match self {
                Self::MariaDb(server) => server.client().await?.query_drop(statement).await?,
                Self::Postgres(server) => server.client().await?.execute(statement).await?,
            }
        }
        Ok(())
    }

    async fn rows(&self, query: &str) -> anyhow::Result<Vec<Vec<String>>> {
        Ok(match self {
            Self::MariaDb(server) => server.client().await?.query_strings(query).await?,
            Self::Postgres(server) => server.client().await?.query_strings(query).await?,
        })
    }
}

struct Life {
    source: Source,
    destination: Server,
    node: OmsNode,
    project: ProjectClient,
    plan: Arc<FaultPlan>,
}

/// Lives one life under a plan. An error names the faults and shows the node's log.
pub(super) async fn live(protocol: WireProtocol, plan: Arc<FaultPlan>) -> anyhow::Result<()> {
    let divisor = plan.time_divisor().to_string();
    let environment = [("OMS_TEST_SILENCE_DIVISOR", divisor.as_str())];
    let folder = tempfile::tempdir()?;
    let data = folder.path().join("node");
    let life = Life {
        source: Source::start(protocol).await?,
        // The reverse project of the switchover reads its log.
        destination: Box::pin(Server::start(ServerKind::MariaDb, ServerOptions::source())).await?,
        node: Box::pin(OmsNode::start_with(&data, &environment)).await?,
        project: ProjectClient {
            name: "test".to_owned(),
        },
        plan,
    };
    let _proxies = life.register(protocol).await?;

    life.plan.arm();
    Box::pin(life.run()).await.with_context(|| {
        let log = life.node.log();
        let lines: Vec<&str> = log.lines().filter(|line| !line.contains(" INFO ")).collect();
        let tail = &lines[lines.len().saturating_sub(10)..];
        format!("{}\n{}\n", life.plan.hits().join("\n"), tail.join("\n"))
    })
}

impl Life {
    async fn register(&self, protocol: WireProtocol) -> anyhow::Result<[FaultProxy; 2]> {
        let slow_time = FaultProxy::SLOW_TIME / self.plan.time_divisor();

        let plan = self.plan.clone();
        let source = FaultProxy::with_slow_time(self.source.port(), protocol, slow_time, move |sql| {
            plan.choose("source", sql)
        })
        .await?;
        self.source.register(&self.node, source.port).await?;

        let plan = self.plan.clone();
        let server = &self.destination;
        let choose = move |sql: &str| plan.choose("destination", sql);
        let destination =
            FaultProxy::with_slow_time(server.port(), WireProtocol::Mysql, slow_time, choose).await?;
        server
            .client()
            .await?
            .query_drop("GRANT ALL ON *.* TO oms")
            .await?;
        self.node
            .register_at("dst", server, destination.port, server.password())
            .await?;
        Ok([source, destination])
    }

    async fn run(&self) -> anyhow::Result<()> {
        self.migrate().await.context("schema and import")?;

        self.source.run(&CHANGES).await?;
        self.command("project wait test --timeout 5m")
            .context("changes and DDL")?;
        self.assert_equal().await.context("changes and DDL")?;

        self.repair().await.context("repair")?;
        self.switch_over().await.context("switchover")?;
        self.assert_equal().await.context("switchover")?;

        let rebuilt = self.plan.seen_with("_omsnode_new_");
        ensure!(rebuilt.is_empty(), "a table was copied again: {rebuilt:?}");
        ensure!(
            !self.node.log().contains(crate::wording::PARKED),
            "a table was parked"
        );
        Ok(())
    }

    async fn migrate(&self) -> anyhow::Result<()> {
        let spec: ProjectSpec = yaml_serde::from_str(SPEC)?;
        let mut attempts = 1..COMMAND_ATTEMPTS;
        while let Err(error) = self.node.launch(spec.clone()).await {
            attempts.next().ok_or(error)?;
        }
        self.verified(1).await
    }

    async fn repair(&self) -> anyhow::Result<()> {
        let damage = ["SET sql_log_bin = 0", "DELETE FROM shop.orders WHERE id = 3"];
        self.destination.client().await?.run_all(&damage).await?;
        let before = self
            .project
            .get(&self.node)
            .await?
            .verification
            .unwrap_or_default()
            .run;

        self.command("project repair test --table shop.orders --yes")?;
        self.verified(before + 1).await?;
        self.assert_equal().await
    }

    /// Waits for the verification with this number, or a later one, which must find no difference.
    async fn verified(&self, run: u32) -> anyhow::Result<()> {
        let finished = self.wait("verification", |project| {
            let mut steps = project.steps.iter();
            steps.any(|step| step.kind() == StepKind::FullVerifier && step.state() == StepState::Finished)
                && project.verification.unwrap_or_default().run >= run
        });
        finished.await?;
        self.command("project watch test --until verified --timeout 5m")
    }

    async fn switch_over(&self) -> anyhow::Result<()> {
        self.command("project switchover start test --max-lag 240")?;
        self.wait_for_switchover(|step, _| {
            step == Some((SwitchStepKind::WritesStopped, SwitchStepState::NeedsUser))
        })
        .await?;

        self.command("project switchover confirm test writes-stopped")?;
        self.wait_for_switchover(|_, state| state == SwitchoverState::Done)
            .await
    }

    /// Fails as soon as the switchover needs any other command.
    async fn wait_for_switchover(
        &self,
        is_reached: impl Fn(Option<(SwitchStepKind, SwitchStepState)>, SwitchoverState) -> bool,
    ) -> anyhow::Result<()> {
        let place = |project: &_| {
            let step = present(project).map(|step| (step.kind(), step.state()));
            (
                step,
                last(project)
                    .map(|switchover| switchover.state())
                    .unwrap_or_default(),
            )
        };
        let ended = self.wait("the switchover", |project| {
            let (step, state) = place(project);
            is_reached(step, state) || matches!(step, Some((_, SwitchStepState::Failed)))
        });
        let project = ended.await?;

        let (step, state) = place(&project);
        ensure!(
            is_reached(step, state),
            "{:?}",
            present(&project).map(|step| (step.kind(), &step.error))
        );
        let items = last(&project)
            .into_iter()
            .flat_map(|switchover| &switchover.items)
            .map(|item| format!("{item:?}"));
        let refused: Vec<String> = items.filter(|item| item.contains("OMS-")).collect();
        ensure!(refused.is_empty(), "left to the user: {refused:?}");
        Ok(())
    }

    /// Waits for as long as faults keep coming.
    async fn wait(&self, what: &str, is_reached: impl Fn(&Project) -> bool) -> anyhow::Result<Project> {
        loop {
            let hits = self.plan.hits().len();
            let waited = self.project.wait(&self.node, what, &is_reached).await;
            let has_failed = self.project.get(&self.node).await?.state() == ProjectState::Failed;
            if waited.is_ok() || has_failed || self.plan.hits().len() == hits {
                return waited;
            }
        }
    }

    /// Runs a command, again if its own statements were hit.
    fn command(&self, line: &str) -> anyhow::Result<()> {
        let arguments: Vec<&str> = line.split(' ').collect();
        let mut attempts = 1..COMMAND_ATTEMPTS;
        loop {
            let hits = self.plan.hits().len();
            let Err(error) = tokio::task::block_in_place(|| self.node.client(&arguments)) else {
                return Ok(());
            };
            if self.plan.hits().len() == hits || attempts.next().is_none() {
                return Err(error);
            }
        }
    }

    async fn assert_equal(&self) -> anyhow::Result<()> {
        for table in TABLES {
            let columns = match table {
                "orders" => "id, customer, amount, COALESCE(note, '-')",
                _ => "*",
            };
            let query = format!("SELECT {columns} FROM shop.{table} ORDER BY 1, 2");
            let ours = self.source.rows(&query).await?;
            let theirs = self.destination.client().await?.query_strings(&query).await?;
            ensure!(ours == theirs, "{table}: {ours:?} and {theirs:?}");
        }
        Ok(())
    }
}
