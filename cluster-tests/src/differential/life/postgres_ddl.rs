//! Generates the life-cycle test's DDL for PostgreSQL.

use rand::{RngExt, seq::IndexedRandom};

use super::workload::{DdlKind, Workload, free_columns};
use crate::differential::{catalog::Table, types::pick};

/// The type of all enum columns, so that a new label changes several tables at once.
pub(super) const CREATE_ENUM: &str = "CREATE TYPE status AS ENUM ('new','paid')";

/// Whether the statement adds an enum label, which its own transaction may not use.
pub(super) fn adds_label(statement: &str) -> bool {
    statement.starts_with("ALTER TYPE")
}

impl Workload {
    /// Statements that must run in one transaction: a table without its replica identity would be parked.
    pub(super) fn create_postgres_table(&mut self, key: &str) -> String {
        let name = format!("t{}", self.number());
        let create = format!(
            "CREATE TABLE {name} (id INT NOT NULL{key}, price INT, cost INT, state status, note VARCHAR(20){})",
            self.further_columns()
        );
        match key.contains("PRIMARY") && !self.route.is_to_kafka() && !self.has_filter {
            true => create,
            false => format!("{create}; ALTER TABLE {name} REPLICA IDENTITY FULL"),
        }
    }

    /// PostgreSQL cannot move a column, so that is another ALTER.
    pub(super) fn postgres_ddl(&mut self, kind: DdlKind, tables: &[Table]) -> String {
        let table = self.table(tables);
        let (name, number) = (&table.name, self.number());
        match (kind, self.random.random_range(0..8)) {
            (DdlKind::Tables, 0..2) if tables.len() > 1 => format!("DROP TABLE {name}"),
            (DdlKind::Tables, 2..4) => format!("ALTER TABLE {name} RENAME TO t{number}"),
            (DdlKind::Tables, _) => self.create_table(),
            (_, 0) => format!("TRUNCATE TABLE {name}"),
            _ => self.alter_postgres_table(table, number),
        }
    }

    fn alter_postgres_table(&mut self, table: &Table, number: u32) -> String {
        let alter = format!("ALTER TABLE {}", table.name);
        let free = free_columns(table);
        let column = free.choose(&mut self.random).map(|c| c.name.as_str());
        let text = free
            .iter()
            .find(|c| c.ty.starts_with("varchar"))
            .map(|c| c.name.as_str());
        match (self.random.random_range(0..9), column, text) {
            (0, Some(name), _) => format!("{alter} DROP COLUMN {name}"),
            (1, Some(name), _) => format!("{alter} RENAME COLUMN {name} TO c{number}"),
            (2, _, Some(name)) => format!("{alter} ALTER COLUMN {name} TYPE VARCHAR({})", 20 + number),
            (3, ..) => {
                let name = pick(&mut self.random, &["id", "price", "cost"]);
                format!("{alter} ALTER COLUMN {name} TYPE BIGINT")
            }
            (4, ..) => {
                let place = pick(&mut self.random, &["", " BEFORE 'new'"]);
                format!("ALTER TYPE status ADD VALUE 'm{number}'{place}")
            }
            (5, ..) => format!("CREATE INDEX k{number} ON {} (price)", table.name),
            _ => {
                let types = ["INT", "INT NOT NULL DEFAULT 0", "VARCHAR(20)", "status"];
                format!("{alter} ADD COLUMN c{number} {}", pick(&mut self.random, &types))
            }
        }
    }
}
