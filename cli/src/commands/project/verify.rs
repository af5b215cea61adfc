//! Commands that run or skip a verification and show its results.

use std::time::Duration;

use clap::Args;
use oms_proto::v1::{
    Difference, DifferenceKind, ErrorInfo, GetProjectRequest, ListDifferencesRequest, ProjectRequest,
    ProjectState, StepKind, StepState, VerifiedTable, VerifyProjectRequest, VerifyScope,
};
use oms_types::codes;
use tokio_stream::StreamExt as _;

use super::lifecycle::name_of;
use crate::{
    client::Context,
    confirm::confirm,
    error::CliError,
    exit::Exit,
    output::{Table, amount, count},
    timeout::Timeout,
    watch::{FollowArgs, WatchCondition, follow},
};

/// Between two looks at a verification that is not watched.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The filter and format options of the list of differences.
#[derive(Args, Debug)]
pub(crate) struct DiffArgs {
    /// Name or id
    name: String,
    /// Only of this database (its name at the source)
    #[arg(long)]
    database: Option<String>,
    /// Only of this table (its name at the source)
    #[arg(long, requires = "database")]
    table: Option<String>,
    /// Read both rows now and show the columns that differ
    #[arg(long)]
    values: bool,
    /// Print only the SQL that makes the destination equal to the source: one transaction with the effect of a repair
    #[arg(long)]
    sql: bool,
    /// At most this many differences
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
}

pub(super) async fn verify(
    context: &Context,
    name: String,
    scope: VerifyScope,
    wait: Option<Timeout>,
) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let request = VerifyProjectRequest {
        project: name,
        scope: scope as i32,
    };
    let project = client
        .verify_project(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    if let Some(timeout) = wait {
        if project.state() == ProjectState::Failed {
            return timeout
                .limit(name_of(&project), result_while_failed(context, &project.id))
                .await;
        }
        let arguments = FollowArgs {
            until: WatchCondition::Verified,
            ..FollowArgs::default()
        };
        let following = follow(context, &project.id, project.version, &arguments);
        return timeout.limit(name_of(&project), following).await;
    }
    let message = format!(
        "project {} is being verified; `omsnode project watch` shows it",
        name_of(&project)
    );
    context.out.done(&project, &message)?;
    Ok(Exit::Ok)
}

/// Waits for the verification of a FAILED project, which a watch would end at once with that failure.
async fn result_while_failed(context: &Context, id: &str) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    loop {
        let request = GetProjectRequest {
            project: id.to_owned(),
        };
        let project = client
            .get_project(request)
            .await
            .map_err(context.failed())?
            .into_inner();
        let step = project
            .steps
            .iter()
            .find(|s| s.kind() == StepKind::FullVerifier)
            .cloned()
            .unwrap_or_default();
        match (step.state(), project.state()) {
            (StepState::Running, ProjectState::Failed) => tokio::time::sleep(POLL_INTERVAL).await,
            (StepState::Finished, ProjectState::Failed) => {
                let summary_line = format!("{}; project {} is still FAILED", step.summary, name_of(&project));
                context.out.done(&project, &summary_line)?;
                let is_equal = project.verification.is_some_and(|result| result.consistent);
                return Ok(if is_equal { Exit::Ok } else { Exit::Differences });
            }
            (_, state) => {
                return Err(CliError::Api(step.error.unwrap_or_else(|| ErrorInfo {
                    code: codes::api::CONFLICT.as_str().to_owned(),
                    message: format!(
                        "the verification was ended without a result; the project is {}",
                        state.name()
                    ),
                    failed_at_ms: 0,
                    fields: None,
                })));
            }
        }
    }
}

pub(super) async fn skip(context: &Context, name: String) -> Result<Exit, CliError> {
    confirm(
        context,
        &format!("The verification of project {name} will end without a result"),
        &name,
    )
    .await?;
    let mut client = context.projects().await?;
    let request = ProjectRequest { project: name };
    let project = client
        .skip_verification(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    context.out.done(
        &project,
        &format!("the verification of project {} is skipped", name_of(&project)),
    )?;
    Ok(Exit::Ok)
}

pub(super) async fn tables(context: &Context, name: String) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let request = ProjectRequest { project: name };
    let list = client
        .list_verified_tables(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    if context.out.is_json() {
        context.out.json(&list)?;
        return Ok(Exit::Ok);
    }
    if list.tables.is_empty() {
        context
            .out
            .note("no table has been verified yet, or the verification has expired")?;
        return Ok(Exit::Ok);
    }
    print_tables(context, &list.tables)?;
    Ok(Exit::Ok)
}

pub(super) fn print_tables(context: &Context, tables: &[VerifiedTable]) -> Result<(), CliError> {
    let header = [
        "TABLE",
        "STATE",
        "ROWS>",
        "SOURCE ONLY>",
        "DESTINATION ONLY>",
        "DIFFERENT>",
        "ERROR",
    ];
    let mut table = Table::new(&header);
    for t in tables {
        let error = t
            .error
            .as_ref()
            .map(|e| format!("{} {}", e.code, e.message))
            .unwrap_or_default();
        table.row([
            format!("{}.{}", t.database, t.table),
            t.state().name().to_owned(),
            count(t.rows),
            count(t.source_only),
            count(t.destination_only),
            count(t.mismatched),
            error,
        ]);
    }
    context.out.table(&table)
}

pub(super) async fn diff(context: &Context, arguments: DiffArgs) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let request = ListDifferencesRequest {
        project: arguments.name,
        database: arguments.database.unwrap_or_default(),
        table: arguments.table.unwrap_or_default(),
        with_values: arguments.values,
        with_correction: arguments.sql,
        limit: arguments.limit.unwrap_or_default(),
    };
    let mut stream = client
        .list_differences(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    let out = &context.out;
    let mut found = 0;
    let mut without_statement = 0;
    while let Some(difference) = stream.next().await {
        let difference = difference.map_err(context.failed())?;
        found += 1;
        if out.is_json() {
            out.json_line(&difference)?;
        } else if !arguments.sql {
            out.line(&describe(&difference))?;
        } else if difference.correction.trim().is_empty() {
            without_statement += 1;
        } else {
            // As it is: replacing characters would change the values.
            let statement = difference.correction.trim_end().trim_end_matches(';');
            out.raw(format!("{statement};\n").as_bytes())?;
        }
    }
    if !out.is_json() {
        if found == 0 {
            out.note("no differences are recorded")?;
        } else if without_statement > 0 {
            out.note(&format!(
                "{} cannot be corrected by a statement",
                amount(without_statement, "difference")
            ))?;
        }
    }
    Ok(Exit::Ok)
}

fn describe(d: &Difference) -> String {
    let what = match d.kind() {
        DifferenceKind::SourceOnly => "only at the source",
        DifferenceKind::DestinationOnly => "only at the destination",
        DifferenceKind::Mismatched => "different",
        DifferenceKind::Unspecified => "unknown",
    };
    let key: Vec<_> = d
        .key
        .iter()
        .map(|c| format!("{} = {}", c.column, c.value))
        .collect();
    let mut text = format!("{}.{}  {}  {what}", d.database, d.table, key.join(", "));
    if d.source_count > 0 || d.destination_count > 0 {
        text += &format!(
            "  ({} at the source, {} at the destination)",
            count(d.source_count),
            count(d.destination_count)
        );
    }
    for column in &d.columns {
        text += &format!(
            "\n    {}: {} -> {}",
            column.column, column.source, column.destination
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{ColumnDifference, ColumnValue};

    use super::*;

    #[test]
    fn a_difference_names_table_key_and_values() {
        let d = Difference {
            database: "shop".to_owned(),
            table: "orders".to_owned(),
            kind: DifferenceKind::Mismatched as i32,
            key: vec![ColumnValue {
                column: "id".to_owned(),
                value: "7".to_owned(),
            }],
            columns: vec![ColumnDifference {
                column: "name".to_owned(),
                source: "'a'".to_owned(),
                destination: "NULL".to_owned(),
            }],
            ..Default::default()
        };
        assert_eq!(
            describe(&d),
            "shop.orders  id = 7  different\n    name: 'a' -> NULL"
        );
    }
}
