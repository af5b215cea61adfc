//! Reports the progress and the result of a copy to the user.

use std::{convert::Infallible, sync::Arc, time::Duration};

use oms_copy::{ImportReport, ImportTuning, ImportWorkers, Importer, TableState};
use oms_core::{Failure, counted};
use oms_proto::v1::{StepState, TableCounts};
use oms_transform::FilterCounters;

use crate::{Context, LiveOption, RetriedError};

/// Failed tables that are named in the component's error.
const MAX_NAMED_TABLES: usize = 5;

/// A line about the import, or the failure of its first table that failed.
pub(crate) fn verdict(report: &ImportReport) -> Result<String, Failure> {
    let mut failed = report
        .tables
        .iter()
        .filter_map(|t| t.failure.as_ref().map(|f| (&t.table, f)));
    if let Some((table, first)) = failed.next() {
        let name = format!("{table}: ");
        let mut message = format!(
            "{name}{}",
            first.detail().strip_prefix(&name).unwrap_or(first.detail())
        );
        let rest: Vec<_> = failed.collect();
        for (table, failure) in rest.iter().take(MAX_NAMED_TABLES - 1) {
            let failure = failure.to_string().replacen(&format!(": {table}: "), ": ", 1);
            message.push_str(&format!("; {table}: {failure}"));
        }
        if rest.len() >= MAX_NAMED_TABLES {
            message.push_str(&format!(
                "; and {} more tables",
                rest.len() + 1 - MAX_NAMED_TABLES
            ));
        }
        return Err(Failure::new(first.code(), message)
            .with_fields_of(first)
            .of_table(table));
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
) -> Infallible {
    let mut tick = tokio::time::interval(PROGRESS_INTERVAL);
    let mut known = tuning.now();
    let mut held = false;
    loop {
        tick.tick().await;
        let now = tuning.now();
        if now != known {
            known = now;
            importer.tune(now);
            context.log.info(format!("goes on with {}", tuning_summary(&now)));
        }
        let reason = importer.held_back();
        match (std::mem::replace(&mut held, reason.is_some()), reason) {
            (false, Some(reason)) => context.log.warn(format!("held back: {reason}")),
            (true, None) => context.log.info("no longer held back"),
            _ => {}
        }
        let (waits, tick_ms) = (importer.progress(), PROGRESS_INTERVAL.as_millis() as u64);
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
    let counts = tables.iter().map(|t| TableCounts {
        database: t.table.database.clone(),
        table: t.table.table.clone(),
        imported: t.rows,
        estimated_rows: t.estimated_rows,
        import_state: match t.state {
            TableState::Waiting => StepState::Init,
            TableState::Running => StepState::Running,
            TableState::Finished => StepState::Finished,
            TableState::Failed => StepState::Failed,
        }
        .into(),
        ..TableCounts::default()
    });
    let counts = Arc::new(counts.collect());
    context.progress.update(|p| {
        (p.tables, p.commits) = (counts, importer.counters().read().transactions);
        p.rows = tables.iter().map(|t| t.rows).sum();
        p.bytes = tables.iter().map(|t| t.bytes).sum();
        // An estimate may be too low: what is done counts at least.
        let total = |t: &oms_copy::TableProgress| {
            if t.state == TableState::Finished {
                t.rows
            } else {
                t.estimated_rows.max(t.rows)
            }
        };
        p.total_rows = tables.iter().map(total).sum();
        p.objects = tables.iter().filter(|t| t.state == TableState::Finished).count() as u64;
        p.total_objects = tables.len() as u64;
        let was_retrying = p.retrying.is_some();
        p.work = held_back
            .is_none()
            .then_some(p.rows.wrapping_add(p.objects).wrapping_add(p.commits));
        p.work = p.work.filter(|_| !importer.is_in_long_call());
        p.retrying = importer
            .progress()
            .retrying()
            .map(|(code, message, fields)| RetriedError {
                code,
                message,
                fields: Box::new(fields),
            });
        p.held_back = held_back.is_some() && !running.is_empty();
        p.detail = match held_back.filter(|_| !running.is_empty()) {
            Some(reason) => format!("held back: {reason}"),
            None => oms_core::listed(&running) + &left_out_summary(left_out),
        };
        if p.retrying.is_some() != was_retrying {
            p.retried_at_ms = context.clock.now_ms();
        }
    });
}
