//! Suggests the closest match for a mistyped name.

use strsim::osa_distance;

/// The candidate nearest to `word`, if it is near enough to be worth suggesting.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // Longer words cost the square of their length and are no typing mistakes.
    if word.chars().count() > 64 {
        return None;
    }
    let limit = (word.chars().count() / 3).max(1);
    candidates
        .into_iter()
        .map(|candidate| {
            (
                osa_distance(&word.to_lowercase(), &candidate.to_lowercase()),
                candidate,
            )
        })
        .filter(|(distance, _)| *distance <= limit)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// ` (did you mean `orders`?)` to append to a message about `word`; empty if no candidate is near.
pub fn did_you_mean<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    nearest(word, candidates)
        .map(|name| format!(" (did you mean `{name}`?)"))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_typing_mistakes() {
        for (a, b, expected) in [
            ("", "", 0),
            ("a", "", 1),
            ("name", "nmae", 1),
            ("nam", "name", 1),
            ("kitten", "sitting", 3),
        ] {
            assert_eq!(osa_distance(a, b), expected, "{a} {b}");
            assert_eq!(osa_distance(b, a), expected, "{b} {a}");
        }
    }

    #[test]
    fn suggests_only_what_is_near() {
        let fields = ["name", "labels", "source", "databases"];
        assert_eq!(nearest("nam", fields), Some("name"));
        assert_eq!(nearest("Database", fields), Some("databases"));
        assert_eq!(nearest("sourec", fields), Some("source"));
        assert_eq!(nearest("tables", fields), Some("labels"));
        assert_eq!(nearest("zebra", fields), None);
        assert_eq!(nearest(&"n".repeat(10_000), fields), None);
    }
}
