//! Checks the lists of statement shapes against which the OceanBase suite judges omsnode's SQL.

use std::fs;

use crate::docs::root;

/// Names a test in `optional.txt`, as `FILE TEST`.
const FALLBACK: &str = "# fallback: ";

fn list(name: &str) -> String {
    fs::read_to_string(root().join(format!("cluster-tests/tests/oceanbase/shapes/{name}.txt"))).unwrap()
}

fn shapes(list: &str) -> impl Iterator<Item = &str> {
    list.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
}

#[test]
fn every_optional_shape_has_a_test_of_its_fallback() {
    let optional = list("optional");
    for group in optional
        .split("\n\n")
        .filter(|group| shapes(group).next().is_some())
    {
        let named = group
            .lines()
            .find_map(|line| line.strip_prefix(FALLBACK)?.split_once(' '));
        let (file, test) = named.unwrap_or_else(|| panic!("no `{FALLBACK}FILE TEST` in:\n{group}"));

        let code = fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"));
        assert!(code.contains(&format!("fn {test}(")), "{file} has no test {test}");
        assert!(!test.ends_with("_long"), "CI does not run {test}");
    }
}

#[test]
fn no_shape_is_untried_at_a_release() {
    let changelog = fs::read_to_string(root().join("CHANGELOG.md")).unwrap();
    let newest = changelog.lines().find(|line| line.starts_with("## ")).unwrap();

    let untried = list("untried");
    let waiting: Vec<&str> = shapes(&untried).collect();
    assert!(
        newest.to_lowercase().contains("unreleased") || waiting.is_empty(),
        "run the suite at CE 4.2.1 for {waiting:#?}"
    );
}
