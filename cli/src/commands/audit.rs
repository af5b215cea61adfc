//! `omsnode audit`: lists the entries of the audit log.

use std::time::Duration;

use clap::Args;
use oms_proto::v1::ListAuditEntriesRequest;

use crate::{
    client::Context,
    error::CliError,
    exit::Exit,
    output::{TimeFormatter, timestamp},
    watch::duration,
};

#[derive(Args, Debug)]
pub(crate) struct AuditArgs {
    /// Only of this user
    #[arg(long)]
    user: Option<String>,
    /// Only of this time, for example 2h or 7d
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    since: Option<Duration>,
    /// At most so many entries
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

pub(crate) async fn run(arguments: AuditArgs, context: &Context) -> Result<Exit, CliError> {
    let from_ms = arguments
        .since
        .map_or(0, |since| TimeFormatter::now().earlier(since));
    let request = ListAuditEntriesRequest {
        user: arguments.user.unwrap_or_default(),
        from_ms,
        limit: arguments.limit,
    };
    let list = context
        .operations()
        .await?
        .list_audit_entries(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    let rows = list.entries.iter().map(|e| {
        [
            timestamp(e.at_ms),
            e.user.clone(),
            e.address.clone(),
            e.call.clone(),
            e.result.clone(),
            e.request.clone(),
        ]
    });
    context.out.list(
        &list,
        ["TIME", "USER", "FROM", "CALL", "RESULT", "REQUEST"],
        rows,
        "there are no entries",
    )?;
    Ok(Exit::Ok)
}
