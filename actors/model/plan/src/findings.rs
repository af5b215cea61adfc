//! Collects the findings of an assessment, and groups those of one cause.

use std::{cmp::Reverse, collections::BTreeMap};

use oms_core::{ErrorCode, Failure};
use oms_proto::v1::{Finding, FindingSeverity, FindingSubject};

/// Subjects of one finding that are listed; all are counted.
const MAX_LISTED_SUBJECTS: usize = 1_000;
/// Characters of a subject's name, and of its detail.
const MAX_SUBJECT_CHARS: usize = 1_000;

/// The findings of an assessment. Those with the same severity, key and title are one.
#[derive(Debug, Default)]
pub struct Findings(BTreeMap<(FindingSeverity, String, String), Finding>);

/// One finding, to be completed.
#[derive(Debug)]
pub struct FindingEntry<'a>(&'a mut Finding);

impl Findings {
    /// The finding with this title, which is added if it is new.
    pub fn entry(&mut self, severity: FindingSeverity, key: &str, title: &str) -> FindingEntry<'_> {
        let entry = self.0.entry((severity, key.to_owned(), title.to_owned()));
        FindingEntry(entry.or_insert_with(|| Finding {
            severity: severity as i32,
            key: key.to_owned(),
            title: title.to_owned(),
            ..Finding::default()
        }))
    }

    /// Says that `what` was not checked because of a failure.
    pub fn failed(&mut self, key: &str, what: &str, failure: &Failure) {
        let title = format!("{what}: {}", failure.text());
        self.entry(FindingSeverity::NotChecked, key, &title)
            .code(failure.code());
    }

    /// By severity, then the most frequent first.
    pub fn into_sorted(self) -> Vec<Finding> {
        let mut all: Vec<Finding> = self.0.into_values().collect();
        for finding in &mut all {
            finding
                .subjects
                .sort_by_key(|subject| Reverse(subject.executions));
            finding.subjects.truncate(MAX_LISTED_SUBJECTS);
        }
        all.sort_by_key(|finding| (finding.severity, Reverse((finding.executions, finding.count))));
        all
    }
}

impl FindingEntry<'_> {
    /// Sets what to do about it.
    pub fn action(self, action: &str) -> Self {
        action.clone_into(&mut self.0.action);
        self
    }

    /// Sets its error code.
    pub fn code(self, code: ErrorCode) -> Self {
        code.as_str().clone_into(&mut self.0.code);
        self
    }

    /// Adds an object or a column that it concerns.
    pub fn subject(self, name: &str, detail: &str) {
        self.statement(name, detail, 0);
    }

    /// Adds a statement that it concerns.
    pub fn statement(self, text: &str, detail: &str, executions: u64) {
        self.0.count += 1;
        self.0.executions = self.0.executions.saturating_add(executions);
        self.0.subjects.push(FindingSubject {
            name: shortened(text),
            detail: shortened(detail),
            executions,
        });
    }
}

fn shortened(text: &str) -> String {
    let mut kept: String = text.chars().take(MAX_SUBJECT_CHARS).collect();
    if kept.len() < text.len() {
        kept.push('…');
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn like_findings_are_one_and_frequent_blockers_come_first() {
        let mut findings = Findings::default();
        for _ in 0..=MAX_LISTED_SUBJECTS {
            findings
                .entry(FindingSeverity::Warning, "A", "lossy")
                .subject("column", "");
        }
        for (title, text, executions) in [("a", "x", 5), ("b", "y", 2), ("b", "z", 4)] {
            findings
                .entry(FindingSeverity::Blocker, "B", title)
                .statement(text, "", executions);
        }
        let sorted = findings.into_sorted();
        let seen: Vec<_> = sorted
            .iter()
            .map(|f| (f.title.as_str(), f.count, f.executions, f.subjects.len()))
            .collect();
        assert_eq!(seen, [("b", 2, 6, 2), ("a", 1, 5, 1), ("lossy", 1_001, 0, 1_000)]);
        assert_eq!(sorted[0].subjects[0].name, "z");
    }
}
