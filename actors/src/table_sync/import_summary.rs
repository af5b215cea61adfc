//! Summarizes a copy for the user.

use oms_copy::ImportReport;
use oms_core::Failure;
use oms_transform::FilterCounters;

use crate::plural::counted;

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
