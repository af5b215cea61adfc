//! Prepares the destination for applications: counters, accounts and routines.
//!
//! The source is only read. Every step is idempotent: objects that already exist are recognized.

use std::collections::BTreeSet;

use oms_connector::ObjectsReport;
use oms_core::{Failure, TableName, summary_of_counts_or};
use oms_mysql_family::{
    catalog::{ProgramDefinition, TRIGGER_GUARD},
    connection::Side,
};
use oms_plan::{
    ItemKind, ItemName,
    items::{self, NOT_REHEARSED},
    server_id,
};
use oms_proto::v1::SwitchoverItem;

use super::{
    SwitchoverServers,
    account_creation::AccountMover,
    accounts::{self, AccountList},
    behaviour, conversion_triggers, counters,
    definers::Definers,
    inventory::{self, PlannedRoutine},
    listing, routine_security,
    scratch::{self, RehearsalOutcome, ScratchSession},
    triggers::{drop_trigger, probe},
};
use crate::{
    routines::{RenderedRoutine, constructs::Construct, is_same, timing},
    server::ServerSession,
};

/// The error of a program that the user has taken over and not created.
const LACKING: &str = "the destination lacks it";

/// How far objects are moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CreationStage {
    /// All are only tried on scratch objects.
    Rehearsal,
    /// Changes are still applied: accounts and routines are created, triggers and events are tried.
    Early,
    /// Replication has ended: all are created, or brought up to date.
    Final,
}

impl CreationStage {
    /// The item of an object that needs nothing of the user. Before the end it stays open, so that the user can take it over.
    pub(super) fn item(self, name: String, what: String) -> SwitchoverItem {
        match self {
            Self::Final => items::done(name, what),
            Self::Rehearsal | Self::Early => SwitchoverItem {
                name,
                what: format!("{what}; automatic, unless you complete it yourself"),
                ..Default::default()
            },
        }
    }
}

pub(super) async fn create(ends: &SwitchoverServers) -> Result<ObjectsReport, Failure> {
    let (mut source, mut destination) = ends.sessions().await?;
    let mut items = Vec::new();
    let raised = counters::raise(ends, &mut source, &mut items).await?;
    counters::advance_sequences(ends, &mut source, &mut destination, &mut items).await?;
    let (moved, listed) = Box::pin(move_objects(
        ends,
        CreationStage::Final,
        &mut source,
        &mut destination,
    ))
    .await?;
    items.extend(moved);
    if ends.has_reverse() {
        let staying = Box::pin(conversion_triggers::find(&ends.scope, &mut source)).await?;
        items.extend(staying.into_iter().map(conversion_triggers::item));
    }
    items.extend(listing::hidden_item(ends).await?);
    settle_former(ends, &mut items);
    let is_left = |i: &&SwitchoverItem| !i.automatic && !items::is_done_by_user(ends.items(), &i.name);
    let counts = [
        (raised, "AUTO_INCREMENT counter", "raised"),
        (items.iter().filter(|i| i.automatic).count(), "item", "done"),
        (items.iter().filter(is_left).count(), "item", "left to you"),
    ];
    let mut summary = summary_of_counts_or(&counts, "no counter or stored program has to change");
    let lacking: Vec<String> = items
        .iter()
        .filter(|i| i.error == LACKING)
        .map(|i| i.name.clone())
        .collect();
    if !lacking.is_empty() {
        summary.push_str(&format!(
            "; you have completed {}, which the destination lacks",
            oms_core::listed(&lacking)
        ));
    }
    Ok(ObjectsReport {
        items: items::bounded(items)?,
        accounts: listed.to_api_accounts(),
        summary,
    })
}

/// Moves stored programs, and accounts if that is wanted. All stages take the same decisions, so that the first predicts the last.
pub(super) async fn move_objects(
    ends: &SwitchoverServers,
    stage: CreationStage,
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<(Vec<SwitchoverItem>, AccountList), Failure> {
    let mut scratch = ScratchSession::new(&ends.destination);
    let moves_accounts = ends.switchover().is_some_and(|s| s.move_accounts);
    // Accounts that do not move are only shown, and the precheck's list of them will do while writes are stopped.
    let listed = match moves_accounts || stage != CreationStage::Final {
        true => Box::pin(accounts::list(ends, source, destination)).await?,
        false => AccountList(Ok(Vec::new())),
    };
    let mut mover = AccountMover::new(ends, stage, &listed, source.info.flavor);
    // Before routines, whose definers they may be.
    if moves_accounts {
        Box::pin(mover.create(destination, &mut scratch)).await?;
    }
    let programs = Box::pin(inventory::programs(ends, source, destination)).await?;
    let mut items = Box::pin(create_programs(ends, stage, &programs, destination, scratch)).await?;
    items.extend(routine_security::item(&programs, source, destination).await?);
    if moves_accounts {
        items.extend(Box::pin(mover.grant(destination)).await?);
    }
    for item in &mut items {
        if item.creation_mark.is_empty() {
            item.creation_mark = ends.creation_mark(&item.name).to_owned();
        }
    }
    Ok((items, listed))
}

/// Creates or rehearses these programs, and gives their items. It does not use the source.
pub(super) async fn create_programs(
    ends: &SwitchoverServers,
    stage: CreationStage,
    programs: &[PlannedRoutine],
    destination: &mut ServerSession,
    scratch: ScratchSession,
) -> Result<Vec<SwitchoverItem>, Failure> {
    if stage == CreationStage::Final {
        drop_guarded(ends, programs, destination).await?;
    }

    let definers = Definers::read(destination).await?;
    let mut creator = ProgramCreator {
        ends,
        stage,
        session: ServerSession::open(&ends.destination, Side::Destination).await?,
        destination,
        scratch,
        definers,
        incomplete: BTreeSet::new(),
        missing: BTreeSet::new(),
    };
    let mut items: Vec<SwitchoverItem> = Vec::new();
    for planned in programs {
        items.push(Box::pin(creator.create(planned, programs)).await?);
    }
    creator.scratch.close().await?;
    Ok(items)
}

/// When switching back: drops the guarded triggers that the earlier switchover has left at what is now the destination.
async fn drop_guarded(
    ends: &SwitchoverServers,
    programs: &[PlannedRoutine],
    destination: &mut ServerSession,
) -> Result<(), Failure> {
    let saved = ends.earlier.iter().filter_map(|i| i.program.as_ref());
    let mut triggers: BTreeSet<(&str, &str)> = saved
        .filter(|p| p.kind == "trigger" && !p.database.is_empty())
        .map(|p| (p.database.as_str(), p.name.as_str()))
        .collect();
    for planned in programs.iter().filter(|p| p.program.kind == "trigger") {
        if items::is_done_by_user(ends.items(), &planned.name) {
            triggers.remove(&(planned.database.as_str(), planned.program.name.as_str()));
        }
    }
    if triggers.is_empty() {
        return Ok(());
    }
    let mut session = ServerSession::open(&ends.destination, Side::Destination).await?;
    for database in triggers
        .iter()
        .map(|(database, _)| *database)
        .collect::<BTreeSet<_>>()
    {
        for name in destination.catalog().guarded_triggers(database).await? {
            if !triggers.contains(&(database, name.as_str())) {
                continue;
            }
            let successor = programs.iter().find(|p| {
                p.program.kind == "trigger"
                    && p.program.name == name
                    && p.database.eq_ignore_ascii_case(database)
            });
            let is_replaceable = match successor.map(|p| &p.rendered) {
                Some(Ok(rendered)) => probe(&mut session, database, rendered).await?.is_ok(),
                Some(Err(_)) => false,
                // The user has dropped it at the other end since.
                None => true,
            };
            // If the trigger stays, its successor is refused and becomes an item.
            if is_replaceable {
                drop_trigger(destination, database, &name).await?.ok();
            }
        }
    }
    Ok(())
}

/// Open items of the precheck or of an earlier attempt that were not met again.
fn settle_former(ends: &SwitchoverServers, items: &mut Vec<SwitchoverItem>) {
    let met: BTreeSet<String> = items.iter().map(|i| i.name.clone()).collect();
    for former in ends
        .items()
        .iter()
        .filter(|i| i.completed_at_ms == 0 && !met.contains(&i.name))
    {
        let kind = ItemName::parse(&former.name).kind;
        items.push(match kind {
            ItemKind::Fallback => former.clone(),
            ItemKind::Function | ItemKind::Procedure if !former.creation_mark.is_empty() => SwitchoverItem {
                what: format!("drop the {kind} at the destination, unless applications need it there"),
                error: "it was created before writes stopped, and the source does not show it any more"
                    .to_owned(),
                ..former.clone()
            },
            // Whether the routine was dropped for good or only for the reverse project, the user knows.
            ItemKind::Trigger | ItemKind::Event | ItemKind::Function | ItemKind::Procedure => {
                SwitchoverItem {
                    what: format!("create the {kind} at the destination, if applications need it there"),
                    error: "the source had it at the precheck, and does not show it any more".to_owned(),
                    statement: former
                        .program
                        .as_ref()
                        .map_or(&former.statement, |p| &p.statement)
                        .clone(),
                    program: None,
                    ..former.clone()
                }
            }
            _ => items::done(former.name.clone(), "nothing is left to do".to_owned()),
        });
    }
}

/// The result of creating a program, and its creation mark; or why it is left to the user.
type CreationOutcome = Result<(String, String), String>;

/// A routine's creation mark has a checksum of what omsnode sent, and this one of what the destination then showed.
fn shown_checksum(there: Option<&ProgramDefinition>) -> String {
    format!("{:x}", there.map_or(0, |there| server_id(&there.statement)))
}

struct ProgramCreator<'a> {
    ends: &'a SwitchoverServers,
    stage: CreationStage,
    /// For reading.
    destination: &'a mut ServerSession,
    /// Gets the settings of each routine.
    session: ServerSession,
    scratch: ScratchSession,
    definers: Definers,
    /// Database, table and timing of triggers that are left to the user.
    incomplete: BTreeSet<(String, String, String)>,
    /// Functions and procedures that the destination neither has nor gets.
    missing: BTreeSet<Construct>,
}

impl ProgramCreator<'_> {
    /// `programs` are all of them, and routines come first.
    async fn create(
        &mut self,
        planned: &PlannedRoutine,
        programs: &[PlannedRoutine],
    ) -> Result<SwitchoverItem, Failure> {
        let (program, callee) = (&planned.program, planned.as_callee());
        let is_users = items::is_done_by_user(self.ends.items(), &planned.name);
        let group = (program.kind == "trigger" && !is_users).then(|| {
            (
                planned.database.clone(),
                program.table.to_lowercase(),
                timing(program),
            )
        });
        // A routine works as soon as its callee is there. A trigger would fail the applications' writes until then.
        let lacking = match callee {
            Some(_) => None,
            None => behaviour::missing_callee(program, programs, &self.missing),
        };
        let outcome = match (&planned.rendered, lacking) {
            _ if is_users => Err(match self.existing_program(planned).await? {
                Some(_) => String::new(),
                None => LACKING.to_owned(),
            }),
            (Err(why), _) => Err(why.clone()),
            (Ok(_), _) if group.as_ref().is_some_and(|g| self.incomplete.contains(g)) => Err(
                "it fires after a trigger that is left to the user, and is to be created after that one"
                    .to_owned(),
            ),
            (Ok(_), Some(lacking)) => Err(format!("it calls {lacking}, which the destination does not have")),
            (Ok(rendered), None) => self.execute(planned, rendered).await?,
        };
        match outcome {
            Ok((what, creation_mark)) => Ok(SwitchoverItem {
                program: planned.saved.clone(),
                creation_mark,
                ..self.stage.item(planned.name.clone(), what)
            }),
            Err(error) => {
                self.incomplete.extend(group);
                if callee.is_some() && self.existing_program(planned).await?.is_none() {
                    self.missing.extend(callee);
                }
                Ok(planned.manual_item(error))
            }
        }
    }

    /// The destination's program of the same name, if it shows one.
    async fn existing_program(
        &mut self,
        planned: &PlannedRoutine,
    ) -> Result<Option<ProgramDefinition>, Failure> {
        let ProgramDefinition { kind, name, .. } = &planned.program;
        let mut catalog = self.destination.catalog();
        match catalog.create_program(&planned.database, kind, name).await {
            Ok(there) => Ok(Some(there)),
            Err(failure) if failure.is_transient() => Err(failure),
            Err(_) => Ok(None),
        }
    }

    async fn execute(
        &mut self,
        planned: &PlannedRoutine,
        rendered: &RenderedRoutine,
    ) -> Result<CreationOutcome, Failure> {
        let (program, ends) = (&planned.program, self.ends);
        let is_routine = planned.as_callee().is_some();
        let definer = self.definers.choose(&program.definer);
        let sent = format!(
            "{:x}",
            server_id(&format!(
                "{} {}",
                rendered.session.join(" "),
                rendered.statement(definer)
            ))
        );
        let mark = |there: Option<&ProgramDefinition>| match is_routine {
            true => format!("{sent}-{}", shown_checksum(there)),
            false => String::new(),
        };
        let created = |has_definer: bool| {
            let mut what = vec!["created at the destination".to_owned()];
            what.extend(rendered.notes.iter().cloned());
            let actual = definer.filter(|_| has_definer).unwrap_or("omsnode's account");
            if actual != program.definer {
                what.push(format!("its definer is {actual} instead of {}", program.definer));
            }
            what.join("; ")
        };
        let there = self.existing_program(planned).await?;
        let known = ends.creation_mark(&planned.name);
        // Nobody has changed it since omsnode created it.
        let is_own = known
            .split_once('-')
            .is_some_and(|(_, shown)| shown == shown_checksum(there.as_ref()));
        if is_own && known == mark(there.as_ref()) {
            let has_definer = there
                .as_ref()
                .is_none_or(|there| Some(there.definer.as_str()) == definer);
            return Ok(Ok((created(has_definer), known.to_owned())));
        }
        let same = there.as_ref().filter(|there| is_same(program, rendered, there));
        // Schema migration creates the functions of views with omsnode's account as their definer.
        let own = self.definers.own.as_str();
        let is_own = is_own
            || is_routine
                && same.is_some_and(|there| there.definer == own)
                && definer.is_some_and(|d| d != own);
        if !is_own && same.is_some() {
            return Ok(Ok(("the destination has it".to_owned(), mark(there.as_ref()))));
        }
        if self.stage == CreationStage::Rehearsal || (self.stage == CreationStage::Early && !is_routine) {
            if !is_own && there.is_some_and(|there| !there.statement.contains(TRIGGER_GUARD)) {
                return Ok(Err("the destination has another one of this name".to_owned()));
            }
            let remark = match self.scratch.rehearse(planned, rendered).await? {
                RehearsalOutcome::Accepted => "the destination accepts it".to_owned(),
                RehearsalOutcome::NotChecked(refusal) => {
                    format!("{NOT_REHEARSED} ({refusal})")
                }
                RehearsalOutcome::Refused(why) => return self.refusal_outcome(planned, why).await,
            };
            return Ok(Ok((
                [vec![remark], rendered.notes.clone()].concat().join("; "),
                String::new(),
            )));
        }
        if self.stage == CreationStage::Early {
            self.scratch.clear(&scratch::removal(planned)).await?.ok();
        }
        if is_own {
            let name = TableName::new(&planned.database, &program.name);
            let statement = format!("DROP {} IF EXISTS {name}", program.kind.to_uppercase());
            if let Err(refusal) = self.destination.execute(&statement).await? {
                return Ok(Err(format!(
                    "it has changed at the source, and the destination's could not be dropped: {refusal}"
                )));
            }
        }
        match self.session.create(rendered, definer).await? {
            Ok(has_definer) if is_routine => {
                let now = self.existing_program(planned).await?;
                Ok(Ok((created(has_definer), mark(now.as_ref()))))
            }
            Ok(has_definer) => Ok(Ok((created(has_definer), String::new()))),
            Err(refusal) if there.is_some() && !is_own => Ok(Err(format!(
                "the destination has another one of this name ({refusal})"
            ))),
            Err(refusal) => self.refusal_outcome(planned, refusal.to_string()).await,
        }
    }

    /// A server without events refuses them as a syntax error.
    async fn refusal_outcome(
        &mut self,
        planned: &PlannedRoutine,
        why: String,
    ) -> Result<CreationOutcome, Failure> {
        let scheduler = "SELECT @@GLOBAL.event_scheduler";
        if planned.program.kind == "event" && self.destination.execute(scheduler).await?.is_err() {
            return Ok(Err("the destination has no events".to_owned()));
        }
        Ok(Err(why))
    }
}
