//! Checks that `deploy/test --changed` finds tests for every source file.

use std::{
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use regex::Regex;

/// A line of `.config/changed-tests`.
struct Rule {
    paths: Regex,
    modules: Vec<String>,
}

fn top() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn rules() -> Vec<Rule> {
    let text = std::fs::read_to_string(top().join(".config/changed-tests")).unwrap();
    let lines = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            let mut words = line.split_whitespace();
            Rule {
                paths: Regex::new(words.next().unwrap()).unwrap(),
                modules: words.map(str::to_owned).collect(),
            }
        })
        .collect()
}

/// The files below these folders, by their paths from the top.
fn files(folders: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    let mut open: Vec<String> = folders.iter().map(|folder| (*folder).to_owned()).collect();
    while let Some(folder) = open.pop() {
        for entry in std::fs::read_dir(top().join(&folder)).unwrap().flatten() {
            let path = format!("{folder}/{}", entry.file_name().to_string_lossy());
            if !entry.path().is_dir() {
                found.push(path);
            } else if entry.file_name() != "node_modules" {
                open.push(path);
            }
        }
    }
    found
}

fn filterset(path: &str) -> String {
    let mut script = Command::new(top().join("deploy/changed-tests"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    script.stdin.take().unwrap().write_all(path.as_bytes()).unwrap();

    let output = script.wait_with_output().unwrap();
    assert!(output.status.success());
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn every_source_file_has_end_to_end_tests() {
    let rules = rules();
    let mut sources = files(&["actors", "cli", "node", "proto", "raft"]);
    sources.retain(|path| path.contains("/src/") && !path.contains("/fuzz/"));
    assert!(sources.len() > 1_000, "only {} files", sources.len());

    sources.retain(|path| !rules.iter().any(|rule| rule.paths.is_match(path)));
    assert!(sources.is_empty(), "add to .config/changed-tests: {sources:#?}");
}

#[test]
fn every_rule_names_existing_files_and_tests() {
    let all = files(&[
        "actors",
        "cli",
        "cluster-tests",
        "deploy",
        "node",
        "proto",
        "raft",
    ]);

    for rule in rules() {
        let has_files = all.iter().any(|path| rule.paths.is_match(path));
        assert!(has_files, "no file matches {}", rule.paths);
        assert!(!rule.modules.is_empty(), "{} names no test", rule.paths);

        for module in &rule.modules {
            let folder = top().join("cluster-tests/tests").join(module.replace("::", "/"));
            let exists = folder.is_dir() || folder.with_extension("rs").is_file();
            assert!(exists, "there is no module {module}");
        }
    }
}

#[test]
fn a_change_selects_its_dependents_and_its_job() {
    let planner = filterset("actors/engines/batch/src/lib.rs");
    assert!(planner.contains("rdeps(=oms-batch)"), "{planner}");
    assert!(planner.contains("test(/^apply::/)"), "{planner}");
    assert!(!planner.contains("test(/^postgres::/)"), "{planner}");

    for path in [
        "actors/src/components/anti_entropy/mod.rs",
        "actors/src/definitions/group/mod.rs",
    ] {
        assert!(filterset(path).contains("test(/^active_active::/)"), "{path}");
    }
}

#[test]
fn a_changed_test_selects_no_dependent() {
    let of_a_crate = filterset("actors/engines/copy/tests/importer.rs");
    assert!(of_a_crate.contains("package(=oms-copy)"), "{of_a_crate}");
    assert!(!of_a_crate.contains("rdeps"), "{of_a_crate}");

    let end_to_end = filterset("cluster-tests/tests/hbase/cells.rs");
    assert!(end_to_end.contains("test(/^hbase::/)"), "{end_to_end}");
    assert!(!end_to_end.contains("rdeps"), "{end_to_end}");
}
