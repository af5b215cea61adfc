//! Writes the results of a verification run to the destination.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{Record, RecordWriter, TableName};
use parking_lot::Mutex;

use super::{
    difference::Difference,
    journal::{JournalState, TableJournal},
    packing::{encode, pack},
    run::{DONE_LIST, RUNS_LIST, RunManifest, RunResults, VERSION, VerifyResults, list, table_list},
    table_result::{RunSummary, TableResult, TableVerdict},
};
use crate::{RunScope, VerifyError};

/// Records that are written in one transaction: some hundred KiB.
pub(super) const RECORDS_PER_TRANSACTION: usize = 8;
/// Table results, which are small, that are written in one transaction.
const RESULTS_PER_TRANSACTION: usize = 500;

/// Writes the results of a run, under the claim of its component.
#[derive(Clone, Debug)]
pub(crate) struct ResultRecorder {
    run: RunResults,
    writer: Arc<dyn RecordWriter>,
    /// An earlier owner may have left records of the run's tables.
    is_resumed: bool,
    /// The tables whose journals this owner has opened.
    journals: Arc<Mutex<BTreeSet<usize>>>,
    /// The results of equal tables that await [`Self::flush`].
    pending: Arc<tokio::sync::Mutex<Vec<Record>>>,
}

/// Puts records, some at a time.
pub(super) async fn put(writer: &dyn RecordWriter, records: &[Record]) -> Result<(), VerifyError> {
    for part in records.chunks(RECORDS_PER_TRANSACTION) {
        writer.put(part).await.map_err(VerifyError::Records)?;
    }
    Ok(())
}

pub(super) async fn remove_all(writer: &dyn RecordWriter, list: &str) -> Result<(), VerifyError> {
    let removed = writer.remove_below(list, u64::MAX).await;
    removed.map_err(VerifyError::Records)
}

/// Appends the tables that an interrupted run lacks, which replicated DDL may have created since it began.
async fn add_new_tables(
    run: &mut RunResults,
    writer: &dyn RecordWriter,
    mut tables: Vec<(TableName, TableName)>,
) -> Result<(), VerifyError> {
    let known: BTreeSet<_> = run.tables.iter().collect();
    tables.retain(|names| !known.contains(names));
    if tables.is_empty() {
        return Ok(());
    }

    let records = naming_records(run.number, run.scope, run.tables.len(), &tables)?;
    writer.put(&records).await.map_err(VerifyError::Records)?;
    Arc::make_mut(&mut run.tables).extend(tables);
    Ok(())
}

/// The records that name a run's tables from the place `first` on, and then its manifest.
fn naming_records(
    run: u32,
    scope: RunScope,
    first: usize,
    tables: &[(TableName, TableName)],
) -> Result<Vec<Record>, VerifyError> {
    let mut records = Vec::new();
    // Each record names a table at least, so no earlier one has these numbers.
    for (number, content) in (first as u64..).zip(pack(tables)?) {
        records.push(Record {
            list: list(run, "tables"),
            number,
            content,
        });
    }

    let manifest = RunManifest {
        version: VERSION,
        scope,
        tables: first + tables.len(),
    };
    records.push(Record {
        list: RUNS_LIST.to_owned(),
        number: u64::from(run),
        content: encode(&manifest)?,
    });
    Ok(records)
}

impl ResultRecorder {
    fn new(run: RunResults, writer: Arc<dyn RecordWriter>, is_resumed: bool) -> Self {
        Self {
            run,
            writer,
            is_resumed,
            journals: Arc::default(),
            pending: Arc::default(),
        }
    }

    /// Begins a run, or takes up the one with this number that was begun before: its tables then have the order in which it
    /// was begun ([`RunResults::places`]), whichever they are given in now. New tables follow them.
    ///
    /// # Errors
    /// When the number was begun with another scope, or with a table that is not given.
    pub(crate) async fn begin(
        results: &VerifyResults,
        writer: Arc<dyn RecordWriter>,
        number: u32,
        scope: RunScope,
        tables: Vec<(TableName, TableName)>,
    ) -> Result<Self, VerifyError> {
        if let Some(mut run) = results.find(number).await? {
            let given: BTreeSet<_> = tables.iter().collect();
            if run.scope != scope || !run.tables.iter().all(|names| given.contains(names)) {
                let message =
                    format!("verification run {number} was begun with another scope or other tables");
                return Err(VerifyError::Unknown(message));
            }
            add_new_tables(&mut run, writer.as_ref(), tables).await?;
            return Ok(Self::new(run, writer, true));
        }
        let names = list(number, "tables");
        // Remove the records of an interrupted start.
        remove_all(writer.as_ref(), &names).await?;
        let records = naming_records(number, scope, 0, &tables)?;
        put(writer.as_ref(), &records).await?;
        let run = RunResults {
            records: results.records.clone(),
            number,
            scope,
            tables: Arc::new(tables),
        };
        Ok(Self::new(run, writer, false))
    }

    /// The results written so far.
    pub(crate) fn results(&self) -> &RunResults {
        &self.run
    }

    /// Whether an earlier owner has left a journal of the table with this fingerprint.
    pub(crate) async fn has_journal(&self, table: usize, fingerprint: &str) -> Result<bool, VerifyError> {
        let entries = table_list(self.run.number, "journal", table);
        Ok(self.is_resumed && TableJournal::exists(self.run.records.as_ref(), &entries, fingerprint).await?)
    }

    /// Opens a table's journal.
    pub(crate) async fn journal(
        &self,
        table: usize,
        fingerprint: &str,
    ) -> Result<(TableJournal, JournalState), VerifyError> {
        let lists = [
            table_list(self.run.number, "journal", table),
            table_list(self.run.number, "candidates", table),
        ];
        if self.journals.lock().insert(table) && !self.is_resumed {
            return Ok((
                TableJournal::empty(self.writer.clone(), lists, fingerprint)?,
                JournalState::default(),
            ));
        }
        TableJournal::open(self.run.records.as_ref(), self.writer.clone(), lists, fingerprint).await
    }

    /// Ends a table: differences first, then the result that says they are complete. That of an equal table awaits [`Self::flush`].
    pub(crate) async fn end_table(
        &self,
        table: usize,
        result: &TableResult,
        differences: &[Difference],
    ) -> Result<(), VerifyError> {
        let (run, writer) = (self.run.number, self.writer.as_ref());
        let found = table_list(run, "differences", table);
        // Remove the records of an interrupted `end_table`.
        if self.is_resumed {
            remove_all(writer, &found).await?;
        }
        let record = |(n, content)| Record {
            list: found.clone(),
            number: n,
            content,
        };
        let mut records: Vec<Record> = (0..).zip(pack(differences)?).map(record).collect();
        let is_equal = result.verdict == TableVerdict::Consistent;
        let result = Record {
            list: list(run, "result"),
            number: table as u64,
            content: encode(result)?,
        };
        if is_equal {
            self.pending.lock().await.push(result);
            return Ok(());
        }
        records.push(result);
        put(writer, &records).await
    }

    /// Writes the results of the equal tables that have ended. Cancel safe.
    pub(crate) async fn flush(&self) -> Result<(), VerifyError> {
        let mut pending = self.pending.lock().await;
        for part in pending.chunks(RESULTS_PER_TRANSACTION) {
            self.writer.put(part).await.map_err(VerifyError::Records)?;
        }
        pending.clear();
        Ok(())
    }

    /// Ends the run. What no later run can ask for is removed: journals, and after a run over all rows the
    /// runs before it.
    pub(crate) async fn end(&self, summary: &RunSummary) -> Result<(), VerifyError> {
        let (run, writer) = (self.run.number, self.writer.as_ref());
        let done = Record {
            list: DONE_LIST.to_owned(),
            number: u64::from(run),
            content: encode(summary)?,
        };
        put(writer, &[done]).await?;
        let mut groups = Vec::new();
        if self.is_resumed || !self.journals.lock().is_empty() {
            groups.extend([list(run, "journal"), list(run, "candidates")]);
        }
        let results = VerifyResults {
            records: self.run.records.clone(),
        };
        if self.run.scope == RunScope::All {
            let earlier = results.runs().await?.into_iter().filter(|n| *n < run);
            groups.extend(earlier.map(|n| n.to_string()));
        }
        for group in groups {
            writer.remove_lists(&group).await.map_err(VerifyError::Records)?;
        }
        if self.run.scope == RunScope::All {
            for runs in [DONE_LIST, RUNS_LIST] {
                let removed = writer.remove_below(runs, u64::from(run)).await;
                removed.map_err(VerifyError::Records)?;
            }
        }
        Ok(())
    }
}
