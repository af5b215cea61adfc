//! Copies the triggers, routines and events of one site to another.

use std::collections::BTreeSet;

use oms_connector::{ProgramCopies, ProgramProblem, ProgramReport};
use oms_core::{Failure, TableName, codes};
use oms_mysql_family::{catalog::ProgramDefinition, connection::Side, precheck::HiddenPrograms};

use super::{
    databases,
    editor::{TriggerEditor, listing},
    find_hidden_programs, is_application_trigger,
};
use crate::{
    routines::{
        RenderedRoutine, SCRATCH,
        constructs::Construct,
        guarded,
        guarded_trigger::{GuardedTrigger, STAND_IN, TriggerPlace},
        is_same, render, timing,
    },
    server::ServerSession,
    switchover::{
        SwitchoverServers,
        behaviour::missing_callee,
        definers::Definers,
        inventory::{self, PlannedRoutine},
    },
};

/// A description of the change, if any; or why the program differs from the source's.
type CopyOutcome = Result<Option<String>, String>;

/// As [`oms_connector::Site::copy_programs`].
pub(super) async fn copy(
    ends: &SwitchoverServers,
    copies: &mut ProgramCopies,
) -> Result<ProgramReport, Failure> {
    let mut source = Box::pin(ServerSession::open(&ends.source, Side::Source)).await?;
    let mut editor = Box::pin(TriggerEditor::open(&ends.destination)).await?;
    let (tables, mut report) = (ends.tables(), ProgramReport::default());
    for database in databases(&tables) {
        Box::pin(editor.recover(database)).await?;
    }
    let unseen = find_hidden_programs(&mut source, &tables).await?;
    if !unseen.is_empty() {
        let (message, grants) = HiddenPrograms::message_and_grants(&unseen);
        report.problems.push(ProgramProblem {
            program: "programs that the source's account cannot see".to_owned(),
            reason: format!("{message}. Run at the source: {grants}"),
            lacks_trigger: unseen.iter().any(|programs| programs.kind == "triggers"),
        });
    }
    let mut programs = Box::pin(inventory::programs(ends, &mut source, &mut editor.server)).await?;
    // The trigger that it stands in for may be missing from the list.
    if programs.iter().any(|p| p.program.name == STAND_IN) {
        return Err(Failure::new(
            codes::dst::TRANSIENT,
            "a trigger of the source is being replaced",
        ));
    }
    programs.retain(|p| p.program.kind != "trigger" || is_application_trigger(&p.program.name));
    let definers = Definers::read(&mut editor.server).await?;
    let mut copier = Box::new(ProgramCopier {
        editor,
        copies,
        definers,
        missing: BTreeSet::new(),
        report,
    });
    for planned in &programs {
        Box::pin(copier.copy(planned, &programs)).await?;
    }
    if unseen.is_empty() {
        Box::pin(copier.drop_gone(&mut source, &programs)).await?;
        Box::pin(copier.report_extra_triggers(&mut source, &tables)).await?;
    }
    let ProgramCopier { editor, report, .. } = *copier;
    editor.close().await?;
    Ok(report)
}

fn key(planned: &PlannedRoutine) -> (String, TableName) {
    let name = TableName::new(&planned.database, &planned.program.name);
    (planned.program.kind.clone(), name)
}

struct ProgramCopier<'c> {
    editor: TriggerEditor,
    copies: &'c mut ProgramCopies,
    definers: Definers,
    /// Functions and procedures that the destination lacks.
    missing: BTreeSet<Construct>,
    report: ProgramReport,
}

impl ProgramCopier<'_> {
    /// `programs` are all of them: routines first, and triggers in their order.
    async fn copy(&mut self, planned: &PlannedRoutine, programs: &[PlannedRoutine]) -> Result<(), Failure> {
        let (kind, name) = key(planned);
        let there = self.editor.read(&name.database, &kind, &name.table).await?;
        let lacking = missing_callee(&planned.program, programs, &self.missing).filter(|_| kind == "trigger");
        let outcome = match (&planned.rendered, lacking) {
            // The user decides where an event runs, and may have ported by hand what cannot be rendered.
            _ if there.is_some() && (kind == "event" || planned.rendered.is_err()) => Ok(None),
            (Err(why), _) => Err(why.clone()),
            (Ok(_), Some(lacking)) => Err(format!("it calls {lacking}, which this site does not have")),
            (Ok(rendered), None) => {
                Box::pin(self.update(planned, rendered, there.as_ref(), programs)).await?
            }
        };
        match outcome {
            Ok(None) => {}
            Ok(Some(change)) => self.report.changes.push(format!("{kind} {name} {change}")),
            // An event runs at one site, and not every server has events.
            Err(reason) if kind == "event" => {
                self.report
                    .changes
                    .push(format!("event {name} was not created: {reason}"));
            }
            Err(reason) => {
                let is_absent = self
                    .editor
                    .read(&name.database, &kind, &name.table)
                    .await?
                    .is_none();
                self.missing.extend(planned.as_callee().filter(|_| is_absent));
                self.report.problems.push(ProgramProblem {
                    program: format!("{kind} {name}"),
                    reason,
                    lacks_trigger: is_absent && kind == "trigger",
                });
            }
        }
        Ok(())
    }

    async fn update(
        &mut self,
        planned: &PlannedRoutine,
        rendered: &RenderedRoutine,
        there: Option<&ProgramDefinition>,
        programs: &[PlannedRoutine],
    ) -> Result<CopyOutcome, Failure> {
        let (id, definer) = (key(planned), &planned.program.definer);
        let wanted = ProgramDefinition {
            database: planned.database.clone(),
            table: rendered.table.clone(),
            statement: rendered.statement(None),
            // With a definer that does not exist it would be created, and fail when it runs.
            definer: self.definers.choose(definer).unwrap_or_default().to_owned(),
            ..planned.program.clone()
        };
        if let Some(there) = there {
            if self.is_equal(&wanted, there) {
                self.copies.insert(id, there.statement.clone());
                return Ok(Ok(None));
            }
            if self.copies.get(&id) != Some(&there.statement) {
                return Ok(Err(
                    "this site has another one of this name; drop that to get the source's".to_owned(),
                ));
            }
        }
        let written = match wanted.kind.as_str() {
            "trigger" => Box::pin(self.write_trigger(&wanted, rendered, there, programs)).await?,
            _ => Box::pin(self.write_routine(&wanted, rendered, there.is_some())).await?,
        };
        if let Err(why) = written {
            return Ok(Err(why));
        }
        let mut description = match (there, wanted.kind.as_str()) {
            (Some(_), _) => "was replaced",
            (None, "event") => "was created disabled; enable it at one site only",
            (None, _) => "was created",
        }
        .to_owned();
        if let Some(now) = self
            .editor
            .read(&wanted.database, &wanted.kind, &wanted.name)
            .await?
        {
            if now.definer != *definer {
                description.push_str(&format!("; its definer is {} instead of {definer}", now.definer));
            }
            self.copies.insert(id, now.statement);
        }
        Ok(Ok(Some(description)))
    }

    /// Whether both do the same, the guard aside.
    fn is_equal(&self, wanted: &ProgramDefinition, there: &ProgramDefinition) -> bool {
        let comparable = |program: &ProgramDefinition| match program.kind.as_str() {
            "trigger" => guarded(program),
            _ => Some(program.clone()),
        };
        let (Some(wanted), Some(there)) = (comparable(wanted), comparable(there)) else {
            return false;
        };
        wanted.table.eq_ignore_ascii_case(&there.table)
            && render(&wanted, &self.editor.unchanged)
                .is_ok_and(|rendered| is_same(&wanted, &rendered, &there))
    }

    async fn remove(&mut self, kind: &str, name: &TableName) -> Result<Result<(), String>, Failure> {
        let statement = format!("DROP {} IF EXISTS {name}", kind.to_uppercase());
        let dropped = self.editor.server.execute(&statement).await?;
        Ok(dropped.map_err(|refusal| refusal.to_string()))
    }

    async fn write_trigger(
        &mut self,
        wanted: &ProgramDefinition,
        rendered: &RenderedRoutine,
        there: Option<&ProgramDefinition>,
        programs: &[PlannedRoutine],
    ) -> Result<Result<(), String>, Failure> {
        let Some(mut trigger) = GuardedTrigger::from_trigger(wanted, &self.editor.unchanged) else {
            return Ok(Err("its definition is not understood".to_owned()));
        };
        trigger.session.clone_from(&rendered.session);
        let fires_along = |other: &ProgramDefinition| {
            other.kind == "trigger"
                && other.table.eq_ignore_ascii_case(&wanted.table)
                && timing(other) == trigger.timing
        };
        if there.is_some_and(fires_along) {
            let replaced = Box::pin(self.editor.replace(&trigger)).await?;
            return Ok(replaced.map_err(|refusal| refusal.to_string()));
        }
        let name = TableName::new(&wanted.database, &wanted.name);
        if there.is_some()
            && let Err(why) = self.remove("trigger", &name).await?
        {
            return Ok(Err(why));
        }
        let order: Vec<String> = programs
            .iter()
            .filter(|p| p.database == wanted.database && fires_along(&p.program))
            .map(|p| p.program.name.clone())
            .collect();
        let present = listing(&mut self.editor.server, &wanted.database).await?;
        let place = TriggerPlace::in_order(&wanted.name, &order, |other| {
            present.iter().any(|t| t.name == other)
        });
        let created = self.editor.create(&trigger, &place, None).await?;
        Ok(created.map_err(|refusal| refusal.to_string()))
    }

    /// Creates a routine or an event. The one that it replaces is dropped only after the server has taken a copy of the new one.
    async fn write_routine(
        &mut self,
        wanted: &ProgramDefinition,
        rendered: &RenderedRoutine,
        replaces: bool,
    ) -> Result<Result<(), String>, Failure> {
        if replaces {
            let scratch = TableName::new(&wanted.database, SCRATCH);
            self.remove(&wanted.kind, &scratch).await?.ok();
            let statements = [rendered.session.clone(), vec![rendered.rehearsal.clone()]].concat();
            let rehearsed = self.editor.server.execute_all(&statements).await?;
            self.editor.reset().await?;
            if let Err(refusal) = rehearsed {
                return Ok(Err(refusal.to_string()));
            }
            for name in [scratch, TableName::new(&wanted.database, &wanted.name)] {
                if let Err(why) = self.remove(&wanted.kind, &name).await? {
                    return Ok(Err(why));
                }
            }
        }
        let definer = Some(wanted.definer.as_str()).filter(|definer| !definer.is_empty());
        let created = self.editor.server.create(rendered, definer).await?;
        self.editor.reset().await?;
        Ok(created.map(drop).map_err(|refusal| refusal.to_string()))
    }

    /// Reports the triggers on these tables that only the destination has. The source may have dropped one while no link looked.
    async fn report_extra_triggers(
        &mut self,
        source: &mut ServerSession,
        tables: &[TableName],
    ) -> Result<(), Failure> {
        let server = &mut self.editor.server;
        let folded: BTreeSet<TableName> = tables.iter().map(|table| server.folded(table)).collect();
        for database in databases(tables) {
            let at_source = source.catalog().triggers(database).await?;
            let at_destination = server.catalog().triggers(database).await?;
            for trigger in at_destination {
                let is_listed = at_source
                    .iter()
                    .any(|t| t.name == trigger.name || t.name == STAND_IN);
                let program = format!("trigger {}", TableName::new(database, &trigger.name));
                if is_listed
                    || !is_application_trigger(&trigger.name)
                    || !folded.contains(&server.folded(&trigger.table))
                    || self.report.problems.iter().any(|known| known.program == program)
                {
                    continue;
                }
                self.report.problems.push(ProgramProblem {
                    program,
                    reason: "the source does not have it; drop it here, or create it there".to_owned(),
                    lacks_trigger: false,
                });
            }
        }
        Ok(())
    }

    /// Drops the unchanged copies of programs that the source no longer has. Events stay: the user may have enabled them.
    async fn drop_gone(
        &mut self,
        source: &mut ServerSession,
        programs: &[PlannedRoutine],
    ) -> Result<(), Failure> {
        let planned: BTreeSet<(String, TableName)> = programs.iter().map(key).collect();
        let mut gone = self.copies.clone();
        gone.retain(|id, _| id.0 != "event" && !planned.contains(id));
        for (id, statement) in gone {
            let (kind, name) = &id;
            // One query lists all triggers, so it shows a trigger that is being replaced or else its stand-in.
            let listed = source.catalog().programs(&name.database).await?;
            if listed
                .iter()
                .any(|p| p.kind == *kind && (p.name == name.table || p.name == STAND_IN))
            {
                continue;
            }
            let there = self.editor.read(&name.database, kind, &name.table).await?;
            if there.is_some_and(|there| there.statement == statement) {
                if let Err(why) = self.remove(kind, name).await? {
                    self.report.problems.push(ProgramProblem {
                        program: format!("{kind} {name}"),
                        reason: format!("the source no longer has it, and it could not be dropped: {why}"),
                        lacks_trigger: false,
                    });
                    continue;
                }
                self.report.changes.push(format!("{kind} {name} was dropped"));
            }
            self.copies.remove(&id);
        }
        Ok(())
    }
}
