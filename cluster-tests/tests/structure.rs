//! The structure that the design pages promise.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// Crates in layers: a crate may depend on crates of lower layers only.
const LAYERS: &[&[&str]] = &[
    &["oms-types", "oms-charset", "oms-sql"],
    &["oms-core", "oms-proto", "oms-kv", "oms-config", "oms-telemetry"],
    &[
        "oms-changelog",
        "oms-schema",
        "oms-meta",
        "oms-codec",
        "oms-transform",
    ],
    &["oms-apply", "oms-verify", "oms-publish"],
    &["oms-mysql", "oms-kafka", "oms-rocketmq", "oms-raft"],
    &["oms-oceanbase", "oms-actors"],
    &["oms-node"],
    &["oms-cli"],
];

/// Libraries that only one crate may name.
const OWNERS: &[(&str, &str)] = &[
    ("openraft", "oms-raft"),
    ("sled", "oms-kv"),
    ("ractor", "oms-actors"),
    ("rdkafka", "oms-kafka"),
];

fn metadata() -> Value {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let output = std::process::Command::new(cargo)
        .args(["metadata", "--format-version", "1", "--no-deps", "--offline"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo metadata runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_slice(&output.stdout).expect("cargo metadata prints JSON")
}

/// Direct dependencies of every crate of ours, without those for tests.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
    let list = |v: &Value| v.as_array().cloned().unwrap_or_default();
    list(&metadata()["packages"])
        .iter()
        .map(|package| {
            let uses = list(&package["dependencies"])
                .iter()
                .filter(|d| d["kind"].as_str() != Some("dev"))
                .map(|d| text(&d["name"]))
                .collect();
            (text(&package["name"]), uses)
        })
        .collect()
}

fn is_for_tests(name: &str) -> bool {
    name.ends_with("-tests") || name.ends_with("-fuzz") || ["oms-testbed", "oms-bench"].contains(&name)
}

/// Each crate has one program of integration tests, and a file that its `main.rs` does not name would never run.
#[test]
fn every_test_file_is_compiled() {
    let mut checked = 0;
    for package in metadata()["packages"].as_array().expect("packages") {
        let name = package["name"].as_str().expect("a name");
        let targets = package["targets"].as_array().expect("targets");
        let programs: Vec<_> = targets.iter().filter(|t| t["kind"][0] == "test").collect();
        assert!(programs.len() <= 1, "{name} has several test programs");
        let Some(program) = programs.first() else { continue };
        let main = std::path::Path::new(program["src_path"].as_str().expect("a path"));
        let text = std::fs::read_to_string(main).expect("main.rs");
        for entry in std::fs::read_dir(main.with_file_name(""))
            .expect("a folder")
            .flatten()
        {
            let path = entry.path();
            let is_module = path.extension().is_some_and(|e| e == "rs") || path.join("mod.rs").exists();
            if is_module && path != main {
                let module = path.file_stem().expect("a name").to_string_lossy();
                let line = format!("\nmod {module};\n");
                assert!(text.contains(&line), "{} does not name {module}", main.display());
                checked += 1;
            }
        }
    }
    assert!(checked > 100, "only {checked} files");
}

#[test]
fn dependencies_point_one_way() {
    let layer = |name: &str| LAYERS.iter().position(|l| l.contains(&name));
    for (name, uses) in dependencies() {
        if is_for_tests(&name) {
            continue;
        }
        let own = layer(&name).unwrap_or_else(|| panic!("{name} has no layer: add it to LAYERS"));
        for used in uses.iter().filter(|u| u.starts_with("oms-")) {
            let theirs = layer(used).unwrap_or_else(|| panic!("{used} has no layer"));
            assert!(theirs < own, "{name} depends on {used}, which is not below it");
        }
    }
}

#[test]
fn replicas_and_workers_meet_only_in_the_node() {
    let all = dependencies();
    assert!(!all["oms-actors"].iter().any(|d| {
        [
            "oms-raft",
            "oms-mysql",
            "oms-oceanbase",
            "oms-kafka",
            "oms-rocketmq",
        ]
        .contains(&d.as_str())
    }));
    assert!(!all["oms-raft"].contains("oms-actors"));
}

#[test]
fn some_libraries_have_one_owner() {
    for (name, uses) in dependencies() {
        for (library, owner) in OWNERS {
            assert!(
                name == *owner || !uses.contains(*library),
                "{name} names {library}; only {owner} may"
            );
        }
    }
}

#[test]
fn only_agreed_folders_are_at_the_top() {
    let top = std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the workspace");
    let allowed = [
        "proto",
        "node",
        "raft",
        "actors",
        "cli",
        "cluster-tests",
        "deploy",
        "target",
    ];
    for entry in std::fs::read_dir(top)
        .expect("the workspace can be listed")
        .flatten()
    {
        let name = entry.file_name().to_string_lossy().into_owned();
        let folder = entry.file_type().is_ok_and(|t| t.is_dir());
        assert!(
            !folder || name.starts_with('.') || allowed.contains(&name.as_str()),
            "{name} is at the top level"
        );
    }
}

/// Where the compiler's refusal of unsafe code is lifted.
const UNSAFE: &[&str] = &["actors/connectors/kafka/src/client/native.rs"];

#[test]
fn unsafe_code_stands_where_it_was_measured() {
    let top = std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the workspace");
    let mut found = BTreeSet::new();
    let mut folders: Vec<_> = ["node", "raft", "actors", "cli", "cluster-tests"]
        .map(|f| top.join(f))
        .into();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).expect("a folder").flatten() {
            let path = entry.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|e| e == "rs")
                && !path.ends_with(file!())
                && std::fs::read_to_string(&path)
                    .expect("a source")
                    .contains("unsafe_code")
            {
                found.insert(path.strip_prefix(top).expect("within").display().to_string());
            }
        }
    }
    assert_eq!(found, UNSAFE.iter().map(|s| (*s).to_owned()).collect());
}
