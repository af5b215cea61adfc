//! The baseline for incremental apply: sends the backlog's changes as SQL statements that were built in advance.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, ensure};

use super::{DATABASE, ExternalTool, TABLES};
use oms_testbed::Server;

const CONNECTIONS: usize = 2;
/// Source transactions in one destination transaction of each connection.
const TRANSACTIONS: u64 = 1_000;
/// Statements name a multiple of so many rows: OceanBase keeps a plan for each number of rows.
const STEP: usize = 8;
/// The columns after the key.
const COLUMNS: [&str; 3] = ["k", "c", "pad"];

/// The statements of each connection.
pub(super) type ReadyStatements = [Vec<String>; CONNECTIONS];

/// The changes to write.
#[derive(Debug)]
pub(super) struct StatementBaseline {
    batches: Vec<RowUpdates>,
    /// Row changes in the log.
    pub(super) changes: u64,
    /// Rows that are written.
    pub(super) rows: usize,
}

/// The literals of the columns that were set.
type ColumnLiterals = [Option<String>; COLUMNS.len()];
/// By table and id.
type RowUpdates = BTreeMap<(String, usize), ColumnLiterals>;

impl StatementBaseline {
    /// From the log files of a stopped load, beginning with `first`. Every transaction of the load leaves all rows in place,
    /// so the last value of each column that was set is all there is to write.
    pub(super) async fn read(folder: &Path, first: &str) -> anyhow::Result<Self> {
        let mut files: Vec<_> = std::fs::read_dir(folder)?
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .filter(|name| name.starts_with("binlog.0") && name.as_str() >= first)
            .collect();
        files.sort();
        let mut bare = Self {
            batches: Vec::new(),
            changes: 0,
            rows: 0,
        };
        let mut batch = RowUpdates::new();
        let mut transactions = 0;
        for file in files {
            let tool = ExternalTool::new("mysqlbinlog")
                .args(["--no-defaults", "--base64-output=DECODE-ROWS", "-v"])
                .arg(folder.join(file));
            let text = tool.run_for_output().await?.output;
            let (mut table, mut after) = (String::new(), false);
            let (mut before, mut values) = (Vec::new(), Vec::new());
            for line in text.lines() {
                if let Some(value) = line.strip_prefix("###   @") {
                    let image = if after { &mut values } else { &mut before };
                    image.extend(value.split_once('=').map(|(_, value)| value));
                    if let [id, _, _, _] = values.as_slice() {
                        let row = batch.entry((table.clone(), id.parse()?)).or_default();
                        for (set, (at, value)) in row.iter_mut().zip(values.iter().enumerate().skip(1)) {
                            if before.get(at) != Some(value) {
                                *set = Some((*value).to_owned());
                            }
                        }
                        values.clear();
                    }
                } else if let Some(rest) = line.strip_prefix("### ") {
                    match rest.split(' ').next().unwrap_or_default() {
                        "WHERE" => after = false,
                        "SET" => after = true,
                        _ => {
                            bare.changes += 1;
                            before.clear();
                            table = rest.rsplit('`').nth(1).unwrap_or_default().to_owned();
                        }
                    }
                } else if line.starts_with("COMMIT") {
                    transactions += 1;
                    if transactions % TRANSACTIONS == 0 {
                        bare.batches.push(std::mem::take(&mut batch));
                    }
                }
            }
        }
        bare.batches.push(batch);
        bare.rows = bare.batches.iter().map(RowUpdates::len).sum();
        ensure!(bare.rows > 0, "the log holds no change");
        Ok(bare)
    }

    /// The statements of one connection, which has tables of its own. Rows in which the same columns are set go together.
    fn statements_of(&self, connection: usize, most_rows: usize) -> Vec<String> {
        let own: Vec<_> = TABLES.into_iter().skip(connection).step_by(CONNECTIONS).collect();
        let mut statements = Vec::new();
        for batch in &self.batches {
            let mut alike: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for ((table, id), values) in batch {
                let set = values.each_ref().map(Option::is_some);
                if own.contains(&table.as_str()) && set.contains(&true) {
                    alike.entry((table, set)).or_default().push((*id, values));
                }
            }
            statements.push("BEGIN".to_owned());
            for ((table, _), rows) in alike {
                statements.extend(rows.chunks(most_rows).map(|rows| update(table, rows)));
            }
            statements.push("COMMIT".to_owned());
        }
        statements
    }

    /// Statements of at most so many rows.
    pub(super) fn statements(&self, most_rows: usize) -> ReadyStatements {
        std::array::from_fn(|at| self.statements_of(at, most_rows))
    }
}

/// Executes ready statements; the seconds that it takes.
pub(super) async fn run(server: &Server, [one, two]: &ReadyStatements) -> anyhow::Result<f64> {
    let begun = Instant::now();
    tokio::try_join!(replay(server, one), replay(server, two)).context("replaying")?;
    Ok(begun.elapsed().as_secs_f64())
}

fn update(table: &str, rows: &[(usize, &ColumnLiterals)]) -> String {
    // The same row once more changes nothing.
    let named = || rows.iter().cycle().take(rows.len().next_multiple_of(STEP));
    let mut sets = Vec::new();
    for (at, column) in COLUMNS.iter().enumerate() {
        let branches: String = named()
            .filter_map(|(id, values)| Some(format!(" WHEN {id} THEN {}", values.get(at)?.as_ref()?)))
            .collect();
        if !branches.is_empty() {
            sets.push(format!("{column}=CASE id{branches} END"));
        }
    }
    let ids: Vec<_> = named().map(|(id, _)| id.to_string()).collect();
    format!(
        "UPDATE {DATABASE}.{table} SET {} WHERE id IN ({})",
        sets.join(","),
        ids.join(",")
    )
}

async fn replay(server: &Server, statements: &[String]) -> anyhow::Result<()> {
    let mut client = server.client().await?;
    for statement in statements {
        client.query_drop(statement).await?;
    }
    Ok(client.close().await?)
}
