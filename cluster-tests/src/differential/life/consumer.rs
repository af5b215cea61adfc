//! A plain consumer: it upserts and deletes rows by key, applies DDL messages, and knows nothing that no message says.

use std::collections::{BTreeMap, VecDeque};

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

/// The messages in one of the orders that Kafka allows: runs of random length from random partitions.
fn shuffled<'m>(messages: &'m [Message], random: &mut StdRng) -> Vec<&'m Message> {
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
        for message in shuffled(messages, random) {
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
                if let Some(before) = before {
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
