//! Lists the write conflicts of a bidirectional project or a group, and restores losing rows.

use std::time::Duration;

use clap::Args;
use oms_proto::v1::{
    ColumnValue, ConflictCause, ListConflictsRequest, ListConflictsResponse, ReassignOrphansRequest,
    RestoreConflictRequest, RowConflict,
};

use crate::{
    client::Context,
    error::CliError,
    exit::Exit,
    output::{TimeFormatter, timestamp},
    watch::duration,
};

#[derive(Args, Debug)]
pub(crate) struct ConflictArgs {
    /// Name or id of a project or a group
    name: String,
    /// Only those of the last time, for example `24h`
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    within: Option<Duration>,
    /// Only numbers from here on
    #[arg(long, value_name = "NUMBER", conflicts_with = "within")]
    from: Option<u64>,
    /// Write the losing row of this conflict again, as an application would
    #[arg(long, value_name = "ID", conflicts_with_all = ["within", "from"])]
    restore: Option<String>,
    /// Make this table's rows whose parents have lost a unique value refer to the winners
    #[arg(long, value_name = "DATABASE.TABLE", conflicts_with_all = ["within", "from", "restore"])]
    reassign: Option<String>,
}

async fn reassign(context: &Context, project: String, table: String) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let request = ReassignOrphansRequest {
        project,
        table: table.clone(),
    };
    let answer = client
        .reassign_orphans(request)
        .await
        .map_err(context.failed())?
        .into_inner();

    if context.out.is_json() {
        context.out.json(&answer)?;
    } else {
        context.out.line(&format!(
            "rows of {table} that now refer to the winners: {}",
            answer.reassigned
        ))?;
        for refusal in &answer.refusals {
            context
                .out
                .line(&format!("left: {refusal}; update or delete these rows yourself"))?;
        }
    }
    Ok(if answer.refusals.is_empty() {
        Exit::Ok
    } else {
        Exit::Failure
    })
}

async fn restore(context: &Context, project: String, conflict: String) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let restored = client
        .restore_conflict(RestoreConflictRequest { project, conflict })
        .await
        .map_err(context.failed())?
        .into_inner();
    if context.out.is_json() {
        context.out.json(&restored)?;
    } else {
        context.out.line(&format!(
            "restored in {}.{} at {}: {}",
            restored.database,
            restored.table,
            restored.site,
            losing_row(&restored)
        ))?;
    }
    Ok(Exit::Ok)
}

/// Prints page by page: there may be many. With `--restore` or `--reassign` it writes instead.
pub(crate) async fn list(context: &Context, arguments: ConflictArgs) -> Result<Exit, CliError> {
    if let Some(conflict) = arguments.restore {
        return restore(context, arguments.name, conflict).await;
    }
    if let Some(table) = arguments.reassign {
        return reassign(context, arguments.name, table).await;
    }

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

fn values(cells: &[ColumnValue]) -> String {
    let cells: Vec<_> = cells
        .iter()
        .map(|c| format!("{} = {}", c.column, c.value))
        .collect();
    cells.join(", ")
}

fn losing_row(c: &RowConflict) -> String {
    match c.lost.is_empty() {
        true => "a deletion".to_owned(),
        false => values(&c.lost),
    }
}

fn describe(c: &RowConflict) -> String {
    let decision = match c.cause() {
        ConflictCause::Unspecified => format!(
            "{} at the source, {} stayed",
            c.change().name(),
            c.winner().name()
        ),
        ConflictCause::UniqueKey => "another row has its unique value".to_owned(),
        ConflictCause::Orphan => "its parent row is gone".to_owned(),
        ConflictCause::Divergence => "the sites differed".to_owned(),
        ConflictCause::Referenced => "other rows refer to it".to_owned(),
        ConflictCause::KeptOrphan => "it refers to a row that is gone".to_owned(),
        ConflictCause::DroppedColumn => "its column was dropped meanwhile".to_owned(),
    };
    let mut parts = vec![decision];
    if c.cause() != ConflictCause::KeptOrphan {
        parts.push(format!("given up: {}", losing_row(c)));
    }
    if !c.kept.is_empty() {
        parts.push(format!("kept: {}", values(&c.kept)));
    }
    if !c.site.is_empty() {
        parts.push(format!("at {}", c.site));
    }
    if c.incomplete {
        parts.push("not recorded whole, so it cannot be restored".to_owned());
    } else if !c.id.is_empty() {
        parts.push(format!("id {}", c.id));
    }
    format!(
        "{}  {}.{}  {}  {}",
        timestamp(c.at_ms),
        c.database,
        c.table,
        values(&c.key),
        parts.join("; "),
    )
}
