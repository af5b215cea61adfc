//! `omsnode project verify --table`: compares single tables, and gives a verdict on these alone.

use oms_proto::v1::{ErrorInfo, PartialVerification, Project, ProjectState, StepState, VerifyTablesRequest};
use oms_types::{ErrorCode, codes};

use super::{
    changes::source_tables,
    lifecycle::name_of,
    verify::{POLL_INTERVAL, print_tables},
};
use crate::{client::Context, error::CliError, exit::Exit, output::amount, timeout::Timeout};

/// Tables that a summary names.
const MAX_NAMED_TABLES: usize = 5;

pub(super) async fn verify(
    context: &Context,
    name: String,
    tables: &[String],
    wait: Option<Timeout>,
) -> Result<Exit, CliError> {
    let request = VerifyTablesRequest {
        project: name,
        tables: source_tables(tables)?,
    };
    let begun = context.projects().await?.verify_tables(request).await;
    let project = begun.map_err(context.failed())?.into_inner();
    let partial = project
        .partial_verification
        .as_ref()
        .ok_or_else(discarded_error)?;

    let Some(timeout) = wait else {
        let message = format!(
            "project {}: {}; `omsnode project show` has the result",
            name_of(&project),
            summary(partial)
        );
        context.out.done(partial, &message)?;
        return Ok(Exit::Ok);
    };
    timeout
        .limit(
            name_of(&project),
            await_verdict(context, &project.id, partial.run),
        )
        .await
}

async fn await_verdict(context: &Context, id: &str, run: u32) -> Result<Exit, CliError> {
    loop {
        let project = context.project(id).await?;
        let partial = project
            .partial_verification
            .as_ref()
            .filter(|partial| partial.run == run);
        let partial = partial.ok_or_else(discarded_error)?;

        if partial.state() != StepState::Running {
            return print_verdict(context, &project, partial);
        }
        if let Some(error) = &project.error
            && project.state() == ProjectState::Failed
        {
            return Err(CliError::Api(error.clone()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print_verdict(
    context: &Context,
    project: &Project,
    partial: &PartialVerification,
) -> Result<Exit, CliError> {
    if let Some(error) = &partial.error {
        return Err(CliError::Api(error.clone()));
    }

    if !context.out.is_json() {
        print_tables(context, &partial.tables)?;
        if !partial.consistent {
            context
                .out
                .note("`omsnode project diff` lists the rows that differ")?;
        } else if project.verification.is_some_and(|result| !result.consistent) {
            context
                .out
                .note("the project's recorded differences stay until it is verified without --table")?;
        }
    }

    context.out.done(
        partial,
        &format!("project {}: {}", name_of(project), summary(partial)),
    )?;
    Ok(if partial.consistent {
        Exit::Ok
    } else {
        Exit::Differences
    })
}

/// The state or verdict in one line, which names the tables.
pub(super) fn summary(partial: &PartialVerification) -> String {
    let named = partial.tables.iter().take(MAX_NAMED_TABLES);
    let mut names = named
        .map(|t| format!("{}.{}", t.database, t.table))
        .collect::<Vec<_>>()
        .join(", ");
    if partial.tables.len() > MAX_NAMED_TABLES {
        names += &format!(" and {} more", partial.tables.len() - MAX_NAMED_TABLES);
    }

    if partial.state() == StepState::Running {
        return format!("verifying only {names}");
    }
    if let Some(error) = &partial.error {
        return format!("verifying {names} has failed: {} {}", error.code, error.message);
    }

    let rows = amount(partial.tables.iter().map(|t| t.rows).sum(), "row");
    let differences = partial
        .tables
        .iter()
        .map(|t| t.source_only + t.destination_only + t.mismatched)
        .sum();
    let mut verdict = amount(differences, "difference");
    let unfinished = partial
        .tables
        .iter()
        .filter(|t| t.state() != StepState::Finished)
        .count();
    if unfinished > 0 {
        verdict += &format!(", {} not compared", amount(unfinished as u64, "table"));
    }
    format!("{rows} in {names}: {verdict}; no other table was compared")
}

fn discarded_error() -> CliError {
    let message = "the verification of these tables has no result: it was skipped, has expired, or has given way to another \
        verification or a switchover";
    api_error(codes::api::CONFLICT, message)
}

fn api_error(code: ErrorCode, message: &str) -> CliError {
    CliError::Api(ErrorInfo {
        code: code.as_str().to_owned(),
        message: message.to_owned(),
        ..ErrorInfo::default()
    })
}
