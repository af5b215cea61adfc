//! The console offers every call of the API.

use std::{fs, path::Path};

/// The calls that the console need not make, and why.
const EXEMPT: &[(&str, &str)] = &[
    ("GetNode", "ListNodes has the same fields"),
    ("GetComponent", "ListComponents has the same fields"),
    ("GetDataSource", "ListDataSources has the same fields"),
    ("GetTicket", "ListTickets has the same fields"),
    ("GetProject", "WatchProject has the same fields"),
    ("ListProjects", "WatchProjects has the same fields"),
    ("GetEffectiveSpec", "the forms show the defaults"),
    ("TuneProject", "SetProject changes the same options"),
    ("WaitCaughtUp", "for scripts; the console shows the lag"),
    (
        "ListWriterSessions",
        "for a client that holds traffic, which the console cannot",
    ),
    ("HandOver", "for the command line; the console has the switchover"),
    ("CreateLabel", "for OMS's clients; LabelProject creates labels"),
];

/// The text of all files in a folder and below it.
fn text_of(folder: &Path) -> String {
    let mut text = String::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            text.push_str(&text_of(&path));
        } else {
            text.push_str(&String::from_utf8_lossy(&fs::read(&path).unwrap()));
        }
    }
    text
}

#[test]
fn the_console_makes_every_call_that_is_not_exempt() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let api = text_of(&root.join("proto/oms/v1"));
    let console = text_of(&root.join("node/console/src"));
    let calls: Vec<&str> = api
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("rpc ")?.split('(').next())
        .collect();
    for (name, _) in EXEMPT {
        assert!(calls.contains(name), "{name} is no call of the API");
    }
    let missing: Vec<&str> = calls
        .into_iter()
        .filter(|call| EXEMPT.iter().all(|(name, _)| name != call))
        .filter(|call| {
            let (initial, rest) = call.split_at(1);
            !console.contains(&format!(".{}{rest}(", initial.to_lowercase()))
        })
        .collect();
    assert!(missing.is_empty(), "the console never calls {missing:?}");
}
