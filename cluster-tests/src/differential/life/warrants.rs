//! Rule 7: every delete, TRUNCATE and DROP in the destination's binary log or topic has a warrant (`node/docs/design/deletes.md`).

use std::collections::BTreeSet;

use anyhow::ensure;
use oms_testbed::{LoggedRemoval, binlog_removals};

use super::{
    NAME,
    consumer::key,
    destination::Destination,
    judge::{RowsByTable, is_shadow, logs_column_names},
    key_values::{Encoding, normalized},
    message::Effect,
};

/// What the application has removed, and what the user has allowed.
#[derive(Default)]
pub(super) struct Warrants {
    /// The keys of the source's rows, by table, and those that have left a table.
    present_keys: BTreeSet<(String, Vec<String>)>,
    removed_keys: BTreeSet<Vec<String>>,
    /// The tables that the application has truncated, dropped or renamed.
    removed_tables: BTreeSet<String>,
    /// Since the last check, the user has asked for a copy, or a copy has been interrupted and may remove its own rows.
    allows_all: bool,
    /// The tables without a row key that the user has repaired since then, which empties them.
    keyless_repairs: BTreeSet<String>,
    /// The removals that were checked.
    checked: Vec<String>,
}

/// The workload's table names in a statement.
fn named_tables(statement: &str) -> impl Iterator<Item = &str> {
    let is_table = |word: &&str| word.strip_prefix('t').is_some_and(|n| n.parse::<u32>().is_ok());
    statement
        .split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter(is_table)
}

/// The tables that a statement of the destination empties, drops, or swaps for nothing.
fn removed_by(statement: &str) -> Vec<&str> {
    let mut tables: Vec<&str> = named_tables(statement).collect();
    let has = |words: &str| statement.contains(words);
    if has("RENAME TABLE") && has("_omsnode_old_") {
        tables.retain(|table| !has(&format!("TO `{NAME}`.`{table}`")));
    } else if !has("TRUNCATE TABLE") && !has("DROP TABLE") {
        tables.clear();
    }
    tables
}

impl Warrants {
    /// Takes the source's rows after a statement.
    pub(super) fn note_content(&mut self, content: &RowsByTable) {
        let keys = content
            .iter()
            .flat_map(|(table, rows)| rows.iter().map(|row| (table.clone(), key(row))));
        let earlier = std::mem::replace(&mut self.present_keys, keys.collect());

        let removed = earlier.difference(&self.present_keys);
        self.removed_keys.extend(removed.map(|(_, key)| key.clone()));
    }

    /// Takes DDL that the application has run within the selection.
    pub(super) fn note_ddl(&mut self, statement: &str) {
        if ["TRUNCATE TABLE", "DROP TABLE", "RENAME T"]
            .iter()
            .any(|words| statement.contains(words))
        {
            self.removed_tables
                .extend(named_tables(statement).map(str::to_owned));
        }
    }

    pub(super) fn allow_all(&mut self) {
        self.allows_all = true;
    }

    pub(super) fn note_keyless_repair(&mut self, table: String) {
        self.keyless_repairs.insert(table);
    }

    /// Checks the removals since the last call. `has_caught_up` ends what was allowed.
    pub(super) async fn check(
        &mut self,
        destination: &Destination,
        has_caught_up: bool,
    ) -> anyhow::Result<()> {
        let mut earlier = std::mem::take(&mut self.checked);
        for removal in removals(destination).await? {
            let text = format!("{removal:?}");
            match earlier.iter().position(|checked| *checked == text) {
                Some(at) => drop(earlier.swap_remove(at)),
                None => ensure!(
                    self.allows_all || self.covers(&removal),
                    "rule 7: no application caused {text}"
                ),
            }
            self.checked.push(text);
        }

        if has_caught_up {
            self.allows_all = false;
            self.keyless_repairs.clear();
        }
        Ok(())
    }

    fn covers(&self, removal: &LoggedRemoval) -> bool {
        match removal {
            LoggedRemoval::Row(table, row) => {
                is_shadow(table)
                    || self.keyless_repairs.contains(table)
                    || self.removed_keys.contains(&key(row))
            }
            LoggedRemoval::Statement(statement) => removed_by(statement)
                .into_iter()
                .all(|table| self.removed_tables.contains(table) || self.keyless_repairs.contains(table)),
        }
    }
}

/// Rule 6 covers the deletes in a topic.
async fn removals(destination: &Destination) -> anyhow::Result<Vec<LoggedRemoval>> {
    let server = match destination {
        Destination::Database(server) if logs_column_names(server.kind()) => server,
        Destination::Database(_) => return Ok(Vec::new()),
        Destination::Kafka(topics) => {
            let mut messages = topics.messages().await?;
            messages.retain(|message| matches!(message.effect, Effect::Truncate));
            let statement = |table: &str| LoggedRemoval::Statement(format!("TRUNCATE TABLE {table}"));
            return Ok(messages.iter().map(|message| statement(&message.table)).collect());
        }
    };

    let mut found = Vec::new();
    for removal in Box::pin(binlog_removals(server, NAME, key)).await? {
        found.push(match removal {
            LoggedRemoval::Row(table, row) => {
                LoggedRemoval::Row(table, normalized(row, Encoding::BinaryLog)?)
            }
            statement => statement,
        });
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rebuild_removes_only_a_table_that_it_does_not_replace() {
        let swap = "RENAME TABLE `life`.`t1` TO `life`.`_omsnode_old_t1`, `life`.`_omsnode_new_t1` TO `life`.`t1`, \
                    `life`.`t2` TO `life`.`_omsnode_old_t2`, `life`.`_omsnode_new_t4` TO `life`.`t4`";

        assert_eq!(removed_by(swap), ["t2"]);
        assert_eq!(
            removed_by("DROP TABLE IF EXISTS `life`.`_omsnode_old_t2`"),
            [""; 0]
        );
        assert_eq!(removed_by("TRUNCATE TABLE `life`.`t3`"), ["t3"]);
    }
}
