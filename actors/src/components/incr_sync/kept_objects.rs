//! Saves the source's counters and routines in the metadata, so that an emergency cut-over can apply them without the source.

use std::{convert::Infallible, time::Duration};

use oms_connector::ObjectsReport;
use oms_core::{ComponentKind, Failure, TableName};
use oms_meta::MetaCommand;
use oms_plan::{facts, items, position, spec_of, steps_include};
use oms_proto::{
    Feature,
    meta::{KeepObjects, KeptObjects, ProjectRecord},
    v1::{ObjectKind, ObjectName, SchemaObject, StepKind, SwitchoverItem},
};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Context, Metadata, SchemaHistoryReader, switchover_ends::SwitchoverDatabases};

/// The least pause between two readings, and how many times as long as a reading it is.
const MIN_PAUSE: Duration = Duration::from_secs(300);
const PAUSE_FACTOR: u32 = 100;
const MAX_PAUSE: Duration = Duration::from_secs(3_600);
/// The pause after a transient error, and after a schema change, which seldom comes alone.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// A reading covers all tables, so during a series of DDL statements the pause is at least so many times as long as it.
const DDL_PAUSE_FACTOR: u32 = 20;
const WRITE_STOP_PAUSE: Duration = Duration::from_secs(1);

/// Reads the source's counters, routines and postponed constraints, beside incremental synchronization.
pub(crate) struct ObjectKeeper {
    metadata: Metadata,
    /// The deadline outlasts the runs of the component, so that restarts do not add readings.
    due: Mutex<Instant>,
}

impl ObjectKeeper {
    pub(crate) fn new(metadata: Metadata) -> Self {
        Self {
            metadata,
            due: Mutex::new(Instant::now()),
        }
    }

    /// Runs until it is dropped. While the source cannot be read, what was kept stays.
    pub(crate) async fn run(&self, context: &Context, schema_changed: &tokio::sync::Notify) -> Infallible {
        // The start of a reverse project is part of a write stop.
        while self
            .metadata
            .state()
            .is_ok_and(|state| state.is_in_write_stop(context.id.project().as_str()))
        {
            tokio::time::sleep(WRITE_STOP_PAUSE).await;
        }
        let mut ddl_pause = RETRY_PAUSE;
        loop {
            let due = *self.due.lock();
            if tokio::time::timeout_at(due, schema_changed.notified())
                .await
                .is_ok()
            {
                let soon = due.min(Instant::now() + ddl_pause);
                *self.due.lock() = soon;
                tokio::time::sleep_until(soon).await;
            }
            let began = Instant::now();
            let kept = Box::pin(self.keep(context)).await;
            let mut pause = began
                .elapsed()
                .saturating_mul(PAUSE_FACTOR)
                .clamp(MIN_PAUSE, MAX_PAUSE);
            match kept {
                Ok(()) => ddl_pause = RETRY_PAUSE.max(began.elapsed().saturating_mul(DDL_PAUSE_FACTOR)),
                Err(failure) if failure.is_transient() || failure.is_fenced() => pause = RETRY_PAUSE,
                Err(failure) => context.log.warn(format!(
                    "counters and routines are not kept for an emergency cut-over: {}",
                    failure.text()
                )),
            }
            *self.due.lock() = Instant::now() + pause;
        }
    }

    async fn keep(&self, context: &Context) -> Result<(), Failure> {
        let (state, id) = (self.metadata.state()?, context.id.project().as_str());
        let Some(record) = state.project(id) else {
            return Ok(());
        };
        let (ends, spec) = (
            SwitchoverDatabases::of(&*self.metadata, &state, record)?,
            spec_of(record),
        );
        let read_at_ms = self.metadata.now_ms();
        let mut objects = ends.server_objects()?.keep().await?;
        objects.read_at_ms = read_at_ms;
        // The recorded plan is as old as the project.
        if steps_include(record, StepKind::StructTransfer)
            && (spec.replicates_ddl() || record.objects.iter().any(is_constraint))
        {
            let route = ends.source.route_to(&ends.destination)?;
            objects.constraints = route.plan_schema(&spec, &record.selection).await?.objects;
            objects.constraints.retain(is_constraint);
        }

        let mut parts = oms_plan::kept::parts(objects)?;
        if !state.supports(Feature::KeptObjectsInParts) {
            parts.truncate(1);
        }
        for (number, part) in parts.into_iter().enumerate() {
            let command = KeepObjects {
                project: id.to_owned(),
                epoch: context.epoch.0,
                objects: Some(part),
                continues: number > 0,
            };
            self.metadata.propose(MetaCommand::KeepObjects(command)).await?;
        }
        Ok(())
    }

    /// The objects that the schema migration of an emergency cut-over creates.
    pub(crate) fn constraints(record: &ProjectRecord) -> Vec<SchemaObject> {
        let all = record
            .kept_objects
            .as_ref()
            .map_or(&record.objects, |kept| &kept.constraints);
        all.iter()
            .filter(|object| is_constraint(object))
            .cloned()
            .collect()
    }
}

/// The source's triggers are only listed, without statements.
fn is_constraint(object: &SchemaObject) -> bool {
    object.at_switchover && (object.kind() != ObjectKind::Trigger || !object.statements.is_empty())
}

/// Moves counters and routines without the source, and lists all that the destination may lack.
pub(crate) async fn create(ends: &SwitchoverDatabases, now_ms: i64) -> Result<ObjectsReport, Failure> {
    let record = &ends.scope.record;
    let mut kept = record.kept_objects.clone().unwrap_or_default();
    // Routines that the precheck of this switchover has created may be newer than what was kept.
    let started_at_ms = ends.scope.switchover().map_or(0, |s| s.started_at_ms);
    if started_at_ms > kept.read_at_ms {
        let before = ends.scope.items();
        kept.routines
            .retain(|routine| !before.iter().any(|i| i.name == routine.name && is_created(i)));
    }
    withhold_changed(ends, &mut kept).await?;
    let mut report = ends.server_objects()?.create_kept(&kept).await?;
    report.items.extend(kept.items);
    report.items.extend(incomplete_rows(ends)?);
    let unmet = unmet_items(ends.scope.items(), &report.items);
    report.items.extend(unmet);
    if record.kept_objects.is_some() {
        let age = now_ms.saturating_sub(kept.read_at_ms).max(0) / 1_000;
        report
            .summary
            .push_str(&format!(", as the source had them {age} s ago"));
    } else {
        report.items.push(items::left(
            "definitions".to_owned(),
            "create the source's triggers, routines, events and sequences at the destination, if it had any"
                .to_owned(),
            &[],
            "they were never read from the source; the log of incremental synchronization says why"
                .to_owned(),
        ));
    }
    report.items = items::bounded(report.items)?;
    Ok(report)
}

/// Takes the programs that the schema history has seen change out of what was kept, and lists their later statements.
async fn withhold_changed(ends: &SwitchoverDatabases, kept: &mut KeptObjects) -> Result<(), Failure> {
    let Some(records) = ends.destination.sink()?.records(&ends.incr_sync()) else {
        return Ok(());
    };
    let (mut later, mut is_due) = (Vec::new(), false);
    for entry in SchemaHistoryReader::new(records)
        .entries(1, usize::MAX)
        .await?
        .iter()
        .filter(|entry| entry.started_at_ms >= kept.read_at_ms)
    {
        let ddl = entry.logged();
        match ddl.drops_program() {
            Some(drops) => {
                is_due |= !drops;
                kept.routines.retain(|routine| {
                    !routine
                        .definition
                        .as_ref()
                        .is_some_and(|p| ddl.may_name_program(&p.database, &p.name))
                });
            }
            None if kept
                .constraints
                .iter()
                .any(|o| ddl.may_redefine(&TableName::new(&o.database, &o.table))) =>
            {
                is_due = true
            }
            None => continue,
        }
        later.push(entry.number.to_string());
    }
    if is_due {
        let why = format!(
            "statements {} have changed programs or constraints since these were last read from the source",
            oms_core::listed(&later)
        );
        kept.items.push(items::left(
            "later-ddl".to_owned(),
            "see them with `omsnode project ddl list --all`, and make those changes at the destination"
                .to_owned(),
            &[],
            why,
        ));
    }
    Ok(())
}

fn is_created(item: &SwitchoverItem) -> bool {
    !item.creation_mark.is_empty() && item.error.is_empty()
}

/// Settles the items that omsnode was to do before the switchover became an emergency cut-over, and that were not `reported`.
fn unmet_items(known: &[SwitchoverItem], reported: &[SwitchoverItem]) -> Vec<SwitchoverItem> {
    let is_unmet = |item: &&SwitchoverItem| {
        item.completed_at_ms == 0 && !item.needs_user() && reported.iter().all(|r| r.name != item.name)
    };
    let settled = |item: &SwitchoverItem| match is_created(item) {
        true => SwitchoverItem {
            creation_mark: item.creation_mark.clone(),
            ..items::done(
                item.name.clone(),
                "at the destination as the source had it at the precheck".to_owned(),
            )
        },
        false => items::left(
            item.name.clone(),
            "see to it at the destination, if applications need it there".to_owned(),
            &Vec::from_iter(item.program.iter().map(|saved| saved.statement.clone())),
            "it is not among what was kept of the source".to_owned(),
        ),
    };
    known.iter().filter(is_unmet).map(settled).collect()
}

/// Items for the tables whose rows are not those of the source at the last position.
fn incomplete_rows(ends: &SwitchoverDatabases) -> Result<Vec<SwitchoverItem>, Failure> {
    let record = &ends.scope.record;
    let Some(project) = &record.public else {
        return Ok(Vec::new());
    };
    let item = |name: String, why: String| {
        let what = "rows or changes are missing at the destination; restore them from elsewhere";
        items::left(name, what.to_owned(), &[], why)
    };
    let of_table = |table: &ObjectName| format!("table/{}.{}", table.database, table.table);
    let mut all = Vec::new();
    for status in &project.table_states {
        let Some(table) = &status.table else { continue };
        let cause = status.error.as_ref().map_or(&status.reason, |error| &error.code);
        all.push(item(
            of_table(table),
            format!("it is {}: {cause}", status.state().name()),
        ));
    }
    for table in &project.new_tables {
        all.push(item(
            of_table(table),
            "it is new, and was not replicated".to_owned(),
        ));
    }
    if project.unlisted_table_states > 0 {
        let why = format!("{} more tables were not streaming", project.unlisted_table_states);
        all.push(item("tables".to_owned(), why));
    }
    let imported = facts(record, ComponentKind::FullImport)
        .unwrap_or_default()
        .safe_until;
    let copied = position(Some(&project.safe_mode_until))?.or(position(Some(&imported))?);
    let drained = position(ends.scope.switchover().map(|s| s.drained_position.as_str()))?;
    if let Some((copied, _)) = copied.zip(drained).filter(|(copied, drained)| drained < copied) {
        let why = format!(
            "rows were copied up to {copied}, after the last captured change, so tables may not be of one moment"
        );
        all.push(item("rows".to_owned(), why));
    }
    Ok(all)
}
