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
    let parts: Vec<String> = counts
        .iter()
        .filter(|(number, ..)| *number > 0)
        .map(|(number, noun, outcome)| format!("{} {outcome}", counted(number, noun)))
        .collect();
    if parts.is_empty() {
        "nothing to do".to_owned()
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
