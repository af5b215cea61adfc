//! Enforces the architecture rules of the design pages on the source tree.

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
        "oms-session",
        "oms-redo",
    ],
    &["oms-plan"],
    &["oms-apply", "oms-batch", "oms-verify"],
    &["oms-copy", "oms-publish", "oms-bidirectional"],
    &["oms-mysql-family", "oms-raft"],
    &["oms-connector"],
    &[
        "oms-mysql-family-control",
        "oms-kafka",
        "oms-rocketmq",
        "oms-actors",
    ],
    &["oms-oceanbase", "oms-postgres", "oms-tidb", "oms-hbase"],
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
    let tools = ["oms-testbed", "oms-bench", "oms-test-features"];
    name.ends_with("-tests") || name.ends_with("-fuzz") || tools.contains(&name)
}

/// Asserts that a `main.rs` or `mod.rs` names every module in its folder, and counts them.
fn declared_modules(parent: &std::path::Path) -> usize {
    let (text, mut count) = (std::fs::read_to_string(parent).expect("a source"), 0);
    for entry in std::fs::read_dir(parent.with_file_name(""))
        .expect("a directory")
        .flatten()
    {
        let (path, nested) = (entry.path(), entry.path().join("mod.rs"));
        if (path.extension().is_some_and(|e| e == "rs") || nested.exists()) && path != parent {
            let module = path.file_stem().expect("a name").to_string_lossy();
            assert!(
                text.contains(&format!("mod {module};\n")),
                "{} does not name {module}",
                parent.display()
            );
            // Elsewhere, nested files may be named by `#[path]`.
            let is_plain = nested.exists() && path.starts_with(env!("CARGO_MANIFEST_DIR"));
            count += if is_plain { declared_modules(&nested) } else { 1 };
        }
    }
    count
}

/// Each directory of integration tests is one program, and a file that its `main.rs` does not name would never run.
#[test]
fn every_test_file_is_compiled() {
    let mut checked = 0;
    for package in metadata()["packages"].as_array().expect("packages") {
        let name = package["name"].as_str().expect("a name");
        let targets = package["targets"].as_array().expect("targets");
        let programs: Vec<_> = targets.iter().filter(|t| t["kind"][0] == "test").collect();
        for program in programs {
            assert!(
                program["name"] == "it" || program["name"] == "servers",
                "{name} has a further test program"
            );
            let main = std::path::Path::new(program["src_path"].as_str().expect("a path"));
            checked += declared_modules(main);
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

/// The crates under `actors/connectors`, without their API.
fn connectors() -> BTreeSet<String> {
    let packages = metadata()["packages"].as_array().cloned().expect("packages");
    let is_connector = |p: &&Value| {
        p["name"] != "oms-connector"
            && p["manifest_path"]
                .as_str()
                .expect("a path")
                .contains("/actors/connectors/")
    };
    let names = packages
        .iter()
        .filter(is_connector)
        .map(|p| p["name"].as_str().expect("a name").to_owned());
    names.filter(|name| !is_for_tests(name)).collect()
}

/// The Rust files of a directory of the workspace, by their paths from its top, without their tests.
fn sources(directory: &str) -> BTreeMap<String, String> {
    let top = std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the workspace");
    let (mut found, mut open) = (BTreeMap::new(), vec![top.join(directory)]);
    while let Some(directory) = open.pop() {
        for path in std::fs::read_dir(directory)
            .expect("a directory")
            .flatten()
            .map(|e| e.path())
        {
            let name = path.strip_prefix(top).expect("within").display().to_string();
            if path.is_dir() {
                open.push(path);
            } else if name.ends_with(".rs") && !name.ends_with("tests.rs") {
                let text = std::fs::read_to_string(&path).expect("a source");
                let product = text.split("\nmod tests {").next().unwrap_or_default();
                found.insert(name, product.to_owned());
            }
        }
    }
    assert!(!found.is_empty());
    found
}

#[test]
fn replicas_workers_and_connectors_meet_only_in_the_node() {
    let (all, connectors) = (dependencies(), connectors());
    assert!(connectors.contains("oms-kafka"));
    for (name, uses) in &all {
        if is_for_tests(name) || connectors.contains(name) {
            continue;
        }
        assert!(
            name == "oms-node" || uses.is_disjoint(&connectors),
            "{name} depends on a connector"
        );
        assert!(!uses.contains("mysql_async"), "{name} has a database driver");
    }
    assert!(!all["oms-actors"].contains("oms-raft") && !all["oms-raft"].contains("oms-actors"));
}

#[test]
fn one_file_of_the_node_names_connectors() {
    let crates: Vec<String> = connectors().iter().map(|name| name.replace('-', "_")).collect();
    let mut naming = sources("node/src");
    naming.retain(|_, text| crates.iter().any(|name| text.contains(name)));
    assert_eq!(naming.into_keys().collect::<Vec<_>>(), ["node/src/registry.rs"]);
}

#[test]
fn sql_is_the_connectors() {
    const VERBS: &str = "SELECT SHOW SET INSERT UPDATE DELETE CREATE ALTER DROP GRANT START XA USE";
    for (file, text) in sources("node/src")
        .into_iter()
        .chain(sources("actors/model/plan/src"))
    {
        for verb in VERBS.split(' ') {
            assert!(
                !text.contains(&format!("\"{verb} ")),
                "{file} has a statement: {verb}"
            );
        }
    }
}

#[test]
fn others_ask_for_capabilities_and_never_for_kinds() {
    let directories = [
        "node/src",
        "actors/src",
        "actors/model/plan/src",
        "actors/connectors/api/src",
        "raft/meta/src",
        "cli/src",
    ];
    // The excluded file has the capabilities of records that earlier releases wrote.
    let files = directories
        .into_iter()
        .flat_map(sources)
        .filter(|(file, _)| file != "raft/meta/src/data_source/capabilities.rs");
    for (file, text) in files {
        for named in text.split("DataSourceKind::").skip(1) {
            let is_neutral = ["Unspecified", "NAMES", "from_name"]
                .iter()
                .any(|word| named.starts_with(word));
            assert!(is_neutral, "{file} names a kind of data source");
        }
    }
}

#[test]
fn some_libraries_have_one_owner() {
    for (name, uses) in dependencies() {
        for (library, owner) in OWNERS {
            // The whole-life test reads topics without the product's code.
            let is_judge = (name.as_str(), *library) == ("oms-cluster-tests", "rdkafka");
            assert!(
                name == *owner || is_judge || !uses.contains(*library),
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
const UNSAFE: &[&str] = &["actors/connectors/kafka/src/client/connection/native.rs"];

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
        for entry in std::fs::read_dir(folder).expect("a directory").flatten() {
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

/// What components share lies below them. Only the factory, the assessment and the crate's exports lie above.
#[test]
fn components_do_not_import_each_other() {
    let files = sources("actors/src");
    let owner = |file: &str| {
        Some(
            file.strip_prefix("actors/src/components/")?
                .split_once('/')?
                .0
                .to_owned(),
        )
    };
    let components: BTreeSet<String> = files.keys().filter_map(|file| owner(file)).collect();
    assert_eq!(components.len(), 8, "{components:?}");
    for (file, text) in &files {
        if ["factory/", "assessment/", "lib.rs"]
            .iter()
            .any(|above| file["actors/src/".len()..].starts_with(above))
        {
            continue;
        }
        let imports = text
            .split("use ")
            .filter(|rest| rest.starts_with("crate::") || rest.starts_with("super::"));
        let words = imports
            .flat_map(|rest| rest.split(';').take(1))
            .flat_map(|tree| tree.split([' ', '{', ':']));
        for word in words {
            let is_other = components.contains(word) && owner(file).is_none_or(|own| own != word);
            assert!(!is_other && word != "factory", "{file} imports {word}");
        }
    }
}

/// `table_sync` builds on `definitions`, which reaches the table states only through its own trait `TableFallback`.
#[test]
fn definitions_do_not_name_table_sync() {
    for (file, text) in sources("actors/src/definitions") {
        assert!(!text.contains("table_sync"), "{file} names table_sync");
    }
}
