//! Checks that the commands and flags of the latest release still exist.

use std::collections::BTreeSet;
use std::process::Command;

use oms_testbed::OmsNode;

use super::LATEST;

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
    LATEST.assert_kept("flags.txt", &flags());
}
