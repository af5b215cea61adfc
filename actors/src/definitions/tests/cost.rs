//! Tests that a statement costs only its own tables, and gives the pairs that a new owner would derive.

use super::*;

struct Replication {
    world: Arc<FakeDatabases>,
    replicator: DdlReplicator,
    offset: u64,
}

impl Replication {
    async fn with_tables(count: usize) -> Self {
        let world = FakeDatabases::new(Vec::new());
        let mut replication = Self {
            replicator: Box::pin(world.open()).await.unwrap(),
            offset: world.read_at,
            world,
        };
        for number in 0..count {
            replication
                .run(&format!("CREATE TABLE t{number} (id INT PRIMARY KEY)"))
                .await;
        }
        replication
    }

    async fn run(&mut self, statement: &str) {
        let watermark = Watermark {
            applied: 0,
            position: at(self.offset),
        };
        self.offset += 1;
        let ddl = LoggedDdl {
            database: "d".into(),
            statement: statement.into(),
            position: at(self.offset),
            source_time_us: 0,
            context: context(statement),
        };
        Box::pin(self.replicator.on_ddl(&ddl, &watermark)).await.unwrap();
    }
}

#[tokio::test]
async fn only_the_tables_of_a_statement_are_read_and_paired() {
    let mut replication = Replication::with_tables(100).await;
    let child =
        "CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES t1 (id) ON DELETE CASCADE)";

    for (statement, expected) in [
        (child, "child"),
        ("ALTER TABLE t1 ADD v INT", "t1"),
        ("ALTER TABLE t1 CHANGE id number INT", "child t1"),
        ("RENAME TABLE t1 TO parent", "child parent"),
        ("DROP TABLE parent", "child"),
        ("CREATE TABLE parent (number INT PRIMARY KEY)", "child parent"),
        ("TRUNCATE t2", "t2"),
        ("DROP TABLE t3", ""),
        ("CREATE TABLE tmp_unselected (id INT)", ""),
    ] {
        let before = replication.replicator.pairs().await.unwrap();
        replication.world.read.lock().clear();
        replication.run(statement).await;
        let after = replication.replicator.pairs().await.unwrap();

        let paired = after
            .iter()
            .filter(|pair| !before.iter().any(|old| old.is_clone_of(pair)));
        let paired: Vec<_> = paired.map(|pair| pair.source.name.table.as_str()).collect();
        assert_eq!(paired.join(" "), expected, "{statement}");
        assert_eq!(*replication.world.read.lock(), paired, "{statement}");

        replication.replicator = Box::pin(replication.world.open()).await.unwrap();
        let derived = replication.replicator.pairs().await.unwrap();
        assert_eq!(format!("{after:?}"), format!("{derived:?}"), "{statement}");
    }
}

#[tokio::test]
async fn altering_every_table_stores_the_definitions_once() {
    let mut replication = Replication::with_tables(400).await;
    *replication.world.snapshots.lock() = 0;

    for number in 0..400 {
        replication.run(&format!("ALTER TABLE t{number} ADD v INT")).await;
    }
    assert_eq!(*replication.world.snapshots.lock(), 1);
}
