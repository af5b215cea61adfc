//! The statements of a migration of a given size.

use oms_cluster_tests::differential::RandomKey;
use rand::{SeedableRng, rngs::StdRng};

/// The rows of the table `owner`, which all others may refer to.
const OWNERS: usize = 300;
const ROWS_PER_INSERT: usize = 1_000;
const BYTES_PER_TRANSACTION: usize = 8_000;

#[derive(Debug, Clone, Copy)]
pub(super) enum Axis {
    Rows,
    Tables,
    Partitions,
    Ddl,
    Backlog,
    Differences,
}

pub(super) struct Workload {
    keys: Vec<RandomKey>,
    tables: usize,
    /// DDL statements, beside one ALTER of each table.
    ddl: usize,
    // The other sizes are those of each table.
    rows: usize,
    partitions: usize,
    transactions: usize,
    differences: usize,
}

impl Workload {
    /// A cost that is the product of two sizes is linear in each, so an axis takes a second size with it:
    /// tables have their own changes and DDL, and partitions, changes and differences their own rows.
    pub(super) fn along(axis: Axis, size: usize, seed: u64) -> Self {
        let keys = RandomKey::of_each_family(&mut StdRng::seed_from_u64(seed));
        let base = Self {
            tables: keys.len(),
            keys,
            ddl: 0,
            rows: 20,
            partitions: 0,
            transactions: 2,
            differences: 3,
        };

        match axis {
            Axis::Rows => Self { rows: size, ..base },
            Axis::Tables => Self { tables: size, ..base },
            Axis::Partitions => Self {
                partitions: size,
                rows: 100 * size,
                ..base
            },
            Axis::Ddl => Self { ddl: size, ..base },
            Axis::Backlog => Self {
                transactions: size,
                rows: 5 * size,
                ..base
            },
            Axis::Differences => Self {
                differences: size,
                rows: 10 * size,
                ..base
            },
        }
    }

    /// Small chunks stand for a large table. A chunk must search each partition, so partitioned tables get the smallest preset.
    pub(super) fn chunk_rows(&self) -> usize {
        if self.partitions > 0 { 1_000 } else { 100 }
    }

    pub(super) fn schema(&self) -> Vec<String> {
        let mut statements = vec!["CREATE TABLE owner (id INT PRIMARY KEY)".to_owned()];
        statements.extend((0..self.tables).map(|table| self.create_table(table)));
        statements
    }

    pub(super) fn initial_rows(&self) -> Vec<String> {
        let owners: Vec<String> = (0..OWNERS).map(|id| format!("({id})")).collect();
        let mut statements = vec![format!("INSERT INTO owner VALUES {}", owners.join(", "))];

        let ids: Vec<usize> = (0..self.rows).collect();
        for table in 0..self.tables {
            statements.extend(
                ids.chunks(ROWS_PER_INSERT)
                    .map(|ids| self.insert(table, ids, "'copied'")),
            );
            statements.push(format!("ANALYZE TABLE t{table}"));
        }
        statements
    }

    fn create_table(&self, table: usize) -> String {
        let key = self.key(table).definition();
        let start = format!("CREATE TABLE t{table} ({key}, owner INT, amount INT, note TEXT, KEY (amount)");

        // A partitioned table cannot have foreign keys.
        if self.partitions > 0 {
            return format!("{start}) {}", self.partitioning(table));
        }
        let action = ["CASCADE", "SET NULL", "RESTRICT"][table % 3];
        format!("{start}, FOREIGN KEY (owner) REFERENCES owner (id) ON DELETE {action})")
    }

    fn partitioning(&self, table: usize) -> String {
        if table.is_multiple_of(2) {
            return format!("PARTITION BY HASH (id) PARTITIONS {}", self.partitions);
        }

        let width = self.rows / self.partitions;
        let mut ranges: Vec<String> = (1..self.partitions)
            .map(|number| format!("PARTITION p{number} VALUES LESS THAN ({})", number * width))
            .collect();
        ranges.push("PARTITION rest VALUES LESS THAN MAXVALUE".to_owned());
        format!("PARTITION BY RANGE (id) ({})", ranges.join(", "))
    }

    /// Transactions that insert, update and delete a row. The rounds 0 and 1 change different rows.
    pub(super) fn changes(&self, round: usize) -> Vec<String> {
        let note = format!("REPEAT('x', {BYTES_PER_TRANSACTION})");
        let mut statements = Vec::new();
        for number in round * self.transactions..(round + 1) * self.transactions {
            for table in 0..self.tables {
                statements.extend([
                    "BEGIN".to_owned(),
                    self.insert(table, &[self.rows + number], &note),
                    format!(
                        "UPDATE t{table} SET note = 'updated' WHERE amount = {}",
                        2 * number
                    ),
                    format!("DELETE FROM t{table} WHERE amount = {}", 2 * number + 1),
                    "COMMIT".to_owned(),
                ]);
            }
        }
        statements
    }

    /// The approximate size of both rounds of changes.
    pub(super) fn logged_bytes(&self) -> u64 {
        (2 * self.transactions * self.tables * BYTES_PER_TRANSACTION) as u64
    }

    /// Statements for the destination that change, remove and add rows all over each table.
    pub(super) fn damage(&self) -> Vec<String> {
        let mut statements = Vec::new();
        for table in 0..self.tables {
            for number in 0..self.differences {
                let id = number * self.rows / self.differences;
                statements.push(match number % 3 {
                    0 => format!("UPDATE t{table} SET note = 'damaged' WHERE amount = {id}"),
                    1 => format!("DELETE FROM t{table} WHERE amount = {id}"),
                    _ => self.insert(table, &[2 * self.rows + number], "'surplus'"),
                });
            }
        }
        statements
    }

    /// One ALTER of each table, and then short-lived tables and columns. A write follows each statement.
    pub(super) fn schema_changes(&self) -> Vec<String> {
        let mut statements = Vec::new();
        for table in 0..self.tables {
            statements.push(format!("ALTER TABLE t{table} ADD added INT"));
            statements.push(format!("UPDATE t{table} SET added = 0 WHERE amount = 0"));
        }

        for number in 0..self.ddl {
            let name = format!("scratch{}", number / 8);
            statements.push(match number % 8 {
                0 => format!("CREATE TABLE {name} (id INT PRIMARY KEY, amount INT)"),
                1 => format!("ALTER TABLE t2 ADD {name} INT"),
                2 => format!("CREATE INDEX by_amount ON {name} (amount)"),
                3 => format!("ALTER TABLE {name} MODIFY amount BIGINT"),
                4 => format!("TRUNCATE TABLE {name}"),
                5 => format!("RENAME TABLE {name} TO old_{name}"),
                6 => format!("ALTER TABLE t2 DROP {name}"),
                _ => format!("DROP TABLE old_{name}"),
            });
            statements.push("UPDATE t2 SET added = added + 1 WHERE amount = 0".to_owned());
        }
        statements
    }

    fn insert(&self, table: usize, ids: &[usize], note: &str) -> String {
        let key = self.key(table);
        let rows: Vec<String> = ids
            .iter()
            .map(|&id| format!("({}, {}, {id}, {note})", key.values(id), id % OWNERS))
            .collect();
        format!("INSERT INTO t{table} VALUES {}", rows.join(", "))
    }

    fn key(&self, table: usize) -> &RandomKey {
        &self.keys[table % self.keys.len()]
    }
}
