//! Formats a count with its singular or plural noun, for summaries.

use std::fmt::Display;

/// `1 table`, `2 tables`.
pub fn counted(number: impl Display, singular: &str) -> String {
    match number.to_string().as_str() {
        "1" => format!("1 {singular}"),
        number => format!("{number} {singular}s"),
    }
}

/// Joins counts, each with its noun and outcome, and leaves out those that are zero: `2 counters raised, 1 event enabled`.
pub fn summary_of_counts(counts: &[(usize, &str, &str)]) -> String {
    summary_of_counts_or(counts, "nothing to do")
}

/// As [`summary_of_counts`], with this text if all are zero.
pub fn summary_of_counts_or(counts: &[(usize, &str, &str)], none: &str) -> String {
    let parts: Vec<String> = counts
        .iter()
        .filter(|(number, ..)| *number > 0)
        .map(|(number, noun, outcome)| format!("{} {outcome}", counted(number, noun)))
        .collect();
    if parts.is_empty() {
        none.to_owned()
    } else {
        parts.join(", ")
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn zero_counts_are_left_out() {
        let counts = [
            (0, "trigger", "dropped"),
            (2, "counter", "raised"),
            (1, "event", "enabled"),
        ];
        assert_eq!(
            super::summary_of_counts(&counts),
            "2 counters raised, 1 event enabled"
        );
        assert_eq!(super::summary_of_counts(&counts[..1]), "nothing to do");
    }
}
