//! Lists the keys of the JSON output and the exit codes of commands.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::operations::shell::Shell;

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
    // A lag is left out while it is unknown, as after a restart or a resume.
    lines.retain(|line| !line.contains(".health.lag_ms "));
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
