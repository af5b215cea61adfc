//! Generates random DDL. Statements that the source refuses are left out of the history.

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

use super::{
    catalog::Table,
    types::{base, collation, definition, is_text, is_time, pick, value},
};

fn foreign_key(random: &mut StdRng, parent: &str, number: u32) -> String {
    let actions = ["CASCADE", "CASCADE", "SET NULL", "RESTRICT"];
    let (delete, update) = (pick(random, &actions), pick(random, &actions));
    format!(
        "CONSTRAINT f{number} FOREIGN KEY (up) REFERENCES {parent} (id) ON DELETE {delete} ON UPDATE {update}"
    )
}

fn table_name(random: &mut StdRng, number: u32) -> String {
    format!("{}{number}", pick(random, &["t", "t", "Table"]))
}

/// A CREATE TABLE. `number` makes names that are new.
pub(super) fn create(random: &mut StdRng, tables: &[Table], number: u32) -> String {
    let name = table_name(random, number);
    let keys = [
        "PRIMARY KEY",
        "PRIMARY KEY",
        "AUTO_INCREMENT PRIMARY KEY",
        "AUTO_INCREMENT PRIMARY KEY",
        "UNIQUE",
        "",
    ];
    let key = pick(random, &keys);
    let mut parts = vec![format!("id INT NOT NULL {key}"), "up INT".to_owned()];
    for column in 0..random.random_range(1..5) {
        parts.push(format!("c{number}_{column} {}", definition(random, None)));
    }
    if random.random_bool(0.3) {
        parts.push(format!(
            "{} k{number} (c{number}_0)",
            pick(random, &["KEY", "UNIQUE KEY"])
        ));
    }
    let mut options = match random.random_range(0..10) {
        0..4 => format!(" COLLATE {}", collation(random)),
        4 => " DEFAULT CHARSET = binary".to_owned(),
        _ => String::new(),
    };
    match random.random_range(0..12) {
        0..5 => {
            let parent = tables.choose(random).map_or(name.as_str(), |t| &t.name);
            parts.push(foreign_key(random, parent, number));
        }
        5 if !key.is_empty() => options.push_str(pick(random, &[" ENGINE = MyISAM", " ENGINE = Aria"])),
        6 => options.push_str(" PARTITION BY HASH (id) PARTITIONS 2"),
        _ => {}
    }
    format!("CREATE TABLE {name} ({}){options}", parts.join(", "))
}

/// One clause of an ALTER TABLE.
fn clause(random: &mut StdRng, table: &Table, tables: &[Table], number: u32) -> String {
    let place = pick(random, &["", "", "", " FIRST", " AFTER id"]);
    let add = format!("ADD COLUMN a{number} {}{place}", definition(random, None));
    let Some(column) = table.column(random) else {
        return add;
    };
    let (name, ty) = (&column.name, column.ty.as_str());
    let older = random.random_range(0..number.max(1));
    match random.random_range(0..30) {
        0..7 => add,
        7..13 => format!("MODIFY {name} {}{place}", definition(random, Some(ty))),
        13 | 14 => format!("CHANGE {name} r{number} {}", definition(random, Some(ty))),
        15 | 16 => format!("MODIFY {name} {ty} {}", pick(random, &["NOT NULL", "NULL"])),
        17 | 18 => format!("DROP COLUMN {name}"),
        19 => format!("ALTER COLUMN {name} SET DEFAULT {}", value(random, ty)),
        20 | 21 => {
            let prefix = if is_text(ty) || base(ty).ends_with("BLOB") {
                "(3)"
            } else {
                ""
            };
            format!(
                "ADD {} k{number} ({name}{prefix})",
                pick(random, &["KEY", "KEY", "UNIQUE KEY"])
            )
        }
        22 | 23 => {
            let computed = match ty {
                _ if is_time(ty) => format!("DATE AS (DATE({name}))"),
                _ if is_text(ty) => format!(
                    "VARCHAR(400) AS ({})",
                    match random.random_bool(0.5) {
                        true => format!("CONCAT({name}, 'x')"),
                        false => format!("{name} || '1'"),
                    }
                ),
                _ => "BIGINT AS (id * 2 + 1)".to_owned(),
            };
            format!(
                "ADD COLUMN g{number} {computed} {}",
                pick(random, &["STORED", "VIRTUAL"])
            )
        }
        24 => {
            let parent = tables.choose(random).unwrap_or(table);
            format!("ADD {}", foreign_key(random, &parent.name, number))
        }
        25 => format!("DROP {}{older}", pick(random, &["FOREIGN KEY f", "KEY k"])),
        26 => "CONVERT TO CHARACTER SET utf8mb4".to_owned(),
        27 => format!("COLLATE {}", collation(random)),
        28 => pick(
            random,
            &["ENGINE = InnoDB", "COMMENT 'é'", "AUTO_INCREMENT = 50", "FORCE"],
        )
        .to_owned(),
        _ => pick(
            random,
            &[
                "ADD PRIMARY KEY (id)",
                "DROP PRIMARY KEY",
                "MODIFY id BIGINT NOT NULL",
                "MODIFY id INT NOT NULL AUTO_INCREMENT",
            ],
        )
        .to_owned(),
    }
}

/// Any DDL, or a statement of an administrator that changes no table. `number` and the next one make names that are new.
pub(super) fn statement(random: &mut StdRng, tables: &[Table], number: u32) -> String {
    let Some(table) = tables.choose(random) else {
        return create(random, tables, number);
    };
    let name = &table.name;
    let statement = match random.random_range(0..30) {
        0..3 => create(random, tables, number),
        3 => format!("CREATE TABLE {} LIKE {name}", table_name(random, number)),
        4 => format!("RENAME TABLE {name} TO {}", table_name(random, number)),
        5 => format!("TRUNCATE TABLE {name}"),
        6 if tables.len() > 2 => format!("DROP TABLE {name}"),
        7 => format!("{} TABLE {name}", pick(random, &["ANALYZE", "OPTIMIZE", "FLUSH"])),
        8 => format!("CREATE TRIGGER g{number} BEFORE UPDATE ON {name} FOR EACH ROW SET NEW.up = NULL"),
        9..13 => {
            let first = clause(random, table, tables, number);
            format!(
                "ALTER TABLE {name} {first}, {}",
                clause(random, table, tables, number + 1)
            )
        }
        _ => format!("ALTER TABLE {name} {}", clause(random, table, tables, number)),
    };
    let prefixes = ["SET STATEMENT lock_wait_timeout = 9 FOR ", "/* a tool */ "];
    match random.random_bool(0.1) {
        true => format!("{}{statement}", pick(random, &prefixes)),
        false => statement,
    }
}
