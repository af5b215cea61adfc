//! The oracle of the life-cycle test. It reads the databases and the topic itself and shares no code with the product.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use oms_testbed::{Client, NamedRow, Server, ServerKind, TestbedError, binlog_rows};
use rand::{SeedableRng, rngs::StdRng};

use super::{
    NAME,
    consumer::{Consumer, key},
    ddl_effect::DdlEffect,
    defaults::FLOAT_COLUMN,
    destination::Destination,
    key_values::{Encoding, normalized},
    message::{Effect, Message},
    session::Session,
    topic::{TopicFormat, Topics},
    warrants::Warrants,
    workload::is_initial_value,
};

/// Sorted rows by table.
pub(super) type RowsByTable = BTreeMap<String, Vec<NamedRow>>;

/// Errors of a read that meets DDL: unknown database, unknown table, changed definition.
const CONCURRENT_DDL: [u16; 3] = [1049, 1146, 1412];

/// The orders of partitions in which a consumer reads the topics at each claim.
const READ_ORDERS: u64 = 12;

/// What Debezium's formats send for a column whose value the source's log lacks.
const UNAVAILABLE_VALUE: &str = "__debezium_unavailable_value";

/// Whether a rebuild uses the table. Applications do not read it, and its rows count once it is swapped in.
pub(super) fn is_shadow(table: &str) -> bool {
    table.starts_with("_omsnode_new_") || table.starts_with("_omsnode_old_")
}

/// The rows of the test's database as the session sees them.
pub(super) async fn content(session: &mut Client) -> anyhow::Result<RowsByTable> {
    content_where(session, "TRUE").await
}

/// Those of them that meet a condition.
pub(super) async fn content_where(session: &mut Client, condition: &str) -> anyhow::Result<RowsByTable> {
    session.query_drop("SET time_zone = '+00:00'").await?;
    let mut content = RowsByTable::new();
    for table in session
        .query_strings(&format!("SHOW TABLES FROM {NAME}"))
        .await?
        .concat()
    {
        if is_shadow(&table) {
            continue;
        }

        let rows_of = format!("FROM {NAME}.{table} t WHERE {condition}");
        let mut read = session.query_named(&format!("SELECT * {rows_of}")).await?;
        // A query shows only six digits of a FLOAT.
        if read.first().is_some_and(|row| row.contains_key(FLOAT_COLUMN)) {
            let exact = format!("SELECT t.*, {FLOAT_COLUMN} + 0e0 AS {FLOAT_COLUMN} {rows_of}");
            read = session.query_named(&exact).await?;
        }

        let mut rows = Vec::new();
        for row in read {
            rows.push(normalized(row, Encoding::Query)?);
        }
        rows.sort();
        content.insert(table, rows);
    }
    Ok(content)
}

/// Whether the server's binary log can hold the names of columns.
pub(super) fn logs_column_names(kind: ServerKind) -> bool {
    !kind.is_oceanbase() && kind != ServerKind::Mysql57
}

/// Every row that the application has committed, also before a restore of the source.
#[derive(Default)]
pub(super) struct ContentOracle {
    committed: BTreeSet<(String, NamedRow)>,
    allows_other_columns: bool,
    /// The row filter of all tables. No other row counts as committed.
    pub(super) filter: Option<&'static str>,
    pub(super) warrants: Warrants,
}

fn rows(content: RowsByTable) -> impl Iterator<Item = (String, NamedRow)> {
    content
        .into_iter()
        .flat_map(|(table, rows)| rows.into_iter().map(move |row| (table.clone(), row)))
}

/// Every new row in the server's binary log, with its table.
async fn logged_rows(server: &Server) -> anyhow::Result<Vec<(String, NamedRow)>> {
    let logged = Box::pin(binlog_rows(server, NAME)).await?.into_iter();
    logged
        .map(|(table, row)| Ok((table, normalized(row, Encoding::BinaryLog)?)))
        .collect()
}

/// Every old and new row in the messages, with its table.
fn row_images(messages: Vec<Message>) -> Vec<(String, NamedRow)> {
    let mut rows = Vec::new();
    for message in messages {
        if let Effect::Change { before, after } = message.effect {
            rows.extend(
                before
                    .into_iter()
                    .chain(after)
                    .map(|row| (message.table.clone(), row)),
            );
        }
    }
    rows
}

/// Whether the rows agree in the columns that both have, and the further ones of `found` are as ADD COLUMN leaves them,
/// renamed, or marked as unavailable.
fn is_same_but_for_columns(found: &NamedRow, committed: &NamedRow) -> bool {
    found.iter().all(|(column, value)| match committed.get(column) {
        Some(committed_value) => committed_value == value,
        None => {
            is_initial_value(value)
                || value == UNAVAILABLE_VALUE
                || committed
                    .iter()
                    .any(|(other, old)| old == value && !found.contains_key(other))
        }
    })
}

impl ContentOracle {
    /// From now on, a row may have the columns of an earlier or later definition of its table.
    pub(super) fn allow_other_columns(&mut self) {
        self.allows_other_columns = true;
    }

    /// Must be called after each statement of the application that is not rolled back.
    pub(super) async fn record(&mut self, session: &mut Session) -> anyhow::Result<()> {
        let content = session.content_where(self.filter).await?;
        self.warrants.note_content(&content);
        self.committed.extend(rows(content));
        Ok(())
    }

    /// Polling emits DDL before the changes of its cycle, so the statement may meet earlier versions of the table's rows.
    pub(super) fn apply_to_earlier_rows(&mut self, statement: &str) {
        let mut changed = Vec::new();
        // The workload's only computed default.
        match DdlEffect::of(&statement.replace("(1 - 1)", "0")) {
            Some(DdlEffect::RenameTable { old, new }) => {
                changed.extend(self.rows_of(&old).map(|row| (new.clone(), row)));
            }
            Some(DdlEffect::Alter { table, column }) => {
                for mut row in self.rows_of(&table) {
                    column.apply(&mut row);
                    changed.push((table.clone(), row));
                }
            }
            None => {}
        }
        self.committed.extend(changed);
    }

    fn rows_of(&self, table: &str) -> impl Iterator<Item = NamedRow> {
        let committed = self.committed.iter().filter(move |(name, _)| name == table);
        committed.map(|(_, row)| row.clone())
    }

    /// Rule 1, for the rows that a database has now. A topic keeps every row until [`Self::check_log`].
    pub(super) async fn check_rows(&self, destination: &Destination) -> anyhow::Result<()> {
        let Destination::Database(server) = destination else {
            return Ok(());
        };
        match content(&mut server.client().await?).await {
            Err(error)
                if error
                    .downcast_ref()
                    .and_then(TestbedError::server_code)
                    .is_some_and(|code| CONCURRENT_DDL.contains(&code)) =>
            {
                Ok(())
            }
            content => self.check(rows(content?)),
        }
    }

    /// Rule 1, for all rows in the destination's binary log or topic: a later change or a recopy hides none. Returns their
    /// number, unless the log cannot be read.
    pub(super) async fn check_log(&self, destination: &Destination) -> anyhow::Result<Option<usize>> {
        let mut written = match destination {
            Destination::Database(server) if !logs_column_names(server.kind()) => return Ok(None),
            Destination::Database(server) => logged_rows(server).await?,
            Destination::Kafka(topic) => row_images(topic.messages().await?),
        };
        written.retain(|(table, _)| !is_shadow(table));
        let count = written.len();
        self.check(written.into_iter()).map(|()| Some(count))
    }

    fn check(&self, rows: impl Iterator<Item = (String, NamedRow)>) -> anyhow::Result<()> {
        for row in rows {
            ensure!(
                self.was_committed(&row),
                "rule 1: the destination got a row that the source never had: {row:?}"
            );
        }
        Ok(())
    }

    fn was_committed(&self, found: &(String, NamedRow)) -> bool {
        let is_similar =
            |(table, row): &(String, NamedRow)| *table == found.0 && is_same_but_for_columns(&found.1, row);
        self.committed.contains(found) || (self.allows_other_columns && self.committed.iter().any(is_similar))
    }
}

/// Rule 2: omsnode has made the claim, so the destination must have exactly the expected rows.
pub(super) async fn check_destination(
    claim: &str,
    expected: &RowsByTable,
    destination: &Destination,
) -> anyhow::Result<()> {
    match destination {
        Destination::Database(server) => check_claim(claim, expected, server).await,
        Destination::Kafka(topics) => check_topics(claim, expected, &BTreeSet::new(), topics).await,
    }
}

/// Rule 2, for all tables but the `stale` ones: a consumer must have their rows, in whichever order it reads the partitions.
pub(super) async fn check_topics(
    claim: &str,
    expected: &RowsByTable,
    stale: &BTreeSet<String>,
    topics: &Topics,
) -> anyhow::Result<()> {
    let messages = topics.settled_messages().await?;
    let mut expected = expected.clone();
    expected.retain(|table, _| !stale.contains(table));

    for order in 0..READ_ORDERS {
        let mut found =
            Consumer::read(&messages, &mut StdRng::seed_from_u64(order))?.with_columns_of(&expected);
        // Debezium has no message for a table that is gone.
        found.retain(|table, _| {
            !stale.contains(table) && (topics.format == TopicFormat::Default || expected.contains_key(table))
        });
        compare(claim, &expected, &found)?;
    }
    Ok(())
}

/// Rule 6: no message deletes a row that exists. The application never uses a key twice.
pub(super) async fn check_deletes(present: &RowsByTable, destination: &Destination) -> anyhow::Result<()> {
    let Destination::Kafka(topics) = destination else {
        return Ok(());
    };

    for message in topics.messages().await? {
        if let Effect::Change {
            before: Some(deleted),
            after: None,
        } = &message.effect
        {
            let mut rows = present.get(&message.table).into_iter().flatten();
            ensure!(
                rows.all(|row| key(row) != key(deleted)),
                "rule 6: a row that exists was deleted by {message:?}"
            );
        }
    }
    Ok(())
}

/// Rule 2, for a server of the MySQL family.
pub(super) async fn check_claim(claim: &str, expected: &RowsByTable, server: &Server) -> anyhow::Result<()> {
    match content(&mut server.client().await?).await {
        Ok(found) => compare(claim, expected, &found),
        Err(error) => anyhow::bail!("rule 2: omsnode said {claim}, but: {error}"),
    }
}

fn compare(claim: &str, expected: &RowsByTable, found: &RowsByTable) -> anyhow::Result<()> {
    ensure!(
        found.keys().eq(expected.keys()),
        "rule 2: omsnode said {claim}, but the tables are {:?} instead of {:?}",
        found.keys(),
        expected.keys()
    );
    for ((table, expected), found) in expected.iter().zip(found.values()) {
        ensure!(
            found == expected,
            "rule 2: omsnode said {claim}, but {table} has {} rows for {}; first missing: {:?}; first extra: {:?}",
            found.len(),
            expected.len(),
            expected.iter().find(|row| !found.contains(row)),
            found.iter().find(|row| !expected.contains(row))
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(columns: &[(&str, &str)]) -> NamedRow {
        columns
            .iter()
            .map(|(column, value)| ((*column).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn only_a_column_that_the_committed_row_lacks_may_be_unavailable() {
        let found = row(&[("id", "1"), ("note", UNAVAILABLE_VALUE)]);

        assert!(is_same_but_for_columns(&found, &row(&[("id", "1")])));
        assert!(!is_same_but_for_columns(
            &found,
            &row(&[("id", "1"), ("note", "a")])
        ));
    }
}
