//! Checks that omsnode does not harm the application, on a second database with defaults, foreign keys and stored programs.
//!
//! Rule 3: no statement fails or waits for long. Rule 4: with omsnode and its account gone, the destination behaves as the source.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use oms_proto::v1::TableState;
use rand::RngExt as _;
use tokio::time::sleep;

use super::{
    APPLICATION, HIDDEN,
    project::{Deadline, LifeCycleRun},
    session::{Dialect, Session},
};

const TABLES: [&str; 5] = [
    "CREATE TABLE team (id INT PRIMARY KEY, score INT, note TEXT NOT NULL DEFAULT (''), motto TEXT DEFAULT ('go'))",
    "CREATE TABLE player (id INT PRIMARY KEY, team INT, score INT, tags $LARGE NOT NULL DEFAULT ('[]'), \
     FOREIGN KEY (team) REFERENCES team (id) ON UPDATE SET NULL ON DELETE SET NULL)",
    "CREATE TABLE goal (id INT PRIMARY KEY, player INT, score INT, \
     FOREIGN KEY (player) REFERENCES player (id) ON UPDATE SET NULL ON DELETE SET NULL)",
    "CREATE TABLE visit (n INT)",
    "CREATE VIEW scores AS SELECT id, score FROM team",
];
const MYSQL_PROGRAMS: [&str; 3] = [
    "CREATE FUNCTION doubled(n INT) RETURNS INT DETERMINISTIC RETURN 2 * n",
    "CREATE OR REPLACE VIEW scores AS SELECT id, doubled(score) AS score FROM team",
    "CREATE TRIGGER bonus BEFORE INSERT ON goal FOR EACH ROW SET NEW.score = doubled(NEW.score)",
];
/// `$A` and `$B` are random keys. A statement that names a table here is not judged if the item `emulations` names it, too.
const STATEMENTS: [(&str, Option<&str>); 10] = [
    ("INSERT INTO team (id, score) VALUES ($A, $B)", None),
    ("INSERT INTO player (id, team, score) VALUES ($A, $B, 0)", None),
    ("INSERT INTO goal VALUES ($A, $B, $B)", None),
    ("UPDATE team SET score = score + 1 WHERE id <= $A", None),
    ("UPDATE player SET score = score + 1 WHERE id <= $A", None),
    ("UPDATE team SET note = NULL WHERE id = $A", None),
    ("UPDATE player SET tags = NULL WHERE id = $A", None),
    ("DELETE FROM team WHERE id = $A", None),
    (
        "INSERT INTO team (id, score, motto) VALUES ($A, 0, NULL)",
        Some("`team`"),
    ),
    (
        "INSERT INTO player (id, score, tags) VALUES ($A, 0, NULL)",
        Some("`player`"),
    ),
];
const UPGRADE: [(&str, Option<&str>); 2] = [
    ("ALTER TABLE team DROP COLUMN note", Some("`team`")),
    ("INSERT INTO team (id, score) VALUES (99, 0)", None),
];

async fn enter(mut session: Session) -> anyhow::Result<Session> {
    let verb = match session.dialect() {
        Dialect::Mysql => "USE",
        Dialect::Postgres => "SET search_path =",
    };
    session.execute(&format!("{verb} {APPLICATION}")).await?;
    Ok(session)
}

impl LifeCycleRun<'_> {
    pub(super) async fn create_application(&mut self) -> anyhow::Result<()> {
        let mut session = self.source.session().await?;
        session.execute(&format!("CREATE SCHEMA {APPLICATION}")).await?;
        let mut session = enter(session).await?;
        let (large, more) = match session.dialect() {
            Dialect::Mysql => ("LONGTEXT", MYSQL_PROGRAMS.as_slice()),
            Dialect::Postgres => ("jsonb", ["ALTER TABLE visit REPLICA IDENTITY FULL"].as_slice()),
        };
        let visits = format!("INSERT INTO visit VALUES {}", ["(1)"; 300].join(", "));
        let rows = [
            "INSERT INTO team (id, score) VALUES (1, 0), (2, 0), (3, 0)",
            "INSERT INTO player (id, team, score) SELECT id, id, 0 FROM team",
            "INSERT INTO goal SELECT id, id, 1 FROM player",
            &visits,
        ];
        for statement in TABLES.iter().chain(more).chain(&rows) {
            session.execute(&statement.replace("$LARGE", large)).await?;
        }
        Ok(())
    }

    /// Takes the lock of DDL while a snapshot of the table would last a minute.
    pub(super) async fn lock_during_copy(&mut self) -> anyhow::Result<()> {
        self.catch_up().await?;
        self.command("project set life full.max_rows_per_second=5")
            .await?;
        self.command(&format!("project recopy life --table {APPLICATION}.visit"))
            .await?;
        let deadline = Deadline::new();
        while self
            .project()
            .await?
            .table_states
            .iter()
            .all(|table| table.state() != TableState::Copying)
        {
            deadline.retry("the copy to begin").await?;
        }
        sleep(Duration::from_secs(2)).await;
        let mut session = enter(self.source.session().await?).await?;
        let lock = match session.dialect() {
            Dialect::Mysql => "LOCK TABLES visit WRITE; UNLOCK TABLES",
            Dialect::Postgres => "BEGIN; LOCK TABLE visit; COMMIT",
        };
        self.trace.add(format!("source> {lock};"));
        session.execute(lock).await?;
        self.command("project set life full.max_rows_per_second=100000")
            .await?;
        self.catch_up().await
    }

    /// Switches over, releases the project, drops its account, and checks rule 4. Nothing may follow.
    pub(super) async fn switch_over_and_leave(&mut self) -> anyhow::Result<()> {
        Box::pin(self.switch_over(false)).await?;
        let switchover = self.project().await?.switchovers.pop().context("no switchover")?;
        let emulations = switchover.items.iter().find(|item| item.name == "emulations");
        let is_announced = |table: &str| emulations.is_some_and(|item| item.error.contains(table));
        self.command("project release life --watch").await?;
        self.kill_node()?;
        let server = self.destination.database()?;
        let mut new = enter(Session::mysql(server).await?).await?;
        new.execute(&format!("DROP USER {}", server.oms_user())).await?;
        let mut old = enter(self.source.session().await?).await?;
        let random = &mut self.workload.random;
        let drawn: Vec<_> = (0..40)
            .map(|_| STATEMENTS[random.random_range(0..STATEMENTS.len())])
            .collect();
        for (template, emulated) in drawn.into_iter().chain(UPGRADE) {
            if emulated.is_some_and(is_announced) {
                continue;
            }
            let [a, b] = [(); 2].map(|()| random.random_range(1..8).to_string());
            let statement = template.replace("$A", &a).replace("$B", &b);
            self.trace.add(format!("both> {statement};"));
            let (expected, found) = (old.execute(&statement).await, new.execute(&statement).await);
            let [expected, found] =
                [expected, found].map(|outcome| outcome.map_err(|error| format!("{error:#}")));
            ensure!(
                expected.is_ok() == found.is_ok(),
                "rule 4: {statement}: {found:?} instead of {expected:?}"
            );
        }
        for table in ["team", "player", "goal", "visit", "scores"] {
            let query = format!("SELECT * FROM {table} ORDER BY 1");
            let (expected, found) = (old.rows(&query).await?, new.rows(&query).await.context("rule 4")?);
            ensure!(
                expected == found,
                "rule 4: {table} has {found:?} instead of {expected:?}"
            );
        }
        check_hidden_database_is_gone(&mut new).await
    }
}

/// Rule 4: a release drops the hidden database. A failure shows the first rows that have kept it.
async fn check_hidden_database_is_gone(session: &mut Session) -> anyhow::Result<()> {
    let databases = session.rows(&format!("SHOW DATABASES LIKE '{HIDDEN}'")).await?;
    if databases.is_empty() {
        return Ok(());
    }

    let mut left = Vec::new();
    for table in session
        .rows(&format!("SHOW TABLES FROM {HIDDEN}"))
        .await?
        .concat()
    {
        let rows = session
            .rows(&format!("SELECT * FROM {HIDDEN}.{table} LIMIT 20"))
            .await;
        left.push(format!("{table}: {rows:?}"));
    }
    anyhow::bail!("rule 4: {HIDDEN} is left, with {left:#?}")
}
