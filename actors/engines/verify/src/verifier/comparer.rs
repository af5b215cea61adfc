//! Runs a verification of a destination that cannot be read by key, such as a topic.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use oms_core::{Failure, TablePair};

use super::{VerifyPlan, failed};
use crate::{
    Difference, DifferenceKind, ReadThrottle, TableResult, TableStage, TableVerdict, VerifyError,
    progress::TableProgressCell, results::ResultRecorder,
};

/// Compares whole tables in place of the scan by chunks.
#[async_trait]
pub trait TableComparer: Send + Sync {
    /// Names where the destination keeps a table. Tables of one place are compared together.
    fn place(&self, table: &TablePair) -> String;

    /// Compares all rows of the tables of a place, and returns their outcomes in the same order.
    ///
    /// # Errors
    /// A transient one interrupts the run. Any other ends these tables.
    async fn compare(
        &self,
        plan: &VerifyPlan,
        tables: &[TablePair],
        throttle: &ReadThrottle,
    ) -> Result<Vec<TableComparison>, Failure>;
}

/// The outcome of comparing a table.
#[derive(Debug, Default)]
pub struct TableComparison {
    /// Rows of the source, and rows that only the destination has.
    pub rows: u64,
    /// The proven differences.
    pub differences: Vec<Difference>,
    /// Why the comparison is incomplete. With the code `OMS-VERIFY-0001` it is complete, and this is the cause of its differences.
    pub failure: Option<Failure>,
}

/// A table with its place in the run.
pub(super) type NumberedTable = (usize, TablePair, Arc<TableProgressCell>);

fn result_of(pair: &TablePair, compared: &TableComparison) -> TableResult {
    let count = |kind: DifferenceKind| -> u64 {
        let found = compared.differences.iter().filter(|d| d.kind == kind);
        found
            .map(|d| d.source_count.abs_diff(d.destination_count).max(1))
            .sum()
    };
    let result = TableResult {
        verdict: match compared.differences.is_empty() {
            true => TableVerdict::Consistent,
            false => TableVerdict::Different,
        },
        rows: compared.rows,
        source_only: count(DifferenceKind::SourceOnly),
        destination_only: count(DifferenceKind::DestinationOnly),
        mismatched: count(DifferenceKind::Mismatched),
        ..TableResult::unfinished(pair.source.name.clone(), pair.destination.name.clone())
    };
    match &compared.failure {
        Some(cause) if cause.code() == oms_core::codes::verify::DIFFERENCES && result.differences() > 0 => {
            TableResult {
                verdict: TableVerdict::Different,
                ..failed(result, cause)
            }
        }
        Some(failure) => failed(result, failure),
        None => result,
    }
}

/// Compares and ends the tables, one place at a time.
pub(super) async fn compare_tables(
    plan: &VerifyPlan,
    comparer: &dyn TableComparer,
    recorder: &ResultRecorder,
    throttle: &ReadThrottle,
    tables: Vec<NumberedTable>,
) -> Result<(), VerifyError> {
    let mut places: BTreeMap<String, Vec<NumberedTable>> = BTreeMap::new();
    for table in tables {
        places.entry(comparer.place(&table.1)).or_default().push(table);
    }
    for tables in places.into_values() {
        let mut pairs = Vec::new();
        for (_, pair, cell) in &tables {
            cell.set_stage(TableStage::Comparing);
            pairs.push(pair.clone());
        }
        let outcomes = match comparer.compare(plan, &pairs, throttle).await {
            Ok(outcomes) => outcomes,
            Err(failure) if failure.is_transient() || failure.is_fenced() => return Err(failure.into()),
            Err(failure) => {
                let ended = |_| TableComparison {
                    failure: Some(Failure::new(failure.code(), failure.detail())),
                    ..TableComparison::default()
                };
                (0..pairs.len()).map(ended).collect()
            }
        };
        for ((number, pair, cell), compared) in tables.into_iter().zip(outcomes) {
            let result = result_of(&pair, &compared);
            recorder.end_table(number, &result, &compared.differences).await?;
            cell.end(result);
        }
    }
    Ok(())
}
