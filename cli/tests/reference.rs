//! Generates the reference pages from the source, and tests that the committed pages are current. `UPDATE_REFERENCE=1`
//! regenerates them.

#[cfg(feature = "daemon")]
mod routes;

use std::{fmt::Write as _, path::Path};

use prost_reflect::{DescriptorPool, FieldDescriptor, FileDescriptor, Kind};

const GENERATED_NOTICE: &str = "<!-- Made from the source by cli/tests/reference.rs. -->";

fn check(page: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../node/docs/reference")
        .join(page);
    let text = format!("{GENERATED_NOTICE}\n\n{text}");
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap_or_default() == text,
        "{page} is stale: run this test with UPDATE_REFERENCE=1"
    );
}

fn cell(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace('|', "\\|")
}

fn options(command: &clap::Command, page: &mut String) {
    let mut rows = String::new();
    for argument in command.get_arguments().filter(|a| !a.is_hide_set()) {
        let takes_value = argument.get_action().takes_values();
        let value = argument.get_value_names().and_then(|names| names.first());
        let value = value.map_or_else(|| argument.get_id().as_str().to_uppercase(), ToString::to_string);
        let name = match argument.get_long() {
            Some(long) if takes_value => format!("--{long} {value}"),
            Some(long) => format!("--{long}"),
            None => value,
        };
        let mut help = argument.get_help().map(ToString::to_string).unwrap_or_default();
        let values: Vec<String> = argument
            .get_possible_values()
            .iter()
            .map(|v| v.get_name().to_owned())
            .collect();
        if takes_value && !values.is_empty() {
            write!(help, " ({})", values.join(", ")).unwrap();
        }
        if let Some(default) = argument.get_default_values().first() {
            write!(help, " [default: {}]", default.display()).unwrap();
        }
        writeln!(rows, "| `{name}` | {} |", cell(&help)).unwrap();
    }
    if !rows.is_empty() {
        write!(page, "\n| Argument | |\n|---|---|\n{rows}").unwrap();
    }
}

fn commands(command: &clap::Command, path: &str, page: &mut String) {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    write!(page, "\n## {path}\n\n{about}\n").unwrap();
    options(command, page);
    for below in command.get_subcommands() {
        commands(below, &format!("{path} {}", below.get_name()), page);
    }
}

#[test]
fn commands_are_current() {
    let mut page = "# Commands\n".to_owned();
    commands(&oms_cli::command_line(), "omsnode", &mut page);
    check("commands.md", &page);
}

#[test]
fn errors_are_current() {
    let mut page = "# Errors\n\n`omsnode explain CODE` prints the same.\n".to_owned();
    for code in oms_types::catalogue() {
        let (title, cause, action) = (code.title(), code.cause(), code.action());
        write!(
            page,
            "\n## {code}: {title}\n\n{cause}\n\n**What to do:** {action}\n"
        )
        .unwrap();
    }
    check("errors.md", &page);
}

/// The comment before a part of a `.proto` file.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let locations = &file
        .file_descriptor_proto()
        .source_code_info
        .as_ref()
        .unwrap()
        .location;
    let found = locations.iter().find(|location| location.path == path);
    cell(found.map_or("", |location| location.leading_comments()))
}

fn keys(field: &FieldDescriptor, group: &str, page: &mut String) {
    let key = format!(
        "{group}{}{}",
        field.name(),
        if field.is_list() { "[]" } else { "" }
    );
    let mut description = comment(&field.parent_file(), field.path());
    let kind = match field.kind() {
        Kind::Message(message) => {
            description = format!(
                "{description} {}",
                comment(&message.parent_file(), message.path())
            );
            "group"
        }
        Kind::Enum(choices) => {
            let prefix = choices.default_value().name().replace("UNSPECIFIED", "");
            description = format!(
                "{description} {}",
                comment(&choices.parent_file(), choices.path())
            );
            for value in choices.values() {
                let name = match value.number() {
                    0 => "absent".to_owned(),
                    _ => format!("`{}`", value.name().trim_start_matches(&prefix).to_lowercase()),
                };
                let said = comment(&value.parent_file(), value.path());
                match (value.number(), said.as_str()) {
                    (0, "") => {}
                    (_, "") => write!(description, "<br>{name}").unwrap(),
                    _ => write!(description, "<br>{name}: {said}").unwrap(),
                }
            }
            "choice"
        }
        Kind::Bool => "true or false",
        Kind::String => "text",
        Kind::Int64 => "time",
        _ => "number",
    };
    writeln!(
        page,
        "| `{key}` | {kind} | {} |",
        description.trim().trim_start_matches("<br>")
    )
    .unwrap();
    if let Kind::Message(message) = field.kind() {
        message
            .fields()
            .for_each(|below| keys(&below, &format!("{key}."), page));
    }
}

#[test]
fn the_spec_is_current() {
    let pool = DescriptorPool::decode(oms_proto::DESCRIPTORS).unwrap();
    let mut page = "# Spec\n\nThe keys of a project's spec; `[]` marks a list. How files are read is in \
                    [the command line](../guide/command-line.md#spec-files); there, unlike in the API, a written `false` counts.\n\n| Key | Type | |\n|---|---|---|\n"
        .to_owned();
    for field in pool.get_message_by_name("oms.v1.ProjectSpec").unwrap().fields() {
        keys(&field, "", &mut page);
    }
    check("spec.md", &page);

    let mut page = "# Group spec\n\nThe keys of a [replication group](../guide/bidirectional.md). Those below them are as in a \
                    [project's spec](spec.md).\n\n| Key | |\n|---|---|\n"
        .to_owned();
    for field in pool.get_message_by_name("oms.v1.GroupSpec").unwrap().fields() {
        let description = comment(&field.parent_file(), field.path());
        writeln!(page, "| `{}` | {description} |", field.name()).unwrap();
    }
    check("group-spec.md", &page);
}

#[test]
fn the_calls_are_current() {
    let pool = DescriptorPool::decode(oms_proto::DESCRIPTORS).unwrap();
    let mut page = "# gRPC\n\nEvery node serves the API, with reflection; the messages are in `proto/oms/v1`. An error has its \
                    [code](errors.md) in the metadata `oms-code`, and in a `google.rpc.ErrorInfo` as `reason`, with the advice under \
                    `action`. See the [example in Python](grpc-python.md).\n"
        .to_owned();
    for service in pool
        .services()
        .filter(|service| service.package_name() == "oms.v1")
    {
        write!(
            page,
            "\n## {}\n\n| Call | Request | Response | |\n|---|---|---|---|\n",
            service.full_name()
        )
        .unwrap();
        for call in service.methods() {
            let stream = if call.is_server_streaming() {
                "stream of "
            } else {
                ""
            };
            let (request, response) = (call.input(), call.output());
            let description = comment(&call.parent_file(), call.path());
            writeln!(
                page,
                "| {} | {} | {stream}{} | {description} |",
                call.name(),
                request.name(),
                response.name()
            )
            .unwrap();
        }
    }
    check("grpc.md", &page);
}

#[cfg(feature = "daemon")]
#[test]
fn metrics_are_current() {
    let mut page =
        "# Metrics\n\nEvery node serves these at `/metrics`; see [Monitor](../guide/monitoring.md).\n\n\
                    | Metric | Type | Labels | |\n|---|---|---|---|\n"
            .to_owned();
    for (name, labels, help) in oms_node::metric_descriptions() {
        let kind = if name.ends_with("_total") {
            "counter"
        } else {
            "gauge"
        };
        let labels = labels.join(", ");
        writeln!(page, "| `omsnode_{name}` | {kind} | {labels} | {} |", cell(help)).unwrap();
    }
    check("metrics.md", &page);
}

/// The doc comment of a field of the configuration structs, whose field names are unique.
fn setting_comment(field: &str) -> String {
    let source = include_str!("../../node/config/src/settings.rs");
    let (before, _) = source.split_once(&format!("    pub {field}: ")).unwrap();
    let lines = before.lines().rev();
    let mut comment: Vec<&str> = lines.map_while(|l| l.trim().strip_prefix("///")).collect();
    comment.reverse();
    cell(&comment.join(" "))
}

fn settings(defaults: &toml::Table, group: &str, page: &mut String) {
    for (field, default) in defaults {
        let key = format!("{group}{field}");
        if let Some(below) = default.as_table() {
            settings(below, &format!("{key}."), page);
        } else {
            writeln!(page, "| `{key}` | `{default}` | {} |", setting_comment(field)).unwrap();
        }
    }
}

#[test]
fn node_settings_are_current() {
    let mut page = "# Node settings\n\nA node reads these from a TOML file (`--config` or `OMSNODE_CONFIG`). Environment variables override \
                    the file, and [flags](commands.md#omsnode-start) override both. The variable of a key is `OMSNODE_` and the key in capitals, \
                    with `__` for a dot: `OMSNODE_TELEMETRY__LOG`.\n\n| Key | Default | |\n|---|---|---|\n"
        .to_owned();
    let defaults = toml::Table::try_from(oms_config::NodeConfig::default()).unwrap();
    settings(&defaults, "", &mut page);
    check("node-settings.md", &page);
}
