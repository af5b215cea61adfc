//! `omsnode project logs`: prints the log lines of a project's components.

use clap::Args;
use oms_proto::v1::{Component, ListComponentsRequest, LogLine, ReadComponentLogRequest};
use serde::Serialize;
use tokio_stream::{StreamExt as _, StreamMap};

use crate::{client::Context, commands::component::log_text, error::CliError, exit::Exit};

#[derive(Args, Debug)]
pub(crate) struct LogsArgs {
    /// Name or id
    name: String,
    /// Go on with new lines of the components that exist now, until Ctrl-C
    #[arg(short, long)]
    follow: bool,
    /// How many of the latest lines of each component
    #[arg(short = 'n', long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    lines: u32,
}

#[derive(Serialize)]
struct ComponentLogLine<'a> {
    component: &'a str,
    #[serde(flatten)]
    line: &'a LogLine,
}

pub(super) async fn run(context: &Context, arguments: &LogsArgs) -> Result<Exit, CliError> {
    let mut client = context.components().await?;
    let request = ListComponentsRequest {
        project: arguments.name.clone(),
    };
    let listed = client.list_components(request).await.map_err(context.failed())?;
    let components: Vec<Component> = listed.into_inner().components;
    if components.is_empty() {
        context.out.note("the project has no components")?;
    }
    let mut exit = Exit::Ok;
    // One node that is lost must not hide the lines of the others.
    let mut unreadable = |kind: &str, status| {
        exit = Exit::Failure;
        context.out.warning(&format!(
            "the log of {kind} cannot be read: {}",
            context.failed()(status)
        ))
    };
    let mut streams = StreamMap::new();
    for component in &components {
        let request = ReadComponentLogRequest {
            id: component.id.clone(),
            follow: arguments.follow,
            lines: arguments.lines,
        };
        match client.read_component_log(request).await {
            Ok(stream) => drop(streams.insert((component.kind.as_str(), &component.id), stream.into_inner())),
            Err(status) => unreadable(&component.kind, status)?,
        }
    }
    let mut earlier = Vec::new();
    while let Some(((kind, _), line)) = streams.next().await {
        match line {
            Ok(line) if arguments.follow => show(context, kind, &line)?,
            Ok(line) => earlier.push((kind, line)),
            Err(status) => unreadable(kind, status)?,
        }
    }
    earlier.sort_by_key(|(_, line)| line.at_ms);
    for (kind, line) in &earlier {
        show(context, kind, line)?;
    }
    Ok(exit)
}

fn show(context: &Context, component: &str, line: &LogLine) -> Result<(), CliError> {
    if context.out.is_json() {
        context.out.json_line(&ComponentLogLine { component, line })
    } else {
        context.out.line(&format!("{component:17} {}", log_text(line)))
    }
}
