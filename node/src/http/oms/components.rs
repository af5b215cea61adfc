//! OMS API actions for components: status, metrics history and options.

use oms_proto::v1::{
    Component, ComponentState, GetComponentRequest, GetHistoryRequest, ListNodesRequest, ListTicketsRequest,
    Point, SetProjectRequest, Setting, TicketKind,
};
use serde_json::{Value, json};
use tonic::Status;

use super::{
    api::LocalApiClient,
    fields::{RequestFields, invalid},
    views::{error_details, time},
};

/// The component, OMS's metric, and our series.
const METRICS: [(&str, &str, &str); 12] = [
    ("full-import", "RPS", "rows_per_second"),
    ("full-import", "IOPS", "bytes_per_second"),
    ("full-import", "SOURCE_READ_TIME", "read_ms_per_row"),
    ("full-import", "SINK_EXECUTE_TIME", "write_ms_per_row"),
    ("incr-sync", "RPS", "rows_per_second"),
    ("incr-sync", "IOPS", "bytes_per_second"),
    ("incr-sync", "DELAY", "lag_seconds"),
    ("incr-sync", "SINK_EXECUTE_TIME", "write_ms_per_row"),
    ("full-verification", "FULL_VERIFY_SOURCE_RPS", "rows_per_second"),
    ("full-verification", "FULL_VERIFY_DEST_RPS", "rows_per_second"),
    (
        "full-verification",
        "FULL_VERIFY_SOURCE_READ_IOPS",
        "bytes_per_second",
    ),
    (
        "full-verification",
        "FULL_VERIFY_DEST_READ_IOPS",
        "bytes_per_second",
    ),
];
const KEPT_SECONDS: &str = "store.clearer.outdated";
/// The action, OMS's key, and our option.
const OPTIONS: [(&str, &str, &str); 8] = [
    ("UpdateStore", KEPT_SECONDS, "incremental.retention_hours"),
    ("UpdateFullImport", "workerNum", "full.workers"),
    ("UpdateFullImport", "throttleRps", "full.max_rows_per_second"),
    ("UpdateFullImport", "throttleIOPS", "full.max_bytes_per_second"),
    ("UpdateFullImport", "sliceBatchSize", "full.chunk_rows"),
    ("UpdateIncrSync", "workerNum", "incremental.lanes"),
    (
        "UpdateFullVerification",
        "limitator.table.diff.max",
        "verify.max_differences",
    ),
    (
        "UpdateFullVerification",
        "limitator.reviewer.rounds.max",
        "verify.recheck_rounds",
    ),
];

pub(super) async fn describe(api: &LocalApiClient, project: &str) -> Result<Value, Status> {
    let seen = api.snapshot(project).await?;
    let nodes = api
        .nodes()
        .list_nodes(ListNodesRequest { all: true })
        .await?
        .into_inner()
        .nodes;
    let own = api.components_of(&seen.project.id).await?;
    let reverse = match seen.reverse.as_ref().and_then(|reverse| reverse.project.as_ref()) {
        Some(reverse) => api.components_of(&reverse.id).await?,
        None => Vec::new(),
    };
    let view = |c: &Component| {
        let (node, p) = (
            nodes.iter().find(|node| node.id == c.node),
            c.progress.clone().unwrap_or_default(),
        );
        let reached_ms = p.lag_ms.map(|lag| seen.at_ms.saturating_sub_unsigned(lag));
        let status = match c.state() {
            ComponentState::Running if c.kind == "store" => "ACTIVE",
            ComponentState::Running => "RUNNING",
            ComponentState::Completed => "FINISHED",
            ComponentState::Failed => "FAILED",
            ComponentState::Stopped => "STOPPED",
            ComponentState::Assigned | ComponentState::Unspecified => "STARTING",
        };
        let mut view = json!({
            "name": c.id, "identity": c.project, "ip": node.and_then(|node| node.address.rsplit_once(':')).map(|(host, _)| host),
            "region": node.map(|node| &node.region), "status": status, "errorDetails": error_details(c.error.as_ref()),
            "gmtCreate": time(c.assigned_at_ms), "gmtModify": time(c.updated_at_ms), "gmtModified": time(c.updated_at_ms),
            "tps": p.rows_per_second, "delay": p.lag_ms.map(|ms| ms / 1_000), "checkpoint": reached_ms.map(time),
            "endCheckpoint": reached_ms.map(|ms| ms / 1_000), "checkpointSampleTimestamp": seen.at_ms / 1_000,
            "progress": p.objects.saturating_mul(100).checked_div(p.total_objects), "recordProgress": p.rows.saturating_mul(100).checked_div(p.total_rows),
        });
        if let Some(found) = seen
            .project
            .verification
            .filter(|_| c.kind == "full-verification")
        {
            view["inconsistentQuantity"] =
                (found.source_only + found.destination_only + found.mismatched).into();
            view["consistentQuantity"] = found
                .rows
                .saturating_sub(found.source_only + found.mismatched)
                .into();
        }
        view
    };
    let of = |all: &[Component], kind: &str| {
        all.iter()
            .filter(|c| c.kind == kind)
            .map(view)
            .collect::<Vec<_>>()
    };
    Ok(json!({
        "storeList": of(&own, "store"), "fullImportComponents": of(&own, "full-import"), "incrSyncComponents": of(&own, "incr-sync"),
        "fullVerifyComponents": of(&own, "full-verification"), "reverseStoreList": of(&reverse, "store"), "reverseIncrSyncComponents": of(&reverse, "incr-sync"),
    }))
}

pub(super) async fn step_metric(api: &LocalApiClient, r: RequestFields<'_>) -> Result<Value, Status> {
    let (mut project, step, metric) = (
        r.required("projectId")?,
        r.required("stepName")?,
        r.required("metricType")?,
    );
    let component = match step.as_str() {
        "FULL_TRANSFER" => "full-import",
        "INCR_TRANSFER" | "REVERSE_INCR_TRANSFER" => "incr-sync",
        "FULL_VERIFIER" => "full-verification",
        _ => {
            return Err(invalid(
                "stepName is none of FULL_TRANSFER, INCR_TRANSFER, REVERSE_INCR_TRANSFER, FULL_VERIFIER",
            ));
        }
    };
    let known = || METRICS.iter().filter(|(of, ..)| *of == component);
    let Some((.., name)) = known().find(|(_, theirs, _)| *theirs == metric) else {
        return Err(invalid(format!(
            "metricType: of {step}, omsnode measures {}",
            known()
                .map(|(_, theirs, _)| *theirs)
                .collect::<Vec<_>>()
                .join(", ")
        )));
    };
    if step.starts_with("REVERSE") {
        project = api
            .snapshot(&project)
            .await?
            .reverse
            .and_then(|reverse| reverse.project)
            .ok_or_else(|| invalid("the project has no reverse project"))?
            .id;
    }
    let ms = |key: &str| {
        r.number(key)
            .map(|seconds| i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1_000))
    };
    let request = GetHistoryRequest {
        project,
        node: 0,
        from_ms: ms("beginTimestamp")?,
        to_ms: ms("endTimestamp")?,
    };
    let mut all = api
        .monitoring()
        .get_history(request)
        .await?
        .into_inner()
        .series
        .into_iter();
    let points = all
        .find(|series| series.component == component && series.name == *name)
        .unwrap_or_default()
        .points;
    let most = usize::try_from(r.number("maxPointNum")?)
        .ok()
        .filter(|most| *most > 0)
        .unwrap_or(usize::MAX);
    let mean = |part: &[Point]| json!({ "timestamp": part.first().map(|p| p.at_ms / 1_000), "value": part.iter().map(|p| p.value).sum::<f64>() / part.len() as f64 });
    let points: Vec<Value> = points
        .chunks(points.len().div_ceil(most).max(1))
        .map(mean)
        .collect();
    let aggregator = if r.text("aggregator") == "AVG" {
        "AVG"
    } else {
        "NONE"
    };
    Ok(
        json!({ "referenceValue": null, "aggregator": aggregator, "metrics": [{ "name": metric, "tags": {}, "dataPoints": points }] }),
    )
}

/// Sets the options of a component's project, and gives the ticket's id; null if nothing changes.
pub(super) async fn update(
    api: &LocalApiClient,
    action: &str,
    r: RequestFields<'_>,
) -> Result<Value, Status> {
    if !matches!(r.text("dimension").as_str(), "" | "NAME") || r.flag("allowDelete")? {
        return Err(invalid(
            "only the dimension NAME is supported, and without allowDelete",
        ));
    }
    let component = api
        .components()
        .get_component(GetComponentRequest {
            id: r.required("key")?,
        })
        .await?
        .into_inner();
    let known = || OPTIONS.iter().filter(|(of, ..)| *of == action);
    let config = r.get("config");
    if config.is_empty() {
        return Ok(Value::Null);
    }
    let mut settings = Vec::new();
    for group in [config]
        .into_iter()
        .chain(["coordinator", "condition", "source", "sink"].map(|name| config.get(name)))
    {
        for (key, _) in group.entries().filter(|(_, value)| !value.is_object()) {
            let Some((.., option)) = known().find(|(_, theirs, _)| *theirs == key) else {
                return Err(invalid(format!(
                    "config: omsnode has no {key:?}; {action} takes {}",
                    known()
                        .map(|(_, theirs, _)| *theirs)
                        .collect::<Vec<_>>()
                        .join(", ")
                )));
            };
            let value = group.text(key);
            settings.push(Setting {
                key: (*option).to_owned(),
                value: match value.parse::<u64>() {
                    Ok(seconds) if key == KEPT_SECONDS => seconds.div_ceil(3_600).to_string(),
                    Err(_) if key == KEPT_SECONDS => {
                        return Err(invalid(format!("config: {key} is a number of seconds")));
                    }
                    _ => value,
                },
            });
        }
    }
    let request = SetProjectRequest {
        project: component.project.clone(),
        settings,
        ..SetProjectRequest::default()
    };
    if api
        .projects()
        .set_project(request)
        .await?
        .into_inner()
        .changes
        .is_empty()
    {
        return Ok(Value::Null);
    }
    let tickets = api
        .operations()
        .list_tickets(ListTicketsRequest { all: true })
        .await?
        .into_inner()
        .tickets;
    Ok(tickets
        .iter()
        .find(|ticket| ticket.kind() == TicketKind::Update && ticket.project == component.project)
        .map(|ticket| ticket.id)
        .into())
}
