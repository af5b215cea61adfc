//! Writes extreme values and defaults to the scratch table, and reads them back.

use std::time::{Duration, Instant};

use oms_core::{Failure, TableName, listed};
use oms_schema::{Flavor, TableDefinition, ValueTrial};

use super::{CONCURRENT_REHEARSAL_ERRORS, RehearsalSession, scratch::fatal_failure};
use crate::server::{StatementRefusal, StatementResult};

/// Trials that share a table, because DDL is slow.
const TRIALS_PER_TABLE: usize = 60;
/// No further table is created after this time.
const TIME_BUDGET: Duration = Duration::from_secs(45);

/// The result of a group of trials.
enum GroupOutcome {
    /// The rows, with one value for each trial.
    Read(Vec<Vec<String>>),
    TableRefused(StatementRefusal),
    RowRefused(StatementRefusal),
}

/// The statements for a group of trials.
struct GroupStatements {
    create: String,
    inserts: Vec<String>,
    select: String,
}

impl GroupStatements {
    fn new(trials: &[ValueTrial], table: &TableName, flavor: Flavor) -> Self {
        let mut definition = TableDefinition::default();
        definition.options.engine = (flavor != Flavor::OceanBase).then(|| "InnoDB".to_owned());
        definition.options.charset = Some("utf8mb4".to_owned());
        let (mut selected, mut literals) = (Vec::new(), Vec::new());
        for (at, trial) in trials.iter().enumerate() {
            let name = format!("c{at}");
            definition.columns.push(trial.column(&name));
            selected.push(trial.selection(&name));
            literals.push(trial.literals());
        }
        let insert = |row: usize| {
            let values: Vec<&str> = literals
                .iter()
                .map(|column| column.get(row).map_or("NULL", String::as_str))
                .collect();
            format!("INSERT INTO {table} VALUES ({row}, {})", values.join(", "))
        };
        let rows = literals.iter().map(Vec::len).max().unwrap_or(0);
        let head = format!("CREATE TABLE {table} (");
        let keyed = format!("{head}id INT NOT NULL PRIMARY KEY,");
        Self {
            create: definition.to_sql(table, flavor).replacen(&head, &keyed, 1),
            inserts: (0..rows).map(insert).collect(),
            select: format!("SELECT {} FROM {table} ORDER BY id", selected.join(", ")),
        }
    }
}

impl RehearsalSession<'_> {
    /// A group that is refused is halved, until the refusal belongs to one trial.
    pub(super) async fn values(&mut self, mut trials: Vec<ValueTrial>) -> Result<(), Failure> {
        let lacking = &self.findings.lacking;
        trials.retain(|trial| !trial.construct().is_some_and(|c| lacking.contains_key(&c)));
        let mut groups: Vec<&[ValueTrial]> = trials.chunks(TRIALS_PER_TABLE).collect();
        let (began, mut kept, mut late) = (Instant::now(), 0usize, 0usize);
        while let Some(group) = groups.pop() {
            if began.elapsed() >= TIME_BUDGET {
                late += group.len();
                continue;
            }
            match (self.group(group).await?, group) {
                (GroupOutcome::Read(rows), _) => {
                    for (at, trial) in group.iter().enumerate() {
                        let read: Vec<&str> = rows
                            .iter()
                            .filter_map(|row| row.get(at))
                            .map(String::as_str)
                            .collect();
                        match trial.change(&read) {
                            Some(change) => self.report_unfit(trial, &change),
                            None => kept += 1,
                        }
                    }
                }
                (GroupOutcome::RowRefused(refusal), [trial]) => {
                    self.report_unfit(trial, &refusal.to_string())
                }
                // Schema migration stops at such a column, before any row is copied.
                (GroupOutcome::TableRefused(refusal), [trial]) => {
                    self.findings
                        .unchecked
                        .push(describe_trial(trial, &refusal.to_string()));
                }
                _ => {
                    let (first, second) = group.split_at(group.len() / 2);
                    groups.extend([second, first]);
                }
            }
        }
        if kept > 0 {
            let message = format!("extreme values of column types, and defaults ({kept})");
            self.findings.accepted.push(message);
        }
        if late > 0 {
            let message = format!("extreme values of column types, and defaults ({late}): out of time");
            self.findings.unchecked.push(message);
        }
        Ok(())
    }

    fn report_unfit(&mut self, trial: &ValueTrial, why: &str) {
        let list = match trial.is_default() {
            true => &mut self.findings.unfit_defaults,
            false => &mut self.findings.unfit_types,
        };
        list.push(describe_trial(trial, why));
    }

    async fn group(&mut self, trials: &[ValueTrial]) -> Result<GroupOutcome, Failure> {
        let statements = GroupStatements::new(trials, &self.scratch.name, self.flavor);
        if let Err(refusal) = self.server.execute(&statements.create).await? {
            return Ok(GroupOutcome::TableRefused(refusal));
        }
        // Rows that are rolled back reach no log that another project reads.
        self.server
            .execute("START TRANSACTION")
            .await?
            .map_err(fatal_failure)?;
        let read = self.write_and_read(&statements).await?;
        self.server.execute("ROLLBACK").await?.map_err(fatal_failure)?;
        self.scratch.remove(&mut self.server).await?;
        match read {
            Ok(rows) => Ok(GroupOutcome::Read(rows)),
            Err(refusal) if CONCURRENT_REHEARSAL_ERRORS.contains(&refusal.code) => {
                Err(fatal_failure(refusal))
            }
            Err(refusal) => Ok(GroupOutcome::RowRefused(refusal)),
        }
    }

    async fn write_and_read(&mut self, statements: &GroupStatements) -> StatementResult<Vec<Vec<String>>> {
        match self.server.execute_all(&statements.inserts).await? {
            Ok(()) => self.server.rows(&statements.select).await,
            Err(refusal) => Ok(Err(refusal)),
        }
    }
}

fn describe_trial(trial: &ValueTrial, why: &str) -> String {
    format!("{} ({why}) of {}", trial.label(), listed(&trial.columns))
}
