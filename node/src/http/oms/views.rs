//! Renders projects, steps and data sources as JSON with OMS's field names.

use jiff::Timestamp;
use oms_core::ErrorCode;
use oms_proto::v1::{
    AlertLevel, DataSource, ErrorInfo, OnExistingRows, Project, ProjectSpec, ProjectState, Step, StepKind,
    StepProgress, StepState,
};
use serde_json::{Value, json};
use tonic::Status;

use super::{
    api::ProjectOverview,
    fields::invalid,
    spec::{FORMATS, SPEEDS},
};

/// In UTC, without a zone; null for a time that has not come.
pub(super) fn time(ms: i64) -> Value {
    Timestamp::from_millisecond(ms)
        .ok()
        .filter(|_| ms > 0)
        .map(|at| at.strftime("%Y-%m-%dT%H:%M:%S").to_string())
        .into()
}

pub(super) fn label_id(name: &str) -> String {
    format!("l_{name}")
}

pub(super) fn label_name(id: &str) -> Result<String, Status> {
    id.strip_prefix("l_")
        .map(str::to_owned)
        .ok_or_else(|| invalid(format!("{id:?} is no label's id; ListAllLabels has them")))
}

pub(super) fn label(name: &str) -> Value {
    json!({ "id": label_id(name), "name": name })
}

pub(super) fn error_detail(error: &ErrorInfo) -> Value {
    json!({ "code": error.code, "level": "ERROR", "message": error.message, "proposal": ErrorCode::find(&error.code).map(ErrorCode::action) })
}

pub(super) fn error_details(error: Option<&ErrorInfo>) -> Value {
    error.into_iter().map(error_detail).collect()
}

fn error_view(error: Option<&ErrorInfo>) -> Value {
    json!({
        "errorDetails": error_details(error),
        "errorCode": error.map(|error| &error.code),
        "errorMsg": error.map(|error| &error.message),
        "failedTime": error.map(|error| time(error.failed_at_ms)),
    })
}

pub(super) fn endpoint_type(source: &DataSource) -> String {
    match source
        .connection
        .as_ref()
        .map(|connection| connection.kind())
        .unwrap_or_default()
        .name()
    {
        "oceanbase" => "OB_MYSQL".to_owned(),
        "mariadb" => "MYSQL".to_owned(),
        "postgres" => "POSTGRESQL".to_owned(),
        other => other.to_uppercase(),
    }
}

pub(super) fn data_source(source: &DataSource) -> Value {
    let (connection, facts) = (
        source.connection.clone().unwrap_or_default(),
        source.facts.clone().unwrap_or_default(),
    );
    let kind = endpoint_type(source);
    let part = |text: &str, sign: char| match text.rsplit_once(sign).filter(|_| kind == "OB_MYSQL") {
        Some((before, after)) => (before.to_owned(), Some(after.to_owned())),
        None => (text.to_owned(), None),
    };
    let (account, cluster) = part(&connection.user, '#');
    let (user, tenant) = part(&account, '@');
    let zoned = |ms: i64| time(ms).as_str().map(|text| format!("{text}+00:00"));
    json!({
        "id": source.id, "name": source.name, "type": kind, "role": "MASTER", "owner": source.owner, "tenant": tenant, "cluster": cluster,
        "schema": connection.database, "ip": connection.host, "port": connection.port, "userName": user, "region": source.region,
        "description": source.remarks, "version": facts.version, "timezone": facts.time_zone, "charset": facts.charset,
        "gmtCreate": zoned(source.created_at_ms), "gmtModified": zoned(source.updated_at_ms),
    })
}

fn connect_info(source: &DataSource, side: &str) -> Value {
    let view = data_source(source);
    json!({
        "id": source.id, "endpointId": source.id, "endpointName": source.name, "endpointSide": side, "dbEngine": view["type"],
        "host": view["ip"], "port": view["port"], "username": view["userName"], "version": view["version"], "timezone": view["timezone"],
        "charset": view["charset"], "region": source.region, "owner": source.owner,
    })
}

fn importance(project: &Project) -> String {
    let level = project
        .spec
        .as_ref()
        .map(ProjectSpec::alert_level)
        .filter(|level| *level != AlertLevel::Unspecified);
    level.unwrap_or(AlertLevel::Low).name().to_uppercase()
}

fn step(project: &Project, kind: StepKind) -> Option<&Step> {
    project.steps.iter().find(|step| step.kind() == kind)
}

fn mapping(spec: &ProjectSpec) -> Value {
    if let Some(rules) = &spec.rules {
        return json!({ "mode": "WILDCARD", "tableAndViewWhiteList": rules.include, "tableAndViewBlackList": rules.exclude });
    }
    let mapped = |name: &str, to: &str| {
        if to.is_empty() {
            name.to_owned()
        } else {
            to.to_owned()
        }
    };
    let databases = spec.databases.iter().map(|database| {
        let tables = database.tables.iter().map(|t| json!({ "name": t.name, "mappedName": mapped(&t.name, &t.rename_to), "whereClause": t.filter, "filterColumns": t.columns }));
        json!({ "name": database.name, "mappedName": mapped(&database.name, &database.rename_to), "tables": tables.collect::<Vec<_>>() })
    });
    json!({ "mode": "SPECIFIC", "databases": databases.collect::<Vec<_>>() })
}

/// A project as lists have it.
pub(super) fn project(project: &Project, ends: &[DataSource]) -> Value {
    let spec = project.spec.clone().unwrap_or_default();
    let [source, sink] =
        [&spec.source, &spec.destination].map(|name| ends.iter().find(|end| end.name == *name));
    let has = |kind: StepKind| step(project, kind).is_some();
    let theirs = |names: &[(&'static str, &str)], ours: &str| {
        names
            .iter()
            .find(|(_, known)| *known == ours)
            .map(|(theirs, _)| *theirs)
    };
    let (full, verify, incremental) = (
        spec.full.unwrap_or_default(),
        spec.verify.unwrap_or_default(),
        spec.incremental.unwrap_or_default(),
    );
    let messages = spec
        .kafka
        .as_ref()
        .map(|o| (o.format(), o.partition()))
        .or(spec.rocketmq.as_ref().map(|o| (o.format(), o.partition())));
    let dml = incremental
        .dml
        .filter(|dml| dml.insert || dml.update || dml.delete)
        .map_or([true; 3], |dml| [dml.insert, dml.update, dml.delete]);
    let records = ["INSERT", "UPDATE", "DELETE"]
        .into_iter()
        .zip(dml)
        .chain([("DDL", spec.replicates_ddl())])
        .filter_map(|(name, is)| is.then_some(name));
    let ended = matches!(project.state(), ProjectState::Finished).then(|| {
        time(
            project
                .steps
                .iter()
                .map(|step| step.finished_at_ms)
                .max()
                .unwrap_or_default(),
        )
    });
    let configs = [
        (
            "commonTransferConfig",
            json!({
                "tableCategory": "ALL", "activeActive": incremental.both_ways,
                "mqSerializerType": messages.map(|(format, _)| theirs(&FORMATS, format.name()).unwrap_or("DEFAULT")),
                "mqPartitionMode": messages.map(|(_, mode)| mode.name().replace("unspecified", "hash").to_uppercase()),
            }),
        ),
        (
            "structTransferConfig",
            json!({ "deferIndexCreation": spec.schema.as_ref().is_some_and(|schema| schema.postpone_indexes) }),
        ),
        (
            "fullTransferConfig",
            json!({
                "allowDestTableNotEmpty": full.on_existing_rows() == OnExistingRows::Ignore,
                "fullTransferSpeedMode": theirs(&SPEEDS, full.concurrency().name()), "fullVerifySpeedMode": theirs(&SPEEDS, verify.concurrency().name()),
            }),
        ),
        (
            "incrTransferConfig",
            json!({
                "startTimestamp": (incremental.start_at > 0).then_some(incremental.start_at / 1_000), "recordTypeWhiteList": records.collect::<Vec<_>>(),
                "storeLogKeptHour": (incremental.retention_hours > 0).then_some(incremental.retention_hours),
                "incrSyncConcurrency": (incremental.lanes > 0).then_some(incremental.lanes),
            }),
        ),
    ];
    let mut view = json!({
        "id": project.id, "type": if spec.publishes() { "SYNC" } else { "MIGRATION" }, "name": spec.name,
        "labels": spec.labels.iter().map(|name| label(name)).collect::<Vec<_>>(), "owner": project.owner, "importance": importance(project),
        "status": project.state().name(), "gmtCreate": time(project.created_at_ms), "gmtModified": time(project.updated_at_ms),
        "gmtStart": time(project.started_at_ms), "gmtFinish": ended, "isMerging": project.state() == ProjectState::RunningMerging,
        "isModifying": project.state() == ProjectState::RunningModifying, "isSubProject": !project.parent.is_empty(),
        "sourceEndpointType": source.map(endpoint_type), "sinkEndpointType": sink.map(endpoint_type), "transferMapping": mapping(&spec),
        "enableStructTransfer": has(StepKind::StructTransfer), "enableFullTransfer": has(StepKind::FullTransfer),
        "enableFullVerify": has(StepKind::FullVerifier), "enableIncrTransfer": has(StepKind::IncrTransfer),
        "sourceConnectInfo": source.map(|end| connect_info(end, "source")), "sinkConnectInfo": sink.map(|end| connect_info(end, "dest")),
        "extraInfo": error_view(project.error.as_ref()),
    });
    configs.into_iter().for_each(|(key, config)| view[key] = config);
    view
}

/// A project with its steps and its progress.
pub(super) fn project_in_full(seen: &ProjectOverview, ends: &[DataSource]) -> Value {
    let (mut view, running) = (project(&seen.project, ends), current(seen));
    view["steps"] = steps(seen);
    view["enableReverseIncrTransfer"] = seen.reverse.is_some().into();
    let extra = &mut view["extraInfo"];
    extra["runningStep"] = running.map(|step| step.kind().name()).into();
    extra["runningProgress"] = running.map(|step| percent(seen, step)).into();
    extra["monitoringIncr"] = step(&seen.project, StepKind::IncrTransfer)
        .is_some_and(|step| step.state() == StepState::Monitoring)
        .into();
    extra["syncDelay"] = of_step(&seen.progress, StepKind::IncrTransfer)
        .and_then(|p| p.lag_ms)
        .map(|ms| ms / 1_000)
        .into();
    extra["syncDelaySampleTimestamp"] = (seen.at_ms / 1_000).into();
    extra["incrSyncTimestamp"] = checkpoint(&seen.progress, seen.at_ms).into();
    view
}

fn of_step(progress: &[StepProgress], kind: StepKind) -> Option<&StepProgress> {
    progress.iter().find(|progress| progress.kind() == kind)
}

/// The source's time up to which changes are applied, in seconds; `None` while that is not seen.
fn checkpoint(progress: &[StepProgress], at_ms: i64) -> Option<i64> {
    Some(at_ms.saturating_sub_unsigned(of_step(progress, StepKind::IncrTransfer)?.lag_ms?) / 1_000)
}

fn reverse_checkpoint(seen: &ProjectOverview) -> Option<i64> {
    seen.reverse
        .as_ref()
        .and_then(|reverse| checkpoint(&reverse.progress, reverse.at_ms))
}

/// The last step that is under way, else the last that has ended.
fn current(seen: &ProjectOverview) -> Option<&Step> {
    let begun = || {
        seen.project
            .steps
            .iter()
            .rev()
            .filter(|step| step.state() != StepState::Init)
    };
    begun()
        .find(|step| !matches!(step.state(), StepState::Finished | StepState::Skipped))
        .or_else(|| begun().next())
}

/// Only a step that is done has 100.
fn percent(seen: &ProjectOverview, step: &Step) -> u64 {
    match (step.state(), of_step(&seen.progress, step.kind())) {
        (StepState::Finished | StepState::Monitoring | StepState::Skipped, _) => 100,
        (_, Some(p)) => (p.rows.saturating_mul(100).checked_div(p.total_rows))
            .or(p.objects.saturating_mul(100).checked_div(p.total_objects))
            .unwrap_or_default()
            .min(99),
        (_, None) => 0,
    }
}

pub(super) fn steps(seen: &ProjectOverview) -> Value {
    let sampled = seen.at_ms / 1_000;
    let status = |project: &Project, step: &Step| match step.state() {
        StepState::Running | StepState::Monitoring if project.state() == ProjectState::Suspend => "SUSPEND",
        // OMS has no word for it, and FINISHED would say that a verification has passed.
        StepState::Skipped => "UNKNOWN",
        state => state.name(),
    };
    let info = |step: &Step| match (step.kind(), of_step(&seen.progress, step.kind())) {
        (StepKind::FullTransfer | StepKind::FullVerifier, Some(p)) => json!({
            "processedRecords": p.rows, "capacity": p.total_rows, "srcRps": p.rows_per_second, "srcIops": p.bytes_per_second,
            "dstRps": p.rows_per_second, "dstIops": p.bytes_per_second,
        }),
        (StepKind::IncrTransfer, _) => {
            json!({ "incrTimestampCheckpoint": checkpoint(&seen.progress, seen.at_ms), "checkpointSampleTimestamp": sampled, "enableIncrStatistics": true })
        }
        (StepKind::TransferAppSwitch, _) => json!({ "checkpointSampleTimestamp": sampled }),
        _ => Value::Null,
    };
    let own = seen
        .project
        .steps
        .iter()
        .map(|step| (step.kind().name(), status(&seen.project, step), step, info(step)));
    let back = seen.reverse.as_ref().and_then(|reverse| reverse.project.as_ref()).and_then(|reverse| {
        let step = step(reverse, StepKind::IncrTransfer)?;
        Some(("REVERSE_INCR_TRANSFER", status(reverse, step), step, json!({ "incrTimestampCheckpoint": reverse_checkpoint(seen), "checkpointSampleTimestamp": sampled })))
    });
    let all = (1..).zip(own.chain(back)).map(|(order, (name, status, step, info))| {
        json!({
            "order": order, "name": name, "description": step.summary, "status": status, "extraInfo": error_view(step.error.as_ref()),
            "startTime": time(step.started_at_ms), "finishTime": time(step.finished_at_ms), "progress": percent(seen, step), "stepInfo": info,
        })
    });
    all.collect()
}

pub(super) fn progress(seen: &ProjectOverview) -> Value {
    let mut view = with_names(seen, "Transfer");
    view["projectId"] = seen.project.id.as_str().into();
    view["alarmLevel"] = importance(&seen.project).into();
    view["enableReverseIncrTransfer"] = seen.reverse.is_some().into();
    view["reverseIncrTransferCheckpoint"] = reverse_checkpoint(seen).into();
    view
}

/// `word` is `Migration` or `Sync`.
pub(super) fn legacy_progress(seen: &ProjectOverview, word: &str) -> Value {
    let mut view = with_names(seen, word);
    view["importance"] = importance(&seen.project).into();
    view["enableReverseIncrSync"] = seen.reverse.is_some().into();
    view["reverseIncrSyncCheckpoint"] = reverse_checkpoint(seen).into();
    view
}

/// The fields common to all versions of the progress response, with `word` in the names of steps.
fn with_names(seen: &ProjectOverview, word: &str) -> Value {
    let mut view = json!({
        "status": seen.project.state().name(),
        "currentStep": current(seen).map(|step| step.kind().name()),
        "enableIncrSync": step(&seen.project, StepKind::IncrTransfer).is_some(),
        "incrSyncCheckpoint": checkpoint(&seen.progress, seen.at_ms),
    });
    for (name, kind) in [
        ("Struct", StepKind::StructTransfer),
        ("Full", StepKind::FullTransfer),
    ] {
        let found = step(&seen.project, kind);
        view[format!("enable{name}{word}")] = found.is_some().into();
        view[format!("{}{word}Progress", name.to_lowercase())] = found.map(|step| percent(seen, step)).into();
    }
    view
}
