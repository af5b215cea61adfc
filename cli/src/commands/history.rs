//! `omsnode project history`, `omsnode node history` and `omsnode project diagnose`: chart past metrics and report
//! bottlenecks.

use std::time::Duration;

use clap::Args;
use oms_proto::v1::{GetHistoryRequest, ProjectRequest, Series};

use crate::{
    client::Context,
    error::CliError,
    exit::Exit,
    output::{Table, TimeFormatter, bytes, count},
    watch::{duration, step_name},
};

/// Characters of a chart.
const CHART_WIDTH: usize = 30;

#[derive(Args, Debug)]
pub(crate) struct SinceArgs {
    /// How far back, up to 7d; `--output json` has all points
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "1h")]
    since: Duration,
}

/// The series from zero to its highest value, with a blank where nothing was seen.
fn chart(series: &Series, (from_ms, to_ms): (i64, i64), highest: f64) -> String {
    let mut columns = [None::<f64>; CHART_WIDTH];
    for point in &series.points {
        let at = (point.at_ms - from_ms).max(0) as f64 / (to_ms - from_ms).max(1) as f64 * CHART_WIDTH as f64;
        if let Some(column) = columns.get_mut((at as usize).min(CHART_WIDTH - 1)) {
            *column = Some(column.unwrap_or_default().max(point.value));
        }
    }
    let bar = |value: f64| "▁▂▃▄▅▆▇█".chars().nth((value / highest * 7.0) as usize);
    columns
        .into_iter()
        .map(|column| column.and_then(bar).unwrap_or(' '))
        .collect()
}

/// Of a project, or else of a node.
pub(crate) async fn history(
    context: &Context,
    project: String,
    node: u64,
    since: SinceArgs,
) -> Result<Exit, CliError> {
    let range = (
        TimeFormatter::now().earlier(since.since),
        TimeFormatter::now().earlier(Duration::ZERO),
    );
    let request = GetHistoryRequest {
        project,
        node,
        from_ms: range.0,
        to_ms: 0,
    };
    let history = context
        .monitoring()
        .await?
        .get_history(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    let rows = history.series.iter().map(|series| {
        let values = || series.points.iter().map(|point| point.value);
        let shown = |value: f64| match series.name.contains("bytes") {
            true => bytes(value as u64),
            false if value < 100.0 => format!("{value:.2}"),
            false => count(value as u64),
        };
        let (mean, highest) = (
            values().sum::<f64>() / series.points.len().max(1) as f64,
            values().fold(0.0, f64::max),
        );
        let name = format!("{} {}", series.component, series.name).trim().to_owned();
        [
            name,
            shown(values().next_back().unwrap_or_default()),
            shown(mean),
            shown(highest),
            chart(series, range, highest),
        ]
    });
    context.out.list(
        &history,
        ["SERIES", "LAST>", "MEAN>", "HIGHEST>", "OVER TIME"],
        rows,
        "nothing was sampled in this time; a sample is taken every 10 s",
    )?;
    if !context.out.is_json() && !history.tables.is_empty() {
        let mut table = Table::new(&["TABLE", "IMPORTED>", "INSERTS>", "UPDATES>", "DELETES>"]);
        for t in &history.tables {
            table.row([
                format!("{}.{}", t.database, t.table),
                count(t.imported),
                count(t.inserts),
                count(t.updates),
                count(t.deletes),
            ]);
        }
        context.out.line("")?;
        context.out.table(&table)?;
    }
    Ok(Exit::Ok)
}

pub(crate) async fn diagnose(context: &Context, project: String) -> Result<Exit, CliError> {
    let found = context
        .monitoring()
        .await?
        .diagnose_project(ProjectRequest { project })
        .await
        .map_err(context.failed())?
        .into_inner();
    let findings: String = found.findings.iter().map(|line| format!("  {line}\n")).collect();
    context.out.done(
        &found,
        &format!(
            "The bottleneck of {}: {}\n{findings}what to do: {}",
            step_name(found.step()),
            found.bottleneck().name(),
            found.advice
        ),
    )?;
    Ok(Exit::Ok)
}
