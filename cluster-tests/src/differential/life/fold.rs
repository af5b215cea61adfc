//! Folds messages of the format `default` into tables, as a consumer would.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use oms_testbed::NamedRow;
use serde_json::Value;

use super::{judge::RowsByTable, workload::is_initial_value};

/// The key of every table that goes to Kafka.
const KEY: &str = "id";

/// The rows of each table by their key. A row has the columns of its last message.
#[derive(Default)]
pub(super) struct FoldedTables(BTreeMap<String, BTreeMap<String, NamedRow>>);

fn table(message: &Value) -> anyhow::Result<String> {
    let name = message["allMetaData"]["table_name"].as_str();
    Ok(name.context("the message names no table")?.to_owned())
}

/// The row in `prevStruct` or `postStruct`, if there is one.
fn image(member: &Value) -> Option<NamedRow> {
    let text = |value: &Value| match value {
        Value::Null => "NULL".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let columns = member.as_object()?.iter();
    Some(columns.map(|(name, value)| (name.clone(), text(value))).collect())
}

fn key(row: &NamedRow) -> anyhow::Result<String> {
    row.get(KEY).cloned().context("the row has no key")
}

/// Every old and new row in the messages, with its table.
pub(super) fn row_images(messages: &[Value]) -> anyhow::Result<Vec<(String, NamedRow)>> {
    let mut rows = Vec::new();
    for message in messages.iter().filter(|message| message["recordType"] != "DDL") {
        for row in [image(&message["prevStruct"]), image(&message["postStruct"])]
            .into_iter()
            .flatten()
        {
            rows.push((table(message)?, row));
        }
    }
    Ok(rows)
}

/// One line for each message, for the trace.
pub(super) fn listing(messages: &[Value]) -> String {
    let line = |message: &Value| {
        format!(
            "{} {} {} -> {}",
            message["recordType"],
            message["allMetaData"]["table_name"],
            message["prevStruct"],
            message["postStruct"]
        )
    };
    messages.iter().map(line).collect::<Vec<String>>().join("\n")
}

impl FoldedTables {
    pub(super) fn fold(messages: &[Value]) -> anyhow::Result<Self> {
        let mut tables = Self::default();
        for message in messages {
            tables
                .apply(message)
                .with_context(|| format!("cannot fold {message}"))?;
        }
        Ok(tables)
    }

    fn apply(&mut self, message: &Value) -> anyhow::Result<()> {
        match message["recordType"].as_str() {
            Some("DDL") => self.apply_ddl(message),
            Some("ROW" | "INSERT" | "UPDATE" | "DELETE") => {
                let rows = self.0.entry(table(message)?).or_default();
                if let Some(old) = image(&message["prevStruct"]) {
                    rows.remove(&key(&old)?);
                }
                if let Some(new) = image(&message["postStruct"]) {
                    rows.insert(key(&new)?, new);
                }
                Ok(())
            }
            _ => bail!("unknown record type"),
        }
    }

    /// Added and dropped columns are left to [`Self::with_columns_of`], because from PostgreSQL no message announces them.
    fn apply_ddl(&mut self, message: &Value) -> anyhow::Result<()> {
        let statement = message["postStruct"]["ddl"].as_str();
        let tokens: Vec<&str> = statement.context("no statement")?.split_whitespace().collect();
        match (message["allMetaData"]["ddlType"].as_str(), tokens.as_slice()) {
            (Some("TRUNCATE_TABLE" | "DROP_TABLE"), _) => {
                self.0.remove(&table(message)?);
            }
            (Some("RENAME_TABLE"), [.., old, "TO", new]) => {
                let rows = self.0.remove(*old).unwrap_or_default();
                self.0.insert((*new).to_owned(), rows);
            }
            (Some("ALTER_TABLE"), [.., "CHANGE", old, new, _type]) => {
                for row in self.0.entry(table(message)?).or_default().values_mut() {
                    if let Some(value) = row.remove(*old) {
                        row.insert((*new).to_owned(), value);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The folded rows with the source's present columns, and with its empty tables, which no message shows.
    pub(super) fn with_columns_of(mut self, source: &RowsByTable) -> RowsByTable {
        self.0.retain(|_, rows| !rows.is_empty());
        let mut content: RowsByTable = source.keys().map(|table| (table.clone(), Vec::new())).collect();
        for (table, folded) in self.0 {
            let present = source.get(&table).map(Vec::as_slice).unwrap_or_default();
            let mut rows = Vec::new();
            for row in folded.into_values() {
                rows.push(
                    match present.iter().find(|other| other.get(KEY) == row.get(KEY)) {
                        Some(source_row) => align(&row, source_row),
                        None => row,
                    },
                );
            }
            rows.sort();
            content.insert(table, rows);
        }
        content
    }
}

/// Leaves out dropped columns. A column that the row lacks is filled in only if it still has the value that ADD COLUMN gave it.
fn align(row: &NamedRow, source_row: &NamedRow) -> NamedRow {
    let mut aligned = NamedRow::new();
    for (column, source_value) in source_row {
        let initial = is_initial_value(source_value).then_some(source_value);
        if let Some(value) = row.get(column).or(initial) {
            aligned.insert(column.clone(), value.clone());
        }
    }
    aligned
}
