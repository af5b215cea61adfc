//! Formats an assessment as text for a terminal.

use oms_proto::v1::{Assessment, Finding, FindingSeverity};

use crate::output::{amount, bytes, count};

const SECTIONS: [(FindingSeverity, &str); 4] = [
    (FindingSeverity::Blocker, "Blockers"),
    (FindingSeverity::Warning, "Warnings"),
    (FindingSeverity::NotChecked, "Not checked"),
    (FindingSeverity::Note, "Notes"),
];
/// Subjects of a finding, and characters of each, that are printed.
const MAX_SUBJECTS: usize = 10;
const MAX_SUBJECT_CHARACTERS: usize = 200;

pub(super) fn text(report: &Assessment, lists_grants: bool) -> String {
    let mut lines = vec![
        format!("Source:       {}", report.source),
        format!("Destination:  {}", report.destination),
        format!(
            "Size:         {}, about {} and {}",
            amount(report.tables, "table"),
            amount(report.estimated_rows, "row"),
            bytes(report.estimated_bytes)
        ),
    ];
    for (severity, heading) in SECTIONS {
        let findings: Vec<&Finding> = report
            .findings
            .iter()
            .filter(|f| f.severity() == severity)
            .collect();
        let is_partial = severity == FindingSeverity::Blocker
            && report
                .findings
                .iter()
                .any(|f| f.severity() == FindingSeverity::NotChecked);
        let scope = if is_partial { " in what was checked" } else { "" };
        lines.push(format!("\n{heading}: {}{scope}", findings.len()));
        for finding in findings {
            add(finding, &mut lines);
        }
    }

    for (end, grants) in [
        ("source", &report.source_grants),
        ("destination", &report.destination_grants),
    ] {
        if lists_grants && !grants.is_empty() {
            lines.push(format!("\nGrants at the {end}"));
            lines.extend(grants.iter().map(|statement| format!("  {statement}")));
        }
    }
    lines.join("\n")
}

pub(super) fn add(finding: &Finding, lines: &mut Vec<String>) {
    let key = format!("{} {}", finding.key, finding.code);
    lines.push(format!("  [{}] {}", key.trim_end(), finding.title));
    for subject in finding.subjects.iter().take(MAX_SUBJECTS) {
        let times = match subject.executions {
            0 => String::new(),
            executions => format!("{} × ", count(executions)),
        };
        let separator = if subject.detail.is_empty() { "" } else { ": " };
        let (name, detail) = (one_line(&subject.name), one_line(&subject.detail));
        lines.push(format!("      {times}{name}{separator}{detail}"));
    }
    let more = finding.count.saturating_sub(MAX_SUBJECTS as u64);
    if more > 0 {
        lines.push(format!(
            "      and {} more (--html, or --output json)",
            count(more)
        ));
    }
    if !finding.action.is_empty() {
        lines.push(format!("    what to do: {}", finding.action));
    }
}

fn one_line(text: &str) -> String {
    let whole = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let kept: String = whole.chars().take(MAX_SUBJECT_CHARACTERS).collect();
    if kept.len() < whole.len() {
        kept + "…"
    } else {
        kept
    }
}
