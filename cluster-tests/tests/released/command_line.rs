//! Checks that the commands, flags and JSON output of each release still work.

use std::collections::BTreeSet;
use std::process::Command;

use oms_testbed::OmsNode;
use serde_json::Value;

use super::assert_kept;
use crate::operations::shell::Shell;

/// A line for every command, alias, argument, flag, value of a flag, default and variable, read from `--help`.
pub(super) fn flags() -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    let mut commands = vec![vec![]];
    while let Some(command) = commands.pop() {
        let mut help = Command::new(OmsNode::binary().unwrap());
        let help = help
            .args(&command)
            .arg("--help")
            .env_clear()
            .env("COLUMNS", "10000");
        let help = String::from_utf8(help.output().unwrap().stdout).unwrap();
        let name = format!("omsnode {}", command.join(" "));
        let (mut section, mut item, mut arguments) = ("", String::new(), 0);
        for line in help.lines().filter(|line| !line.trim().is_empty()) {
            let text = line.trim();
            let indent = line.len() - line.trim_start().len();
            let head = text.split("  ").next().unwrap();
            if indent == 0 {
                (section, item) = (line, String::new());
            } else if section == "Commands:" && indent == 2 && head != "help" {
                item = head.to_owned();
                commands.push([command.clone(), vec![item.clone()]].concat());
            } else if section == "Arguments:" && indent == 2 {
                arguments += 1;
                item = format!("argument {arguments}");
            } else if indent <= 6 && text.starts_with('-') {
                // The name of the value is not part of the promise; that there is one is.
                let (flag, value) = head
                    .split_once(" <")
                    .map_or((head, ""), |(flag, _)| (flag, " VALUE"));
                item = format!("{}{value}", flag.rsplit(' ').next().unwrap());
                lines.extend(
                    flag.split_once(", ")
                        .map(|(short, _)| format!("{name}: {item}: {short}")),
                );
            }
            let is_repeated = !command.is_empty()
                && (section == "Global options:" || ["--help", "--version"].contains(&item.as_str()));
            if item.is_empty() || is_repeated {
                lines.retain(|line| item.is_empty() || !line.starts_with(&format!("{name}: {item}: ")));
                continue;
            }
            lines.insert(format!("{name}: {item}"));
            lines.extend(properties(text).map(|property| format!("{name}: {item}: {property}")));
        }
    }
    lines
}

/// The properties that a line of help gives in brackets, or as an entry of a list of values.
fn properties(text: &str) -> impl Iterator<Item = String> {
    let listed = text.strip_prefix("- ").and_then(|rest| rest.split(':').next());
    let notes = text
        .split('[')
        .skip(1)
        .filter_map(|note| note.split(']').next()?.split_once(": "));
    let known = ["possible values", "alias", "aliases", "default", "env"];
    let notes = notes
        .filter(move |(kind, _)| known.contains(kind))
        .flat_map(|(kind, values)| {
            let kind = match kind {
                "possible values" => "value",
                "aliases" => "alias",
                other => other,
            };
            values.split(", ").map(move |value| format!("{kind} {value}"))
        });
    listed
        .map(|value| format!("value {value}"))
        .into_iter()
        .chain(notes)
}

#[test]
fn every_command_and_flag_is_there() {
    assert_kept("flags.txt", &flags());
}

/// Commands whose output is compared when the projects of the fixture have carried on. They run in this order.
pub(super) const COMMANDS: &[&str] = &[
    "version",
    "explain OMS-SRC-0001",
    "datasource list",
    "datasource show src",
    "datasource test dst",
    "datasource copy src other",
    "datasource delete other",
    "project list",
    "project show incr",
    "project export verify",
    "project prechecks incr",
    "project objects incr --statements",
    "project verified-tables incr",
    "project diff differs --values",
    "project ddl list incr",
    "project objects changes incr",
    "project labels",
    "project switchover show switch",
    "project switchover start incr --dry-run",
    "project template list",
    "project template show slow",
    "project pause full",
    "project resume full",
    "component list",
    "cluster show",
    "node list",
    "node show 1",
    "node quota 1 500",
    "token create",
    "token list",
];

/// The commands for the fixture of [`super::routes`].
pub(super) const LEVEL_7_COMMANDS: &[&str] = &[
    "grants source --kind postgres --user oms --database shop",
    "datasource list",
    "datasource test postgres",
    "ocp list",
    "project switchover show switched",
    "project objects changes added",
    "project export kafka",
    "project export rocketmq",
    "project wait postgres",
    "user whoami",
    "user create carl --role root_viewer",
    "user list",
    "user delete carl",
    "department list",
    "api-key create",
    "api-key list",
    "alert channel list",
    "parameter list",
    "ticket list",
    "audit",
];

/// The commands for the fixture of [`super::cluster`].
pub(super) const LEVEL_8_COMMANDS: &[&str] = &[
    "grants site --kind mysql --user oms --database shop",
    "assess --project tables",
    "project skipped-changes tables",
    "project switchover show switching",
    "group apply -f shop.yaml --dry-run",
    "group list",
    "group show shop",
    "group wait shop",
    "group conflicts shop",
    "group pause shop",
    "group resume shop",
];

/// A line for every key in the output of the commands, with the type of its value, and for their exit codes.
pub(super) fn json_shapes(shell: &Shell, commands: &[&str]) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for command in commands {
        let output = shell.run(&format!("--output json {command}"));
        lines.insert(format!("{command}: exit {}", output.status.code().unwrap()));
        for value in serde_json::Deserializer::from_slice(&output.stdout).into_iter() {
            shape(&format!("{command}: "), &value.unwrap(), &mut lines);
        }
    }
    lines
}

pub(super) fn shape(path: &str, value: &Value, lines: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => return,
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            items
                .iter()
                .for_each(|item| shape(&format!("{path}[]"), item, lines));
            "array"
        }
        Value::Object(keys) => {
            keys.iter()
                .for_each(|(key, item)| shape(&format!("{path}.{key}"), item, lines));
            "object"
        }
    };
    lines.insert(format!("{path} {kind}"));
}
