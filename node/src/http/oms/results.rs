//! OMS API actions for verification results.

use oms_proto::v1::{
    Difference, DifferenceKind, ListDifferencesRequest, ProjectRequest, StepState, VerifiedTable,
};
use serde_json::{Value, json};
use tonic::Status;

use super::{
    api::LocalApiClient,
    fields::{ActionReply, RequestFields},
    views::error_details,
};

fn differing(table: &VerifiedTable) -> u64 {
    table.source_only + table.destination_only + table.mismatched
}

/// OMS's status of a table, and its type of result.
fn outcome(table: &VerifiedTable) -> (&'static str, &'static str) {
    match table.state() {
        StepState::Finished if table.error.is_none() && differing(table) == 0 => ("FINISHED", "CONSISTENT"),
        StepState::Finished | StepState::Failed if differing(table) > 0 => ("FINISHED", "INCONSISTENT"),
        StepState::Finished | StepState::Failed => ("ERROR", "RUNTIME_EXCEPTION"),
        StepState::Skipped => ("SUSPEND", "NOT_CATEGORIZED"),
        _ => ("RUNNING", "RUNNING"),
    }
}

async fn verified(api: &LocalApiClient, r: RequestFields<'_>) -> Result<Vec<VerifiedTable>, Status> {
    Ok(api
        .projects()
        .list_verified_tables(ProjectRequest {
            project: r.required("projectId")?,
        })
        .await?
        .into_inner()
        .tables)
}

pub(super) async fn tables(api: &LocalApiClient, r: RequestFields<'_>) -> Result<ActionReply, Status> {
    let mut tables = verified(api, r).await?;
    // A table that could not be compared must not pass for equal.
    let different = tables
        .iter()
        .filter(|table| matches!(outcome(table).1, "INCONSISTENT" | "RUNTIME_EXCEPTION"))
        .count();
    let project = api.project(&r.required("projectId")?).await?;
    // Nor must a verification that has expired.
    let different = (different > 0 || project.verification_expiry.is_none()).then_some(different);
    tables.retain(|t| {
        r.allows("sourceSchemas", &t.database)
            && r.allows("destSchemas", &t.destination_database)
            && r.allows("status", outcome(t).0)
    });
    let mut reply = ActionReply::page(r, &tables, |t| {
        let (status, result) = outcome(t);
        json!({
            "sourceTableName": t.table, "sourceSchemaName": t.database, "destSchemaName": t.destination_database,
            "sourceOnlyCount": t.source_only, "destOnlyCount": t.destination_only, "mismatchedCount": t.mismatched,
            "consistentCount": t.rows.saturating_sub(t.source_only + t.mismatched), "progress": if status == "FINISHED" { "1.0" } else { "0.0" },
            "message": t.error.as_ref().map(|error| &error.message), "status": status, "resultType": result, "errorDetails": error_details(t.error.as_ref()),
        })
    })?;
    reply.data = json!({ "differentNumber": different, "fullVerifyTableStatistics": reply.data });
    Ok(reply)
}

/// The rows of a table that differ, or the statements that correct them.
pub(super) async fn differences(
    api: &LocalApiClient,
    r: RequestFields<'_>,
    as_statements: bool,
) -> Result<ActionReply, Status> {
    let (database, table, (number, size)) = (r.required("schema")?, r.required("table")?, r.page()?);
    let total = verified(api, r)
        .await?
        .iter()
        .find(|t| t.database == database && t.table == table)
        .map(differing);
    let request = ListDifferencesRequest {
        project: r.required("projectId")?,
        database,
        table,
        with_values: !as_statements,
        with_correction: as_statements,
        // Statements are ordered, so every page must be cut from the whole script.
        limit: if as_statements {
            0
        } else {
            number.saturating_mul(size)
        },
    };
    let mut stream = api.projects().list_differences(request).await?.into_inner();
    let (mut page, mut count) = (Vec::new(), 0);
    while let Some(difference) = stream.message().await? {
        if count / size + 1 == number {
            page.push(if as_statements {
                difference.correction.into()
            } else {
                inconsistency(&difference)
            });
        }
        count += 1;
    }
    Ok(ActionReply {
        data: page.into(),
        page: Some((number, size, total.unwrap_or_default().max(count))),
    })
}

fn inconsistency(difference: &Difference) -> Value {
    let keys = difference
        .key
        .iter()
        .map(|key| json!({ "columnName": key.column, "columnValue": key.value }));
    let columns = difference
        .columns
        .iter()
        .map(|c| json!({ "columnName": c.column, "sourceValue": c.source, "destValue": c.destination }));
    let kind = match difference.kind() {
        DifferenceKind::SourceOnly => "MASTER_ONLY",
        DifferenceKind::DestinationOnly => "IMAGE_ONLY",
        DifferenceKind::Mismatched | DifferenceKind::Unspecified => "MISMATCHED",
    };
    json!({ "type": kind, "failedRecordUniqueKeys": keys.collect::<Vec<_>>(), "failedRecordDetails": columns.collect::<Vec<_>>() })
}
