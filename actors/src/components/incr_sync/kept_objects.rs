//! Saves the source's counters and routines in the metadata, so that an emergency cut-over can apply them without the source.

use std::time::Duration;

use oms_connector::ObjectsReport;
use oms_core::{ComponentKind, Failure, TableName};
use oms_meta::MetaCommand;
use oms_plan::{ItemKind, facts, items, position, spec_of, steps_include};
use oms_proto::{
    meta::{KeepObjects, KeptObjects, ProjectRecord},
    v1::{ObjectKind, ObjectName, SchemaObject, StepKind, SwitchoverItem},
};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use crate::{
    Context, Metadata, SchemaHistoryReader, definitions::ParsedDdl, switchover_ends::SwitchoverDatabases,
};

/// The pause between two readings is this many times as long as a reading, within the bounds below.
const PAUSE_FACTOR: u32 = 100;
const MIN_PAUSE: Duration = Duration::from_secs(300);
const MAX_PAUSE: Duration = Duration::from_secs(3_600);
/// The pause after a transient error, and after a schema change, which seldom comes alone.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// A reading covers all tables, so during a series of DDL statements the pause is at least so many times as long as it.
const DDL_PAUSE_FACTOR: u32 = 20;
/// The interval between checks whether a write stop has ended.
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
    pub(crate) async fn run(&self, context: &Context, schema_changed: &Notify) -> ! {
        // A reverse project starts during a write stop, which a reading must not prolong.
        while self.is_in_write_stop(context) {
            tokio::time::sleep(WRITE_STOP_PAUSE).await;
        }

        let mut ddl_pause = RETRY_PAUSE;
        loop {
            self.wait_until_due(schema_changed, ddl_pause).await;

            let began = Instant::now();
            let kept = Box::pin(self.keep(context)).await;
            let took = began.elapsed();

            let mut pause = took.saturating_mul(PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
            match kept {
                Ok(()) => ddl_pause = RETRY_PAUSE.max(took.saturating_mul(DDL_PAUSE_FACTOR)),
                Err(failure) if failure.is_transient() || failure.is_fenced() => pause = RETRY_PAUSE,
                Err(failure) => context.log.warn(format!(
                    "counters and routines are not kept for an emergency cut-over: {}",
                    failure.text()
                )),
            }
            *self.due.lock() = Instant::now() + pause;
        }
    }

    fn is_in_write_stop(&self, context: &Context) -> bool {
        let project = context.id.project().as_str();
        self.metadata
            .state()
            .is_ok_and(|state| state.is_in_write_stop(project))
    }

    /// Waits for the next reading. After a schema change it is due within `ddl_pause`.
    async fn wait_until_due(&self, schema_changed: &Notify, ddl_pause: Duration) {
        let due = *self.due.lock();
        let has_schema_changed = tokio::time::timeout_at(due, schema_changed.notified())
            .await
            .is_ok();

        if has_schema_changed {
            let soon = due.min(Instant::now() + ddl_pause);
            *self.due.lock() = soon;
            tokio::time::sleep_until(soon).await;
        }
    }

    /// Reads the objects from the source, and saves them in the metadata.
    async fn keep(&self, context: &Context) -> Result<(), Failure> {
        let state = self.metadata.state()?;
        let Some(record) = state.project(context.id.project().as_str()) else {
            return Ok(());
        };

        let ends = SwitchoverDatabases::of(&*self.metadata, &state, record)?;
        let objects = self.read_objects(&ends, record).await?;

        let parts = oms_plan::kept::parts(objects)?;
        for (number, part) in parts.into_iter().enumerate() {
            let command = KeepObjects {
                project: context.id.project().as_str().to_owned(),
                epoch: context.epoch.0,
                objects: Some(part),
                continues: number > 0,
            };
            self.metadata.propose(MetaCommand::KeepObjects(command)).await?;
        }
        Ok(())
    }

    async fn read_objects(
        &self,
        ends: &SwitchoverDatabases,
        record: &ProjectRecord,
    ) -> Result<KeptObjects, Failure> {
        let spec = spec_of(record);
        let read_at_ms = self.metadata.now_ms();
        let mut objects = ends.server_objects()?.keep().await?;
        objects.read_at_ms = read_at_ms;

        // The constraints are planned again, because the recorded plan is as old as the project.
        if steps_include(record, StepKind::StructTransfer)
            && (spec.replicates_ddl() || record.objects.iter().any(is_constraint))
        {
            let route = ends.source.route_to(&ends.destination)?;
            objects.constraints = route.plan_schema(&spec, &record.selection).await?.objects;
            objects.constraints.retain(is_constraint);
        }
        Ok(objects)
    }

    /// The objects that the schema migration of an emergency cut-over creates.
    pub(crate) fn constraints(record: &ProjectRecord) -> Vec<SchemaObject> {
        let all = match &record.kept_objects {
            Some(kept) => &kept.constraints,
            None => &record.objects,
        };
        all.iter()
            .filter(|object| is_constraint(object))
            .cloned()
            .collect()
    }
}

/// Whether the switchover creates the object. It does not create the source's triggers, which are listed without statements.
fn is_constraint(object: &SchemaObject) -> bool {
    object.at_switchover && (object.kind() != ObjectKind::Trigger || !object.statements.is_empty())
}

/// Moves counters and routines without the source, and lists all that the destination may lack.
pub(crate) async fn create(ends: &SwitchoverDatabases, now_ms: i64) -> Result<ObjectsReport, Failure> {
    let record = &ends.scope.record;
    let mut kept = record.kept_objects.clone().unwrap_or_default();
    withhold_created(ends, &mut kept);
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

/// Takes the routines that this switchover's precheck has created out of what was kept, if they may be newer.
fn withhold_created(ends: &SwitchoverDatabases, kept: &mut KeptObjects) {
    let started_at_ms = ends
        .scope
        .switchover()
        .map_or(0, |switchover| switchover.started_at_ms);
    if started_at_ms <= kept.read_at_ms {
        return;
    }

    let known = ends.scope.items();
    kept.routines.retain(|routine| {
        !known
            .iter()
            .any(|item| item.name == routine.name && is_created(item))
    });
}

/// Takes the routines that the schema history has seen change out of what was kept, and lists their later statements.
async fn withhold_changed(ends: &SwitchoverDatabases, kept: &mut KeptObjects) -> Result<(), Failure> {
    let Some(records) = ends.destination.sink()?.records(&ends.incr_sync()) else {
        return Ok(());
    };
    let entries = SchemaHistoryReader::new(records).entries(1, usize::MAX).await?;

    let mut later = Vec::new();
    let mut needs_user = false;
    for entry in &entries {
        if entry.started_at_ms < kept.read_at_ms {
            continue;
        }

        let ddl = entry.logged();
        if let Some(is_drop) = ddl.drops_program() {
            withhold_named(&ddl, kept);
            // A dropped routine is simply not created.
            needs_user |= !is_drop;
        } else if may_change_constraints(&ddl, kept) {
            needs_user = true;
        } else {
            continue;
        }
        later.push(entry.number.to_string());
    }

    if needs_user {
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

/// Takes the routines that a statement may name out of what was kept.
fn withhold_named(ddl: &ParsedDdl, kept: &mut KeptObjects) {
    kept.routines.retain(|routine| match &routine.definition {
        Some(definition) => !ddl.may_name_program(&definition.database, &definition.name),
        None => true,
    });
}

fn may_change_constraints(ddl: &ParsedDdl, kept: &KeptObjects) -> bool {
    kept.constraints
        .iter()
        .any(|constraint| ddl.may_redefine(&TableName::new(&constraint.database, &constraint.table)))
}

fn is_created(item: &SwitchoverItem) -> bool {
    !item.creation_mark.is_empty() && item.error.is_empty()
}

/// Settles the items that omsnode was to do before the switchover became an emergency cut-over, and that were not `reported`.
fn unmet_items(known: &[SwitchoverItem], reported: &[SwitchoverItem]) -> Vec<SwitchoverItem> {
    known
        .iter()
        .filter(|item| item.completed_at_ms == 0 && !item.needs_user())
        .filter(|item| reported.iter().all(|other| other.name != item.name))
        .map(settle_unmet)
        .collect()
}

/// Marks an item as done if the precheck has created its object, and leaves it to the user otherwise.
fn settle_unmet(item: &SwitchoverItem) -> SwitchoverItem {
    if is_created(item) {
        let how = "at the destination as the source had it at the precheck";
        return SwitchoverItem {
            creation_mark: item.creation_mark.clone(),
            ..items::done(item.name.clone(), how.to_owned())
        };
    }

    let statements: Vec<_> = item.program.iter().map(|saved| saved.statement.clone()).collect();
    items::left(
        item.name.clone(),
        "see to it at the destination, if applications need it there".to_owned(),
        &statements,
        "it is not among what was kept of the source".to_owned(),
    )
}

/// Items for the tables whose rows are not those of the source at the last position.
fn incomplete_rows(ends: &SwitchoverDatabases) -> Result<Vec<SwitchoverItem>, Failure> {
    let record = &ends.scope.record;
    let Some(project) = &record.public else {
        return Ok(Vec::new());
    };
    let mut all = Vec::new();

    for status in &project.table_states {
        let Some(table) = &status.table else { continue };
        let cause = status.error.as_ref().map_or(&status.reason, |error| &error.code);
        let why = format!("it is {}: {cause}", status.state().name());
        all.push(missing_rows(table_item_name(table), why));
    }
    for table in &project.new_tables {
        let why = "it is new, and was not replicated".to_owned();
        all.push(missing_rows(table_item_name(table), why));
    }
    if project.unlisted_table_states > 0 {
        let why = format!("{} more tables were not streaming", project.unlisted_table_states);
        all.push(missing_rows("tables".to_owned(), why));
    }

    let imported = facts(record, ComponentKind::FullImport)
        .unwrap_or_default()
        .safe_until;
    let copied = position(Some(&project.safe_mode_until))?.or(position(Some(&imported))?);
    let drained = position(ends.scope.switchover().map(|s| s.drained_position.as_str()))?;
    if let Some(copied) = copied
        && drained.is_some_and(|drained| drained < copied)
    {
        let why = format!(
            "rows were copied up to {copied}, after the last captured change, so tables may not be of one moment"
        );
        all.push(missing_rows("rows".to_owned(), why));
    }
    Ok(all)
}

fn missing_rows(name: String, why: String) -> SwitchoverItem {
    let what = "rows or changes are missing at the destination; restore them from elsewhere";
    items::left(name, what.to_owned(), &[], why)
}

fn table_item_name(table: &ObjectName) -> String {
    ItemKind::Table.item_in(&table.database, &table.table).to_string()
}
