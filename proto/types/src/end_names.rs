//! Swaps "source" and "destination" in a reverse project's messages, for the user of its forward project.

const SWAPS: [(&str, &str); 4] = [
    ("the source", "the destination"),
    ("the destination", "the source"),
    ("The source", "The destination"),
    ("The destination", "The source"),
];

/// Exchanges "the source" and "the destination". Names in backticks or double quotes stay as they are.
pub fn swap_end_names(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    let mut quote = None;
    let mut rest = text.chars();
    loop {
        let swap = SWAPS
            .iter()
            .find_map(|&(from, to)| rest.as_str().strip_prefix(from).map(|after| (to, after)));
        if let (None, Some((to, after))) = (quote, swap) {
            result.push_str(to);
            rest = after.chars();
            continue;
        }
        let Some(next) = rest.next() else {
            return result;
        };
        if quote == Some(next) {
            quote = None;
        } else if quote.is_none() && matches!(next, '`' | '"') {
            quote = Some(next);
        }
        result.push(next);
    }
}

#[cfg(test)]
mod tests {
    use super::swap_end_names;

    #[test]
    fn ends_are_exchanged_outside_of_names() {
        assert_eq!(
            swap_end_names("Run at the source: GRANT SELECT ON `the source`.`表` TO oms;"),
            "Run at the destination: GRANT SELECT ON `the source`.`表` TO oms;"
        );
        assert_eq!(
            swap_end_names("The destination lacks \"the source\" of the source's tables"),
            "The source lacks \"the source\" of the destination's tables"
        );
    }
}
