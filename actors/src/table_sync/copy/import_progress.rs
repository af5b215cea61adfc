//! Reports the progress and the result of a copy to the user.

use std::{sync::Arc, time::Duration};

use oms_copy::{ImportReport, ImportTuning, ImportWorkers, Importer, TableProgress, TableState};
use oms_core::{Failure, counted};
use oms_proto::v1::{StepState, TableCounts};
use oms_transform::FilterCounters;

use crate::{Context, LiveOption, RetriedError};

/// Failed tables that are named in the component's error.
const MAX_NAMED_TABLES: usize = 5;

/// A line about the import, or the failure of its first table that failed.
pub(crate) fn verdict(report: &ImportReport) -> Result<String, Failure> {
    if let Some(failure) = combined_failure(report) {
        return Err(failure);
    }

    let rows: u64 = report.tables.iter().map(|t| t.rows).sum();
    let conflicts: u64 = report.tables.iter().map(|t| t.conflicts).sum();
    let kept = if conflicts > 0 {
        format!(
            ", {} kept as they were at the destination",
            counted(conflicts, "row")
        )
    } else {
        String::new()
    };

    Ok(format!(
        "{} in {}{kept}",
        counted(rows, "row"),
        counted(report.tables.len(), "table")
    ))
}

/// The failure of the first table that failed, with a message that also names the next ones.
fn combined_failure(report: &ImportReport) -> Option<Failure> {
    let failed: Vec<_> = report
        .tables
        .iter()
        .filter_map(|table| Some((&table.table, table.failure.as_ref()?)))
        .collect();
    let &(first_table, first) = failed.first()?;

    // A failure may name its table already, and the message names each table once.
    let prefix = format!("{first_table}: ");
    let detail = first.detail().strip_prefix(&prefix).unwrap_or(first.detail());
    let mut message = format!("{prefix}{detail}");
    for (table, failure) in failed.iter().take(MAX_NAMED_TABLES).skip(1) {
        let failure = failure.to_string().replacen(&format!(": {table}: "), ": ", 1);
        message.push_str(&format!("; {table}: {failure}"));
    }
    if failed.len() > MAX_NAMED_TABLES {
        let unnamed = failed.len() - MAX_NAMED_TABLES;
        message.push_str(&format!("; and {unnamed} more tables"));
    }

    let failure = Failure::new(first.code(), message);
    Some(failure.with_fields_of(first).of_table(first_table))
}

/// Summarizes what filters excluded, with a leading comma; empty if nothing.
pub(crate) fn left_out_summary(left_out: Option<&FilterCounters>) -> String {
    match left_out.map(|l| l.read().words()) {
        Some(summary) if !summary.is_empty() => format!(", {summary}"),
        _ => String::new(),
    }
}

/// How often progress is published.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Publishes progress, and passes on changes of the tuning, until dropped.
pub(crate) async fn follow(
    context: &Context,
    importer: &Importer,
    tuning: &LiveOption<ImportTuning>,
    left_out: Option<&FilterCounters>,
) -> ! {
    let mut tick = tokio::time::interval(PROGRESS_INTERVAL);
    let mut known = tuning.now();
    let mut was_held_back = false;

    loop {
        tick.tick().await;

        let now = tuning.now();
        if now != known {
            known = now;
            importer.tune(now);
            context.log.info(format!("goes on with {}", tuning_summary(&now)));
        }

        let reason = importer.held_back();
        match &reason {
            Some(reason) if !was_held_back => context.log.warn(format!("held back: {reason}")),
            None if was_held_back => context.log.info("no longer held back"),
            _ => {}
        }
        was_held_back = reason.is_some();

        let waits = importer.progress();
        let tick_ms = PROGRESS_INTERVAL.as_millis() as u64;
        context.progress.update(|p| {
            p.reading_ms += waits.reading.now() * tick_ms;
            p.writing_ms += waits.writing.now() * tick_ms;
        });
        publish(context, importer, left_out);
    }
}

/// Workers and limits for people.
fn tuning_summary(tuning: &ImportTuning) -> String {
    let mut summary = match tuning.workers {
        ImportWorkers::Fixed(1) => "1 worker".to_owned(),
        ImportWorkers::Fixed(n) => format!("{n} workers"),
        ImportWorkers::Auto(most) => format!("up to {most} workers, as many as make it faster"),
    };

    for (limit, unit) in [
        (tuning.rows_per_second, "rows/s"),
        (tuning.bytes_per_second, "bytes/s"),
    ] {
        if let Some(limit) = limit {
            summary.push_str(&format!(", at most {limit} {unit}"));
        }
    }
    if let Some(lag) = tuning.replica_lag {
        summary.push_str(&format!(", replica lag at most {} s", lag.as_secs()));
    }
    summary
}

/// Copies the importer's log lines and counters to the component's log and progress.
pub(crate) fn publish(context: &Context, importer: &Importer, left_out: Option<&FilterCounters>) {
    for line in importer.progress().take_log_lines() {
        context.log.info(line);
    }

    let tables = importer.progress().read();
    let running: Vec<_> = tables
        .iter()
        .filter(|t| t.state == TableState::Running)
        .map(|t| t.table.to_string())
        .collect();
    let held_back = importer.held_back();
    let counts = Arc::new(tables.iter().map(table_counts).collect());

    context.progress.update(|p| {
        p.tables = counts;
        p.commits = importer.counters().read().transactions;
        p.rows = tables.iter().map(|t| t.rows).sum();
        p.bytes = tables.iter().map(|t| t.bytes).sum();
        p.total_rows = tables.iter().map(expected_rows).sum();
        p.objects = tables.iter().filter(|t| t.state == TableState::Finished).count() as u64;
        p.total_objects = tables.len() as u64;

        // Neither back pressure nor a long call is a stall.
        p.work = if held_back.is_some() || importer.is_in_long_call() {
            None
        } else {
            Some(p.rows.wrapping_add(p.objects).wrapping_add(p.commits))
        };

        let was_retrying = p.retrying.is_some();
        p.retrying = importer
            .progress()
            .retrying()
            .map(|(code, message, fields)| RetriedError {
                code,
                message,
                fields: Box::new(fields),
            });
        if p.retrying.is_some() != was_retrying {
            p.retried_at_ms = context.clock.now_ms();
        }

        p.held_back = held_back.is_some() && !running.is_empty();
        p.detail = match held_back {
            Some(reason) if p.held_back => format!("held back: {reason}"),
            _ => oms_core::listed(&running) + &left_out_summary(left_out),
        };
    });
}

fn table_counts(table: &TableProgress) -> TableCounts {
    let state = match table.state {
        TableState::Waiting => StepState::Init,
        TableState::Running => StepState::Running,
        TableState::Finished => StepState::Finished,
        TableState::Failed => StepState::Failed,
    };
    TableCounts {
        database: table.table.database.clone(),
        table: table.table.table.clone(),
        imported: table.rows,
        estimated_rows: table.estimated_rows,
        import_state: state.into(),
        ..TableCounts::default()
    }
}

/// The rows that a table will have in the end. The source's estimate may be below the rows that are copied already.
fn expected_rows(table: &TableProgress) -> u64 {
    if table.state == TableState::Finished {
        table.rows
    } else {
        table.estimated_rows.max(table.rows)
    }
}
