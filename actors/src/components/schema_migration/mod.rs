//! Schema migration: databases, tables, foreign keys, views, and indexes after the rows.

mod decisions;
mod recorder;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use decisions::{
    SchemaObjectKey, begun, exists_at_destination, is, is_announced_loss, is_due, keep_definition, key_of,
    overlay, stop_at_losses, unplanned_indexes,
};
use futures::future::join_all;
use parking_lot::Mutex;
use recorder::ObjectRecorder;

use oms_connector::{CreateError, DataSource, DdlWait, Route, SchemaPlan, SchemaSession};
use oms_core::{Failure, TableName, codes, counted, summary_of_counts_or};
use oms_plan::{label, options::schema::stops_at_losses, table_name};
use oms_proto::{
    meta::SelectedObject,
    v1::{self, ErrorInfo, ObjectState, ProjectSpec, SchemaObject},
};

use crate::{Behavior, Context, Metadata, RunCompletion};

/// A session that was killed is looked for when a statement takes this long, and again whenever as much time has passed.
const SESSION_CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// Tables whose indexes are built at the same time.
const INDEX_SESSIONS: usize = 4;

/// Creates the objects of the schema plan at the destination.
///
/// Each run plans again from the definitions of both sides, so an interrupted run needs no saved state: objects that it
/// created are found to exist. The user's decisions about objects are taken from the recorded objects.
#[derive(Clone)]
pub(crate) struct SchemaMigration {
    pub(crate) metadata: Metadata,
    pub(crate) route: Arc<dyn Route>,
    pub(crate) destination: DataSource,
    pub(crate) spec: ProjectSpec,
    pub(crate) selection: Vec<SelectedObject>,
    /// The source tables whose objects are looked at, where not all are: those that are copied again.
    pub(crate) only: Option<BTreeSet<TableName>>,
    /// Tables that differ are altered before their rows are copied again.
    pub(crate) aligns_later: bool,
    /// The objects as recorded when the component was assigned.
    pub(crate) recorded: Vec<SchemaObject>,
    /// The phase whose objects it creates.
    pub(crate) phase: SchemaPhase,
    /// In an emergency cut-over: the plan that was kept, which takes the place of the source.
    pub(crate) kept_plan: Option<Vec<SchemaObject>>,
}

/// The stage of a migration at which a schema object is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SchemaPhase {
    /// Before the rows.
    First,
    /// When the rows have been copied.
    AfterRows,
    /// At a switchover, while changes are still applied.
    BeforeWriteStop,
    /// When nothing is applied any more and both sides were found equal.
    Switchover,
}

impl SchemaMigration {
    /// Returns when no DDL of an earlier run is still under way at the destination, or when the component is cancelled.
    async fn wait_for_ddl(&self, context: &Context) -> Result<(), Failure> {
        let names = self.selection.iter().filter_map(|o| o.destination.as_ref());
        let tables: Vec<TableName> = names.map(table_name).collect();
        let tell = |wait: DdlWait| match wait {
            DdlWait::Hidden(why) => context.log.warn(why),
            DdlWait::Running(table) => {
                let detail = format!("waiting for the destination to end its work on {table}");
                context.log.info(detail.clone());
                context.progress.update(|p| p.detail = detail);
            }
        };
        let waiting = self.destination.as_destination()?.wait_for_ddl(&tables, &tell);
        let ended = context
            .cancel
            .run_until_cancelled(self.await_statement(context, waiting))
            .await;
        ended.unwrap_or(Ok(()))
    }

    async fn blocking_session(&self) -> Option<Failure> {
        self.destination.as_destination().ok()?.blocking_session().await
    }

    /// Waits for a statement, and says what it waits for where that can be seen.
    async fn await_statement<T>(&self, context: &Context, statement: impl Future<Output = T>) -> T {
        let mut statement = std::pin::pin!(statement);
        let mut blocked = false;
        loop {
            tokio::select! {
                ended = &mut statement => return ended,
                () = tokio::time::sleep(SESSION_CHECK_INTERVAL) => {}
            }
            if blocked {
                continue;
            }
            if let Some(why) = self.blocking_session().await {
                blocked = true;
                context.log.warn(format!("{why}; waiting for it"));
                context
                    .progress
                    .update(|p| p.detail = format!("{} waits: {why}", p.detail));
            }
        }
    }

    /// Whether the destination has by now what was to be created, and it is what this object would have become. A server
    /// carries out a statement to its end although the client is gone: the run before this one was cut off in the middle of
    /// it, and the plan of this run was made before it ended.
    async fn was_created_meanwhile(&self, object: &SchemaObject) -> Result<bool, Failure> {
        // The plan is older than what an earlier run has created.
        if self.kept_plan.is_some() {
            return Ok(true);
        }
        let SchemaPlan {
            objects: planned,
            existing_tables: tables,
        } = self.route.plan_schema(&self.spec, &self.selection).await?;
        let key = key_of(object);
        let Some(mut fresh) = planned.into_iter().find(|o| key_of(o) == key) else {
            return Ok(false);
        };
        overlay(&mut fresh, &BTreeMap::from([(key, object)]), &tables);
        Ok(matches!(
            fresh.state(),
            ObjectState::Completed | ObjectState::Converted
        ))
    }

    /// Creates the objects of this phase, until the component is cancelled.
    async fn create_all(
        &self,
        context: &Context,
        recorder: &ObjectRecorder<'_>,
        objects: &mut [SchemaObject],
        tables: &BTreeSet<TableName>,
    ) -> Result<(), Failure> {
        // A server builds an index on one core. The foreign keys that wait for indexes come after all of them.
        let mut indexes: BTreeMap<TableName, Vec<&mut SchemaObject>> = BTreeMap::new();
        let mut others = Vec::new();
        for object in objects.iter_mut().filter(|o| is_due(o, self.phase)) {
            if self.phase == SchemaPhase::AfterRows && object.kind() == v1::ObjectKind::Index {
                let table = TableName::new(&object.destination_database, &object.destination_table);
                indexes.entry(table).or_default().push(object);
            } else {
                others.push(object);
            }
        }

        let indexes = Mutex::new(indexes.into_values().collect());
        let sessions = (0..INDEX_SESSIONS).map(|_| self.create_queued(context, recorder, &indexes, tables));
        // All to their ends, so that what each has created is recorded.
        join_all(sessions)
            .await
            .into_iter()
            .collect::<Result<(), Failure>>()?;

        self.create_queued(context, recorder, &Mutex::new([others].into()), tables)
            .await
    }

    /// Takes lists of objects from the queue, and creates each in its order, over one session.
    async fn create_queued(
        &self,
        context: &Context,
        recorder: &ObjectRecorder<'_>,
        queue: &Mutex<VecDeque<Vec<&mut SchemaObject>>>,
        tables: &BTreeSet<TableName>,
    ) -> Result<(), Failure> {
        let mut idle = None;
        loop {
            let Some(objects) = queue.lock().pop_front() else {
                return Ok(());
            };
            for object in objects {
                if context.cancel.is_cancelled() {
                    return Ok(());
                }
                let mut session = match idle.take() {
                    Some(session) => session,
                    None => self.destination.as_destination()?.schema_session().await?,
                };

                context.progress.update(|p| p.detail = label(object));
                let was_ready = object.state() == ObjectState::Ready;
                self.create(context, recorder, &mut *session, object, tables)
                    .await?;
                context.progress.update(|p| p.objects += 1);

                // After a refusal, the statements that restore the session's settings have not run.
                let was_refused = was_ready && object.state() == ObjectState::Failed;
                let is_altered = was_refused && object.statements.len() > 1 && !object.edited;
                idle = (!is_altered).then_some(session);
            }
        }
    }

    /// Creates an object unless it exists. A refusal of the server is recorded, and is no error.
    async fn create(
        &self,
        context: &Context,
        recorder: &ObjectRecorder<'_>,
        session: &mut dyn SchemaSession,
        object: &mut SchemaObject,
        tables: &BTreeSet<TableName>,
    ) -> Result<(), Failure> {
        if object.kind() == v1::ObjectKind::View
            && is(object, codes::schema::DESTINATION_DIFFERS.as_str())
            && session.has_view(object).await?
        {
            object.set_state(ObjectState::Completed);
            object.error = None;
            return recorder.note(object).await;
        }
        if object.state() != ObjectState::Ready {
            return Ok(());
        }

        // With several statements it would not be known how many ran: those are all tried again.
        if object.edited && object.statements.len() == 1 && !exists_at_destination(object, tables) {
            recorder.note(&begun(object, context.clock.now_ms())).await?;
            recorder.flush().await?;
        }
        object.started_at_ms = context.clock.now_ms();
        object.ended_at_ms = 0;
        if self.phase != SchemaPhase::First {
            // A statement may take hours, and somebody may want to know which one it is.
            recorder.note(object).await?;
        }

        let mut executed = self.await_statement(context, session.create(object)).await;
        if matches!(executed, Err(CreateError::Exists(_))) {
            self.wait_for_ddl(context).await?;
            if context.cancel.is_cancelled() {
                return Ok(());
            }
            executed = if self.was_created_meanwhile(object).await? {
                Ok(())
            } else {
                // The obstacle may have been taken back.
                self.await_statement(context, session.create(object)).await
            };
        }
        set_outcome(context, object, executed)?;

        recorder.note(object).await?;
        // The next run could not tell from the destination that these were created.
        if object.edited || self.kept_plan.is_some() {
            recorder.flush().await?;
        }
        Ok(())
    }
}

/// Gives an object the state in which its statements have left it. A transient failure is returned instead.
fn set_outcome(
    context: &Context,
    object: &mut SchemaObject,
    executed: Result<(), CreateError>,
) -> Result<(), Failure> {
    object.ended_at_ms = context.clock.now_ms();
    match executed {
        Ok(()) => {
            let converted = object.edited || !object.notes.is_empty();
            object.set_state(if converted {
                ObjectState::Converted
            } else {
                ObjectState::Completed
            });
            object.error = None;
        }
        Err(CreateError::Other(f)) if f.is_transient() => return Err(f),
        Err(CreateError::Exists(f) | CreateError::Other(f)) => {
            context.log.error(format!("{}: {f}", label(object)));
            object.set_state(ObjectState::Failed);
            object.error = Some(ErrorInfo::new(
                f.code(),
                f.text(),
                &f.fields(),
                object.ended_at_ms,
            ));
        }
    }
    Ok(())
}

#[async_trait]
impl Behavior for SchemaMigration {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        self.migrate(context).await
    }

    async fn remove(&self, _: &Context) -> Result<(), Failure> {
        // Created objects stay: they are the user's.
        Ok(())
    }
}

impl SchemaMigration {
    /// Skips and returns the refused objects that the switchover has had an item for, so that they do not prolong the write stop.
    fn skip_announced_losses(
        &self,
        context: &Context,
        objects: &mut [SchemaObject],
    ) -> Result<Vec<SchemaObject>, Failure> {
        let (state, id) = (self.metadata.state()?, context.id.project());
        let project = state.project(id.as_str()).and_then(|p| p.public.as_ref());
        let Some(switchover) = project.and_then(|p| p.switchovers.last()) else {
            return Ok(Vec::new());
        };
        let mut skipped = Vec::new();
        for object in objects {
            if is_announced_loss(object, &switchover.items) {
                context.log.warn(format!("{} is skipped", label(object)));
                object.set_state(ObjectState::Skipped);
                object.error = None;
                skipped.push(object.clone());
            }
        }
        Ok(skipped)
    }

    async fn migrate(&self, context: &Context) -> Result<RunCompletion, Failure> {
        self.wait_for_ddl(context).await?;
        if context.cancel.is_cancelled() {
            return Ok(RunCompletion::Stopped);
        }
        let SchemaPlan {
            objects: planned,
            existing_tables: tables,
        } = match self.kept_plan.clone() {
            Some(objects) => SchemaPlan {
                objects,
                ..Default::default()
            },
            None => self.route.plan_schema(&self.spec, &self.selection).await?,
        };
        // A run that follows a transient failure must know what the one before it created.
        let project = context.id.project();
        let latest = self
            .metadata
            .state()?
            .project(project.as_str())
            .map(|p| p.objects.clone());
        let earlier = latest.as_ref().unwrap_or(&self.recorded);
        let recorded: BTreeMap<SchemaObjectKey, &SchemaObject> =
            earlier.iter().map(|o| (key_of(o), o)).collect();
        let mut objects = planned;
        if self.kept_plan.is_none() {
            let indexes = unplanned_indexes(&objects, &recorded);
            objects.extend(indexes);
            objects.extend(self.route.triggers(&self.selection).await?);
        } else {
            for object in &mut objects {
                let state = recorded.get(&key_of(object)).map(|old| old.state());
                if matches!(state, Some(ObjectState::Completed | ObjectState::Converted)) {
                    object.set_state(ObjectState::Completed);
                }
            }
        }
        if let Some(only) = &self.only {
            objects.retain(|o| o.table.is_empty() || only.contains(&TableName::new(&o.database, &o.table)));
        }
        for object in &mut objects {
            overlay(object, &recorded, &tables);
            let is_own = recorded
                .get(&key_of(object))
                .is_none_or(|old| old.state() != ObjectState::Failed);
            if self.aligns_later && is_own && is(object, codes::schema::DESTINATION_DIFFERS.as_str()) {
                object.set_state(ObjectState::Completed);
                object.error = None;
            }
            keep_definition(object, &recorded, self.phase);
        }
        if stops_at_losses(&self.spec) {
            stop_at_losses(&mut objects, &recorded, context.clock.now_ms());
        }
        let is_whole = self.only.is_none() && self.kept_plan.is_none();
        let recorder = ObjectRecorder::new(&self.metadata, context);
        recorder.record_plan(&objects, &recorded, is_whole).await?;
        let total = objects.iter().filter(|o| is_due(o, self.phase)).count() as u64;
        context.progress.update(|p| p.total_objects = total);
        context.log.info(counted(total, "object"));

        recorder
            .during(Box::pin(self.create_all(
                context,
                &recorder,
                &mut objects,
                &tables,
            )))
            .await?;
        if context.cancel.is_cancelled() {
            return Ok(RunCompletion::Stopped);
        }
        if self.phase == SchemaPhase::Switchover {
            for skipped in self.skip_announced_losses(context, &mut objects)? {
                recorder.note(&skipped).await?;
            }
            recorder.flush().await?;
        }
        finish(&objects, self.phase)
    }
}

fn finish(objects: &[SchemaObject], phase: SchemaPhase) -> Result<RunCompletion, Failure> {
    let mine = || objects.iter().filter(|o| is_due(o, phase));
    let open: Vec<_> = mine()
        .filter(|o| {
            matches!(
                o.state(),
                ObjectState::Failed | ObjectState::NotObtained | ObjectState::NotSupported
            )
        })
        .collect();
    if open.is_empty() {
        let count = |s: ObjectState| mine().filter(|o| o.state() == s).count();
        let counts = [
            (count(ObjectState::Completed), "object", "created"),
            (count(ObjectState::Converted), "object", "converted"),
            (count(ObjectState::Skipped), "object", "skipped"),
            (count(ObjectState::Removed), "object", "removed"),
        ];
        let none = match phase {
            SchemaPhase::Switchover => "no constraint is left to create",
            _ => "nothing to do",
        };
        return Ok(RunCompletion::Done(summary_of_counts_or(&counts, none)));
    }
    let named: Vec<_> = open
        .iter()
        .take(3)
        .map(|o| {
            format!(
                "{}: {}",
                label(o),
                o.error.as_ref().map(|e| e.message.as_str()).unwrap_or_default()
            )
        })
        .collect();
    Err(Failure::new(
        codes::schema::OBJECT_FAILED,
        format!(
            "{} of {} objects failed: {}",
            open.len(),
            mine().count(),
            named.join("; ")
        ),
    ))
}
