//! A plain consumer: it keeps the last message of each key, applies DDL messages, and knows nothing that no message says.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anyhow::{Context, ensure};
use oms_testbed::NamedRow;
use rand::{RngExt, rngs::StdRng};

use super::{
    ddl_effect::DdlEffect,
    judge::RowsByTable,
    message::{Effect, Message},
    workload::is_key,
};

/// A row with the columns of its last message, and the partition by which that came.
struct ConsumedRow {
    partition: i32,
    columns: NamedRow,
}

/// The rows of each table by their key.
#[derive(Default)]
pub(super) struct Consumer(BTreeMap<String, BTreeMap<Vec<String>, ConsumedRow>>);

/// The values of the row's key. Every table that goes to Kafka has one.
pub(super) fn key(row: &NamedRow) -> Vec<String> {
    let columns = row.iter().filter(|(name, _)| is_key(name));
    columns.map(|(_, value)| value.clone()).collect()
}

/// The messages, split after each RENAME of a table that is keyed by its name. Its later changes may be in another partition,
/// so the manual tells consumers to wait there.
fn split_at_renames(messages: &[Message]) -> Vec<Vec<&Message>> {
    let keyed_by_name: BTreeSet<&String> = messages
        .iter()
        .filter(|message| message.is_keyed_by_name && matches!(message.effect, Effect::Change { .. }))
        .map(|message| &message.table)
        .collect();

    let mut parts: BTreeMap<usize, Vec<&Message>> = BTreeMap::new();
    let mut renames_by_partition: BTreeMap<i32, usize> = BTreeMap::new();
    for message in messages {
        let renames = renames_by_partition.entry(message.partition).or_default();
        parts.entry(*renames).or_default().push(message);

        if let Effect::Statement(statement) = &message.effect
            && let Some(DdlEffect::RenameTable { new, .. }) = DdlEffect::of(statement)
            && keyed_by_name.contains(&new)
        {
            *renames += 1;
        }
    }
    parts.into_values().collect()
}

/// The messages in one of the orders that Kafka allows: runs of random length from random partitions.
fn shuffled<'m>(messages: Vec<&'m Message>, random: &mut StdRng) -> Vec<&'m Message> {
    let mut by_partition: BTreeMap<i32, VecDeque<&Message>> = BTreeMap::new();
    for message in messages {
        by_partition
            .entry(message.partition)
            .or_default()
            .push_back(message);
    }

    let mut partitions = Vec::from_iter(by_partition.into_values());
    let mut ordered = Vec::new();
    while !partitions.is_empty() {
        let chosen = random.random_range(0..partitions.len());
        let partition = &mut partitions[chosen];
        let length = random.random_range(1..=2 * partition.len()).min(partition.len());
        ordered.extend(partition.drain(..length));
        partitions.retain(|partition| !partition.is_empty());
    }
    ordered
}

impl Consumer {
    /// Reads all messages, with the partitions in a random order.
    pub(super) fn read(messages: &[Message], random: &mut StdRng) -> anyhow::Result<Self> {
        let mut consumer = Self::default();
        let parts = split_at_renames(messages).into_iter();
        for message in parts.flat_map(|part| shuffled(part, random)) {
            consumer
                .apply(message)
                .with_context(|| format!("cannot apply {message:?}"))?;
        }
        Ok(consumer)
    }

    fn apply(&mut self, message: &Message) -> anyhow::Result<()> {
        let partition = message.partition;
        let rows = self.0.entry(message.table.clone()).or_default();

        match &message.effect {
            Effect::Change { before, after } => {
                let has_key = |row: &NamedRow| row.contains_key("id");
                ensure!(before.iter().chain(after).all(has_key), "the row has no key");

                // An update says nothing of its old key, unless no message of the table has a row's key.
                if let Some(before) = before
                    .as_ref()
                    .filter(|_| after.is_none() || message.is_keyed_by_name)
                {
                    rows.remove(&key(before));
                }
                if let Some(columns) = after.clone() {
                    rows.insert(key(&columns), ConsumedRow { partition, columns });
                }
            }
            Effect::Truncate => rows.retain(|_, row| row.partition != partition),
            Effect::Statement(statement) => self.apply_ddl(message, statement),
        }
        Ok(())
    }

    /// A statement comes by every partition, and concerns the rows that came by the same.
    fn apply_ddl(&mut self, message: &Message, statement: &str) {
        match DdlEffect::of(statement) {
            Some(DdlEffect::RenameTable { old, new }) => {
                let rows = self.0.entry(old).or_default();
                let (renamed, others): (BTreeMap<_, _>, _) = std::mem::take(rows)
                    .into_iter()
                    .partition(|(_, row)| row.partition == message.partition);
                *rows = others;
                self.0.entry(new).or_default().extend(renamed);
            }
            Some(DdlEffect::Alter { table, column }) => {
                let rows = self.0.entry(table).or_default().values_mut();
                for row in rows.filter(|row| row.partition == message.partition) {
                    column.apply(&mut row.columns);
                }
            }
            None => {}
        }
    }

    /// The rows with the source's present columns, and with its empty tables, which no message shows. A column that a row
    /// lacks is NULL.
    pub(super) fn with_columns_of(mut self, source: &RowsByTable) -> RowsByTable {
        self.0.retain(|_, rows| !rows.is_empty());
        let mut content: RowsByTable = source.keys().map(|table| (table.clone(), Vec::new())).collect();

        for (table, consumed) in self.0 {
            let example = source.get(&table).and_then(|rows| rows.first());
            let mut rows: Vec<NamedRow> = consumed
                .into_values()
                .map(|row| align(row.columns, example))
                .collect();
            rows.sort();
            content.insert(table, rows);
        }
        content
    }
}

fn align(row: NamedRow, example: Option<&NamedRow>) -> NamedRow {
    let Some(example) = example else {
        return row;
    };
    let value = |column: &String| row.get(column).cloned().unwrap_or_else(|| "NULL".to_owned());
    example
        .keys()
        .map(|column| (column.clone(), value(column)))
        .collect()
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn row(price: &str) -> NamedRow {
        NamedRow::from([
            ("id".to_owned(), "1".to_owned()),
            ("price".to_owned(), price.to_owned()),
        ])
    }

    /// The prices with which consumers end if a row's update follows a RENAME in another partition than its insert.
    fn final_prices(is_keyed_by_name: bool) -> BTreeSet<String> {
        let message = |table: &str, partition, effect| Message {
            table: table.to_owned(),
            partition,
            is_keyed_by_name,
            effect,
        };
        let rename = || Effect::Statement("RENAME TABLE t1 TO t2".to_owned());
        let messages = [
            message(
                "t1",
                0,
                Effect::Change {
                    before: None,
                    after: Some(row("old")),
                },
            ),
            message("t1", 0, rename()),
            message("t1", 2, rename()),
            message(
                "t2",
                2,
                Effect::Change {
                    before: Some(row("old")),
                    after: Some(row("new")),
                },
            ),
        ];

        (0..20)
            .map(|seed| Consumer::read(&messages, &mut StdRng::seed_from_u64(seed)).unwrap())
            .map(|consumer| consumer.with_columns_of(&RowsByTable::new())["t2"][0]["price"].clone())
            .collect()
    }

    #[test]
    fn it_waits_at_a_rename_only_for_a_table_that_is_keyed_by_its_name() {
        assert_eq!(Vec::from_iter(final_prices(true)), ["new"]);
        assert_eq!(Vec::from_iter(final_prices(false)), ["new", "old"]);
    }
}
