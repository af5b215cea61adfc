//! Prints the writes that were detected at the old database after a switchover.

use oms_proto::v1::{GetProjectRequest, Project};

use crate::{
    client::Context,
    error::CliError,
    output::{Table, timestamp},
};

/// Adds the findings of the project's watch and, for a reverse project, those of the project that has switched over.
pub(super) async fn describe(
    context: &Context,
    project: &Project,
    table: &mut Table,
) -> Result<(), CliError> {
    add(project, table);
    if !project.reverse_of.is_empty() {
        let request = GetProjectRequest {
            project: project.reverse_of.clone(),
        };
        // It may have been deleted.
        if let Ok(forward) = context.projects().await?.get_project(request).await {
            add(forward.get_ref(), table);
        }
    }
    Ok(())
}

fn add(project: &Project, table: &mut Table) {
    let Some(watch) = project.switchovers.last().and_then(|s| s.source_watch.as_ref()) else {
        return;
    };
    for written in &watch.written {
        let (name, found, position) = (&written.table, timestamp(written.found_at_ms), &written.position);
        let how = if written.by_ddl { ", by DDL" } else { "" };
        table.property(
            "Old database written",
            format!("{name}  found {found} at {position}{how}; not replicated"),
        );
    }
    for error in watch.gap.iter().chain(&watch.failure) {
        let since = timestamp(error.failed_at_ms);
        table.property(
            "Old database unwatched",
            format!("{since}  {} {}", error.code, error.message),
        );
    }
    if !watch.ended.is_empty() {
        table.property("Watch of the old database", format!("ended: {}", watch.ended));
    }
}
