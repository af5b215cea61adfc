//! Lists the write conflicts of a bidirectional project.

use std::time::Duration;

use clap::Args;
use oms_proto::v1::{ColumnValue, ListConflictsRequest, ListConflictsResponse, RowConflict};

use crate::{
    client::Context,
    error::CliError,
    exit::Exit,
    output::{TimeFormatter, timestamp},
    watch::duration,
};

#[derive(Args, Debug)]
pub(crate) struct ConflictArgs {
    /// Name or id
    name: String,
    /// Only those of the last time, for example `24h`
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    within: Option<Duration>,
    /// Only numbers from here on
    #[arg(long, value_name = "NUMBER", conflicts_with = "within")]
    from: Option<u64>,
}

/// Prints page by page: there may be many.
pub(super) async fn list(context: &Context, arguments: ConflictArgs) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let mut request = ListConflictsRequest {
        project: arguments.name,
        from: arguments.from.unwrap_or_default(),
        since_ms: arguments
            .within
            .map_or(0, |within| TimeFormatter::now().earlier(within)),
        limit: 1_000,
    };
    let mut found = false;
    loop {
        let ListConflictsResponse { conflicts, next } = client
            .list_conflicts(request.clone())
            .await
            .map_err(context.failed())?
            .into_inner();
        found |= !conflicts.is_empty();
        for conflict in &conflicts {
            if context.out.is_json() {
                context.out.json_line(conflict)?;
            } else {
                context.out.line(&describe(conflict))?;
            }
        }
        if next == 0 {
            break;
        }
        request.from = next;
    }
    if !found && !context.out.is_json() {
        context.out.note("no row was changed at both ends")?;
    }
    Ok(Exit::Ok)
}

fn describe(c: &RowConflict) -> String {
    let values = |cells: &[ColumnValue]| {
        let cells: Vec<_> = cells
            .iter()
            .map(|c| format!("{} = {}", c.column, c.value))
            .collect();
        cells.join(", ")
    };
    let lost = match c.lost.is_empty() {
        true => "a deletion".to_owned(),
        false => values(&c.lost),
    };
    format!(
        "{}  {}.{}  {}  {} at the source, {} stayed; given up: {lost}",
        timestamp(c.at_ms),
        c.database,
        c.table,
        values(&c.key),
        c.change().name(),
        c.winner().name(),
    )
}
