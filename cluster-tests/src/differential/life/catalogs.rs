//! Rule 5: after a switchover, and after switching back, both catalogs have the same keys, foreign keys, defaults and collations.

use std::collections::BTreeSet;

use anyhow::ensure;
use rand::seq::IndexedRandom;

use super::{
    NAME,
    project::LifeCycleRun,
    session::{Dialect, Session},
};

/// Begins the names of the tables that the workload does not write.
pub(super) const PREFIX: &str = "k_";

const TABLES: [&str; 2] = [
    "CREATE TABLE IF NOT EXISTS k_parent (id INT PRIMARY KEY, v VARCHAR(9))",
    "CREATE TABLE IF NOT EXISTS k_child (id INT PRIMARY KEY, p INT, n INT DEFAULT 1, v VARCHAR(9), CONSTRAINT f FOREIGN KEY (p) REFERENCES k_parent (id) ON DELETE CASCADE)",
];

/// seekdb does not report that an index of an empty table is complete, so polling would wait a minute for it.
const FIRST_ROW: &str = "INSERT IGNORE INTO k_child (id, n, v) VALUES (1, NULL, 'v')";

/// Clauses for `k_child`. A server refuses those of other dialects, and those that do not fit the table.
const CLAUSES: [&str; 12] = [
    "DROP CONSTRAINT f",
    "ADD CONSTRAINT f FOREIGN KEY (p) REFERENCES k_parent (id) ON DELETE SET NULL",
    "ADD CONSTRAINT g FOREIGN KEY (n) REFERENCES k_parent (id) ON UPDATE CASCADE",
    "ADD CONSTRAINT u UNIQUE (v, id)",
    "DROP CONSTRAINT u",
    "ALTER COLUMN n SET DEFAULT 7",
    "ALTER COLUMN n DROP DEFAULT",
    "ALTER COLUMN v SET NOT NULL",
    "ALTER COLUMN v TYPE VARCHAR(30)",
    "MODIFY v VARCHAR(30) NOT NULL DEFAULT 'x'",
    "ADD COLUMN b VARCHAR(9) COLLATE utf8mb4_bin",
    "ADD COLUMN w VARCHAR(9) DEFAULT 'w'",
];

const STANDARD_KEYS: &str = "SELECT k.table_name, c.constraint_type, k.column_name FROM information_schema.key_column_usage k \
    JOIN information_schema.table_constraints c USING (constraint_schema, constraint_name, table_name) WHERE";

/// One line for each column of a unique key, with its prefix. For a prefix, OceanBase's standard view shows a hidden column, and
/// seekdb's `statistics` the wrong one after columns were moved.
async fn mysql_keys(session: &mut Session) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    let tables = format!(
        "SELECT table_name FROM information_schema.tables WHERE table_schema = '{NAME}' AND table_type = 'BASE TABLE'"
    );
    for table in session.rows(&tables).await?.concat() {
        for row in session.rows(&format!("SHOW INDEX FROM {NAME}.{table}")).await? {
            let [_, non_unique, index, _, column, _, _, prefix, ..] = row.as_slice() else {
                anyhow::bail!("not the description of an index: {row:?}");
            };
            let kind = if index == "PRIMARY" {
                "PRIMARY KEY"
            } else {
                "UNIQUE"
            };
            lines.extend((non_unique == "0").then(|| format!("{table} {kind} {column} {prefix}")));
        }
    }
    Ok(lines)
}

/// One line for each column, each column of a key, and each foreign key.
async fn catalog(session: &mut Session, is_mysql_family: bool) -> anyhow::Result<BTreeSet<String>> {
    let mut lines = BTreeSet::new();
    let own = session
        .rows(&format!(
            "SELECT {} FROM information_schema.schemata WHERE schema_name = '{NAME}'",
            if is_mysql_family {
                "default_collation_name"
            } else {
                "'-'"
            }
        ))
        .await?
        .concat();
    let collation = if is_mysql_family { "collation_name" } else { "''" };
    let references = "information_schema.key_column_usage k JOIN information_schema.referential_constraints r USING (constraint_schema, constraint_name)";
    let mut queries = vec![
        format!(
            "SELECT table_name, column_name, is_nullable, COALESCE(column_default, 'NULL'), {collation} FROM information_schema.columns WHERE table_schema = '{NAME}'"
        ),
        format!(
            "SELECT k.table_name, k.column_name, r.delete_rule, r.update_rule FROM {references} WHERE k.table_schema = '{NAME}'"
        ),
    ];
    match is_mysql_family {
        true => lines.extend(mysql_keys(session).await?),
        false => queries.push(format!("{STANDARD_KEYS} k.table_schema = '{NAME}'")),
    }

    for query in queries {
        for row in session.rows(&query).await? {
            // The conversion may replace the database's collation.
            let plain = |text: &String| {
                if own.contains(text) {
                    "default".to_owned()
                } else {
                    text.split("::")
                        .next()
                        .unwrap_or_default()
                        .trim_matches('\'')
                        .replace("SET_NULL", "SET NULL")
                        .replace("NO_ACTION", "RESTRICT")
                        .replace("NO ACTION", "RESTRICT")
                }
            };
            lines.insert(Vec::from_iter(row.iter().map(plain)).join(" "));
        }
    }
    Ok(lines)
}

impl LifeCycleRun<'_> {
    /// Changes keys, defaults and collations at the database that the application uses.
    pub(super) async fn change_constraints(&mut self) -> anyhow::Result<()> {
        let mut session = match self.is_switched_over {
            true => Session::mysql(self.destination.database()?).await?,
            false => self.source.session().await?,
        };
        let clauses: Vec<_> = (0..6).filter_map(|_| CLAUSES.choose(&mut self.timing)).collect();
        let mut statements = TABLES.map(str::to_owned).to_vec();
        statements.extend(self.route.is_from_oceanbase().then(|| FIRST_ROW.to_owned()));
        statements.extend(
            clauses
                .iter()
                .map(|clause| format!("ALTER TABLE k_child {clause}")),
        );

        for statement in statements {
            if session.execute(&statement).await.is_ok() {
                self.trace.add(format!("application> {statement};"));
                self.judge.record(&mut session).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn check_catalogs(&mut self) -> anyhow::Result<()> {
        let (mut source, mut destination) = (
            self.source.session().await?,
            Session::mysql(self.destination.database()?).await?,
        );
        let is_mysql_family = source.dialect() == Dialect::Mysql;
        let (ours, theirs) = (
            catalog(&mut source, is_mysql_family).await?,
            catalog(&mut destination, is_mysql_family).await?,
        );
        ensure!(
            ours == theirs,
            "rule 5: only the source has {:?}, only the destination {:?}",
            &ours - &theirs,
            &theirs - &ours
        );
        Ok(())
    }
}
